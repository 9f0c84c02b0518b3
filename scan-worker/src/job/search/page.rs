//! Collects the matches and counts of one page of a search, and tracks where the next page starts.

use std::collections::BTreeMap;

use protocol::v1;
use types::{Name, SegmentArchives};

use crate::{
    job::{
        merge::Merged,
        rule_test::{SampledFile, incomplete_files, sample_match, shared_strings},
    },
    origin::Origin,
};

/// Soft limit on the matches in a page of search results. A page can exceed it by one match for each file left in the
/// current batch.
const FULL_PAGE_MATCHES: usize = 1000;
/// Maximum number of matches listed for one archive.
const MAX_MATCHES_PER_FILE: usize = 100;
const MAX_EXCEPTIONS: usize = 200;
const MAX_ERRORS: usize = 10;

pub(super) struct Page {
    corpus: String,
    response: v1::SearchResponse,
    counts: v1::SearchCounts,
    /// The segment and the file at which the next page starts.
    next: (u32, u32),
}

impl Page {
    pub(super) fn new(corpus: &Name) -> Self {
        let (response, counts) = Default::default();
        Self { corpus: corpus.to_string(), response, counts, next: (0, 0) }
    }

    pub(super) fn is_full(&self) -> bool {
        self.response.matches.len() >= FULL_PAGE_MATCHES
    }

    /// Adds the results of one scanned batch of files.
    pub(super) fn add(&mut self, source: &Origin, round: &[SampledFile], merged: Merged) {
        let mut incomplete = incomplete_files(&merged);
        let archives = merged.done.archives.clone().and_then(|archives| SegmentArchives::try_from(archives).ok());
        for (file, archive) in archives.iter().flat_map(SegmentArchives::incomplete) {
            let kind = if archive.has_all_members() && merged.rule_failures.iter().all(|it| it.file != file.0) {
                incomplete.remove(&file.0);
                v1::CoverageGapKind::ContainerBytes
            } else {
                v1::CoverageGapKind::IncompleteArchives
            };
            self.response.gaps.get_or_insert_default().add(v1::CoverageGap::new(kind, &self.corpus, 1));
        }
        self.counts.read_files += round.len().saturating_sub(incomplete.len()) as u64;
        self.counts.read_bytes += merged.done.scanned_bytes;
        self.counts.matched_files += u64::from(merged.done.matched);
        for (index, exception) in incomplete {
            if let Some(file) = round.get(index as usize) {
                self.add_unreadable(source, file, exception);
            }
        }
        let describe = |finding| {
            let shared_strings = shared_strings(&finding);
            v1::SampleMatch { shared_strings, ..sample_match(&self.corpus, finding) }
        };
        let matches = merged.rows.into_iter().map(describe).collect();
        self.add_matches(matches);
    }

    /// Lists at least one match of each file, and counts those that do not fit.
    fn add_matches(&mut self, matches: Vec<v1::SampleMatch>) {
        // For each file, the number of listed matches and the position of the last one.
        let mut listed: BTreeMap<Vec<u8>, (usize, usize)> = BTreeMap::new();
        for found in matches {
            let (count, last) = listed.entry(found.path.clone()).or_default();
            if *count == 0 || (*count < MAX_MATCHES_PER_FILE && !self.is_full()) {
                (*count, *last) = (*count + 1, self.response.matches.len());
                self.response.matches.push(found);
            } else {
                self.response.matches[*last].omitted_members += 1;
            }
        }
    }

    /// Records a batch of files whose scan timed out.
    pub(super) fn add_timed_out(&mut self, source: &Origin, round: &[SampledFile]) {
        let exception = v1::SampleException { exception: v1::FileException::TimedOut.into(), ..Default::default() };
        round.iter().for_each(|file| self.add_unreadable(source, file, exception.clone()));
    }

    fn add_unreadable(&mut self, source: &Origin, file: &SampledFile, exception: v1::SampleException) {
        self.counts.unreadable_files += 1;
        if self.response.exceptions.len() < MAX_EXCEPTIONS {
            let (corpus, path) = (self.corpus.clone(), source.path_of(&file.entry));
            self.response.exceptions.push(v1::SampleException { corpus, path, ..exception });
        }
    }

    /// Sets where the next page starts: at `next_file` in `segment`, or at the following segment if `None`.
    ///
    /// `excluded` has the position and size of each file that the content index ruled out. This page counts only those
    /// before the new start.
    pub(super) fn advance(&mut self, segment: &v1::SearchSegment, next_file: Option<u32>, excluded: &[(u32, u64)]) {
        for (_, bytes) in excluded.iter().take_while(|(file, _)| next_file.is_none_or(|next| *file < next)) {
            self.counts.excluded_files += 1;
            self.counts.excluded_bytes = self.counts.excluded_bytes.saturating_add(*bytes);
        }
        let ordinal = segment.segment.as_ref().map_or(0, |segment| segment.ordinal);
        self.next = next_file.map_or((ordinal.saturating_add(1), 0), |file| (ordinal, file));
    }

    /// Counts the remaining files of a segment as unreadable.
    pub(super) fn skip_segment(&mut self, segment: &v1::SearchSegment, reason: &str) {
        let files = segment.segment.as_ref().map_or(0, |segment| segment.files);
        let present = (segment.first_file..files).filter(|file| segment.gone.binary_search(file).is_err());
        self.counts.unreadable_files += present.count() as u64;
        let error = format!("failed to search corpus {}: {reason}", self.corpus);
        if self.response.errors.len() < MAX_ERRORS && !self.response.errors.contains(&error) {
            self.response.errors.push(error);
        }
        self.advance(segment, None, &[]);
    }

    pub(super) fn into_report(self) -> v1::SearchReport {
        let page = v1::SearchResponse { counts: Some(self.counts), ..self.response };
        v1::SearchReport { page: Some(page), next_segment: self.next.0, next_file: self.next.1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(ordinal: u32, first_file: u32, gone: Vec<u32>) -> v1::SearchSegment {
        let segment = Some(v1::Segment { ordinal, files: 10, ..Default::default() });
        v1::SearchSegment { segment, first_file, gone, ..Default::default() }
    }

    #[test]
    fn page_counts_only_the_files_before_the_next_one() {
        let mut page = Page::new(&"files".parse().unwrap());
        page.skip_segment(&segment(3, 4, vec![1, 5]), "no manifest");
        page.advance(&segment(7, 0, Vec::new()), Some(5), &[(0, 10), (4, 20), (6, 40)]);
        let v1::SearchReport { page, next_segment, next_file } = page.into_report();
        let page = page.unwrap();
        assert_eq!((next_segment, next_file), (7, 5));
        let counts = page.counts.unwrap();
        assert_eq!((counts.unreadable_files, counts.excluded_files, counts.excluded_bytes), (5, 2, 30));
        assert_eq!(page.errors, ["failed to search corpus files: no manifest"]);
    }

    #[test]
    fn members_that_do_not_fit_are_counted() {
        let mut page = Page::new(&"files".parse().unwrap());
        let members = |file: u8| vec![v1::SampleMatch { path: vec![file], ..Default::default() }; 150];
        page.add_matches((0..11).flat_map(members).collect());
        let omitted = page.response.matches.iter().map(|found| found.omitted_members).filter(|count| *count > 0);
        assert_eq!(omitted.collect::<Vec<_>>(), [50, 50, 50, 50, 50, 50, 50, 50, 50, 50, 149]);
        assert_eq!(page.response.matches.len(), 1001);
    }
}
