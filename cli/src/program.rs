//! The entry point of the CLI: parses the arguments, starts the runtime and runs the command.

use std::process::ExitCode;

use telemetry::command_line;

use crate::{args::Args, commands, first_steps, kubectl::plugin, report, yara};

/// The exit code for a missing command, the same as for other usage errors.
const EXIT_NO_COMMAND: u8 = 2;

/// Runs the CLI with this process's arguments and returns the exit code. `programs` returns the other programs in the
/// multi-call binary.
pub fn run(programs: fn() -> Vec<clap::Command>) -> ExitCode {
    // Check for yara mode first: it has its own argument syntax and must start quickly.
    if let Some(args) = yara::detect_invocation() {
        return yara::run(&args).map_or_else(|error| report::print_error(&error), |()| ExitCode::SUCCESS);
    }
    let (argv, tunnel) = match plugin::detect() {
        Some(Ok(invocation)) => (invocation.args, invocation.tunnel),
        Some(Err(error)) => return report::print_error(&error),
        None => (std::env::args_os().collect(), None),
    };
    // Without a command, print first steps instead of a usage error.
    let args = match (argv.len() > 1).then(|| command_line::try_parse::<Args>(argv)).transpose() {
        Ok(args) => args,
        Err(message) => return ExitCode::from(command_line::print(&message)),
    };
    // One thread is enough, since the program mostly waits. The parent-death signal is also tied to the thread that
    // spawned a child, so that must be the main thread.
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            return report::print_error(&anyhow::Error::new(error).context("could not start the async runtime"));
        }
    };
    let Some(args) = args else {
        report::notify(runtime.block_on(first_steps::text()).trim_end());
        return ExitCode::from(EXIT_NO_COMMAND);
    };
    match runtime.block_on(commands::run(args, tunnel, programs)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => report::print_error(&error),
    }
}
