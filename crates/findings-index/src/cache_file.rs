//! Reads, writes and prunes the files of the clients' caches: a magic number, a checksum and a body.

use std::{
    fs,
    io::{self, Write as _},
    path::Path,
    time::{Duration, SystemTime},
};

use tempfile::NamedTempFile;
use xxhash_rust::xxh3::xxh3_64;

const MAX_AGE: Duration = Duration::from_hours(30 * 24);
/// Length of the magic number and the checksum.
pub(crate) const HEADER_BYTES: u64 = 16;
const BLOCK_BYTES: u64 = 4 << 10;

/// Returns the body of a file's content, or `None` if it is damaged or in another format.
pub(crate) fn body<'a>(content: &'a [u8], magic: &[u8; 8]) -> Option<&'a [u8]> {
    let (checksum, body) = content.strip_prefix(magic)?.split_first_chunk()?;
    (u64::from_le_bytes(*checksum) == xxh3_64(body)).then_some(body)
}

/// Atomically replaces the file `path` in `dir` with one that only this user can read.
pub(crate) fn write(dir: &Path, path: &Path, magic: &[u8; 8], body: &[u8]) -> io::Result<()> {
    let mut file = NamedTempFile::new_in(dir)?;
    file.write_all(&[&magic[..], &xxh3_64(body).to_le_bytes(), body].concat())?;
    file.persist(path)?;
    Ok(())
}

/// Returns the disk space that a file of this length usually takes.
pub(crate) fn disk_bytes(length: u64) -> u64 {
    length.next_multiple_of(BLOCK_BYTES)
}

/// Deletes the files in `dir` that are older than 30 days, and the oldest ones beyond `max_bytes`, including those of
/// other clusters and tenants. Returns the disk space of the remaining files.
pub(crate) fn prune(dir: &Path, max_bytes: u64) -> io::Result<u64> {
    let (mut files, mut used, now) = (Vec::new(), 0, SystemTime::now());
    for entry in fs::read_dir(dir)?.flatten() {
        let Ok(metadata) = entry.metadata() else { continue };
        let age = now.duration_since(metadata.modified()?).unwrap_or_default();
        files.push((age, disk_bytes(metadata.len()), entry.file_name()));
    }
    files.sort_unstable();
    for (age, bytes, name) in files {
        if age > MAX_AGE || bytes > max_bytes - used {
            _ = fs::remove_file(dir.join(name));
        } else {
            used += bytes;
        }
    }
    Ok(used)
}
