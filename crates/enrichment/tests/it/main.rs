//! Integration tests against `redis-server`, standalone and clustered, with a proxy for fault injection. Tests that
//! need exact responses and timing use a scripted fake.

#![expect(clippy::unwrap_used, reason = "test helpers panic on failure, as tests do")]

mod cluster;
mod dark;
mod fake;
mod faults;
mod files;
mod proxy;
mod server;
mod single;
mod versions;
