//! Errors from building a dataset version.

use std::{fmt, io, path::PathBuf};

use super::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use crate::repository;

/// The location of a row in a source file. Rows are numbered from 1, excluding the header. In JSON Lines, a row is a
/// line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowLocation {
    pub file: PathBuf,
    pub row: u64,
}

impl fmt::Display for RowLocation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}, row {}", self.file.display(), self.row)
    }
}

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("failed to read {}", file.display())]
    Read { file: PathBuf, source: io::Error },
    #[error("{} is no whole {format} file", file.display())]
    InvalidFile { file: PathBuf, format: super::Format, source: Box<dyn std::error::Error + Send + Sync> },
    #[error("{} has no column {column:?}; it has {}", file.display(), columns.join(", "))]
    NoColumn { file: PathBuf, column: String, columns: Vec<String> },
    #[error("{} has several columns {column:?}", file.display())]
    DuplicateColumn { file: PathBuf, column: String },
    #[error("{}, column {column:?}: values of type {kind} cannot be used as {role}", file.display())]
    Type { file: PathBuf, column: String, kind: String, role: &'static str },
    #[error("{location}: {error}")]
    Row { location: RowLocation, error: RowError },
    #[error("key {} stands in {first}, and again in {second}; --on-duplicate first or last would choose", key.escape_ascii())]
    Duplicate { key: Vec<u8>, first: RowLocation, second: RowLocation },
    #[error("the source has no rows; a version without any key would answer nothing")]
    NoRows,
    #[error("failed to use {} for temporary files", path.display())]
    Temp { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Shard(#[from] shard::Error),
    #[error(transparent)]
    Repository(#[from] repository::Error),
    #[error("failed to publish version {version}: another manifest is there already")]
    VersionExists { version: crate::VersionId },
    #[error(
        "version {version} is being removed as an unfinished one: `dragnet dataset prune` was told a time that builds here outlast"
    )]
    Pruned { version: crate::VersionId },
    #[error("version {version} is built, but it could not be announced; `dragnet dataset announce` does that alone")]
    NotAnnounced { version: crate::VersionId, source: Box<repository::Error> },
    #[error("shard {shard} of build {build} is not there yet; {total} are wanted")]
    PartMissing { build: super::BuildId, shard: u16, total: u16 },
    #[error(
        "shard {shard} of build {build} was made of other rows than those before it: the source was changed meanwhile; build again, with \
         another build id"
    )]
    SourcesDiffer { build: super::BuildId, shard: u16 },
    #[error("{key} makes no sense")]
    InvalidRecord { key: String, source: serde_json::Error },
    #[error("there is no shard {shard}: the build has {total}, counted from 0")]
    NoSuchShard { shard: u16, total: u16 },
    #[error("interrupted; nothing was published")]
    Cancelled,
    /// Indicates a bug in this crate.
    #[error("a thread of the build panicked")]
    Panicked,
}

/// The reason a row is invalid.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RowError {
    #[error("the key is empty")]
    EmptyKey,
    #[error("the key is null")]
    NullKey,
    #[error("the value is null")]
    NullValue,
    #[error("there is no column {column:?}; the row has {}", columns.join(", "))]
    NoColumn { column: String, columns: Vec<String> },
    #[error("the key has {bytes} bytes, at most {MAX_KEY_BYTES} are possible")]
    KeyTooLong { bytes: usize },
    #[error("the value has {bytes} bytes, at most {MAX_VALUE_BYTES} are possible")]
    ValueTooLong { bytes: usize },
    #[error("column {column:?} is no valid UTF-8")]
    Utf8 { column: String },
    #[error("the key is neither text nor an integer")]
    KeyType,
    #[error("it has {found} columns, the header has {expected}")]
    ColumnCount { found: u64, expected: u64 },
    #[error("a quote that opens in it is never closed")]
    UnclosedQuote,
    #[error(
        "a value goes on after its closing quote: one before is missing, or one within the value is not written twice"
    )]
    TextAfterQuote,
    #[error("it does not end within {limit} bytes: a quote that closes a value may be missing")]
    RowTooLong { limit: usize },
    #[error("it is packed with {compression}, which is not read here; unpack it first: {command}")]
    Compressed { compression: &'static str, command: &'static str },
    #[error("it is a Parquet file; say --format parquet")]
    Parquet,
    #[error("it begins as UTF-16 and is no valid UTF-16")]
    Utf16,
    #[error("it has {column:?} twice")]
    DuplicateField { column: String },
    #[error("it is no JSON object: {0}")]
    Json(String),
    #[error("it cannot be read: {0}")]
    Other(String),
}

impl From<store::Error> for Error {
    fn from(error: store::Error) -> Self {
        Self::Repository(error.into())
    }
}

impl Error {
    /// Returns whether the local disk or object storage is out of space.
    pub fn is_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        match self {
            Self::Temp { source, .. } => matches!(source.kind(), StorageFull | QuotaExceeded),
            Self::Shard(error) => error.is_full(),
            Self::Repository(repository::Error::Store(error)) => error.is_full(),
            _ => false,
        }
    }
}
