//! Detects directories that RocksDB opens without an error, although records may be missing.
//!
//! Each check returns a message for the user. The caller decides whether it is an error or a warning.

use rocksdb::DB;

use super::directory::{Directory, Opened, file_number};

pub(super) fn damaged_wal(opened: &Opened) -> Option<String> {
    let damage = opened.wal_damage.as_ref()?;
    Some(format!(
        "the write-ahead log cannot be read to its end ({damage}); copy the database again, or if its writer crashed, \
         open and close it with that program"
    ))
}

/// Reports a write-ahead log that was configured to be in another directory.
pub(super) fn wal_elsewhere(directory: &Directory) -> Option<String> {
    let wal_dir = directory.wal_dir.as_ref().filter(|_| lacks_wal(directory))?;
    Some(format!("the write-ahead log is in {wal_dir:?}, so the latest writes would be missing; use a checkpoint"))
}

pub(super) fn missing_wal(directory: &Directory) -> Option<String> {
    let message = "the database has no write-ahead log (*.log), so any writes that were not flushed are missing";
    lacks_wal(directory).then(|| message.to_owned())
}

/// A database that was opened for writing has a log. Checkpoints and restored backups need none.
fn lacks_wal(directory: &Directory) -> bool {
    directory.files.was_opened && !directory.files.has_wal
}

/// Reports an SST file that is newer than all those in the MANIFEST. RocksDB opens an older state in that case.
/// `database` must have all column families open.
pub(super) fn unlisted_table(directory: &Directory, database: &DB) -> Option<String> {
    let listed = database.live_files().unwrap_or_default();
    let newest_listed = listed.iter().filter_map(|file| file_number(&file.name, ".sst")).max();
    let unlisted = directory.files.newest_table.filter(|newest| Some(*newest) > newest_listed)?;
    Some(format!(
        "{unlisted:06}.sst is not in the MANIFEST, so the MANIFEST is truncated or out of date, or the database is \
         being written; use a checkpoint, or if its writer crashed, open and close it with that program"
    ))
}
