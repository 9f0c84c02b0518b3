//! statsd-filter: a UDP sidecar that drops unwanted metrics before they reach the metrics agent.
//!
//! ```text
//!            ┌───────────────── worker (one per listening socket) ──────────────────┐
//! clients ──►│ receiver ──► filter: lines ──► rules ──► pack: datagrams ──► sender  │──► agent
//!            └──────────▲─────────────────────────────────────────────────────▲─────┘
//!   signals ──► server ─┴─ shared: the active configuration ──── resolver ────┘
//!                          metrics: counters ◄── http: GET /metrics
//! ```
//!
//! The decision logic (`rules`, `filter`, `pack`) uses no sockets or clocks. Aggregation, rewriting and on-disk
//! queueing are out of scope: a line is either forwarded unchanged or dropped.

pub mod config;
pub mod explain;
pub mod filter;
pub mod metrics;
pub mod pack;
pub mod rules;
pub mod server;

mod http;
mod listener;
mod receiver;
mod resolver;
mod sender;
mod shared;
mod worker;
