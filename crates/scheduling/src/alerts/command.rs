//! The commands that change destinations and record deliveries.

use serde::{Deserialize, Serialize};
use types::{DestinationKey, DestinationSpec};

use super::{Cursor, Tallies};
use crate::triage::check_user;

/// A change to a destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertCommand {
    /// Adds a destination or changes its configuration. A new destination's cursor starts at the end of the outbox, and
    /// an existing destination keeps its cursor.
    ///
    /// With `approve`, the caller also approves the destination. Otherwise an existing approval is kept only if it
    /// [still applies](DestinationSpec::keeps_approval_of).
    Put {
        key: DestinationKey,
        spec: Box<DestinationSpec>,
        by: String,
        approve: bool,
    },
    /// Deletes a destination with its pending alerts.
    Delete {
        key: DestinationKey,
    },
    /// Approves a destination, provided that it still has the origin that the administrator saw.
    Approve {
        key: DestinationKey,
        origin: String,
        by: String,
    },
    /// Queues all current findings for one destination. Has no effect if an identical replay is already queued and has
    /// not started.
    Replay {
        key: DestinationKey,
    },
    Progress(Progress),
}

/// Records that the alerts from one position up to another have been handled.
///
/// It is a compare-and-swap: unless the generation and `from` are current, it is rejected as
/// [stale](crate::Rejection::StaleProgress). Each alert is therefore counted once, however often it is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub key: DestinationKey,
    pub generation: u64,
    pub from: Cursor,
    /// The new cursor, at most the [end](super::Outbox::end) of the outbox. It equals `from` if only the tallies
    /// change.
    pub to: Cursor,
    /// Number of alerts delivered. Like `held_back` and `failed`, it is added to the destination's running total.
    pub delivered: u64,
    pub held_back: u64,
    pub failed: u64,
    /// Replaces the destination's tallies. `None` keeps them.
    pub tallies: Option<Tallies>,
}

impl AlertCommand {
    pub fn key(&self) -> &DestinationKey {
        let (Self::Put { key, .. }
        | Self::Delete { key }
        | Self::Approve { key, .. }
        | Self::Replay { key }
        | Self::Progress(Progress { key, .. })) = self;
        key
    }

    /// Checks the form and size of the command's parts.
    pub fn check(&self) -> Result<(), String> {
        match self {
            Self::Put { spec, by, .. } => spec.validate().and_then(|()| check_user(by)),
            Self::Approve { by, .. } => check_user(by),
            Self::Progress(progress) if progress.to < progress.from => Err("a cursor cannot move back".to_owned()),
            Self::Progress(progress) => progress.tallies.iter().try_for_each(Tallies::check),
            Self::Delete { .. } | Self::Replay { .. } => Ok(()),
        }
    }

    /// Estimates the size of the variable parts in a log entry, in bytes.
    pub(crate) fn estimated_size(&self) -> usize {
        /// Estimated size of the encoded field names and numeric fields.
        const FIXED_BYTES: usize = 256;
        let variable = match self {
            Self::Put { spec, by, .. } => {
                let DestinationSpec { origin, sealed, filter, ca_pem, web_url, .. } = &**spec;
                let texts = filter.rules.iter().chain(&filter.tags).chain(ca_pem).chain(web_url).chain([origin, by]);
                let names = filter.rulesets.len() + filter.corpora.len();
                texts.map(|text| 5 + text.len()).sum::<usize>() + names * 65 + sealed.as_bytes().len()
            }
            Self::Approve { origin, by, .. } => origin.len() + by.len(),
            Self::Progress(progress) => progress.tallies.as_ref().map_or(0, Tallies::estimated_size),
            Self::Delete { .. } | Self::Replay { .. } => 0,
        };
        FIXED_BYTES + variable
    }
}
