//! Asks the user to confirm an action, but never makes a script wait.

use std::{
    env,
    io::{IsTerminal as _, stdin},
};

use anyhow::{Context as _, Result};
use rustix::{process::getpgrp, termios::tcgetpgrp};

use crate::render::{Out, eprint_colored, one_line, stderr_is_terminal};

/// Asks a question on standard error, and returns whether the answer is yes. Returns true without asking if there is no
/// user to answer.
pub(crate) fn confirm(question: &str, out: &mut Out) -> Result<bool> {
    if !is_interactive(out) {
        return Ok(true);
    }
    out.flush()?;
    eprint_colored(&format!("{} [y/N] ", one_line(question)))?;
    let mut answer = String::new();
    if stdin().read_line(&mut answer).context("failed to read the answer")? == 0 {
        eprint_colored("\n")?;
    }
    Ok(["y", "yes"].iter().any(|yes| answer.trim().eq_ignore_ascii_case(yes)))
}

/// Returns whether a user can see a question and answer it.
pub(crate) fn is_interactive(out: &Out) -> bool {
    // Some CI services run their jobs in a terminal.
    let is_ci = env::var_os("CI").is_some_and(|value| !value.is_empty() && value != "false");
    // A background process, as under `timeout`, is stopped when it reads from its terminal.
    let is_background = tcgetpgrp(stdin()).is_ok_and(|foreground| foreground != getpgrp());
    stdin().is_terminal() && stderr_is_terminal() && !out.is_json() && !is_ci && !is_background
}
