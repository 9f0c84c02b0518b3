//! Reads rows from source files. Each reader yields rows in file order and reports the position of any error.

mod arrow;
mod checksum_line;
mod checksums;
mod csv;
mod detect;
mod dialect;
mod json;
mod jsonl;
mod normalize;
#[cfg(feature = "sqlite")]
mod nsrl;
mod parquet;
mod quotes;
mod rocksdb;
mod schema;
mod selection;
mod shredded;
mod text;
mod time;
mod variant;

use std::{
    collections::BTreeSet,
    fmt,
    fs::File,
    io,
    path::{Path, PathBuf},
};

pub use dialect::is_hash;
use text::Text;
use tracing::warn;

use super::{
    Build, BuildProgress, Error, MAX_KEY_BYTES, MAX_VALUE_BYTES, MIN_MEMORY, PartitionColumn, RowError, RowLocation,
    SourceFile, Value,
    listing::{SHARD_COLUMN, download_dir},
};

/// Limits decoded rows to 5% of [`Build::memory`], which is half of the 10% that the sort buffers leave free.
const READER_MEMORY_DIVISOR: usize = 20;
/// Number of rows between progress reports.
const PROGRESS_INTERVAL_ROWS: u64 = 16_384;

/// The format of a source file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Parquet,
    /// CSV, or a hash set that is recognized by its content.
    Csv,
    Jsonl,
    /// A directory with a RocksDB database or its backups.
    RocksDb,
    /// A file without a known extension. It can be read only if its content shows that it is a hash set.
    Unknown,
}

/// The kind of data in a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// Rows that should have unique keys.
    Table,
    /// NSRL's database, the output of `sha256sum` or a plain list of hashes. They repeat a hash for each copy.
    HashSet,
}

impl Format {
    /// Detects the format from the file extension, ignoring a `.gz` or `.zst` suffix.
    pub fn from_path(path: &Path) -> Option<Self> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "parquet" => Some(Self::Parquet),
            "csv" | "md5" | "sha1" | "sha256" => Some(Self::Csv),
            "jsonl" | "ndjson" | "json" => Some(Self::Jsonl),
            "gz" | "zst" => Self::from_path(Path::new(path.file_stem()?)),
            _ => None,
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Parquet => "Parquet",
            Self::Csv => "CSV",
            Self::Jsonl => "JSON Lines",
            Self::RocksDb => "RocksDB",
            Self::Unknown => "unknown",
        })
    }
}

/// A callback that receives each row's number, key and value. An error stops the reader.
pub(super) type Sink<'a> = &'a mut dyn FnMut(u64, &[u8], &[u8]) -> Result<(), Error>;

/// The parameters for reading one source file.
pub(super) struct ReadContext<'a> {
    /// The path or URL to use in messages.
    pub(super) file: &'a Path,
    /// The path to open. For a remote file, this is the downloaded copy, and for RocksDB the staging directory.
    local_path: &'a Path,
    is_partitioned: bool,
    pub(super) key: &'a str,
    pub(super) value: &'a Value,
    /// The partition columns, parsed from directories in the file's path such as `day=2026-12-01/`. If the file has a
    /// column of the same name, that column takes precedence.
    pub(super) partitions: &'a [PartitionColumn],
    /// Memory budget in bytes for rows that are decoded but not yet passed to the sink.
    pub(super) memory: usize,
    /// Columns omitted from JSON values so far. Used to warn only once per column across all files.
    pub(super) skipped_columns: &'a mut BTreeSet<String>,
    pub(super) progress: &'a mut dyn FnMut(u64),
}

impl<'a> ReadContext<'a> {
    fn location(&self, row: u64) -> RowLocation {
        RowLocation { file: self.file.to_owned(), row }
    }

    fn row_error(&self, row: u64, error: RowError) -> Error {
        Error::Row { location: self.location(row), error }
    }

    /// Converts an error from reading a row of [`Text`].
    fn read_error(&self, row: u64, error: io::Error) -> Error {
        match error.downcast::<RowError>() {
            Ok(problem) => self.row_error(row, problem),
            Err(source) => Error::Read { file: self.file.to_owned(), source },
        }
    }

    fn open(&self) -> Result<File, Error> {
        File::open(self.local_path).map_err(|source| Error::Read { file: self.file.to_owned(), source })
    }

    /// Opens the file as text. `format` is used in errors.
    fn text(&self, format: Format) -> Result<Text, Error> {
        Text::open(self.open()?).map_err(|source| match source.downcast::<RowError>() {
            Ok(problem) if format == Format::Unknown => {
                Error::Read { file: self.file.to_owned(), source: io::Error::other(problem) }
            }
            Ok(problem) => Error::InvalidFile { file: self.file.to_owned(), format, source: problem.into() },
            Err(source) => Error::Read { file: self.file.to_owned(), source },
        })
    }

    /// Returns the partition columns that the file itself does not have.
    fn partition_columns(&self, columns: &[String]) -> Vec<&'a PartitionColumn> {
        self.partitions.iter().filter(|partition| !columns.contains(&partition.name)).collect()
    }

    /// Returns the names of the value columns that the user specified.
    fn value_names(&self) -> Vec<&'a str> {
        match self.value {
            Value::Column(column) => vec![column],
            Value::Columns(columns) => columns.iter().map(String::as_str).collect(),
            Value::Json | Value::Record { .. } => Vec::new(),
        }
    }

    /// Returns the names of the key and value columns that the user specified.
    fn wanted_names(&self) -> Vec<&'a str> {
        [vec![self.key], self.value_names()].concat()
    }

    /// Renames the columns that the user specified in another case; see [`other_spelling`].
    fn respell(&self, columns: &mut [String]) {
        let wanted = self.wanted_names();
        for name in wanted.iter().filter(|name| !self.partitions.iter().any(|it| it.name == **name)) {
            if let Some(index) = other_spelling(name, &wanted, columns.iter().map(String::as_str)) {
                (*name).clone_into(&mut columns[index]);
            }
        }
    }

    /// Returns the index of `column`, which must occur exactly once.
    fn column(&self, column: &str, columns: &[String]) -> Result<usize, Error> {
        let mut found = (0..columns.len()).filter(|index| columns[*index] == column);
        let file = || self.file.to_owned();
        match (found.next(), found.next()) {
            (Some(index), None) => Ok(index),
            (Some(_), Some(_)) => Err(Error::DuplicateColumn { file: file(), column: column.to_owned() }),
            (None, _) => Err(Error::NoColumn { file: file(), column: column.to_owned(), columns: columns.to_vec() }),
        }
    }

    /// Returns whether the column is included in JSON values.
    fn is_in_json(&self, column: &str) -> bool {
        match self.value {
            Value::Column(_) | Value::Record { .. } => false,
            // Some writers store the partition column in the files too.
            Value::Json => column != self.key && !(self.is_partitioned && column == SHARD_COLUMN),
            Value::Columns(selected) => selected.contains(column),
        }
    }

    /// Validates the columns that will be encoded into each row's JSON value. Explicitly selected columns must exist,
    /// and column names must be unique.
    fn check_json(&self, columns: &[String]) -> Result<(), Error> {
        if let Value::Columns(selected) = self.value {
            return selected.iter().try_for_each(|column| self.column(column, columns).map(|_| ()));
        }
        let mut seen = BTreeSet::new();
        match columns.iter().find(|column| !seen.insert(column.as_str())) {
            Some(column) => Err(Error::DuplicateColumn { file: self.file.to_owned(), column: column.clone() }),
            None => Ok(()),
        }
    }

    /// Validates the key and value sizes, and passes the row to the sink.
    fn emit(&self, sink: Sink<'_>, row: u64, key: &[u8], value: &[u8]) -> Result<(), Error> {
        if key.is_empty() {
            return Err(self.row_error(row, RowError::EmptyKey));
        }
        if key.len() > MAX_KEY_BYTES {
            return Err(self.row_error(row, RowError::KeyTooLong { bytes: key.len() }));
        }
        if value.len() > MAX_VALUE_BYTES {
            return Err(self.row_error(row, RowError::ValueTooLong { bytes: value.len() }));
        }
        sink(row, key, value)
    }
}

/// Reads the source files in order, and returns their total size and their content, which is a hash set only if every
/// file is one. If `only` names a shard, skips the files that the shard does not need.
///
/// Calls `sink` for each row, with the file's index and the row's number, key and value. Remote files must already be
/// downloaded to `temp_dir`.
pub(super) fn read(
    build: &Build,
    only: Option<u16>,
    temp_dir: &Path,
    on_progress: &dyn Fn(BuildProgress),
    mut sink: impl FnMut(usize, u64, &[u8], &[u8]) -> Result<(), Error>,
) -> Result<(u64, Content), Error> {
    let mut files = Vec::new();
    for (index, source) in build.sources_for(only) {
        let (local_path, size) = locate(source, download_dir(temp_dir).join(index.to_string()))?;
        files.push((index, source, local_path, size));
    }
    let total = files.iter().map(|(.., size)| size).sum();
    let (mut before, mut skipped_columns, mut has_warned) = (0, BTreeSet::new(), false);
    let mut content = Content::HashSet;
    for (index, source, local_path, size) in files {
        let mut progress = |done| on_progress(BuildProgress::Read { done: before + done, total });
        let mut context = ReadContext {
            file: &source.path,
            local_path: &local_path,
            is_partitioned: build.partitioned,
            key: &build.key,
            value: &build.value,
            partitions: &source.partitions,
            memory: build.memory.max(MIN_MEMORY) / READER_MEMORY_DIVISOR,
            skipped_columns: &mut skipped_columns,
            progress: &mut progress,
        };
        let mut emit_row = |row: u64, key: &[u8], value: &[u8]| {
            if !has_warned && source.format != Format::RocksDb && has_surrounding_whitespace(key) {
                has_warned = true;
                let (file, key) = (source.path.display(), String::from_utf8_lossy(key));
                warn!(%file, row, ?key, "some keys begin or end with white space; lookups must include that space");
            }
            sink(index, row, key, value)
        };
        let file_content = match source.format {
            Format::Parquet => parquet::read(&mut context, &mut emit_row).map(|()| Content::Table),
            Format::Csv | Format::Unknown => detect::read(&mut context, source.format, &mut emit_row),
            Format::Jsonl => jsonl::read(&mut context, &mut emit_row).map(|()| Content::Table),
            Format::RocksDb => rocksdb::read(&mut context, size, &mut emit_row).map(|()| Content::Table),
        }?;
        if file_content == Content::Table {
            content = Content::Table;
        }
        before += size;
        on_progress(BuildProgress::Read { done: before, total });
    }
    Ok((total, content))
}

/// Returns the path to open for `source`, and its size. `download` is the place of its downloaded copy.
fn locate(source: &SourceFile, download: PathBuf) -> Result<(PathBuf, u64), Error> {
    if source.format == Format::RocksDb {
        let size = rocksdb::stage(source, &download)?;
        return Ok((download, size));
    }
    let path = if source.object.is_some() { download } else { source.path.clone() };
    let metadata = path.metadata().map_err(|error| Error::unreadable(&source.path, source.format, error))?;
    Ok((path, metadata.len()))
}

/// Returns the index of the column that differs from `name` only in case. Returns `None` if a column has exactly that
/// name, if several columns fit, or if the column is `wanted` under its own name.
fn other_spelling<'c>(name: &str, wanted: &[&str], columns: impl Iterator<Item = &'c str>) -> Option<usize> {
    let lower = |text: &str| text.to_lowercase();
    let is_alike =
        |column: &str| column.eq_ignore_ascii_case(name) || (!name.is_ascii() && lower(column) == lower(name));
    let mut alike = columns.enumerate().filter(|(_, column)| is_alike(column));
    match (alike.next(), alike.next()) {
        (Some((index, column)), None) if !wanted.contains(&column) => Some(index),
        _ => None,
    }
}

/// Returns whether a key is text with leading or trailing white space.
fn has_surrounding_whitespace(key: &[u8]) -> bool {
    key.trim_ascii().len() < key.len() && std::str::from_utf8(key).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_whitespace_around_text_keys_only() {
        let padded = [&b" a"[..], b"a\t", "Zoë ".as_bytes()];
        assert!(padded.into_iter().all(has_surrounding_whitespace));
        assert!(![&b"a b"[..], b"a", b"\x00\xff\x20"].into_iter().any(has_surrounding_whitespace));
    }
}
