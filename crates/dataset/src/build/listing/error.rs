//! Errors from listing a source.

use std::{io, path::PathBuf};

use super::{SHARD_COLUMN, SUCCESS_MARKER};

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ListError {
    #[error("failed to read {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The object storage request failed. `reason` is only a summary, because the server's full response may echo the
    /// request's credentials.
    #[error("failed to list {url}: {reason}")]
    Store { url: String, reason: String },
    #[error("no files found at {url}")]
    NotFound { url: String },
    #[error("{url} is not a local path; write file:///absolute/path, with '?' as %3F and '#' as %23")]
    FileUrl { url: String },
    #[error("{} is a symbolic link to one of its parent directories", dir.display())]
    LinkCycle { dir: PathBuf },
    #[error(
        "{} does not end in .parquet, .csv or .jsonl; pass --format, or give --from a file that is NSRL's database, \
         the output of sha256sum or a list of hashes",
        file.display()
    )]
    UnknownFormat { file: PathBuf },
    #[error("{} holds a database, which has no columns; omit --key and --value for a RocksDB directory", dir.display())]
    UnexpectedRocksDb { dir: PathBuf },
    #[error("{} is not a RocksDB directory: it has no CURRENT file", path.display())]
    NotRocksDb { path: PathBuf },
    #[error(
        "{} is not in a RocksDB directory with a CURRENT file; build after the source has been copied completely, or \
         remove the file",
        file.display()
    )]
    OutsideDatabase { file: PathBuf },
    #[error(
        "there is no directory {}; --partitioned needs the directory that contains the {SHARD_COLUMN}=I subdirectories",
        file.display()
    )]
    NotADirectory { file: PathBuf },
    #[error(
        "{} has no {SUCCESS_MARKER} marker, so the job that writes it has failed or is still running; build after \
         the job has succeeded",
        dir.display()
    )]
    NoSuccessMarker { dir: PathBuf },
    #[error(
        "{} holds uncommitted files, so a job that writes the source has failed or is still running; build after \
         the job has succeeded, and delete that directory if a failed job left it behind",
        dir.display()
    )]
    Uncommitted { dir: PathBuf },
    #[error(
        "{} has no matching _committed file, so a Databricks job has failed or is still running; build after the job \
         has succeeded, and remove a failed job's files and marker with VACUUM",
        marker.display()
    )]
    Unfinished { marker: PathBuf },
    #[error(
        "{} is not in a top-level {SHARD_COLUMN}=I directory, where I is a shard number; remove the file, or \
         partition the source by {SHARD_COLUMN} first",
        file.display()
    )]
    StrayFile { file: PathBuf },
    #[error(
        "{} is in the directory of shard {shard}, but the build has {shards} shards, numbered from 0; set --shards \
         to the number that the source was partitioned for",
        file.display()
    )]
    ShardOutOfRange { file: PathBuf, shard: u32, shards: u16 },
}

impl ListError {
    /// Interprets this error as a change to the source, and returns the path that changed, if any. This is valid only
    /// if an earlier listing of the same source succeeded.
    pub(super) fn changed_file(&self) -> Option<PathBuf> {
        match self {
            Self::Io { path, source } => (source.kind() == io::ErrorKind::NotFound).then(|| path.clone()),
            Self::Store { .. } | Self::FileUrl { .. } => None,
            Self::NotFound { url } => Some(url.into()),
            Self::NoSuccessMarker { dir } => Some(dir.join(SUCCESS_MARKER)),
            Self::LinkCycle { dir: file }
            | Self::Uncommitted { dir: file }
            | Self::Unfinished { marker: file }
            | Self::UnknownFormat { file }
            | Self::UnexpectedRocksDb { dir: file }
            | Self::NotRocksDb { path: file }
            | Self::OutsideDatabase { file }
            | Self::NotADirectory { file }
            | Self::StrayFile { file }
            | Self::ShardOutOfRange { file, .. } => Some(file.clone()),
        }
    }
}
