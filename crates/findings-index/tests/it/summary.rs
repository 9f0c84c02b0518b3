//! Tests the summary of the inbox.

use std::collections::BTreeMap;

use client::triage::{Decision, TriageChanges, TriageState};
use findings_index::{DayCounts, Filter, Summary, Triage};
use tempfile::tempdir;
use types::{Severity, Timestamp};

use crate::sample::{Object, finding, open};

#[test]
fn summary_counts_what_the_inbox_lists() {
    const DAY: u64 = Summary::DAY_MS;
    let times = [Some(DAY), Some(2 * DAY - 1), Some(2 * DAY), Some(2 * DAY + 1), None];
    let findings = (0..).zip(times).map(|(file, time)| {
        let mut found = finding(file, if file < 3 { "severe" } else { "plain" });
        found.first_found = time.map(Timestamp);
        if file < 3 {
            found.metadata = r#"[["severity","high"]]"#.to_owned();
        }
        found
    });
    let mut object = Object::new("rules", "files", 0, 1, findings.collect());
    object.listed.gone = vec![0, 2];
    let root = tempdir().unwrap();
    let index = open(root.path(), [&object]);
    object.add_to(&index);

    let assign = |state, assignee: &str, files: &[usize]| {
        let (note, user) = Default::default();
        let decision = Decision { state, note, user, at: Timestamp(1), is_exact: true, assignee: assignee.to_owned() };
        (decision, files.iter().map(|file| object.findings[*file].id()).collect::<Vec<_>>())
    };
    let decisions = vec![
        assign(TriageState::Resolved, "ada", &[0]),
        assign(TriageState::InProgress, "ada", &[1, 2]),
        assign(TriageState::New, "bo", &[3]),
    ];
    let mut triage = Triage::default();
    triage.apply(TriageChanges { decisions, ..TriageChanges::default() });

    let snapshot = index.snapshot();
    let summary = snapshot.summary(&triage).unwrap();
    assert_eq!(summary.severities, BTreeMap::from([(None, 2), (Some(Severity::High), 2)]));
    assert_eq!(summary.assignees, BTreeMap::from([("ada".to_owned(), 2), ("bo".to_owned(), 1)]));
    let days = [(1, DayCounts { open: 1, closed: 1 }), (2, DayCounts { open: 2, closed: 0 })];
    assert_eq!(summary.days, BTreeMap::from(days));
    let inbox = snapshot.page(&Filter::open(), &triage, None, 5).unwrap();
    assert_eq!((summary.open(), inbox.total), (4, 4));
    assert!(summary.newest.iter().map(|hit| hit.id()).eq(inbox.items.iter().map(|hit| hit.id())));
}
