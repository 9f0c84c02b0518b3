//! `dragnet site`, whose only subcommand is the controller.

use std::{ffi::OsString, process::ExitCode};

use clap::{Command, CommandFactory as _};
use router::control;
use telemetry::command_line;

pub(crate) fn command() -> Command {
    Command::new("site")
        .bin_name("dragnet site")
        .display_name("dragnet-site")
        .about("Run the controller of a site of several cells")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(control::Args::command().name("control"))
}

/// Runs the subcommand and returns its exit code. `args` starts with the program name.
pub(crate) fn run(args: Vec<OsString>) -> ExitCode {
    match command_line::try_get_matches(command, &args) {
        Ok(_) => control::run(args[1..].to_vec()),
        Err(error) => command_line::print(&error).into(),
    }
}
