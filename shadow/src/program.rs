//! Entry point of `dragnet shadow`: reads the configuration, starts the runtimes and serves until a signal arrives.

use std::{ffi::OsString, io, process::ExitCode};

use enrichment::{
    Options,
    dark::{DarkReads, Sources},
};
use service::signal;
use telemetry::exit;
use tokio::runtime::{Builder, Runtime};

use crate::{
    config::{Args, Config},
    server,
    session::MAX_LIVE_REPLY,
};

/// Runs the proxy and returns its exit code. `args` starts with the program name.
pub fn run(args: Vec<OsString>) -> ExitCode {
    let args: Args = telemetry::command_line::parse(args);
    let telemetry = telemetry::init(&args.telemetry);
    let config = match Config::from_args(args) {
        Ok(config) => config,
        Err(error) => return telemetry.fail(exit::USAGE, &error),
    };
    let sources = Sources { current: Some(config.current.clone()), candidate: config.candidate.clone() };
    let options = Options { max_value: MAX_LIVE_REPLY, connections: 8, ..Options::default() };
    let dark_reads = match DarkReads::new(config.dark_reads.clone(), vec![sources], options) {
        Ok(dark_reads) => dark_reads,
        Err(error) => return telemetry.fail(exit::USAGE, &error),
    };
    let (clients, background) = match runtimes(config.threads) {
        Ok(runtimes) => runtimes,
        Err(error) => return telemetry.fail(exit::FAILURE, &error),
    };
    let result =
        clients.block_on(async { server::serve(config, dark_reads, background.handle(), signal::shutdown()).await });
    // A normal shutdown would wait for a blocked DNS lookup or file read.
    clients.shutdown_background();
    background.shutdown_background();
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => telemetry.fail(exit::FAILURE, &error),
    }
}

/// Creates two runtimes: one for clients, and one for comparisons and metrics. They are separate so that background
/// work cannot delay a reply.
fn runtimes(threads: usize) -> io::Result<(Runtime, Runtime)> {
    let clients = Builder::new_multi_thread().worker_threads(threads).thread_name("clients").enable_all().build()?;
    let background = Builder::new_multi_thread().worker_threads(1).thread_name("comparisons").enable_all().build()?;
    Ok((clients, background))
}
