//! Tests the open findings that the inbox adds: those of gone files, and kept ones.

use client::triage::{Decision, TriageChanges, TriageState};
use findings::Presence::{self, Current, Gone, Kept};
use findings_index::{Filter, Index, Triage};
use tempfile::tempdir;
use types::Timestamp;

use crate::sample::{Object, open};

/// Returns the file numbers and presences of the selected findings.
pub(crate) fn listed(index: &Index, filter: &Filter, triage: &Triage) -> Vec<(u64, Presence)> {
    let snapshot = index.snapshot();
    let hits = snapshot.page(filter, triage, None, 9).unwrap().items;
    hits.iter().rev().map(|hit| snapshot.entry(hit).unwrap()).map(|entry| (entry.size, entry.presence)).collect()
}

#[test]
fn inbox_lists_gone_and_kept_findings_once_until_they_are_closed() {
    let root = tempdir().unwrap();
    let (mut current, mut kept) = (Object::with_files(0, 2), Object::with_files(0, 3));
    current.listed.gone = vec![1];
    kept.listed.kept = kept.findings.iter().flat_map(|finding| *finding.id().as_bytes()).collect();
    let index = open(root.path(), [&current, &kept]);
    current.add_to(&index);
    kept.add_to(&index);

    let mut triage = Triage::default();
    assert_eq!(listed(&index, &Filter::open(), &triage), [(0, Current), (1, Gone), (2, Kept)]);
    assert_eq!(listed(&index, &Filter::default(), &triage), [(0, Current)]);
    assert_eq!(listed(&index, &Filter { gone: true, ..Filter::default() }, &triage), [(0, Current), (1, Gone)]);
    assert_eq!(index.snapshot().find(kept.findings[2].id()).unwrap().unwrap().presence, Kept);
    assert_eq!(index.snapshot().coverage().indexed, 2);

    let (note, user, assignee) = Default::default();
    let resolved = Decision { state: TriageState::Resolved, note, user, at: Timestamp(1), is_exact: true, assignee };
    let ids = kept.findings.iter().map(findings::Finding::id).collect();
    triage.apply(TriageChanges { decisions: vec![(resolved, ids)], ..TriageChanges::default() });
    assert_eq!(listed(&index, &Filter { inbox: true, ..Filter::default() }, &triage), [(0, Current)]);
}
