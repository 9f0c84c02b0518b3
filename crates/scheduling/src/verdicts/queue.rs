//! The files whose verdicts one destination has yet to receive.
//!
//! A newer verdict replaces a file's queued one. The corpus's size therefore bounds a queue, and it never overflows.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{SegmentOrdinal, Timestamp};

use super::{HandledVerdicts, VerdictCounts, renumber};
use crate::{compaction::Layout, paged::PagedMap};

type BySegment = PagedMap<SegmentOrdinal, Vec<QueuedVerdicts>>;

/// The undelivered verdicts of one corpus.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct VerdictQueue {
    /// New files and changed verdicts.
    urgent: BySegment,
    /// Replays, and the files of the corpus's first listing.
    bulk: BySegment,
    /// Added in log format 14.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_replayed: bool,
}

/// The files of one segment that one command queued. Each is sent with its current verdict.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QueuedVerdicts {
    /// Increases with each command, also across restores and moves between cells.
    pub sequence: u64,
    pub at: Timestamp,
    pub cause: VerdictCause,
    /// Never empty.
    pub files: RoaringBitmap,
}

/// The reason why verdicts are queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VerdictCause {
    /// The segment had no verdicts before.
    First,
    Change,
    Replay,
}

impl VerdictQueue {
    /// Returns whether the destination is a tagger that has had a replay, so that existing objects need tags too.
    pub fn is_replayed(&self) -> bool {
        self.is_replayed
    }

    /// Returns the entries in the order of delivery: urgent ones first, and the newest segments first among those.
    pub fn iter(&self) -> impl Iterator<Item = (SegmentOrdinal, &QueuedVerdicts)> {
        let segments = self.urgent.iter().rev().chain(self.bulk.iter().rev());
        segments.flat_map(|(segment, entries)| entries.iter().map(move |queued| (segment, queued)))
    }

    /// Queues files in place of their earlier entries. A bulk entry leaves urgent ones, so that it cannot delay them.
    pub(super) fn push(&mut self, segment: SegmentOrdinal, mut queued: QueuedVerdicts, is_bulk: bool) {
        if queued.files.is_empty() {
            return;
        }
        queued.files.optimize();
        edit(&mut self.bulk, segment, |earlier| earlier.files -= &queued.files);
        if !is_bulk {
            edit(&mut self.urgent, segment, |earlier| earlier.files -= &queued.files);
        }
        let lane = if is_bulk { &mut self.bulk } else { &mut self.urgent };
        let mut entries = lane.remove(segment).unwrap_or_default();
        entries.push(queued);
        lane.insert(segment, entries);
    }

    /// Removes and counts the `handled` files that are still queued under the same sequence number.
    pub(crate) fn remove(&mut self, handled: &HandledVerdicts, counts: &mut VerdictCounts) {
        for lane in [&mut self.urgent, &mut self.bulk] {
            edit(lane, handled.segment, |queued| {
                if queued.sequence != handled.sequence {
                    return;
                }
                for (files, count) in [
                    (&handled.delivered, &mut counts.delivered),
                    (&handled.held_back, &mut counts.held_back),
                    (&handled.failed, &mut counts.failed),
                ] {
                    *count = count.saturating_add(queued.files.intersection_len(files));
                    queued.files -= files;
                }
            });
        }
    }

    /// Copies the entries of a merge's sources to the `merged` segment.
    pub(super) fn copy(&mut self, layout: &Layout, merged: SegmentOrdinal) {
        for lane in [&mut self.urgent, &mut self.bulk] {
            let copies = layout.parts().flat_map(|part| {
                let entries = lane.get(part.ordinal()).into_iter().flatten();
                entries.map(|queued| QueuedVerdicts { files: renumber(part, &queued.files), ..*queued })
            });
            let copies = copies.collect();
            lane.insert(merged, copies);
            edit(lane, merged, |queued| _ = queued.files.optimize());
        }
    }

    pub(super) fn forget(&mut self, segment: SegmentOrdinal) {
        self.urgent.remove(segment);
        self.bulk.remove(segment);
    }

    /// Returns every stored time.
    pub(crate) fn times(&mut self) -> impl Iterator<Item = &mut Timestamp> {
        self.urgent.values_mut().chain(self.bulk.values_mut()).flatten().map(|queued| &mut queued.at)
    }
}

/// Applies `change` to a segment's entries, and removes those without files.
fn edit(lane: &mut BySegment, segment: SegmentOrdinal, change: impl FnMut(&mut QueuedVerdicts)) {
    let Some(entries) = lane.get_mut(segment) else { return };
    entries.iter_mut().for_each(change);
    entries.retain(|queued| !queued.files.is_empty());
    if entries.is_empty() {
        lane.remove(segment);
    }
}
