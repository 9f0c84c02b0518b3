//! The scan worker process: parses the configuration, runs the worker and drains it on shutdown.

use std::{ffi::OsString, process::ExitCode};

use clap::Parser;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use telemetry::exit;
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    config::{Args, Config},
    server,
};

/// Runs the worker and returns its exit code. `args` starts with the program name.
pub fn run(args: Vec<OsString>) -> ExitCode {
    let args = Args::parse_from(args);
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
    raise_descriptor_limit();
    match runtime.block_on(server::serve(config, shutdown_signal())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => telemetry.fail(exit::FAILURE, &error),
    }
}

/// Raises the soft limit on open files to the hard limit. This process opens about 200 files per scanner, and the usual
/// soft limit of 1024 exists only for programs that use `select`.
fn raise_descriptor_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_err() {
        tracing::warn!(?current, "may open no more files than this; with many scanners that is too few");
    }
}

/// Builds a runtime with 2 threads. There is little async work, and the scanners need the cores.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()
}

async fn shutdown_signal() {
    let (Ok(mut terminate), Ok(mut interrupt)) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt()))
    else {
        return std::future::pending().await; // the default signal action still ends the process
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
}
