//! Options for writing and reading shards.

use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, DataBlockIndexType, InfoLogger, LogLevel,
    Options, ReadOptions,
};

/// RocksDB table format version. RocksDB 8.6 and newer can read it. Its filters use XXH3.
const FORMAT_VERSION: i32 = 6;

/// The layout of a shard's files. [`Layout::default`] is tuned for point reads of records of about 200 bytes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Layout {
    pub filter: Filter,
    /// Block size in bytes, which is also the size of one disk read.
    pub block_bytes: usize,
    /// Whether to search blocks with a hash index instead of binary search. Also stores keys in full, without prefix
    /// compression. Uses about 5% more space.
    pub hash_index: bool,
    pub compression: Compression,
    /// Size in bytes at which the writer starts a new file. It also starts one after `file_keys` keys.
    ///
    /// Lower limits reduce the writer's memory use, but a shard with many small files is slower to open. This limit
    /// bounds the memory for the index, which has one entry per block. `file_keys` bounds the rest (see
    /// [`crate::Writer::BYTES_PER_KEY`]).
    pub file_bytes: u64,
    pub file_keys: u64,
}

impl Default for Layout {
    fn default() -> Self {
        Self {
            filter: Filter::Bloom { bits_per_key: 10.0 },
            block_bytes: 4 << 10,
            hash_index: true,
            // Small records compress poorly, and every read would have to decompress a block. Measurements elsewhere
            // found lookups 8 to 25 times slower with compression.
            compression: Compression::None,
            file_bytes: 1 << 30,
            file_keys: 16 << 20,
        }
    }
}

/// The filter that rejects most missing keys without reading any records.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Filter {
    None,
    Bloom {
        bits_per_key: f64,
    },
    /// A Ribbon filter. It is 30% smaller than an equivalent Bloom filter, but 4 times slower to build and 20% slower
    /// to query.
    Ribbon {
        bloom_equivalent_bits_per_key: f64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    None,
    Lz4,
    Zstd,
}

/// RocksDB options derived from a [`Layout`]. Several instances of [`crate::Writer`] can share them concurrently.
pub struct WriteOptions {
    pub(crate) layout: Layout,
    pub(crate) options: Options,
}

impl WriteOptions {
    pub fn new(layout: Layout) -> Self {
        let mut options = options_without_log_file();
        options.create_if_missing(true);
        options.set_compression_type(match layout.compression {
            Compression::None => DBCompressionType::None,
            Compression::Lz4 => DBCompressionType::Lz4,
            Compression::Zstd => DBCompressionType::Zstd,
        });
        options.set_disable_auto_compactions(true);
        let mut table = table_options();
        table.set_block_size(layout.block_bytes);
        table.disable_cache();
        match layout.filter {
            Filter::None => {}
            Filter::Bloom { bits_per_key } => table.set_bloom_filter(bits_per_key, false),
            Filter::Ribbon { bloom_equivalent_bits_per_key } => table.set_ribbon_filter(bloom_equivalent_bits_per_key),
        }
        if layout.hash_index {
            table.set_data_block_index_type(DataBlockIndexType::BinaryAndHash);
            // The hash index points to a restart interval. With an interval of 1, it points directly to the record.
            table.set_block_restart_interval(1);
        }
        options.set_block_based_table_factory(&table);
        Self { layout, options }
    }
}

impl Default for WriteOptions {
    fn default() -> Self {
        Self::new(Layout::default())
    }
}

/// Options for reading a shard.
#[derive(Clone, Debug)]
pub struct OpenOptions {
    pub read_mode: ReadMode,
    /// Whether to verify the checksum of each block that is read. Useful for files that have not been verified. This is
    /// costly with [`ReadMode::Mapped`], which has no block cache and so verifies a block again on every read.
    pub verify_checksums: bool,
    /// Number of files to open in parallel.
    pub opening_threads: u8,
}

impl Default for OpenOptions {
    fn default() -> Self {
        Self { read_mode: ReadMode::Mapped, verify_checksums: false, opening_threads: 8 }
    }
}

/// Selects whether a shard is memory-mapped or read through a block cache.
#[derive(Clone, Debug)]
pub enum ReadMode {
    /// For shards that fit in memory. Files are memory-mapped, and the page cache is the only cache. Without locators,
    /// reading an evicted page blocks the thread.
    Mapped,
    /// For shards that do not fit in memory. The index and filter stay in memory, and records are read through a block
    /// cache that shards may share.
    Cached(BlockCache),
}

/// A bounded block cache. Clones share the same cache.
#[derive(Clone)]
pub struct BlockCache(pub(crate) Cache);

impl BlockCache {
    /// Creates a cache that holds up to about `bytes`.
    pub fn new(bytes: usize) -> Self {
        // The clock cache takes no lock on a hit. 0 makes it estimate the entry size automatically.
        Self(Cache::new_hyper_clock_cache(bytes, 0))
    }

    /// Returns the current size in bytes.
    pub fn usage(&self) -> u64 {
        self.0.get_usage() as u64
    }
}

impl std::fmt::Debug for BlockCache {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("BlockCache").field(&self.usage()).finish()
    }
}

impl OpenOptions {
    pub(crate) fn database_options(&self) -> Options {
        let mut options = options_without_log_file();
        self.configure(&mut options);
        options
    }

    /// Applies these options to the options of a database or column family.
    pub(crate) fn configure(&self, options: &mut Options) {
        // Open all files up front and keep them open, so that no read waits for a file to open.
        options.set_max_open_files(-1);
        options.set_max_file_opening_threads(i32::from(self.opening_threads.max(1)));
        // Read each file's properties to get the key count. This is cheap because there are few files.
        options.set_skip_stats_update_on_db_open(false);
        options.set_allow_mmap_reads(matches!(self.read_mode, ReadMode::Mapped));
        let mut table = table_options();
        // Keep the index and filter in the table readers, where they cannot be evicted.
        table.set_cache_index_and_filter_blocks(false);
        match &self.read_mode {
            ReadMode::Mapped => table.disable_cache(),
            ReadMode::Cached(cache) => table.set_block_cache(&cache.0),
        }
        // RocksDB uses the files' filters only if a filter policy is set. The bits per key come from the files.
        table.set_bloom_filter(10.0, false);
        options.set_block_based_table_factory(&table);
    }

    /// Returns a descriptor that applies the database options to the default column family. Without it, the column
    /// family would silently use RocksDB's defaults.
    pub(crate) fn default_family(&self) -> ColumnFamilyDescriptor {
        ColumnFamilyDescriptor::new(rocksdb::DEFAULT_COLUMN_FAMILY_NAME, self.database_options())
    }

    pub(crate) fn read_options(&self) -> ReadOptions {
        let mut options = ReadOptions::default();
        options.set_verify_checksums(self.verify_checksums);
        options
    }
}

fn table_options() -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_format_version(FORMAT_VERSION);
    table.set_whole_key_filtering(true);
    table
}

/// Returns options that stop RocksDB from writing a LOG file to the directory.
pub(crate) fn options_without_log_file() -> Options {
    let mut options = Options::default();
    options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Warn, |level, text| match level {
        LogLevel::Error | LogLevel::Fatal => tracing::warn!(text = text.trim(), "rocksdb"),
        _ => tracing::debug!(text = text.trim(), "rocksdb"),
    }));
    options
}
