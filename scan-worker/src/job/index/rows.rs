//! Decides how the rows that a query needs are fetched, and whether they are worth it. Does no I/O.

use std::{collections::BTreeSet, ops::Range};

use content_index::ROWS;

/// Size of a gap between two rows that is always read along. Transferring it costs less than a second request.
const FREE_GAP_BYTES: u64 = 64 << 10;
/// Number of further rows that each round may read along in a large segment, to join requests. It is 6% of the index.
const SPARE_ROWS: usize = ROWS / 16;
/// Maximum size of one request. Larger ones would be slower than several, and take more memory.
const MAX_REQUEST_BYTES: u64 = 16 << 20;
/// A query may leave 1 in this many bytes of a large segment as candidates to save requests.
const NEGLIGIBLE_DIVISOR: u64 = 500;

/// Plans the requests of one query.
#[derive(Debug)]
pub(super) struct RowPlanner {
    row_bytes: u64,
    /// The total size of the segment's files, if it is large.
    large_bytes: Option<u64>,
    /// The spare rows that earlier rounds did not use.
    spare_rows: usize,
}

impl RowPlanner {
    pub(super) fn new(row_bytes: u64, large_bytes: Option<u64>) -> Self {
        Self { row_bytes, large_bytes, spare_rows: 0 }
    }

    /// Groups the `rows` of one round into runs that are each fetched with one request. Closes the smallest gaps first.
    pub(super) fn runs(&mut self, rows: &BTreeSet<usize>) -> Vec<Range<usize>> {
        self.spare_rows += self.large_bytes.map_or(0, |_| SPARE_ROWS);
        let mut gaps: Vec<_> =
            rows.iter().zip(rows.iter().skip(1)).map(|(row, next)| (next - row - 1, *next)).collect();
        gaps.sort_unstable();
        // If many rows are needed, closing only some gaps would still read most of the object, but in many requests.
        let joins_all = rows.len() > ROWS / 8;
        let is_closed = |(gap, _): &(usize, usize)| {
            joins_all
                || *gap as u64 * self.row_bytes <= FREE_GAP_BYTES
                || self.spare_rows.checked_sub(*gap).map(|rest| self.spare_rows = rest).is_some()
        };
        let joined: BTreeSet<_> = gaps.into_iter().take_while(is_closed).map(|(_, row)| row).collect();
        let mut runs: Vec<Range<usize>> = Vec::new();
        for &row in rows {
            match runs.last_mut() {
                Some(run) if joined.contains(&row) && self.bytes(&(run.start..row + 1)) <= MAX_REQUEST_BYTES => {
                    run.end = row + 1;
                }
                Some(_) | None => runs.push(row..row + 1),
            }
        }
        runs
    }

    /// Returns whether fetching `runs` may cost less than reading the remaining candidates, which have these `sizes`.
    pub(super) fn is_worthwhile(&self, runs: &[Range<usize>], sizes: &[u64]) -> bool {
        let Some(total) = self.large_bytes else { return true };
        let fetched: u64 = runs.iter().map(|run| self.bytes(run)).sum();
        let candidates = sizes.iter().copied().fold(0, u64::saturating_add);
        sizes.len() > runs.len() || candidates > fetched.max(total / NEGLIGIBLE_DIVISOR)
    }

    pub(super) fn bytes(&self, run: &Range<usize>) -> u64 {
        run.len() as u64 * self.row_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_rows_share_a_request() {
        let rows = [3, 4, 11, 19, 70, 100, 900].into();
        assert_eq!(RowPlanner::new(10_000, None).runs(&rows), [3..12, 19..20, 70..71, 100..101, 900..901]);
        let mut large = RowPlanner::new(160_000, Some(4 << 30));
        assert_eq!(large.runs(&rows), [3..20, 70..101, 900..901], "42 of 64 spare rows are used");
        assert_eq!(large.runs(&[200, 287, 500].into()), [200..288, 500..501]);
        assert_eq!(RowPlanner::new(10_000, None).runs(&(0..ROWS).step_by(7).collect()).len(), 1);
        assert_eq!(large.runs(&(0..ROWS).collect()).len(), 10);
    }

    #[test]
    fn rows_are_not_fetched_to_exclude_a_few_small_files() {
        let (large, runs) = (RowPlanner::new(160_000, Some(4 << 30)), [1..2, 500..501]);
        let sizes = [&[1 << 20; 2][..], &[1; 3], &[9 << 20]];
        assert_eq!(sizes.map(|sizes| large.is_worthwhile(&runs, sizes)), [false, true, true]);
        assert!(RowPlanner::new(10_000, None).is_worthwhile(&runs, &[1]));
    }
}
