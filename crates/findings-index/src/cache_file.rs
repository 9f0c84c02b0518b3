//! Reads, writes and expires the files of the clients' caches: a magic number, a checksum and a body.

use std::{
    fs,
    io::{self, Write as _},
    path::Path,
    time::Duration,
};

use tempfile::NamedTempFile;
use xxhash_rust::xxh3::xxh3_64;

const MAX_AGE: Duration = Duration::from_hours(30 * 24);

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

/// Returns the time since a file was written.
pub(crate) fn age(path: &Path) -> Option<Duration> {
    fs::metadata(path).ok()?.modified().ok()?.elapsed().ok()
}

/// Deletes the files in `dir` that are older than 30 days, including those of other clusters and tenants.
pub(crate) fn remove_expired(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)?.flatten() {
        if age(&entry.path()).is_some_and(|age| age > MAX_AGE) {
            _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}
