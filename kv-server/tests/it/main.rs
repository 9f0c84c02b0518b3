//! Integration tests that run the real server with real sockets and files.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

mod manage;
mod serving;
mod web_identity;
