//! The orchestrator: stores a cluster's job state in a Raft log and leases jobs to workers.
//!
//! ```text
//!            workers                    clients                members
//!               │                        │                         │
//!               └──── door: authentication and authorization ──────┘
//!               │ grpc::worker          │ grpc::scan, cluster     │ grpc::raft
//!               ▼                       ▼                         ▼
//!            drive (leader only) ──── log entries ───────────► raft ──► log_store (fsync before ack)
//!               ▲                                               │
//!               └───────────── events of applied entries ◄── machine: scheduling::State
//!                                                               │
//!                                                            snapshot (zstd, CRC)
//! ```
//!
//! The replicated state holds only digests and counts, not file contents, rules or findings.

mod approvals;
mod audit;
pub mod backup;
mod bootstrap;
#[cfg(test)]
mod compat;
pub mod config;
mod consistency_check;
mod dataset_warnings;
mod door;
#[cfg(test)]
mod fixtures;
mod grpc;
mod http;
pub mod identity;
mod join;
pub mod leader;
mod log_version;
mod low_priority;
mod membership;
mod metrics;
mod node;
mod on_demand;
mod prefilter_misses;
pub mod program;
pub mod raft;
mod read_audit;
mod readiness;
mod rescan;
mod retention;
pub mod server;
#[cfg(test)]
pub mod sim;
mod snapshot_policy;
mod state_digest;
mod storage;
mod storage_health;
