//! Private copies of files that have changed since they were listed. A copy cannot change while it is scanned, so its
//! hash and its matches describe the same content.

use std::{
    fs::File,
    io::{self, Read as _},
};

use corpus::{FileEntry, Source, heartbeat::BeatingReader};
use download::{Downloaded, memfd};
use futures::{StreamExt as _, stream};
use tracing::debug;
use types::ContentEncoding;

use super::{Bucket, Origin};
use crate::stall;

/// Number of changed objects that one scanner thread downloads at once.
const CONCURRENT_COPIES: usize = 32;

/// A description of a private copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copied {
    pub size: u64,
    /// Whether the listed file was modified in place. Otherwise another file or object has taken its key.
    pub is_same_file: bool,
    pub encoding: ContentEncoding,
}

impl Origin {
    /// Copies the current content of `files`. Blocks. The result is `None` for a file that no longer exists, is larger
    /// than `max_bytes` or cannot be copied.
    pub fn copy_current(&self, files: &[&FileEntry], max_bytes: u64) -> Vec<Option<(File, Copied)>> {
        let copies: Vec<_> = match self {
            Self::Directory(source) => files.iter().map(|entry| copy_file(source, entry, max_bytes)).collect(),
            Self::Bucket(bucket) => {
                let copies = stream::iter(files).map(|entry| copy_object(bucket, entry, max_bytes));
                let copies = stall::block_on(&bucket.runtime, copies.buffered(CONCURRENT_COPIES).collect::<Vec<_>>());
                copies.unwrap_or_else(|| files.iter().map(|_| Err(io::ErrorKind::Interrupted.into())).collect())
            }
            Self::Uploaded(_) => files.iter().map(|_| Err(io::ErrorKind::NotFound.into())).collect(),
        };
        copies.into_iter().map(|copy| copy.inspect_err(|error| debug!(%error, "failed to copy a file")).ok()).collect()
    }
}

fn copy_file(source: &Source, entry: &FileEntry, max_bytes: u64) -> io::Result<(File, Copied)> {
    let (file, is_same_file) = source.open_current(entry).ok_or(io::ErrorKind::NotFound)?;
    let size = file.metadata()?.len();
    if size > max_bytes {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut copy = memfd::create(size)?;
    // The file may still grow or shrink.
    let size = io::copy(&mut BeatingReader(file.take(size)), &mut copy)?;
    Ok((memfd::seal(copy), Copied { size, is_same_file, encoding: ContentEncoding::default() }))
}

async fn copy_object(bucket: &Bucket, entry: &FileEntry, max_bytes: u64) -> io::Result<(File, Copied)> {
    let key = std::str::from_utf8(&entry.key).map_err(io::Error::other)?;
    let downloaded = bucket.downloader.download_current(key, max_bytes, &bucket.usage).await;
    let Downloaded { file, size, version } = downloaded.map_err(|failure| io::Error::other(format!("{failure:?}")))?;
    Ok((file, Copied { size, is_same_file: false, encoding: version.encoding }))
}
