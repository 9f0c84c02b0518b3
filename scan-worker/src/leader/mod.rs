//! The worker's side of its session with the current leader.
//!
//! ```text
//!  jobs ── Handle: settle, append, settle_listing ──► Session task ──► gRPC stream to the leader
//!       ◄── Event: welcome, grant, session ended ───        └─ Ledger: leases held, requests outstanding
//! ```
//!
//! Reconnects and leader changes are transparent to jobs, which are notified only when the session ends. Outstanding
//! requests are resent unchanged on the next stream; the lease makes them idempotent. Work-stealing messages and hints
//! are sent at most once, and watches end with their stream.

mod clock;
mod connect;
mod ledger;
mod light_jobs;
mod self_report;
mod session;

pub use clock::cluster_time;
pub use session::{Config, Event, Handle, RequestOutcome, Session, StealEvent};
