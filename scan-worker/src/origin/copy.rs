//! Private copies of files that have changed since they were listed. A copy cannot change while it is scanned, so its
//! hash and its matches describe the same content.

use std::{
    fs::File,
    io::{self, Read as _, Write as _},
};

use corpus::{FileEntry, Source};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tracing::debug;

use super::{Bucket, Origin, bucket::CONCURRENT_FETCHES, memfd};

/// A description of a private copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copied {
    pub size: u64,
    /// Whether the listed file was modified in place. Otherwise another file or object has taken its key.
    pub is_same_file: bool,
}

impl Origin {
    /// Copies the current content of `files`. Blocks. The result is `None` for a file that no longer exists, is larger
    /// than `max_bytes` or cannot be copied.
    pub fn copy_current(&self, files: &[&FileEntry], max_bytes: u64) -> Vec<Option<(File, Copied)>> {
        let copies: Vec<_> = match self {
            Self::Directory(source) => files.iter().map(|entry| copy_file(source, entry, max_bytes)).collect(),
            Self::Bucket(bucket) => {
                let copies = stream::iter(files).map(|entry| copy_object(bucket, entry, max_bytes));
                bucket.runtime.block_on(copies.buffered(CONCURRENT_FETCHES).collect())
            }
            Self::Uploaded(_) => files.iter().map(|_| Err(io::ErrorKind::NotFound.into())).collect(),
        };
        copies.into_iter().map(|copy| copy.inspect_err(|error| debug!(%error, "failed to copy a file")).ok()).collect()
    }
}

fn copy_file(source: &Source, entry: &FileEntry, max_bytes: u64) -> io::Result<(File, Copied)> {
    let (file, is_same_file) = source.open_current(entry).ok_or(io::ErrorKind::NotFound)?;
    let size = file.metadata()?.len();
    let mut copy = create(size, max_bytes)?;
    // The file may still grow or shrink.
    let size = io::copy(&mut file.take(size), &mut copy)?;
    memfd::seal(&copy);
    Ok((copy, Copied { size, is_same_file }))
}

async fn copy_object(bucket: &Bucket, entry: &FileEntry, max_bytes: u64) -> io::Result<(File, Copied)> {
    let key = std::str::from_utf8(&entry.key).map_err(io::Error::other)?;
    let (size, mut content) = bucket.store.read_current(key).await.map_err(io::Error::other)?;
    let (mut copy, mut remaining) = (create(size, max_bytes)?, size);
    while let Some(chunk) = content.try_next().await.map_err(io::Error::other)? {
        remaining = remaining.checked_sub(chunk.len() as u64).ok_or(io::ErrorKind::FileTooLarge)?;
        copy.write_all(&chunk)?;
    }
    memfd::seal(&copy);
    Ok((copy, Copied { size: size - remaining, is_same_file: false }))
}

fn create(size: u64, max_bytes: u64) -> io::Result<File> {
    if size > max_bytes { Err(io::ErrorKind::FileTooLarge.into()) } else { memfd::create(size) }
}
