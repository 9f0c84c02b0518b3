//! Selects the listed objects, and downloads as many at a time as the buffer admits.

use std::{path::PathBuf, sync::Arc};

use corpus::GlobFilter;
use download::{Downloaded, Downloader, Failure, Reservation, Share, Usage, memfd::MAX_IN_MEMORY_BYTES};
use futures::StreamExt as _;
use local_scan::{Content, ListedFile};
use store::{Entry, OutageRetries};
use tokio::{
    sync::mpsc::Sender,
    task::{JoinError, JoinSet},
};
use types::Exception;

use super::{Event, ObjectUrl, open::Source, url::is_addressable};
use crate::{commands::scan::selection::too_large, render::one_line, report::notify};

/// Maximum number of download tasks, at a few KB each. The buffer usually admits fewer, but does not count a task that
/// has failed and is waiting to report that.
const MAX_TASKS: usize = 4096;

/// Turns the entries of listings into events.
pub(super) struct Fetcher {
    pub(super) patterns: GlobFilter,
    pub(super) max_bytes: u64,
    pub(super) share: Share,
    pub(super) usage: Usage,
    pub(super) events: Sender<Event>,
}

impl Fetcher {
    /// Sends one event for every entry of `sources`. Fails if a download panics.
    pub(super) async fn run(self, sources: Vec<Source>) -> Result<(), JoinError> {
        let retries = OutageRetries::new(|reason| notify(format!("note: retrying: {}", one_line(reason))));
        retries.clone().scope(Box::pin(self.fetch_all(sources, retries))).await
    }

    async fn fetch_all(self, sources: Vec<Source>, retries: OutageRetries) -> Result<(), JoinError> {
        let (fetcher, mut tasks) = (Arc::new(self), JoinSet::new());
        for Source { url, downloader, mut entries, is_prefix: _ } in sources {
            while let Some(listed) = entries.next().await {
                let entry = match listed {
                    Ok(entry) => entry,
                    Err(error) => {
                        let reason = one_line(&error.summary());
                        fetcher.send(Event::ListingFailed { url: url.path(), reason }).await;
                        break;
                    }
                };
                if let Some(event) = fetcher.skip(&url, &entry) {
                    fetcher.send(event).await;
                    continue;
                }
                if tasks.len() >= MAX_TASKS {
                    tasks.join_next().await.transpose()?;
                }
                let (path, room) = (url.path_of(&entry.key), fetcher.reserve(entry.bytes).await);
                tasks.spawn(retries.clone().scope(Arc::clone(&fetcher).fetch(downloader.clone(), entry, path, room)));
            }
        }
        while tasks.join_next().await.transpose()?.is_some() {}
        Ok(())
    }

    /// Returns the event for an entry that must not be downloaded, or `None` for any other.
    fn skip(&self, url: &ObjectUrl, entry: &Entry) -> Option<Event> {
        let Entry { key, bytes, .. } = entry;
        // Bucket consoles create empty objects as folder placeholders.
        if *bytes == 0 && (key.is_empty() || key.ends_with('/')) {
            Some(Event::Placeholder)
        } else if !self.patterns.matches(url.relative(key).as_bytes()) {
            Some(Event::Filtered)
        } else if key.is_empty() || !is_addressable(key) {
            let reason = "no request can name a key that is empty or has '.' or '..' as a component".to_owned();
            Some(Event::File(ListedFile::unavailable(url.path_of(key), Exception::Unreadable, reason)))
        } else {
            (*bytes > self.max_bytes).then(|| Event::File(too_large(url.path_of(key), self.max_bytes)))
        }
    }

    /// Waits for room in the buffer. An object in a temporary file counts as little as 1/4 of its size, so that large
    /// objects also keep several scanners busy.
    async fn reserve(&self, size: u64) -> Reservation {
        self.share.reserve(size.min(MAX_IN_MEMORY_BYTES).max(size / 4)).await
    }

    async fn fetch(self: Arc<Self>, downloader: Downloader, entry: Entry, path: PathBuf, room: Reservation) {
        let file = match Box::pin(self.download(&downloader, &entry, room)).await {
            Ok((Downloaded { file, size, version }, room)) => {
                let content = Content::Open { file: Arc::new(file), encoding: version.encoding, guard: Arc::new(room) };
                ListedFile { path, size, content }
            }
            Err(Failure::TooLarge) => too_large(path, self.max_bytes),
            Err(Failure::Gone) => {
                ListedFile::unavailable(path, Exception::Gone, "it was deleted after it was listed".to_owned())
            }
            Err(Failure::Unreadable(reason) | Failure::Unsettled(reason) | Failure::Transient(reason)) => {
                ListedFile::unavailable(path, Exception::Unreadable, one_line(&reason))
            }
        };
        self.send(Event::File(file)).await;
    }

    /// Downloads the listed version of an object, or the current version if it has been replaced. Returns the content
    /// and its room in the buffer.
    async fn download(
        &self,
        downloader: &Downloader,
        entry: &Entry,
        mut room: Reservation,
    ) -> Result<(Downloaded, Reservation), Failure> {
        match downloader.download(entry, &self.usage).await {
            Err(Failure::Gone | Failure::Unsettled(_)) => {}
            result => return result.map(|downloaded| (downloaded, room)),
        }
        self.usage.add(1, 0);
        let current = downloader.store().entry(&entry.key).await;
        let size = current.map_err(|error| Failure::Transient(error.summary()))?.ok_or(Failure::Gone)?.bytes;
        if size > self.max_bytes {
            return Err(Failure::TooLarge);
        }
        if size > entry.bytes {
            drop(room); // tasks that hold room while they wait for more could deadlock
            room = self.reserve(size).await;
        }
        // Accept any version, so that an object that keeps changing is scanned too.
        Ok((downloader.download_current(&entry.key, self.max_bytes, &self.usage).await?, room))
    }

    async fn send(&self, event: Event) {
        let _ = self.events.send(event).await; // fails only if the scan has already ended
    }
}
