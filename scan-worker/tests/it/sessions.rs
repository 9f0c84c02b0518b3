//! Tests of broken streams, leader changes and graceful shutdown.

use protocol::v1::{self, SessionId};
use testkit::Signal;

use crate::{
    fake_leader::FakeLeader,
    fixture::{Fixture, Results, target},
};

const SLOW: &str = r#"rule slow { condition: for all i in (1..60000000) : (i != 0) }"#;
const FOREVER: &str = r#"rule slow { condition: for all i in (1..1000000000000) : (i != 0) }"#;

#[tokio::test]
async fn worker_requests_one_extra_job_and_sends_heartbeats() {
    let fixture = Fixture::new(&["--name", "pod-7"]).await;
    fixture.write("a", "x");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, FOREVER).await;
    for _ in 0..5 {
        fixture.grant_scan(&segment, vec![target(1, &rules)]);
    }
    fixture.leader.until("three grants", |state| (state.granted.len() == 3).then_some(())).await;
    let beats = fixture.leader.state().heartbeats;
    fixture.leader.until("heartbeats", |state| (state.heartbeats > beats + 3).then_some(())).await;
    let state = fixture.leader.state();
    assert_eq!(state.granted.len(), 3);
    assert_eq!(state.hellos[0].worker, "pod-7");
    assert!(state.hellos[0].resume.is_none() && !state.hellos[0].program_version.is_empty());
}

#[tokio::test]
async fn job_continues_after_stream_is_resumed() {
    let fixture = Fixture::new(&["--file-timeout", "1h"]).await;
    fixture.write("a", "x");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, SLOW).await;
    let lease = fixture.grant_scan(&segment, vec![target(1, &rules)]);
    fixture.busy_scanner(None).await;
    fixture.leader.drop_stream();
    fixture.leader.until("a resumed session", |state| (state.hellos.len() == 2).then_some(())).await;
    let hello = fixture.leader.state().hellos[1].clone();
    assert!(hello.resume.is_some());
    assert_eq!(hello.holding, [lease]);
    let results = Results(fixture.leader.settled(lease).await.results);
    assert_eq!(results.done(1).matched, 1);
}

#[tokio::test]
async fn unacknowledged_result_is_resent_unchanged() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "x");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule every { condition: true }").await;
    fixture.leader.until("a session", |state| (!state.hellos.is_empty()).then_some(())).await;
    fixture.leader.state().mute = true;
    let lease = fixture.grant_scan(&segment, vec![target(1, &rules)]);
    fixture.leader.settled(lease).await;
    fixture.leader.drop_stream();
    fixture.leader.until("the repeat", |state| (state.repeats == 1).then_some(())).await;
    assert_eq!(fixture.leader.state().hellos[1].holding, [lease]);
    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert_eq!(results.done(1).matched, 1);
}

#[tokio::test]
async fn worker_follows_the_storage_and_reports_no_result_from_the_old_one() {
    let mut fixture = Fixture::new(&[]).await;
    fixture.write("a", "x");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule every { condition: true }").await;
    let [old, new] = ["storage", "moved"].map(|name| fixture.dir.path().join(name));
    assert!(std::process::Command::new("cp").arg("-a").args([&old, &new]).status().unwrap().success());
    fixture.leader.until("a session", |state| (!state.hellos.is_empty()).then_some(())).await;
    // The findings of this job exist only in the old storage, and the leader has not committed its result.
    fixture.leader.state().mute = true;
    let uncommitted = fixture.grant_scan(&segment, vec![target(1, &rules)]);
    fixture.leader.settled(uncommitted).await;

    let url = format!("file://{}", new.display());
    fixture.leader.restart_with_storage(url.clone());

    let hello = fixture.leader.until("a new session", |state| state.hellos.get(2).cloned()).await;
    assert_eq!((hello.resume, hello.holding.len()), (None::<SessionId>, 0));
    let (lease, _) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert!(fixture.found(1, 1, lease).await.is_empty(), "the old storage gets nothing");
    fixture.store = store::Store::open(&url).unwrap();
    assert_eq!(fixture.found(1, 1, lease).await, [("a".to_owned(), "every".to_owned())]);
    let state = fixture.leader.state();
    assert_eq!((state.goodbyes, state.repeats), (1, 0));
}

#[tokio::test]
async fn an_ended_session_drops_its_jobs_and_a_new_one_is_opened() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "x");
    let segment = fixture.segment(0).await;
    let slow = fixture.rules(1, SLOW).await;
    let lost = fixture.grant_scan(&segment, vec![target(1, &slow)]);
    fixture.busy_scanner(None).await;
    fixture.leader.end_session();
    fixture.leader.until("a new session", |state| (state.hellos.len() == 2).then_some(())).await;
    let hello = fixture.leader.state().hellos[1].clone();
    assert_eq!((hello.resume, hello.holding.len()), (None::<SessionId>, 0));
    let quick = fixture.rules(2, "rule every { condition: true }").await;
    let (_, results) = fixture.scan(&segment, vec![target(1, &quick)]).await;
    assert_eq!(results.done(1).matched, 1);
    assert!(fixture.leader.state().settled.values().all(|settle| settle.lease != Some(lost)));
}

#[tokio::test]
async fn revoked_job_is_dropped_and_its_slot_is_reused() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "x");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, FOREVER).await;
    let leases = [(); 4].map(|()| fixture.grant_scan(&segment, vec![target(1, &rules)]));
    fixture.leader.until("three grants", |state| (state.granted.len() == 3).then_some(())).await;
    fixture.leader.state().send(v1::leader_message::Message::Revoke(v1::Revoke { lease: Some(leases[1]) }));
    fixture.leader.until("the fourth grant", |state| (state.granted.len() == 4).then_some(())).await;
    fixture.leader.drop_stream();
    fixture.leader.until("a resumed session", |state| (state.hellos.len() == 2).then_some(())).await;
    let state = fixture.leader.state();
    assert_eq!(state.hellos[1].holding, [leases[0], leases[2], leases[3]]);
    assert_eq!(state.settled.len(), 0);
}

#[tokio::test]
async fn revoked_job_does_not_keep_its_scanner_busy() {
    let fixture = Fixture::new(&["--scanners", "1", "--file-timeout", "1h"]).await;
    fixture.write("a", "x");
    let segment = fixture.segment(0).await;
    let revoked = fixture.grant_scan(&segment, vec![target(1, &fixture.rules(1, FOREVER).await)]);
    fixture.busy_scanner(None).await;
    fixture.leader.state().send(v1::leader_message::Message::Revoke(v1::Revoke { lease: Some(revoked) }));
    let quick = fixture.rules(2, "rule every { condition: true }").await;
    let (_, results) = fixture.scan(&segment, vec![target(1, &quick)]).await;
    assert_eq!(results.done(1).matched, 1);
}

#[tokio::test]
async fn a_worker_follows_the_hint_to_the_leader() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "x");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule every { condition: true }").await;
    fixture.leader.until("a session", |state| (!state.hellos.is_empty()).then_some(())).await;
    let other = FakeLeader::start(fixture.store.url().to_owned()).await;
    fixture.leader.state().redirect_to = Some(other.address);
    fixture.leader.drop_stream();
    other.until("the worker", |state| (!state.hellos.is_empty()).then_some(())).await;
    let job = v1::ScanJob {
        corpus: Some(fixture.corpus()),
        segment: Some(segment.wire.clone()),
        targets: vec![target(1, &rules)],
        ..v1::ScanJob::default()
    };
    let lease = other.grant(v1::grant::Job::Scan(job));
    assert_eq!(Results(other.settled(lease).await.results).done(1).matched, 1);
}

#[tokio::test]
async fn sigterm_finishes_running_scans_and_ends_the_session() {
    // On a busy machine, the slow rule takes longer than the default timeouts.
    let mut fixture = Fixture::new(&["--drain-timeout", "120s", "--file-timeout", "1h"]).await;
    fixture.write("a", "x");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, SLOW).await;
    let lease = fixture.grant_scan(&segment, vec![target(1, &rules)]);
    fixture.busy_scanner(None).await;
    let status = fixture.signal_and_wait(Signal::TERM).await;
    assert_eq!(status.code(), Some(0));
    let settle = fixture.leader.settled(lease).await;
    assert_eq!(settle.ask, 0);
    assert_eq!(Results(settle.results).done(1).matched, 1);
    fixture.leader.until("the goodbye", |state| (state.goodbyes == 1).then_some(())).await;
}

#[tokio::test]
async fn sigterm_releases_jobs_after_the_grace_period() {
    let mut fixture = Fixture::new(&["--drain-timeout", "0s"]).await;
    fixture.write("a", "x");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, FOREVER).await;
    fixture.grant_scan(&segment, vec![target(1, &rules)]);
    fixture.busy_scanner(None).await;
    let status = fixture.signal_and_wait(Signal::TERM).await;
    assert_eq!(status.code(), Some(0));
    fixture.leader.until("the goodbye", |state| (state.goodbyes == 1).then_some(())).await;
    assert_eq!(fixture.leader.state().settled.len(), 0);
}

#[tokio::test]
async fn a_worker_without_a_leader_can_be_stopped() {
    let mut fixture = Fixture::new(&["--orchestrators", "127.0.0.1:1"]).await;
    fixture.leader.until("a session", |state| (!state.hellos.is_empty()).then_some(())).await;
    fixture.leader.state().redirect_to = Some("127.0.0.1:1".parse().unwrap());
    fixture.leader.drop_stream();
    let status = fixture.signal_and_wait(Signal::INT).await;
    assert_eq!(status.code(), Some(0));
}
