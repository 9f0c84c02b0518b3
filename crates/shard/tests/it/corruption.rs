//! Tests which corruption is detected on open and which only by reading with checksums.

use std::{
    fs::{self, OpenOptions as FileOptions},
    ops::ControlFlow,
    os::unix::fs::FileExt as _,
    path::PathBuf,
};

use shard::{Error, Layout, OpenOptions, Shard};
use tempfile::TempDir;

use crate::{records, write};

fn write_shard() -> (TempDir, PathBuf) {
    let dir = TempDir::new().unwrap();
    write(dir.path(), &records(2000), Layout::default());
    let table = Shard::open(dir.path(), &OpenOptions::default()).unwrap().files()[0].clone();
    (dir, table)
}

/// Formats the error with its source, in which RocksDB names the file.
fn error_chain(error: &Error) -> String {
    format!("{error}: {}", std::error::Error::source(error).map(ToString::to_string).unwrap_or_default())
}

#[test]
fn open_names_a_missing_or_truncated_file() {
    for damage in [
        |file: &PathBuf| fs::remove_file(file).unwrap(),
        |file: &PathBuf| {
            FileOptions::new().write(true).open(file).unwrap().set_len(1000).unwrap();
        },
    ] {
        let (dir, table) = write_shard();
        damage(&table);
        let Err(error) = Shard::open(dir.path(), &OpenOptions::default()) else { panic!("a corrupt shard was opened") };
        let name = table.file_name().unwrap().to_str().unwrap();
        assert!(error_chain(&error).contains(name), "{}", error_chain(&error));
    }
}

#[test]
fn open_rejects_a_directory_that_is_not_a_shard() {
    let dir = TempDir::new().unwrap();
    assert!(matches!(Shard::open(dir.path(), &OpenOptions::default()), Err(Error::Open { .. })));
    assert!(matches!(Shard::open(&dir.path().join("none"), &OpenOptions::default()), Err(Error::Open { .. })));
    assert!(!dir.path().join("none").exists(), "opening must not create the directory");
}

#[test]
fn checked_scan_detects_a_flipped_bit() {
    let (dir, table) = write_shard();
    let file = FileOptions::new().read(true).write(true).open(&table).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, 5000).unwrap();
    file.write_all_at(&[byte[0] ^ 1], 5000).unwrap();
    let shard = Shard::open(dir.path(), &OpenOptions::default()).unwrap();
    let error = shard.scan_checked(|_, _| ControlFlow::Continue(())).unwrap_err();
    assert!(
        error_chain(&error).contains("checksum mismatch") && error_chain(&error).contains(".sst"),
        "{}",
        error_chain(&error)
    );
}
