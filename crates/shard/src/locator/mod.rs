//! Locators: hash tables of record positions, which reduce a lookup to one table probe and one read.
//!
//! A RocksDB lookup checks a filter, searches the block index and then searches a block. That costs about 10 cache
//! misses, or 3.7 µs with 10 million keys in memory. A locator needs 1 or 2 misses. While all records are resident, they
//! are copied from mapped memory. Otherwise they are read with a system call, which can report that it would block.
//!
//! ```text
//! 000008.sst ──build──► 000008.locator ──load──► Locator ──► slot (offset, length, 16 bits of the hash) ──read──► key, value
//! ```
//!
//! Each record file has its own table, so building needs memory for only one file's keys. Records are stored only once,
//! in RocksDB's files, so a shard with missing or mismatched tables can still be read through RocksDB.

mod build;
mod check;
mod lookup;
mod record;

use std::{
    fs::File,
    io::{self, IoSliceMut, Read as _},
    ops::{ControlFlow, Range},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, ReadWriteFlags};
use xxhash_rust::xxh3::Xxh3;

use crate::mapped::{Mapping, eviction};

pub(crate) use build::build;
pub use check::LocatorChecker;
pub(crate) use lookup::Lookup;

/// File extension of a locator table, which is stored next to its SST file.
pub(crate) const EXTENSION: &str = "locator";
/// Magic bytes at the start of a table. The last digit is the format version.
const MAGIC: [u8; 8] = *b"DRAGLOC1";

/// The hash tables that map a shard's keys to record positions. There is one table per SST file, in key order.
pub(crate) struct Locator {
    tables: Vec<Table>,
    /// The period in which every page of the records is mapped, or 0.
    mapped_at: AtomicU64,
}

struct Table {
    path: PathBuf,
    records: File,
    /// A mapping of `records`, or `None` if the file cannot be mapped.
    mapping: Option<Mapping>,
    smallest_key: Vec<u8>,
    slots: Vec<Slot>,
}

/// A hash table entry: the record's file offset (32 bits), the record's length (16 bits), and 16 bits of the key's
/// hash.
///
/// A length of [`Slot::LONG`] means that the real length must be read from the record. The value 0 marks an empty slot,
/// because no record has length 0.
#[derive(Clone, Copy)]
struct Slot(u64);

/// A record (SST) file, as reported by RocksDB.
pub(crate) struct RecordFile<'a> {
    pub(crate) path: &'a Path,
    pub(crate) bytes: u64,
    pub(crate) keys: u64,
}

/// The reason that a lookup failed.
pub(crate) enum LookupError {
    /// A non-blocking lookup could not complete. The record is either not in memory or too large to copy quickly.
    WouldBlock,
    Read {
        file: PathBuf,
        source: io::Error,
    },
}

impl Locator {
    /// Loads the locator tables of all `files`, reading about 11 bytes per key.
    ///
    /// Returns `None` if a table is missing or does not match its SST file. Also returns `None` if the file system
    /// lacks non-blocking reads. Lookups must then use RocksDB.
    pub(crate) fn load(files: &[RecordFile<'_>]) -> Option<Self> {
        let mut tables: Vec<_> = files.iter().map(load_table).collect::<Option<_>>()?;
        tables.sort_by(|a, b| a.smallest_key.cmp(&b.smallest_key));
        let supports_nowait = tables.first().is_none_or(|table| supports_nonblocking_reads(&table.records));
        supports_nowait.then_some(Self { tables, mapped_at: AtomicU64::new(0) })
    }

    /// Returns the heap memory used, in bytes.
    pub(crate) fn memory(&self) -> u64 {
        self.tables.iter().map(|table| (table.slots.len() * size_of::<Slot>()) as u64).sum()
    }

    /// Maps every page of the records. Returns `true` if all of them were mapped already, in which case lookups use the
    /// mappings from now until a page is evicted.
    pub(crate) fn map_records(&self, mut throttle: impl FnMut() -> ControlFlow<()>) -> bool {
        let Some(stamp) = eviction::stamp() else { return false };
        let populate = |table: &Table| table.mapping.as_ref().is_some_and(|mapping| mapping.populate(&mut throttle));
        let is_mapped = self.tables.iter().all(populate)
            && eviction::stamp() == Some(stamp)
            && eviction::covers(stamp, self.mappings().map(|mapping| mapping.len() as u64).sum());
        self.mapped_at.store(if is_mapped { stamp } else { 0 }, Ordering::Relaxed);
        is_mapped
    }

    pub(crate) fn unmap_records(&self) {
        self.mapped_at.store(0, Ordering::Relaxed);
        self.mappings().for_each(Mapping::release);
    }

    /// Returns whether every page of the records is mapped, so that reading one cannot block.
    #[inline]
    pub(crate) fn has_mapped_records(&self) -> bool {
        let mapped_at = self.mapped_at.load(Ordering::Relaxed);
        mapped_at != 0 && eviction::recent_stamp() == Some(mapped_at)
    }

    fn mappings(&self) -> impl Iterator<Item = &Mapping> {
        self.tables.iter().filter_map(|table| table.mapping.as_ref())
    }

    fn table_for(&self, key: &[u8]) -> Option<&Table> {
        let after = self.tables.partition_point(|table| table.smallest_key.as_slice() <= key);
        after.checked_sub(1).map(|index| &self.tables[index])
    }
}

impl Table {
    fn entries(&self) -> u64 {
        self.slots.iter().filter(|slot| !slot.is_empty()).count() as u64
    }

    /// Returns the slot at which probing for `hash` starts.
    fn home_slot(&self, hash: u64) -> usize {
        home_slot(hash, self.slots.len())
    }
}

impl Slot {
    /// Marker for lengths that do not fit in 16 bits.
    const LONG: u16 = u16::MAX;
    const EMPTY: Self = Self(0);

    /// Creates a slot. Returns `None` if the offset is 4 GiB or more.
    fn new(hash: u64, range: Range<u64>) -> Option<Self> {
        let offset = u32::try_from(range.start).ok()?;
        let length = u16::try_from(range.end - range.start).unwrap_or(Self::LONG);
        Some(Self(u64::from(offset) << 32 | u64::from(length) << 16 | hash & 0xffff))
    }

    fn is_empty(self) -> bool {
        self.0 == 0
    }

    fn matches_hash(self, hash: u64) -> bool {
        (self.0 ^ hash) & 0xffff == 0
    }

    fn offset(self) -> u64 {
        self.0 >> 32
    }

    fn length(self) -> Option<usize> {
        let length = (self.0 >> 16 & 0xffff) as usize;
        (length != usize::from(Self::LONG)).then_some(length)
    }
}

/// Maps the high bits of `hash` to a slot index. The low bits serve as the key's fingerprint.
fn home_slot(hash: u64, slots: usize) -> usize {
    let scaled = (u128::from(hash) * slots as u128) >> 64;
    usize::try_from(scaled).expect("the index must be below the slot count")
}

/// Returns whether the file system supports non-blocking reads. If not, memory mapping is the better choice.
fn supports_nonblocking_reads(file: &File) -> bool {
    let mut byte = [0];
    let read = rustix::io::preadv2(file, &mut [IoSliceMut::new(&mut byte)], 0, ReadWriteFlags::NOWAIT);
    matches!(read, Ok(_) | Err(Errno::AGAIN | Errno::INTR))
}

/// The header of a locator file.
///
/// The fields are, in order: the magic bytes, the SST file's size and key count, the slot count, the XXH3 hash of the
/// slots, the length of the smallest key (2 bytes), and the smallest key. Numbers are little-endian.
struct Header {
    file_bytes: u64,
    keys: u64,
    slots: u64,
    checksum: u64,
    smallest_key: Vec<u8>,
}

impl Header {
    fn write(&self) -> Option<Vec<u8>> {
        let smallest_key = u16::try_from(self.smallest_key.len()).ok()?;
        let mut bytes = MAGIC.to_vec();
        for number in [self.file_bytes, self.keys, self.slots, self.checksum] {
            bytes.extend(number.to_le_bytes());
        }
        bytes.extend(smallest_key.to_le_bytes());
        bytes.extend(&self.smallest_key);
        Some(bytes)
    }

    fn read(from: &mut impl io::Read) -> io::Result<Self> {
        let mut magic = [0; MAGIC.len()];
        from.read_exact(&mut magic)?;
        if magic != MAGIC {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "unrecognized locator format"));
        }
        let mut number = || {
            let mut bytes = [0; 8];
            from.read_exact(&mut bytes).map(|()| u64::from_le_bytes(bytes))
        };
        let [file_bytes, keys, slots, checksum] = [number()?, number()?, number()?, number()?];
        let mut length = [0; 2];
        from.read_exact(&mut length)?;
        let mut smallest_key = vec![0; usize::from(u16::from_le_bytes(length))];
        from.read_exact(&mut smallest_key)?;
        Ok(Self { file_bytes, keys, slots, checksum, smallest_key })
    }
}

fn load_table(file: &RecordFile<'_>) -> Option<Table> {
    let path = file.path.with_extension(EXTENSION);
    let read = open_table(&path, file).and_then(|(table, header)| read_slots(table, header, file));
    // Probing stops at an empty slot, so there must be at least one.
    let read = read.and_then(|table| match table.entries() <= file.keys {
        true => Ok(table),
        false => Err(invalid("locator has more entries than records")),
    });
    read.inspect_err(|error| warn_unused(&path, error)).ok()
}

fn warn_unused(path: &Path, error: &io::Error) {
    if error.kind() != io::ErrorKind::NotFound {
        tracing::warn!(%error, file = %path.display(), "ignoring unusable locator; lookups will be slower");
    }
}

fn invalid(text: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Opens the table at `path`, validates its header and seeks to the first slot.
fn open_table(path: &Path, file: &RecordFile<'_>) -> io::Result<(File, Header)> {
    let mut table = File::open(path)?;
    let table_bytes = table.metadata()?.len();
    let header = Header::read(&mut io::BufReader::new(&table))?;
    if (header.file_bytes, header.keys) != (file.bytes, file.keys) {
        return Err(invalid("locator belongs to a different record file"));
    }
    let header_bytes = (MAGIC.len() + 4 * 8 + 2 + header.smallest_key.len()) as u64;
    let size_matches =
        header.slots.checked_mul(8).and_then(|bytes| bytes.checked_add(header_bytes)) == Some(table_bytes);
    if !size_matches || header.slots <= header.keys {
        return Err(invalid("locator size does not match its header"));
    }
    io::Seek::seek(&mut table, io::SeekFrom::Start(header_bytes))?;
    Ok((table, header))
}

fn read_slots(mut table: File, header: Header, file: &RecordFile<'_>) -> io::Result<Table> {
    let Header { slots, checksum, smallest_key, .. } = header;
    let mut read = Vec::with_capacity(usize::try_from(slots).map_err(io::Error::other)?);
    let mut hash = Xxh3::new();
    let mut buffer = vec![0; 1 << 20];
    let mut remaining = slots * 8;
    while remaining > 0 {
        let step = usize::try_from(remaining.min(buffer.len() as u64)).map_err(io::Error::other)?;
        table.read_exact(&mut buffer[..step])?;
        hash.update(&buffer[..step]);
        read.extend(buffer[..step].as_chunks().0.iter().map(|slot| Slot(u64::from_le_bytes(*slot))));
        remaining -= step as u64;
    }
    if hash.digest() != checksum {
        return Err(invalid("locator checksum mismatch"));
    }
    let records = open_for_lookups(file.path)?;
    let warn_unmapped = |error: &io::Error| {
        tracing::warn!(%error, file = %file.path.display(), "failed to map the records; lookups will be slower");
    };
    let mapping = Mapping::new(&records, file.bytes).inspect_err(warn_unmapped).ok();
    Ok(Table { path: file.path.to_owned(), records, mapping, smallest_key, slots: read })
}

/// Opens an SST file with `O_NOATIME`. Without that flag, the kernel would update the file's access time once a day.
/// The lookup that triggers the update would have to wait for the file system's journal.
fn open_for_lookups(path: &Path) -> io::Result<File> {
    match rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOATIME, Mode::empty()) {
        Ok(file) => Ok(file.into()),
        // Only the file's owner may use `O_NOATIME`.
        Err(Errno::PERM) => File::open(path),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use testkit::eventually;

    use crate::{InMemory, OpenOptions, Shard, WriteOptions, Writer};

    use super::*;

    #[test]
    fn eviction_ends_mapped_reads_until_the_records_are_mapped_again() {
        let (dir, options) = (tempfile::tempdir().unwrap(), WriteOptions::default());
        let mut writer = Writer::create(dir.path(), &options).unwrap();
        (0..10_000_u32).for_each(|key| writer.put(&key.to_be_bytes(), &[7; 1000]).unwrap());
        writer.finish().unwrap();
        let shard = Shard::open(dir.path(), &OpenOptions::default()).unwrap();
        let locator = shard.locator().unwrap();
        let read = || shard.get_in_memory(&5000_u32.to_be_bytes(), |value| value.map(<[u8]>::to_vec)).unwrap();
        // Code that runs for the first time maps pages too, so each attempt includes everything that is checked.
        eventually("only an eviction ends mapped reads", || {
            let was_mapped = (0..2).any(|_| locator.map_records(|| ControlFlow::Continue(())))
                && read() == InMemory::Done(Some(vec![7; 1000]))
                && eviction::stamp().is_some()
                && locator.has_mapped_records();
            locator.mappings().for_each(Mapping::evict);
            eviction::stamp().unwrap();
            assert!(!locator.has_mapped_records());
            was_mapped
        });
    }
}
