//! The runtime that all controllers share.
//!
//! ```text
//! API server ─watch─► runner (one per kind) ──► each controller: fetch → plan → execute
//!      │                  ▲                              │
//!      └─watch─► children ┘ (caches)                     ├──► apply: server-side apply, skipped if unchanged
//!                                                        └──► status: conditions, and an Event for each change
//! ```
//!
//! A reconcile that changes nothing makes no API requests: reads come from watch caches, and unchanged objects are not
//! written. The exception is a resource that refers to a user's Secret, which the operator may read but not watch.

pub(crate) mod affinity;
pub(crate) mod api_time;
pub mod apply;
pub mod cache;
pub mod children;
pub mod conditions;
pub mod context;
mod events;
pub(crate) mod health;
pub(crate) mod ignored;
pub mod labels;
pub(crate) mod last_write;
pub mod leadership;
pub mod metadata;
pub mod network_policies;
pub mod orchestrators;
pub mod pods;
pub(crate) mod proxy;
pub mod runner;
pub(crate) mod secret_files;
mod security_context;
pub(crate) mod service_ports;
pub(crate) mod sidecars;
pub(crate) mod stateless;
pub mod status;
pub(crate) mod storage;
pub(crate) mod storage_class;
pub(crate) mod upgrade_limit;
pub(crate) mod volumes;
pub mod watched;

pub use context::Context;
pub use runner::{Key, OnDelete, Outcome, run};
pub use watched::Watched;

/// A failed reconcile. The runner reports it, counts it and retries later.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to {operation}")]
    Api { operation: String, source: Box<kube::Error> },
    /// An object with the required name belongs to another resource or to a user.
    #[error("{kind} {name} exists and belongs to {by}; rename one of them")]
    NameTaken { kind: String, name: String, by: String },
    #[error("failed to {operation}")]
    Cluster { operation: String, source: Box<tonic::Status> },
    #[error("{0}")]
    Other(String),
}

impl Error {
    pub fn api(operation: impl Into<String>) -> impl FnOnce(kube::Error) -> Self {
        let operation = operation.into();
        |source| Self::Api { operation, source: Box::new(source) }
    }

    /// Returns whether a concurrent write caused the error. The next reconcile sees that write.
    pub fn is_conflict(&self) -> bool {
        matches!(self, Self::Api { source, .. } if matches!(source.as_ref(), kube::Error::Api(status) if status.code == 409))
    }

    /// Returns whether the error is transient, for example because of an election or a membership change.
    pub fn is_transient(&self) -> bool {
        use tonic::Code;
        matches!(self, Self::Cluster { source, .. } if matches!(
            source.code(),
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::FailedPrecondition | Code::Aborted
        ))
    }

    /// Formats the error and its cause as one message for users.
    pub fn message(&self) -> String {
        match self {
            Self::Api { source, .. } => match source.as_ref() {
                kube::Error::Api(status) => format!("{self}: {}", status.message),
                other => format!("{self}: {other}"),
            },
            Self::Cluster { source, .. } => format!("{self}: {}", source.message()),
            Self::NameTaken { .. } | Self::Other(_) => self.to_string(),
        }
    }

    /// Returns the API server's message if the error is a rejected write. A user must fix the cause of such a
    /// rejection.
    pub fn rejection_message(&self) -> Option<&str> {
        self.rejection().map(|status| status.message.as_str())
    }

    /// Returns the API server's full status if it rejected the write.
    pub(crate) fn rejection(&self) -> Option<&kube::core::Status> {
        match self {
            Self::Api { source, .. } => match source.as_ref() {
                kube::Error::Api(status) if matches!(status.code, 400 | 403 | 422) => Some(status),
                _other => None,
            },
            Self::NameTaken { .. } | Self::Cluster { .. } | Self::Other(_) => None,
        }
    }
}
