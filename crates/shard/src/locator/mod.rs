//! Locators: hash tables of record positions, which reduce a lookup to one table probe and one read.
//!
//! A RocksDB lookup checks a filter, searches the block index and then searches a block. That costs about 10 cache
//! misses, or 3.7 µs with 10 million keys in memory. A locator needs 1 or 2 misses. A read through a locator can also
//! report that it would block on the disk, whereas a read of mapped memory simply blocks.
//!
//! ```text
//! 000008.sst ──build──► 000008.locator ──load──► Locator ──► slot (offset, length, 16 bits of the hash) ──pread──► key, value
//! ```
//!
//! Each record file has its own table, so building needs memory for only one file's keys. Records are stored only once,
//! in RocksDB's files, so a shard with missing or mismatched tables can still be read through RocksDB.

mod build;
mod check;
mod record;

use std::{
    fs::File,
    io::{self, IoSliceMut, Read as _},
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, ReadWriteFlags};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

pub(crate) use build::build;
pub use check::LocatorChecker;

/// File extension of a locator table, which is stored next to its SST file.
pub(crate) const EXTENSION: &str = "locator";
/// Magic bytes at the start of a table. The last digit is the format version.
const MAGIC: [u8; 8] = *b"DRAGLOC1";
/// Maximum size in bytes of a record that is read into a stack buffer.
const MAX_STACK_RECORD_BYTES: usize = 1024;

/// The hash tables that map a shard's keys to record positions. There is one table per SST file, in key order.
pub(crate) struct Locator(Vec<Table>);

struct Table {
    path: PathBuf,
    records: File,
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
        supports_nowait.then_some(Self(tables))
    }

    /// Returns the heap memory used, in bytes.
    pub(crate) fn memory(&self) -> u64 {
        self.0.iter().map(|table| (table.slots.len() * size_of::<Slot>()) as u64).sum()
    }

    /// Looks up `key` and calls `read` with its value, if any.
    pub(crate) fn get<R>(
        &self,
        key: &[u8],
        may_block: bool,
        read: impl FnOnce(Option<&[u8]>) -> R,
    ) -> Result<R, LookupError> {
        match self.table_for(key) {
            Some(table) => table.get(key, xxh3_64(key), may_block, read),
            None => Ok(read(None)),
        }
    }

    /// Prefetches the hash table slots of `keys` into the CPU cache, so that the memory accesses run in parallel.
    pub(crate) fn prefetch(&self, keys: &[&[u8]]) {
        for key in keys {
            if let Some(table) = self.table_for(key) {
                std::hint::black_box(table.slots[table.home_slot(xxh3_64(key))].0);
            }
        }
    }

    fn table_for(&self, key: &[u8]) -> Option<&Table> {
        let after = self.0.partition_point(|table| table.smallest_key.as_slice() <= key);
        after.checked_sub(1).map(|index| &self.0[index])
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

    fn get<R>(
        &self,
        key: &[u8],
        hash: u64,
        may_block: bool,
        read: impl FnOnce(Option<&[u8]>) -> R,
    ) -> Result<R, LookupError> {
        let mut index = self.home_slot(hash);
        // The loop terminates because 25% of the slots are empty.
        loop {
            let slot = self.slots[index];
            if slot.is_empty() {
                return Ok(read(None));
            }
            if slot.matches_hash(hash) {
                let mut stack_buffer = [0; MAX_STACK_RECORD_BYTES];
                let mut heap_buffer = Vec::new();
                let record = match slot.length() {
                    Some(length) if length <= MAX_STACK_RECORD_BYTES => {
                        self.read_exact_at(&mut stack_buffer[..length], slot.offset(), may_block)?;
                        &stack_buffer[..length]
                    }
                    None if !may_block => return Err(LookupError::WouldBlock),
                    length => {
                        heap_buffer.resize(length.map_or_else(|| self.read_length(slot), Ok)?, 0);
                        self.read_exact_at(&mut heap_buffer, slot.offset(), may_block)?;
                        &heap_buffer[..]
                    }
                };
                let parts = record::parse(record).ok_or_else(|| self.read_error(corrupt_record(slot.offset())))?;
                if record[parts.key] == *key {
                    return Ok(read(Some(&record[parts.value])));
                }
            }
            index = if index + 1 == self.slots.len() { 0 } else { index + 1 };
        }
    }

    /// Reads a record's length from its header. This is needed if the length is too large to store in the slot.
    fn read_length(&self, slot: Slot) -> Result<usize, LookupError> {
        let mut head = [0; record::MAX_HEADER_BYTES];
        self.read_exact_at(&mut head, slot.offset(), true)?;
        record::parse_header(&head)
            .map(|head| head.record_bytes())
            .ok_or_else(|| self.read_error(corrupt_record(slot.offset())))
    }

    fn read_exact_at(&self, mut buffer: &mut [u8], mut offset: u64, may_block: bool) -> Result<(), LookupError> {
        if may_block {
            return self.records.read_exact_at(buffer, offset).map_err(|source| self.read_error(source));
        }
        while !buffer.is_empty() {
            let parts = &mut [IoSliceMut::new(buffer)];
            match rustix::io::preadv2(&self.records, parts, offset, ReadWriteFlags::NOWAIT) {
                Ok(0) => return Err(self.read_error(io::ErrorKind::UnexpectedEof.into())),
                Ok(read) => {
                    buffer = &mut buffer[read..];
                    offset += read as u64;
                }
                Err(Errno::AGAIN) => return Err(LookupError::WouldBlock),
                Err(Errno::INTR) => {}
                Err(error) => return Err(self.read_error(error.into())),
            }
        }
        Ok(())
    }

    fn read_error(&self, source: io::Error) -> LookupError {
        LookupError::Read { file: self.path.clone(), source }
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

fn corrupt_record(offset: u64) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("no valid record at byte {offset}"))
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
        read.extend(
            buffer[..step]
                .chunks_exact(8)
                .map(|slot| Slot(u64::from_le_bytes(slot.try_into().expect("chunks are 8 bytes")))),
        );
        remaining -= step as u64;
    }
    if hash.digest() != checksum {
        return Err(invalid("locator checksum mismatch"));
    }
    Ok(Table { path: file.path.to_owned(), records: open_for_lookups(file.path)?, smallest_key, slots: read })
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
