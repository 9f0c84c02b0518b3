//! Decides which in-flight files to retry after a scanner dies.

use types::Exception;

/// The cause of a scanner's unexpected exit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExitCause {
    /// The scanner exited because of a signal, the memory limit or an error. This includes a kill by another process.
    Crashed,
    /// The scanner made no progress within the timeout, so the worker killed it.
    Hung,
}

/// A file that was sent to a scanner and has no result yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InFlight {
    /// Position among all files sent to this scanner process, starting at 1.
    pub sequence: u64,
    /// Whether a scanner has already crashed on this file.
    pub suspect: bool,
}

/// How to handle an in-flight file after its scanner died.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetryDecision {
    /// Resend the file. It was not being scanned when the scanner died.
    Resend,
    /// Retry the file with nothing else in flight. The scanner crashed on it, but the cause may have been external.
    RetryIsolated,
    /// Do not retry the file. Record this exception as its outcome.
    Excepted(Exception),
}

/// Decides which files to retry after a scanner crashed or hung. Returns one decision per file in `in_flight`, in
/// order.
///
/// Only the last file that the scanner started, with sequence number `last_started`, is blamed. The others are resent:
/// either their results were lost or they were never started. A file that hung is not retried, because it already had
/// the full timeout.
pub fn retry_decisions(cause: ExitCause, last_started: u64, in_flight: &[InFlight]) -> Vec<RetryDecision> {
    let decide = |file: &InFlight| match (file.sequence == last_started, cause, file.suspect) {
        (false, _, _) => RetryDecision::Resend,
        (true, ExitCause::Hung, _) => RetryDecision::Excepted(Exception::TimedOut),
        (true, ExitCause::Crashed, false) => RetryDecision::RetryIsolated,
        (true, ExitCause::Crashed, true) => RetryDecision::Excepted(Exception::Crashed),
    };
    in_flight.iter().map(decide).collect()
}
