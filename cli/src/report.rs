//! Prints errors with their causes and hints, and maps them to exit codes.

use std::{
    fmt::{self, Write as _},
    process::ExitCode,
};

use client::{
    Notice,
    text::{cause_message, error_chain},
};
use protocol::client::{Error as CallError, Moved, moved_hint};
use sql::QueryError;
use telemetry::exit;

use crate::{
    kubectl::plugin,
    render::{StdoutClosed, eprint_line, one_line, plural},
    signals::Interrupted,
};

/// A usage error. Exits with code 64.
#[derive(Debug)]
pub struct UsageError(pub String);

impl fmt::Display for UsageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for UsageError {}

/// An error whose details have already been printed.
#[derive(Debug)]
pub struct AlreadyReported;

impl fmt::Display for AlreadyReported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("see above")
    }
}

impl std::error::Error for AlreadyReported {}

/// A failure with its own nonzero exit code, such as a result that failed a check that the user requested.
#[derive(Debug)]
pub struct CheckFailed {
    pub exit_code: u8,
    pub message: String,
}

impl fmt::Display for CheckFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for CheckFailed {}

/// Prints a warning or note to standard error.
pub fn notify(text: impl fmt::Display) {
    eprint_line(text);
}

/// Prints a notice from the cluster client to standard error.
pub fn print_notice(notice: Notice) {
    notify(match notice {
        Notice::Retrying { cause } => format!("note: retrying: {}", one_line(&cause)),
        Notice::WaitingForLeader { timeout } => {
            format!("note: no leader is reachable; waiting up to {} s", timeout.as_secs())
        }
        Notice::WaitingForMove { timeout } => {
            format!("note: no cell serves the tenant at the moment; waiting up to {} s", timeout.as_secs())
        }
        Notice::WaitingForWorker => "note: the worker pool is scaled to zero; waiting for a worker to start".to_owned(),
        Notice::StaleRead => "note: no leader is reachable; the result may be out of date".to_owned(),
        Notice::ReadingThroughLeader { cause } => {
            format!("note: reading findings through the leader: {}", error_chain(&cause))
        }
        Notice::SkippedFindings { ruleset, corpus, segment, findings, cause } => {
            let (findings, cause) = (plural(findings.into(), "finding"), one_line(&error_chain(&cause)));
            format!("warning: skipped {findings} of {ruleset} in segment {segment} of {corpus}: {cause}")
        }
    });
}

/// Prints the error and its causes to standard error, and returns the exit code.
///
/// A closed standard output (`dragnet findings | head`) counts as success. An interruption prints nothing.
pub fn print_error(error: &anyhow::Error) -> ExitCode {
    if error.is::<StdoutClosed>() {
        return ExitCode::SUCCESS;
    }
    if let Some(interrupted) = error.downcast_ref::<Interrupted>() {
        return ExitCode::from(interrupted.exit_code());
    }
    if !error.is::<AlreadyReported>() {
        eprint_line(format_error(error).trim_end());
    }
    if let Some(failed) = error.downcast_ref::<CheckFailed>() {
        return ExitCode::from(failed.exit_code);
    }
    let usage = error
        .chain()
        .any(|cause| cause.is::<UsageError>() || matches!(cause.downcast_ref(), Some(sql::Error::Query(_))));
    ExitCode::from(if usage { exit::USAGE } else { exit::FAILURE })
}

/// Returns whether a fault of the cluster may have caused the error, as opposed to the user's input or a signal.
pub fn may_be_outage(error: &anyhow::Error) -> bool {
    !(error.is::<StdoutClosed>() || error.is::<Interrupted>() || error.is::<UsageError>())
}

/// Formats an error with its causes and a hint.
pub fn format_error(error: &anyhow::Error) -> String {
    let mut lines: Vec<String> = Vec::new();
    for cause in error.chain() {
        let line = cause_message(cause);
        // The transport wraps an error in several layers that repeat it or add nothing.
        let adds_information =
            !line.is_empty() && line != "transport error" && !lines.iter().any(|earlier| earlier.ends_with(&line));
        if adds_information {
            lines.push(line);
        }
    }
    let mut text = String::new();
    for (depth, line) in lines.iter().enumerate() {
        let lead = if depth == 0 { "error" } else { "  because" };
        // Indent continuation lines, so that untrusted text cannot forge one of our lines.
        let _ = writeln!(text, "{lead}: {}", line.replace('\n', "\n    "));
    }
    if let Some(help) = help(error) {
        let _ = writeln!(text, "   help: {help}");
    }
    text
}

/// Returns a suggestion for what to do about an error.
fn help(error: &anyhow::Error) -> Option<&'static str> {
    let is_tls_failure = error.chain().any(is_certificate_error);
    error.chain().find_map(|cause| {
        let call = || call_help(cause.downcast_ref()?, is_tls_failure);
        call().or_else(|| client_help(cause.downcast_ref()?)).or_else(|| query_help(cause.downcast_ref()?))
    })
}

fn call_help(error: &CallError, is_tls_failure: bool) -> Option<&'static str> {
    match error {
        CallError::NoLeader { .. } if is_tls_failure => Some(
            "you and the cluster do not trust the same CA, or a certificate has expired; check --identity or \
             DRAGNET_IDENTITY, or run `dragnet login` for a cluster in Kubernetes",
        ),
        CallError::NoLeader { .. } if plugin::is_active() => Some(
            "`kubectl dragnet status` shows which members are reachable, and `kubectl describe orchestrator` shows the \
             cluster's conditions",
        ),
        CallError::NoLeader { .. } => Some(
            "start a local cluster with `dragnet up`, or select a running one with --cluster HOST:PORT or \
             DRAGNET_CLUSTER; `dragnet status` shows which members are reachable",
        ),
        CallError::Address { .. } => Some("use HOST:PORT, such as 127.0.0.1:7601, and separate addresses with commas"),
        CallError::Busy { .. } => Some("try again later; `dragnet status` shows the backlog"),
        CallError::Failing { .. } => Some("fix the cause and try again"),
        CallError::Rejected(status) if status.code() == tonic::Code::Unimplemented => {
            Some("the cluster runs an older release than this client; upgrade the cluster first")
        }
        CallError::Rejected(status) if moved_hint(status).is_some_and(|moved| moved != Moved::Pending) => {
            Some("set --cluster or DRAGNET_CLUSTER to the router's address")
        }
        CallError::Rejected(_) => None,
    }
}

fn client_help(error: &client::Error) -> Option<&'static str> {
    match error {
        client::Error::NoSuchRuleset(_) => Some("`dragnet rules list` shows all rulesets"),
        client::Error::NoSuchCorpus(_) => Some("`dragnet corpus list` shows all corpora"),
        client::Error::Incomplete { .. } => Some(
            "active hunts rescan those segments automatically (see `dragnet cluster storage`); to run a whole hunt \
             again, use `dragnet hunt rescan RULESET`",
        ),
        client::Error::MissingCells { .. } => Some("`dragnet tenant list` shows the tenants of each cell"),
        _ => None,
    }
}

fn query_help(error: &sql::Error) -> Option<&'static str> {
    let sql::Error::Query(error) = error else { return None };
    match error {
        QueryError::Empty => Some("try `dragnet sql 'select * from hunts'`"),
        QueryError::MultipleStatements => Some("to run several queries, pass them on standard input"),
        QueryError::UnknownColumn(_) => Some("`dragnet sql .tables` lists the columns"),
        QueryError::NotSelect | QueryError::UnknownTable { .. } | QueryError::Other(_) => None,
    }
}

/// Returns whether `cause` is a TLS certificate error. Matches on the message text, because the HTTP/2 layer does not
/// preserve the error's type.
fn is_certificate_error(cause: &(dyn std::error::Error + 'static)) -> bool {
    let text = cause.to_string();
    text.contains("received fatal alert") || text.contains("invalid peer certificate")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_follow_the_error_without_repetition() {
        let error = anyhow::anyhow!("connection refused").context("transport: connection refused").context("no answer");
        assert_eq!(format_error(&error), "error: no answer\n  because: transport: connection refused\n");
    }

    #[test]
    fn continuation_lines_are_indented() {
        let error = anyhow::anyhow!("no worker is called a\nerror: all is lost");
        assert_eq!(format_error(&error), "error: no worker is called a\n    error: all is lost\n");
    }

    #[test]
    fn unreachable_cluster_error_has_a_hint() {
        let source = Box::new(tonic::Status::unavailable("connection refused"));
        let waited = std::time::Duration::from_secs(1);
        let error = CallError::NoLeader { waited, addresses: "a:1".to_owned(), source };
        let text = format_error(&anyhow::Error::new(error));
        assert!(text.contains("dragnet up") && text.contains("because: connection refused"), "{text}");
        assert!(!text.contains("MetadataMap"), "{text}");
    }
}
