//! Puts the reports of several workers in order, and finds the files that no report covers yet. Does no I/O.
//!
//! A cursor is a single position, so a page can only consist of reports that follow the cursor without a gap. Reports
//! from further ahead wait for a later page.

use std::collections::BTreeMap;

use protocol::v1;

/// Limits up to which a page is extended by further reports. They equal a worker's limits for one report.
pub(super) const MAX_PAGE_MATCHES: usize = 1000;
const MAX_PAGE_EXCEPTIONS: usize = 200;
/// Maximum number of segments in one order, so that workers stay close to the cursor.
const MAX_PART_SEGMENTS: usize = 32;
/// Maximum total number of reports, matches and exceptions that a search keeps for later pages.
const MAX_KEPT_ITEMS: usize = 10_000;
/// Approximate memory of a report, a match or an exception.
const ITEM_BYTES: usize = 1_000;

/// A segment's ordinal and a file's index in it.
pub(super) type Position = (u32, u32);

pub(super) fn start_of(segment: &v1::SearchSegment) -> Position {
    (segment.segment.as_ref().map_or(0, |segment| segment.ordinal), segment.first_file)
}

pub(super) fn end_of(report: &v1::SearchReport) -> Position {
    (report.next_segment, report.next_file)
}

/// The reports that no page has returned yet, by the position at which they start.
#[derive(Default)]
pub(super) struct Reports(BTreeMap<Position, v1::SearchReport>);

/// A stretch of the files to search.
enum Step {
    /// The files of the report that starts at this position.
    Searched(Position),
    /// The rest of a segment.
    Pending(v1::SearchSegment),
}

impl Reports {
    /// Adds a report, which must end after `start`.
    pub(super) fn insert(&mut self, start: Position, report: v1::SearchReport) {
        self.0.insert(start, report);
    }

    pub(super) fn contains(&self, start: Position) -> bool {
        self.0.contains_key(&start)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether further reports might not be kept.
    pub(super) fn is_full(&self) -> bool {
        self.items() >= MAX_KEPT_ITEMS / 2
    }

    /// Discards the furthest reports until the rest may be kept. Their files will be searched again.
    pub(super) fn trim(&mut self) {
        while self.items() > MAX_KEPT_ITEMS {
            self.0.pop_last();
        }
    }

    /// Returns the approximate memory, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.items() * ITEM_BYTES
    }

    fn items(&self) -> usize {
        let pages = self.0.values().filter_map(|report| report.page.as_ref());
        self.0.len() + pages.map(|page| page.matches.len() + page.exceptions.len()).sum::<usize>()
    }

    /// Divides the unsearched files of `segments` into runs of adjacent segments, in order, for this many `workers`.
    pub(super) fn pending_parts(&self, segments: &[v1::SearchSegment], workers: usize) -> Vec<Vec<v1::SearchSegment>> {
        let steps = self.steps(segments);
        let pending = steps.iter().filter(|step| matches!(step, Step::Pending(_))).count();
        let size = pending.div_ceil(workers.max(1)).min(MAX_PART_SEGMENTS);
        let (mut parts, mut part) = (Vec::new(), Vec::new());
        for step in steps {
            let is_searched = matches!(step, Step::Searched(_));
            if let Step::Pending(segment) = step {
                part.push(segment);
            }
            if is_searched || part.len() == size {
                parts.push(std::mem::take(&mut part));
            }
        }
        parts.push(part);
        parts.retain(|part| !part.is_empty());
        parts
    }

    /// Removes as many of the reports at the start of `segments` as fit in a page, and merges them. Returns `None` if
    /// the first file has not been searched.
    pub(super) fn take_page(&mut self, segments: &[v1::SearchSegment]) -> Option<v1::SearchReport> {
        let mut starts = self.steps(segments).into_iter().map_while(|step| match step {
            Step::Searched(start) => Some(start),
            Step::Pending(_) => None,
        });
        let mut merged = self.0.remove(&starts.next()?)?;
        for start in starts {
            let page = merged.page.get_or_insert_default();
            if self.0.get(&start).and_then(|next| next.page.as_ref()).is_some_and(|next| !fits(page, next)) {
                break;
            }
            let Some(next) = self.0.remove(&start) else { break };
            (merged.next_segment, merged.next_file) = end_of(&next);
            append(merged.page.get_or_insert_default(), next.page.unwrap_or_default());
        }
        Some(merged)
    }

    /// Divides `segments` into stretches. Reports cover only a prefix of a segment, because an order starts at the
    /// first unsearched file of its first segment.
    fn steps(&self, segments: &[v1::SearchSegment]) -> Vec<Step> {
        let (mut steps, mut position) = (Vec::new(), (0, 0));
        for segment in segments {
            let start = start_of(segment);
            position = position.max(start);
            while position.0 == start.0
                && let Some(report) = self.0.get(&position)
            {
                steps.push(Step::Searched(position));
                position = end_of(report);
            }
            if position.0 == start.0 {
                steps.push(Step::Pending(v1::SearchSegment { first_file: position.1, ..segment.clone() }));
            }
        }
        steps
    }
}

fn fits(page: &v1::SearchResponse, next: &v1::SearchResponse) -> bool {
    page.matches.len() + next.matches.len() <= MAX_PAGE_MATCHES
        && page.exceptions.len() + next.exceptions.len() <= MAX_PAGE_EXCEPTIONS
}

fn append(page: &mut v1::SearchResponse, next: v1::SearchResponse) {
    page.matches.extend(next.matches);
    page.exceptions.extend(next.exceptions);
    page.errors.extend(next.errors);
    if let Some(gaps) = next.gaps {
        page.gaps.get_or_insert_default().include(gaps);
    }
    let (sum, more) = (page.counts.get_or_insert_default(), next.counts.unwrap_or_default());
    *sum = v1::SearchCounts {
        excluded_files: sum.excluded_files.saturating_add(more.excluded_files),
        read_files: sum.read_files.saturating_add(more.read_files),
        unreadable_files: sum.unreadable_files.saturating_add(more.unreadable_files),
        matched_files: sum.matched_files.saturating_add(more.matched_files),
        excluded_bytes: sum.excluded_bytes.saturating_add(more.excluded_bytes),
        read_bytes: sum.read_bytes.saturating_add(more.read_bytes),
    };
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::grpc::search) fn segments(starts: &[Position]) -> Vec<v1::SearchSegment> {
        let segment = |&(ordinal, first_file): &Position| v1::SearchSegment {
            segment: Some(v1::Segment { ordinal, files: 10, ..Default::default() }),
            first_file,
            ..Default::default()
        };
        starts.iter().map(segment).collect()
    }

    /// Returns a report whose matches have the path `name`.
    pub(in crate::grpc::search) fn report(end: Position, name: u8, matches: usize) -> v1::SearchReport {
        let page = v1::SearchResponse {
            matches: vec![v1::SampleMatch { path: vec![name], ..Default::default() }; matches],
            counts: Some(v1::SearchCounts { read_files: 1, ..Default::default() }),
            ..Default::default()
        };
        v1::SearchReport { page: Some(page), next_segment: end.0, next_file: end.1 }
    }

    #[test]
    fn parts_cover_exactly_the_unsearched_files() {
        let (mut reports, all) = (Reports::default(), segments(&[(1, 4), (2, 0), (5, 0), (6, 0), (7, 0), (9, 0)]));
        let parts = |reports: &Reports, workers| -> Vec<Vec<_>> {
            reports.pending_parts(&all, workers).iter().map(|part| part.iter().map(start_of).collect()).collect()
        };
        assert_eq!(parts(&reports, 3), [[(1, 4), (2, 0)], [(5, 0), (6, 0)], [(7, 0), (9, 0)]]);
        reports.insert((5, 0), report((6, 3), b'a', 0));
        reports.insert((6, 3), report((6, 8), b'b', 0));
        assert_eq!(parts(&reports, 1), [vec![(1, 4), (2, 0)], vec![(6, 8), (7, 0), (9, 0)]]);
    }

    #[test]
    fn page_ends_at_a_gap_or_at_its_limit() {
        let mut reports = Reports::default();
        reports.insert((5, 0), report((5, 7), b'b', 1));
        assert_eq!(reports.take_page(&segments(&[(1, 4), (5, 0), (6, 0)])), None);
        reports.insert((1, 4), report((2, 0), b'a', 1));
        reports.insert((6, 0), report((7, 0), b'd', 1));
        let first = reports.take_page(&segments(&[(1, 4), (5, 0), (6, 0)])).unwrap();
        assert_eq!(end_of(&first), (5, 7));
        let page = first.page.unwrap();
        assert_eq!(page.matches.iter().map(|found| found.path[0]).collect::<Vec<_>>(), b"ab");
        assert_eq!(page.counts.unwrap().read_files, 2);

        reports.insert((5, 7), report((6, 0), b'c', MAX_PAGE_MATCHES));
        assert_eq!(reports.take_page(&segments(&[(5, 7), (6, 0)])).as_ref().map(end_of), Some((6, 0)));
        assert_eq!(reports.take_page(&segments(&[(6, 0)])).as_ref().map(end_of), Some((7, 0)));
        assert!(reports.is_empty());
    }

    #[test]
    fn furthest_reports_are_discarded_first() {
        let mut reports = Reports::default();
        (0..3).for_each(|ordinal| reports.insert((ordinal, 0), report((ordinal + 1, 0), b'a', 4000)));
        reports.trim();
        assert_eq!([0, 1, 2].map(|ordinal| reports.contains((ordinal, 0))), [true, true, false]);
    }
}
