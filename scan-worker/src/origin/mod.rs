//! Access to a corpus's files, in a directory or a bucket.
//!
//! ```text
//! Origin::list ──FileEntry──► listing        Origin::opener ──File──► scanner
//!     directory: corpus::Source                  opened in place
//!     bucket: download::Downloader               fetched into memory, or into an unlinked file when large
//! ```
//!
//! In both cases the scanner receives an open descriptor, and the content is the one that was listed. A file's etag is
//! checked before and after the scan, and an object is fetched with a conditional request on its etag.
//! [`Origin::copy_current`] reads files that fail these checks.

mod bucket;
mod bucket_order;
mod bucket_span;
mod buckets;
mod container;
mod copy;
mod levels;
mod own_objects;
pub(crate) mod unmounted;
mod upload;

use std::{fs::File, path::PathBuf, sync::Arc};

use corpus::{FileEntry, KeySpan, ListingSummary, Presence, Source, SpanListing};
use download::Usage;
use scanner::driver::WatchedFile;
use types::{Exception, Mount, Timestamp};
use url::Url;

use crate::stall;

pub(crate) use bucket::CONCURRENT_HEADS;
pub use bucket::{Bucket, ObjectReads};
pub use buckets::Buckets;
pub(crate) use container::require_container;
pub use copy::Copied;
pub use corpus::OpenError;
pub use upload::{Upload, UploadedFile};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Directory(#[from] corpus::Error),
    #[error("failed to access the corpus's bucket")]
    Bucket(#[from] store::Error),
    #[error(transparent)]
    Denied(#[from] store::profiles::Denied),
    #[error("the corpus is a directory, but this worker reads buckets only; use a URL such as s3://bucket/prefix")]
    BucketsOnly,
    #[error("the job ended during the listing")]
    Ended,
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

/// A function that opens files. See [`Origin::opener`].
pub type Opener<'o> = Box<dyn FnMut(&FileEntry) -> Result<WatchedFile, OpenError> + 'o>;

/// Adds the metadata to a downloaded or uploaded file.
pub(crate) fn watch(file: File) -> Result<WatchedFile, OpenError> {
    WatchedFile::new(file).map_err(|_| OpenError::Outcome(Exception::Unreadable))
}

/// A listing in progress. Iterating over it blocks.
pub enum Listing {
    Directory(corpus::Listing),
    Bucket(Box<bucket::Listing>),
    Empty,
}

/// Returns the directory of a `file://` URL.
pub(crate) fn local_path(url: &str) -> Option<PathBuf> {
    Url::parse(url).ok().filter(|url| url.scheme() == "file")?.to_file_path().ok()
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

    /// Excludes the cluster's backups at the locations `urls` from listings.
    fn exclude_backups(self, urls: &[String]) -> Self {
        match self {
            Self::Directory(source) => {
                let dirs = urls.iter().filter_map(|url| local_path(url)).collect();
                Self::Directory(source.exclude_files(dirs, store::keys::is_backup_name))
            }
            Self::Bucket(bucket) => Self::Bucket(bucket.exclude_backups(urls)),
            Self::Uploaded(upload) => Self::Uploaded(upload),
        }
    }

    /// Makes the listings and look-ups of a bucket report change times, which reveal an upload with an equal ETag.
    pub(crate) fn track_uploads(&mut self, now: Timestamp) {
        if let Self::Bucket(bucket) = self {
            bucket.tracks_uploads_since = Some(now);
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
            Self::Directory(source) => Ok(stall::blocking(move || source.list_span(&span, limit, &mounts)).await??),
            Self::Bucket(bucket) => Ok(Box::pin(bucket.list_span(&span, limit)).await?),
            Self::Uploaded(_) => Ok(SpanListing::default()),
        }
    }

    /// Returns what a listing would find at each key. See [`Source::look_up`].
    pub async fn look_up(&self, keys: Vec<Vec<u8>>, mounts: Vec<Mount>) -> Result<Vec<Presence>, Error> {
        match self.clone() {
            Self::Directory(source) => Ok(stall::blocking(move || source.look_up(&keys, &mounts)).await??),
            Self::Bucket(bucket) => Ok(Box::pin(bucket.look_up(keys)).await?),
            Self::Uploaded(_) => Ok(vec![Presence::Absent; keys.len()]),
        }
    }

    /// Returns a function that opens files. For a bucket, it blocks while the object is downloaded, so scans use
    /// [`Bucket::download`] instead.
    pub fn opener(&self, max_bytes: u64) -> Opener<'_> {
        match self {
            Self::Directory(source) => {
                let mut opener = source.opener();
                Box::new(move |entry| {
                    opener
                        .open_file(entry, max_bytes)
                        .map(|(file, opened)| WatchedFile { file: Arc::new(file), opened })
                })
            }
            Self::Bucket(bucket) => Box::new(move |entry| {
                let downloaded = stall::block_on(&bucket.runtime, Box::pin(bucket.download(entry, max_bytes)));
                watch(downloaded.ok_or_else(|| OpenError::Transient("the job has ended".to_owned()))??)
            }),
            Self::Uploaded(upload) => Box::new(|_| upload.open().and_then(watch)),
        }
    }

    /// Returns the requests and bytes of the objects that were read through this value and its clones. Returns `None`
    /// unless the corpus is a bucket.
    pub fn usage(&self) -> Option<&Usage> {
        match self {
            Self::Bucket(bucket) => Some(&bucket.usage),
            Self::Directory(_) | Self::Uploaded(_) => None,
        }
    }

    /// Returns the job's downloads of an object. There are none for a local file.
    pub fn object_reads(&self, entry: &FileEntry) -> ObjectReads {
        match self {
            Self::Bucket(bucket) => bucket.reads_of(entry),
            Self::Directory(_) | Self::Uploaded(_) => ObjectReads::default(),
        }
    }

    /// Returns the storage's error for a file that this job failed to open or download.
    pub fn unreadable_reason(&self, entry: &FileEntry) -> Option<String> {
        match self {
            Self::Directory(source) => source.unreadable_reason(entry),
            Self::Bucket(bucket) => bucket.unreadable_reason(entry),
            Self::Uploaded(_) => None,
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

    /// Returns the change time of the entry that was returned last. Objects in a bucket have one only in a
    /// gated corpus.
    pub fn last_ctime(&self) -> Option<corpus::Ctime> {
        match self {
            Self::Directory(listing) => listing.last_ctime(),
            Self::Bucket(listing) => listing.last_ctime,
            Self::Empty => None,
        }
    }

    /// Finishes the listing. An error means that the listing was incomplete, so files that it did not return must not
    /// be treated as deleted.
    pub fn finish(self) -> Result<ListingSummary, Error> {
        match self {
            Self::Directory(listing) => Ok(listing.finish()?),
            Self::Bucket(listing) => listing.finish(),
            Self::Empty => Ok(ListingSummary::default()),
        }
    }
}
