use std::{collections::BTreeSet, fs, path::Path};

use client::findings::RuleNames as _;
use findings_index::RuleIndex;
use tempfile::tempdir;
use types::Tenant;

use crate::sample::Object;

fn open(dir: &Path) -> RuleIndex {
    RuleIndex::open(dir, &["127.0.0.1:7400".to_owned()], &Tenant::default())
}

fn excludes(index: &mut RuleIndex, object: &Object, rule: &str) -> bool {
    index.excludes(&object.listed, &rule.parse().unwrap())
}

fn save(dir: &Path, objects: &[&Object]) {
    let mut index = open(dir);
    for object in objects {
        index.insert(&object.listed, BTreeSet::from(["php_eval".to_owned(), "eicar".to_owned()]));
    }
    index.save().unwrap();
}

#[test]
fn only_known_objects_without_the_rule_are_excluded() {
    let dir = tempdir().unwrap();
    let object = Object::with_files(0, 2);
    save(dir.path(), &[&object]);
    let index = &mut open(dir.path());
    assert!(excludes(index, &object, "asp_*"));
    assert!(!excludes(index, &object, "php_*"));
    assert!(!excludes(index, &Object::with_files(1, 2), "asp_*"));
    assert!(!excludes(index, &Object::new("rules", "files", 0, 2, object.findings.clone()), "asp_*"));
}

#[test]
fn damaged_file_excludes_nothing() {
    let dir = tempdir().unwrap();
    let object = Object::with_files(0, 2);
    save(dir.path(), &[&object]);
    let path = fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap().path();
    let intact = fs::read(&path).unwrap();
    for position in 0..intact.len() {
        let mut damaged = intact.clone();
        damaged[position] ^= 1;
        fs::write(&path, damaged).unwrap();
        assert!(!excludes(&mut open(dir.path()), &object, "asp_*"), "byte {position}");
    }
}

#[test]
fn objects_that_are_no_longer_listed_are_removed() {
    let dir = tempdir().unwrap();
    let (kept, removed) = (Object::with_files(0, 2), Object::with_files(1, 2));
    save(dir.path(), &[&kept, &removed]);
    let mut index = open(dir.path());
    excludes(&mut index, &kept, "eicar");
    index.remove_unlisted();
    index.save().unwrap();
    let index = &mut open(dir.path());
    assert_eq!((excludes(index, &kept, "x"), excludes(index, &removed, "x")), (true, false));
}
