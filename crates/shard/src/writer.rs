//! Writes a new shard from sorted records.

use std::{
    fs, io, mem,
    path::{Path, PathBuf},
};

use rocksdb::{DB, IngestExternalFileOptions, SstFileWriter};

use crate::{Compression, Error, WriteOptions, locator};

/// Directory for SST files that RocksDB has not ingested yet. It is inside the shard's directory, so that RocksDB can
/// move the files instead of copying them.
const STAGING: &str = ".staging";

/// Writes a new shard from records in strictly ascending bytewise key order.
///
/// Memory use is about [`Writer::BYTES_PER_KEY`] bytes for each key in the current SST file, plus one block. Dropping
/// the writer without [`Writer::finish`] leaves an incomplete directory that the caller must remove.
pub struct Writer<'a> {
    dir: PathBuf,
    options: &'a WriteOptions,
    current: Option<OpenFile<'a>>,
    staged: Vec<PathBuf>,
    /// Whether every SST file written so far has a locator (a hash table of record positions).
    has_locators: bool,
    last_key: Vec<u8>,
    written: Written,
}

struct OpenFile<'a> {
    writer: SstFileWriter<'a>,
    path: PathBuf,
    keys: u64,
    bytes: u64,
}

/// Totals of a finished shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Written {
    pub keys: u64,
    /// Size of all keys and values in bytes, excluding format overhead.
    pub bytes: u64,
}

impl<'a> Writer<'a> {
    /// Approximate memory per key of the current file: 9 bytes for the filter and index, plus 11 bytes for the locator.
    pub const BYTES_PER_KEY: u64 = 20;

    /// Starts a shard in `dir`, which is created if necessary and must be empty.
    pub fn create(dir: &Path, options: &'a WriteOptions) -> Result<Self, Error> {
        let failed = |source: io::Error| Error::Create { dir: dir.to_owned(), source: source.into() };
        fs::create_dir_all(dir).map_err(failed)?;
        if fs::read_dir(dir).map_err(failed)?.next().is_some() {
            return Err(failed(io::Error::from(io::ErrorKind::DirectoryNotEmpty)));
        }
        fs::create_dir(dir.join(STAGING)).map_err(failed)?;
        let dir = dir.to_owned();
        Ok(Self {
            dir,
            options,
            current: None,
            staged: Vec::new(),
            has_locators: options.layout.hash_index && options.layout.compression == Compression::None,
            last_key: Vec::new(),
            written: Written::default(),
        })
    }

    /// Adds a record. Fails with [`Error::Order`] if `key` is not greater than the previous key.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        if self.written.keys > 0 && key <= self.last_key.as_slice() {
            return Err(Error::Order { previous: mem::take(&mut self.last_key), key: key.to_owned() });
        }
        self.last_key.clear();
        self.last_key.extend_from_slice(key);

        let mut current = match self.current.take() {
            Some(current) => current,
            None => self.start_file()?,
        };
        current.writer.put(key, value).map_err(|source| self.write_error(source))?;
        let bytes = (key.len() + value.len()) as u64;
        current.keys += 1;
        current.bytes += bytes;
        self.written.keys += 1;
        self.written.bytes += bytes;
        let layout = self.options.layout;
        if current.keys >= layout.file_keys || current.bytes >= layout.file_bytes {
            self.finish_file(current)?;
        } else {
            self.current = Some(current);
        }
        Ok(())
    }

    /// Ingests the files and completes the shard. An empty shard is valid.
    pub fn finish(mut self) -> Result<Written, Error> {
        if let Some(current) = self.current.take() {
            self.finish_file(current)?;
        }
        let database = DB::open(&self.options.options, &self.dir).map_err(|source| self.write_error(source))?;
        let staged = mem::take(&mut self.staged);
        if !staged.is_empty() {
            let mut ingest_options = IngestExternalFileOptions::default();
            ingest_options.set_move_files(true);
            database
                .ingest_external_file_opts(&ingest_options, staged.clone())
                .map_err(|source| self.write_error(source))?;
        }
        if self.has_locators {
            self.rename_locators(&database, &staged)?;
        }
        drop(database);
        self.remove_leftovers().map_err(|source| self.io_error(source))?;
        Ok(self.written)
    }

    fn start_file(&self) -> Result<OpenFile<'a>, Error> {
        let path = self.dir.join(STAGING).join(format!("{:06}.sst", self.staged.len()));
        let writer = SstFileWriter::create(&self.options.options);
        writer.open(&path).map_err(|source| self.write_error(source))?;
        Ok(OpenFile { writer, path, keys: 0, bytes: 0 })
    }

    fn finish_file(&mut self, mut current: OpenFile<'_>) -> Result<(), Error> {
        current.writer.finish().map_err(|source| self.write_error(source))?;
        if self.has_locators {
            self.has_locators = locator::build(&current.path, current.keys).map_err(|source| self.io_error(source))?;
        }
        self.staged.push(current.path);
        Ok(())
    }

    /// Renames each locator file to match its SST file, because RocksDB renumbers SST files when it ingests them.
    fn rename_locators(&self, database: &DB, staged: &[PathBuf]) -> Result<(), Error> {
        let mut live = database.live_files().map_err(|source| self.write_error(source))?;
        live.sort_by(|a, b| a.start_key.cmp(&b.start_key));
        for (staged, live) in staged.iter().zip(live) {
            let record_file = self.dir.join(live.name.trim_start_matches('/'));
            fs::rename(staged.with_extension(locator::EXTENSION), record_file.with_extension(locator::EXTENSION))
                .map_err(|source| self.io_error(source))?;
        }
        Ok(())
    }

    /// Removes the staging directory and the files that only a writable database needs: the lock, empty write-ahead
    /// logs and info logs.
    fn remove_leftovers(&self) -> io::Result<()> {
        fs::remove_dir_all(self.dir.join(STAGING))?;
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            let is_empty_log = name.ends_with(".log") && entry.metadata()?.len() == 0;
            if is_empty_log || name == "LOCK" || name.starts_with("LOG") {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    fn io_error(&self, source: io::Error) -> Error {
        Error::Write { dir: self.dir.clone(), source: source.into() }
    }

    fn write_error(&self, source: rocksdb::Error) -> Error {
        Error::Write { dir: self.dir.clone(), source: source.into() }
    }
}
