//! Tests a full disk: the error is clear, only durable writes are acknowledged, and the node recovers once space is
//! freed.

use std::{
    fs,
    os::unix::process::CommandExt,
    process::Command,
    sync::atomic::{AtomicU32, Ordering},
};

use protocol::{
    Channel,
    client::{Error, LeaderClient},
    v1,
    v1::scan_client::ScanClient,
};
use testkit::{Process, can_mount_or_skip, free_address, workspace_program};
use tokio::time::Duration;

use crate::cluster::{Cluster, TIMEOUT, artifact, eventually, key, status_of};

/// Runs the orchestrator on a small tmpfs in its own mount namespace. After it fails, deletes a filler file and
/// restarts it.
const SCRIPT: &str = r#"
set -eu
mount -t tmpfs -o size=24m tmpfs "$DISK"
head -c 23M /dev/zero > "$DISK/filler"
"$ORCHESTRATOR" --dir "$DISK/node" --listen "$LISTEN" --storage "$STORAGE" --bootstrap 2> "$LOGS/first.log" &
wait $! && exit 9 || echo $? > "$LOGS/first.exit"
rm "$DISK/filler"
exec "$ORCHESTRATOR" --dir "$DISK/node" --listen "$LISTEN" --storage "$STORAGE" --bootstrap 2> "$LOGS/second.log"
"#;

/// Runs its arguments with a tmpfs at `$0` that has room only for small objects.
const SMALL_STORAGE: &str = r#"mount -t tmpfs -o size=128k tmpfs "$0" && exec "$@""#;

#[tokio::test]
async fn full_disk_exits_with_a_clear_error_and_keeps_acknowledged_writes() {
    if !can_mount_or_skip() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let (disk, logs) = (dir.path().join("disk"), dir.path().join("logs"));
    fs::create_dir(&disk).unwrap();
    fs::create_dir(&logs).unwrap();
    let address = free_address();
    let mut command = Command::new("unshare");
    command
        .args(["-Urm", "--kill-child", "sh", "-c", SCRIPT])
        .env("DISK", &disk)
        .env("LOGS", &logs)
        .env("ORCHESTRATOR", workspace_program("orchestrator"))
        .env("LISTEN", &address)
        .env("STORAGE", format!("file://{}/objects", dir.path().display()))
        .process_group(0);
    let _node = Process::spawn(&mut command);
    eventually("the node is the leader", async || status_of(&address).await.filter(|status| status.ready)).await;

    // Each corpus has a long URL, so that the disk fills after a few hundred entries.
    let client = LeaderClient::new(vec![address.clone()]);
    let (mut acknowledged, mut failed) = (0_u32, 0);
    while !logs.join("first.exit").exists() {
        let request = v1::PutCorpusRequest {
            key: Some(key(&format!("corpus-{acknowledged}"))),
            url: format!("file:///{}", "long/".repeat(400)),
            max_file_bytes: 0,
            listing_interval_ms: 3_600_000,
            datasets: Vec::new(),
            ..v1::PutCorpusRequest::default()
        };
        let put = |channel| {
            let request = request.clone();
            async move { ScanClient::new(channel).put_corpus(request).await }
        };
        match client.call(Duration::from_secs(5), put).await {
            Ok(_) => acknowledged += 1,
            Err(error) => {
                failed += 1;
                assert!(failed < 12, "writes fail but the process does not exit: {error:?}");
            }
        }
        assert!(acknowledged < 100_000, "the disk never filled");
    }
    eventually("the first process has ended", async || logs.join("first.exit").exists().then_some(())).await;
    let first_log = fs::read_to_string(logs.join("first.log")).unwrap();
    assert!(first_log.to_lowercase().contains("no space left on device"), "{first_log}");

    eventually("the node is the leader again", async || status_of(&address).await.filter(|status| status.ready)).await;
    let list = |channel| async move {
        ScanClient::new(channel)
            .max_decoding_message_size(protocol::MAX_MESSAGE_BYTES)
            .list_corpora(v1::ListCorporaRequest { tenant: String::new() })
            .await
    };
    let corpora = client.call(Duration::from_secs(30), list).await.unwrap().into_inner().corpora;
    let found = u32::try_from(corpora.len()).unwrap();
    // One more entry may have been committed just before the process died, without being acknowledged.
    assert!(found == acknowledged || found == acknowledged + 1, "{found} found, {acknowledged} acknowledged");
    assert!(acknowledged > 100, "only {acknowledged} before the disk was full");
}

#[tokio::test]
async fn push_to_full_storage_reports_the_cause_without_retrying() {
    if !can_mount_or_skip() {
        return;
    }
    let mut cluster = Cluster::not_started(1, &[]);
    let storage = cluster.dir.path().join("objects");
    fs::create_dir(&storage).unwrap();
    let member = cluster.command(0);
    let mut command = Command::new("unshare");
    command.args(["-Urm", "sh", "-c", SMALL_STORAGE]).arg(&storage);
    command.arg(member.get_program()).args(member.get_args()).arg("--bootstrap");
    cluster.spawn_command(0, &mut command);
    eventually("the node is the leader", async || cluster.status(0).await.filter(|status| status.ready)).await;

    let large = format!("/* {} */ rule large {{ condition: true }}", "x".repeat(256 << 10));
    let request = v1::PutRulesetRequest {
        key: Some(key("large")),
        artifact: artifact(&large),
        ..v1::PutRulesetRequest::default()
    };
    let failures = &AtomicU32::new(0);
    let put = |channel: Channel| {
        let request = request.clone();
        async move {
            let response = ScanClient::new(channel).put_ruleset(request).await;
            if response.as_ref().is_err_and(|status| status.message().contains("No space left on device")) {
                failures.fetch_add(1, Ordering::Relaxed);
            }
            response
        }
    };
    let error = cluster.client().call(TIMEOUT, put).await.unwrap_err();
    assert!(matches!(error, Error::Failing { .. }), "{error:?}");
    assert_eq!(failures.load(Ordering::Relaxed), 1, "{error:?}");
    assert!(
        cluster.put_ruleset("small", "rule small { condition: true }").await.created,
        "the failed write freed its space"
    );
}
