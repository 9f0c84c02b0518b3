use std::{fs, sync::Arc, time::UNIX_EPOCH};

use client::{
    Cluster,
    findings::{Filter, ObjectReader, Outlines, Pass, storage_key},
};
use findings::{Finding, Match};
use findings_index::OutlineCache;
use store::Store;
use tempfile::tempdir;
use types::{Digest, InnerArchive, Member, Tenant, Timestamp};

use crate::sample::{Object, finding};

/// Space for 8 small outlines.
const MAX_BYTES: u64 = 32 << 10;

#[test]
fn outline_lacks_only_matches_and_belongs_to_one_object() {
    let dir = tempdir().unwrap();
    let cache = OutlineCache::open(dir.path().to_owned(), MAX_BYTES).unwrap();
    let (mut object, sha256) = (Object::with_files(0, 3), Digest::of(b"member"));
    let member = Member::new(vec!["a.zip".to_owned(), "b".to_owned()], 6, sha256);
    let inner_archives = vec![InnerArchive { depth: 1, size: 9, sha256 }];
    object.findings[0].member = Some(member.clone());
    object.findings[1].member = Some(Member { inner_archives, ..member });
    object.findings[1].id_namespace = Some("moved".to_owned());
    object.listed.stored_version = 1;
    let expected: Vec<_> = object.findings.iter().map(|row| Finding { version: 2, ..row.clone() }).collect();
    let found = Match { pattern: "$a".to_owned(), offset: 0, length: 1, data: vec![1], xor_key: None };
    object.findings[2].matches.push(found);
    cache.insert(&object.listed, &object.findings);

    object.listed.version.as_mut().unwrap().number = 2;
    // Equality would ignore the inner archives.
    assert_eq!(format!("{:?}", cache.get(&object.listed).unwrap()), format!("{expected:?}"));
    object.listed.lease.as_mut().unwrap().index += 1;
    assert_eq!(cache.get(&object.listed), None);
}

#[test]
fn damaged_and_old_outlines_are_not_used() {
    let (dir, object) = (tempdir().unwrap(), Object::with_files(0, 2));
    let open = || OutlineCache::open(dir.path().to_owned(), MAX_BYTES).unwrap();
    let damage: fn(&fs::File) = |file| file.set_len(file.metadata().unwrap().len() + 1).unwrap();
    let age: fn(&fs::File) = |file| file.set_modified(UNIX_EPOCH).unwrap();
    for change in [damage, age] {
        open().insert(&object.listed, &object.findings);
        assert!(open().get(&object.listed).is_some());
        for entry in fs::read_dir(dir.path()).unwrap() {
            change(&fs::File::options().write(true).open(entry.unwrap().path()).unwrap());
        }
        open().insert(&Object::with_files(1, 0).listed, &[]);
        assert_eq!(open().get(&object.listed), None);
    }
}

#[test]
fn full_cache_keeps_most_outlines_and_admits_new_ones() {
    let dir = tempdir().unwrap();
    let objects = Vec::from_iter((0..20).map(|segment| Object::with_files(segment, 1)));
    let is_cached = |cache: &OutlineCache, object: &Object| cache.get(&object.listed).is_some();
    for (added, expected) in [(&objects[..10], [8, 0]), (&objects[10..], [7, 1])] {
        let cache = OutlineCache::open(dir.path().to_owned(), MAX_BYTES).unwrap();
        added.iter().for_each(|object| cache.insert(&object.listed, &object.findings));
        let cached = objects.chunks(10).map(|half| half.iter().filter(|&object| is_cached(&cache, object)).count());
        assert_eq!(cached.collect::<Vec<_>>(), expected);
    }
}

#[tokio::test]
async fn skipped_object_still_hides_duplicates_and_counts_in_the_summary() {
    let (storage, dir) = (tempdir().unwrap(), tempdir().unwrap());
    let store = Store::open(&format!("file://{}", storage.path().display())).unwrap();
    let at = |file, time: Option<u64>| Finding { first_found: time.map(Timestamp), ..finding(file, "rule") };
    let mut objects = [
        Object::new("rules", "files", 0, 1, vec![at(0, Some(1)), at(1, None), at(2, Some(9))]),
        Object::new("rules", "files", 1, 1, vec![at(0, Some(9)), at(3, Some(9))]),
    ];
    objects[0].listed.gone = vec![2];
    for Object { listed, findings: rows } in &mut objects {
        store.url().clone_into(&mut listed.storage_url);
        store.put(&storage_key(listed).unwrap(), findings::encode(rows).unwrap()).await.unwrap();
    }
    let cluster = Cluster::new(Vec::new(), Tenant::default());
    let cache: Arc<dyn Outlines> = Arc::new(OutlineCache::open(dir.path().to_owned(), MAX_BYTES).unwrap());
    for (outlines, is_warm) in [(None, false), (Some(Arc::clone(&cache)), false), (Some(cache), true)] {
        if is_warm {
            fs::remove_file(storage.path().join(storage_key(&objects[0].listed).unwrap())).unwrap();
        }
        let filter = Filter { since: Some(Timestamp(5)), outlines, ..Filter::default() };
        let listed = objects.iter().map(|object| object.listed.clone()).collect();
        let mut pass = Pass::over(listed, String::new(), &filter).unwrap();
        let (mut reader, mut files) = (ObjectReader::new(&cluster), Vec::<u32>::new());
        while let Some(batch) = pass.next(&mut reader).await.unwrap() {
            files.extend(batch.findings.iter().map(|row| row.file));
        }
        let summary = pass.finish(false);
        assert_eq!((files, summary.undated, summary.gone), (vec![3], 1, 1));
    }
}
