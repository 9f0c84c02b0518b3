//! Compares the external sort with the standard library's sort.

use std::sync::Arc;

use proptest::prelude::*;
use tempfile::TempDir;

use super::{arena::Arena, *};

type Owned = (u16, Vec<u8>, Vec<u8>, u64);

/// Sorts with runs of at most `limit` bytes. The last run stays in memory.
fn sort_externally(rows: &[Owned], limit: usize, dir: &Path) -> Sorted {
    let mut runs = Vec::new();
    let mut arena = Arena::new(limit);
    for (shard, key, value, row) in rows {
        if !arena.has_room(key, value) {
            arena.sort();
            runs.push(Run::write_arena(&arena, dir).unwrap());
            arena.clear();
        }
        arena.push(*shard, key, value, *row);
    }
    arena.sort();
    runs.push(Run::in_memory(arena));
    Sorted {
        runs,
        memory: MIN_MEMORY,
        rows: rows.len() as u64,
        source: None,
        source_bytes_read: 0,
        content: Content::Table,
        first_rows: vec![0],
    }
}

fn collect(sorted: &Sorted, shards: u16) -> Vec<Owned> {
    let mut rows = Vec::new();
    for shard in 0..shards {
        sorted
            .shard_rows(shard, 2, |Row { key, value, row }| {
                rows.push((shard, key.to_vec(), value.to_vec(), row));
                Ok(())
            })
            .unwrap();
    }
    rows
}

fn rows() -> impl Strategy<Value = Vec<Owned>> {
    // A small alphabet and lengths near the prefix length make shared prefixes and equal keys likely.
    let key = prop_oneof![
        prop::collection::vec(prop_oneof![Just(0_u8), Just(b'a'), Just(0xff)], 1..12),
        prop::collection::vec(any::<u8>(), 1..40),
    ];
    let value = prop::collection::vec(any::<u8>(), 0..200);
    let row = (0..3_u16, key, value);
    prop::collection::vec(row, 0..200).prop_map(|rows| {
        let numbered = rows.into_iter().zip(1..);
        numbered.map(|((shard, key, value), number)| (shard, key, value, number)).collect()
    })
}

proptest! {
    // Each case writes up to 200 files.
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn sorts_by_shard_key_and_row(rows in rows(), limit in 1..20_000_usize) {
        let dir = TempDir::new().unwrap();
        let sorted = sort_externally(&rows, limit, dir.path());
        let mut expected = rows;
        expected.sort_by(|left, right| (left.0, &left.1, left.3).cmp(&(right.0, &right.1, right.3)));
        prop_assert_eq!(collect(&sorted, 3), expected);
    }

    #[test]
    fn intermediate_merge_preserves_order(rows in rows(), limit in 1..2_000_usize) {
        let dir = TempDir::new().unwrap();
        let sorted = sort_externally(&rows, limit, dir.path());
        let merged = Run::write_merged(&sorted.runs, MIN_MEMORY, dir.path()).unwrap();
        let merged = Sorted { runs: vec![merged], first_rows: vec![0], ..sorted };
        prop_assert_eq!(collect(&merged, 3), collect(&sorted, 3));
    }
}

#[test]
fn merges_in_several_passes_above_max_fan_in() {
    let dir = TempDir::new().unwrap();
    let rows: Vec<Owned> =
        (1..=400).map(|row| (0, format!("{:04}", row * 7919 % 1000).into_bytes(), b"value".to_vec(), row)).collect();
    let mut sorted = sort_externally(&rows, 1, dir.path()); // a run for each row
    assert!(sorted.runs.len() > 3 * MAX_FAN_IN);
    sorted.reduce(dir.path()).unwrap();
    assert!(sorted.runs.len() <= MAX_FAN_IN);
    let keys: Vec<_> = collect(&sorted, 1).into_iter().map(|row| row.1).collect();
    assert!(keys.len() == 400 && keys.is_sorted());
}

#[test]
fn value_larger_than_the_buffer_round_trips() {
    let dir = TempDir::new().unwrap();
    let long: Vec<u8> = (0..5_000_000_u32).map(|number| number.to_le_bytes()[0]).collect();
    let rows = vec![(0, b"b".to_vec(), long.clone(), 1), (0, b"a".to_vec(), vec![1], 2), (0, b"c".to_vec(), long, 3)];
    let sorted = sort_externally(&rows, 1, dir.path());
    let mut expected = rows;
    expected.sort_by(|left, right| left.1.cmp(&right.1));
    assert!(collect(&sorted, 1) == expected);
}

#[test]
fn locates_a_row_in_its_source_file() {
    let build = Build {
        name: types::Name::new("d").unwrap(),
        sources: ["a.csv", "b.csv", "c.csv"]
            .map(|path| super::super::SourceFile::new(path.into(), source::Format::Csv))
            .into(),
        listing: None,
        partitioned: false,
        key: "k".to_owned(),
        value: super::super::Value::Json,
        shards: 1,
        key_prefix: String::new(),
        on_duplicate: super::super::OnDuplicate::Error,
        memory: MIN_MEMORY,
        temp_dir: None,
        announce: false,
        builder: crate::manifest::Builder { program: String::new(), host: String::new() },
        now: types::Timestamp(0),
    };
    let build = Arc::new(build);
    // The second file has no rows.
    let sorted = Sorted {
        runs: Vec::new(),
        memory: MIN_MEMORY,
        rows: 15,
        source: None,
        source_bytes_read: 0,
        content: Content::Table,
        first_rows: vec![0, 10, 10],
    };
    for (row, file, expected) in [(1, "a.csv", 1), (10, "a.csv", 10), (11, "c.csv", 1), (15, "c.csv", 5)] {
        assert_eq!(sorted.locate(&build, row), RowLocation { file: file.into(), row: expected });
    }
}
