//! Dataset status, as used by `GET /datasets`, `KV.DATASETS`, the metrics and the manager's reports to the server.

use std::{collections::BTreeSet, time::Duration};

use dataset::VersionId;
use serde::{Deserialize, Serialize};
use service::clock::unix_millis;

use super::decide::{Announced, Millis, Observed};

/// The status of one dataset. Serializes as a flat JSON object.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub name: String,
    /// URL of the dataset. Empty for an external RocksDB directory.
    pub url: String,
    #[serde(flatten)]
    pub observed: Observed,
    #[serde(flatten)]
    pub report: Report,
    /// Build time of the served version, which determines the age of the data.
    pub serving_created_at_ms: Option<Millis>,
    /// Time at which this process started serving the version.
    pub serving_since_ms: Option<Millis>,
    /// Number of keys in this server's shards of the served version.
    pub keys: u64,
    /// Size in bytes of the served keys and their values. For an external directory, this is the size of its files.
    pub bytes: u64,
    /// Memory used by the locators of all open versions: current, previous and next.
    pub locator_bytes: u64,
    pub switches: u64,
    pub rollbacks: u64,
}

/// The manager's part of a [`Status`]: the state of object storage and of the manager's work.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub state: State,
    /// The version that `state` refers to, if it is not the served one.
    pub version: Option<VersionId>,
    /// The target version, if it is open and warm but not served yet.
    pub ready: Option<VersionId>,
    #[serde(flatten)]
    pub announcement: Announcement,
    /// Time of the last successful poll, or `None` if there has been none since the manager started.
    pub announcement_read_at_ms: Option<Millis>,
    /// Start time of the manager. Until the manager first reports, this is the time at which the server began waiting
    /// for the manager.
    pub managed_since_ms: Option<Millis>,
    /// Progress of the current download.
    pub progress: Option<Progress>,
    /// Time of the next retry of a failed version.
    pub retry_at_ms: Option<Millis>,
    /// The most recent error. Kept until a version at least as new as the failed one is served.
    pub last_error: Option<LastError>,
    pub counters: Counters,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Announcement {
    pub epoch: u64,
    /// Identifies the announcement's history, to distinguish a recreated announcement from a stale copy.
    pub lineage: Option<String>,
    pub announced: Option<VersionId>,
    pub announced_previous: Option<VersionId>,
    pub pinned: Option<VersionId>,
    pub bad: BTreeSet<VersionId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// No manager has reported yet.
    #[default]
    Unknown,
    /// The target version is being served.
    Serving,
    /// The next version awaits a manual switch.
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
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub bytes: u64,
    pub total: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastError {
    pub at_ms: Millis,
    pub version: Option<VersionId>,
    pub kind: Kind,
    /// The error with its causes.
    pub error: String,
    /// The affected file within the version and the offset in it, if known.
    pub file: Option<String>,
    pub offset: Option<u64>,
}

/// The class of an error. It determines the backoff and labels the failure metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Object storage is unreachable, timed out or returned an error.
    Storage,
    /// The data differs from what was built.
    Verification,
    /// The local disk is full.
    NoSpace,
    /// Any other local disk or memory error.
    Local,
}

impl Kind {
    pub const ALL: [Self; 4] = [Self::Storage, Self::Verification, Self::NoSpace, Self::Local];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Storage => "storage",
            Self::Verification => "verification",
            Self::NoSpace => "no_space",
            Self::Local => "local",
        }
    }
}

/// Counts since the manager started.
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

    pub(crate) fn count_failure(&mut self, kind: Kind) {
        *match kind {
            Kind::Storage => &mut self.storage_failures,
            Kind::Verification => &mut self.verification_failures,
            Kind::NoSpace => &mut self.no_space_failures,
            Kind::Local => &mut self.local_failures,
        } += 1;
    }
}

impl Announcement {
    /// Returns whether this announcement was recreated after the earlier announcement `known` was lost. If so, the
    /// epochs of the two announcements are not comparable.
    pub(crate) fn is_recreated(&self, known: &Self) -> bool {
        // An announcement written by an older release has no lineage and gains one on its next update.
        let is_continuation = known.lineage.is_none() && self.epoch > known.epoch;
        known.epoch > 0 && self.lineage.is_some() && self.lineage != known.lineage && !is_continuation
    }
}

impl From<&dataset::Announcement> for Announcement {
    fn from(read: &dataset::Announcement) -> Self {
        let dataset::Announcement { format: _, epoch, lineage, version, previous, pin, bad } = read.clone();
        let bad = bad.into_keys().collect();
        Self { epoch, lineage, announced: version, announced_previous: previous, pinned: pin, bad }
    }
}

impl From<&Announcement> for Announced {
    fn from(announcement: &Announcement) -> Self {
        let Announcement { epoch, lineage: _, announced, announced_previous, pinned, bad } = announcement.clone();
        Self { epoch, version: announced, previous: announced_previous, pin: pinned, bad }
    }
}

impl Status {
    /// Returns whether the dataset is being served. An external directory is always served, because it is opened at
    /// startup.
    pub fn is_served(&self) -> bool {
        self.observed.serving.is_some() || self.report.state == State::Fixed
    }

    /// Returns the age of the served data.
    pub fn age(&self) -> Option<Duration> {
        Some(Duration::from_millis(unix_millis().saturating_sub(self.serving_created_at_ms?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
