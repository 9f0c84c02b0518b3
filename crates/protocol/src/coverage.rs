//! Computes the coverage of look-ups, searches and rule tests, and decides which gaps are permanent.
//!
//! The leader calls these functions. A client calls them too if the leader runs a release that reports no gaps.

use prost::Message as _;
use types::HashKind;

use crate::{
    look_up::Query,
    v1::{self, CoverageGapKind as Kind},
};

/// The part of the stored files that a query examines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    Paths,
    /// The bytes, hashes or names of files and archive members.
    Contents,
}

impl Kind {
    /// Returns whether the gap follows from the files themselves or from the corpus's scope. Such a gap is counted, but
    /// does not make an answer unknown.
    pub const fn is_permanent(self) -> bool {
        match self {
            Self::Unspecified
            | Self::Suspended
            | Self::ListingFailed
            | Self::Unlisted
            | Self::UnreadableEntries
            | Self::QueuedEvents
            | Self::NotSearched
            | Self::PartlyRead
            | Self::UnreadableFiles
            | Self::NotHashed
            | Self::HashNotStored
            | Self::NotUnpacked
            | Self::Unfinished
            | Self::Pending
            | Self::LaterFiles
            | Self::Held
            | Self::Unscanned
            | Self::RuleFailed
            | Self::UnopenedHosts
            | Self::RuleDisabled => false,
            Self::IncompleteArchives
            | Self::UnopenedArchives
            | Self::ArchivesOff
            | Self::TooLarge
            | Self::ScanFailed
            | Self::DeletedFiles
            | Self::DeletedContents
            | Self::DeletedCorpus
            | Self::ContainerBytes
            | Self::ChangingFiles
            | Self::LostRecords
            | Self::Excluded
            | Self::Symlinks
            | Self::SpecialFiles
            | Self::Vanished
            | Self::Empty => true,
        }
    }

    /// Returns whether the gap consists of stored files that a query failed to read. Responses also report these files
    /// in their own counts and errors.
    pub const fn is_read_failure(self) -> bool {
        matches!(self, Self::NotSearched | Self::PartlyRead)
    }

    /// Returns the name in JSON, such as `listing_failed`.
    pub fn name(self) -> String {
        self.as_str_name().trim_start_matches("COVERAGE_GAP_KIND_").to_ascii_lowercase()
    }
}

impl v1::CoverageGap {
    pub fn new(kind: Kind, corpus: &str, count: u64) -> Self {
        Self { kind: kind.into(), corpus: corpus.to_owned(), count, permanent: kind.is_permanent(), ..Self::default() }
    }

    /// Limits the gap to one kind of hash, unless `kind` is `None`.
    #[must_use]
    pub fn for_hash(self, kind: Option<HashKind>) -> Self {
        Self { hash_kind: kind.map_or("", HashKind::name).to_owned(), ..self }
    }

    #[must_use]
    pub fn with_detail(self, detail: &str) -> Self {
        Self { detail: detail.to_owned(), ..self }
    }

    /// Returns the only kind of hash that the gap affects, or `None` if it affects all.
    pub fn hash(&self) -> Option<HashKind> {
        HashKind::ALL.into_iter().find(|kind| kind.name() == self.hash_kind)
    }
}

impl v1::AnswerCoverage {
    /// Adds a gap, or adds its count to that of an equal gap.
    pub fn add(&mut self, gap: v1::CoverageGap) {
        let is_equal =
            |it: &&mut v1::CoverageGap| (it.kind, &it.corpus, &it.hash_kind) == (gap.kind, &gap.corpus, &gap.hash_kind);
        match self.gaps.iter_mut().find(is_equal) {
            Some(known) => known.count = known.count.saturating_add(gap.count),
            None => self.gaps.push(gap),
        }
    }

    /// Adds a gap unless its count is 0.
    pub fn add_counted(&mut self, gap: v1::CoverageGap) {
        if gap.count > 0 {
            self.add(gap);
        }
    }

    /// Adds the gaps of another page or segment.
    pub fn include(&mut self, other: Self) {
        other.gaps.into_iter().for_each(|gap| self.add(gap));
        if let Some(skipped) = other.skipped {
            self.add_skipped(skipped);
        }
    }

    /// Adds the skipped files of another corpus.
    pub fn add_skipped(&mut self, other: v1::SkippedEvidence) {
        const LARGEST_FILES: usize = 5;
        let skipped = self.skipped.get_or_insert_default();
        skipped.files = skipped.files.saturating_add(other.files);
        skipped.bytes = skipped.bytes.saturating_add(other.bytes);
        skipped.is_decisive |= other.is_decisive;
        skipped.largest.extend(other.largest);
        skipped.largest.sort_by_key(|file| std::cmp::Reverse(file.bytes));
        skipped.largest.truncate(LARGEST_FILES);
    }

    /// Adds the gaps between a corpus's location and its stored files.
    pub fn add_listing(&mut self, corpus: &v1::Corpus, subject: Subject) {
        let name = corpus.key.as_ref().map_or("", |key| key.name.as_str());
        let gap = |kind, count| v1::CoverageGap::new(kind, name, count);
        let present = corpus.files.saturating_sub(corpus.gone_files);
        if !corpus.listing_error.is_empty() {
            self.add(gap(Kind::ListingFailed, 0).with_detail(&corpus.listing_error));
        } else if corpus.last_listed_at_ms.is_none() {
            self.add(gap(Kind::Unlisted, 0));
        } else if present == 0 {
            self.add(gap(Kind::Empty, 0));
        }
        let v1::Skipped { special, symlinks, unreadable, vanished, filtered } = corpus.skipped.unwrap_or_default();
        let unopened = if subject == Subject::Contents && corpus.archives.is_none() { present } else { 0 };
        // A change leaves a file's path as it is, but not the names of its members.
        let changing = match &corpus.discovery {
            Some(discovery) if subject == Subject::Contents => discovery.changing_files,
            Some(_) | None => 0,
        };
        for (kind, count) in [
            (Kind::UnreadableEntries, unreadable),
            (Kind::QueuedEvents, corpus.discovery.as_ref().map_or(0, |discovery| discovery.queued_keys)),
            (Kind::ChangingFiles, changing),
            (Kind::ArchivesOff, unopened),
            (Kind::Excluded, filtered),
            (Kind::Symlinks, symlinks),
            (Kind::SpecialFiles, special),
            (Kind::Vanished, vanished),
        ] {
            self.add_counted(gap(kind, count));
        }
    }

    /// Adds the files that a page of a search failed to read.
    pub fn add_search(&mut self, corpus: &str, page: &v1::SearchResponse) {
        self.add_unread(corpus, page.counts.unwrap_or_default().unreadable_files, page.errors.first());
    }

    /// Adds the files that a rule test failed to read.
    pub fn add_sample(&mut self, sample: &v1::SampleResult) {
        self.add_unread(&sample.corpus, sample.unscanned_files, None);
        self.add_unread(&sample.corpus, 0, Some(&sample.error).filter(|error| !error.is_empty()));
    }

    /// Adds the gaps of a page of a look-up for these `kinds` of hashes.
    ///
    /// Release 0.4 reports only counts. They do not say why a file lacks a hash, so no such gap counts as permanent.
    pub fn add_look_up(&mut self, corpus: &str, page: &v1::LookUpFilesResponse, kinds: &[HashKind]) {
        if let Some(gaps) = &page.gaps {
            return self.include(gaps.clone());
        }
        let counts = page.coverage.unwrap_or_default();
        let (files, members) = (counts.files_without.unwrap_or_default(), counts.members_without.unwrap_or_default());
        let gap = |kind, count| v1::CoverageGap::new(kind, corpus, count);
        self.add_unread(corpus, counts.unreadable_files, page.errors.first());
        self.add_counted(gap(Kind::NotHashed, files.sha256));
        for &kind in kinds {
            let lacking = files.get(kind).saturating_sub(files.sha256).saturating_add(members.get(kind));
            self.add_counted(gap(Kind::HashNotStored, lacking).for_hash(Some(kind)));
        }
        self.add_counted(gap(Kind::IncompleteArchives, counts.incomplete_archives));
        self.add_counted(gap(Kind::UnopenedArchives, counts.unknown_contents));
    }

    /// Adds the files of a page from release 0.4, which reports no gaps, if `query` asks for their members.
    pub fn add_ignored_members(&mut self, corpus: &str, page: &v1::LookUpFilesResponse, query: &Query) {
        if page.gaps.is_none() && matches!(query, Query::PathOrMember(_)) {
            let gap = v1::CoverageGap::new(Kind::NotUnpacked, corpus, page.coverage.unwrap_or_default().files);
            self.add_counted(gap.with_detail("an older release does not search the names of members; upgrade it"));
        }
    }

    fn add_unread(&mut self, corpus: &str, files: u64, error: Option<&String>) {
        match error {
            Some(error) => self.add(v1::CoverageGap::new(Kind::NotSearched, corpus, files).with_detail(error)),
            None => self.add_counted(v1::CoverageGap::new(Kind::PartlyRead, corpus, files)),
        }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    /// Reverses [`Self::to_bytes`]. Returns `None` if the bytes are invalid.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(coverage: &v1::AnswerCoverage) -> Vec<(Kind, u64, bool)> {
        coverage.gaps.iter().map(|gap| (gap.kind(), gap.count, gap.permanent)).collect()
    }

    fn of_listing(corpus: &v1::Corpus, subject: Subject) -> Vec<(Kind, u64, bool)> {
        let mut coverage = v1::AnswerCoverage::default();
        coverage.add_listing(corpus, subject);
        summary(&coverage)
    }

    #[test]
    fn corpus_is_covered_only_after_a_successful_listing() {
        let listed = v1::Corpus { files: 3, gone_files: 1, last_listed_at_ms: Some(1), ..Default::default() };
        assert_eq!(of_listing(&listed, Subject::Paths), []);
        assert_eq!(of_listing(&listed, Subject::Contents), [(Kind::ArchivesOff, 2, true)]);
        for (corpus, expected) in [
            (v1::Corpus { last_listed_at_ms: None, ..listed.clone() }, (Kind::Unlisted, 0, false)),
            (v1::Corpus { listing_error: "denied".to_owned(), ..listed.clone() }, (Kind::ListingFailed, 0, false)),
            (v1::Corpus { gone_files: 3, ..listed.clone() }, (Kind::Empty, 0, true)),
        ] {
            assert_eq!(of_listing(&corpus, Subject::Paths), [expected]);
        }
    }

    #[test]
    fn skipped_entries_and_queued_events_are_counted() {
        let corpus = v1::Corpus {
            files: 1,
            last_listed_at_ms: Some(1),
            skipped: Some(v1::Skipped { unreadable: 1, filtered: 3, symlinks: 4, special: 5, vanished: 6 }),
            discovery: Some(v1::DiscoveryStatus { queued_keys: 2, ..Default::default() }),
            ..Default::default()
        };
        let expected = [
            (Kind::UnreadableEntries, 1, false),
            (Kind::QueuedEvents, 2, false),
            (Kind::Excluded, 3, true),
            (Kind::Symlinks, 4, true),
            (Kind::SpecialFiles, 5, true),
            (Kind::Vanished, 6, true),
        ];
        assert_eq!(of_listing(&corpus, Subject::Paths), expected);
    }

    #[test]
    fn members_that_an_earlier_release_ignores_are_an_open_gap() {
        let coverage = Some(v1::HashCoverage { files: 3, ..Default::default() });
        let gaps_of = |gaps, query| {
            let (page, mut all) =
                (v1::LookUpFilesResponse { coverage, gaps, ..Default::default() }, v1::AnswerCoverage::default());
            all.add_ignored_members("files", &page, &query);
            summary(&all)
        };
        assert_eq!(gaps_of(None, Query::PathOrMember(b"abc".to_vec())), [(Kind::NotUnpacked, 3, false)]);
        assert_eq!(gaps_of(None, Query::Path(b"abc".to_vec())), []);
        assert_eq!(gaps_of(Some(v1::AnswerCoverage::default()), Query::PathOrMember(b"abc".to_vec())), []);
    }

    #[test]
    fn counts_of_an_earlier_release_become_gaps_and_add_up() {
        let counts = v1::HashCoverage {
            files_without: Some(v1::HashCounts { sha256: 1, sha1: 9, md5: 4 }),
            members_without: Some(v1::HashCounts { sha256: 0, sha1: 9, md5: 2 }),
            incomplete_archives: 3,
            ..Default::default()
        };
        let page = v1::LookUpFilesResponse { coverage: Some(counts), ..Default::default() };
        let mut coverage = v1::AnswerCoverage::default();
        for _ in 0..2 {
            coverage.add_look_up("files", &page, &[HashKind::Md5, HashKind::Sha256]);
        }
        let expected =
            [(Kind::NotHashed, 2, false), (Kind::HashNotStored, 10, false), (Kind::IncompleteArchives, 6, true)];
        assert_eq!(summary(&coverage), expected);
        assert_eq!(coverage.gaps[1].hash(), Some(HashKind::Md5));
    }
}
