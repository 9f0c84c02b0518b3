//! Inputs and outputs of `decide`, the pure function that chooses the version manager's next step.

use std::collections::{BTreeMap, BTreeSet};

use dataset::VersionId;
use kv_admin::{Announcement, Millis, Observed};
use serde::{Deserialize, Serialize};

/// The versions that a server should serve and prepare now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Goal {
    /// The version to switch to as soon as it is open.
    pub(super) serve: Option<VersionId>,
    /// The dataset version to download and open in advance, without serving it. Preparation starts only after the
    /// version in `serve` has become active or has failed.
    pub(super) prepare: Option<VersionId>,
    /// The dataset version to keep ready for an immediate rollback. It is opened only when there is no other work.
    pub(super) standby: Option<VersionId>,
    /// The dataset versions whose partial downloads are kept. `None` keeps all partial downloads, and is used while the
    /// needed versions are still unknown.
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
        let Announcement { epoch, lineage: _, announced, announced_previous, pinned, bad, unconfirmed: _ } =
            announcement.clone();
        Self { epoch, version: announced, previous: announced_previous, pin: pinned, bad }
    }
}

/// The state of the local disk and of the manager's work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Local {
    /// Complete versions whose files are unchanged since verification.
    pub verified: BTreeSet<VersionId>,
    /// Fully downloaded dataset versions that need verification. Either their files have changed, or this server has
    /// never verified them.
    pub unverified: BTreeSet<VersionId>,
    /// Partial downloads, left by a failure, a cancellation or a killed process.
    pub partial: BTreeSet<VersionId>,
    /// Failed versions and their retry times.
    pub failures: BTreeMap<VersionId, Failure>,
    /// The dataset version that the background job is downloading, verifying or opening. Only one job runs at a time.
    pub working: Option<VersionId>,
    /// Whether the dataset version in `working` is fully downloaded. If so, the job is verifying or opening that
    /// version.
    pub is_downloaded: bool,
    /// The dataset version whose download must continue even if a newer version is announced.
    ///
    /// Frequent announcements could otherwise cancel every download. After one cancellation, the next download is
    /// therefore protected until the server switches versions.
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

    /// Returns the time at which a failed dataset version may be retried, or `None` if it may be tried now. The backoff
    /// ends early after a manual switch to `version`, or after a change to the desired versions.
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
    /// Whether the failed dataset version is corrupt in object storage. Other versions may be intact.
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
    /// Download whatever is still missing of this dataset version, verify it, and only then move it to its final
    /// directory.
    Download(VersionId),
    /// Verify the local files against the manifest.
    Verify(VersionId),
    /// Open this dataset version while the current version is still served. Memory-mapped shards are loaded into the
    /// page cache.
    Open(VersionId),
    /// Start serving this open version.
    Switch(VersionId),
    /// Cancel the background job for this dataset version, because the version is no longer needed.
    Cancel(VersionId),
    /// Close a version that is no longer needed.
    Close(VersionId),
    /// Delete the version from disk.
    Remove(VersionId),
    /// Delete a partial download that will not be resumed.
    Discard(VersionId),
    Idle(IdleReason),
}

/// The reason that the version manager has no step to take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdleReason {
    /// The server already serves the dataset version that it should.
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
    /// There is no dataset version to serve. Either none of the announced versions is allowed, or the server's owner
    /// (such as the operator) has not selected one.
    NothingAllowed,
}
