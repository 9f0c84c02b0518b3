//! The scan worker process: parses the configuration, runs the worker and drains it on shutdown.

use std::{ffi::OsString, io, process::ExitCode};

use rustix::io::fcntl_dupfd_cloexec;
use service::{process::raise_file_limit, signal};
use telemetry::exit;

use crate::{
    config::{Args, Config},
    heap, server,
};

/// Initial size of the descriptor table. The worker opens about 200 files per scanner, and thousands for downloads.
const RESERVED_DESCRIPTORS: i32 = 8_192;

/// Runs the worker and returns its exit code. `args` starts with the program name.
pub fn run(args: Vec<OsString>) -> ExitCode {
    let args = Args::parse_with_old_variables(args);
    heap::configure();
    reserve_descriptors();
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => return telemetry::init(&args.telemetry).fail(exit::FAILURE, &error),
    };
    let runtime_guard = runtime.enter(); // the span exporter needs the runtime
    let telemetry = telemetry::init_traced(&args.telemetry, "scan-worker");
    drop(runtime_guard);
    let config = match Config::from_args(args) {
        Ok(config) => config,
        Err(error) => return telemetry.fail(exit::USAGE, &error),
    };
    raise_file_limit(); // a failure could not be logged earlier
    match runtime.block_on(async { server::serve(config, signal::shutdown()).await }) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => telemetry.fail(exit::FAILURE, &error),
    }
}

/// Grows the descriptor table in advance. Call this before starting threads.
///
/// In a process with threads, Linux waits for an RCU grace period each time it doubles the table. No thread can open
/// a further file during those milliseconds.
fn reserve_descriptors() {
    let limit = raise_file_limit().and_then(|limit| i32::try_from(limit).ok()).unwrap_or(i32::MAX);
    drop(fcntl_dupfd_cloexec(io::stderr(), RESERVED_DESCRIPTORS.min(limit) - 1));
}

/// Builds a runtime with one thread for every 2 cores, and at least 2. Downloading a small object takes about as much CPU
/// time as scanning it.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    tokio::runtime::Builder::new_multi_thread().worker_threads((cores / 2).max(2)).enable_all().build()
}
