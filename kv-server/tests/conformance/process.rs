//! Finds and runs third-party programs.

use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Finds a program on `PATH` or in Go's default installation directory.
pub(crate) fn program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path).chain([PathBuf::from("/usr/local/go/bin")]);
    dirs.map(|dir| dir.join(name)).find(|file| file.is_file())
}

/// Skips the test because `program` is missing.
pub(crate) fn skip_without(program: &str) {
    testkit::skip(format!("{program} is missing; `make setup` installs it"));
}

/// Runs a command to completion. The error includes its output.
pub(crate) fn run(command: &mut Command) -> io::Result<()> {
    let output = command.stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    let printed = [output.stdout, output.stderr].concat();
    Err(io::Error::other(format!("{command:?} exited with {}: {}", output.status, String::from_utf8_lossy(&printed))))
}
