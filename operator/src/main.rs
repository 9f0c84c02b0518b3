//! Entry point of the operator.

use std::process::ExitCode;

use clap::Parser;
use operator::{
    config::{Args, Config, Task},
    controllers::ruleset,
    fail_point, probe, server,
};
use telemetry::exit;
use tokio_util::sync::CancellationToken;

fn main() -> ExitCode {
    scanner::reset_sigchld();
    // Do this before starting the async runtime. Only a process with one thread can enter the sandbox, and further
    // threads would count against its memory limit.
    if let Some(code) = ruleset::run_if_child() {
        return code;
    }
    let mut args = Args::parse();
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return telemetry::init(&args.telemetry).fail(exit::FAILURE, &error),
    };
    match args.task.take() {
        Some(Task::Probe { url, wait }) => return runtime.block_on(probe::run(&url, wait)),
        Some(Task::FailPoints) => {
            fail_point::ALL.iter().for_each(|(name, description)| println!("{name:<24}{description}"));
            return ExitCode::SUCCESS;
        }
        None => {}
    }
    let guard = runtime.enter(); // The span exporter's connection needs the runtime.
    let telemetry = telemetry::init_traced(&args.telemetry, "operator");
    drop(guard);
    let config = match Config::from_args(args) {
        Ok(config) => config,
        Err(error) => return telemetry.fail(exit::USAGE, &error),
    };
    match runtime.block_on(run(config)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => telemetry.fail(exit::FAILURE, &error),
    }
}

async fn run(config: Config) -> Result<(), server::Error> {
    let stop = CancellationToken::new();
    let shutdown = service::signal::try_shutdown().map_err(server::Error::Signals)?;
    let on_signal = async {
        shutdown.await;
        stop.cancel();
        std::future::pending::<()>().await;
    };
    tokio::select! {
        ended = server::run(config, stop.clone()) => ended,
        () = on_signal => Ok(()),
    }
}
