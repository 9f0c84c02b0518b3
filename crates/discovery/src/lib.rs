//! Parses storage event notifications, and receives them from SQS and inotify.
//!
//! ```text
//! HTTP request ──► notification::parse ──► Changes
//! SQS queue ─────► sqs::watch ───────────► Changes ──► Sink
//! directory ─────► inotify::watch ───────► Changes ──► Sink
//! ```
//!
//! Events are only hints. The cluster looks up each key, and a full listing finds whatever the events missed.

mod changes;
#[cfg(feature = "watch")]
pub mod inotify;
pub mod notification;
#[cfg(feature = "watch")]
mod sink;
#[cfg(feature = "watch")]
pub mod sqs;
#[cfg(all(test, feature = "watch"))]
mod testing;

pub use changes::{Changes, Object};
#[cfg(feature = "watch")]
pub use sink::Sink;
