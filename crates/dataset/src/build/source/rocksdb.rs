//! Reads the records of a RocksDB database or backup.
//!
//! RocksDB never sees the source, so it cannot modify it. It opens a staging directory, which holds symbolic links to
//! local files and copies of remote ones.

use std::{
    error::Error as _,
    fs::{self, File},
    io,
    ops::ControlFlow,
    os::unix::fs::symlink,
    path::{self, Path, PathBuf},
};

use shard::External;
use tracing::warn;

use super::{PROGRESS_INTERVAL_ROWS, ReadContext, Sink};
use crate::build::{DatabaseFile, Error, SourceFile, Value, listing::CURRENT};

/// Completes the staging directory `dir`, which already holds any downloads. Returns the total size of its files.
pub(super) fn stage(source: &SourceFile, dir: &Path) -> Result<u64, Error> {
    let mut size = 0;
    for member in &source.members {
        let staged = dir.join(&member.name);
        stage_file(member, &staged).map_err(|source| Error::Temp { path: staged.clone(), source })?;
        size += staged.metadata().map_err(|source| Error::Read { file: member.path.clone(), source })?.len();
    }
    Ok(size)
}

fn stage_file(member: &DatabaseFile, staged: &Path) -> io::Result<()> {
    staged.parent().map_or(Ok(()), fs::create_dir_all)?;
    if member.is_empty {
        File::create(staged)?;
    } else if member.object.is_none() {
        symlink(path::absolute(&member.path)?, staged)?;
    }
    Ok(())
}

/// Reads a staged database or backup of `size` bytes.
pub(super) fn read(context: &mut ReadContext<'_>, size: u64, sink: Sink<'_>) -> Result<(), Error> {
    let staging = Staging { source: context.file, dir: context.local_path };
    let column_family = match context.value {
        Value::Record { column_family } => column_family.as_deref(),
        Value::Column(_) | Value::Json | Value::Columns(_) => return Err(Error::RecordsAndColumns),
    };
    let database = staging.open(column_family).map_err(|error| staging.error(&error))?;
    let (keys, mut row, mut result) = (database.estimated_keys().max(1), 0_u64, Ok(()));
    let scanned = database.scan(|key, value| {
        row += 1;
        if row.is_multiple_of(PROGRESS_INTERVAL_ROWS) {
            let done = u128::from(size) * u128::from(row.min(keys)) / u128::from(keys);
            (context.progress)(u64::try_from(done).unwrap_or(size));
        }
        result = context.emit(&mut *sink, row, key, value);
        if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    scanned.map_err(|error| staging.error(&error)).and(result)
}

/// A staging directory, and the path or URL that it stands for in messages.
struct Staging<'a> {
    source: &'a Path,
    dir: &'a Path,
}

impl Staging<'_> {
    /// Opens the database, or restores the newest backup and opens that.
    fn open(&self, column_family: Option<&str>) -> Result<External, shard::Error> {
        let database = if self.dir.join(CURRENT).exists() {
            External::open(self.dir, column_family)?
        } else {
            let backup = shard::restore_backup(self.dir, &self.restored_dir())?;
            warn!(dir = %self.source.display(), backup, "importing the newest backup in the directory");
            External::open(&self.restored_dir(), column_family)?
        };
        for warning in database.warnings() {
            warn!(dir = %self.source.display(), "{}", self.with_source_paths(warning));
        }
        Ok(database)
    }

    fn restored_dir(&self) -> PathBuf {
        self.dir.with_extension("restored")
    }

    fn error(&self, error: &shard::Error) -> Error {
        let reason = match error {
            shard::Error::Open { source, .. } | shard::Error::Read { source, .. } => match source.to_string() {
                text if text.starts_with("Corruption") => {
                    format!("a file is missing or damaged, so copy the database again; RocksDB reports: {text}")
                }
                text => text,
            },
            shard::Error::AmbiguousFamily { .. } => {
                format!("{error}; choose one with --column-family (source.columnFamily in a BatchDataset)")
            }
            _ => error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}")),
        };
        Error::RocksDb { dir: self.source.to_owned(), reason: self.with_source_paths(&reason) }
    }

    /// Replaces the temporary paths in `message`, which mean nothing to the user, with the source's.
    fn with_source_paths(&self, message: &str) -> String {
        let source = self.source.to_string_lossy();
        message.replace(&*self.restored_dir().to_string_lossy(), &source).replace(&*self.dir.to_string_lossy(), &source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_source_and_the_option_to_set() {
        let staging = Staging { source: Path::new("s3://bucket/db"), dir: Path::new("/staging/0") };
        for dir in ["/staging/0", "/staging/0.restored"] {
            let error = shard::Error::Open { dir: dir.into(), source: format!("{dir}/7.sst is missing").into() };
            assert_eq!(
                staging.error(&error).to_string(),
                "failed to import s3://bucket/db: s3://bucket/db/7.sst is missing"
            );
        }
        let error = shard::Error::Open { dir: "/staging/0".into(), source: "Corruption: short file".into() };
        assert!(staging.error(&error).to_string().contains("missing or damaged, so copy the database again"));
        let error = shard::Error::AmbiguousFamily { dir: "/staging/0".into(), families: vec!["a".into(), "b".into()] };
        let text = staging.error(&error).to_string();
        assert!(
            text.ends_with("a, b; choose one with --column-family (source.columnFamily in a BatchDataset)"),
            "{text}"
        );
    }
}
