//! Process setup shared by all Dragnet programs: help, logging, exit codes, version, metrics format and port binding.
//!
//! With the `traces` feature, `init_traced` also exports spans to a collector, at the cost of a larger binary.
//!
//! Each component decides which events to log. This crate only filters and formats them. Logs go to standard error,
//! because standard output is reserved for a program's results. A server never waits for its log: see [`output`].

mod args;
mod build;
mod chain;
pub mod command_line;
#[cfg(feature = "traces")]
mod exporter;
mod exposition;
mod listen;
pub mod output;
mod overflow;
mod queue;
pub mod recent;
pub mod redact;
pub mod relay;
#[cfg(feature = "traces")]
mod traced;
pub mod usage;

pub use args::{Args, Filter, Format};
pub use build::build_info;
pub use chain::chain;
pub use exposition::exposition;
pub use listen::{bind_any, listen};
#[cfg(feature = "traces")]
pub use traced::{Traced, init_traced};

use std::error::Error;
use std::io::{IsTerminal, stderr};
use std::process::ExitCode;

use tracing::{Subscriber, error};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::{MakeWriter, SubscriberBuilder};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt;

use crate::chain::Chain;
use crate::output::{Buffering, LogWriter};

/// Exit codes for fatal errors. `USAGE` tells a supervisor that a restart will not help.
pub mod exit {
    /// A runtime failure. A restart may help.
    pub const FAILURE: u8 = 1;
    /// The command line or the configuration is wrong. 64 is `EX_USAGE` of BSD's `sysexits.h`.
    pub const USAGE: u8 = 64;

    /// Ends the process without running destructors, after waiting up to 2 s for the queued log lines.
    #[expect(clippy::exit, reason = "the log is flushed")]
    pub fn now(code: u8) -> ! {
        crate::output::flush();
        std::process::exit(code.into())
    }
}

/// A handle showing that logging is initialized. `main` uses it to report a fatal error. Dropping it flushes the log.
#[derive(Debug)]
#[must_use = "use this to report a fatal error"]
pub struct Telemetry {
    _buffering: Option<Buffering>,
}

/// Initializes a server's logging to standard error, as configured by `args`. Lines are dropped while it is blocked.
///
/// Only the first call in a process takes effect, so a test can run several components that each initialize logging.
pub fn init(args: &Args) -> Telemetry {
    Telemetry::new(!set_subscriber(args))
}

/// Like [`init`], for a command that ends by itself. It waits for standard error, and drops no line.
pub fn init_for_command(args: &Args) {
    set_subscriber(args);
}

/// Sets the process's subscriber. Returns `false` if it already has one.
fn set_subscriber(args: &Args) -> bool {
    let filter = args.log.to_env_filter();
    let writer = LogWriter::default();
    match args.format(stderr().is_terminal()) {
        Format::Text => text(filter, use_colours(), writer).with(recent::Recorder).try_init().is_ok(),
        Format::Json => json(filter, writer).with(recent::Recorder).try_init().is_ok(),
    }
}

fn use_colours() -> bool {
    stderr().is_terminal() && colours_allowed()
}

/// Returns whether the environment allows colours: `NO_COLOR` is unset or empty, and `TERM` is not `dumb`.
fn colours_allowed() -> bool {
    let env_equals = |name: &str, value: &str| std::env::var_os(name).is_some_and(|actual| actual == value);
    std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty()) && !env_equals("TERM", "dumb")
}

impl Telemetry {
    fn new(already_set: bool) -> Self {
        if already_set {
            tracing::debug!("logging is already initialized");
            return Self { _buffering: None };
        }
        Self { _buffering: Some(output::buffer()) }
    }

    /// Logs `error` with all its causes on one line, as "a: b: c", and returns `code` as an exit code.
    ///
    /// Call it only where the error is finally handled, usually in `main`. Lower layers propagate errors without
    /// logging.
    pub fn fail(&self, code: u8, error: &dyn Error) -> ExitCode {
        error!(exit_code = code, "{}", Chain(error));
        ExitCode::from(code)
    }
}

/// Returns a builder for the log subscriber, which must not report its own errors directly to standard error.
fn base_builder() -> SubscriberBuilder {
    tracing_subscriber::fmt().log_internal_errors(false)
}

fn text<W>(filter: EnvFilter, colours: bool, writer: W) -> impl Subscriber + Send + Sync
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    base_builder().with_env_filter(filter).with_ansi(colours).with_writer(writer).finish()
}

fn json<W>(filter: EnvFilter, writer: W) -> impl Subscriber + Send + Sync
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    // One flat object per line, because log collectors index top-level fields without configuration.
    base_builder().json().flatten_event(true).with_env_filter(filter).with_writer(writer).finish()
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::{Arc, Mutex};

    use super::*;

    #[test]
    fn text_lines_have_fields_and_no_colours_when_asked() {
        let output = Output::default();
        let subscriber = text(filter("info"), false, output.writer());
        tracing::subscriber::with_default(subscriber, || tracing::warn!(lease = 7, "lease expired"));

        let line = output.take();
        assert!(line.contains("WARN") && line.contains("lease expired") && line.contains("lease=7"), "{line}");
        assert!(!line.contains('\u{1b}'), "{line:?}");
    }

    #[test]
    fn json_lines_are_flat_objects() {
        let output = Output::default();
        let subscriber = json(filter("info"), output.writer());
        tracing::subscriber::with_default(subscriber, || tracing::info!(lease = 7, "lease granted"));

        let line = output.take();
        assert!(line.starts_with('{') && line.ends_with("}\n"), "{line}");
        assert!(line.contains(r#""message":"lease granted""#) && line.contains(r#""lease":7"#), "{line}");
        assert!(!line.contains(r#""fields""#), "{line}");
    }

    #[test]
    fn lines_below_the_filter_do_not_appear() {
        let output = Output::default();
        let subscriber = text(filter("warn,telemetry::tests=error"), false, output.writer());
        tracing::subscriber::with_default(subscriber, || tracing::warn!("hidden"));

        assert_eq!(output.take(), "");
    }

    #[test]
    fn a_fatal_error_is_logged_once_with_its_causes() {
        let output = Output::default();
        let subscriber = text(filter("info"), false, output.writer());
        let error = std::io::Error::other("disk on fire");
        let code = tracing::subscriber::with_default(subscriber, || {
            Telemetry { _buffering: None }.fail(exit::FAILURE, &error)
        });
        assert_eq!(code, std::process::ExitCode::FAILURE);

        let lines = output.take();
        assert_eq!(lines.lines().count(), 1, "{lines}");
        assert!(lines.contains("disk on fire"), "{lines}");
    }

    fn filter(directives: &str) -> EnvFilter {
        directives.parse::<Filter>().unwrap().to_env_filter()
    }

    /// Captures a test's log output.
    #[derive(Clone, Default)]
    struct Output(Arc<Mutex<Vec<u8>>>);

    impl Output {
        fn writer(&self) -> impl for<'a> MakeWriter<'a> + Send + Sync + 'static {
            let output = self.clone();
            move || output.clone()
        }

        fn take(&self) -> String {
            String::from_utf8(std::mem::take(&mut *self.0.lock().unwrap())).unwrap()
        }
    }

    impl Write for Output {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
}
