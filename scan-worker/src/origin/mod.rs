//! Access to a corpus's files, in a directory or a bucket.
//!
//! ```text
//! Origin::list ──FileEntry──► listing        Origin::opener ──File──► scanner
//!     directory: corpus::Source                  opened in place
//!     bucket: store::Store                       fetched into memory, or into an unlinked file when large
//! ```
//!
//! In both cases the scanner receives an open descriptor, and the content is the one that was listed. A file's etag is
//! checked before and after the scan, and an object is fetched with a conditional request on its etag.
//! [`Origin::copy_current`] reads files that fail these checks.

mod bucket;
mod bucket_order;
mod bucket_span;
mod copy;
mod memfd;
pub(crate) mod unmounted;
mod upload;

use std::{collections::BTreeMap, fs::File, path::PathBuf, sync::Mutex};

use corpus::{FileEntry, KeySpan, ListingSummary, Presence, Source, SpanListing};
use store::Store;
use tokio::task::spawn_blocking;
use types::Mount;

pub use bucket::Bucket;
pub use copy::Copied;
pub use corpus::OpenError;
pub use upload::{Upload, UploadedFile};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Directory(#[from] corpus::Error),
    #[error("failed to access the corpus's bucket")]
    Bucket(#[from] store::Error),
    #[error("the corpus is a directory, but this worker reads buckets only; use a URL such as s3://bucket/prefix")]
    BucketsOnly,
    #[error("a blocking task panicked or was cancelled")]
    Task(#[from] tokio::task::JoinError),
}

impl Error {
    /// Returns whether the URL is invalid, so that a retry cannot succeed.
    pub fn is_permanent(&self) -> bool {
        matches!(self, Self::Directory(corpus::Error::Url { .. }) | Self::Bucket(store::Error::Url { .. }))
    }
}

/// The location of a corpus's files. Cheap to clone; holds no open files.
#[derive(Clone, Debug)]
pub enum Origin {
    Directory(Source),
    Bucket(Bucket),
    /// A single uploaded file that belongs to no corpus.
    Uploaded(UploadedFile),
}

/// A function that opens the files passed to [`Origin::opener`]. The files must be requested in the order in which they
/// were passed.
pub type Opener<'o> = Box<dyn FnMut(&FileEntry) -> Result<File, OpenError> + 'o>;

/// Cache of open buckets by URL, so that jobs share connections.
#[derive(Debug)]
pub struct Buckets {
    stores: Mutex<BTreeMap<String, Store>>,
    /// Whether directory corpora are rejected.
    buckets_only: bool,
}

impl Buckets {
    pub fn new(buckets_only: bool) -> Self {
        Self { stores: Mutex::default(), buckets_only }
    }

    /// Closes a bucket's connections once the jobs that use the bucket have ended. The bucket is reopened on demand.
    pub fn release(&self, url: &str) {
        self.stores.lock().unwrap_or_else(std::sync::PoisonError::into_inner).remove(url);
    }

    /// Opens a corpus's directory or bucket. Blocks, and must be called within a Tokio runtime.
    ///
    /// A directory must resolve to a path within each `approved` location. Buckets are not checked here. They have no
    /// symlinks, so the leader's check of the URL is sufficient.
    pub fn open(&self, url: &str, approved: &[String]) -> Result<Origin, Error> {
        if !Bucket::is_url(url) {
            return if self.buckets_only {
                Err(Error::BucketsOnly)
            } else {
                Ok(Origin::Directory(Source::open_within(url, approved)?))
            };
        }
        let mut stores = self.stores.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let store = match stores.get(url) {
            Some(store) => store.clone(),
            None => {
                let store = Store::open(url)?;
                stores.insert(url.to_owned(), store.clone());
                store
            }
        };
        Ok(Origin::Bucket(Bucket::new(store)))
    }
}

/// A listing in progress. Iterating over it blocks.
pub enum Listing {
    Directory(corpus::Listing),
    Bucket(Box<bucket::Listing>),
    Empty,
}

impl Origin {
    /// Excludes Dragnet's own directories and object storage from listings.
    #[must_use]
    pub fn exclude(self, dirs: Vec<PathBuf>, storage_url: &str) -> Self {
        match self {
            Self::Directory(source) => Self::Directory(source.exclude_dirs(dirs)),
            Self::Bucket(bucket) => Self::Bucket(bucket.exclude(storage_url)),
            Self::Uploaded(upload) => Self::Uploaded(upload),
        }
    }

    pub fn list(&self) -> Listing {
        match self {
            Self::Directory(source) => Listing::Directory(source.list()),
            Self::Bucket(bucket) => Listing::Bucket(Box::new(bucket.list())),
            Self::Uploaded(_) => Listing::Empty,
        }
    }

    /// Returns whether files can be listed in key order without first listing the whole corpus.
    pub async fn is_sorted(&self) -> Result<bool, Error> {
        match self {
            Self::Bucket(bucket) => Ok(bucket.is_sorted().await?),
            Self::Directory(_) | Self::Uploaded(_) => Ok(true),
        }
    }

    /// Lists the first `limit` entries of `span`. See [`Source::list_span`].
    pub async fn list_span(&self, span: KeySpan, limit: usize, mounts: Vec<Mount>) -> Result<SpanListing, Error> {
        match self.clone() {
            Self::Directory(source) => Ok(spawn_blocking(move || source.list_span(&span, limit, &mounts)).await??),
            Self::Bucket(bucket) => Ok(Box::pin(bucket.list_span(&span, limit)).await?),
            Self::Uploaded(_) => Ok(SpanListing::default()),
        }
    }

    /// Returns what a listing would find at each key. See [`Source::look_up`].
    pub async fn look_up(&self, keys: Vec<Vec<u8>>, mounts: Vec<Mount>) -> Result<Vec<Presence>, Error> {
        match self.clone() {
            Self::Directory(source) => Ok(spawn_blocking(move || source.look_up(&keys, &mounts)).await??),
            Self::Bucket(bucket) => Ok(Box::pin(bucket.look_up(keys)).await?),
            Self::Uploaded(_) => Ok(vec![Presence::Absent; keys.len()]),
        }
    }

    /// Returns a function that opens `files` in order. For a bucket, this call blocks while the objects are fetched
    /// concurrently.
    pub fn opener<'o>(&'o self, files: Vec<&'o FileEntry>, max_bytes: u64) -> Opener<'o> {
        match self {
            Self::Directory(source) => {
                let mut opener = source.opener();
                Box::new(move |entry| opener.open_file(entry, max_bytes))
            }
            Self::Bucket(bucket) => {
                let mut fetched = bucket.fetch(files, max_bytes).into_iter();
                // A request out of order is a bug, so it must not become the file's outcome.
                let bug = || OpenError::Transient("a file was opened out of order".to_owned());
                Box::new(move |entry| match fetched.next() {
                    Some((key, file)) if key == entry.key => file,
                    _ => Err(bug()),
                })
            }
            Self::Uploaded(upload) => Box::new(|_| upload.open()),
        }
    }

    /// Whether the open file still has the content that was listed.
    pub fn is_unchanged(&self, entry: &FileEntry, file: &File) -> bool {
        match self {
            Self::Directory(source) => source.is_unchanged(entry, file),
            Self::Bucket(_) | Self::Uploaded(_) => true, // a private copy cannot change
        }
    }

    /// Returns the absolute path or URL, for display and for the external variable `filepath`.
    pub fn path_of(&self, entry: &FileEntry) -> Vec<u8> {
        match self {
            Self::Directory(source) => source.path_of(entry),
            Self::Bucket(bucket) => bucket.path_of(entry),
            Self::Uploaded(_) => entry.key.clone(),
        }
    }
}

impl Iterator for Listing {
    type Item = FileEntry;

    fn next(&mut self) -> Option<FileEntry> {
        match self {
            Self::Directory(listing) => listing.next(),
            Self::Bucket(listing) => listing.next(),
            Self::Empty => None,
        }
    }
}

impl Listing {
    /// Enables the detection of unmounted volumes; see [`corpus::Listing::track_mounts`]. Does nothing for a bucket.
    pub fn track_mounts(&mut self, recorded: Vec<Mount>) {
        if let Self::Directory(listing) = self {
            listing.track_mounts(recorded);
        }
    }

    /// Limits the number of entries per directory; see [`corpus::Listing::limit_directories`]. Buckets need no limit,
    /// because they are listed in pages of bounded size.
    pub fn limit_directories(&mut self, max_names: usize) {
        if let Self::Directory(listing) = self {
            listing.limit_directories(max_names);
        }
    }

    /// Returns whether the listing ended early at a directory with too many entries. See
    /// [`corpus::Listing::is_too_large`].
    pub fn is_too_large(&self) -> bool {
        matches!(self, Self::Directory(listing) if listing.is_too_large())
    }

    /// Returns the change time of the entry that was returned last. Objects in a bucket have no change time, and need
    /// none because their etag changes with their content.
    pub fn last_ctime(&self) -> Option<corpus::Ctime> {
        match self {
            Self::Directory(listing) => listing.last_ctime(),
            Self::Bucket(_) | Self::Empty => None,
        }
    }

    /// Finishes the listing. An error means that the listing was incomplete, so files that it did not return must not
    /// be treated as deleted.
    pub fn finish(self) -> Result<ListingSummary, Error> {
        match self {
            Self::Directory(listing) => Ok(listing.finish()?),
            Self::Bucket(listing) => Ok(listing.finish()?),
            Self::Empty => Ok(ListingSummary::default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_urls_are_never_treated_as_buckets() {
        for url in ["file:///x", "FILE:///x", " file:///x", "fi\tle:///x", "file:/x", "/x"] {
            assert!(matches!(Buckets::new(true).open(url, &[]), Err(Error::BucketsOnly)), "{url:?}");
        }
    }
}
