//! Tests verdicts as tags, on MinIO. Faults, repairs and roles use a mock.

mod faults;
mod mock;

use std::{
    fs,
    sync::{Arc, Mutex, mpsc},
};

use rustix::process::Signal;
use serde_json::{Value, json};
use testcluster::{Fault, ObjectVersion, RequestKind, S3Proxy, VersionedBucket};
use testkit::{Wait, free_ports};

use super::{
    Fixture, NEEDLE, THREAD,
    durability::{leader, signal},
};
use crate::{
    cluster::{ALL_PORTS, Cluster, Suspended, eventually, processes_using},
    web::Web,
};

/// Starts a cluster that reaches the bucket through a proxy. The ruleset `gate` gates its corpus.
fn start(bucket: &VersionedBucket, members: &str, corpus_flags: &str) -> (Fixture, S3Proxy) {
    let (proxy, mut cluster) = (S3Proxy::start(bucket.address()).unwrap(), Cluster::unstarted(free_ports(ALL_PORTS)));
    cluster.has_scrub = true;
    cluster.env = proxy.environment().into_iter().map(|(name, value)| (name, &*value.leak())).collect();
    cluster.up(&["--port", &cluster.port.to_string(), "--scanners", "1", "--orchestrators", members]);
    let fixture = Fixture { cluster };
    fixture.push("gate", &[NEEDLE]);
    fixture.write("key", &VersionedBucket::access_key());
    fixture.ok(&format!("corpus add files s3://incoming/in --gating-ruleset gate --max-file-size 1KiB {corpus_flags}"));
    fixture.wait_scanned(0);
    (fixture, proxy)
}

fn add_command(address: &str) -> String {
    format!("alerts add tags --format s3-tags --corpus files --url http://{address} --secret-file key")
}

fn tag(bucket: &VersionedBucket, version: &ObjectVersion) -> Option<String> {
    bucket.tags(version).unwrap().remove("dragnet-verdict")
}

#[track_caller]
fn wait_for_tag(bucket: &VersionedBucket, version: &ObjectVersion, expected: &str) {
    eventually(&format!("{version:?} is {expected}"), || tag(bucket, version).is_some_and(|it| it == expected));
}

/// Waits until the destination's warning contains `reason`, and returns its status.
#[track_caller]
fn wait_for_warning(fixture: &Fixture, reason: &str) -> Value {
    fixture.wait_until("tags", |shown| shown["warning"].as_str().is_some_and(|warning| warning.contains(reason)))
}

/// Overwrites `key` with `content` during its next download, and returns a receiver for that version.
fn overwrite_during(
    bucket: &Arc<VersionedBucket>,
    proxy: &S3Proxy,
    key: &'static str,
    content: &'static str,
) -> mpsc::Receiver<ObjectVersion> {
    let ((sender, receiver), bucket) = (mpsc::channel(), Arc::clone(bucket));
    let mut pause =
        Some(Fault::Pause(Box::new(move || sender.send(bucket.upload(key, content, "").unwrap()).unwrap())));
    proxy.set_faults(move |request| pause.take_if(|_| request.kind == RequestKind::Get && request.path.ends_with(key)));
    receiver
}

#[test]
#[ignore = "needs MinIO; run by `make e2e`"]
fn current_version_ends_with_the_right_tag_and_no_unread_version_has_one() {
    let Some(bucket) = &VersionedBucket::start_or_skip().map(Arc::new) else { return };
    bucket.enable_versioning().unwrap();
    let (fixture, proxy) = start(bucket, "3", "--events webhook --list-every 24h");
    fixture.ok(&add_command(bucket.address()));
    let web = Web::of(fixture.cluster);
    let (admin, fixture) = (web.admin(), Fixture { cluster: web.cluster });
    let notify = |key: &str| admin.post("/tenants/default/corpora/files/events", &json!({"keys": [key]})).ok();
    let upload = |key: &str, content: &str| bucket.upload(&format!("in/{key}"), content, "owner=ada").unwrap();
    let verdict = |key: &str, version: &ObjectVersion| fixture.verdict(&format!("{key} --version-id {}", version.id));

    // An overwrite during the download.
    let overwritten = overwrite_during(bucket, &proxy, "in/a", "needle");
    let read = upload("a", "harmless");
    notify("a");
    let malicious = overwritten.recv_timeout(Wait::DEFAULT.timeout).unwrap();
    wait_for_tag(bucket, &read, "clean");
    assert_eq!((tag(bucket, &malicious), verdict("a", &malicious).as_str()), (None, "pending"));
    notify("a");
    wait_for_tag(bucket, &malicious, "matched");

    // An overwrite between the look-up and the download.
    let mut unread = vec![upload("b", "needle")];
    let (copy, (sender, overwritten)) = (Arc::clone(bucket), mpsc::channel());
    let mut sender = Some(sender);
    proxy.set_faults(move |request| {
        let sender = sender.take_if(|_| request.kind == RequestKind::Get && request.path.ends_with("in/b"))?;
        sender.send(copy.upload("in/b", "harmless", "").unwrap()).unwrap();
        None
    });
    notify("b");
    let harmless = overwritten.recv_timeout(Wait::DEFAULT.timeout).unwrap();
    notify("b");
    wait_for_tag(bucket, &harmless, "clean");
    fixture.wait_scanned(4);
    assert_eq!(fixture.verdict(&format!("b --etag {}", unread[0].etag)), "pending");
    // That call caused a look-up, which must end before the next upload.
    notify("b");

    // Equal bytes again, usually within the same second. A repeated event changes nothing.
    let requests = Arc::new(Mutex::new(()));
    let gate = Arc::clone(&requests);
    proxy.set_faults(move |_| {
        drop(gate.lock());
        None
    });
    for _ in 0..4 {
        // An event that arrived during a scan is repeated afterwards. Its look-up must not find these uploads.
        let paused = requests.lock().unwrap();
        unread.push(upload("b", "thread"));
        let again = upload("b", "thread");
        assert_eq!(verdict("b", &again), "pending");
        drop(paused);
        (0..2).for_each(|_| drop(notify("b")));
        wait_for_tag(bucket, &again, "clean");
    }
    let current = upload("b", "thread");
    notify("b");
    wait_for_tag(bucket, &current, "clean");
    fixture.wait_scanned(9);

    // A new rule matches, and the leader dies with that change in its queue.
    fixture.ok("alerts pause tags");
    fixture.push("gate", &[NEEDLE, THREAD]);
    fixture.wait_scanned(9);
    let (killed, supervisor) = (leader(&fixture.cluster).unwrap(), Suspended::new(fixture.cluster.up_pid()));
    signal(processes_using(&fixture.cluster.data().join(format!("orchestrator-{killed}")))[0], Signal::KILL);
    let without_event = upload("c", "harmless");
    eventually("another member leads", || leader(&fixture.cluster).is_some_and(|leader| leader != killed));
    drop(supervisor);
    fixture.ok("alerts resume tags");
    wait_for_tag(bucket, &current, "matched");
    wait_for_tag(bucket, &without_event, "clean");

    fixture.wait_receipt("tags", [10, 0, 0, 0]);
    assert_eq!(json!(bucket.tags(&current).unwrap()), json!({"dragnet-verdict": "matched", "owner": "ada"}));
    assert_eq!(unread.iter().filter_map(|version| tag(bucket, version)).count(), 0);
    assert_eq!(proxy.take_traffic().count(RequestKind::Put, ""), 0, "workers write nothing to the bucket");
}

#[test]
#[ignore = "needs MinIO; run by `make e2e`"]
fn tags_need_versioning_and_an_approval_and_no_object_holds_up_another() {
    let Some(bucket) = &VersionedBucket::start_or_skip() else { return };
    let ((fixture, _workers), tagger) =
        (start(bucket, "1", "--list-every 200ms"), S3Proxy::start(bucket.address()).unwrap());
    let approve = format!("alerts approve tags http://{}", tagger.address());
    fixture.fails(&add_command(bucket.address()), "has no versioning");
    fixture.ok(&format!("{} --request-approval", add_command(tagger.address())));
    let unversioned = ObjectVersion { id: "null".to_owned(), ..bucket.upload("in/unversioned", "hay", "").unwrap() };
    fixture.wait_receipt("tags", [0, 1, 0, 0]);
    assert_eq!(tagger.take_traffic().requests, []);
    fixture.fails(&approve, "has no versioning");
    bucket.enable_versioning().unwrap();
    fixture.ok(&approve);
    wait_for_tag(bucket, &unversioned, "clean");

    let ten_tags: Vec<_> = (0..10).map(|number| format!("k{number}=v")).collect();
    let full = bucket.upload("in/full", "hay", &ten_tags.join("&")).unwrap();
    wait_for_warning(&fixture, "already has 10 tags");
    let large = bucket.upload("in/large", &"x".repeat(2000), "dragnet-verdict=clean").unwrap();
    assert_eq!(fixture.verdict(&format!("large --version-id {} --wait 2m", large.id)), "incomplete");
    // Only listings notice the second upload, which has the same ETag and a forged tag.
    for tags in ["", "dragnet-verdict=clean"] {
        wait_for_tag(bucket, &bucket.upload("in/a%20b%2B%25%3F%23%C3%BC", "needle", tags).unwrap(), "matched");
    }
    fixture.wait_receipt("tags", [3, 1, 1, 0]);
    assert_eq!(tag(bucket, &large), None);

    bucket.delete_tags(&full).unwrap();
    fixture.ok("alerts test tags");
    fixture.wait_receipt("tags", [4, 0, 1, 0]);
    tagger.take_traffic();
    assert_eq!(fixture.objects("alerts replay tags"), [json!({"name": "tags", "findings": 0, "verdicts": 4})]);
    fixture.wait_receipt("tags", [7, 0, 2, 0]);
    assert_eq!(tagger.take_traffic().count(RequestKind::Put, ""), 0, "an unchanged tag is not written");

    let web = Web::of(fixture.cluster);
    let refusal = web.login("analyst", Some("default")).delete("/tenants/default/destinations/tags").error(403);
    assert!(refusal.contains("curator"), "{refusal}");
}

#[test]
#[ignore = "needs MinIO; run by `make e2e`"]
fn queued_clean_verdict_of_an_earlier_entry_does_not_replace_a_match() {
    let Some(bucket) = &VersionedBucket::start_or_skip() else { return };
    bucket.enable_versioning().unwrap();
    let (fixture, _proxy) = start(bucket, "1", "--list-every 200ms");
    fixture.ok(&format!("{} --paused", add_command(bucket.address())));
    let version = bucket.upload("in/a", "thread", "").unwrap();
    fixture.wait_receipt("tags", [0, 1, 0, 0]);
    fixture.ok("corpus set files --exclude a");
    eventually("the object is excluded", || fixture.objects("corpus list")[0]["gone_files"] == 1);
    fixture.push("gate", &[THREAD]);
    fixture.ok("corpus set files --no-exclude");
    fixture.wait_receipt("tags", [0, 2, 0, 0]);
    fixture.ok("alerts resume tags");
    fixture.wait_receipt("tags", [1, 0, 1, 0]);
    assert_eq!(tag(bucket, &version).unwrap(), "matched");
}

#[test]
#[ignore = "needs MinIO; run by `make e2e`"]
fn new_destination_withdraws_old_tags_and_shares_no_object_with_another() {
    let Some(bucket) = &VersionedBucket::start_or_skip() else { return };
    bucket.enable_versioning().unwrap();
    let (fixture, _proxy) = start(bucket, "1", "--list-every 200ms");
    fixture.ok(&format!("{} --paused", add_command(bucket.address())));
    let version = bucket.upload("in/a", "needle", "dragnet-verdict=clean").unwrap();
    fixture.wait_receipt("tags", [0, 1, 0, 0]);
    fixture.ok("alerts remove tags");
    fixture.ok(&add_command(bucket.address()));
    wait_for_tag(bucket, &version, "matched");

    let add = |name: &str, prefix: &str| {
        fixture.ok(&format!("corpus add {name} s3://incoming/{prefix} --gating-ruleset gate"));
        add_command(bucket.address()).replacen("tags", name, 1).replace("files", name)
    };
    fixture.fails(&add("inner", "in/sub"), "another destination");
    fixture.fails(&add("outer", ""), "another destination");
    fixture.ok(&add("sibling", "inbox"));

    // A destination outlives its corpus.
    fixture.ok("corpus remove sibling");
    fixture.fails("corpus add sibling s3://incoming/in/sub", "another destination");
    let web = Web::of(fixture.cluster);
    let (path, corpus) = ("/tenants/default/corpora/sibling", json!({"url": "s3://incoming/other"}));
    let refusal = web.login("curator", Some("default")).put(path, &corpus).error(403);
    assert!(refusal.contains("destination sibling would tag"), "{refusal}");
    web.cluster.ok(&["corpus", "add", "sibling", "s3://incoming/other"]);
}

#[test]
#[ignore = "needs MinIO; run by `make e2e`"]
fn corpus_that_is_added_elsewhere_is_tagged_only_after_a_new_approval() {
    let Some(bucket) = &VersionedBucket::start_or_skip() else { return };
    bucket.enable_versioning().unwrap();
    let (fixture, _proxy) = start(bucket, "1", "--list-every 200ms");
    fixture.ok(&add_command(bucket.address()));
    let version = bucket.upload("other/a", "needle", "").unwrap();
    fixture.ok("corpus remove files");
    fixture.ok("corpus add files s3://incoming/other --gating-ruleset gate");
    fixture.wait_receipt("tags", [0, 1, 0, 0]);
    fixture.fails("alerts test tags", "approved for s3://incoming/in");
    assert!(fixture.ok("status").contains("approved for s3://incoming/in"));
    assert_eq!(tag(bucket, &version), None);
    fixture.ok(&format!("alerts approve tags http://{}", bucket.address()));
    wait_for_tag(bucket, &version, "matched");
}

#[test]
#[ignore = "needs MinIO; run by `make e2e`"]
fn clean_tag_is_withdrawn_although_its_version_id_was_lost() {
    let Some(bucket) = &VersionedBucket::start_or_skip() else { return };
    bucket.enable_versioning().unwrap();
    let (fixture, _proxy) = start(bucket, "1", "--list-every 200ms");
    fixture.ok(&add_command(bucket.address()));
    let version = bucket.upload("in/a", "thread", "").unwrap();
    wait_for_tag(bucket, &version, "clean");
    fs::remove_dir_all(fixture.cluster.data().join("objects/identities")).unwrap();
    fixture.push("gate", &[NEEDLE, THREAD]);
    wait_for_tag(bucket, &version, "matched");
}
