use std::{
    fs::{self, File, Permissions},
    ops::Range,
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use rules::Cache as _;

use super::{
    directory::{MAX_BYTES, MAX_PACKS},
    *,
};

fn key(number: usize) -> Digest {
    Digest::of(&number.to_le_bytes())
}

fn value(number: usize) -> Vec<u8> {
    format!("value {number}").into_bytes()
}

/// Looks up entries, adds the missing ones and saves them. Returns the number of hits, each of which must be correct.
fn run(dir: &Path, numbers: Range<usize>) -> usize {
    let cache = RuleCache::open(dir);
    let mut hits = 0;
    for number in numbers {
        match cache.get(&key(number)) {
            Some(found) => {
                assert_eq!(found, value(number));
                hits += 1;
            }
            None => cache.insert(key(number), value(number)),
        }
    }
    cache.save();
    hits
}

fn files(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// Makes all files older, because file times are too coarse to order runs that follow each other immediately.
fn age(dir: &Path) {
    for file in files(dir).iter().map(|path| File::open(path).unwrap()) {
        file.set_modified(file.metadata().unwrap().modified().unwrap() - Duration::from_secs(60)).unwrap();
    }
}

#[test]
fn an_edited_ruleset_reuses_and_replaces_its_pack() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(run(dir.path(), 0..100), 0);
    let first = files(dir.path());
    assert_eq!((run(dir.path(), 0..100), files(dir.path())), (100, first));
    assert_eq!((run(dir.path(), 1..101), files(dir.path()).len()), (99, 1));
    assert_eq!((run(dir.path(), 90..200), files(dir.path()).len()), (11, 2));
    assert_eq!(run(dir.path(), 1..200), 199);
}

#[test]
fn no_damage_changes_a_value_and_the_next_run_repairs_it() {
    let original = tempfile::tempdir().unwrap();
    run(original.path(), 0..3);
    let pack = fs::read(&files(original.path())[0]).unwrap();
    for at in 0..pack.len() {
        let mut flipped = pack.clone();
        flipped[at] ^= 0x41;
        for damaged in [&flipped[..], &pack[..at]] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join("damaged.pack"), damaged).unwrap();
            fs::set_permissions(dir.path().join("damaged.pack"), Permissions::from_mode(0o600)).unwrap();
            assert!(run(dir.path(), 0..3) < 3, "damage at {at} was not noticed");
            assert_eq!(run(dir.path(), 0..3), 3, "damage at {at} was not repaired");
        }
    }
}

#[test]
fn the_least_recently_used_pack_is_evicted() {
    let dir = tempfile::tempdir().unwrap();
    for number in 0..MAX_PACKS {
        run(dir.path(), number..number + 1);
        age(dir.path());
    }
    assert_eq!(run(dir.path(), 0..1), 1);
    run(dir.path(), 1000..1001);
    assert_eq!(files(dir.path()).len(), MAX_PACKS);
    assert_eq!((run(dir.path(), 0..1), run(dir.path(), 1..2)), (1, 0));
}

#[test]
fn abandoned_files_count_towards_the_size_limit_and_other_files_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["crashed.unfinished", "notes.txt"] {
        let file = File::create(dir.path().join(name)).unwrap();
        file.set_len(MAX_BYTES).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }
    run(dir.path(), 0..1);
    assert!(!dir.path().join("crashed.unfinished").exists());
    assert!(dir.path().join("notes.txt").exists());
}

#[test]
fn the_cache_is_private() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("dragnet/rules");
    run(&dir, 0..1);
    let pack = &files(&dir)[0];
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&dir), mode(pack)), (0o700, 0o600));

    fs::set_permissions(&dir, Permissions::from_mode(0o777)).unwrap();
    assert_eq!((run(&dir, 0..1), files(&dir).len()), (0, 1));
    fs::set_permissions(&dir, Permissions::from_mode(0o700)).unwrap();
    fs::set_permissions(pack, Permissions::from_mode(0o666)).unwrap();
    assert_eq!(run(&dir, 0..1), 0);
}

#[test]
fn an_unusable_directory_is_an_empty_cache() {
    let file = tempfile::NamedTempFile::new().unwrap();
    assert_eq!((run(&file.path().join("below"), 0..5), run(file.path(), 0..5)), (0, 0));
}

#[test]
fn concurrent_runs_see_only_correct_values() {
    let dir = tempfile::tempdir().unwrap();
    std::thread::scope(|scope| {
        for thread in 0..4 {
            let dir = dir.path();
            scope.spawn(move || (0..30).map(|round| run(dir, round + thread..round + thread + 100)).sum::<usize>());
        }
    });
    assert!(run(dir.path(), 32..129) >= 90);
}

#[test]
fn an_export_has_the_entries_that_were_used_or_added() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), 0..2);
    let cache = RuleCache::open(dir.path());
    cache.get(&key(0)).unwrap();
    cache.insert(key(2), value(2));
    let imported = RuleCache::import(cache.export());
    let found = [0, 1, 2].map(|number| imported.get(&key(number)).map(<[u8]>::to_vec));
    assert_eq!(found, [Some(value(0)), None, Some(value(2))]);
}
