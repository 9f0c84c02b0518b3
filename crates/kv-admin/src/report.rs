//! The version manager's status report. It covers the state of object storage and the manager's progress.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{Kind, LastError, Millis, VersionId};

/// The part of a [`Status`](crate::Status) that the version manager reports. It describes the state of object storage
/// and the manager's progress.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub state: State,
    /// The dataset version that `state` refers to, if it differs from the version being served.
    pub version: Option<VersionId>,
    /// The next dataset version, if it is open and loaded into the page cache but not served yet.
    pub ready: Option<VersionId>,
    #[serde(flatten)]
    pub announcement: Announcement,
    /// Time at which the version manager last read the announcement from object storage, or `None` if no read has
    /// succeeded since startup.
    pub announcement_read_at_ms: Option<Millis>,
    /// The time at which the version manager started. If the manager has not sent a report yet, this is the time at
    /// which the server began waiting for the manager.
    pub managed_since_ms: Option<Millis>,
    /// Progress of the current download.
    pub progress: Option<Progress>,
    /// Time of the next attempt to load a dataset version that failed.
    pub retry_at_ms: Option<Millis>,
    /// The most recent error. It is cleared when the server starts serving the affected dataset version or a newer one.
    pub last_error: Option<LastError>,
    pub counters: Counters,
}

/// The announcement, as the server last read it from object storage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Announcement {
    pub epoch: u64,
    /// A random ID that changes when the announcement is lost and recreated.
    ///
    /// If `epoch` goes backwards, this ID tells a recreated announcement from a stale copy of the old one.
    pub lineage: Option<String>,
    pub announced: Option<VersionId>,
    pub announced_previous: Option<VersionId>,
    pub pinned: Option<VersionId>,
    pub bad: BTreeSet<VersionId>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unconfirmed: BTreeMap<VersionId, KeyLoss>,
}

/// The key counts of a version that has lost over half of a dataset's keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyLoss {
    /// Number of keys in the last announced version that was confirmed or needed no confirmation.
    pub previous_keys: u64,
    pub keys: u64,
}

impl KeyLoss {
    /// Returns the loss if `keys` is less than half of `previous_keys`.
    pub fn between(previous_keys: u64, keys: u64) -> Option<Self> {
        (keys < previous_keys.div_ceil(2)).then_some(Self { previous_keys, keys })
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// The target version is being served.
    Serving,
    /// The next dataset version is open. It will be served after a manual switch, or when the server's owner (such as
    /// the operator) selects it.
    Ready,
    Downloading,
    Verifying,
    Opening,
    /// The last attempt failed; see `last_error`.
    BackingOff,
    /// A download is needed, but object storage is unreachable.
    Unreachable,
    /// Nothing is announced, or every announced version is marked bad.
    NothingAllowed,
    /// An external RocksDB directory, which is not managed.
    Fixed,
    /// The server's owner, such as the operator, has not selected a dataset version.
    AwaitingOwner,
    /// No manager has reported yet, or a newer server reported a state that this release does not know.
    #[default]
    #[serde(other)]
    Unknown,
}

impl State {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Serving => "serving",
            Self::Ready => "ready",
            Self::Downloading => "downloading",
            Self::Verifying => "verifying",
            Self::Opening => "opening",
            Self::BackingOff => "backing_off",
            Self::Unreachable => "unreachable",
            Self::NothingAllowed => "nothing_allowed",
            Self::Fixed => "fixed",
            Self::AwaitingOwner => "awaiting_owner",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub bytes: u64,
    pub total: u64,
}

/// Event counters of the version manager, counted since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counters {
    pub downloaded_bytes: u64,
    pub downloads: u64,
    pub verifications: u64,
    pub storage_failures: u64,
    pub verification_failures: u64,
    pub no_space_failures: u64,
    pub local_failures: u64,
}

impl Counters {
    pub fn failures(&self, kind: Kind) -> u64 {
        match kind {
            Kind::Storage => self.storage_failures,
            Kind::Verification => self.verification_failures,
            Kind::NoSpace => self.no_space_failures,
            Kind::Local => self.local_failures,
        }
    }

    pub fn count_failure(&mut self, kind: Kind) {
        *match kind {
            Kind::Storage => &mut self.storage_failures,
            Kind::Verification => &mut self.verification_failures,
            Kind::NoSpace => &mut self.no_space_failures,
            Kind::Local => &mut self.local_failures,
        } += 1;
    }
}

impl Announcement {
    /// Returns whether the announcement has been lost and recreated since `known` was read. If so, the epochs of `self`
    /// and `known` cannot be compared.
    pub fn is_recreated(&self, known: &Self) -> bool {
        // An announcement written by an older release has no lineage and gains one on its next update.
        let is_continuation = known.lineage.is_none() && self.epoch > known.epoch;
        known.epoch > 0 && self.lineage.is_some() && self.lineage != known.lineage && !is_continuation
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn losing_exactly_half_of_the_keys_is_no_key_loss() {
        let is_loss = |previous_keys, keys| KeyLoss::between(previous_keys, keys).is_some();
        assert!(is_loss(100, 49) && is_loss(101, 50) && is_loss(1, 0));
        assert!(!is_loss(100, 50) && !is_loss(101, 51) && !is_loss(0, 0) && !is_loss(1, 100));
    }

    #[test]
    fn detects_a_recreated_announcement() {
        let announcement = |lineage: Option<&str>, epoch| Announcement {
            epoch,
            lineage: lineage.map(str::to_owned),
            ..Announcement::default()
        };
        let known = announcement(Some("a"), 5);
        assert!(announcement(Some("b"), 1).is_recreated(&known) && announcement(Some("b"), 9).is_recreated(&known));
        assert!(!announcement(Some("a"), 6).is_recreated(&known) && !announcement(None, 6).is_recreated(&known));
        assert!(!announcement(Some("a"), 1).is_recreated(&announcement(None, 0)), "there was no earlier announcement");
        let older = announcement(None, 5);
        assert!(!announcement(Some("a"), 6).is_recreated(&older), "the next update adds the lineage");
        assert!(announcement(Some("a"), 1).is_recreated(&older));
    }
}
