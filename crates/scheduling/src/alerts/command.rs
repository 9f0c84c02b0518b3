//! The commands that change destinations and record deliveries.

use serde::{Deserialize, Serialize};
use types::{DestinationKey, DestinationSpec, Timestamp};

use super::{Cursor, Lane, Tallies, is_default};
use crate::triage::check_user;

/// A change to a destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertCommand {
    /// Adds a destination or changes its configuration. A new destination receives the alerts that are queued from now
    /// on. An existing destination keeps its position in the outbox.
    ///
    /// With `approve`, the caller also approves the destination. Otherwise an existing approval is kept only if it
    /// [still applies](DestinationSpec::keeps_approval_of).
    ///
    /// Clears [`Destination::gone_at`](super::Destination::gone_at), even if the configuration is unchanged.
    Put {
        key: DestinationKey,
        spec: Box<DestinationSpec>,
        by: String,
        approve: bool,
        /// Makes a new destination also receive the current findings that were first found at or after this time.
        /// Added in log format 16.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        since: Option<Timestamp>,
    },
    /// Deletes a destination with its pending alerts.
    Delete {
        key: DestinationKey,
    },
    /// Approves a destination. Rejected if the destination's origin has changed since the administrator reviewed the
    /// destination.
    Approve {
        key: DestinationKey,
        origin: String,
        by: String,
    },
    /// Queues all current findings for one destination, and the triage and verdicts that it receives. Queues no
    /// findings or triage if an identical replay is already queued and has not started.
    Replay {
        key: DestinationKey,
    },
    Progress(Progress),
    /// Stops deliveries because the receiver responded with 410 Gone. Rejected as stale if the destination has changed
    /// since the request was sent. Added in log format 12.
    Gone {
        key: DestinationKey,
        generation: u64,
        revision: u64,
    },
}

/// Records that a destination's alerts between two outbox positions have been handled.
///
/// This is a compare-and-swap: `generation` and `from` must equal the destination's current generation and cursor.
/// Otherwise the command is rejected as [stale](crate::Rejection::StaleProgress). Each alert is therefore counted once,
/// even if it is sent several times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub key: DestinationKey,
    pub generation: u64,
    /// The lane to which the cursors and `tallies` belong. Added in log format 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lane: Lane,
    pub from: Cursor,
    /// The new cursor. It must not be past the [end](super::Outbox::end) of the outbox. It equals `from` if the command
    /// only updates `tallies`.
    pub to: Cursor,
    /// Number of alerts delivered. Like `held_back` and `failed`, it is added to the destination's running total.
    pub delivered: u64,
    pub held_back: u64,
    pub failed: u64,
    /// New values for the destination's counters, or `None` to leave them unchanged. The counters are used to enforce
    /// hourly alert limits and to summarize retrohunts.
    pub tallies: Option<Tallies>,
}

impl AlertCommand {
    pub fn key(&self) -> &DestinationKey {
        let (Self::Put { key, .. }
        | Self::Delete { key }
        | Self::Approve { key, .. }
        | Self::Replay { key }
        | Self::Gone { key, .. }
        | Self::Progress(Progress { key, .. })) = self;
        key
    }

    /// Checks the form and size of the command's fields.
    pub fn check(&self) -> Result<(), String> {
        match self {
            Self::Put { spec, by, .. } => spec.validate().and_then(|()| check_user(by)),
            Self::Approve { by, .. } => check_user(by),
            Self::Progress(progress) if progress.to < progress.from => Err("a cursor cannot move back".to_owned()),
            Self::Progress(progress) => progress.tallies.iter().try_for_each(Tallies::check),
            Self::Delete { .. } | Self::Replay { .. } | Self::Gone { .. } => Ok(()),
        }
    }
}
