//! A server for the protocol of ClamAV's daemon, which scans streams with YARA rules in the sandbox.
//!
//! ```text
//!  Listener ──► connection (a reading and a writing thread) ──temporary file──► queue ──► slot ──► scanner process
//!                        ▲                                                                 │
//!                        └──────────────────────────── Verdict ────────────────────────────┘
//! ```
//!
//! The caller loads the rules, and may replace them at any time. A stream is scanned with the rules that are current
//! when its scan starts.

mod connection;
mod listener;
mod request;
mod slot;
mod verdict;

pub use listener::{BindError, Listener};
pub use verdict::{Rules, Ruleset, Verdict};

use std::{
    io,
    sync::{
        Arc, Mutex, OnceLock,
        mpsc::{channel, sync_channel},
    },
    thread,
    time::Duration,
};

use scanner::{Launcher, wire::Unpack};
use tokio::time::Instant;
use types::Lock as _;

use slot::Slot;

/// Interval at which waiting threads check whether the server is stopping.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which a stopping server still takes requests from clients that keep sending them.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Config {
    pub launcher: Launcher,
    pub scanners: usize,
    /// The settings for unpacking archives, or `None` if unpacking is disabled.
    pub unpack: Option<Unpack>,
    pub max_stream_bytes: u64,
    /// Further clients wait in the kernel's backlog.
    pub max_connections: usize,
    /// The time in which a client must send a whole request, or accept a reply.
    pub client_timeout: Duration,
    /// Receives the verdict of each stream that is not clean, and of each refused request.
    pub report: fn(&Verdict),
    /// Receives the name of a rule that the prefilter wrongly skipped; see [`scanner::driver::ScannedFile`].
    pub report_false_negative: fn(&str),
}

#[derive(Debug)]
pub struct Server {
    config: Config,
    rules: Mutex<Option<Rules>>,
    stopped_at: OnceLock<Instant>,
}

impl Server {
    pub fn new(config: Config, rules: Rules) -> Self {
        Self { config, rules: Mutex::new(Some(rules)), stopped_at: OnceLock::new() }
    }

    /// Replaces the rules. Without rules, every stream gets an error.
    pub fn set_rules(&self, rules: Option<Rules>) {
        *self.rules.locked() = rules;
    }

    /// Makes [`Server::serve`] return once it has answered the requests that have arrived or begun.
    pub fn stop(&self) {
        self.stopped_at.get_or_init(Instant::now);
    }

    /// Serves clients until [`Server::stop`] is called. No thread or process outlives the call.
    ///
    /// Each connection, each scanner and each place in the queue holds at most one stream. The queue has 2 places per
    /// scanner.
    pub fn serve(&self, mut listeners: Vec<Listener>) -> io::Result<()> {
        let (queue, jobs) = sync_channel(2 * self.config.scanners);
        let jobs = &Mutex::new(jobs);
        thread::scope(move |scope| {
            for _ in 0..self.config.scanners {
                thread::Builder::new().spawn_scoped(scope, || Slot::new(self).run(jobs))?;
            }
            let ((close, closed), mut open) = (channel(), 0);
            while self.takes_requests() {
                open -= closed.try_iter().count();
                if open >= self.config.max_connections {
                    open -= usize::from(closed.recv_timeout(POLL_INTERVAL).is_ok());
                } else if let Some(socket) = listener::accept(&mut listeners, POLL_INTERVAL) {
                    let (queue, close) = (queue.clone(), close.clone());
                    let serve = move || {
                        // A connection's errors concern only its client, which sees it close.
                        let _ = connection::serve(self, &Arc::new(socket), &queue);
                        close.send(())
                    };
                    open += usize::from(thread::Builder::new().spawn_scoped(scope, serve).is_ok());
                } else if self.is_stopping() {
                    break;
                }
            }
            Ok(())
        })
    }

    fn rules(&self) -> Option<Rules> {
        self.rules.locked().clone()
    }

    fn is_stopping(&self) -> bool {
        self.stopped_at.get().is_some()
    }

    fn takes_requests(&self) -> bool {
        self.stopped_at.get().is_none_or(|stopped_at| stopped_at.elapsed() < GRACE_PERIOD)
    }
}
