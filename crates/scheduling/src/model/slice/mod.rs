//! Compares the state with the reference model one slice at a time, which bounds the model's memory.
//!
//! A slice is a smaller state of its own. It has all corpora and rulesets, but only every nth segment of each corpus,
//! so even a single large corpus is divided evenly. Three comparisons together cover the whole state:
//!
//! 1. The slice and its model apply the commands that concern the slice, and must agree.
//! 2. The result must equal the same slice of the whole state, which applied every command.
//! 3. The receipts of all slices must add up to those of the whole state.
//!
//! An outbox cannot be divided. Each slice starts with an empty outbox and checks only the entries for its own results.
//! Alert deliveries and replays are therefore checked only if the state fits into one slice.
//!
//! Merges and quiet deployments of queries have the same restriction, because they read several slices. In a larger
//! state, the check restarts after each of them, from the state that it produced.
//!
//! Chains also span slices. A slice ignores endings and comparisons, so step 2 skips the triage of tenants with chains.

mod check;
mod commands;
mod totals;

use std::ops::Range;

use types::{CorpusId, SegmentOrdinal};

pub use check::SliceCheck;
pub use totals::SliceTotals;

use crate::{Command, State, Work};

/// Converts file records to model rows when estimating memory: this many records take about as much as one row. Only
/// files that are gone or have an exception have a record.
const FILES_PER_ROW: u64 = 16;

/// A subset of the state's segments: every `count`th segment of each corpus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slice {
    number: u32,
    count: u32,
}

impl Slice {
    pub(crate) const WHOLE: Self = Self { number: 0, count: 1 };

    /// Divides a model of size `rows` into slices of about `max_rows` rows each. Returns as few slices as possible, but
    /// at least one.
    pub fn divide(rows: u64, max_rows: u64) -> impl ExactSizeIterator<Item = Self> {
        let count = u32::try_from(rows.div_ceil(max_rows.max(1))).unwrap_or(u32::MAX).max(1);
        (0..count).map(move |number| Self { number, count })
    }

    /// Estimates the number of rows in a model of the whole `state`. A row takes about 300 bytes.
    pub fn rows_in(state: &State) -> u64 {
        let mut rows: u64 = state.all_alerts().map(|(_, alerts)| alerts.weight()).sum();
        for (id, corpus) in state.corpora() {
            rows += u64::from(corpus.segment_count()) + corpus.gone_files / FILES_PER_ROW;
            for (_, coverage) in state.coverage_of(id) {
                let done: u64 = coverage.done_bitmaps().map(roaring::RoaringBitmap::len).sum();
                let excepted: u64 = coverage.excepted().map(|(_, files)| files.len() as u64).sum();
                rows += done.max(coverage.findings().count() as u64) + excepted / FILES_PER_ROW;
            }
        }
        rows
    }

    /// Estimates the number of rows that `command` adds to a model. The rows for a job's results are counted in
    /// advance, when the job is granted.
    pub fn rows_added_by(command: &Command) -> u64 {
        let rows = if let Command::GrantSegments { grants } = command {
            grants.iter().map(|grant| grant.rulesets.len()).sum()
        } else if let Command::GrantLeases { grants } = command {
            let targets = |work: &Work| if let Work::Scan { targets, .. } = work { targets.len() } else { 0 };
            grants.iter().map(|grant| targets(&grant.work)).sum()
        } else if let Command::AppendSegments { segments, .. } | Command::AppendTracked { segments, .. } = command {
            segments.len()
        } else {
            0
        };
        rows as u64
    }

    /// Returns the ordinal that a segment has within the slice, or `None` if it belongs to another slice.
    pub(crate) fn position(self, corpus: CorpusId, segment: SegmentOrdinal) -> Option<SegmentOrdinal> {
        (segment.0 % self.count == self.first(corpus)).then_some(SegmentOrdinal(segment.0 / self.count))
    }

    /// Returns the slice's segments among `ordinals`, each with its [position](Self::position).
    pub(crate) fn segments(
        self,
        corpus: CorpusId,
        ordinals: Range<u32>,
    ) -> impl Iterator<Item = (SegmentOrdinal, SegmentOrdinal)> + Clone {
        let positions = self.count_before(corpus, ordinals.start)..self.count_before(corpus, ordinals.end);
        positions.map(move |at| (SegmentOrdinal(at * self.count + self.first(corpus)), SegmentOrdinal(at)))
    }

    /// Counts the slice's segments whose ordinal is less than `end`.
    pub(crate) fn count_before(self, corpus: CorpusId, end: u32) -> u32 {
        end.saturating_sub(self.first(corpus)).div_ceil(self.count)
    }

    /// Returns the ordinal of this slice's first segment in `corpus`. It rotates by corpus, so that small corpora do
    /// not all fall into the first slices.
    fn first(self, corpus: CorpusId) -> u32 {
        let first = (u64::from(self.number) + u64::from(corpus.0)) % u64::from(self.count);
        u32::try_from(first).expect("the remainder is less than the count")
    }
}
