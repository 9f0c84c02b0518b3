//! Runs subprocesses and captures their output. Errors include the command line.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, bail};

/// Copies an executable so that the copy can be run immediately.
///
/// `fs::copy` is not suitable. If another thread forks during the copy, the child inherits the writable descriptor, and
/// running the copy then fails with `ETXTBSY`.
pub fn copy_program(from: &Path, to: &Path) -> Result<()> {
    let mut command = Command::new("cp");
    command.arg("--").arg(from).arg(to);
    run(command, None).map(drop)
}

/// Runs a command to completion and returns its standard output.
///
/// # Errors
/// If it fails to start or exits with a nonzero status. The error includes the command and its output.
pub fn run(command: Command, input: Option<&str>) -> Result<String> {
    let command_line = display_command(&command);
    let output = output(command, input)?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!("`{command_line}` failed with {}: {}{}", output.status, stdout.trim_end(), stderr.trim_end());
    }
    Ok(stdout)
}

/// Runs a command to completion with `input` on standard input, and returns its output regardless of the exit status.
///
/// # Errors
/// If it fails to start.
pub fn output(mut command: Command, input: Option<&str>) -> Result<Output> {
    let command_line = display_command(&command);
    command.stdin(if input.is_some() { Stdio::piped() } else { Stdio::null() });
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("failed to start `{command_line}`"))?;
    if let (Some(input), Some(mut pipe)) = (input, child.stdin.take()) {
        // This cannot deadlock: these programs read all input before their output fills the pipe. Ignore write errors,
        // because a program that exited early reports its own.
        drop(pipe.write_all(input.as_bytes()));
    }
    child.wait_with_output().with_context(|| format!("failed to wait for `{command_line}`"))
}

fn display_command(command: &Command) -> String {
    let argv = std::iter::once(command.get_program()).chain(command.get_args());
    let mut command_line = argv.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    // Truncate inline scripts, which would clutter the error.
    if let Some((end, _)) = command_line.char_indices().nth(600) {
        command_line.truncate(end);
        command_line.push('…');
    }
    command_line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_includes_the_command_and_its_stderr() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo no luck >&2; exit 3"]);
        let error = run(command, None).unwrap_err().to_string();
        assert!(error.contains("sh -c") && error.contains("no luck"), "{error}");
    }

    #[test]
    fn input_is_read_and_output_is_returned() {
        assert_eq!(run(Command::new("cat"), Some("fish")).unwrap(), "fish");
    }
}
