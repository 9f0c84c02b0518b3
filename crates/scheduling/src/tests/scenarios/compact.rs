//! Tests for the compact command forms.

use crate::{
    Command,
    tests::harness::{Scenario, clean, failed},
};

fn bytes(command: &Command) -> usize {
    rmp_serde::to_vec_named(command).unwrap().len()
}

#[test]
fn compact_commands_stay_small_with_100_rulesets() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    for number in 0..99 {
        scenario.push(&format!("r{number}"), &["a"]);
    }
    let grants = scenario.plan("w", 1);
    let long = Command::GrantLeases { grants: grants.clone() };
    let (compact, _) = Command::compact_grants(grants).remove(0);
    assert!(bytes(&long) > 2_000 && bytes(&compact) < 250, "{} and {}", bytes(&long), bytes(&compact));
    assert_eq!((long.format(), compact.format()), (0, 4));

    let job = scenario.grant_to("w").unwrap();
    let mut results = job.results(&clean());
    results[7].outcome = failed();
    results.reverse();
    let long = Command::SettleAttempt { lease: job.lease, results };
    let compact = long.clone().compact(scenario.state.lease(job.lease));
    assert!(bytes(&long) > 7_000 && bytes(&compact) < 300, "{} and {}", bytes(&long), bytes(&compact));
    assert_eq!(compact.format(), 4);
    let mut other = scenario.state.clone();
    let stamp = crate::Stamp { index: 1_000, at: scenario.now(), first_slot: 0 };
    assert_eq!(scenario.state.apply(stamp, long), other.apply(stamp, compact));
}

#[test]
fn partial_results_are_not_compacted() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.push("more", &["b"]);
    let job = scenario.grant_to("w").unwrap();
    let mut results = job.results(&clean());
    results.pop();
    let command = Command::SettleAttempt { lease: job.lease, results };
    assert_eq!(command.clone().compact(scenario.state.lease(job.lease)), command);
    assert_eq!(command.clone().compact(None), command, "its lease has ended");
}
