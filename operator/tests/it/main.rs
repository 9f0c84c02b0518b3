//! Integration tests of the operator, with real processes and sockets.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

mod affinity;
mod api;
mod clock_skew;
mod common_metadata;
mod conflicts;
mod crd_rollback;
mod credentials;
mod member;
mod mistakes;
mod namespace_admin;
mod order;
mod ports;
mod process;
mod resources;
mod scale;
mod sidecars;
mod user_certs;
mod web;
mod webhook;
