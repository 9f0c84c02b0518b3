//! Queues the findings objects that left the results, until the leader has compared them with their successors.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{Name, RulesetVersion};

use super::MAX_SEQUENCE;
use crate::{Cursor, Pin, paged::PagedMap};

/// Maximum total [weight](Replacement::weight) of a tenant's queue, which then encodes to about 500 MB.
const MAX_WEIGHT: u64 = if cfg!(test) { 8 } else { 1_000_000 };
const BYTES_PER_WEIGHT: usize = 256;

/// A change to the findings of one ruleset in one segment. Its objects are kept in storage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Replacement {
    pub cause: ReplacementCause,
    pub before: Option<Pin>,
    pub after: Option<Pin>,
    /// The files of `before` that were deleted or changed.
    pub gone: RoaringBitmap,
    /// The files of `before` whose findings had already been superseded by those of a later entry.
    pub carried: RoaringBitmap,
}

/// The reason why findings may have ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ReplacementCause {
    /// A scan replaced the segment's result.
    Scan {
        version: RulesetVersion,
        /// Whether `before` was the result of an earlier version.
        is_new_version: bool,
        /// Whether the segment's files are older than the version.
        counts_gains: bool,
    },
    /// A scan of another segment found the content of these gone `files` again, and supersedes their findings.
    Touch {
        version: RulesetVersion,
        files: RoaringBitmap,
    },
    /// Retention dropped these gone `files`.
    Expiry {
        files: RoaringBitmap,
        /// Whether some file went without a recorded reason, so that another segment may still have its findings.
        may_be_relisted: bool,
    },
    CorpusRemoved,
    /// Retention deleted an ended hunt, or a user deleted a report.
    HuntDeleted,
    /// A user reset these findings, which had stayed in the inbox only because work on them had started. Sorted.
    Reset(Vec<u128>),
    /// A check replaced the segment's result, because dataset values had changed. Added in log format 16.
    Check,
}

impl Replacement {
    pub fn objects(&self) -> impl Iterator<Item = &Pin> {
        self.before.iter().chain(&self.after)
    }

    /// Returns the ruleset version whose scan caused the replacement, if one did.
    pub fn version(&self) -> Option<(&Name, RulesetVersion)> {
        let (ReplacementCause::Scan { version, .. } | ReplacementCause::Touch { version, .. }) = self.cause else {
            return None;
        };
        Some((&self.objects().next()?.ruleset, version))
    }

    /// Returns whether a finding in `before` ends unless `after` has it too.
    pub fn concerns(&self, file: u32, finding: u128) -> bool {
        let is_selected = match &self.cause {
            ReplacementCause::Touch { files, .. } | ReplacementCause::Expiry { files, .. } => files.contains(file),
            ReplacementCause::Reset(findings) => findings.binary_search(&finding).is_ok(),
            ReplacementCause::Scan { .. }
            | ReplacementCause::Check
            | ReplacementCause::CorpusRemoved
            | ReplacementCause::HuntDeleted => true,
        };
        is_selected && !self.carried.contains(file)
    }

    /// Returns the relative size in memory, which is at least 1.
    fn weight(&self) -> u64 {
        let selection = match &self.cause {
            ReplacementCause::Touch { files, .. } | ReplacementCause::Expiry { files, .. } => files.len() * 2,
            ReplacementCause::Reset(findings) => findings.len() as u64 * 18,
            ReplacementCause::Scan { .. }
            | ReplacementCause::Check
            | ReplacementCause::CorpusRemoved
            | ReplacementCause::HuntDeleted => 0,
        };
        1 + (selection + (self.gone.len() + self.carried.len()) * 2) / BYTES_PER_WEIGHT as u64
    }
}

/// A tenant's replacements, under consecutive sequence numbers from that of `position`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Queue {
    position: Cursor,
    weight: u64,
    replacements: PagedMap<u64, Replacement>,
}

impl Queue {
    pub(super) fn position(&self) -> Cursor {
        self.position
    }

    pub(super) fn end(&self) -> Cursor {
        Cursor::at(self.position.sequence + self.replacements.len() as u64)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.replacements.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &Replacement)> {
        self.replacements.iter()
    }

    pub(crate) fn has_room_for(&self, replacement: &Replacement) -> bool {
        self.weight + replacement.weight() <= MAX_WEIGHT
    }

    pub(crate) fn push(&mut self, replacement: Replacement) {
        self.weight += replacement.weight();
        self.replacements.insert(self.end().sequence, replacement);
    }

    /// Moves the position, and drops the replacements before it.
    pub(crate) fn advance(&mut self, to: Cursor) {
        for sequence in self.position.sequence..to.sequence.min(self.end().sequence) {
            self.weight -= self.replacements.remove(sequence).map_or(0, |replacement| replacement.weight());
        }
        self.position = to;
    }

    /// Returns whether a queue from another cell is consistent.
    pub(super) fn is_valid(&self) -> bool {
        self.position.sequence <= MAX_SEQUENCE
            && self.iter().map(|(sequence, _)| sequence).eq(self.position.sequence..self.end().sequence)
            && self.iter().map(|(_, replacement)| replacement.weight()).sum::<u64>() == self.weight
    }
}
