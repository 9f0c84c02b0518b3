//! Results of key lookups.

use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

use crate::dark::Side;

/// The dataset version that a result came from, or `None` if the server does not report versions.
pub type Version = Option<Arc<str>>;

/// The result of looking up one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Lookup {
    Found { value: Vec<u8>, version: Version },
    Missing { version: Version },
    Unavailable(Reason),
}

impl Lookup {
    /// Returns the version that answered, or `None` if no server did.
    pub(crate) fn version(&self) -> Option<&Version> {
        match self {
            Self::Found { version, .. }
            | Self::Missing { version }
            | Self::Unavailable(Reason::TooLarge { version, .. }) => Some(version),
            Self::Unavailable(_) => None,
        }
    }
}

/// The results of looking up keys in one source.
#[derive(Default)]
pub(crate) struct Lookups {
    pub(crate) results: Vec<Lookup>,
    /// The versions that answered, also for the alternative spellings that are not among the results.
    pub(crate) versions: BTreeSet<Version>,
}

/// The result of looking up one key, and the source that gave it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Answer {
    pub lookup: Lookup,
    /// Whether the current or the candidate source answered. `None` if the dataset has no candidate source.
    pub source: Option<Side>,
}

/// The reason a lookup has no result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reason {
    /// No server is configured for the dataset.
    NotConfigured,
    /// The server's circuit breaker is open after repeated failures.
    CircuitOpen { server: Arc<str> },
    /// The complete response did not arrive within the deadline.
    TimedOut { server: Arc<str>, deadline: Duration },
    /// The connection failed or was lost.
    Disconnected { server: Arc<str>, message: String },
    /// The server returned an error.
    Rejected { server: Arc<str>, message: String },
    /// The dataset's version changed during every attempt, so the result cannot be attributed to a version.
    Switching { server: Arc<str> },
    /// No cluster node serves the key's slot.
    NotServed { slot: u16 },
    /// The value is too large to store in a finding.
    TooLarge { bytes: usize, version: Version },
}

impl Reason {
    /// Returns the metric label for this reason.
    pub fn label(&self) -> &'static str {
        match self {
            Self::NotConfigured => "not_configured",
            Self::CircuitOpen { .. } => "left_alone",
            Self::TimedOut { .. } => "timed_out",
            Self::Disconnected { .. } => "disconnected",
            Self::Rejected { .. } => "refused",
            Self::Switching { .. } => "switching",
            Self::NotServed { .. } => "not_served",
            Self::TooLarge { .. } => "too_large",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotConfigured => f.write_str("the worker has no server configured for this dataset"),
            Self::CircuitOpen { server } => {
                write!(f, "requests to {server} are paused after repeated failures (circuit breaker open)")
            }
            Self::TimedOut { server, deadline } => write!(f, "{server} did not answer within {deadline:?}"),
            Self::Disconnected { server, message } => write!(f, "no connection to {server}: {message}"),
            Self::Rejected { server, message } => write!(f, "{server} refused the request: {message}"),
            Self::Switching { server } => write!(f, "{server} switched versions during every attempt"),
            Self::NotServed { slot } => write!(f, "no server owns hash slot {slot}"),
            Self::TooLarge { bytes, .. } => write!(f, "the value is too large to store: {bytes} bytes"),
        }
    }
}
