//! The client's error type and its classification.

use std::time::Duration;

use protocol::{
    ConvertError,
    client::{Error as CallError, Moved},
};
use tonic::{Code, Status};
use types::Name;

use crate::{pool::is_worker_starting, site::moved_hint_of, storage::OpenError, text::plural};

/// A result whose error is an [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A failure to read or change a cluster's state.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request could not be delivered, or the cluster rejected it.
    #[error("failed to {operation}")]
    Request { operation: String, source: CallError },
    /// The caller's input is invalid. The message says what to change.
    #[error("{0}")]
    InvalidInput(String),
    /// The request does not fit the cluster's current state. The message says what to do.
    #[error("{0}")]
    Conflict(String),
    /// Rules of a held feed update were disabled, and accepting the update then failed.
    #[error("the rules are now disabled, but the revision was not accepted; try again")]
    AcceptAfterDisabling { source: Box<Error> },
    /// The leader does not implement the request.
    #[error("failed to {operation}: the leader runs an older release; upgrade every member first")]
    Unsupported { operation: String },
    /// A member refused to authenticate or authorize the client. Trying another member would give the same result.
    #[error("{}", .0.message())]
    AccessDenied(Box<Status>),
    /// A request to one particular member failed.
    #[error("no response from {address}")]
    Member { address: String, source: Box<Status> },
    #[error("no response within {} s", .0.as_secs())]
    Timeout(Duration),
    /// A streamed response failed or ended early.
    #[error("the response was interrupted; try again")]
    Interrupted { source: Option<Box<Status>> },
    #[error("the response ended after {received} of {expected} bytes; try again")]
    Truncated { received: u64, expected: u64 },
    #[error("the leader sent an invalid response")]
    InvalidResponse(#[from] ConvertError),
    #[error("there is no ruleset {0}")]
    NoSuchRuleset(Name),
    #[error("there is no corpus {0}")]
    NoSuchCorpus(Name),
    #[error("there is no destination {0}; `dragnet alerts list` shows the names")]
    NoSuchDestination(Name),
    #[error("ruleset {0} has no feed; `dragnet feeds list` shows the feeds")]
    NoSuchFeed(Name),
    #[error("the feed of {0} holds no revision for review")]
    NothingHeld(Name),
    /// No stored file has the requested content. The message says why.
    #[error("{0}")]
    NoSuchFile(String),
    /// No file was found, but a gap may hide one. The message says what to do.
    #[error("{0}")]
    Inconclusive(String),
    /// The cluster's object storage cannot be read directly.
    #[error("cannot access the object storage {url} from here")]
    OpenStorage { url: String, source: OpenError },
    #[error("failed to read {object}")]
    ReadObject { object: &'static str, source: store::Error },
    #[error("failed to decode object {key}")]
    DecodeFindings { key: String, source: findings::Error },
    #[error("failed to decode object {key}")]
    DecodeManifest { key: String, source: corpus::Error },
    #[error("failed to decode ruleset {ruleset}")]
    DecodeRuleset { ruleset: Name, source: serde_json::Error },
    /// A findings object decodes, but its number of findings differs from the number that the leader recorded.
    #[error("object {key} has {found} findings, but the leader recorded {expected}")]
    CountMismatch { key: String, found: usize, expected: u32 },
    /// Some findings objects are missing or corrupt. All others were read.
    #[error(
        "the result is incomplete: {} in {} could not be read",
        plural(*.findings, "finding"),
        plural(*.objects, "object")
    )]
    Incomplete { findings: u64, objects: u64 },
    /// A router's response is incomplete. These cells did not respond, so their tenants are missing.
    #[error("the result is incomplete: {} did not respond ({})", plural(.cells.len() as u64, "cell"), .cells.join(", "))]
    MissingCells { cells: Vec<String> },
}

/// The category of an error, with the corresponding HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The request is invalid (400).
    InvalidInput,
    /// The client has no valid credentials (401).
    Unauthenticated,
    /// The client's role does not allow the request (403).
    PermissionDenied,
    /// A named corpus, ruleset or object does not exist (404).
    NotFound,
    /// The request conflicts with the cluster's current state (409).
    Conflict,
    /// The cluster runs a release that does not support the request (501).
    Unsupported,
    /// The cluster or its storage is unreachable or overloaded, so a retry may succeed (503).
    Unavailable,
    /// Stored data is damaged, or there is a bug or a configuration error (500).
    Internal,
}

impl Error {
    /// Returns the category of this error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Request { .. } if self.moved_hint() == Some(Moved::Pending) => ErrorKind::Unavailable,
            Self::Request { source: CallError::Rejected(status), .. } | Self::AccessDenied(status) => {
                ErrorKind::from_code(status.code())
            }
            Self::Request { source: CallError::Address { .. }, .. } => ErrorKind::Internal,
            Self::Request {
                source: CallError::NoLeader { .. } | CallError::Busy { .. } | CallError::Failing { .. },
                ..
            }
            | Self::Member { .. }
            | Self::MissingCells { .. }
            | Self::Timeout(_)
            | Self::Interrupted { .. }
            | Self::Truncated { .. }
            | Self::OpenStorage { .. } => ErrorKind::Unavailable,
            Self::Unsupported { .. } => ErrorKind::Unsupported,
            Self::InvalidInput(_) => ErrorKind::InvalidInput,
            Self::Conflict(_) | Self::Inconclusive(_) => ErrorKind::Conflict,
            Self::AcceptAfterDisabling { source } => source.kind(),
            Self::NoSuchRuleset(_)
            | Self::NoSuchCorpus(_)
            | Self::NoSuchDestination(_)
            | Self::NoSuchFeed(_)
            | Self::NothingHeld(_)
            | Self::NoSuchFile(_) => ErrorKind::NotFound,
            Self::ReadObject { source, .. } if source.is_retryable() => ErrorKind::Unavailable,
            Self::ReadObject { .. }
            | Self::InvalidResponse(_)
            | Self::DecodeFindings { .. }
            | Self::DecodeManifest { .. }
            | Self::DecodeRuleset { .. }
            | Self::CountMismatch { .. }
            | Self::Incomplete { .. } => ErrorKind::Internal,
        }
    }

    /// Returns whether the leader rejected the request, in which case a retry will not help.
    pub fn is_rejected(&self) -> bool {
        matches!(self, Self::Request { source: CallError::Rejected(_), .. })
    }

    /// Returns whether the request needs a worker that is still starting. The request can be repeated.
    pub fn is_worker_starting(&self) -> bool {
        if let Self::AcceptAfterDisabling { source } = self {
            return source.is_worker_starting();
        }
        matches!(self, Self::Request { source, .. } if is_worker_starting(source))
    }

    /// Returns a hint about where the tenant has moved. The hint is present only if a cell rejected the request because
    /// it does not serve the tenant.
    pub fn moved_hint(&self) -> Option<Moved> {
        let Self::Request { source, .. } = self else { return None };
        moved_hint_of(source)
    }

    /// Returns a constructor of [`Error::Request`], for use with `map_err`.
    pub fn request(operation: &str) -> impl FnOnce(CallError) -> Self {
        move |source| Self::Request { operation: operation.to_owned(), source }
    }

    /// Returns the error for a stream that failed with `status`.
    pub fn interrupted(status: Status) -> Self {
        Self::Interrupted { source: Some(Box::new(status)) }
    }
}

impl ErrorKind {
    fn from_code(code: Code) -> Self {
        match code {
            Code::InvalidArgument | Code::OutOfRange => Self::InvalidInput,
            Code::Unauthenticated => Self::Unauthenticated,
            Code::PermissionDenied => Self::PermissionDenied,
            Code::NotFound => Self::NotFound,
            Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted => Self::Conflict,
            Code::Unimplemented => Self::Unsupported,
            Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted | Code::Cancelled => Self::Unavailable,
            Code::Ok | Code::Unknown | Code::Internal | Code::DataLoss => Self::Internal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_request_is_classified_by_its_status_code() {
        for (status, kind) in [
            (Status::invalid_argument(""), ErrorKind::InvalidInput),
            (Status::unauthenticated(""), ErrorKind::Unauthenticated),
            (Status::permission_denied(""), ErrorKind::PermissionDenied),
            (Status::not_found(""), ErrorKind::NotFound),
            (Status::unimplemented(""), ErrorKind::Unsupported),
        ] {
            let error = Error::request("list hunts")(CallError::Rejected(Box::new(status)));
            assert_eq!((error.kind(), error.is_rejected()), (kind, true));
        }
    }

    #[test]
    fn missing_leader_is_transient() {
        let source = Box::new(Status::unavailable("connection refused"));
        let source = CallError::NoLeader { waited: Duration::ZERO, addresses: "a:1".to_owned(), source };
        let error = Error::request("list hunts")(source);
        assert_eq!((error.kind(), error.is_rejected()), (ErrorKind::Unavailable, false));
    }
}
