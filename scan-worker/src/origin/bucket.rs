//! Lists and fetches the objects of a corpus in a bucket.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    sync::{Arc, Mutex, atomic::AtomicBool},
};

use corpus::{Ctime, FileEntry, ListingSummary};
use download::{Downloaded, Downloader, Failure, TempSpace, Usage};
use futures::{StreamExt as _, TryStreamExt as _, future::try_join_all, stream::BoxStream};
use serde::{Deserialize, Serialize};
use store::{Entry, Store, Version};
use tokio::runtime::Handle;
use types::{ContentEncoding, Exception, Lock as _, Timestamp, UnreadablePath};

use super::{OpenError, own_objects::OwnObjects};

/// Number of keys that [`Bucket::still_listed`] looks up at once.
const CONCURRENT_LISTINGS: usize = 16;
/// Number of concurrent `HEAD` requests. At 30 ms each, a job checks 4,000 keys per second.
pub(crate) const CONCURRENT_HEADS: usize = 128;
/// Number of objects from which [`Bucket::sample`] chooses. They fit in one page of a listing.
const SAMPLED_LISTING: usize = 500;
/// Minimum age of a modification time that no later upload can share. The clocks may differ.
const SETTLED_SECS: i64 = 10;

/// The facts that a job's downloads of one object have revealed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ObjectReads {
    pub modified_at: Option<Timestamp>,
    /// The ID of each version that was read. `None` stands for any version without one.
    pub version_ids: BTreeSet<Option<String>>,
    /// The encoding of the latest download that had one.
    pub encoding: ContentEncoding,
}

impl ObjectReads {
    /// Returns the object's encoding, or `None` if the object was not downloaded.
    pub fn downloaded_encoding(&self) -> Option<ContentEncoding> {
        if self.version_ids.is_empty() { None } else { Some(self.encoding) }
    }

    /// Returns the ID of the version that was read, unless there were several.
    pub fn version_id(mut self) -> Option<String> {
        self.version_ids.pop_first()?.filter(|_| self.version_ids.is_empty())
    }
}

/// A corpus in object storage.
#[derive(Clone, Debug)]
pub struct Bucket {
    pub(super) store: Store,
    pub(super) downloader: Downloader,
    pub(super) usage: Usage,
    pub(super) temp_space: Arc<TempSpace>,
    pub(crate) runtime: Handle,
    /// The objects that listings skip.
    pub(super) own_objects: OwnObjects,
    /// The read error for each unreadable object, by key. The map cannot grow beyond one segment's objects, because
    /// each job opens its own `Bucket`.
    unreadable: Arc<Mutex<BTreeMap<Vec<u8>, String>>>,
    /// The downloaded objects, by key. Bounded like `unreadable`.
    reads: Arc<Mutex<BTreeMap<Vec<u8>, ObjectReads>>>,
    /// The start of the job, if its listings report an [`upload_time`].
    pub(super) tracks_uploads_since: Option<Timestamp>,
    /// See [`Bucket::is_unordered`].
    pub(super) is_unordered: Arc<AtomicBool>,
    pub(crate) last_probe: Arc<crate::stall::LastProbe>,
}

impl Bucket {
    /// Returns whether `url` refers to a bucket. A scheme that is not alphanumeric is rejected because it could be a
    /// disguised `file`: URL parsers strip whitespace and control characters.
    pub(crate) fn is_url(url: &str) -> bool {
        let is_bucket = |scheme: &str| {
            scheme.bytes().all(|byte| byte.is_ascii_alphanumeric()) && !scheme.eq_ignore_ascii_case("file")
        };
        url.split_once("://").is_some_and(|(scheme, _)| is_bucket(scheme))
    }

    pub(crate) fn new(downloader: Downloader) -> Self {
        let (store, runtime) = (downloader.store().clone(), Handle::current());
        let (usage, unreadable, reads, tracks_uploads_since, is_unordered) = Default::default();
        Self {
            store,
            downloader,
            usage,
            runtime,
            temp_space: Arc::default(),
            own_objects: OwnObjects::default(),
            unreadable,
            reads,
            tracks_uploads_since,
            is_unordered,
            last_probe: Arc::default(),
        }
    }

    pub(super) fn exclude(mut self, storage_url: &str) -> Self {
        self.own_objects.storage_prefix = self.store.prefix_of(storage_url);
        self
    }

    pub(super) fn exclude_backups(mut self, urls: &[String]) -> Self {
        self.own_objects.backup_prefixes = urls.iter().filter_map(|url| self.store.prefix_of(url)).collect();
        self
    }

    pub(super) fn list(&self) -> Listing {
        Listing {
            entries: self.store.entries().fuse().boxed(), // may be polled again after it ends
            runtime: self.runtime.clone(),
            own_objects: self.own_objects.clone(),
            summary: ListingSummary::default(),
            failed: None,
            tracks_uploads_since: self.tracks_uploads_since,
            last_ctime: None,
        }
    }

    /// Downloads the listed version of an object.
    pub async fn download(&self, entry: &FileEntry, max_bytes: u64) -> Result<File, OpenError> {
        if entry.size > max_bytes {
            return Err(OpenError::Outcome(Exception::TooLarge));
        }
        let listed = self.listed_entry(entry)?;
        let downloaded = self.downloader.download(&listed, &self.usage).await;
        Ok(self.record_download(entry, downloaded.map_err(|failure| self.record_failure(entry, failure))?))
    }

    pub(super) fn listed_entry(&self, entry: &FileEntry) -> Result<Entry, OpenError> {
        let Ok(key) = String::from_utf8(entry.key.clone()) else {
            return Err(self.record_unreadable(entry, "the key is not UTF-8".to_owned()));
        };
        Ok(Entry { key, bytes: entry.size, etag: entry.etag.clone(), modified_secs: 0 })
    }

    pub(super) fn record_failure(&self, entry: &FileEntry, failure: Failure) -> OpenError {
        match failure {
            Failure::Gone => OpenError::Outcome(Exception::Gone),
            // The scan reads a copy, as for a replaced object, so that matches are still found.
            Failure::Unsettled(reason) => {
                self.record_reason(entry, reason);
                OpenError::Outcome(Exception::Gone)
            }
            Failure::TooLarge => OpenError::Outcome(Exception::TooLarge),
            Failure::Unreadable(reason) => self.record_unreadable(entry, reason),
            Failure::Transient(reason) => OpenError::Transient(reason),
        }
    }

    pub(super) fn record_download(&self, entry: &FileEntry, Downloaded { file, version, size: _ }: Downloaded) -> File {
        let modified_at = version.modified_ms().map(Timestamp);
        let reads = ObjectReads { modified_at, version_ids: [version.id].into(), encoding: version.encoding };
        self.record_reads(entry, reads);
        file
    }

    /// Returns whether another download of the listed version fails because of the object. Records no read.
    pub(crate) async fn is_still_missing(&self, entry: &FileEntry) -> bool {
        let key = String::from_utf8_lossy(&entry.key).into_owned();
        let listed = Entry { key, bytes: entry.size, etag: entry.etag.clone(), modified_secs: 0 };
        let downloaded = Box::pin(self.downloader.download(&listed, &self.usage)).await;
        !matches!(downloaded, Ok(_) | Err(Failure::Transient(_)))
    }

    /// Requests the first byte of an object. Records no read.
    ///
    /// Bypasses the limit on concurrent requests, which hung objects may have used up.
    pub(crate) async fn read_first_byte(&self, entry: &FileEntry) -> Result<(), Failure> {
        let key = String::from_utf8_lossy(&entry.key).into_owned();
        let listed = Entry { key, bytes: entry.size, etag: entry.etag.clone(), modified_secs: 0 };
        let downloader = Downloader::new(self.store.clone());
        Box::pin(downloader.read_head(&listed, 1, &self.usage)).await.map(drop)
    }

    /// Returns up to `count` objects with content, spread over the start of a listing, except the `avoided` keys.
    pub(crate) async fn sample(
        &self,
        count: usize,
        avoided: &BTreeSet<Vec<u8>>,
    ) -> Result<Vec<FileEntry>, store::Error> {
        let listed: Vec<_> = self.store.entries().take(SAMPLED_LISTING).try_collect().await?;
        let mut summary = ListingSummary::default();
        let mut files = Vec::new();
        for entry in listed {
            files.extend(classify(entry, &self.own_objects, &mut summary));
        }
        files.retain(|file| file.size > 0 && !avoided.contains(&file.key));
        let step = files.len().div_ceil(count).max(1);
        Ok(files.into_iter().rev().step_by(step).collect())
    }

    /// See [`Downloader::is_requested`].
    pub(crate) fn is_requested(&self, entry: &FileEntry) -> bool {
        self.downloader.is_requested(&String::from_utf8_lossy(&entry.key))
    }

    pub(crate) fn record_reads(&self, entry: &FileEntry, more: ObjectReads) {
        let mut all = self.reads.locked();
        let reads = all.entry(entry.key.clone()).or_default();
        reads.modified_at = more.modified_at.or(reads.modified_at);
        reads.version_ids.extend(more.version_ids);
        if more.encoding.is_encoded() {
            reads.encoding = more.encoding;
        }
    }

    pub(super) fn reads_of(&self, entry: &FileEntry) -> ObjectReads {
        self.reads.locked().get(&entry.key).cloned().unwrap_or_default()
    }

    /// Returns an object's current version, or `None` if it no longer has the listed ETag.
    pub(crate) async fn current_version(&self, entry: &FileEntry) -> Result<Option<Version>, store::Error> {
        let current = Box::pin(self.store.current_version(&String::from_utf8_lossy(&entry.key))).await?;
        Ok(current.filter(|version| version.has_etag(&entry.etag)))
    }

    /// Returns whether a request for an object failed because of the storage, and may succeed later.
    pub(crate) async fn is_outage(&self, error: &store::Error, entry: &FileEntry) -> bool {
        let key = String::from_utf8_lossy(&entry.key);
        error.is_throttled() || (error.is_retryable() && Box::pin(self.store.is_outage(error, &key)).await)
    }

    fn record_unreadable(&self, entry: &FileEntry, reason: String) -> OpenError {
        self.record_reason(entry, reason);
        OpenError::Outcome(Exception::Unreadable)
    }

    /// Records why the storage does not return the listed version of an object. If a scan finds such an object gone, it
    /// counts as unreadable instead.
    pub(crate) fn record_reason(&self, entry: &FileEntry, reason: String) {
        self.unreadable.locked().insert(entry.key.clone(), reason);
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
            while let Some(Entry { key, etag, .. }) = listing.try_next().await? {
                if keys.contains(key.as_bytes()) {
                    etags.insert(key.into_bytes(), etag);
                }
            }
        }
        Ok(entries.iter().copied().filter(|entry| etags.get(&entry.key) == Some(&entry.etag)).collect())
    }

    /// Returns the storage's error message if an earlier fetch found the object unreadable.
    pub fn unreadable_reason(&self, entry: &FileEntry) -> Option<String> {
        self.unreadable.locked().get(&entry.key).cloned()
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
    own_objects: OwnObjects,
    summary: ListingSummary,
    failed: Option<super::Error>,
    tracks_uploads_since: Option<Timestamp>,
    pub(super) last_ctime: Option<Ctime>,
}

impl Iterator for Listing {
    type Item = FileEntry;

    fn next(&mut self) -> Option<FileEntry> {
        loop {
            if self.failed.is_some() {
                return None;
            }
            let Some(next) = crate::stall::block_on(&self.runtime, self.entries.next()) else {
                self.failed = Some(super::Error::Ended);
                return None;
            };
            let entry = match next? {
                Ok(entry) => entry,
                Err(error) => {
                    self.failed = Some(error.into());
                    return None;
                }
            };
            self.last_ctime = self.tracks_uploads_since.map(|started| upload_time(Some(entry.modified_secs), started));
            if let Some(file) = classify(entry, &self.own_objects, &mut self.summary) {
                return Some(file);
            }
        }
    }
}

/// Returns the value that serves as an object's change time in a job that `started` then.
///
/// Several uploads can share a second. A recent or unknown time therefore gives a value that is unique to the job, so
/// that both this job and the next compare the object's version with the scanned one.
pub(super) fn upload_time(modified_secs: Option<i64>, started: Timestamp) -> Ctime {
    let started_ms = started.0.cast_signed();
    let settled = modified_secs.filter(|secs| *secs < started_ms / 1_000 - SETTLED_SECS);
    Ctime { ns: settled.map_or(-started_ms, |secs| secs.saturating_mul(1_000_000_000)), ..Ctime::default() }
}

/// Converts a bucket object to a `FileEntry`. If the object must be skipped, counts it in `summary` and returns `None`.
pub(super) fn classify(entry: Entry, own_objects: &OwnObjects, summary: &mut ListingSummary) -> Option<FileEntry> {
    let Entry { key, bytes, etag, modified_secs: _ } = entry;
    // Bucket consoles create empty objects as folder placeholders.
    let is_placeholder = bytes == 0 && (key.is_empty() || key.ends_with('/'));
    if is_placeholder || own_objects.contains(&key) {
        summary.skipped.special += 1;
        return None;
    }
    let reason = if key.is_empty() || key.split('/').any(|segment| matches!(segment, "." | "..")) {
        UnreadablePath::INVALID_KEY
    } else if key.len() > FileEntry::MAX_KEY_BYTES || etag.len() > FileEntry::MAX_ETAG_BYTES {
        UnreadablePath::TOO_LONG
    } else {
        return Some(FileEntry { key: key.into_bytes(), size: bytes, etag });
    };
    summary.skipped.unreadable += 1;
    summary.name_unreadable(b"", UnreadablePath::file(key.as_bytes(), reason));
    None
}

impl Listing {
    pub(super) fn finish(mut self) -> Result<ListingSummary, super::Error> {
        self.by_ref().for_each(drop);
        match self.failed {
            Some(error) => Err(error),
            None => Ok(self.summary),
        }
    }
}
