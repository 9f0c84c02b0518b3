//! Collects the places and counts of one page of a look-up, and tracks where the next page starts.

use protocol::{
    MAX_MESSAGE_BYTES,
    v1::{self, CoverageGapKind},
};

use super::{Found, Match};

/// Limits at which a page is full. It still includes all of the file that reaches one.
const FULL_PAGE_PLACES: usize = 10_000;
const FULL_PAGE_BYTES: usize = 8 << 20;
/// Size at which the rest of an archive's members are left out, so that the page fits in a message.
const MAX_PAGE_BYTES: usize = MAX_MESSAGE_BYTES / 2;
/// Upper bound on the encoded size of a place without its names.
const PLACE_BYTES: usize = 192;
const MAX_ERRORS: usize = 10;

#[derive(Default)]
pub(super) struct Page {
    corpus: String,
    /// The prefix that turns a key into a path.
    root: Vec<u8>,
    places: Vec<v1::FilePlace>,
    /// The approximate encoded size of `places`.
    bytes: usize,
    coverage: v1::HashCoverage,
    gaps: v1::AnswerCoverage,
    errors: Vec<String>,
    /// The segment and the file at which the next page starts.
    next: (u32, u32),
}

impl Page {
    pub(super) fn new(corpus: String, root: Vec<u8>) -> Self {
        Self { corpus, root, ..Self::default() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.places.len() >= FULL_PAGE_PLACES || self.bytes >= FULL_PAGE_BYTES
    }

    /// Adds as many of a segment's matches as fit. The page must not be full.
    pub(super) fn add(&mut self, segment: &v1::SearchSegment, found: Found) {
        let Found { matches, coverage, gaps, is_lost, error } = found;
        let (ordinal, files) = segment.segment.as_ref().map_or((0, 0), |segment| (segment.ordinal, segment.files));
        let mut end = files;
        for file in matches {
            if self.is_full() {
                end = file.ordinal;
                break;
            }
            let gone = segment.gone.binary_search(&file.ordinal).is_ok();
            self.add_file(file, ordinal, gone);
        }
        self.next = if end < files { (ordinal, end) } else { (ordinal.saturating_add(1), 0) };
        if segment.first_file == 0 {
            // Unreadable files are not also counted as lacking a hash.
            let known = if error.is_none() { coverage } else { v1::HashCoverage::default() };
            self.coverage += v1::HashCoverage { files: files.into(), ..known };
            if is_lost {
                self.gaps.add(self.gap(CoverageGapKind::LostRecords, files.into()));
            } else if error.is_none() {
                self.gaps.include(gaps);
                self.gaps.add_counted(self.gap(CoverageGapKind::IncompleteArchives, known.incomplete_archives));
            }
        }
        if let Some(reason) = error {
            let files = u64::from(end.saturating_sub(segment.first_file));
            let error = format!("segment {ordinal}: {reason}");
            self.coverage.unreadable_files += files;
            self.gaps.add(self.gap(CoverageGapKind::NotSearched, files).with_detail(&error));
            if self.errors.len() < MAX_ERRORS {
                self.errors.push(format!("corpus {}, {error}", self.corpus));
            }
        }
    }

    fn gap(&self, kind: CoverageGapKind, count: u64) -> v1::CoverageGap {
        v1::CoverageGap::new(kind, &self.corpus, count)
    }

    pub(super) fn place_count(&self) -> usize {
        self.places.len()
    }

    /// Returns whether the page has reached the size at which it leaves out members.
    pub(super) fn is_too_large(&self) -> bool {
        self.bytes >= MAX_PAGE_BYTES
    }

    pub(super) fn add_file(&mut self, file: Match, segment: u32, gone: bool) {
        let mut stored = v1::FilePlace {
            corpus: self.corpus.clone(),
            path: [self.root.as_slice(), file.key.as_slice()].concat(),
            size: file.size,
            first_seen_ms: file.first_seen.map(|time| time.0),
            file: Some(file.ordinal),
            gone,
            segment,
            ..v1::FilePlace::default()
        };
        if let Some(hashes) = &file.hashes {
            stored.set_hashes(hashes);
            stored.file_sha256 = hashes.sha256.as_bytes().to_vec();
        }
        if file.is_selected {
            self.push(v1::FilePlace { modified_at_ms: file.modified_at.map(|time| time.0), ..stored.clone() });
        }
        for member in file.members {
            if self.is_too_large() {
                let path = corpus::display_key(&stored.path);
                self.coverage.incomplete_archives += 1;
                let error = format!("{path} has too many matching members to list; look up fewer hashes");
                self.gaps.add(self.gap(CoverageGapKind::NotSearched, 1).with_detail(&error));
                self.errors.push(error);
                return;
            }
            let mut place = v1::FilePlace { member: member.path, size: member.size, ..stored.clone() };
            place.set_hashes(&member.hashes);
            place.modified_at_ms = member.modified_at.map(|time| time.0);
            self.push(place);
        }
    }

    fn push(&mut self, place: v1::FilePlace) {
        let names: usize = place.member.iter().map(String::len).sum();
        self.bytes += PLACE_BYTES + place.corpus.len() + place.path.len() + names;
        self.places.push(place);
    }

    pub(super) fn into_report(self) -> v1::LookUpFilesReport {
        let Self { places, coverage, gaps, errors, next: (next_segment, next_file), .. } = self;
        let (coverage, gaps) = (Some(coverage), Some(gaps));
        let page = v1::LookUpFilesResponse { places, coverage, gaps, errors, ..Default::default() };
        v1::LookUpFilesReport { page: Some(page), next_segment, next_file }
    }
}

#[cfg(test)]
mod tests {
    use corpus::MemberIdentity;
    use types::{ContentHashes, Digest};

    use super::*;

    /// Returns the page for a segment whose 3 files have keys of `key_bytes` and this many matching members each.
    fn report(key_bytes: usize, members: usize) -> v1::LookUpFilesReport {
        let member = MemberIdentity {
            path: Vec::new(),
            size: 0,
            hashes: ContentHashes::new(Digest::of(b"")),
            modified_at: None,
        };
        let file = |ordinal| Match {
            ordinal,
            key: vec![b'a'; key_bytes],
            members: vec![member.clone(); members],
            ..Match::default()
        };
        let segment = Some(v1::Segment { ordinal: 5, files: 3, ..Default::default() });
        let found = Found { matches: (0..3).map(file).collect(), ..Found::default() };
        let mut page = Page::default();
        page.add(&v1::SearchSegment { segment, ..Default::default() }, found);
        page.into_report()
    }

    #[test]
    fn page_ends_with_the_file_that_reaches_a_limit() {
        let end =
            |report: v1::LookUpFilesReport| (report.page.unwrap().places.len(), report.next_segment, report.next_file);
        assert_eq!(end(report(1, 4_000)), (12_000, 6, 0));
        assert_eq!(end(report(1, 5_000)), (10_000, 5, 2));
        assert_eq!(end(report(4_000, 2_100)), (2_100, 5, 1));
    }

    #[test]
    fn members_that_do_not_fit_in_a_message_are_reported() {
        let page = report(4096 - PLACE_BYTES, MAX_PAGE_BYTES / 4096 + 1).page.unwrap();
        assert_eq!((page.places.len(), page.coverage.unwrap().incomplete_archives), (MAX_PAGE_BYTES / 4096, 1));
        assert!(page.errors[0].ends_with("has too many matching members to list; look up fewer hashes"));
    }
}
