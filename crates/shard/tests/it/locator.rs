//! Tests that locators either return the same results as RocksDB or are not used.

use std::{
    fs,
    ops::ControlFlow,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use proptest::prelude::*;
use shard::{Compression, Error, InMemory, Layout, OpenOptions, Shard};
use tempfile::TempDir;
use xxhash_rust::xxh3::xxh3_64;

use crate::{Records, records, value, write};

fn locators(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.extension().is_some_and(|extension| extension == "locator")).collect()
}

fn uses_locator(shard: &Shard) -> bool {
    shard.memory().locators > 0
}

#[track_caller]
fn assert_contents(shard: &Shard, records: &Records) {
    for (key, expected) in records {
        assert_eq!(value(shard, key).as_ref(), Some(expected), "{}", key.escape_ascii());
        let in_memory = shard.get_in_memory(key, |value| value.map(<[u8]>::to_vec)).unwrap();
        assert!(matches!(in_memory, InMemory::MayNeedDisk) || in_memory == InMemory::Done(Some(expected.clone())));
        for absent in [[key.as_slice(), b"\0"].concat(), key[..key.len() - 1].to_vec()] {
            assert_eq!(value(shard, &absent).as_ref(), records.get(&absent), "{}", absent.escape_ascii());
        }
    }
}

#[test]
fn only_uncompressed_files_with_full_keys_get_a_locator() {
    let some = Layout { file_keys: 700, ..Layout::default() };
    let cases = [
        (Layout::default(), 1),
        (some, 5),
        (Layout { hash_index: false, ..some }, 0),
        (Layout { compression: Compression::Lz4, ..some }, 0),
    ];
    for (layout, expected) in cases {
        let dir = TempDir::new().unwrap();
        write(dir.path(), &records(3000), layout);
        assert_eq!(locators(dir.path()).len(), expected, "{layout:?}");
        let shard = Shard::open(dir.path(), &OpenOptions::default()).unwrap();
        assert_eq!(uses_locator(&shard), expected > 0, "{layout:?}");
        assert!(!uses_locator(
            &Shard::open(dir.path(), &OpenOptions { verify_checksums: true, ..Default::default() }).unwrap()
        ));
    }
}

#[test]
fn reads_values_of_every_length() {
    let lengths = [0, 1, 100, 127, 128, 990, 1000, 1024, 4096, 65_500, 65_510, 65_535, 65_536, 300_000, 3_000_000];
    let records: Records = lengths
        .iter()
        .map(|&length: &usize| (format!("{length:09}").into_bytes(), vec![length.to_le_bytes()[0]; length]))
        .collect();
    let dir = TempDir::new().unwrap();
    write(dir.path(), &records, Layout::default());
    let shard = Shard::open(dir.path(), &OpenOptions::default()).unwrap();
    assert!(uses_locator(&shard));
    assert_contents(&shard, &records);
    verify(dir.path()).unwrap();
    // All records were just read and so are cached, but a non-blocking read must not copy megabytes.
    let key = format!("{:09}", 3_000_000).into_bytes();
    assert_eq!(shard.get_in_memory(&key, |value| value.is_some()).unwrap(), InMemory::MayNeedDisk);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(testkit::budget(6, 24)))]

    /// Keys and values full of zeros are the easiest to confuse with block footers.
    #[test]
    fn locator_finds_arbitrary_records(
        records in prop::collection::btree_map(
            prop::collection::vec(prop_oneof![Just(0_u8), Just(1), Just(8), any::<u8>()], 1..40),
            prop::collection::vec(prop_oneof![8 => Just(0_u8), 1 => any::<u8>()], 0..700),
            1..400,
        ),
        file_keys in 20_u64..500,
        block_bytes in 256_usize..70_000,
    ) {
        let dir = TempDir::new().unwrap();
        write(dir.path(), &records, Layout { file_keys, block_bytes, ..Layout::default() });
        let shard = Shard::open(dir.path(), &OpenOptions::default()).unwrap();
        prop_assert!(uses_locator(&shard));
        assert_contents(&shard, &records);
        verify(dir.path()).unwrap();
        let keys: Vec<_> = records.keys().map(Vec::as_slice).collect();
        let mut found = Vec::new();
        let read = crate::multi_get(&shard, &keys, true, |_, value| {
            found.push(value.map(<[u8]>::to_vec));
            ControlFlow::Continue(())
        });
        prop_assert!(matches!(read, Ok(InMemory::Done(()))));
        prop_assert!(found.into_iter().eq(records.values().cloned().map(Some)));
    }
}

#[test]
fn corrupt_or_mismatched_table_is_not_used() {
    let records = records(3000);
    let dir = TempDir::new().unwrap();
    write(dir.path(), &records, Layout::default());
    let table = locators(dir.path()).pop().unwrap();
    let intact = fs::read(&table).unwrap();
    let mut flipped = intact.clone();
    *flipped.last_mut().unwrap() ^= 1;
    let mut other_file = intact.clone();
    other_file[8] ^= 1; // the size of the record file
    let mut other_format = intact.clone();
    other_format[7] = b'9';
    for damaged in
        [flipped, other_file, other_format, intact[..intact.len() - 8].to_vec(), intact[..20].to_vec(), Vec::new()]
    {
        fs::write(&table, damaged).unwrap();
        let shard = Shard::open(dir.path(), &OpenOptions::default()).unwrap();
        assert!(!uses_locator(&shard));
        assert_contents(&shard, &records);
    }
}

/// Modifies a table's slots or smallest key (keeping its length) and updates the checksum.
fn forge(table: &Path, change: impl FnOnce(&mut [u8], &mut Vec<u64>)) {
    const CHECKSUM: usize = 32;
    const SMALLEST: usize = 42;
    let mut bytes = fs::read(table).unwrap();
    let slots_start = SMALLEST + usize::from(u16::from_le_bytes(bytes[40..SMALLEST].try_into().unwrap()));
    let slots = bytes.split_off(slots_start);
    let mut slots: Vec<_> = slots.as_chunks().0.iter().map(|slot| u64::from_le_bytes(*slot)).collect();
    change(&mut bytes[SMALLEST..], &mut slots);
    let slots: Vec<_> = slots.into_iter().flat_map(u64::to_le_bytes).collect();
    bytes[CHECKSUM..CHECKSUM + 8].copy_from_slice(&xxh3_64(&slots).to_le_bytes());
    bytes.extend(slots);
    fs::write(table, bytes).unwrap();
}

/// Verifies a shard's locators against its records.
fn verify(dir: &Path) -> Result<(), Error> {
    let shard = Shard::open(dir, &OpenOptions { verify_checksums: true, ..Default::default() }).unwrap();
    let mut checker = shard.locator_checker();
    let mut mismatch = None;
    let _ = shard
        .scan_checked(|key, value| match checker.check(key, Some(value)) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => {
                mismatch = Some(error);
                ControlFlow::Break(())
            }
        })
        .unwrap();
    mismatch.map_or_else(|| checker.finish(), Err)
}

/// Creates a shard of 3 files and corrupts the second file's table.
fn shard_with_forged_table(change: impl FnOnce(&mut [u8], &mut Vec<u64>)) -> (TempDir, PathBuf, Records) {
    let (dir, records) = (TempDir::new().unwrap(), records(3000));
    write(dir.path(), &records, Layout { file_keys: 1000, ..Layout::default() });
    verify(dir.path()).unwrap();
    let mut tables = locators(dir.path());
    tables.sort();
    let table = tables.remove(1);
    forge(&table, change);
    (dir, table, records)
}

/// Returns the key, offset and message of the expected `LocatorMismatch` error.
fn expect_mismatch(dir: &Path, expected_table: &Path) -> (Vec<u8>, Option<u64>, String) {
    let error = verify(dir).unwrap_err();
    let text = error.to_string();
    let Error::LocatorMismatch { table, key, offset, .. } = error else { panic!("{text}") };
    assert_eq!(table, expected_table);
    assert!(
        text.contains(expected_table.to_str().unwrap()) && text.contains(&key.escape_ascii().to_string()),
        "{text}"
    );
    (key, offset, text)
}

#[test]
fn verification_detects_a_missing_entry() {
    let (dir, table, records) = shard_with_forged_table(|_, slots| {
        // Clear the last slot of a probe run, so that no other lookup is affected.
        let last = (0..slots.len() - 1).find(|&at| slots[at] != 0 && slots[at + 1] == 0).unwrap();
        slots[last] = 0;
    });
    let (key, offset, text) = expect_mismatch(dir.path(), &table);
    assert!(offset.is_none() && text.contains("the key exists but the lookup misses"), "{text}");
    let shard = Shard::open(dir.path(), &OpenOptions::default()).unwrap();
    assert!(uses_locator(&shard), "the table passes the checks on load");
    assert!(records.contains_key(&key));
    assert_eq!(value(&shard, &key), None, "clients would see a miss");
}

#[test]
fn verification_detects_a_wrong_offset() {
    let range = |slot: u64| slot & !0xffff;
    let (dir, table, _) = shard_with_forged_table(|_, slots| {
        let [one, other] = [0, 100].map(|from| (from..).find(|&at| slots[at] != 0).unwrap());
        slots[one] = range(slots[other]) | slots[one] & 0xffff;
    });
    assert_eq!(expect_mismatch(dir.path(), &table).1, None, "the entry points to another key's record");

    let (dir, table, _) = shard_with_forged_table(|_, slots| {
        let one = slots.iter_mut().find(|slot| **slot != 0).unwrap();
        *one += 1 << 32;
    });
    let (_, offset, text) = expect_mismatch(dir.path(), &table);
    assert!(
        text.contains(&format!("offset {}", offset.unwrap())) && text.contains("not point to a valid record"),
        "{text}"
    );
}

#[test]
fn table_with_extra_entries_is_detected_and_not_used() {
    let (dir, table, records) = shard_with_forged_table(|_, slots| {
        let some = *slots.iter().find(|slot| **slot != 0).unwrap();
        slots.iter_mut().filter(|slot| **slot == 0).for_each(|slot| *slot = some);
    });
    let error = verify(dir.path()).unwrap_err();
    assert!(
        matches!(&error, Error::LocatorExtraEntries { table: reported, records: 1000, .. } if *reported == table),
        "{error}"
    );
    let shard = Shard::open(dir.path(), &OpenOptions::default()).unwrap();
    assert!(!uses_locator(&shard), "probing for an absent key would not terminate");
    assert_contents(&shard, &records);
}

#[test]
fn verification_detects_a_wrong_smallest_key() {
    let (dir, _, _) = shard_with_forged_table(|smallest, _| *smallest.last_mut().unwrap() += 1);
    let error = verify(dir.path()).unwrap_err();
    assert!(matches!(&error, Error::LocatorMismatch { key, .. } if key == b"key-0001000"), "{error}");
}

#[test]
fn checker_also_checks_absent_keys() {
    let (dir, records) = (TempDir::new().unwrap(), records(300));
    write(dir.path(), &records, Layout::default());
    let shard = Shard::open(dir.path(), &OpenOptions::default()).unwrap();
    let (key, expected) = records.iter().nth(7).unwrap();
    shard.locator_checker().check(key, Some(expected)).unwrap();
    shard.locator_checker().check(b"absent", None).unwrap();
    shard.locator_checker().check(b"zzz", None).unwrap();
    assert!(shard.locator_checker().check(b"zzz", Some(b"")).is_err());
    assert!(shard.locator_checker().check(b"absent", Some(b"")).is_err());
    assert!(matches!(shard.locator_checker().check(key, None), Err(Error::LocatorMismatch { offset: Some(_), .. })));
    assert!(matches!(
        shard.locator_checker().check(key, Some(b"other")),
        Err(Error::LocatorMismatch { offset: Some(_), .. })
    ));
}

#[test]
fn corrupt_record_is_an_error_not_a_miss() {
    let dir = TempDir::new().unwrap();
    write(dir.path(), &records(3000), Layout::default());
    let file = locators(dir.path()).pop().unwrap().with_extension("sst");
    let shard = Shard::open(dir.path(), &OpenOptions::default()).unwrap();
    assert!(uses_locator(&shard));
    // The file starts with the first record, whose first byte is its shared key length of 0.
    fs::OpenOptions::new().write(true).open(&file).unwrap().write_all_at(&[7], 0).unwrap();
    let error = shard.get(b"key-0000000", |value| value.is_some()).unwrap_err();
    assert!(matches!(&error, Error::File { file: reported, .. } if *reported == file), "{error:?}");
    assert!(format!("{:?}", std::error::Error::source(&error)).contains("at byte 0"), "{error:?}");
}
