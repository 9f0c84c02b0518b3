//! Non-blocking logging for event loops. Logging directly would stall a loop whenever the stderr pipe is full.
//!
//! Events go through a bounded queue to a dedicated thread. Events are dropped and counted if the queue is full or the
//! rate limit is exceeded. A misbehaving client therefore cannot fill the disk with logs.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread::JoinHandle,
    time::Duration,
};

use tokio::time::Instant;
use tracing::{error, info, warn};

use crate::metrics::CloseReason;

/// Maximum number of queued log lines. At the rate limit, the queue takes many seconds to fill.
const QUEUE: usize = 256;
const LINES_PER_SECOND: u32 = 20;

enum Event {
    Malformed { peer: SocketAddr, error: resp::Error },
    Closed { peer: SocketAddr, reason: CloseReason },
    ReadFailed { error_text: String },
    TooManyConnections { peer: SocketAddr },
    AcceptFailed { error_text: String },
    Stop,
}

/// Sends log events to the logging thread.
pub struct Events {
    queue: SyncSender<Event>,
    lost: Arc<AtomicU64>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Default for Events {
    fn default() -> Self {
        let (queue, events) = sync_channel(QUEUE);
        let lost = Arc::new(AtomicU64::new(0));
        let counter = lost.clone();
        let thread = std::thread::Builder::new().name("kv-log".to_owned()).spawn(move || write(&events, &counter));
        Self { queue, lost, thread: Mutex::new(thread.ok()) }
    }
}

impl Events {
    pub(crate) fn malformed(&self, peer: SocketAddr, error: resp::Error) {
        self.send(Event::Malformed { peer, error });
    }

    pub(crate) fn closed(&self, peer: SocketAddr, reason: CloseReason) {
        self.send(Event::Closed { peer, reason });
    }

    pub(crate) fn read_failed(&self, error: &shard::Error) {
        let cause = std::error::Error::source(error).map_or_else(String::new, |cause| format!(": {cause}"));
        self.send(Event::ReadFailed { error_text: format!("{error}{cause}") });
    }

    pub(crate) fn too_many_connections(&self, peer: SocketAddr) {
        self.send(Event::TooManyConnections { peer });
    }

    pub(crate) fn accept_failed(&self, error: &std::io::Error) {
        self.send(Event::AcceptFailed { error_text: error.to_string() });
    }

    /// Returns the number of dropped log lines.
    pub fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    /// Flushes the queue and stops the thread.
    pub fn stop(&self) {
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(thread) = thread
            && self.queue.send(Event::Stop).is_ok()
        {
            let _ = thread.join();
        }
    }

    fn send(&self, event: Event) {
        if self.queue.try_send(event).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn write(events: &Receiver<Event>, lost: &AtomicU64) {
    let (mut second, mut lines, mut skipped) = (Instant::now(), 0, 0u64);
    while let Ok(event) = events.recv() {
        if second.elapsed() > Duration::from_secs(1) {
            if skipped > 0 {
                info!(skipped, "log lines dropped by the rate limit");
            }
            (second, lines, skipped) = (Instant::now(), 0, 0);
        }
        lines += 1;
        if lines > LINES_PER_SECOND && !matches!(event, Event::Stop) {
            skipped += 1;
            lost.fetch_add(1, Ordering::Relaxed);
            continue;
        }
        match event {
            Event::Malformed { peer, error } => info!(%peer, %error, "connection closed"),
            Event::Closed { peer, reason } => info!(%peer, reason = reason.as_str(), "connection closed"),
            Event::ReadFailed { error_text } => error!(error = error_text, "dataset read failed"),
            Event::TooManyConnections { peer } => warn!(%peer, "connection rejected: too many connections"),
            Event::AcceptFailed { error_text } => warn!(error = error_text, "failed to accept a connection"),
            Event::Stop => return,
        }
    }
}
