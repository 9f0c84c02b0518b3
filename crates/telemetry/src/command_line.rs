//! Parses command lines with clap, but keeps examples in help text from being wrapped.
//!
//! clap wraps help at the terminal width, even inside a command, which breaks copy and paste.

use std::{
    ffi::OsString,
    io::{IsTerminal as _, Write as _, stderr, stdout},
};

use clap::{
    ArgMatches, Command, Error, Parser,
    error::{ErrorKind, Result},
};

/// Replaces the spaces in help examples until they are printed, so that clap cannot wrap the examples. As a private-use
/// code point, it cannot clash with real help text.
const NO_BREAK_SPACE: char = '\u{e000}';

/// Parses a command line whose first item is the program name. On a usage error or a request for help, prints the error
/// or the help and exits.
pub fn parse<A: Parser>(args: impl IntoIterator<Item = OsString>) -> A {
    try_parse(args).unwrap_or_else(|error| crate::exit::now(print(&error)))
}

/// Parses a command line without exiting. Pass the error to [`print()`].
pub fn try_parse<A: Parser>(args: impl IntoIterator<Item = OsString>) -> Result<A> {
    let mut command = with_unwrapped_examples(A::command());
    let mut matches = command.try_get_matches_from_mut(args)?;
    A::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
}

/// Like [`try_parse`], for a command that is assembled at run time.
pub fn try_get_matches(command: fn() -> Command, args: &[OsString]) -> Result<ArgMatches> {
    // Protecting the examples of every subcommand is a noticeable part of a short run, and only help shows them.
    match command().try_get_matches_from(args) {
        Err(error) if is_help(&error) => with_unwrapped_examples(command()).try_get_matches_from(args),
        result => result,
    }
}

fn is_help(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand)
}

/// Prints a clap error. Usage errors go to standard error; help and version text go to standard output. Returns the
/// exit code.
pub fn print(error: &Error) -> u8 {
    let use_stderr = error.use_stderr();
    let text = render(error, if use_stderr { stderr().is_terminal() } else { stdout().is_terminal() });
    // The pipe may be closed.
    let _ = if use_stderr { stderr().write_all(text.as_bytes()) } else { stdout().write_all(text.as_bytes()) };
    u8::try_from(error.exit_code()).unwrap_or(2)
}

fn render(error: &Error, is_terminal: bool) -> String {
    let text = error.render();
    let text = if is_terminal && crate::colours_allowed() { text.ansi().to_string() } else { text.to_string() };
    text.replace(NO_BREAK_SPACE, " ")
}

/// Protects the examples of a command and all its subcommands from wrapping. Examples are the indented lines of
/// `after_help`.
fn with_unwrapped_examples(command: Command) -> Command {
    let after_help = command.get_after_help().map(|after_help| after_help.ansi().to_string());
    let command = match after_help {
        Some(after_help) => command.after_help(protect_examples(&after_help)),
        None => command,
    };
    command.mut_subcommands(with_unwrapped_examples)
}

fn protect_examples(after_help: &str) -> String {
    let protect = |line: &str| {
        if line.starts_with("  ") { line.replace(' ', &NO_BREAK_SPACE.to_string()) } else { line.to_owned() }
    };
    after_help.split('\n').map(protect).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Parser)]
    #[command(
        name = "program",
        term_width = 40,
        after_help = "\
A remark that is longer than the forty columns of this terminal.

Examples:
  program --an-option 'with a value'   which is what it takes"
    )]
    struct Program {
        #[command(subcommand)]
        command: Sub,
    }

    #[derive(Debug, clap::Subcommand)]
    enum Sub {
        /// Does it
        #[command(after_help = "Example:\n  program do --this --that --and 'something else' --whatever")]
        Do,
    }

    fn output_of(line: &str, is_terminal: bool) -> (String, Error) {
        let error = try_parse::<Program>(line.split(' ').map(OsString::from)).unwrap_err();
        (render(&error, is_terminal), error)
    }

    #[test]
    fn wraps_help_text_but_not_examples() {
        for is_terminal in [false, true] {
            let (help, error) = output_of("program --help", is_terminal);
            assert!(help.contains("\n  program --an-option 'with a value'   which is what it takes"), "{help}");
            assert!(help.contains("\nA remark that is longer than the forty\ncolumns of this terminal.\n"), "{help}");
            assert!(!error.use_stderr() && error.exit_code() == 0);
        }
        let (help, _) = output_of("program do --help", false);
        assert!(help.contains("\n  program do --this --that --and 'something else' --whatever\n"), "{help}");
    }

    #[test]
    fn assembled_command_does_not_wrap_examples_either() {
        // Without a subcommand, clap prints the help too.
        for line in ["program --help", "program help", "program"] {
            let args: Vec<_> = line.split(' ').map(OsString::from).collect();
            let error = try_get_matches(<Program as clap::CommandFactory>::command, &args).unwrap_err();
            let help = render(&error, false);
            assert!(help.contains("\n  program --an-option 'with a value'   which is what it takes"), "{help}");
        }
    }

    #[test]
    fn usage_errors_keep_the_clap_format() {
        let (message, error) = output_of("program do --it", false);
        assert!(message.starts_with("error: unexpected argument '--it'") && error.exit_code() == 2, "{message}");
        assert!(try_parse::<Program>(["program", "do"].map(OsString::from)).is_ok());
    }
}
