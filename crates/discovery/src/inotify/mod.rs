//! Watches a local directory tree with inotify.
//!
//! ```text
//! kernel ──► watcher (own thread) ──► Backlog ──► Sink
//! ```
//!
//! Whenever events may have been lost, the watch requests a full listing. A slow periodic pass over the tree finds
//! the writes that cause no event.

mod backlog;
mod sweep;
mod tree;
mod watcher;

#[cfg(test)]
mod tests;

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::oneshot,
    task::{JoinError, spawn_blocking},
    time::Instant,
};
use tracing::debug;
use types::Backoff;

use self::backlog::Backlog;
use crate::{
    Sink,
    sink::{FIRST_DELAY, describe},
};

/// Maximum number of keys per delivery.
const BATCH_KEYS: usize = 4096;
/// Maximum delay before a failed watch is restarted. The delay is long because each restart walks the whole directory
/// tree.
const MAX_RESTART_BACKOFF: Duration = Duration::from_secs(120);
const MAX_DELIVERY_BACKOFF: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("{0}")]
    Locate(String),
    #[error("failed to start inotify; check the sysctl fs.inotify.max_user_instances")]
    Init(#[source] io::Error),
    #[error("failed to open the corpus's directory")]
    Root(#[source] io::Error),
    #[error("the corpus's directory was replaced or unmounted, or cannot be watched")]
    RootLost,
    #[error("ran out of inotify watches after {watched} directories; raise the sysctl fs.inotify.max_user_watches")]
    WatchLimit { watched: usize },
    #[error("the kernel dropped events; raise the sysctl fs.inotify.max_queued_events if this recurs")]
    Overflow,
    #[error("failed to watch a directory")]
    Io(#[source] io::Error),
    #[error("the inotify thread panicked")]
    Thread(#[from] JoinError),
}

/// A directory tree to watch. Symbolic links below the root are not followed.
#[derive(Debug)]
pub struct Directory {
    pub root: PathBuf,
    /// Directories to skip, with everything below them.
    pub excluded: Vec<PathBuf>,
}

/// A callback that returns the directory to watch, or the reason why watching is not allowed. The callback runs at
/// every restart of the watch, and may block.
pub type Locate = Arc<dyn Fn() -> Result<Directory, String> + Send + Sync>;

/// Passes the directory's changes to `sink` until the future is dropped. Failures are reported and retried.
pub async fn watch(locate: Locate, sink: &dyn Sink) -> ! {
    let backlog = Arc::new(Backlog::default());
    tokio::select! {
        never = supervise(&locate, &backlog, sink) => never,
        never = deliver(&backlog, sink) => never,
    }
}

/// Stops the watching thread when dropped.
struct StopGuard(Arc<AtomicBool>);

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

async fn supervise(locate: &Locate, backlog: &Arc<Backlog>, sink: &dyn Sink) -> ! {
    let (guard, mut backoff) = (StopGuard(Arc::default()), Backoff::new(FIRST_DELAY, MAX_RESTART_BACKOFF));
    loop {
        let (locate, backlog, stop) = (Arc::clone(locate), Arc::clone(backlog), Arc::clone(&guard.0));
        let (started, has_started) = oneshot::channel();
        let thread = spawn_blocking(move || {
            watcher::run(&locate().map_err(Error::Locate)?, &backlog, &stop, || started.send(()).unwrap_or_default())
        });
        if has_started.await.is_ok() {
            sink.set_problem(None);
        }
        let started_at = Instant::now();
        if let Err(error) = thread.await.map_err(Error::from).flatten() {
            sink.set_problem(Some(describe(&error)));
        }
        if started_at.elapsed() > MAX_RESTART_BACKOFF {
            backoff.reset();
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

async fn deliver(backlog: &Backlog, sink: &dyn Sink) -> ! {
    loop {
        let (changes, mut backoff) = (backlog.take(BATCH_KEYS).await, Backoff::new(FIRST_DELAY, MAX_DELIVERY_BACKOFF));
        while let Err(reason) = sink.deliver(changes.clone()).await {
            debug!(reason, "failed to deliver events; retrying");
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }
}
