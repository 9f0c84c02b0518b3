//! Lists and fetches the objects of a corpus in a bucket.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    sync::{Arc, Mutex, PoisonError, atomic::AtomicBool},
};

use corpus::{FileEntry, ListingSummary};
use download::{Downloaded, Downloader, Failure, Usage};
use futures::{StreamExt as _, TryStreamExt as _, future::try_join_all, stream::BoxStream};
use store::{Entry, Store};
use tokio::runtime::Handle;
use types::{Exception, Skipped, Timestamp};

use super::OpenError;

/// Number of keys that [`Bucket::still_listed`] looks up at once.
const CONCURRENT_LISTINGS: usize = 16;

/// A corpus in object storage.
#[derive(Clone, Debug)]
pub struct Bucket {
    pub(super) store: Store,
    pub(super) downloader: Downloader,
    pub(super) usage: Usage,
    pub(crate) runtime: Handle,
    /// Key prefix of Dragnet's own storage, which listings skip.
    pub(super) storage_prefix: Option<String>,
    /// The read error for each unreadable object, by key. The map cannot grow beyond one segment's objects, because
    /// each job opens its own `Bucket`.
    unreadable: Arc<Mutex<BTreeMap<Vec<u8>, String>>>,
    /// The modification time of each downloaded object, by key. Bounded like `unreadable`.
    modified: Arc<Mutex<BTreeMap<Vec<u8>, Timestamp>>>,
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

    pub(crate) fn new(downloader: Downloader) -> Self {
        let (store, runtime) = (downloader.store().clone(), Handle::current());
        let (usage, unreadable, modified, is_unordered) = Default::default();
        Self { store, downloader, usage, runtime, storage_prefix: None, unreadable, modified, is_unordered }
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

    /// Downloads the listed version of an object.
    pub async fn download(&self, entry: &FileEntry, max_bytes: u64) -> Result<File, OpenError> {
        if entry.size > max_bytes {
            return Err(OpenError::Outcome(Exception::TooLarge));
        }
        let Ok(key) = String::from_utf8(entry.key.clone()) else {
            return Err(self.record_unreadable(entry, "the key is not UTF-8".to_owned()));
        };
        let listed = Entry { key, bytes: entry.size, etag: entry.etag.clone() };
        let downloaded = self.downloader.download_with_time(&listed, &self.usage).await;
        let Downloaded { file, modified_ms } = downloaded.map_err(|failure| match failure {
            Failure::Gone => OpenError::Outcome(Exception::Gone),
            // The scan reads a copy, as for a replaced object, so that matches are still found.
            Failure::Unsettled(reason) => {
                self.record_reason(entry, reason);
                OpenError::Outcome(Exception::Gone)
            }
            Failure::TooLarge => OpenError::Outcome(Exception::TooLarge),
            Failure::Unreadable(reason) => self.record_unreadable(entry, reason),
            Failure::Transient(reason) => OpenError::Transient(reason),
        })?;
        if let Some(ms) = modified_ms {
            self.record_modified_at(entry, Timestamp(ms));
        }
        Ok(file)
    }

    pub(crate) fn record_modified_at(&self, entry: &FileEntry, time: Timestamp) {
        self.modified.lock().unwrap_or_else(PoisonError::into_inner).insert(entry.key.clone(), time);
    }

    /// Returns an object's modification time, if the job has downloaded it and the storage sent one.
    pub(crate) fn modified_at(&self, entry: &FileEntry) -> Option<Timestamp> {
        self.modified.lock().unwrap_or_else(PoisonError::into_inner).get(&entry.key).copied()
    }

    fn record_unreadable(&self, entry: &FileEntry, reason: String) -> OpenError {
        self.record_reason(entry, reason);
        OpenError::Outcome(Exception::Unreadable)
    }

    /// Records why the storage does not return the listed version of an object. If a scan finds such an object gone, it
    /// counts as unreadable instead.
    pub(crate) fn record_reason(&self, entry: &FileEntry, reason: String) {
        self.unreadable.lock().unwrap_or_else(PoisonError::into_inner).insert(entry.key.clone(), reason);
    }

    /// Returns those of `entries` that a new listing shows unchanged.
    pub(crate) async fn still_listed<'e>(&self, entries: &[&'e FileEntry]) -> Result<Vec<&'e FileEntry>, store::Error> {
        let mut etags = BTreeMap::new();
        if self.is_sorted().await? {
            let keys: Vec<_> = entries.iter().map(|entry| String::from_utf8_lossy(&entry.key).into_owned()).collect();
            for keys in keys.chunks(CONCURRENT_LISTINGS) {
                let versions = try_join_all(keys.iter().map(|key| self.store.listed_version(key))).await?;
                let listed = keys.iter().zip(versions);
                etags.extend(listed.filter_map(|(key, version)| Some((key.clone().into_bytes(), version?.etag))));
            }
        } else {
            let (keys, mut listing): (BTreeSet<_>, _) =
                (entries.iter().map(|it| &it.key[..]).collect(), self.store.entries());
            while let Some(Entry { key, etag, bytes: _ }) = listing.try_next().await? {
                if keys.contains(key.as_bytes()) {
                    etags.insert(key.into_bytes(), etag);
                }
            }
        }
        Ok(entries.iter().copied().filter(|entry| etags.get(&entry.key) == Some(&entry.etag)).collect())
    }

    /// Returns the storage's error message if an earlier fetch found the object unreadable.
    pub fn unreadable_reason(&self, entry: &FileEntry) -> Option<String> {
        self.unreadable.lock().unwrap_or_else(PoisonError::into_inner).get(&entry.key).cloned()
    }

    pub(super) fn path_of(&self, entry: &FileEntry) -> Vec<u8> {
        let mut path = self.store.url().trim_end_matches('/').as_bytes().to_vec();
        path.push(b'/');
        path.extend_from_slice(&entry.key);
        path
    }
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
