//! Lists a database's files and column families, and opens it read-only.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use rocksdb::{BlockBasedOptions, Cache, ColumnFamilyDescriptor, DB, DBRecoveryMode, Options};

use super::{families::Family, open_error, options_file::OptionsFile};
use crate::{Error, options::options_without_log_file};

/// Size of the block cache for a full read. It holds the indexes too, so their size does not affect memory use.
const SCAN_CACHE_BYTES: usize = 8 << 20;
const SCAN_MAX_OPEN_FILES: i32 = 256;

pub(super) struct Directory {
    pub(super) path: PathBuf,
    pub(super) files: Files,
    pub(super) wal_dir: Option<String>,
    /// All column families in order of creation, so `default` is the first.
    pub(super) families: Vec<Family>,
}

/// A summary of the names in a directory.
#[derive(Default)]
pub(super) struct Files {
    /// Whether there is a file that RocksDB creates when it opens a database for writing, and leaves out of checkpoints.
    pub(super) was_opened: bool,
    pub(super) has_wal: bool,
    /// The highest number of an SST file.
    pub(super) newest_table: Option<u64>,
    /// The `OPTIONS` file with the highest number, and that number.
    pub(super) newest_options: Option<(u64, PathBuf)>,
}

/// An open database.
pub(super) struct Opened {
    pub(super) database: DB,
    /// The damage at which the replay of the write-ahead log stopped, if any.
    pub(super) wal_damage: Option<rocksdb::Error>,
}

impl Directory {
    pub(super) fn read(path: &Path) -> Result<Self, Error> {
        let failed = |source: io::Error| open_error(path, source);
        // Check first, because RocksDB would create a missing directory before failing.
        let files = Files::list(path).map_err(failed)?;
        if !path.join("CURRENT").try_exists().map_err(failed)? {
            return Err(failed(io::Error::other("there is no CURRENT file, so this is not a RocksDB directory")));
        }
        let OptionsFile { wal_dir, families: mut settings } = match &files.newest_options {
            Some((_, file)) => OptionsFile::parse(&String::from_utf8_lossy(&fs::read(file).map_err(failed)?)),
            None => OptionsFile::default(),
        };
        let names = DB::list_cf(&Options::default(), path).map_err(|source| open_error(path, source))?;
        let families = names
            .into_iter()
            .map(|name| Family { settings: settings.remove(&name).unwrap_or_default(), name })
            .collect();
        Ok(Self { path: path.to_owned(), files, wal_dir, families })
    }

    pub(super) fn family(&self, name: &str) -> Result<&Family, Error> {
        self.families.iter().find(|family| family.name == name).ok_or_else(|| Error::UnknownFamily {
            dir: self.path.clone(),
            family: name.to_owned(),
            families: self.families.iter().map(|family| family.name.clone()).collect(),
        })
    }

    /// Returns the family `name`. Without a name, returns the only family that has records, or `default` if none has
    /// any. `database` must have all families open.
    pub(super) fn choose(&self, database: &DB, name: Option<&str>) -> Result<&Family, Error> {
        if let Some(name) = name {
            return self.family(name);
        }
        let candidates: Vec<_> = self.families.iter().filter(|family| family.has_records(database)).collect();
        match candidates[..] {
            [] => self.family(rocksdb::DEFAULT_COLUMN_FAMILY_NAME),
            [only] => Ok(only),
            _ => Err(Error::AmbiguousFamily {
                dir: self.path.clone(),
                families: candidates.iter().map(|family| family.name.clone()).collect(),
            }),
        }
    }

    /// Opens all column families for sequential reads, with bounded use of memory and file descriptors.
    pub(super) fn open_all(&self) -> Result<Opened, Error> {
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&Cache::new_lru_cache(SCAN_CACHE_BYTES));
        table.set_cache_index_and_filter_blocks(true);
        self.open(None, |options| {
            options.set_max_open_files(SCAN_MAX_OPEN_FILES);
            options.set_block_based_table_factory(&table);
        })
    }

    /// Opens the family `only`, or all families. `configure` adjusts the options of the database and of each family.
    pub(super) fn open(&self, only: Option<&str>, configure: impl Fn(&mut Options)) -> Result<Opened, Error> {
        let open = |recovery: DBRecoveryMode| -> Result<DB, rocksdb::Error> {
            let mut descriptors = Vec::new();
            for family in &self.families {
                // RocksDB requires the default family.
                if family.name == rocksdb::DEFAULT_COLUMN_FAMILY_NAME || only.is_none_or(|name| name == family.name) {
                    let mut options = family.options()?;
                    configure(&mut options);
                    descriptors.push(ColumnFamilyDescriptor::new(family.name.as_str(), options));
                }
            }
            let mut options = options_without_log_file();
            configure(&mut options);
            options.set_wal_recovery_mode(recovery);
            DB::open_cf_descriptors_read_only(&options, &self.path, descriptors, false)
        };
        match open(DBRecoveryMode::AbsoluteConsistency) {
            Ok(database) => Ok(Opened { database, wal_damage: None }),
            // This mode differs only in that it silently stops at damage in the write-ahead log.
            Err(damage) => match open(DBRecoveryMode::PointInTime) {
                Ok(database) => Ok(Opened { database, wal_damage: Some(damage) }),
                Err(source) => Err(open_error(&self.path, source)),
            },
        }
    }

    pub(super) fn unsupported(&self, reason: String) -> Error {
        Error::Unsupported { dir: self.path.clone(), reason }
    }
}

impl Files {
    fn list(dir: &Path) -> io::Result<Self> {
        let mut files = Self::default();
        for entry in fs::read_dir(dir)? {
            let name = entry?.file_name();
            let Some(name) = name.to_str() else { continue };
            files.was_opened |= matches!(name, "LOCK" | "IDENTITY");
            files.has_wal |= file_number(name, ".log").is_some();
            files.newest_table = files.newest_table.max(file_number(name, ".sst"));
            if let Some(number) = name.strip_prefix("OPTIONS-").and_then(|number| number.parse::<u64>().ok()) {
                files.newest_options = files.newest_options.take().max(Some((number, dir.join(name))));
            }
        }
        Ok(files)
    }
}

/// Returns the number in a name such as `000012.sst`.
pub(super) fn file_number(name: &str, suffix: &str) -> Option<u64> {
    name.trim_start_matches('/').strip_suffix(suffix)?.parse().ok()
}
