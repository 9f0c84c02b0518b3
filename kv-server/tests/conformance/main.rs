//! Redis conformance tests: run real clients against kv-server and through the dark-read proxy, and compare
//! kv-server's replies with Redis's.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

mod differential;
mod install;
mod kv_server;
mod process;
mod proxy;
mod redis_server;
mod scenario;
mod servers;
mod wire;
mod with_fred;
mod with_redis_rs;
mod with_redis_tools;
mod with_scripts;
