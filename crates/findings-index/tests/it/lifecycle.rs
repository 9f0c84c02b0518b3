//! Tests how lists treat earlier versions of a finding, and members that have the same name.

use client::{
    Cluster,
    findings::{ObjectReader, Pass, storage_key},
    triage::{Decision, TriageChanges, TriageState},
};
use findings::{
    Finding, FindingId,
    Presence::{self, Carried, Current, Gone, Kept},
};
use findings_index::{Filter, Triage};
use store::Store;
use tempfile::tempdir;
use types::{
    Digest, Member, Tenant, Timestamp,
    lifecycle::{Chain, EndReason, Link, Transition},
};

use crate::{
    inbox::listed,
    sample::{Object, finding, listing, open},
};

fn start_work(triage: &mut Triage, id: FindingId, assignee: &str, is_exact: bool) {
    let (note, user, assignee) = ("INC-1".to_owned(), String::new(), assignee.to_owned());
    let decision = Decision { state: TriageState::InProgress, note, user, at: Timestamp(1), assignee, is_exact };
    triage.apply(TriageChanges { decisions: vec![(decision, vec![id])], ..TriageChanges::default() });
}

#[test]
fn earlier_versions_are_listed_as_gone_but_are_not_open() {
    let (root, mut object) = (tempdir().unwrap(), Object::with_files(0, 3));
    object.listed.gone = vec![0, 1];
    let index = open(root.path(), [&object]);
    object.add_to(&index);
    object.listed.carried = vec![0];
    object.listed.gone_reasons = vec![EndReason::Touched.to_byte(), EndReason::Replaced.to_byte()];
    index.apply(listing([&object]));
    let ids: Vec<_> = object.findings.iter().map(Finding::id).collect();
    let mut triage = Triage::default();
    assert_eq!(listed(&index, &Filter::open(), &triage), [(1, Gone), (2, Current)]);

    let first = Link { finding: ids[1].into(), alert: Some(ids[1].into()), transition: Transition::Opened, at: None };
    let second = Link { finding: ids[2].into(), alert: None, transition: Transition::Continued, at: None };
    let chains = vec![Chain { links: vec![first, second], is_trimmed: false }];
    triage.apply(TriageChanges { chains, ..TriageChanges::default() });
    for gone in [false, true] {
        assert_eq!(listed(&index, &Filter { gone, ..Filter::open() }, &triage), [(2, Current)]);
    }
    assert_eq!(index.snapshot().summary(&triage).unwrap().open(), 1);
    let all = listed(&index, &Filter { gone: true, ..Filter::default() }, &triage);
    assert_eq!(all, [(0, Carried), (1, Gone), (2, Current)]);
    let entry = index.snapshot().find(ids[0]).unwrap().unwrap();
    assert_eq!((entry.gone_reason, entry.object.to_wire()), (Some(EndReason::Touched), object.listed));

    start_work(&mut triage, ids[0], "ada", true);
    assert_eq!(listed(&index, &Filter::open(), &triage), [(0, Carried), (2, Current)]);
}

#[test]
fn only_inexact_triage_shows_on_other_members_with_the_same_name() {
    let member = |content: u8| Some(Member::new(vec!["scan.bin".to_owned()], 1, Digest::of(&[content])));
    let rows = [1, 2].map(|content| Finding { member: member(content), ..finding(0, "rule") });
    let mut mail = Object::new("rules", "files", 0, 1, rows.into());
    let shared = mail.findings[0].id();
    findings::mark_twins(&mut mail.findings, &[]);
    let twin = mail.findings.iter().map(Finding::id).find(|id| *id != shared).unwrap();
    // Four small runs are merged into one.
    let objects = [mail, Object::with_files(1, 1), Object::with_files(2, 1), Object::with_files(3, 1)];
    let root = tempdir().unwrap();
    let index = open(root.path(), &objects);
    objects.iter().for_each(|object| object.add_to(&index));
    index.compact().unwrap();
    assert_eq!(index.snapshot().find(twin).unwrap().unwrap().shared_id, shared);

    let (states, assignees) = (vec![TriageState::InProgress], vec!["ada".to_owned()]);
    let filter = Filter { states, assignees, note: Some("inc-1".to_owned()), ..Filter::default() };
    let mut triage = Triage::default();
    for (id, assignee, is_exact, expected) in
        [(shared, "ada", true, 1_usize), (shared, "ada", false, 2), (twin, "bob", true, 1)]
    {
        start_work(&mut triage, id, assignee, is_exact);
        let unindexed = objects[0].findings.iter().filter(|row| filter.matches_triage(row, Current, &triage));
        assert_eq!((listed(&index, &filter, &triage).len(), unindexed.count()), (expected, expected));
        assert_eq!(index.snapshot().summary(&triage).unwrap().assignees["ada"], expected as u64);
    }
}

/// Returns the file, presence and reason of each finding in a pass, and whether its batch is the last of its object.
async fn read(mut objects: Vec<Object>) -> Vec<(u32, Presence, Option<EndReason>, bool)> {
    let storage = tempdir().unwrap();
    let store = Store::open(&format!("file://{}", storage.path().display())).unwrap();
    for object in &mut objects {
        store.url().clone_into(&mut object.listed.storage_url);
        store.put(&storage_key(&object.listed).unwrap(), findings::encode(&object.findings).unwrap()).await.unwrap();
    }
    let cluster = Cluster::new(Vec::new(), Tenant::default());
    let filter = client::findings::Filter { gone: true, kept: true, ..Default::default() };
    let mut pass =
        Pass::over(objects.into_iter().map(|object| object.listed).collect(), String::new(), &filter).unwrap();
    let (mut reader, mut rows) = (ObjectReader::new(&cluster), Vec::new());
    while let Some(batch) = pass.next(&mut reader).await.unwrap() {
        for row in &batch.findings {
            rows.push((row.file, batch.presence, row.gone_reason, batch.is_last));
        }
    }
    rows
}

#[tokio::test]
async fn file_that_was_touched_and_then_deleted_is_read_as_deleted() {
    use EndReason::{Deleted, Excluded, Replaced, Touched};

    let mut objects = [Object::with_files(0, 4), Object::new("rules", "files", 1, 1, vec![finding(0, "rule")])];
    (objects[0].listed.gone, objects[0].listed.carried) = (vec![0, 1, 2], vec![0, 1]);
    objects[0].listed.gone_reasons = vec![Touched.to_byte(), Replaced.to_byte(), Excluded.to_byte()];
    (objects[1].listed.gone, objects[1].listed.gone_reasons) = (vec![0], vec![Deleted.to_byte()]);
    let expected = [
        (3, Current, None, false),
        (2, Gone, Some(Excluded), false),
        (0, Gone, Some(Deleted), true),
        (1, Carried, Some(Replaced), true),
    ];
    assert_eq!(read(objects.into()).await, expected);
}

#[tokio::test]
async fn file_that_was_touched_and_then_replaced_shows_the_later_reason() {
    let objects = [(0, EndReason::Touched), (1, EndReason::Replaced)].map(|(segment, reason)| {
        let mut object = Object::new("rules", "files", segment, 1, vec![finding(0, "rule")]);
        (object.listed.gone, object.listed.carried) = (vec![0], vec![0]);
        object.listed.gone_reasons = vec![reason.to_byte()];
        object
    });
    let root = tempdir().unwrap();
    let index = open(root.path(), &objects);
    objects.iter().for_each(|object| object.add_to(&index));
    let entry = index.snapshot().find(objects[0].findings[0].id()).unwrap().unwrap();
    assert_eq!(entry.gone_reason, Some(EndReason::Replaced));
    assert_eq!(read(objects.into()).await, [(0, Carried, Some(EndReason::Replaced), true)]);
}

#[tokio::test]
async fn kept_member_is_read_although_another_with_its_name_is_current() {
    let member = |content: u8| Some(Member::new(vec!["scan.bin".to_owned()], 1, Digest::of(&[content])));
    let rows = [1, 2].map(|content| Finding { member: member(content), ..finding(0, "rule") });
    let current = Object::new("rules", "files", 1, 1, rows[..1].to_vec());
    let mut kept = Object::new("rules", "files", 0, 1, rows.into());
    kept.listed.kept = current.findings[0].id().as_bytes().to_vec();
    assert_eq!(read(vec![current, kept]).await, [(0, Current, None, true), (0, Kept, None, true)]);
}
