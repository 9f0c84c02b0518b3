//! Support code for tests and benchmarks: waits, child processes, paths, ports, HTTP, a proxy, seeds and skipped tests.
//!
//! Only the feature `tokio` adds an async runtime, so the pure crates can use it too.

mod budget;
pub mod http;
pub mod metrics;
mod paths;
mod ports;
mod process;
pub mod receiver;
mod rng;
pub mod server;
mod skip;
mod tinyproxy;
pub mod upx;
mod wait;

pub use budget::{budget, seed};
pub use paths::package_path;
pub use ports::{free_address, free_port, free_ports};
pub use process::{Process, program_dir, send_signal, workspace_program};
pub use rng::Rng;
pub use rustix::process::Signal;
pub use skip::{can_mount_or_skip, must_not_skip, skip, skip_for_cpu};
pub use tinyproxy::Tinyproxy;
#[cfg(feature = "tokio")]
pub use wait::asynchronous;
pub use wait::{Outcome, TIMEOUT, Wait, eventually};
