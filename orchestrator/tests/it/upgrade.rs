//! Tests a rolling upgrade, in which members of two releases share one log.

use std::{env, ffi::OsString, sync::Arc};

use protocol::{
    client::Error,
    v1::{
        self, cluster_client::ClusterClient, feeds_client::FeedsClient, scan_client::ScanClient,
        triage_client::TriageClient,
    },
};
use rustix::process::Signal;
use testkit::workspace_program;
use tonic::Code;

use crate::{
    cluster::{Cluster, TIMEOUT, eventually, key},
    faults::{check_complete, script},
    policy::{assign, suppress_hash},
    tag_locations::Tagger,
    worker::FakeWorker,
};

/// Environment variable with the path of the previous release's binary.
const PREVIOUS_RELEASE_ENV: &str = "DRAGNET_FORMER_ORCHESTRATOR";

fn previous_release() -> OsString {
    env::var_os(PREVIOUS_RELEASE_ENV).unwrap_or_else(|| panic!("{PREVIOUS_RELEASE_ENV} is not set"))
}

/// Starts three members, of which only member 1 is upgraded. Returns the programs of members 0 and 1 too.
async fn start_mixed_cluster() -> (Cluster, [OsString; 2]) {
    let programs = [previous_release(), workspace_program("orchestrator").into_os_string()];
    let mut cluster = Cluster::not_started(3, &[]);
    cluster.set_program(&programs[0]);
    cluster.start_all().await;
    assert!(cluster.stop(1).await.success(), "{}", cluster.log(1));
    cluster.set_program(&programs[1]);
    cluster.restart(1);
    cluster.wait_for_voters(3).await;
    (cluster, programs)
}

#[tokio::test]
#[ignore = "needs an earlier release; run by `cargo xtask upgrade`"]
async fn members_of_two_releases_elect_each_other() {
    let (mut cluster, programs) = start_mixed_cluster().await;
    for (winner, voter) in [(0, 1), (1, 0)] {
        // The voter misses an entry, so it cannot win. The winner needs its vote, because the leader is gone.
        make_leader(&cluster, 2).await;
        cluster.kill(voter);
        cluster.put_plain_corpus(&format!("before-{winner}")).await;
        cluster.kill(2);
        cluster.set_program(&programs[voter]);
        cluster.restart(voter);

        cluster.put_plain_corpus(&format!("after-{winner}")).await;
        assert_eq!(cluster.wait_for_leader().await, winner);
        cluster.set_program(&programs[0]);
        cluster.restart(2);
        cluster.wait_for_voters(3).await;
    }
    assert_eq!(cluster.corpora().await.len(), 4);
    cluster.check_replicas_agree().await;
}

/// The successor needs the leader's vote here. A leader that does not recognize the request as part of its own transfer
/// refuses it, and the successor wins only in a later term.
#[tokio::test]
#[ignore = "needs an earlier release; run by `cargo xtask upgrade`"]
async fn members_of_two_releases_transfer_leadership_in_one_term() {
    let (mut cluster, _) = start_mixed_cluster().await;
    make_leader(&cluster, 0).await;
    cluster.kill(2);
    for (leader, successor) in [(0, 1), (1, 0)] {
        let mut terms = Vec::new();
        for round in 0..5 {
            make_leader(&cluster, leader).await;
            cluster.put_plain_corpus(&format!("files-{leader}-{round}")).await;
            let before = cluster.wait_for_status(leader).await.term;
            make_leader(&cluster, successor).await;
            terms.push(cluster.wait_for_status(successor).await.term - before);
        }
        // On a busy machine, a vote can time out. Without the mark, a successor can still win a race.
        assert!(terms.iter().filter(|terms| **terms == 1).count() >= 3, "{leader} to {successor}: {terms:?}");
    }
}

/// A member exits on an unknown command, and its state diverges if it misreads one.
#[tokio::test]
#[ignore = "needs an earlier release; run by `cargo xtask upgrade`"]
async fn members_of_two_releases_read_one_log_and_hold_one_state() {
    let previous = previous_release();
    let mut cluster = Cluster::not_started(3, &[]);
    cluster.set_program(&previous);
    cluster.start_all().await;
    cluster.put_corpus("files").await;
    let was_off = cluster.corpora().await.iter().all(|corpus| corpus.archives.is_none());
    let has_policies = cluster.wait_for_status(0).await.log_format >= scheduling::POLICY_FORMAT;
    let ledger = Arc::default();
    let _workers: Vec<_> = ["a", "b"].map(|name| FakeWorker::start(script(&cluster, name, &ledger))).into();

    // Each round has one more upgraded member. An upgraded member leads the second round and an old one the third, so
    // that each release reads the entries of the other.
    for (number, leader) in (0_u32..).zip([0, 0, 2, 2]) {
        make_leader(&cluster, leader).await;
        // Generate work, and attempt commands that may need a newer log format.
        cluster.put_ruleset(&format!("rules-{number}"), &format!("rule r{number} {{condition: true}}")).await;
        check_complete(&cluster, &ledger, number + 1).await;
        let result = try_new_commands(&cluster).await;
        let is_off = cluster.corpora().await.iter().all(|corpus| corpus.archives.is_none());
        assert_eq!(is_off, was_off, "a corpus from before the upgrade keeps its behaviour");
        cluster.check_replicas_agree().await;
        let Some(next) = usize::try_from(number).ok().filter(|next| *next < 3) else {
            return assert_eq!(result, [true; 6], "every member now supports the new commands");
        };
        if has_policies {
            assert_eq!(result, [true; 6], "both releases support these commands");
        } else {
            assert_eq!(result[4..], [false; 2], "the old members cannot read suppressions and assignees");
        }
        assert!(cluster.stop(next).await.success(), "{}", cluster.log(next));
        cluster.set_program(workspace_program("orchestrator").as_os_str());
        cluster.restart(next);
        cluster.wait_for_voters(3).await;
    }
}

#[tokio::test]
#[ignore = "needs an earlier release; run by `cargo xtask upgrade`"]
async fn members_of_two_releases_keep_the_location_of_a_tagger() {
    let previous = previous_release();
    for has_corpus in [true, false] {
        let mut tagger = Tagger::start(&previous).await;
        let log_format = tagger.cluster.wait_for_status(0).await.log_format;
        if log_format < scheduling::VERDICTS_FORMAT {
            return;
        }
        tagger.replace_corpus("s3://mail").await;
        let is_bound = tagger.save("id:one", None).await.is_some();
        // Release 0.5 records no location, so the upgrade must take it from the corpus. Later releases record it.
        assert_eq!(is_bound, log_format >= scheduling::GATES_FORMAT);
        if !has_corpus {
            tagger.remove_corpus().await;
        }
        // The earlier release leads again in between, and must keep the location.
        let current = workspace_program("orchestrator").into_os_string();
        for program in [&current, &previous, &current] {
            assert!(tagger.cluster.stop(0).await.success());
            tagger.cluster.set_program(program);
            tagger.cluster.restart(0);
            tagger.replace_corpus("s3://payroll").await;
            tagger.save("id:one", None).await;
        }
        assert!(tagger.refusal().await.is_some());
        tagger.replace_corpus("s3://mail").await;
        assert_eq!(tagger.refusal().await.is_none(), has_corpus || is_bound);
    }
}

async fn make_leader(cluster: &Cluster, index: usize) {
    let to = cluster.wait_for_status(index).await.node_id;
    eventually("the member is the leader", async || {
        let leader = cluster.leader().await?;
        if leader != index {
            // This fails until the member has caught up.
            drop(cluster.node(leader).transfer_leader(v1::TransferLeaderRequest { to }).await);
        }
        (leader == index).then_some(())
    })
    .await;
}

/// Attempts calls that newer releases added, and returns whether each was accepted. The leader rejects them until every
/// member supports them.
async fn try_new_commands(cluster: &Cluster) -> [bool; 6] {
    let rescan = |channel| async move {
        // No result is this old, so nothing is rescanned.
        let request = v1::HuntAgainRequest {
            ruleset: Some(key("rules-0")),
            answered_before_ms: 1,
            ..v1::HuntAgainRequest::default()
        };
        ScanClient::new(channel).hunt_again(request).await.map(drop)
    };
    let triage = |channel| async move {
        let request = v1::SetTriageRequest {
            tenant: "default".to_owned(),
            findings: vec![0; 16],
            state: 3,
            ..Default::default()
        };
        TriageClient::new(channel).set_triage(request).await.map(drop)
    };
    let is_accepted = |result: Result<(), Error>| match result {
        Ok(()) => true,
        Err(Error::Rejected(status)) => {
            let is_known = status.code() == Code::Unimplemented || status.message().contains("older release");
            assert!(is_known, "{status:?}");
            false
        }
        Err(error) => panic!("{error:?}"),
    };
    let client = cluster.client();
    let (rescan, triage) = (client.call(TIMEOUT, rescan).await, client.call(TIMEOUT, triage).await);
    let (suppressed, assigned) = (suppress_hash(cluster).await, assign(cluster).await);
    [rescan, set_share(cluster).await, triage, put_feed(cluster).await, suppressed, assigned].map(is_accepted)
}

/// Adds a feed that is not approved, and so is never polled.
async fn put_feed(cluster: &Cluster) -> Result<(), Error> {
    let put = |channel| async move {
        let source = Some(v1::feed_settings::Source::Url(format!("https://{}/rules.yar", cluster.address(0))));
        let settings = Some(v1::FeedSettings { source, ..Default::default() });
        let request =
            v1::PutFeedRequest { key: Some(key("fed")), settings, request_approval: true, ..Default::default() };
        FeedsClient::new(channel).put_feed(request).await.map(drop)
    };
    cluster.client().call(TIMEOUT, put).await
}

/// Sends a command that the first release cannot read.
async fn set_share(cluster: &Cluster) -> Result<(), Error> {
    let share = |channel| async move {
        let share = v1::Share { tenant: "other".to_owned(), weight: 200, ..v1::Share::default() };
        ClusterClient::new(channel).set_share(v1::SetShareRequest { share: Some(share) }).await.map(drop)
    };
    cluster.client().call(TIMEOUT, share).await
}

/// A member that does not respond may run an older release. The cluster is new, so no earlier entry proves that all
/// members read the format.
#[tokio::test]
async fn new_format_is_not_written_while_a_member_is_unreachable() {
    let cluster = Cluster::start(3).await;
    let away = (cluster.wait_for_leader().await + 1) % 3;
    let id = cluster.wait_for_status(away).await.node_id;
    cluster.signal(away, Signal::STOP);
    let (share, feed, indexed, plain) = tokio::join!(
        set_share(&cluster),
        put_feed(&cluster),
        put_corpus(&cluster, Some(4)),
        put_corpus(&cluster, None)
    );
    assert_eq!(plain.unwrap().features, Some(v1::CorpusFeatures::default()), "adaptive listing is off");
    let error = indexed.unwrap_err().to_string();
    assert!(
        error.starts_with(&format!("cannot configure events, the content index or compaction: member {id}")),
        "{error}"
    );
    for refused in [share.unwrap_err(), feed.unwrap_err()] {
        let Error::Rejected(status) = refused else { panic!("{refused}") };
        assert_eq!(status.code(), Code::FailedPrecondition);
        assert!(status.message().starts_with(&format!("member {id} at ")), "{status}");
    }
    cluster.signal(away, Signal::CONT);
    eventually("the member responds again", async || set_share(&cluster).await.ok()).await;
}

async fn put_corpus(cluster: &Cluster, index_percent: Option<u32>) -> Result<v1::PutCorpusResponse, Error> {
    let call = |channel| async move {
        let (key, url) = (Some(key("files")), "file:///files".to_owned());
        let archives = Some(v1::ArchiveSetting::default());
        let request = v1::PutCorpusRequest { key, url, archives, index_percent, ..Default::default() };
        ScanClient::new(channel).put_corpus(request).await
    };
    Ok(cluster.client().call(TIMEOUT, call).await?.into_inner())
}
