//! Tests for full reads of RocksDB directories that other programs wrote.

use std::{
    fs,
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use rocksdb::{
    BottommostLevelCompaction, ColumnFamilyDescriptor, CompactOptions, DB, DBCompressionType, Env, MergeOperands,
    Options, WriteBatch,
    backup::{BackupEngine, BackupEngineOptions},
    checkpoint::Checkpoint,
};
use shard::{Error, External, OpenOptions, Shard, restore_backup};
use tempfile::TempDir;

use crate::{Records, names, records, value};

/// Returns options that create a database, with `settings` in RocksDB's own syntax.
fn options(settings: &str) -> Options {
    let text = format!("create_if_missing=true;create_missing_column_families=true;{settings}");
    Options::default().get_options_from_string(text).unwrap()
}

/// Creates a database, fills it with `write` and closes it.
fn database(options: &Options, write: impl FnOnce(&mut DB)) -> TempDir {
    let dir = TempDir::new().unwrap();
    write(&mut DB::open(options, dir.path()).unwrap());
    dir
}

fn put_and_flush(database: &DB, key: &str, value: &str) {
    database.put(key, value).unwrap();
    database.flush().unwrap();
}

fn read(dir: &Path, family: Option<&str>) -> Result<Records, Error> {
    let mut found = Records::new();
    let _flow = External::open(dir, family)?.scan(|key, value| {
        assert_eq!(found.insert(key.to_vec(), value.to_vec()), None);
        ControlFlow::Continue(())
    })?;
    Ok(found)
}

fn pairs(pairs: &[(&str, &str)]) -> Records {
    pairs.iter().map(|(key, value)| (key.as_bytes().to_vec(), value.as_bytes().to_vec())).collect()
}

#[track_caller]
fn refusal(dir: &Path, family: Option<&str>) -> String {
    match read(dir, family) {
        Err(Error::Unsupported { reason, .. }) => reason,
        other => panic!("expected a refusal, got {other:?}"),
    }
}

fn warnings(dir: &Path) -> Vec<String> {
    External::open(dir, None).unwrap().warnings().to_vec()
}

fn serve(dir: &Path) -> Result<Shard, Error> {
    Shard::open_external(dir, None, &OpenOptions::default())
}

/// Returns the files whose names contain `part`, oldest first.
fn files(dir: &Path, part: &str) -> Vec<PathBuf> {
    names(dir).iter().filter(|name| name.contains(part)).map(|name| dir.join(name)).collect()
}

fn newest(dir: &Path, part: &str) -> PathBuf {
    files(dir, part).pop().unwrap()
}

fn edit(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).unwrap();
    change(&mut bytes);
    fs::write(file, bytes).unwrap();
}

#[test]
fn every_codec_is_read_from_tables_and_blobs() {
    use DBCompressionType::{Bz2, Lz4, Lz4hc, Snappy, Zlib, Zstd};
    let expected = records(60);
    for codec in [DBCompressionType::None, Snappy, Zlib, Bz2, Lz4, Lz4hc, Zstd] {
        let mut options = options("enable_blob_files=true;min_blob_size=2000");
        options.set_compression_type(codec);
        options.set_blob_compression_type(codec);
        let dir = database(&options, |database| {
            expected.iter().for_each(|(key, value)| database.put(key, value).unwrap());
            database.flush().unwrap();
        });
        assert!(read(dir.path(), None).unwrap() == expected, "{codec:?}");
        fs::remove_file(newest(dir.path(), ".blob")).unwrap();
        assert!(matches!(read(dir.path(), None), Err(Error::Open { .. } | Error::Read { .. })), "{codec:?}");
    }
}

#[test]
fn latest_state_is_read_without_changing_the_directory() {
    let dir = database(&options(""), |database| {
        ["a", "b", "c", "d", "e"].iter().for_each(|key| database.put(key, "old").unwrap());
        database.flush().unwrap();
        let mut batch = WriteBatch::default();
        batch.delete_range("b", "d");
        batch.put("a", "new");
        database.write(batch).unwrap();
        database.flush().unwrap();
        database.delete("d").unwrap();
        database.put("f\0\r\n", "").unwrap();
    });
    let contents =
        || files(dir.path(), "").into_iter().map(|file| (fs::read(&file).unwrap(), file)).collect::<Vec<_>>();
    let before = contents();
    assert_eq!(read(dir.path(), None).unwrap(), pairs(&[("a", "new"), ("e", "old"), ("f\0\r\n", "")]));
    assert_eq!(warnings(dir.path()), [""; 0]);
    assert_eq!(serve(dir.path()).unwrap().count_keys().unwrap(), 3);
    let stopped = External::open(dir.path(), None).unwrap().scan(|_, _| ControlFlow::Break(()));
    assert!(stopped.unwrap().is_break());
    assert!(contents() == before);
}

#[test]
fn the_only_family_with_records_is_chosen() {
    let dir = database(&options(""), |_| {});
    assert_eq!(read(dir.path(), None).unwrap(), Records::new());
    let mut writer = DB::open_cf(&options(""), dir.path(), ["empty", "users"]).unwrap();
    put_and_flush(&writer, "deleted", "");
    writer.delete("deleted").unwrap();
    writer.put_cf(writer.cf_handle("users").unwrap(), "a", "user").unwrap();
    assert_eq!(read(dir.path(), None).unwrap(), pairs(&[("a", "user")]));

    writer.create_cf("groups", &options("")).unwrap();
    writer.put_cf(writer.cf_handle("groups").unwrap(), "a", "group").unwrap();
    assert_eq!(read(dir.path(), None).unwrap_err().to_string(), "several column families have records: users, groups");
    assert_eq!(read(dir.path(), Some("groups")).unwrap(), pairs(&[("a", "group")]));
    assert_eq!(read(dir.path(), Some("empty")).unwrap(), Records::new());
    assert_eq!(
        read(dir.path(), Some("user")).unwrap_err().to_string(),
        "there is no column family \"user\"; choose one of: default, empty, users, groups"
    );
}

#[test]
fn family_may_have_more_levels_than_the_default() {
    let dir = database(&options("num_levels=10;level_compaction_dynamic_level_bytes=true"), |database| {
        put_and_flush(database, "a", "1");
        database.compact_range(None::<&[u8]>, None::<&[u8]>);
        assert_eq!(database.live_files().unwrap()[0].level, 9);
    });
    assert_eq!(read(dir.path(), None).unwrap(), pairs(&[("a", "1")]));
}

#[test]
fn damaged_write_ahead_log_is_served_but_not_imported() {
    let dir = database(&options(""), |database| {
        database.put("a", "1").unwrap();
        database.put("b", "2").unwrap();
    });
    edit(&newest(dir.path(), ".log"), |bytes| *bytes.last_mut().unwrap() ^= 1);
    assert!(refusal(dir.path(), None).starts_with("the write-ahead log cannot be read to its end"));
    let shard = serve(dir.path()).unwrap();
    assert_eq!((value(&shard, b"a"), value(&shard, b"b")), (Some(b"1".to_vec()), None));
}

#[test]
fn missing_log_and_options_cause_warnings() {
    let dir = database(&options(""), |database| put_and_flush(database, "a", "1"));
    for file in [files(dir.path(), ".log"), files(dir.path(), "OPTIONS-")].concat() {
        fs::remove_file(file).unwrap();
    }
    assert_eq!(read(dir.path(), None).unwrap(), pairs(&[("a", "1")]));
    assert_eq!(
        warnings(dir.path()),
        [
            "the database has no write-ahead log (*.log), so any writes that were not flushed are missing",
            "there is no OPTIONS file; if this is a TTL database, values keep their timestamps",
        ]
    );
}

#[test]
fn copy_without_log_and_lock_is_told_from_a_checkpoint() {
    let other = TempDir::new().unwrap();
    let checkpoint = other.path().join("checkpoint");
    let dir = database(&options(""), |database| {
        put_and_flush(database, "a", "1");
        Checkpoint::new(&*database).unwrap().create_checkpoint(&checkpoint).unwrap();
        database.put("b", "2").unwrap();
    });
    for file in [files(dir.path(), ".log"), files(dir.path(), "LOCK"), files(&checkpoint, ".log")].concat() {
        fs::remove_file(file).unwrap();
    }
    assert_eq!(
        warnings(dir.path()),
        ["the database has no write-ahead log (*.log), so any writes that were not flushed are missing"]
    );
    assert_eq!(warnings(&checkpoint), [""; 0]);
}

#[test]
fn log_in_another_directory_requires_a_checkpoint() {
    let other = TempDir::new().unwrap();
    let checkpoint = other.path().join("checkpoint");
    let mut options = options("");
    options.set_wal_dir(other.path().join("logs"));
    let dir = database(&options, |database| {
        database.put("a", "1").unwrap();
        Checkpoint::new(&*database).unwrap().create_checkpoint(&checkpoint).unwrap();
    });
    assert!(refusal(dir.path(), None).ends_with("so the latest writes would be missing; use a checkpoint"));
    assert_eq!(read(&checkpoint, None).unwrap(), pairs(&[("a", "1")]));
    assert_eq!(warnings(&checkpoint), [""; 0]);
}

#[test]
fn truncated_manifest_is_not_imported() {
    let mut length = 0;
    let dir = database(&options(""), |database| {
        put_and_flush(database, "a", "1");
        length = fs::read(newest(database.path(), "MANIFEST-")).unwrap().len();
        put_and_flush(database, "b", "2");
    });
    edit(&newest(dir.path(), "MANIFEST-"), |bytes| bytes.truncate(length + 10));
    assert!(refusal(dir.path(), None).contains(".sst is not in the MANIFEST"));
    assert_eq!(value(&serve(dir.path()).unwrap(), b"a").unwrap(), b"1");
}

#[test]
fn damaged_or_missing_files_are_errors() {
    let dir = database(&options(""), |database| put_and_flush(database, "key", "value"));
    let table = newest(dir.path(), ".sst");
    edit(&table, |bytes| bytes[5] ^= 1);
    assert!(matches!(read(dir.path(), None), Err(Error::Read { .. })));
    fs::remove_file(table).unwrap();
    assert!(matches!(read(dir.path(), None), Err(Error::Open { .. } | Error::Read { .. })));
    let missing = dir.path().join("missing");
    assert!(matches!(read(&missing, None), Err(Error::Open { .. })));
    assert!(!missing.exists());
}

#[test]
fn built_in_merge_operators_are_applied() {
    let (two, three, five) = ("\x02\0\0\0\0\0\0\0", "\x03\0\0\0\0\0\0\0", "\x05\0\0\0\0\0\0\0");
    for (operator, first, second, merged) in [
        ("uint64add", two, three, five),
        ("max", "b", "a", "b"),
        ("put", "b", "a", "a"),
        ("bytesxor", "a", " ", "A"),
        ("{id=stringappend;delimiter=:#}", "a", "b", "a:#b"),
    ] {
        let dir = database(&options(&format!("merge_operator={operator}")), |database| {
            database.merge("key", first).unwrap();
            database.merge("key", second).unwrap();
        });
        assert_eq!(read(dir.path(), None).unwrap(), pairs(&[("key", merged)]), "{operator}");
        assert_eq!(value(&serve(dir.path()).unwrap(), b"key").unwrap(), merged.as_bytes(), "{operator}");
    }
}

#[test]
fn custom_merge_operands_require_a_compaction() {
    let mut options = options("");
    let last = |_: &[u8], _: Option<&[u8]>, operands: &MergeOperands| operands.iter().last().map(<[u8]>::to_vec);
    options.set_merge_operator_associative("last", last);
    let dir = database(&options, |database| {
        put_and_flush(database, "a", "1");
        database.merge("a", "2").unwrap();
    });
    assert_eq!(
        refusal(dir.path(), None),
        "some records need the merge operator \"last\"; run a full compaction (with kForce) in the program that wrote them"
    );
    // By default, a compaction may only move the files.
    let mut forced = CompactOptions::default();
    forced.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
    DB::open(&options, dir.path()).unwrap().compact_range_opt(None::<&[u8]>, None::<&[u8]>, &forced);
    assert_eq!(read(dir.path(), None).unwrap(), pairs(&[("a", "2")]));
}

#[test]
fn reverse_order_is_imported_but_not_served() {
    let dir = database(&options("comparator=rocksdb.ReverseBytewiseComparator"), |database| {
        put_and_flush(database, "a", "1");
        database.put("b", "2").unwrap();
    });
    assert_eq!(read(dir.path(), None).unwrap(), pairs(&[("a", "1"), ("b", "2")]));
    assert_eq!(
        serve(dir.path()).err().unwrap().to_string(),
        "the keys are in reverse order; import the directory with `dragnet dataset build`"
    );
}

#[test]
fn custom_comparator_affects_only_its_own_family() {
    let mut by_length = options("");
    by_length.set_comparator("by-length", Box::new(|a: &[u8], b: &[u8]| (a.len(), a).cmp(&(b.len(), b))));
    let dir = TempDir::new().unwrap();
    let families = [ColumnFamilyDescriptor::new("custom", by_length)];
    let writer = DB::open_cf_descriptors(&options(""), dir.path(), families).unwrap();
    writer.put("a", "1").unwrap();
    assert_eq!(read(dir.path(), None).unwrap(), pairs(&[("a", "1")]));

    let custom = writer.cf_handle("custom").unwrap();
    ["z", "aa"].iter().for_each(|key| writer.put_cf(custom, key, "").unwrap());
    writer.flush_cf(custom).unwrap();
    drop(writer);
    assert!(matches!(read(dir.path(), None), Err(Error::AmbiguousFamily { .. })));
    assert_eq!(read(dir.path(), Some("default")).unwrap(), pairs(&[("a", "1")]));
    assert!(refusal(dir.path(), Some("custom")).contains("the custom comparator \"by-length\""));
    let served = Shard::open_external(dir.path(), Some("custom"), &OpenOptions::default());
    assert!(matches!(served, Err(Error::Unsupported { .. })));
}

#[test]
fn ttl_timestamps_are_removed() {
    let dir = TempDir::new().unwrap();
    let writer = DB::open_with_ttl(&options(""), dir.path(), std::time::Duration::from_secs(3600)).unwrap();
    put_and_flush(&writer, "a", "1");
    writer.put("b", "").unwrap();
    drop(writer);
    assert_eq!(read(dir.path(), None).unwrap(), pairs(&[("a", "1"), ("b", "")]));
    assert_eq!(
        warnings(dir.path()),
        ["this is a TTL database; timestamps are removed, and imported records never expire"]
    );
    assert_eq!(value(&serve(dir.path()).unwrap(), b"a").unwrap().len(), 5);

    let plain = database(&options(""), |database| database.put("short", "1").unwrap());
    fs::copy(newest(dir.path(), "OPTIONS-"), newest(plain.path(), "OPTIONS-")).unwrap();
    assert!(refusal(plain.path(), None).contains("the record \"short\" has no timestamp"));
}

#[test]
fn wide_columns_are_refused() {
    let dir = database(&options(""), |database| {
        database.put("a", "1").unwrap();
        // The C API cannot write entities. This batch has one: the key "b" with the value "v" in the column "c".
        let header = [0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0];
        let entity = [0x16, 1, b'b', 6, 1, 1, 1, b'c', 1, b'v'];
        database.write(WriteBatch::from_data(&[&header[..], &entity[..]].concat())).unwrap();
    });
    assert_eq!(
        refusal(dir.path(), None),
        "the record \"b\" has wide columns; export the records to Parquet with the program that wrote them"
    );
}

#[test]
fn newest_backup_is_restored_or_fails() {
    let work = TempDir::new().unwrap();
    let (backups, restored) = (work.path().join("backups"), work.path().join("restored"));
    let _source = database(&options(""), |database| {
        let mut engine =
            BackupEngine::open(&BackupEngineOptions::new(&backups).unwrap(), &Env::new().unwrap()).unwrap();
        for version in ["1", "2"] {
            database.put("a", version).unwrap();
            engine.create_new_backup_flush(&*database, true).unwrap();
        }
    });
    assert_eq!(restore_backup(&backups, &restored).unwrap(), 2);
    assert_eq!(read(&restored, None).unwrap(), pairs(&[("a", "2")]));
    assert_eq!(warnings(&restored), [""; 0]);

    fs::remove_file(newest(&backups.join("private/2"), "MANIFEST-")).unwrap();
    assert!(matches!(restore_backup(&backups, &work.path().join("again")), Err(Error::Open { .. })));
}

#[test]
fn directory_without_a_database_is_explained() {
    let error = serve(TempDir::new().unwrap().path()).err().unwrap();
    let reason = std::error::Error::source(&error).unwrap().to_string();
    assert_eq!(reason, "there is no CURRENT file, so this is not a RocksDB directory");
}
