//! Inputs and outputs of the decision function, as plain values.

use std::collections::{BTreeMap, BTreeSet};

use dataset::VersionId;
use kv_admin::{Announcement, Millis, Observed};
use serde::{Deserialize, Serialize};

/// The versions that a server should serve and prepare now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Goal {
    /// The version to switch to as soon as it is open.
    pub(super) serve: Option<VersionId>,
    /// The version to open without switching to it. Work on it starts once the version in `serve` is being served, or
    /// while that version is failing.
    pub(super) prepare: Option<VersionId>,
    /// The version to open if there is nothing else to do, so that a rollback is immediate.
    pub(super) standby: Option<VersionId>,
    /// Versions whose partial downloads are kept. `None` keeps all, because it is not known yet which are needed.
    pub(super) resumable: Option<BTreeSet<VersionId>>,
    pub(super) may_download: bool,
}

/// The announcement, as last read from object storage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announced {
    pub epoch: u64,
    pub version: Option<VersionId>,
    pub previous: Option<VersionId>,
    pub pin: Option<VersionId>,
    pub bad: BTreeSet<VersionId>,
}

impl From<&Announcement> for Announced {
    fn from(announcement: &Announcement) -> Self {
        let Announcement { epoch, lineage: _, announced, announced_previous, pinned, bad } = announcement.clone();
        Self { epoch, version: announced, previous: announced_previous, pin: pinned, bad }
    }
}

/// The state of the local disk and of the manager's work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Local {
    /// Complete versions whose files are unchanged since verification.
    pub verified: BTreeSet<VersionId>,
    /// Complete versions that have changed since verification or were never verified by this server.
    pub unverified: BTreeSet<VersionId>,
    /// Partial downloads, left by a failure, a cancellation or a killed process.
    pub partial: BTreeSet<VersionId>,
    /// Failed versions and their retry times.
    pub failures: BTreeMap<VersionId, Failure>,
    /// The version of the running job. Only one job runs at a time.
    pub working: Option<VersionId>,
    /// Whether the running job's version is fully downloaded, and so is being verified or opened.
    pub is_downloaded: bool,
    /// The version whose download later announcements must not cancel. A download gets this protection if the one
    /// before it was abandoned, so that frequent announcements cannot prevent progress. Cleared by the next switch.
    pub protected_download: Option<VersionId>,
    /// Whether the last poll of object storage succeeded.
    pub reachable: bool,
    /// Whether object storage responded to the last poll, but with a stale or invalid announcement.
    pub announcement_rejected: bool,
    pub now: Millis,
}

impl Local {
    /// Returns whether the version is completely on disk.
    pub(super) fn has(&self, version: VersionId) -> bool {
        self.verified.contains(&version) || self.unverified.contains(&version)
    }

    /// Returns the end of a version's backoff, or `None` if it may be tried now. A manual switch or a new selection by
    /// the owner ends the backoff of earlier failures.
    pub(super) fn retry_at(&self, version: VersionId, observed: &Observed) -> Option<Millis> {
        let failure = self.failures.get(&version)?;
        let overridden_at = observed.order.filter(|order| order.version == version).map(|order| order.at);
        // Ignore a selection time in the future, which can occur if the clock was set back. It would be later than
        // every failure, and so would disable the backoff.
        let selected_at = observed.desired_at_ms.filter(|at| *at <= self.now);
        let is_requested = overridden_at.or(selected_at).is_some_and(|at| at > failure.at);
        (failure.retry_at > self.now && !is_requested).then_some(failure.retry_at)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub at: Millis,
    pub retry_at: Millis,
    /// Whether the copy in object storage is corrupt. Other versions may be intact.
    #[serde(rename = "is_damaged")]
    pub is_corrupt: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    pub switch: SwitchMode,
    /// Number of versions to keep on disk besides the current one. The previous version is always kept.
    pub keep: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SwitchMode {
    /// Switch as soon as a version is ready.
    #[default]
    Auto,
    /// Switch only on `POST /datasets/{name}/switch`.
    #[serde(rename = "when-told")]
    Manual,
}

/// The next action for a dataset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Download the missing data and verify it. The version appears on disk only once it is complete.
    Download(VersionId),
    /// Verify the local files against the manifest.
    Verify(VersionId),
    /// Open and warm the version alongside the current one.
    Open(VersionId),
    /// Start serving this open version.
    Switch(VersionId),
    /// Cancel the job, whose version is no longer needed.
    Cancel(VersionId),
    /// Close a version that is no longer needed.
    Close(VersionId),
    /// Delete the version from disk.
    Remove(VersionId),
    /// Delete a partial download that will not be resumed.
    Discard(VersionId),
    Idle(IdleReason),
}

/// The reason that there is nothing to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdleReason {
    /// The target version is being served.
    Serving,
    /// The version is ready and awaits a switch.
    Ready(VersionId),
    Working(VersionId),
    BackingOff {
        version: VersionId,
        until: Millis,
    },
    /// The version must be downloaded, but object storage is unreachable.
    Unreachable(VersionId),
    /// No announced version may be served, or the owner has selected none.
    NothingAllowed,
}
