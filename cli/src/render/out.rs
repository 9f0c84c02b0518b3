//! The only module that writes to standard output and standard error, so that untrusted text is escaped in one place.
//!
//! The reader may close standard output at any time. Commands that run as servers use [`telemetry::output`] to drop lines
//! while standard error is blocked. All others wait for it.

use std::{
    fmt::{self, Display},
    fs::File,
    io::{BufWriter, ErrorKind, IsTerminal, Stderr, Stdout, Write},
    mem,
    os::fd::AsFd as _,
    thread,
};

use anstream::{AutoStream, ColorChoice, stream::RawStream};
use anyhow::{Context as _, Result};
use indicatif::ProgressDrawTarget;
use serde::Serialize;
use telemetry::output::write_stderr;
use tokio::sync::oneshot;

use super::{Styled, escape_control, escape_control_bytes, escape_control_json};

/// The error for a closed standard output, as when `head` exits.
#[derive(Debug)]
pub struct StdoutClosed;

impl Display for StdoutClosed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("standard output was closed by its reader")
    }
}

impl std::error::Error for StdoutClosed {}

#[expect(clippy::disallowed_methods, reason = "this module owns the output streams")]
fn stdout() -> Stdout {
    std::io::stdout()
}

#[expect(clippy::disallowed_methods, reason = "this module owns the output streams")]
fn stderr() -> Stderr {
    std::io::stderr()
}

/// Returns whether to write color codes to a stream: it is a terminal that has color, and neither `NO_COLOR` nor
/// `CLICOLOR=0` is set. A pipe never gets them, even with `CLICOLOR_FORCE`.
fn has_color(stream: &impl RawStream) -> bool {
    anstream::stream::IsTerminal::is_terminal(stream) && AutoStream::choice(stream) != ColorChoice::Never
}

/// Writes an escaped line to standard error, with its label in color; see [`Styled::message`].
pub fn eprint_line(text: impl Display) {
    eprint_styled(&Styled::message(text.to_string()));
}

/// Writes an escaped line to standard error. Ignores write errors, which could not be reported anywhere.
pub fn eprint_styled(text: &Styled) {
    write_stderr((text.render(stderr_has_color()) + "\n").as_bytes());
}

/// Writes a line of JSON to standard error.
pub fn eprint_json(text: &str) {
    write_stderr(format!("{}\n", escape_control_json(text)).as_bytes());
}

/// Writes text with color codes to standard error. The caller must escape untrusted parts, and should use color only if
/// [`stderr_has_color`] returns true.
pub fn eprint_colored(text: &str) -> Result<()> {
    stderr().write_all(text.as_bytes()).context("failed to write to standard error")
}

/// Returns whether standard error should get color codes.
pub fn stderr_has_color() -> bool {
    has_color(&stderr())
}

/// Returns whether standard error is a terminal.
pub fn stderr_is_terminal() -> bool {
    stderr().is_terminal()
}

/// Returns whether standard output is a terminal.
pub fn stdout_is_terminal() -> bool {
    stdout().is_terminal()
}

/// Writes bytes to standard output. The bytes are escaped only if standard output is a terminal.
pub fn print_bytes(bytes: &[u8]) -> Result<()> {
    let mut stdout = stdout().lock();
    let written =
        if stdout.is_terminal() { stdout.write_all(&escape_control_bytes(bytes)) } else { stdout.write_all(bytes) };
    written.and_then(|()| stdout.flush()).map_err(write_error)
}

/// Writes a line of bytes to standard error. The bytes are escaped only if standard error is a terminal.
pub fn eprint_bytes(line: &[u8]) {
    let mut stderr = stderr().lock();
    let line = if stderr.is_terminal() { escape_control_bytes(line) } else { line.to_vec() };
    let _ = stderr.write_all(&[&line, &b"\n"[..]].concat());
}

/// Buffered standard output. Writes text by default, or one JSON object per line with `--json`.
#[derive(Debug)]
pub struct Out {
    stdout: BufWriter<Stdout>,
    json: bool,
    terminal: bool,
    bars: bool,
    color: bool,
    /// The lines of JSON so far, if they are collected instead of printed.
    captured: Option<Vec<String>>,
}

impl Out {
    pub fn new(json: bool) -> Self {
        let bars = !json && !ProgressDrawTarget::stdout().is_hidden();
        let color = !json && has_color(&stdout());
        Self { stdout: BufWriter::new(stdout()), json, terminal: stdout_is_terminal(), bars, color, captured: None }
    }

    /// Creates a JSON output that keeps its lines for [`Self::into_captured`].
    pub(crate) fn capturing() -> Self {
        Self { captured: Some(Vec::new()), ..Self::new(true) }
    }

    pub(crate) fn into_captured(self) -> Vec<String> {
        self.captured.unwrap_or_default()
    }

    /// Returns whether the output is JSON, as selected by `--json` or `--format json`.
    pub fn is_json(&self) -> bool {
        self.json
    }

    /// Returns whether standard output is a terminal.
    pub fn is_terminal(&self) -> bool {
        self.terminal
    }

    /// Returns whether progress bars can be drawn. Dumb terminals, as in editors or on serial lines, cannot move the
    /// cursor.
    pub fn has_bars(&self) -> bool {
        self.bars
    }

    /// Writes a line of text with control characters escaped.
    pub fn line(&mut self, text: impl Display) -> Result<()> {
        let written = writeln!(self.stdout, "{}", escape_control(&text.to_string()));
        written.map_err(write_error)
    }

    /// Like [`Self::line`], but in color if standard output has color.
    pub fn styled(&mut self, text: impl Into<Styled>) -> Result<()> {
        let written = writeln!(self.stdout, "{}", text.into().render(self.color));
        written.map_err(write_error)
    }

    pub fn object(&mut self, object: &impl Serialize) -> Result<()> {
        let text = serde_json::to_string(object).context("failed to write the output as JSON")?;
        self.json(&text)
    }

    /// Writes a JSON value as one line, with sorted keys.
    pub fn value(&mut self, value: &serde_json::Value) -> Result<()> {
        let mut value = value.clone();
        value.sort_all_objects();
        self.object(&value)
    }

    /// Writes a line of JSON.
    pub fn json(&mut self, text: &str) -> Result<()> {
        if let Some(captured) = &mut self.captured {
            captured.push(text.to_owned());
            return Ok(());
        }
        let written = writeln!(self.stdout, "{}", escape_control_json(text));
        written.map_err(write_error)
    }

    /// Writes bytes without escaping and without a trailing newline.
    pub fn raw(&mut self, bytes: &[u8]) -> Result<()> {
        self.stdout.write_all(bytes).map_err(write_error)
    }

    /// Flushes the buffer. Call this before waiting, so that the user sees all output so far.
    pub fn flush(&mut self) -> Result<()> {
        self.stdout.flush().map_err(write_error)
    }

    /// Like [`Self::flush`], but writes on another thread, so that a stalled reader blocks neither the caller's other
    /// work nor the exit of the process. Use it only for a command's last output, which later writes could overtake.
    pub async fn flush_in_background(&mut self) -> Result<()> {
        // A blocked write through `Stdout` would hold its lock, which the flush at exit needs.
        let descriptor = stdout().as_fd().try_clone_to_owned().map_err(write_error)?;
        let (_, buffer) = mem::replace(&mut self.stdout, BufWriter::new(stdout())).into_parts();
        let buffer = buffer?;
        let (done, written) = oneshot::channel();
        let write = move || {
            crate::signals::block_in_current_thread();
            drop(done.send(File::from(descriptor).write_all(&buffer)));
        };
        thread::Builder::new().name("stdout".to_owned()).spawn(write).map_err(write_error)?;
        written.await?.map_err(write_error)
    }
}

fn write_error(error: std::io::Error) -> anyhow::Error {
    match error.kind() {
        ErrorKind::BrokenPipe => StdoutClosed.into(),
        _ => anyhow::Error::new(error).context("failed to write to standard output"),
    }
}
