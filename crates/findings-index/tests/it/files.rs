//! Tests of the index's files: damage, crashes, compaction and isolation.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use findings_index::{Changes, Coverage, Error, Filter, Index, Triage};
use protocol::v1;
use tempfile::tempdir;

use crate::sample::{Object, finding, listing, open};

fn run_files(root: &Path) -> Vec<PathBuf> {
    fs::read_dir(root.join("0/tenants/default")).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// Describes every finding, with queries that together read every column.
fn read_all(index: &Index, object: &Object) -> Result<Vec<String>, Error> {
    let snapshot = index.snapshot();
    let by_path = Filter { path: Some(b"srv".to_vec()), ..Filter::default() };
    let by_hash = Filter { sha256: Some(object.findings[0].sha256.into()), ..Filter::default() };
    let by_host = Filter { hosts: vec!["1".to_owned()], ..Filter::default() };
    let mut triage = Triage::default();
    triage.set_host_patterns(Arc::new([("files".to_owned(), "{host}/".parse().unwrap())].into_iter().collect()));
    let mut entries = Vec::new();
    for filter in [by_path, by_hash, by_host] {
        for hit in snapshot.page(&filter, &triage, None, 1000)?.items {
            entries.push(format!("{:?}", snapshot.entry(&hit)?));
        }
    }
    Ok(entries)
}

fn total(index: &Index) -> u64 {
    index.snapshot().page(&Filter::default(), &Triage::default(), None, 1).unwrap().total
}

#[test]
fn damage_to_any_byte_is_detected_and_repaired() {
    let root = tempdir().unwrap();
    let object = Object::with_files(0, 2);
    let index = open(root.path(), [&object]);
    object.add_to(&index);
    let expected = read_all(&index, &object).unwrap();
    assert_eq!(expected.len(), 4);
    drop(index);
    let path = run_files(root.path()).remove(0);
    let intact = fs::read(&path).unwrap();

    for position in (0..intact.len()).step_by(testkit::budget(7, 1)) {
        let mut damaged = intact.clone();
        damaged[position] ^= 0x10;
        fs::write(&path, damaged).unwrap();
        let index = open(root.path(), [&object]);
        let result = read_all(&index, &object);
        assert!(result.as_ref().map_or(true, Vec::is_empty), "byte {position}: {result:?}");
        assert_eq!(index.snapshot().coverage(), Coverage { pending: 2, ..Coverage::default() }, "byte {position}");
        assert!(!path.exists());
        if position % 500 == 0 {
            object.add_to(&index);
            assert_eq!(read_all(&index, &object).unwrap(), expected);
            run_files(root.path()).iter().for_each(|file| fs::remove_file(file).unwrap());
        }
    }
}

#[test]
fn leftovers_of_a_crash_are_removed() {
    let root = tempdir().unwrap();
    let object = Object::with_files(0, 5);
    object.add_to(&open(root.path(), [&object]));
    let path = run_files(root.path()).remove(0);
    let bytes = fs::read(&path).unwrap();
    for (name, len) in [("1.run", bytes.len()), ("2.run", bytes.len() / 2), ("3.run", 0), (".tmp123", bytes.len())] {
        fs::write(path.with_file_name(name), &bytes[..len]).unwrap();
    }
    let index = open(root.path(), [&object]);
    assert_eq!(total(&index), 5);
    index.compact().unwrap();
    assert_eq!((total(&index), run_files(root.path()).len()), (5, 1));
}

#[test]
fn compaction_bounds_the_files_and_keeps_snapshots_readable() {
    let root = tempdir().unwrap();
    let objects: Vec<_> = (0..70).map(|segment| Object::with_files(segment, 1)).collect();
    let index = open(root.path(), &objects);
    for object in &objects {
        object.add_to(&index);
        index.compact().unwrap();
    }
    // 70 = 64 + 4 + 1 + 1
    assert_eq!((total(&index), run_files(root.path()).len()), (70, 4));

    let before = index.snapshot();
    index.apply(listing([]));
    index.compact().unwrap();
    assert_eq!((total(&index), run_files(root.path()).len()), (0, 0));
    assert_eq!(before.page(&Filter::default(), &Triage::default(), None, 1).unwrap().total, 70);
}

#[test]
fn replaced_findings_remain_until_their_replacements_are_indexed() {
    let root = tempdir().unwrap();
    let old = Object::with_files(0, 3);
    let new = Object::new("rules", "files", 0, 2, vec![finding(0, "rule")]);
    let index = open(root.path(), [&old]);
    old.add_to(&index);
    index.apply(listing([&new]));
    assert_eq!((total(&index), index.snapshot().coverage()), (3, Coverage { pending: 1, ..Coverage::default() }));
    index.mark_unreadable(&new.listed);
    assert_eq!(index.snapshot().coverage(), Coverage { unreadable: 1, ..Coverage::default() });
    new.add_to(&index);
    assert_eq!((total(&index), index.snapshot().coverage()), (1, Coverage { indexed: 1, ..Coverage::default() }));
}

#[test]
fn findings_of_another_cluster_or_tenant_are_never_returned() {
    let root = tempdir().unwrap();
    let object = Object::with_files(0, 3);
    object.add_to(&open(root.path(), [&object]));
    let [mut other_bucket, mut other_files, mut other_tenant] = [(); 3].map(|()| object.clone());
    other_bucket.listed.storage_url = "s3://other".to_owned();
    other_files.listed.segment.as_mut().unwrap().manifest = vec![1; 32];
    other_tenant.listed.corpus.as_mut().unwrap().tenant = "other".to_owned();
    for (other, pending) in [(other_bucket, 3), (other_files, 3), (other_tenant.clone(), 0)] {
        let index = open(root.path(), [&other]);
        other_tenant.add_to(&index);
        assert_eq!((total(&index), index.snapshot().coverage()), (0, Coverage { pending, ..Coverage::default() }));
    }
}

#[test]
fn changes_affect_only_the_objects_that_they_name() {
    let root = tempdir().unwrap();
    let [removed, same, added, mut kept] = [1, 2, 4, 8].map(|files| Object::with_files(files, files));
    kept.listed.kept = kept.findings.iter().flat_map(|finding| *finding.id().as_bytes()).collect();
    let index = open(root.path(), [&removed, &same, &kept]);
    [&removed, &same, &kept].into_iter().for_each(|object| object.add_to(&index));
    let inbox = || index.snapshot().page(&Filter::open(), &Triage::default(), None, 1).unwrap().total;
    let before = index.snapshot();

    let mut changes = Changes::new(v1::ListingStart { cursor: "next".to_owned(), is_full: false, has_kept: false });
    changes.push(v1::FindingsObject { removed: true, ..removed.listed });
    changes.push(added.listed.clone());
    index.apply(changes);
    let pending: Vec<_> = index.pending(false).iter().map(|object| object.to_wire()).collect();
    assert_eq!((pending, index.cursor().as_str()), (vec![added.listed.clone()], "next"));
    added.add_to(&index);
    assert_eq!((inbox(), index.snapshot().coverage()), (2 + 4 + 8, Coverage { indexed: 6, ..Coverage::default() }));

    index.apply(Changes::new(v1::ListingStart { has_kept: true, ..Default::default() }));
    assert_eq!(inbox(), 2 + 4);
    assert_eq!(before.page(&Filter::open(), &Triage::default(), None, 1).unwrap().total, 1 + 2 + 8);
}

#[test]
fn concurrent_users_of_a_directory_get_separate_private_files() {
    let root = tempdir().unwrap();
    let object = Object::with_files(0, 3);
    let first = open(root.path(), [&object]);
    object.add_to(&first);
    let second = open(root.path(), []);
    second.compact().unwrap();
    drop(first);
    assert_eq!(total(&open(root.path(), [&object])), 3);

    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&root.path().join("0")), mode(&run_files(root.path())[0])), (0o700, 0o600));
}
