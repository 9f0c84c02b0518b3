//! The read-only key-value server.
//!
//! ```text
//!             ┌─ net: acceptor ─► N event loops ──┐          ┌─► catalog ─► version ─► shard
//!  clients ──►│        ▲               │          ├─ command ┤
//!             └────────┴── replies ◄── read pool ─┘          └─► cluster (topology)
//!  admin ────► HTTP: metrics, health, switching      manage ─► catalog.switch
//! ```
//!
//! Event loops never block. They serve data in memory directly, and hand a connection to the read pool if a read may
//! need the disk. Because data is never written, threads only need to agree on which version is served.

pub mod config;
pub mod program;
pub mod server;

pub mod net;

pub mod command;

pub mod catalog;
pub mod cluster;

pub mod admin;
pub mod manage;

pub mod client_auth;
pub mod clients;
pub mod cursors;
pub mod events;
pub mod metrics;
pub mod shared;
