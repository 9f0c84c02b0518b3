//! A pack: an immutable set of cache entries in one file.
//!
//! ```text
//! magic | number of entries | records, sorted by key | values
//! record: key (32 bytes) | offset among the values | length | CRC-32 of key and value
//! ```
//!
//! Numbers are `u32`, little endian. The records are read on the first lookup. Values are read one at a time at first,
//! because an unchanged ruleset needs only a few of them. After `SINGLE_READS` reads, all values are read at once.

use std::{
    collections::BTreeMap,
    fs::File,
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::{
        OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::SystemTime,
};

use types::Digest;

const MAGIC: &[u8; 8] = b"dnrules1";
const HEADER_BYTES: usize = MAGIC.len() + 4;
const KEY_BYTES: usize = 32;
const RECORD_BYTES: usize = KEY_BYTES + 3 * 4;
/// Number of values that are read individually before the pack switches to reading all values at once.
const SINGLE_READS: usize = 16;

#[derive(Debug)]
pub(super) struct Pack {
    storage: Storage,
    records: OnceLock<Vec<Record>>,
    single_reads: AtomicUsize,
    values: OnceLock<Vec<u8>>,
}

#[derive(Debug)]
enum Storage {
    /// A pack on disk. The file is kept open, so it stays readable if another process replaces or deletes it.
    File {
        file: File,
        path: PathBuf,
        bytes: usize,
    },
    Memory(Vec<u8>),
}

#[derive(Debug)]
struct Record {
    key: Digest,
    value: Range<usize>,
    checksum: u32,
    is_used: AtomicBool,
    /// The cached value, if this entry was read individually. Bulk reads do not set this field.
    single: OnceLock<Option<Vec<u8>>>,
}

/// Serializes a pack. Entries that would exceed the format's limit of 4 GiB are left out.
pub(super) fn encode(entries: &BTreeMap<Digest, &[u8]>) -> Vec<u8> {
    let (mut records, mut count, mut offset) = (Vec::new(), 0_u32, 0_u32);
    for (key, value) in entries {
        let Some(end) = u32::try_from(value.len()).ok().and_then(|length| offset.checked_add(length)) else { break };
        records.extend(key.as_bytes());
        records.extend([offset, end - offset, checksum(key, value)].into_iter().flat_map(u32::to_le_bytes));
        (count, offset) = (count + 1, end);
    }
    let header = [&MAGIC[..], &count.to_le_bytes(), &records];
    header.into_iter().chain(entries.values().copied().take(count as usize)).collect::<Vec<_>>().concat()
}

fn checksum(key: &Digest, value: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key.as_bytes());
    hasher.update(value);
    hasher.finalize()
}

impl Pack {
    pub(super) fn from_file(file: File, path: PathBuf, bytes: usize) -> Self {
        Self::new(Storage::File { file, path, bytes })
    }

    pub(super) fn from_bytes(bytes: Vec<u8>) -> Self {
        Self::new(Storage::Memory(bytes))
    }

    fn new(storage: Storage) -> Self {
        Self { storage, records: OnceLock::new(), single_reads: AtomicUsize::new(0), values: OnceLock::new() }
    }

    /// Returns the value for `key` if it is present and intact, and marks the entry as used.
    pub(super) fn get(&self, key: &Digest) -> Option<&[u8]> {
        let records = self.records();
        // Comparing one integer per step is twice as fast as comparing keys.
        let prefix = |key: &Digest| key.as_bytes().first_chunk().map(|bytes| u64::from_be_bytes(*bytes));
        let first = records.partition_point(|record| prefix(&record.key) < prefix(key));
        let record = records.get(first).filter(|record| record.key == *key)?;
        let value = self.value(record).filter(|value| checksum(key, value) == record.checksum)?;
        record.is_used.store(true, Ordering::Relaxed);
        Some(value)
    }

    pub(super) fn used_entries(&self) -> impl Iterator<Item = (Digest, &[u8])> {
        self.used().filter_map(|record| Some((record.key, self.value(record)?)))
    }

    /// Returns this pack's path if the pack is no longer worth keeping.
    ///
    /// Each run copies the entries that it used to a new pack. Once at least 90% have been copied, as is typical after
    /// a ruleset is edited, the old pack is nearly redundant. A pack with no readable entries is also obsolete.
    pub(super) fn path_if_obsolete(&self) -> Option<&Path> {
        let Storage::File { path, .. } = &self.storage else { return None };
        (self.used().count() * 10 >= self.records().len() * 9).then_some(path)
    }

    /// Updates the cache file's modification time if this run used the file. Recently used files are searched first and
    /// evicted last.
    pub(super) fn touch_if_used(&self) {
        if let (Storage::File { file, .. }, Some(_)) = (&self.storage, self.used().next()) {
            // The directory may be read-only.
            let _ = file.set_modified(SystemTime::now());
        }
    }

    fn used(&self) -> impl Iterator<Item = &Record> {
        self.records.get().into_iter().flatten().filter(|record| record.is_used.load(Ordering::Relaxed))
    }

    fn records(&self) -> &[Record] {
        self.records.get_or_init(|| self.read_records().unwrap_or_default())
    }

    fn read_records(&self) -> Option<Vec<Record>> {
        let header = self.storage.read(0..HEADER_BYTES)?;
        let count = u32::from_le_bytes(header.strip_prefix(MAGIC)?.try_into().ok()?) as usize;
        let records = self.storage.read(HEADER_BYTES..HEADER_BYTES + count * RECORD_BYTES)?;
        let record = |bytes: &[u8]| {
            let (key, numbers) = bytes.split_first_chunk::<KEY_BYTES>()?;
            let [offset, length, checksum] = <[_; 3]>::try_from(numbers.as_chunks().0).ok()?.map(u32::from_le_bytes);
            let value = offset as usize..offset as usize + length as usize;
            Some(Record {
                key: Digest::from_bytes(*key),
                value,
                checksum,
                is_used: AtomicBool::new(false),
                single: OnceLock::new(),
            })
        };
        records.as_chunks::<RECORD_BYTES>().0.iter().map(|bytes| record(bytes)).collect()
    }

    fn value<'p>(&'p self, record: &'p Record) -> Option<&'p [u8]> {
        let start = HEADER_BYTES + self.records().len() * RECORD_BYTES;
        if record.single.get().is_some() || self.single_reads.fetch_add(1, Ordering::Relaxed) < SINGLE_READS {
            let read = || self.storage.read(start + record.value.start..start + record.value.end);
            return record.single.get_or_init(read).as_deref();
        }
        let values = match &self.storage {
            Storage::Memory(bytes) => &bytes[start..],
            Storage::File { bytes, .. } => {
                self.values.get_or_init(|| self.storage.read(start..*bytes).unwrap_or_default())
            }
        };
        values.get(record.value.clone())
    }
}

impl Storage {
    fn read(&self, range: Range<usize>) -> Option<Vec<u8>> {
        match self {
            Self::Memory(bytes) => bytes.get(range).map(<[u8]>::to_vec),
            Self::File { bytes, .. } if range.end > *bytes => None,
            Self::File { file, .. } => {
                let mut buffer = vec![0; range.len()];
                file.read_exact_at(&mut buffer, range.start as u64).ok().map(|()| buffer)
            }
        }
    }
}
