//! Entry point: loads the configuration, opens the sockets and forwards metrics until a signal stops it.

use std::process::ExitCode;

use clap::Parser;
use statsd_filter::config::{Args, Command, Config};
use statsd_filter::explain::explain;
use statsd_filter::server::{Server, block_signals};
use telemetry::exit;

fn main() -> ExitCode {
    let Args { command, settings, telemetry } = Args::parse();
    let signals = block_signals();
    let telemetry = telemetry::init(&telemetry);
    let config = match Config::load(&settings) {
        Ok(config) => config,
        Err(error) => return telemetry.fail(exit::USAGE, &error), // a restart will not fix this
    };
    if let Some(Command::Explain { name }) = command {
        println!("{}", explain(&config.policy.rules, &name));
        return ExitCode::SUCCESS;
    }
    match signals.and_then(|signals| Server::bind(settings, config, signals)).and_then(Server::run) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => telemetry.fail(exit::FAILURE, &error),
    }
}
