//! Integration tests of the operator, with real processes and sockets.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

mod affinity;
mod api;
mod clock_skew;
mod conflicts;
mod crd_rollback;
mod credentials;
mod member;
mod ports;
mod process;
mod resources;
mod user_certs;
mod web;
mod webhook;
