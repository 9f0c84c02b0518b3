//! The entry point of the CLI: parses the arguments, starts the runtime and runs the command.

use std::{process::ExitCode, sync::Arc};

use anyhow::Result;
use clap::{ArgMatches, FromArgMatches as _, Subcommand as _};
use futures::future::LocalBoxFuture;
use protocol::dialer::Tunnel;
use telemetry::command_line;

use crate::{
    args::{Args, Command, Global},
    commands::{self, completions::names},
    first_steps,
    kubectl::plugin,
    render::Out,
    report, signals, yara,
};

/// The exit code for a missing command, the same as for other usage errors.
const EXIT_NO_COMMAND: u8 = 2;

/// The parts that the multi-call binary adds to the CLI.
#[derive(Clone, Copy, Debug)]
pub struct Bundle {
    /// Returns the clap definition of the whole CLI: [`Args`] plus the binary's own subcommands.
    pub command_line: fn() -> clap::Command,
    /// Returns the clap definitions of the other programs in the binary.
    pub programs: fn() -> Vec<clap::Command>,
    /// Runs a subcommand that is not a [`Command`], given that subcommand's parsed arguments.
    pub run_subcommand: for<'a> fn(&'a ArgMatches, &'a mut Out) -> LocalBoxFuture<'a, Result<()>>,
}

impl Bundle {
    /// Returns the clap definitions of the CLI and of all other programs.
    pub fn all_command_lines(&self) -> Vec<clap::Command> {
        std::iter::once((self.command_line)()).chain((self.programs)()).collect()
    }
}

/// Runs the CLI with this process's arguments and returns the exit code.
pub fn run(bundle: &Bundle) -> ExitCode {
    // Check for yara mode first: it has its own argument syntax and must start quickly.
    if let Some(args) = yara::detect_invocation() {
        return yara::run(&args).map_or_else(|error| report::print_error(&error), |()| ExitCode::SUCCESS);
    }
    let (argv, tunnel, health) = match plugin::detect() {
        Some(Ok(invocation)) => (invocation.args, invocation.tunnel, invocation.health),
        Some(Err(error)) => return report::print_error(&error),
        None => (std::env::args_os().collect(), None, None),
    };
    let is_completing = argv.get(1).is_some_and(|first| first == names::COMMAND);
    // Without a command, print first steps instead of a usage error.
    let parsed = (argv.len() > 1 && !is_completing).then(|| command_line::try_get_matches(bundle.command_line, &argv));
    let matches = match parsed.transpose() {
        Ok(matches) => matches,
        Err(message) => return ExitCode::from(command_line::print(&message)),
    };
    // One thread is enough, since the program mostly waits. Child processes must also be spawned from the main thread,
    // because Linux sends their parent-death signal when the spawning thread exits.
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = match builder.on_thread_start(signals::block_in_current_thread).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            return report::print_error(&anyhow::Error::new(error).context("failed to start the async runtime"));
        }
    };
    if is_completing {
        let code = runtime.block_on(names::run((bundle.command_line)(), &argv[2..]));
        // Dropping the runtime would wait for a stalled DNS query, and so would the user's shell.
        runtime.shutdown_background();
        return code;
    }
    let Some(matches) = matches else {
        report::notify(runtime.block_on(first_steps::text()).trim_end());
        return ExitCode::from(EXIT_NO_COMMAND);
    };
    match runtime.block_on(dispatch(&matches, tunnel, bundle)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let code = report::print_error(&error);
            if let Some(health) = health
                && report::may_be_outage(&error)
            {
                health.print_problems();
            }
            code
        }
    }
}

/// Runs the selected subcommand. If this crate does not implement the subcommand, delegates to the multi-call binary
/// through `bundle`.
async fn dispatch(matches: &ArgMatches, tunnel: Option<Arc<dyn Tunnel>>, bundle: &Bundle) -> Result<()> {
    let Some((_, subcommand)) = matches.subcommand().filter(|(name, _)| !Command::has_subcommand(name)) else {
        return commands::run(Args::from_arg_matches(matches)?, tunnel, bundle).await;
    };
    let mut out = Out::new(Global::from_arg_matches(matches)?.json);
    let result = (bundle.run_subcommand)(subcommand, &mut out).await;
    result.and(out.flush())
}
