//! The scan worker process: parses the configuration, runs the worker and drains it on shutdown.

use std::{ffi::OsString, process::ExitCode};

use service::{process::raise_file_limit, signal};
use telemetry::exit;

use crate::{
    config::{Args, Config},
    heap, server,
};

/// Runs the worker and returns its exit code. `args` starts with the program name.
pub fn run(args: Vec<OsString>) -> ExitCode {
    let args = Args::parse_with_old_variables(args);
    heap::configure();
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
    // This process opens about 200 files per scanner, and up to 1,000 more for downloads.
    raise_file_limit();
    match runtime.block_on(async { server::serve(config, signal::shutdown()).await }) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => telemetry.fail(exit::FAILURE, &error),
    }
}

/// Builds a runtime with one thread for every 2 cores, and at least 2. Downloading a small object takes about as much CPU
/// time as scanning it.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    tokio::runtime::Builder::new_multi_thread().worker_threads((cores / 2).max(2)).enable_all().build()
}
