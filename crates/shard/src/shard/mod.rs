//! Opens and scans shards.

mod compare;
mod get;

use std::{
    fs, io,
    ops::{Bound, ControlFlow},
    path::{Path, PathBuf},
};

use rocksdb::{ColumnFamily, DB, DBRawIterator, ReadOptions, ReadTier, properties};

use crate::{
    BlockCache, Error, OpenOptions, ReadMode, external,
    locator::{self, Locator, LocatorChecker, RecordFile},
    mapped::fault::FaultGuard,
};

pub use get::{InMemory, multi_get};

/// Readahead in bytes for full scans. Large enough to keep reads sequential on a spinning or remote disk.
const SCAN_READAHEAD: usize = 2 << 20;

/// A read-only shard. Any number of threads may read it concurrently.
pub struct Shard {
    dir: PathBuf,
    database: DB,
    /// Name of the column family that is read.
    family: String,
    /// Hash tables of record positions, which speed up lookups. Loaded only if the shard fits in memory. For a larger
    /// shard, the memory is better spent on caching records.
    locator: Option<Locator>,
    /// Protects RocksDB's reads of mapped files.
    guard: FaultGuard,
    options: OpenOptions,
    read_options: ReadOptions,
    memory_only_options: ReadOptions,
    files: Vec<PathBuf>,
    /// Size and key count of each file.
    sizes: Vec<(u64, u64)>,
    bytes: u64,
    keys: u64,
    keys_are_exact: bool,
}

/// A shard's memory use in bytes, excluding the page cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryUse {
    /// Memory used by indexes and filters. RocksDB counts them even with [`ReadMode::Mapped`], where they are
    /// memory-mapped pages.
    pub tables: u64,
    /// Memory used by locators (hash tables of record positions).
    pub locators: u64,
    /// Memory used by the whole block cache, which other shards may share. 0 if the shard has no block cache.
    pub block_cache: u64,
}

impl Shard {
    /// Opens a RocksDB directory written by [`crate::Writer`]. For other directories, use [`Shard::open_external`].
    ///
    /// Reads the metadata, index and filter of every file, which takes about 20 ms for 10 million keys. Fails with
    /// [`Error::Open`] if a file is missing or has the wrong size. Does not detect flipped bits.
    pub fn open(dir: &Path, options: &OpenOptions) -> Result<Self, Error> {
        // Check first, because RocksDB would create a missing directory before failing.
        dir.join("CURRENT").metadata().map_err(|source| Error::Open { dir: dir.to_owned(), source: source.into() })?;
        let database = DB::open_cf_descriptors_read_only(
            &options.database_options(),
            dir,
            [options.default_family()],
            false, // also read the write-ahead log, where an external directory may have records
        )
        .map_err(|source| Error::Open { dir: dir.to_owned(), source: source.into() })?;
        Self::new(dir, database, rocksdb::DEFAULT_COLUMN_FAMILY_NAME.to_owned(), options, |_| true)
    }

    /// Opens one column family of a RocksDB directory written by another program. Lookups return what RocksDB's `Get`
    /// returns.
    ///
    /// Without `column_family`, reads the only family that has records. Fails with [`Error::AmbiguousFamily`] if there
    /// are several, and with [`Error::Unsupported`] if the keys are not in bytewise order. Logs a warning if records
    /// may be missing.
    pub fn open_external(dir: &Path, column_family: Option<&str>, options: &OpenOptions) -> Result<Self, Error> {
        let (database, family) = external::open_for_lookups(dir, column_family, options)?;
        // Only `Writer` creates locators. Other files may hold merge operands, or several versions of a key.
        Self::new(dir, database, family, options, |file| file.with_extension(locator::EXTENSION).exists())
    }

    /// `has_unique_keys` returns whether a record file is known to have one entry for each of its keys.
    fn new(
        dir: &Path,
        database: DB,
        family: String,
        options: &OpenOptions,
        has_unique_keys: fn(&Path) -> bool,
    ) -> Result<Self, Error> {
        let live =
            database.live_files().map_err(|source| Error::Open { dir: dir.to_owned(), source: source.into() })?;
        let live: Vec<_> = live.into_iter().filter(|file| file.column_family_name == family).collect();
        let live = || live.iter();
        let files: Vec<_> = live().map(|file| dir.join(file.name.trim_start_matches('/'))).collect();
        let in_memtable = int_property(&database, &family, properties::NUM_ENTRIES_ACTIVE_MEM_TABLE);
        let entries: u64 = live().map(|file| file.num_entries).sum();
        let is_foreign = !files.iter().all(|file| has_unique_keys(file));
        // Nothing has verified another program's files, and RocksDB trusts the contents of a block.
        let options = &OpenOptions { verify_checksums: options.verify_checksums || is_foreign, ..options.clone() };
        let keys_are_exact = in_memtable == 0
            && live().all(|file| file.num_deletions == 0)
            && live().map(|file| file.level).collect::<std::collections::BTreeSet<_>>().len() <= 1
            && live().all(|file| file.level > 0)
            && !is_foreign;
        let keys = match keys_are_exact {
            true => entries,
            false => int_property(&database, &family, properties::ESTIMATE_NUM_KEYS),
        };
        let mut memory_only_options = options.read_options();
        if matches!(options.read_mode, ReadMode::Cached(_)) {
            memory_only_options.set_read_tier(ReadTier::BlockCache);
        }
        let sizes: Vec<_> = live().map(|file| (file.size as u64, file.num_entries)).collect();
        // Reads through a locator fetch single records rather than whole blocks, so they cannot verify block checksums.
        let use_locator =
            matches!(options.read_mode, ReadMode::Mapped) && !options.verify_checksums && keys_are_exact && entries > 0;
        let locator = use_locator.then(|| Locator::load(&record_files(&files, &sizes))).flatten();
        Ok(Self {
            dir: dir.to_owned(),
            locator,
            guard: FaultGuard::new(),
            options: options.clone(),
            read_options: options.read_options(),
            memory_only_options,
            files,
            sizes,
            bytes: live().map(|file| file.size as u64).sum(),
            keys,
            keys_are_exact,
            database,
            family,
        })
    }

    /// Calls `visit` for each record in key order, starting at the key `from`. If `visit` returns `Break`, stops and
    /// returns `Break`.
    pub fn scan_from(
        &self,
        from: Bound<&[u8]>,
        visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, Error> {
        self.scan(self.options.read_options(), from, visit)
    }

    /// Calls `visit` for every record in key order, verifying block checksums and not filling the block cache.
    pub fn scan_checked(&self, visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>) -> Result<ControlFlow<()>, Error> {
        let mut read_options = ReadOptions::default();
        read_options.set_verify_checksums(true);
        read_options.fill_cache(false);
        read_options.set_readahead_size(SCAN_READAHEAD);
        self.scan(read_options, Bound::Unbounded, visit)
    }

    fn scan(
        &self,
        read_options: ReadOptions,
        from: Bound<&[u8]>,
        visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, Error> {
        self.guarded(|| self.iterate(read_options, from, visit))?
    }

    fn iterate(
        &self,
        read_options: ReadOptions,
        from: Bound<&[u8]>,
        mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, Error> {
        let mut records: DBRawIterator<'_> = self.database.raw_iterator_cf_opt(self.family(), read_options);
        match from {
            Bound::Unbounded => records.seek_to_first(),
            Bound::Included(key) => records.seek(key),
            Bound::Excluded(key) => {
                records.seek(key);
                if records.key() == Some(key) {
                    records.next();
                }
            }
        }
        while let Some((key, value)) = records.item() {
            if self.guard.has_faulted() || visit(key, value).is_break() {
                return Ok(ControlFlow::Break(()));
            }
            records.next();
        }
        records.status().map_err(|source| self.read_error(source))?;
        Ok(ControlFlow::Continue(()))
    }

    /// Returns a checker for the shard's locators (hash tables of record positions). The checker works even if the
    /// shard was opened without loading the locators.
    pub fn locator_checker(&self) -> LocatorChecker {
        // Lookups use locators only if the key count is exact.
        let files = if self.keys_are_exact { record_files(&self.files, &self.sizes) } else { Vec::new() };
        LocatorChecker::new(&files)
    }

    /// Returns the number of records. Exact for shards written by [`crate::Writer`]; see [`Shard::keys_are_exact`].
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// Returns whether the key count is exact. A RocksDB directory written by another program may contain overwritten
    /// or deleted keys. In that case, the count is an estimate.
    pub fn keys_are_exact(&self) -> bool {
        self.keys_are_exact
    }

    /// Returns the exact number of records. Reads all of them unless [`Shard::keys_are_exact`].
    pub fn count_keys(&self) -> Result<u64, Error> {
        if self.keys_are_exact {
            return Ok(self.keys);
        }
        let mut keys = 0;
        let _flow = self.scan_checked(|_, _| {
            keys += 1;
            ControlFlow::Continue(())
        })?;
        Ok(keys)
    }

    /// Returns the total size of the record files in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the paths of the record files.
    pub fn files(&self) -> &[PathBuf] {
        &self.files
    }

    pub fn is_mapped(&self) -> bool {
        matches!(self.options.read_mode, ReadMode::Mapped)
    }

    pub fn memory(&self) -> MemoryUse {
        let block_cache = match &self.options.read_mode {
            ReadMode::Mapped => 0,
            ReadMode::Cached(cache) => BlockCache::usage(cache),
        };
        let tables = int_property(&self.database, &self.family, properties::ESTIMATE_TABLE_READERS_MEM);
        MemoryUse { tables, locators: self.locator_bytes(), block_cache }
    }

    /// Returns [`MemoryUse::locators`] without querying RocksDB.
    pub fn locator_bytes(&self) -> u64 {
        self.locator.as_ref().map_or(0, Locator::memory)
    }

    pub(crate) fn locator(&self) -> Option<&Locator> {
        self.locator.as_ref()
    }

    /// Calls `read`, which may touch RocksDB's mapped files. Fails if one of them has proved unreadable.
    fn guarded<R>(&self, read: impl FnOnce() -> R) -> Result<R, Error> {
        let reason = "IO error: a file was truncated, or the disk failed; repair it, and restart the server";
        self.guard.run(read).ok_or_else(|| Error::Read { dir: self.dir.clone(), source: reason.into() })
    }

    fn family(&self) -> &ColumnFamily {
        self.database.cf_handle(&self.family).expect("the column family was opened with the database")
    }

    fn read_error(&self, source: rocksdb::Error) -> Error {
        Error::Read { dir: self.dir.clone(), source: source.into() }
    }
}

fn record_files<'a>(files: &'a [PathBuf], sizes: &[(u64, u64)]) -> Vec<RecordFile<'a>> {
    files.iter().zip(sizes).map(|(path, &(bytes, keys))| RecordFile { path, bytes, keys }).collect()
}

/// Returns the total size of the record files and locators in an unopened shard, for choosing a read mode.
pub fn size_on_disk(dir: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|extension| extension == "sst" || extension == locator::EXTENSION) {
            bytes += entry.metadata()?.len();
        }
    }
    Ok(bytes)
}

pub(crate) fn int_property(database: &DB, family: &str, property: &rocksdb::properties::PropName) -> u64 {
    // The property can be missing only if this version of RocksDB no longer supports it.
    database
        .cf_handle(family)
        .and_then(|family| database.property_int_value_cf(family, property).ok()?)
        .unwrap_or_default()
}
