//! The commands that record verdicts, their delivery, releases and dataset versions.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{Digest, Name, SegmentOrdinal, Timestamp};

use super::SegmentVerdicts;

/// A change to a corpus's [`Verdicts`](super::Verdicts). An outdated command has no effect, and is not rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VerdictCommand {
    /// Replaces the verdicts of some segments, if the corpus's sequence number is still `after`.
    Decide { after: u64, segments: Vec<(SegmentOrdinal, SegmentVerdicts)> },
    /// Removes files from a destination's queue, and counts them.
    Delivered { destination: Name, handled: Vec<HandledVerdicts> },
    /// Adds a [`FileRelease`](super::FileRelease). Rejected unless the corpus is gated. Added in log format 14.
    Release { sha256: Digest, by: String, reason: String },
    /// Removes a release, if it exists. Added in log format 14.
    Withdraw { sha256: Digest },
    /// Records the version of a dataset that the workers use. Added in log format 14, and replaced by
    /// [`DatasetCommand::Record`](crate::DatasetCommand::Record) in format 16.
    Dataset { name: Name, version: String },
}

/// The files of one [`QueuedVerdicts`](super::QueuedVerdicts) that need no further attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandledVerdicts {
    pub segment: SegmentOrdinal,
    pub sequence: u64,
    pub delivered: RoaringBitmap,
    pub held_back: RoaringBitmap,
    pub failed: RoaringBitmap,
}

/// The totals of a destination's handled verdicts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerdictCounts {
    pub delivered: u64,
    pub held_back: u64,
    pub failed: u64,
    pub last_delivered_at: Option<Timestamp>,
}
