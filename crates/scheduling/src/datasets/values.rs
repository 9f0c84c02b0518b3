//! Describes the record of the dataset values that one ruleset's rules saw in one segment.

use serde::{Deserialize, Serialize};
use types::{LeaseId, RulesetVersion};

use crate::{AttemptResult, Command, CompactionCommand, CompactionResult};

/// Identifies the object that holds a segment's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValuesRef {
    /// The version in the object's key. The object can outlive that version.
    pub version: RulesetVersion,
    pub lease: LeaseId,
}

/// The knowledge about the values that a segment's latest result saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PriorValues {
    /// The values are in this object. There is none if all are defaults, or if the segment has no result.
    Recorded(Option<ValuesRef>),
    /// A release that recorded no values produced the result, and no dataset is known to have changed since.
    Assumed,
    /// Every file counts as changed.
    Unknown,
}

/// A job's report on the values that its result rests on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValuesResult {
    pub object: ValuesObject,
    /// The revision whose versions answered all of the job's lookups. Any but the current one makes the segment
    /// unchecked.
    pub revision: Option<u64>,
    /// Whether the job was a check, and compared every file.
    pub is_checked: bool,
    /// Number of files that the check scanned again.
    pub changed_files: u32,
    pub started_findings: u32,
    pub ended_findings: u32,
}

/// The place of the values of a scan's or a merge's result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValuesObject {
    #[default]
    Unrecorded,
    /// There is no object, because all values are defaults.
    Empty,
    /// The segment's previous record stays valid.
    Kept,
    /// The job wrote an object under its own lease.
    Written,
}

impl ValuesObject {
    pub(crate) fn is_unrecorded(&self) -> bool {
        *self == Self::Unrecorded
    }
}

impl Command {
    /// Removes the parts of a job's result that need [`DATASETS_FORMAT`](crate::DATASETS_FORMAT). This loses nothing
    /// before that format, because no corpus is tracked.
    pub fn remove_dataset_values(&mut self) {
        if let Self::SettleAttempt { results, .. } = self {
            for result in results {
                if let AttemptResult::Done(done) = &mut result.outcome {
                    done.values = None;
                }
            }
        } else if let Self::Compaction(CompactionCommand::Settle { result, .. }) = self
            && let CompactionResult::Done { results, .. } = result
        {
            for result in results {
                result.values = ValuesObject::Unrecorded;
            }
        }
    }
}
