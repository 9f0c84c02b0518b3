//! Errors from building a dataset version.

use std::{fmt, io, path::PathBuf};

use super::{ListError, MAX_KEY_BYTES, MAX_VALUE_BYTES, ParameterMismatch, listing::SHARD_COLUMN};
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
    #[error("{} is not a valid {format} file", file.display())]
    InvalidFile { file: PathBuf, format: super::Format, source: Box<dyn std::error::Error + Send + Sync> },
    #[error("{} has no column {column:?}; it has {}", file.display(), columns.join(", "))]
    NoColumn { file: PathBuf, column: String, columns: Vec<String> },
    #[error("{} has more than one column named {column:?}", file.display())]
    DuplicateColumn { file: PathBuf, column: String },
    #[error("{}, column {column:?}: values of type {kind} cannot be used as {role}", file.display())]
    Type { file: PathBuf, column: String, kind: String, role: &'static str },
    /// `reason` is text, because the underlying error names a temporary directory instead of the source.
    #[error("failed to import {}: {reason}", dir.display())]
    RocksDb { dir: PathBuf, reason: String },
    /// A file without a known extension could not be opened as text, so nothing shows its format.
    #[error("cannot detect the format of {}", file.display())]
    Undetectable { file: PathBuf, source: io::Error },
    #[error("failed to read the SQLite database {}; check that it is complete and unmodified", file.display())]
    Database { file: PathBuf, source: Box<dyn std::error::Error + Send + Sync> },
    #[error(
        "{} is an SQLite database, but not NSRL's (RDSv3), whose table FILE has sha256, sha1, md5 and file_name; \
         export the rows first: sqlite3 -csv -header DATABASE 'SELECT * FROM TABLE_NAME' > rows.csv",
        file.display()
    )]
    NotNsrl { file: PathBuf },
    #[error("{} is a compressed or piped SQLite database; save it as an uncompressed file", file.display())]
    StreamedDatabase { file: PathBuf },
    #[error(
        "{} is an SQL script, not a database; if it is an NSRL delta, apply it to the previous release's database \
         with `sqlite3 RDS.db < DELTA.sql`, and pass that database to --from",
        file.display()
    )]
    SqlScript { file: PathBuf },
    #[error("a RocksDB source has no key or value columns, and all other formats require them")]
    RecordsAndColumns,
    #[error("{} is inside the source, which must not be modified; set --to and --temp-dir outside it", dir.display())]
    InsideSource { dir: PathBuf },
    #[error("{location}: {error}")]
    Row { location: RowLocation, error: RowError },
    #[error("duplicate key {} in {first}, and again in {second}; use --on-duplicate first or --on-duplicate last \
         to keep one", key.escape_ascii())]
    Duplicate { key: Vec<u8>, first: RowLocation, second: RowLocation },
    #[error("duplicate key {} in {first}, and again in {second}; remove duplicates in the job that writes the \
         source", key.escape_ascii())]
    DuplicateInPartition { key: Vec<u8>, first: RowLocation, second: RowLocation },
    #[error(
        "--on-duplicate first and last cannot be used with --partitioned, because partitioning does not preserve \
         the order of rows; remove duplicates in the job that writes the source"
    )]
    UnorderedDuplicates,
    #[error(transparent)]
    List(#[from] ListError),
    #[error(
        "the source changed during the build: {} was added, modified or removed; build again when the source is \
         complete",
        file.display()
    )]
    SourceChanged { file: PathBuf },
    #[error("the source has no rows; a version needs at least one key, so check the source, or stop using the dataset")]
    NoRows,
    #[error("failed to use {} for temporary files", path.display())]
    Temp { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Shard(#[from] shard::Error),
    #[error(transparent)]
    Repository(#[from] repository::Error),
    #[error("failed to publish version {version}: a different manifest already exists")]
    VersionExists { version: crate::VersionId },
    #[error(
        "`dragnet dataset prune` is deleting version {version} because the build did not finish within the grace \
         period; increase the grace period and build again"
    )]
    Pruned { version: crate::VersionId },
    #[error("version {version} was built but could not be announced; retry with `dragnet dataset announce`")]
    NotAnnounced { version: crate::VersionId, source: Box<repository::Error> },
    #[error("shard {shard} of build {build} has not been built yet; all {total} shards are required")]
    PartMissing { build: super::BuildId, shard: u16, total: u16 },
    #[error(
        "shard {shard} of build {build} was built from different rows than the earlier shards, because the \
         source changed; build again with a new build ID"
    )]
    SourcesDiffer { build: super::BuildId, shard: u16 },
    #[error(
        "the source changed during build {build}: shard {shard} was built from a different listing of files; build \
         again with a new build ID"
    )]
    ListingsDiffer { build: super::BuildId, shard: u16 },
    #[error(
        "shard {shard} of build {build} was built with different options: {mismatch}; use the same options for all \
         steps, or a new build ID"
    )]
    ParametersDiffer { build: super::BuildId, shard: u16, mismatch: ParameterMismatch },
    #[error(
        "shard {shard} of build {build} was built by an older release that does not support --partitioned; use a \
         new build ID"
    )]
    PartNotPartitioned { build: super::BuildId, shard: u16 },
    #[error("{file} was read for more than one shard of build {build}; build again with a new build ID")]
    FileReadTwice { build: super::BuildId, file: String },
    #[error("the shards of build {build} read {read} of the source's {listed} files; build again with a new build ID")]
    FilesNotRead { build: super::BuildId, read: usize, listed: usize },
    #[error(
        "build {build} has already produced version {version} from a different source or options; use a new build ID"
    )]
    BuildIdReused { build: super::BuildId, version: crate::VersionId },
    #[error("failed to parse {key}")]
    InvalidRecord { key: String, source: serde_json::Error },
    #[error("there is no shard {shard}: the build has {total} shards, numbered from 0")]
    NoSuchShard { shard: u16, total: u16 },
    #[error("interrupted; nothing was published")]
    Cancelled,
    /// Indicates a bug in this crate.
    #[error("a build thread panicked")]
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
    #[error(
        "the row is in {SHARD_COLUMN}={found}, but its key \"{}\" belongs to shard {expected} of {shards} with the \
         prefix {prefix:?}; check that --shards, --prefix and --key match the job that partitioned the source",
        key.escape_ascii()
    )]
    WrongPartition { key: Box<[u8]>, found: u16, expected: u16, shards: u16, prefix: Box<str> },
    #[error("the value is null")]
    NullValue,
    #[error("there is no column {column:?}; the row has {}", columns.join(", "))]
    NoColumn { column: String, columns: Vec<String> },
    #[error("the key has {bytes} bytes, but the limit is {MAX_KEY_BYTES}")]
    KeyTooLong { bytes: usize },
    #[error("the value has {bytes} bytes, but the limit is {MAX_VALUE_BYTES}")]
    ValueTooLong { bytes: usize },
    #[error("column {column:?} is not valid UTF-8")]
    Utf8 { column: String },
    #[error("the key is neither text nor an integer")]
    KeyType,
    #[error("expected {expected} columns as in the header, found {found}")]
    ColumnCount { found: u64, expected: u64 },
    #[error("unterminated quoted value")]
    UnclosedQuote,
    #[error(
        "unexpected text after a closing quote; an earlier quote may be missing, or a quote in the value is \
         not doubled"
    )]
    TextAfterQuote,
    #[error("the row is longer than {limit} bytes; a closing quote may be missing")]
    RowTooLong { limit: usize },
    #[error("unsupported compression: {compression}; decompress the file first: {command}")]
    Compressed { compression: &'static str, command: &'static str },
    #[error("it is a Parquet file; use --format parquet")]
    Parquet,
    #[error("the file starts with a UTF-16 byte order mark but is not valid UTF-16")]
    Utf16,
    #[error("expected a hash and a file name, as {algorithm}sum prints them; correct or remove the line")]
    NotChecksum { algorithm: &'static str },
    #[error("the hash is {found}, but earlier ones are {expected}; build a dataset for each kind of hash")]
    MixedChecksums { found: &'static str, expected: &'static str },
    #[error("each line must end with LF or CRLF, within 1 MiB; create the list without --zero")]
    ChecksumLineEnding,
    #[error("duplicate field {column:?}")]
    DuplicateField { column: String },
    #[error("expected a JSON object: {0}")]
    Json(String),
    #[error("failed to read the row: {0}")]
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
            // Restoring a backup writes files, and RocksDB exposes only the text of the errno.
            Self::RocksDb { reason, .. } => {
                reason.contains("No space left on device") || reason.contains("Disk quota exceeded")
            }
            Self::Repository(repository::Error::Store(error)) => error.is_full(),
            _ => false,
        }
    }
}
