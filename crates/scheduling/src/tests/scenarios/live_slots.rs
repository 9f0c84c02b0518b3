//! New files overtake a retrohunt, in the queue and through live slots.

use types::{CorpusSelection, Tenant};

use crate::{
    Command, Priority, Share,
    tests::harness::{Job, Scenario, push},
};

fn segments(jobs: &[Job]) -> Vec<u32> {
    jobs.iter().map(|job| job.segment().0).collect()
}

#[test]
fn new_files_precede_a_sweep_of_any_priority() {
    for wanted in [Priority::Urgent, Priority::Background] {
        let (mut scenario, corpus, _) = Scenario::with_segments(2);
        let mut command = push("rules", &["a"], CorpusSelection::All);
        let Command::PutRuleset { priority, .. } = &mut command else { panic!("expected PutRuleset") };
        *priority = wanted;
        scenario.accept(command);
        scenario.list(corpus, &[4_000, 1]);
        assert_eq!(segments(&scenario.grant_many("a", 9)), [2, 3, 0, 1], "{wanted:?}");
    }
}

#[test]
fn live_slots_take_small_fresh_segments_beside_a_bulk_job() {
    let (mut scenario, corpus, _) = Scenario::with_segments(3);
    assert_eq!(segments(&scenario.grant_many("busy", 1)), [0]);
    assert_eq!(scenario.grant_live("busy", 3), []);
    scenario.list(corpus, &[4_000, 1, 2]);
    assert_eq!(scenario.grant_live("idle", 3), []);
    assert_eq!(segments(&scenario.grant_live("busy", 3)), [4, 5]);
    assert_eq!(segments(&scenario.grant_many("idle", 9)), [3, 1, 2]);
}

#[test]
fn one_live_scan_may_exceed_a_quota_that_a_sweep_fills() {
    let (mut scenario, corpus, _) = Scenario::with_segments(3);
    scenario.accept(Command::SetShare { tenant: Tenant::default(), share: Share { weight: 100, max_jobs: Some(1) } });
    assert_eq!(segments(&scenario.grant_many("a", 9)), [0]);
    scenario.list(corpus, &[1, 1]);
    let live = scenario.grant_live("a", 3);
    assert_eq!((segments(&live), scenario.grant_live("a", 3)), (vec![3], Vec::new()));
    scenario.finish(&live[0]);
    assert_eq!(segments(&scenario.grant_live("a", 3)), [4]);
}
