//! Tests crashes, stalls and restarts of members and workers while jobs run.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use protocol::v1;
use rustix::process::Signal;

use crate::{
    cluster::{Cluster, eventually},
    worker::{FakeWorker, JobHolder, Ledger, Script},
};

pub(crate) const SEGMENTS: u32 = 600;
/// Number of segments for tests that do not interrupt a sweep.
pub(crate) const FEW_SEGMENTS: u32 = 100;
const FILES: u32 = 10;
/// Time without a quorum after which a leader rejects new entries.
const LEADER_LEASE: Duration = Duration::from_millis(2_700);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn script(cluster: &Cluster, name: &str, ledger: &Arc<Mutex<Ledger>>) -> Script {
    Script {
        name: name.to_owned(),
        members: cluster.addresses(),
        segments: SEGMENTS,
        files: FILES,
        exception: v1::FileException::TimedOut,
        unpacker: Some(v1::Unpacker { formats_version: 1, passwords_id: 0 }),
        archive_problem: None,
        ledger: Arc::clone(ledger),
    }
}

pub(crate) fn accepted_count(ledger: &Arc<Mutex<Ledger>>) -> usize {
    ledger.lock().unwrap().accepted.len()
}

/// Asserts that the receipt adds up, and that each segment's result was committed and acknowledged only once.
pub(crate) async fn check_complete(cluster: &Cluster, ledger: &Arc<Mutex<Ledger>>, rulesets: u32) {
    check_complete_with(cluster, ledger, rulesets, SEGMENTS).await;
}

/// Like [`check_complete`], for a corpus with the given number of segments.
pub(crate) async fn check_complete_with(cluster: &Cluster, ledger: &Arc<Mutex<Ledger>>, rulesets: u32, segments: u32) {
    let hunts = eventually("every hunt has caught up", async || {
        let hunts = cluster.hunts().await;
        let done = hunts.iter().all(|hunt| hunt.state() == v1::HuntState::CaughtUp);
        (done && hunts.len() == rulesets as usize).then_some(hunts)
    })
    .await;
    for hunt in hunts {
        let outcomes = hunt.outcomes.unwrap();
        let files = u64::from(segments * FILES);
        assert_eq!(hunt.stored_files, files);
        assert_eq!(hunt.pending_files, 0);
        // The fake worker reports one match and one timeout per segment, so a duplicate commit would change the counts.
        let segments = u64::from(segments);
        assert_eq!((outcomes.matched, outcomes.timed_out), (segments, segments));
        assert_eq!(outcomes.clean, files - 2 * segments);
        assert_eq!(hunt.findings, 2 * segments);
    }
    let duplicates: Vec<_> = ledger.lock().unwrap().accepted.iter().filter(|(_, n)| **n > 1).map(|(k, _)| *k).collect();
    assert_eq!(duplicates, []);
}

#[tokio::test]
async fn leader_crash_during_a_sweep_loses_and_duplicates_nothing() {
    let mut cluster = Cluster::start(3).await;
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    cluster.put_ruleset("two", "rule two {condition: true}").await;
    let ledger = Arc::default();
    let _workers: Vec<_> =
        ["a", "b", "c"].into_iter().map(|name| FakeWorker::start(script(&cluster, name, &ledger))).collect();
    eventually("the sweep is running", async || (accepted_count(&ledger) > 50).then_some(())).await;

    let leader = cluster.wait_for_leader().await;
    cluster.kill(leader);

    check_complete(&cluster, &ledger, 2).await;
    cluster.restart(leader);
    cluster.wait_for_voters(3).await;
    cluster.check_replicas_agree().await;
}

#[tokio::test]
async fn immediate_leader_restart_loses_and_duplicates_nothing() {
    let mut cluster = Cluster::start(3).await;
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let ledger = Arc::default();
    let _workers: Vec<_> =
        ["a", "b"].into_iter().map(|name| FakeWorker::start(script(&cluster, name, &ledger))).collect();
    eventually("the sweep is running", async || (accepted_count(&ledger) > 30).then_some(())).await;
    let leader = cluster.wait_for_leader().await;
    let term = cluster.wait_for_status(leader).await.term;

    cluster.kill(leader);
    cluster.restart(leader);

    check_complete(&cluster, &ledger, 1).await;
    let now = cluster.wait_for_leader().await;
    assert!(cluster.wait_for_status(now).await.term > term, "the current leader won a new election");
    cluster.check_replicas_agree().await;
}

#[tokio::test]
async fn single_node_resumes_a_sweep_after_a_crash() {
    let mut cluster = Cluster::start(1).await;
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let ledger = Arc::default();
    let _worker = FakeWorker::start(script(&cluster, "a", &ledger));
    eventually("the sweep is running", async || (accepted_count(&ledger) > 30).then_some(())).await;

    cluster.kill(0);
    cluster.restart(0);

    check_complete(&cluster, &ledger, 1).await;
}

#[tokio::test]
async fn a_follower_killed_and_restarted_catches_up() {
    let mut cluster = Cluster::start(3).await;
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let leader = cluster.wait_for_leader().await;
    let follower = (leader + 1) % 3;
    cluster.kill(follower);
    let ledger = Arc::default();
    let _worker = FakeWorker::start(script(&cluster, "a", &ledger));

    check_complete(&cluster, &ledger, 1).await;
    cluster.restart(follower);

    cluster.check_replicas_agree().await;
}

#[tokio::test]
async fn stalled_leader_is_replaced_and_harmless_when_it_resumes() {
    let mut cluster = Cluster::start(3).await;
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let ledger = Arc::default();
    let _workers: Vec<_> =
        ["a", "b"].into_iter().map(|name| FakeWorker::start(script(&cluster, name, &ledger))).collect();
    eventually("the sweep is running", async || (accepted_count(&ledger) > 20).then_some(())).await;

    let stalled = cluster.wait_for_leader().await;
    cluster.signal(stalled, Signal::STOP);
    eventually("another member is the leader", async || cluster.leader().await.filter(|leader| *leader != stalled))
        .await;
    cluster.signal(stalled, Signal::CONT);

    check_complete(&cluster, &ledger, 1).await;
    cluster.check_replicas_agree().await;
    cluster.kill(stalled);
}

/// While the followers stall for longer than the election timeout, Raft rejects the leader's entries, but the leader
/// may continue in the same term afterwards. Unless the worker is notified, it waits forever and its lease is never
/// reassigned.
#[tokio::test]
async fn worker_is_disconnected_when_its_result_is_not_committed() {
    let cluster = Cluster::start_with(3, &["--session-ttl-ms", "6000"]).await;
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let leader = cluster.wait_for_leader().await;
    let holder = JobHolder::start(&cluster.addresses()[leader]).await;
    let followers = (0..3).filter(|index| *index != leader);
    followers.clone().for_each(|follower| cluster.signal(follower, Signal::STOP));
    holder.send_heartbeats_for(LEADER_LEASE).await;

    let response = tokio::time::timeout(RESPONSE_TIMEOUT, holder.fail_job())
        .await
        .expect("the worker gets a response or is disconnected");
    assert_eq!(response, None, "nothing is committed without a majority");

    followers.for_each(|follower| cluster.signal(follower, Signal::CONT));
    let ledger = Arc::default();
    let _worker = FakeWorker::start(Script { segments: FEW_SEGMENTS, ..script(&cluster, "another", &ledger) });
    check_complete_with(&cluster, &ledger, 1, FEW_SEGMENTS).await;
    cluster.check_replicas_agree().await;
}

#[tokio::test]
async fn dead_worker_loses_its_session_in_an_idle_cluster() {
    let cluster = Cluster::start_with(1, &["--session-ttl-ms", "1500"]).await;
    cluster.put_corpus("files").await;
    let ledger: Arc<Mutex<Ledger>> = Arc::default();
    let dying = FakeWorker::start(script(&cluster, "dying", &ledger));
    eventually("the worker has a session", async || {
        cluster.status(0).await.filter(|status| status.open_sessions.len() == 1 && status.listings == 0)
    })
    .await;
    drop(dying);

    eventually("no session is left", async || cluster.status(0).await.filter(|status| status.open_sessions.is_empty()))
        .await;
}

#[tokio::test]
async fn expired_workers_jobs_are_reassigned() {
    let cluster = Cluster::start_with(1, &["--session-ttl-ms", "600"]).await;
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let ledger: Arc<Mutex<Ledger>> = Arc::default();
    let dying = FakeWorker::start(script(&cluster, "dying", &ledger));
    eventually("the worker has a lease", async || (!ledger.lock().unwrap().leases.is_empty()).then_some(())).await;
    drop(dying);

    let _other = FakeWorker::start(script(&cluster, "other", &ledger));

    check_complete(&cluster, &ledger, 1).await;
    eventually("one session is left", async || {
        cluster
            .status(0)
            .await
            .filter(|status| status.open_sessions.len() == 1 && status.open_sessions[0].worker == "other")
    })
    .await;
}
