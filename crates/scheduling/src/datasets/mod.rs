//! The versions of a corpus's datasets, on which the results of its hunts depend.
//!
//! ```text
//! new revision ─► unchecked segments ─► Release ─► checks ─► results with the current revision
//! ```
//!
//! The state holds one revision per corpus, and a few bitmaps per hunt. The values that rules saw in each file are in
//! object storage, and workers compare them. The leader decides when to record a version and when to release checks.

mod command;
mod values;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{Name, Timestamp};

pub use command::DatasetCommand;
pub use values::{PriorValues, ValuesObject, ValuesRef, ValuesResult};

/// The log format that introduced the roles of datasets, their recorded versions, and checks.
pub const DATASETS_FORMAT: u32 = 16;

/// Maximum length of a recorded version.
pub(crate) const MAX_VERSION_BYTES: usize = 1_024;

/// The recorded versions of a corpus's datasets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatasetVersions {
    pub(crate) revision: u64,
    pub(crate) versions: BTreeMap<Name, RecordedVersion>,
    pub(crate) last_change: Option<DatasetChange>,
}

/// The version of a dataset that hunts follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedVersion {
    /// Empty if the dataset's servers report no versions.
    pub version: String,
    pub recorded_at: Timestamp,
}

/// A change of a corpus's dataset values, with the totals of all checks since then.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatasetChange {
    pub changed_at: Timestamp,
    /// Empty if the corpus got other datasets or roles, or if a user requested a check.
    pub versions: Vec<VersionChange>,
    /// Number of files that were scanned again, counted once for each ruleset.
    pub changed_files: u64,
    pub started_findings: u64,
    pub ended_findings: u64,
}

/// The versions of a dataset before and after a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionChange {
    pub dataset: Name,
    pub from: String,
    pub to: String,
}

impl DatasetVersions {
    /// Returns a number that grows whenever the values of the corpus's files may have changed.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns whether scans record the values that their rules see. Tracking starts with the first revision, and
    /// continues after the corpus's last dataset is removed.
    pub fn is_tracked(&self) -> bool {
        self.revision > 0
    }

    pub fn versions(&self) -> &BTreeMap<Name, RecordedVersion> {
        &self.versions
    }

    pub fn version(&self, dataset: &Name) -> Option<&str> {
        self.versions.get(dataset).map(|recorded| recorded.version.as_str())
    }

    /// Returns the last change. The first version of a dataset is not a change.
    pub fn last_change(&self) -> Option<&DatasetChange> {
        self.last_change.as_ref()
    }

    /// Stores new versions, and returns those that replace an earlier one.
    pub(crate) fn record(&mut self, versions: BTreeMap<Name, String>, now: Timestamp) -> Vec<VersionChange> {
        let mut changes = Vec::new();
        for (dataset, to) in versions {
            let recorded = RecordedVersion { version: to.clone(), recorded_at: now };
            if let Some(earlier) = self.versions.insert(dataset.clone(), recorded) {
                changes.push(VersionChange { dataset, from: earlier.version, to });
            }
        }
        changes
    }

    /// Adds the counts of a check to the last change.
    pub(crate) fn count(&mut self, check: &ValuesResult) {
        let Some(change) = &mut self.last_change else { return };
        change.changed_files = change.changed_files.saturating_add(check.changed_files.into());
        change.started_findings = change.started_findings.saturating_add(check.started_findings.into());
        change.ended_findings = change.ended_findings.saturating_add(check.ended_findings.into());
    }

    /// Returns a copy without the counts of the last change, which depend on all segments.
    pub(crate) fn without_counts(&self) -> Self {
        let last_change = self.last_change.as_ref();
        let last_change = last_change.map(|change| DatasetChange::new(change.changed_at, change.versions.clone()));
        Self { last_change, ..self.clone() }
    }

    /// Returns every stored time.
    pub(crate) fn times(&mut self) -> impl Iterator<Item = &mut Timestamp> {
        let recorded = self.versions.values_mut().map(|recorded| &mut recorded.recorded_at);
        recorded.chain(self.last_change.as_mut().map(|change| &mut change.changed_at))
    }

    /// Returns whether a copy from another cell is consistent with the corpus's `datasets`.
    pub(crate) fn is_valid(&self, datasets: &[Name]) -> bool {
        let is_known = |(name, recorded): (&Name, &RecordedVersion)| {
            datasets.contains(name) && recorded.version.len() <= MAX_VERSION_BYTES
        };
        (self.is_tracked() || *self == Self::default()) && self.versions.iter().all(is_known)
    }
}

impl DatasetChange {
    pub(crate) fn new(changed_at: Timestamp, versions: Vec<VersionChange>) -> Self {
        Self { changed_at, versions, ..Self::default() }
    }
}
