//! Tests the requests of an idle cluster to its bucket, and the verification that runs in spite of that.

use testbucket::s3::S3;
use testkit::free_ports;

use crate::cluster::{Cluster, eventually, stderr, stdout};

const STORAGE: &str = "s3://files/state";
const HEARTBEAT: &str = "PUT /files/state/clusters/";
const MARKER: &str = "GET /files/state/markers/";
/// At 1 heartbeat per second, these outlast every poll with an interval of up to 15 s.
const QUIET_HEARTBEATS: usize = 17;
const FLAGS: [&str; 7] = ["--orchestrators", "1", "--scanners", "1", "--no-web", "--storage", STORAGE];

/// Starts a cluster with the default schedule of verification, and a heartbeat every second.
fn start(s3: &S3) -> Cluster {
    let mut cluster = Cluster::unstarted(free_ports(3));
    cluster.has_weekly_scrub = true;
    cluster.env.push(("DRAGNET_STORAGE_HEARTBEAT_S", "1"));
    for (name, value) in s3.environment() {
        cluster.env.push((name, &*value.leak()));
    }
    up(&mut cluster);
    cluster
}

fn up(cluster: &mut Cluster) {
    let port = cluster.port.to_string();
    cluster.up(&[&["--port", &port][..], &FLAGS].concat());
}

/// Returns the key of the only object below `prefix` in the cluster's storage.
fn only_key(s3: &S3, prefix: &str) -> Option<String> {
    let prefix = format!("state/{prefix}/");
    s3.bucket().objects.keys().find(|key| key.starts_with(&prefix)).cloned()
}

/// Waits for a period in which the bucket receives only heartbeats and reads of the marker.
fn wait_until_quiet(s3: &S3) {
    eventually("the cluster is quiet", || {
        let log = s3.bucket().log.clone();
        let last_other =
            log.iter().rposition(|request| !request.starts_with(HEARTBEAT) && !request.starts_with(MARKER));
        let quiet = &log[last_other.map_or(0, |index| index + 1)..];
        let heartbeats = quiet.iter().filter(|request| request.starts_with(HEARTBEAT)).count();
        // Each heartbeat reads the marker first, and the storage probe reads it every 30 s.
        if heartbeats >= QUIET_HEARTBEATS && quiet.len() <= 2 * heartbeats + 5 {
            return Ok(());
        }
        Err(format!(
            "{heartbeats} heartbeats in {} requests after {:?}",
            quiet.len(),
            last_other.map(|index| &log[index])
        ))
    });
}

#[test]
fn idle_cluster_reads_objects_only_on_request_or_after_a_failed_read() {
    let s3 = S3::start();
    // This server returns version IDs although it keeps no versions.
    s3.bucket().has_version_ids = true;
    let mut cluster = start(&s3);
    let files = cluster.write_dir("files", &[("a", "alpha")]);
    let rules = cluster.write_dir("rules", &[("rules.yar", r#"rule alpha { strings: $a = "alpha" condition: $a }"#)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--list-every", "24h"]);
    // The removal gives the access ledger a copy to check.
    cluster.ok(&["user", "remove", "rita", "--force"]);
    let findings = eventually("the findings are stored", || only_key(&s3, "findings"));
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "90s"]);

    // A paused hunt repairs nothing, so the damage remains.
    cluster.ok(&["rules", "pause", "rules"]);
    s3.put(&findings, "corrupt");
    let verified = cluster.exits_with(&["cluster", "storage", "--verify"], 1);
    assert!(stdout(&verified).contains("corrupt") && stderr(&verified).contains("1 damaged object"), "{verified:?}");

    // A new leader knows the damage, and does not repeat the round.
    eventually("the checkpoint has the damage and the round's end", || {
        let checkpoint = only_key(&s3, "scrub").map(|key| s3.bucket().objects[&key].clone());
        checkpoint.is_some_and(|json| {
            let checkpoint: serde_json::Value = serde_json::from_slice(&json).unwrap();
            checkpoint["next"].is_null() && checkpoint["damaged"] != serde_json::json!([])
        })
    });
    cluster.stop();
    let checkpoint = only_key(&s3, "scrub").unwrap();
    let progress =
        || serde_json::from_slice::<serde_json::Value>(&s3.bucket().objects[&checkpoint]).unwrap()["progress"].take();
    let before = progress();
    up(&mut cluster);
    let damaged = || cluster.objects(&["status"])[0]["cluster"]["damaged_objects"].clone();
    eventually("the damage is found again", || damaged() == 1);
    cluster.ok(&["rules", "resume", "rules"]);
    eventually("the damage is repaired", || damaged() == 0);

    // Only the worker reads the manifest in a look-up.
    let manifest = only_key(&s3, "manifests").unwrap();
    s3.bucket().objects.remove(&manifest);
    eventually("a failed read leads to the repair", || {
        cluster.run(&["lookup", "--path", "files/a"]);
        s3.bucket().objects.contains_key(&manifest)
    });

    wait_until_quiet(&s3);
    assert_eq!(progress(), before, "no further round has started");
    assert!(!cluster.ok(&["status"]).contains("old versions"));
}

fn start_with_versioning() -> S3 {
    let s3 = S3::start();
    s3.bucket().has_version_ids = true;
    s3.bucket().keeps_versions = true;
    s3
}

/// Returns the message of the item that needs attention, or an empty string.
fn attention(cluster: &Cluster) -> String {
    let status = cluster.objects(&["status"]);
    status[0]["attention"]["items"][0]["message"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn bucket_whose_rules_cannot_be_read_is_named_but_needs_no_attention() {
    let s3 = start_with_versioning();
    s3.bucket().denies_lifecycle = true;
    let cluster = start(&s3);
    eventually("the status names the versions", || cluster.ok(&["status"]).contains("keeps old versions"));
    let heartbeat = only_key(&s3, "clusters").unwrap();
    let written = s3.bucket().writes_of(&heartbeat);
    eventually("more heartbeats are written", || s3.bucket().writes_of(&heartbeat) >= written + 5);
    assert_eq!(attention(&cluster), "");
}

#[test]
fn bucket_with_versioning_needs_a_lifecycle_rule_and_is_collected_at_its_limit() {
    let s3 = start_with_versioning();
    let cluster = start(&s3);
    eventually("the bucket needs attention", || attention(&cluster).contains("add a lifecycle rule"));
    s3.bucket().lifecycle_rules = Some(
        "<Rule><Status>Enabled</Status><Filter><Prefix>state/</Prefix></Filter>\
         <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>",
    );
    eventually("the rule is noticed", || attention(&cluster).is_empty());
    assert!(!cluster.ok(&["status"]).contains("old versions"));

    let heartbeat = only_key(&s3, "clusters").unwrap();
    eventually("the heartbeat has more versions than other objects", || s3.bucket().writes_of(&heartbeat) >= 5);
    s3.bucket().max_versions = Some(5);
    eventually("the failure names its remedy", || stdout(&cluster.run(&["status"])).contains("add a lifecycle rule"));
    cluster.ok(&["cluster", "gc", "--older-than", "1h"]);
}
