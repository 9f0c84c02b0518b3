//! Jobs that are returned without a result, which is no failure.

use types::{SegmentOrdinal, SessionId};

use super::disabled_rules::commit;
use crate::{
    Command, Event, LOST_ATTEMPTS_LIMIT, OutlivedScan, ReturnedJobs, Work,
    tests::harness::{Job, Scenario, transient_failure},
};

fn shut_down(scenario: &mut Scenario, session: SessionId) -> Vec<Event> {
    commit(scenario, Command::ReturnJobs(ReturnedJobs::Session(session)))
}

fn ended(job: &Job) -> Event {
    Event::LeaseEnded { lease: job.lease, session: job.session }
}

#[test]
fn orderly_restarts_abandon_nothing_but_lost_workers_do() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    scenario.accept(Command::EnableFormat15);
    for returned in 1..=2 * LOST_ATTEMPTS_LIMIT {
        let job = scenario.grant_to(&format!("stopped-{returned}")).unwrap();
        scenario.wait_ms(if returned == 2 { 9_000 } else { 2_000 });
        assert_eq!(shut_down(&mut scenario, job.session), [ended(&job), Event::SessionEnded { session: job.session }]);
        assert_eq!(shut_down(&mut scenario, job.session), []);
        let outlived = OutlivedScan { segment: SegmentOrdinal(0), returned, longest_ms: 9_000 };
        assert_eq!(scenario.state.outlived_scans(corpus), if returned < 3 { vec![] } else { vec![outlived] });
    }
    for _ in 0..LOST_ATTEMPTS_LIMIT {
        assert_eq!(scenario.hunt(corpus, rules, 1).pending_files, 10);
        scenario.grant_to("killed").unwrap();
        scenario.lose("killed");
    }
    assert_eq!((scenario.receipt(corpus, rules, 1).abandoned, scenario.state.outlived_scans(corpus)), (10, vec![]));
}

#[test]
fn returned_jobs_of_every_kind_can_start_again_at_once() {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    scenario.finish_all();
    scenario.accept(Command::EnableFormat15);
    let compact = Work::Compact { corpus, sources: vec![SegmentOrdinal(0), SegmentOrdinal(1)] };
    let index = Work::Index { corpus, segment: SegmentOrdinal(0) };
    for (number, work) in [Work::List { corpus }, Work::LookUp { corpus }, compact, index].into_iter().enumerate() {
        let job = scenario.grant("stays", work.clone());
        assert_eq!(commit(&mut scenario, Command::ReturnJobs(ReturnedJobs::Lease(job.lease))), [ended(&job)]);
        let job = scenario.grant(&format!("stopped-{number}"), work.clone());
        assert_eq!(shut_down(&mut scenario, job.session).len(), 2);
        let job = scenario.grant("stays", work);
        assert_eq!(job.attempt, 1, "{job:?}");
        scenario.accept(Command::ReturnJobs(ReturnedJobs::Lease(job.lease)));
    }
}

#[test]
fn returned_attempts_do_not_lengthen_a_backoff() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.accept(Command::EnableFormat15);
    for number in 0..5 {
        let job = scenario.grant_to(&format!("stopped-{number}")).unwrap();
        shut_down(&mut scenario, job.session);
    }
    scenario.scan_next(&transient_failure());
    scenario.wait_ms(1_000);
    assert_eq!(scenario.grant_to("a").unwrap().attempt, 7);
}
