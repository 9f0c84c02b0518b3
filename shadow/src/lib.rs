//! `dragnet shadow`, a proxy for migrating from the current Redis server to a candidate server. It tests the candidate
//! by repeating reads there and comparing the replies (dark reads).
//!
//! ```text
//! client ◄──► Session ◄──► current server      one connection per client
//!                │
//!                ├──► candidate                serves the keys that have been switched over
//!                └──► comparison queue         read from the other server in the background
//! ```
//!
//! `session` decides what happens to each request and reply, and performs no I/O. `relay` moves the bytes. Key
//! selection, comparisons and the candidate's client come from [`enrichment::dark`], which the scan worker also uses.

mod buffer;
mod command;
pub mod config;
mod connection;
mod metrics;
pub mod program;
mod relay;
mod server;
mod session;
mod writes;
