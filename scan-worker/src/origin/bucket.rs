//! Lists and fetches the objects of a corpus in a bucket.

use std::{
    collections::BTreeMap,
    fs::File,
    io::Write as _,
    sync::{Arc, Mutex, PoisonError, atomic::AtomicBool},
};

use corpus::{FileEntry, ListingSummary};
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use store::{Entry, Read, Store};
use tokio::runtime::Handle;
use tracing::warn;
use types::{Exception, Skipped};

use super::{OpenError, memfd};

/// Number of concurrent object downloads per scanner. At a few milliseconds per round trip, this is enough to download
/// the next batch of files during the scan of the current batch.
pub(super) const CONCURRENT_FETCHES: usize = 16;

/// A corpus in object storage.
#[derive(Clone, Debug)]
pub struct Bucket {
    pub(super) store: Store,
    pub(super) runtime: Handle,
    /// Key prefix of Dragnet's own storage, which listings skip.
    pub(super) storage_prefix: Option<String>,
    /// The read error for each unreadable object, by key. The map cannot grow beyond one segment's objects, because
    /// each job opens its own `Bucket`.
    unreadable: Arc<Mutex<BTreeMap<Vec<u8>, String>>>,
    /// See [`Bucket::is_unordered`].
    pub(super) is_unordered: Arc<AtomicBool>,
}

impl Bucket {
    /// Returns whether `url` refers to a bucket. A scheme that is not alphanumeric is rejected because it could be a
    /// disguised `file`: URL parsers strip whitespace and control characters.
    pub(super) fn is_url(url: &str) -> bool {
        let is_bucket = |scheme: &str| {
            scheme.bytes().all(|byte| byte.is_ascii_alphanumeric()) && !scheme.eq_ignore_ascii_case("file")
        };
        url.split_once("://").is_some_and(|(scheme, _)| is_bucket(scheme))
    }

    pub(super) fn new(store: Store) -> Self {
        let (unreadable, is_unordered) = Default::default();
        Self { store, runtime: Handle::current(), storage_prefix: None, unreadable, is_unordered }
    }

    pub(super) fn exclude(mut self, storage_url: &str) -> Self {
        self.storage_prefix = self.store.prefix_of(storage_url);
        self
    }

    pub(super) fn list(&self) -> Listing {
        Listing {
            entries: self.store.entries().fuse().boxed(), // may be polled again after it ends
            runtime: self.runtime.clone(),
            storage_prefix: self.storage_prefix.clone(),
            skipped: Skipped::default(),
            failed: None,
        }
    }

    /// Fetches `files` and returns them with their keys, in the same order.
    pub(super) fn fetch(&self, files: Vec<&FileEntry>, max_bytes: u64) -> Vec<(Vec<u8>, Result<File, OpenError>)> {
        let fetched = stream::iter(files)
            .map(|entry| async move { (entry.key.clone(), self.fetch_one(entry, max_bytes).await) })
            .buffered(CONCURRENT_FETCHES)
            .collect();
        self.runtime.block_on(fetched)
    }

    async fn fetch_one(&self, entry: &FileEntry, max_bytes: u64) -> Result<File, OpenError> {
        if entry.size > max_bytes {
            return Err(OpenError::Outcome(Exception::TooLarge));
        }
        let Ok(key) = std::str::from_utf8(&entry.key) else {
            return Err(self.record_unreadable(entry, "the key is not UTF-8".to_owned()));
        };
        // An object is unreadable if it fails twice while the storage is healthy. One failure is not enough, because
        // the storage may have only just recovered.
        let mut reason = String::new();
        for _ in 0..2 {
            match self.read(key, entry).await {
                Ok(read) => return read,
                Err(error) if self.store.is_outage(&error, key).await => {
                    return Err(OpenError::Transient(error.summary()));
                }
                Err(error) => {
                    warn!(key, error = error.summary(), "failed to read object");
                    // Remove the key from the message, so that objects with the same problem share one reason.
                    reason = error.summary().replacen(&error.to_string(), "the storage fails to return the object", 1);
                }
            }
        }
        Err(self.record_unreadable(entry, reason))
    }

    fn record_unreadable(&self, entry: &FileEntry, reason: String) -> OpenError {
        self.unreadable.lock().unwrap_or_else(PoisonError::into_inner).insert(entry.key.clone(), reason);
        OpenError::Outcome(Exception::Unreadable)
    }

    /// Returns the storage's error message if an earlier fetch found the object unreadable.
    pub fn unreadable_reason(&self, entry: &FileEntry) -> Option<String> {
        self.unreadable.lock().unwrap_or_else(PoisonError::into_inner).get(&entry.key).cloned()
    }

    async fn read(&self, key: &str, entry: &FileEntry) -> Result<Result<File, OpenError>, store::Error> {
        let excepted = |exception| Ok(Err(OpenError::Outcome(exception)));
        let listed = Entry { key: key.to_owned(), bytes: entry.size, etag: entry.etag.clone() };
        let mut content = match self.store.read_if_unchanged(&listed).await? {
            Read::Content(content) => content,
            Read::Gone => return excepted(Exception::Gone),
            Read::Unreadable(reason) => return Ok(Err(self.record_unreadable(entry, reason))),
        };
        let mut file = match memfd::create(entry.size) {
            Ok(file) => file,
            Err(error) => return Ok(Err(transient(&error))),
        };
        let mut bytes = 0;
        while let Some(chunk) = content.next().await {
            let chunk = match chunk {
                Err(store::Error::NotFound { .. }) => return excepted(Exception::Gone),
                chunk => chunk?,
            };
            bytes += chunk.len() as u64;
            if bytes > entry.size {
                break;
            }
            if let Err(error) = file.write_all(&chunk) {
                return Ok(Err(transient(&error)));
            }
        }
        if bytes != entry.size {
            return excepted(Exception::Gone);
        }
        memfd::seal(&file);
        Ok(Ok(file))
    }

    pub(super) fn path_of(&self, entry: &FileEntry) -> Vec<u8> {
        let mut path = self.store.url().trim_end_matches('/').as_bytes().to_vec();
        path.push(b'/');
        path.extend_from_slice(&entry.key);
        path
    }
}

fn transient(error: &dyn std::error::Error) -> OpenError {
    OpenError::Transient(telemetry::chain(error))
}

/// A streaming listing of a bucket's objects.
pub struct Listing {
    entries: BoxStream<'static, Result<Entry, store::Error>>,
    runtime: Handle,
    storage_prefix: Option<String>,
    skipped: Skipped,
    failed: Option<store::Error>,
}

impl Iterator for Listing {
    type Item = FileEntry;

    fn next(&mut self) -> Option<FileEntry> {
        loop {
            if self.failed.is_some() {
                return None;
            }
            let entry = match self.runtime.block_on(self.entries.next())? {
                Ok(entry) => entry,
                Err(error) => {
                    self.failed = Some(error);
                    return None;
                }
            };
            if let Some(file) = classify(entry, self.storage_prefix.as_deref(), &mut self.skipped) {
                return Some(file);
            }
        }
    }
}

/// Converts a bucket object to a `FileEntry`. If the object must be skipped, counts it in `skipped` and returns `None`.
pub(super) fn classify(entry: Entry, storage_prefix: Option<&str>, skipped: &mut Skipped) -> Option<FileEntry> {
    let Entry { key, bytes, etag } = entry;
    // Bucket consoles create empty objects as folder placeholders.
    let is_placeholder = bytes == 0 && (key.is_empty() || key.ends_with('/'));
    if is_placeholder || storage_prefix.is_some_and(|storage_prefix| key.starts_with(storage_prefix)) {
        skipped.special += 1;
    } else if key.is_empty() || key.split('/').any(|segment| matches!(segment, "." | "..")) {
        skipped.unreadable += 1; // not addressable by a URL
    } else if key.len() > FileEntry::MAX_KEY_BYTES || etag.len() > FileEntry::MAX_ETAG_BYTES {
        skipped.unreadable += 1;
    } else {
        return Some(FileEntry { key: key.into_bytes(), size: bytes, etag });
    }
    None
}

impl Listing {
    pub(super) fn finish(mut self) -> Result<ListingSummary, store::Error> {
        self.by_ref().for_each(drop);
        match self.failed {
            Some(error) => Err(error),
            None => Ok(ListingSummary { skipped: self.skipped, ..ListingSummary::default() }),
        }
    }
}
