//! Inputs and outputs of the decision function, as plain values.

use std::collections::{BTreeMap, BTreeSet};

use dataset::VersionId;
use serde::{Deserialize, Serialize};

/// Milliseconds since the Unix epoch. Time is an input, so decisions never read a clock.
pub type Millis = u64;

/// The server's open versions and manual overrides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Observed {
    pub serving: Option<VersionId>,
    /// The version served before `serving`. Kept open so that a rollback is a single pointer store.
    pub previous: Option<VersionId>,
    /// All versions that are open and warm, including `serving` and `previous`.
    pub opened: BTreeSet<VersionId>,
    /// Closed versions that a reader still holds.
    pub readers: BTreeSet<VersionId>,
    /// The version last served, which is persisted so that the server can return to it after a restart.
    pub last_served: Option<VersionId>,
    pub order: Option<ManualOverride>,
    /// Versions that this server was rolled back from.
    pub rolled_back: BTreeSet<VersionId>,
}

/// A manual override of the version to serve. It lasts until the announcement's epoch changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManualOverride {
    pub version: VersionId,
    /// The announcement's epoch when the override was set.
    pub epoch: u64,
    /// Time of the override. Earlier failures are ignored, so repeating a switch request forces a retry.
    pub at: Millis,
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
    /// The version whose download started after an earlier download was abandoned. Later announcements do not cancel
    /// this download. The next switch clears the field.
    pub protected_download: Option<VersionId>,
    /// Whether the last poll of object storage succeeded.
    pub reachable: bool,
    pub now: Millis,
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
    /// The version is ready and awaits a manual switch.
    Ready(VersionId),
    Working(VersionId),
    BackingOff {
        version: VersionId,
        until: Millis,
    },
    /// The version must be downloaded, but object storage is unreachable.
    Unreachable(VersionId),
    /// No announced version may be served.
    NothingAllowed,
}
