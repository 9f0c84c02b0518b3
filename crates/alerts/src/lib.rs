//! Delivers alerts from the replicated outbox to destinations.
//!
//! ```text
//! outbox ─► reader ─► queue ─► policy ─► ledger ─► endpoint ─► receiver
//!    ▲         └─► counter                  │
//!    └───────────── Progress ◄──────────────┘
//! ```
//! The leader runs this pipeline for each destination and lane. `policy`, `ledger` and `backoff` make the decisions and
//! do no I/O. `docs/design/alerts.md` describes the guarantees.

mod alerted;
mod backoff;
mod counter;
mod endpoint;
mod engine;
mod host;
mod ledger;
mod matchers;
mod notices;
mod policy;
mod queue;
mod reader;
mod replacements;
mod response;
mod round;
mod sender;
mod shared;
mod splunk;
mod status;
mod traffic;

pub use engine::{Engine, TestError, TestOutcome};
pub use host::Host;
pub use replacements::Replacements;
pub use status::{Failure, GONE_MESSAGE, Status};

/// Runs CPU-bound or blocking work off the async threads, which also serve Raft.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(value) => value,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and will drop the caller.
        Err(Err(_cancelled)) => std::future::pending().await,
    }
}
