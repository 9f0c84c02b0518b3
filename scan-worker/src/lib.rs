//! The scan worker: requests jobs from the leader, scans files in sandboxed processes and reports the results.
//!
//! ```text
//!                 ┌──────────────── supervisor (this process) ────────────────┐
//!  leader ◄─gRPC─►│ leader::Session ──► job::Runner ──► pool: one thread      │──fds──► scanner process
//!                 │                └──► listing::Lister      per scanner      │──fds──► scanner process
//!                 └───────────▲──────────────▲────────────────────────────────┘
//!                    object storage: manifests, rulesets, hashes, findings
//! ```
//!
//! The supervisor opens files but never parses them. Scanners parse files but cannot open any. If a malicious file
//! crashes the engine, only that file's result and one scanner process are lost.

use service::heap;

pub mod config;
pub mod metrics;
pub mod passwords;
pub mod program;
pub mod server;

mod dataset_probe;
pub mod leader;

mod compaction;
mod give_up;
mod identities;
pub mod job;
pub mod listing;
mod maintenance;
mod on_demand;
pub mod origin;
mod profiles;
mod sandbox_check;
mod stall;
mod stopwatch;
mod watch;
mod work_stealing;

pub mod pool;
