//! Verifies a local shard against its manifest: file names, sizes, chunk digests and then every record.

use std::{
    collections::BTreeSet,
    fs, io,
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use shard::{OpenOptions, ReadMode, Shard};
use types::Digest;

use crate::{
    ContentDigest, Manifest, SlotHasher, SlotRange,
    hash::{FileHasher, read_chunks},
    manifest::{CHUNK_BYTES, FileEntry, ShardEntry},
};

/// Maximum number of records to verify between progress callbacks. Together with the byte limit below, this keeps the
/// callbacks about 0.1 ms of CPU time apart.
const RECORDS_PER_STEP: u64 = 256;
const BYTES_PER_STEP: u64 = 128 << 10;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("{} is missing", file.display())]
    Missing { file: PathBuf },
    /// The directory has a file that the manifest does not list. This is an error because RocksDB might read the file:
    /// a write-ahead log, for example, would add records.
    #[error("{} does not belong to the version", file.display())]
    Unexpected { file: PathBuf },
    #[error("{} has {found} bytes instead of {expected}", file.display())]
    Size { file: PathBuf, found: u64, expected: u64 },
    #[error("{} has a SHA-256 mismatch in the {length} bytes at offset {offset}", file.display())]
    ChunkDigest { file: PathBuf, offset: u64, length: u64 },
    /// All chunks match but the file's digest does not, so the manifest is inconsistent.
    #[error("{} has SHA-256 {found}, but the manifest lists {expected}", file.display())]
    FileDigest { file: PathBuf, found: Digest, expected: Digest },
    #[error("failed to read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Shard(#[from] shard::Error),
    #[error("{} does not match the manifest: {what} is {found}, expected {expected}", dir.display())]
    Content { dir: PathBuf, what: &'static str, found: String, expected: String },
    #[error(
        "{} contains key {} with hash slot {slot}, outside its slots {} to {}",
        dir.display(), key.escape_ascii(), slots.first, slots.last
    )]
    Slot { dir: PathBuf, key: Vec<u8>, slot: u16, slots: SlotRange },
    #[error("verification was cancelled")]
    Cancelled,
}

/// A progress callback that receives the number of bytes checked. It returns `Break` to cancel.
pub type OnProgress<'a> = &'a mut dyn FnMut(u64) -> ControlFlow<()>;

/// Fully verifies a shard's directory: first [`files`], then [`content`].
pub fn shard(dir: &Path, manifest: &Manifest, shard: &ShardEntry, on_progress: OnProgress<'_>) -> Result<(), Error> {
    files(dir, shard, on_progress)?;
    content(dir, &manifest.key_prefix, shard, on_progress)
}

/// Checks that the directory holds exactly the shard's files, and that every chunk matches its digest.
///
/// Reads all data once, at about 1 GB/s per core with hardware SHA-256.
pub fn files(dir: &Path, shard: &ShardEntry, on_progress: OnProgress<'_>) -> Result<(), Error> {
    sizes(dir, shard)?;
    shard.files.iter().try_for_each(|file| check_file(&dir.join(&file.name), file, on_progress))
}

/// Checks that the directory holds exactly the shard's files, with the right sizes. Does not read them.
pub fn sizes(dir: &Path, shard: &ShardEntry) -> Result<(), Error> {
    let unreadable = |source| Error::Read { path: dir.to_owned(), source };
    let expected: BTreeSet<_> = shard.files.iter().map(|file| file.name.as_str()).collect();
    for file in &shard.files {
        let path = dir.join(&file.name);
        match fs::symlink_metadata(&path) {
            Ok(metadata) if !metadata.is_file() => return Err(Error::Unexpected { file: path }),
            Ok(metadata) if metadata.len() != file.size => {
                return Err(Error::Size { file: path, found: metadata.len(), expected: file.size });
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(Error::Missing { file: path }),
            Err(source) => return Err(Error::Read { path, source }),
        }
    }
    for entry in fs::read_dir(dir).map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name();
        if !name.to_str().is_some_and(|name| expected.contains(name)) {
            return Err(Error::Unexpected { file: dir.join(name) });
        }
    }
    Ok(())
}

fn check_file(path: &Path, expected: &FileEntry, on_progress: OnProgress<'_>) -> Result<(), Error> {
    let mut hasher = FileHasher::default();
    let mut mismatch = None;
    let mut offset = 0;
    let mut cancelled = false;
    let read = read_chunks(path, |chunk| {
        let index = usize::try_from(offset / CHUNK_BYTES).unwrap_or(usize::MAX);
        let length = chunk.len() as u64;
        if Some(&hasher.add(chunk)) != expected.chunks.get(index) {
            mismatch = Some(Error::ChunkDigest { file: path.to_owned(), offset, length });
            return Err(io::Error::other("stop"));
        }
        offset += length;
        cancelled = on_progress(length).is_break();
        if cancelled { Err(io::Error::other("stop")) } else { Ok(()) }
    });
    if let Some(mismatch) = mismatch {
        return Err(mismatch);
    }
    if cancelled {
        return Err(Error::Cancelled);
    }
    read.map_err(|source| Error::Read { path: path.to_owned(), source })?;
    let found = hasher.finish(String::new());
    match found.sha256 == expected.sha256 {
        true => Ok(()),
        false => Err(Error::FileDigest { file: path.to_owned(), found: found.sha256, expected: expected.sha256 }),
    }
}

/// Reads every record with RocksDB checksums enabled. Checks the record count, total size, content digest and hash
/// slots against the manifest.
///
/// If the shard has locators (hash tables of record positions), also checks that they find every record.
pub fn content(dir: &Path, key_prefix: &str, shard: &ShardEntry, on_progress: OnProgress<'_>) -> Result<(), Error> {
    // A small private cache is enough, because each record is read once.
    let read_mode = ReadMode::Cached(shard::BlockCache::new(8 << 20));
    let options = OpenOptions { read_mode, verify_checksums: true, ..OpenOptions::default() };
    let opened = Shard::open(dir, &options)?;
    let mut slots = SlotHasher::new(key_prefix);
    let (mut keys, mut bytes, mut reported) = (0_u64, 0_u64, 0_u64);
    let mut digest = ContentDigest::default();
    let (mut misplaced, mut locator_error) = (None, None);
    let mut located = opened.locator_checker();
    let scanned = opened.scan_checked(|key, value| {
        let slot = slots.slot(key);
        if !shard.slots.contains(slot) {
            misplaced = Some((key.to_vec(), slot));
            return ControlFlow::Break(());
        }
        if let Err(error) = located.check(key, Some(value)) {
            locator_error = Some(error);
            return ControlFlow::Break(());
        }
        digest.add(key, value);
        keys += 1;
        bytes += (key.len() + value.len()) as u64;
        let step = bytes - reported;
        if keys.is_multiple_of(RECORDS_PER_STEP) || step >= BYTES_PER_STEP {
            reported = bytes;
            return on_progress(step);
        }
        ControlFlow::Continue(())
    })?;
    if let Some((key, slot)) = misplaced {
        return Err(Error::Slot { dir: dir.to_owned(), key, slot, slots: shard.slots });
    }
    if let Some(locator_error) = locator_error {
        return Err(locator_error.into());
    }
    if scanned.is_break() {
        return Err(Error::Cancelled);
    }
    located.finish()?;
    check_equal(dir, "the number of keys", keys, shard.keys)?;
    check_equal(dir, "the size of the records", bytes, shard.bytes)?;
    check_equal(dir, "the content digest", digest, shard.content_digest)
}

fn check_equal<T: PartialEq + ToString>(dir: &Path, what: &'static str, found: T, expected: T) -> Result<(), Error> {
    if found == expected {
        return Ok(());
    }
    let dir = dir.to_owned();
    Err(Error::Content { dir, what, found: found.to_string(), expected: expected.to_string() })
}
