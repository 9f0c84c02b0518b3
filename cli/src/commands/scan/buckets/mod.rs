//! Lists and downloads the objects that the URLs of `dragnet scan` name.
//!
//! ```text
//!  ObjectUrl ──► open ──► Source ──► fetch ──► Event ──► Buckets::list ──► the queue of the scanners
//!                └── on a runtime of their own ──┘
//! ```
//!
//! Downloads start while the main thread compiles the rules. An object keeps its room in the download buffer until its
//! scan ends, which bounds memory and open files.

mod cloud;
mod fetch;
mod open;
mod url;

pub(super) use self::url::ObjectUrl;

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result};
use download::{Buffer, Usage};
use local_scan::{ListedFile, Queue};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::mpsc,
    task::{JoinError, JoinHandle},
    time::timeout,
};
use types::Skipped;

use self::fetch::Fetcher;
use super::{Receipt, Selection, receipt::Downloads};
use crate::signals;

/// The default for `--max-file-size`, the same as the default size limit for the files of a corpus.
const DEFAULT_MAX_OBJECT_BYTES: u64 = 512 << 20;
/// Capacity of the event channel. When the channel is full, the listing pauses.
const EVENT_CHANNEL_CAPACITY: usize = 256;
/// Interval at which a wait for the next object checks whether the scan has stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the remedy for a failed request to `url`, or `None` if that is not in a bucket. `summary` is from
/// [`store::Error::summary`].
pub(in crate::commands) fn bucket_advice(url: &str, summary: &str) -> Option<String> {
    cloud::CLOUDS.iter().find(|cloud| url.starts_with(cloud.scheme)).map(|cloud| cloud.advice(summary))
}

/// The result of handling one entry of a listing.
enum Event {
    /// An object with its content, or with the reason why it has none.
    File(ListedFile),
    Placeholder,
    Filtered,
    /// The listing of `url` ended early.
    ListingFailed {
        url: PathBuf,
        reason: String,
    },
}

/// The listings and downloads of one scan. Dropping this cancels them.
pub(super) struct Buckets {
    /// `None` only during the drop.
    runtime: Option<Runtime>,
    handle: Handle,
    task: JoinHandle<Result<(), JoinError>>,
    opened: std::sync::mpsc::Receiver<Result<Option<String>>>,
    events: mpsc::Receiver<Event>,
    first_url: PathBuf,
    usage: Usage,
    placeholders: u64,
}

impl Buckets {
    /// Starts to list and download in the background.
    pub(super) fn start(urls: Vec<ObjectUrl>, selection: &Selection, scanners: usize) -> Result<Self> {
        service::process::raise_file_limit(); // the buffer's size depends on it
        let buffer = Buffer::new(Buffer::default_bytes(u32::try_from(scanners).unwrap_or(u32::MAX)));
        // Receiving a byte costs a fraction of scanning it.
        let runtime = Builder::new_multi_thread()
            .worker_threads((scanners / 4).max(2))
            .on_thread_start(signals::block_in_current_thread)
            .enable_all()
            .build()
            .context("failed to start the threads for downloads")?;
        let (sender, events) = mpsc::channel(EVENT_CHANNEL_CAPACITY);
        let (opened_sender, opened) = std::sync::mpsc::channel();
        let (usage, first_url) = (Usage::default(), urls.first().map(ObjectUrl::path).unwrap_or_default());
        let fetcher = Fetcher {
            patterns: selection.patterns(),
            max_bytes: selection.max_file_size.unwrap_or(DEFAULT_MAX_OBJECT_BYTES),
            share: buffer.share(),
            usage: usage.clone(),
            events: sender,
        };
        let task = runtime.spawn(async move {
            let (sources, result) = match open::all(urls).await {
                Ok(sources) => {
                    let corpus_url = sources.iter().find(|it| it.is_prefix).map(|it| it.url.to_corpus_url());
                    (sources, Ok(corpus_url))
                }
                Err(error) => (Vec::new(), Err(error)),
            };
            let _ = opened_sender.send(result); // fails only if the scan has already ended
            fetcher.run(sources).await
        });
        let handle = runtime.handle().clone();
        Ok(Self { runtime: Some(runtime), handle, task, opened, events, first_url, usage, placeholders: 0 })
    }

    /// Blocks until every URL is known to match something, and fails if one does not. Returns the first URL that names
    /// a prefix, as `dragnet corpus add` takes it.
    pub(super) fn wait_until_open(&self) -> Result<Option<String>> {
        self.opened.recv().context("the listing ended unexpectedly")?
    }

    /// Adds the objects to `queue` as they arrive, until the last one or until the queue stops. Counts the other
    /// entries in `skipped`, and reports each incomplete listing through `unreadable`.
    pub(super) fn list(&mut self, queue: &Queue, skipped: &mut Skipped, unreadable: &dyn Fn(&Path, &io::Error)) {
        while !queue.is_stopped() {
            let next = self.handle.block_on(async { timeout(POLL_INTERVAL, self.events.recv()).await });
            match next {
                Ok(Some(Event::File(file))) => _ = queue.put(file),
                Ok(Some(Event::Placeholder)) => {
                    skipped.special += 1;
                    self.placeholders += 1;
                }
                Ok(Some(Event::Filtered)) => skipped.filtered += 1,
                Ok(Some(Event::ListingFailed { url, reason })) => {
                    skipped.unreadable += 1;
                    unreadable(&url, &io::Error::other(reason));
                }
                Ok(None) => {
                    // A panic also closes the channel, and must not look like the end of the listing.
                    if let Err(error) = self.handle.block_on(&mut self.task).flatten() {
                        skipped.unreadable += 1;
                        unreadable(&self.first_url, &error.into());
                    }
                    return;
                }
                Err(_elapsed) => {}
            }
        }
    }

    /// Cancels any remaining downloads, and adds the totals to `receipt`.
    pub(super) fn finish(self, receipt: &mut Receipt) {
        receipt.placeholders = self.placeholders;
        receipt.downloads =
            Some(Downloads { bucket_requests: self.usage.requests(), bucket_bytes: self.usage.bytes() });
    }
}

impl Drop for Buckets {
    fn drop(&mut self) {
        // Do not wait for the threads, because one may be blocked in a DNS lookup.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
