//! Triage. In tests, a tenant can have 10 triaged findings and 100 bytes of text.

use types::Tenant;

use crate::{
    Command, Rejection, SetTriage, State,
    TriageState::{self, FalsePositive, InProgress, New, Resolved},
    tests::harness::{Scenario, corpus_key},
};

fn set(findings: impl IntoIterator<Item = u128>, state: TriageState, note: Option<&str>) -> Command {
    let (findings, note) = (findings.into_iter().collect(), note.map(str::to_owned));
    Command::SetTriage(SetTriage { tenant: Tenant::default(), findings, state, note, user: "analyst".to_owned() })
}

fn changes(state: &State, revision: u64) -> Vec<(TriageState, &str, Vec<u128>)> {
    let changes = state.triage(&Tenant::default()).unwrap().changes_after(revision).into_iter();
    changes.map(|(decision, findings)| (decision.state, decision.note.as_str(), findings)).collect()
}

#[test]
fn changes_name_each_finding_once_with_its_latest_decision() {
    let mut scenario = Scenario::new();
    scenario.submit(set([u128::MAX, 2, 1, 2], InProgress, Some("mine")));
    let frozen = scenario.state.clone();
    scenario.submit(set([2], Resolved, Some("done")));
    scenario.submit(set([1], New, Some("")));
    scenario.expect_no_events();

    let all = [(InProgress, "mine", vec![u128::MAX]), (Resolved, "done", vec![2]), (New, "", vec![1])];
    for revision in 0..=3 {
        assert_eq!(changes(&scenario.state, revision as u64), all[revision..]);
    }
    assert_eq!(changes(&frozen, 0), [(InProgress, "mine", vec![1, 2, u128::MAX])]);
}

#[test]
fn state_without_a_note_keeps_each_note() {
    let mut scenario = Scenario::new();
    scenario.submit(set([1, 2], InProgress, Some("signed")));
    scenario.submit(set([2, 3], FalsePositive, None));
    let expected = [(InProgress, "signed", vec![1]), (FalsePositive, "", vec![3]), (FalsePositive, "signed", vec![2])];
    assert_eq!(changes(&scenario.state, 0), expected);
}

#[test]
fn triage_outlives_versions_and_corpora() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.submit(set([1], Resolved, None));
    scenario.push("rules", &["b"]);
    scenario.submit(Command::DeleteCorpus { key: corpus_key("files") });
    assert_eq!(changes(&scenario.state, 0), [(Resolved, "", vec![1])]);
}

#[test]
fn full_table_accepts_changes_and_reuses_the_room_of_resets() {
    let mut scenario = Scenario::new();
    scenario.submit(set(0..10, InProgress, None));
    assert_eq!(scenario.rejection(set(9..11, Resolved, None)), Rejection::TriageFull);
    assert_eq!(scenario.rejection(set([0], Resolved, Some(&"x".repeat(100)))), Rejection::TriageFull);
    scenario.submit(set(0..10, Resolved, None));
    scenario.submit(set(5..20, New, None));
    assert_eq!(changes(&scenario.state, 2), [(New, "", (5..10).collect())]);

    scenario.submit(set([20], InProgress, None));
    scenario.expect_no_events();
    assert_eq!(changes(&scenario.state, 0), [(Resolved, "", (0..5).collect()), (InProgress, "", vec![20])]);
    let oldest = scenario.state.triage(&Tenant::default()).unwrap().oldest_revision();
    assert_eq!(oldest, 4, "a reader at an earlier revision may have missed the resets");
}

#[test]
fn invalid_or_pointless_commands_store_nothing() {
    let mut scenario = Scenario::new();
    for command in [set([], New, None), set(0..10_001, New, None), set([1], New, Some(&"é".repeat(2_001)))] {
        assert!(matches!(scenario.rejection(command), Rejection::Malformed { .. }));
    }
    scenario.submit(set([1], New, None));
    assert!(scenario.state.tenants().is_empty());
}
