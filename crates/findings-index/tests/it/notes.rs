//! Tests the search in notes.

use client::{
    findings::Condition as _,
    triage::{Decision, TriageChanges, TriageState},
};
use findings::{FindingId, Presence};
use findings_index::{Filter, Triage};
use tempfile::tempdir;
use types::Timestamp;

use crate::sample::{Object, open};

fn noted(note: &str, ids: &[FindingId]) -> (Decision, Vec<FindingId>) {
    let (user, assignee) = Default::default();
    (
        Decision { state: TriageState::New, note: note.to_owned(), user, at: Timestamp(1), is_exact: true, assignee },
        ids.to_vec(),
    )
}

#[test]
fn current_and_earlier_notes_match_in_any_case_until_they_are_forgotten() {
    let (root, object) = (tempdir().unwrap(), Object::with_files(0, 4));
    let index = open(root.path(), [&object]);
    object.add_to(&index);
    let ids: Vec<_> = object.findings.iter().map(findings::Finding::id).collect();
    // Returns the selected files, on which the index and the filter without an index must agree.
    let search = |filter: Filter, triage: &Triage| {
        let hits = index.snapshot().page(&filter, triage, None, 9).unwrap().items;
        let files = |is_selected: &dyn Fn(usize) -> bool| (0..4).filter(|file| is_selected(*file)).collect::<Vec<_>>();
        let indexed = files(&|file| hits.iter().any(|hit| hit.id() == ids[file]));
        let selects = |it| filter.matches(it, triage.matcher()) && filter.matches_triage(it, Presence::Current, triage);
        assert_eq!(indexed, files(&|file| selects(&object.findings[file])));
        indexed
    };
    let note = |text: &str| Filter { note: Some(text.to_owned()), ..Filter::default() };
    let text = |text: &str| Filter { text: Some(text.to_owned()), ..Filter::default() };

    let mut triage = Triage::default();
    let decisions = vec![noted("Prüfung: copy of /srv/3/", &ids[..2]), noted("", &ids[2..3])];
    triage.apply(TriageChanges { decisions, earlier: vec![noted("INC-42", &ids[1..3])], ..TriageChanges::default() });
    assert_eq!(search(note("PRÜF"), &triage), [0, 1]);
    assert_eq!(search(note("inc-42"), &triage), [1, 2]);
    assert_eq!(search(note(""), &triage), [0, 1, 2]);
    assert_eq!(search(note("/srv/3/"), &triage), [0, 1]);
    assert_eq!(search(text("/srv/3/"), &triage), [0, 1, 3]);
    assert_eq!(search(text(r"2/\xff"), &triage), [2]);
    assert_eq!(search(Filter { path: Some(b"/1/".to_vec()), ..text("inc") }, &triage), [1]);

    triage.apply(TriageChanges { decisions: vec![noted("", &ids[1..2])], ..TriageChanges::default() });
    assert_eq!(search(note("inc-42"), &triage), [2]);
}
