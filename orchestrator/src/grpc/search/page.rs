//! Divides a search into pages.
//!
//! A search visits corpora in order of ID, and their segments in order of ordinal. Compaction only moves files to
//! higher ordinals, so it cannot cause a search to skip a file.
//!
//! A look-up by hash first reads a corpus's hash index, and then visits only the segments that it does not cover.

use protocol::v1;
use scheduling::{Corpus, State};
use tonic::Status;
use types::{CorpusId, Name, SegmentDescriptor, SegmentOrdinal};

use super::{
    pending::Pending,
    reports::{Position, start_of},
    snapshots::Corpora,
};
use crate::leader::{job, orders};

/// Maximum number of segments that one page can cover. This limit keeps their lists of deleted or changed files within
/// 4 MiB.
const MAX_SEGMENTS: usize = 512;

/// The position of a search: the first file that has not been searched yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    corpus: u32,
    segment: u32,
    file: u32,
    pub(super) origin: Origin,
    stage: Stage,
    /// The only segments of `corpus` that are left to search, if the cursor lists them.
    pending: Option<Pending>,
}

/// The progress of a look-up by hash within one corpus. `revision` is that of the corpus's hash index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// The index has not been used. It can be only at the corpus's first file.
    #[default]
    Start,
    /// The hashes whose keys are below `first_key` have been looked up in the index.
    Index { revision: u64, first_key: u64 },
    /// Only the uncovered segments are left.
    Uncovered { revision: u64 },
    /// The index cannot answer, so every segment is searched.
    Direct,
}

/// The point at which a search began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Origin {
    /// The log index of the state.
    pub(super) index: u64,
    /// The epoch of the tenant's placement. Corpora get other IDs when it changes.
    pub(super) epoch: u64,
}

impl Cursor {
    /// Parses a cursor. `now` is the origin of a new search, and of a cursor from an earlier release.
    pub(super) fn parse(text: &str, now: Origin) -> Result<Self, Status> {
        if text.is_empty() {
            return Ok(Self { origin: now, ..Self::default() });
        }
        let invalid = || Status::invalid_argument("invalid cursor; use the cursor from the previous response");
        let (text, pending) = match text.split_once(':') {
            Some((text, pending)) => (text, Some(Pending::parse(pending).ok_or_else(invalid)?)),
            None => (text, None),
        };
        let numbers: Option<Vec<u64>> = text.splitn(9, '.').map(|number| number.parse().ok()).collect();
        let (position, origin, stage) = match numbers.as_deref() {
            Some(&[corpus, segment, file]) => ([corpus, segment, file], now, &[][..]),
            Some(&[corpus, segment, file, index, epoch, ref stage @ ..]) => {
                ([corpus, segment, file], Origin { index, epoch }, stage)
            }
            _ => return Err(invalid()),
        };
        let stage = match *stage {
            [] => Stage::Start,
            [1, revision, first_key] => Stage::Index { revision, first_key },
            [2, revision] => Stage::Uncovered { revision },
            [3] => Stage::Direct,
            _ => return Err(invalid()),
        };
        if origin.epoch != now.epoch {
            return Err(Status::aborted("the tenant moved to another cell during the search; search again"));
        }
        let [Ok(corpus), Ok(segment), Ok(file)] = position.map(u32::try_from) else { return Err(invalid()) };
        Ok(Self { corpus, segment, file, origin, stage, pending })
    }

    /// Adapts the cursor to `selected`, which has changed if the search has lost its snapshot.
    ///
    /// Fails if the hash index has changed, and the uncovered segments were too many to list.
    pub(super) fn resume(&mut self, selected: &Corpora) -> Result<(), Status> {
        let Some(corpus) = selected.get(&CorpusId(self.corpus)) else { return Ok(()) };
        if let Some(pending) = &mut self.pending {
            pending.follow_merges(corpus);
        } else if matches!(self.stage, Stage::Uncovered { revision } if revision != corpus.hash_index.revision()) {
            // Not ABORTED, which clients would retry with the same cursor.
            return Err(Status::failed_precondition(
                "the hash index changed while the look-up was interrupted; look up the hashes again",
            ));
        }
        Ok(())
    }

    /// Limits a new search of one corpus to some of its segments.
    pub(super) fn restrict(&mut self, corpus: CorpusId, pending: Pending) {
        (self.corpus, self.pending) = (corpus.0, Some(pending));
    }

    fn pending_in(&self, corpus: CorpusId) -> Option<&Pending> {
        self.pending.as_ref().filter(|_| corpus.0 == self.corpus)
    }

    fn stage_in(&self, corpus: CorpusId) -> Stage {
        if corpus.0 == self.corpus { self.stage } else { Stage::Start }
    }

    /// Returns whether all of a corpus's files are left to search.
    fn is_before(&self, corpus: CorpusId) -> bool {
        (self.corpus, self.segment, self.file) <= (corpus.0, 0, 0)
            && !matches!(self.stage_in(corpus), Stage::Uncovered { .. })
            && self.pending_in(corpus).is_none()
    }

    fn to_text(&self) -> String {
        let Self { corpus, segment, file, origin: Origin { index, epoch }, stage, pending } = self;
        let stage = match stage {
            Stage::Start => String::new(),
            Stage::Index { revision, first_key } => format!(".1.{revision}.{first_key}"),
            Stage::Uncovered { revision } => format!(".2.{revision}"),
            Stage::Direct => ".3".to_owned(),
        };
        let pending = pending.as_ref().map(|pending| format!(":{}", pending.to_text(*segment))).unwrap_or_default();
        format!("{corpus}.{segment}.{file}.{index}.{epoch}{stage}{pending}")
    }

    /// Returns the index of the first file to search in a segment, or `None` if the cursor is already past that
    /// segment.
    fn first_file(&self, corpus: CorpusId, ordinal: SegmentOrdinal) -> Option<u32> {
        match (corpus.0, ordinal.0).cmp(&(self.corpus, self.segment)) {
            std::cmp::Ordering::Less => None,
            std::cmp::Ordering::Equal => Some(self.file),
            std::cmp::Ordering::Greater => Some(0),
        }
    }
}

/// Whether a search covers the files that were deleted or changed.
#[derive(Clone, Copy)]
pub(super) enum GoneFiles {
    Skipped,
    Included,
}

/// One page of a search: the next segments to search, all from one corpus.
pub(super) struct Page {
    pub(super) id: CorpusId,
    origin: Origin,
    pub(super) stage: Stage,
    /// As in the cursor. In a page for the hash index, the uncovered segments.
    pending: Option<Pending>,
    pub(super) name: Name,
    /// The corpus to search, or `None` if it is suspended.
    pub(super) corpus: Option<v1::CorpusRef>,
    pub(super) segments: Vec<v1::SearchSegment>,
    /// Number of files from the cursor to the end of this corpus.
    pub(super) corpus_files: u64,
    /// Number of files from the cursor to the end of the search.
    pub(super) total_files: u64,
}

/// A segment that has files left to search.
struct Remaining<'c> {
    ordinal: SegmentOrdinal,
    segment: &'c SegmentDescriptor,
    first_file: u32,
    files: u64,
}

impl Page {
    /// Returns the page that starts at `cursor`, or `None` if no file is left. The running time is linear in the number
    /// of segments plus the number of deleted or changed files.
    pub(super) fn at(state: &State, selected: &Corpora, cursor: &Cursor, gone: GoneFiles) -> Option<Self> {
        let page = Self::without_segments(state, selected, cursor, gone)?;
        let corpus = selected.get(&page.id)?;
        let segments = remaining(page.id, corpus, cursor, gone).take(MAX_SEGMENTS).map(|next| v1::SearchSegment {
            segment: Some(v1::Segment::new(next.ordinal, next.segment)),
            first_file: next.first_file,
            gone: corpus.gone_of(next.ordinal).map(|file| file.0).collect(),
            ..v1::SearchSegment::default()
        });
        Some(Self { segments: segments.collect(), ..page })
    }

    /// Returns the page that starts at `cursor` if it is one for its corpus's hash index. It has no segments.
    pub(super) fn of_hash_index(state: &State, selected: &Corpora, cursor: &Cursor) -> Option<Self> {
        let page = Self::without_segments(state, selected, cursor, GoneFiles::Included)?;
        let corpus = selected.get(&page.id)?;
        let is_usable = !corpus.hash_index.runs().is_empty() && page.corpus.is_some() && page.stage != Stage::Direct;
        (is_usable && cursor.is_before(page.id))
            .then(|| Self { pending: Pending::new(corpus, corpus.uncovered()), ..page })
    }

    fn without_segments(state: &State, selected: &Corpora, cursor: &Cursor, gone: GoneFiles) -> Option<Self> {
        let mut corpora = selected.range(CorpusId(cursor.corpus)..).filter_map(|(id, corpus)| {
            let files = match gone {
                GoneFiles::Included if cursor.is_before(*id) => corpus.files,
                GoneFiles::Included | GoneFiles::Skipped => {
                    remaining(*id, corpus, cursor, gone).map(|segment| segment.files).sum()
                }
            };
            (files > 0).then_some((*id, corpus, files))
        });
        let (id, corpus, corpus_files) = corpora.next()?;
        Some(Self {
            id,
            origin: cursor.origin,
            stage: cursor.stage_in(id),
            pending: cursor.pending_in(id).cloned(),
            name: corpus.key.name.clone(),
            corpus: job::corpus_ref(state, id),
            segments: Vec::new(),
            corpus_files,
            total_files: corpus_files + corpora.map(|(.., files)| files).sum::<u64>(),
        })
    }

    /// Adds the facts that a worker needs to tell why a file lacks a hash.
    pub(super) fn explain_missing_hashes(&mut self, state: &State) {
        let (Some(corpus), Some(reference)) = (state.corpus(self.id), &mut self.corpus) else { return };
        reference.identity_level = corpus.spec.identity_level().0;
        for segment in &mut self.segments {
            let ordinal = SegmentOrdinal(start_of(segment).0);
            orders::explain_missing_hashes(state, self.id, ordinal, segment);
        }
    }

    /// Builds the response from a worker's search result. Adds the cursor for the next page and the number of remaining
    /// files.
    pub(super) fn finish(&self, report: v1::SearchReport) -> v1::SearchResponse {
        let page = report.page.unwrap_or_default();
        let counts = page.counts.unwrap_or_default();
        let covered = counts.excluded_files.saturating_add(counts.read_files).saturating_add(counts.unreadable_files);
        let (cursor, remaining_files) = self.continue_at((report.next_segment, report.next_file), covered);
        v1::SearchResponse { cursor, remaining_files, ..page }
    }

    /// Returns a response that skips a suspended corpus and counts its remaining files as unreadable.
    pub(super) fn skip_suspended(&self) -> v1::SearchResponse {
        let counts = Some(v1::SearchCounts { unreadable_files: self.corpus_files, ..Default::default() });
        let (cursor, remaining_files) = self.continue_at_next_corpus();
        v1::SearchResponse {
            counts,
            cursor,
            remaining_files,
            errors: vec![self.suspended_error()],
            ..Default::default()
        }
    }

    pub(super) fn suspended_gap(&self) -> v1::CoverageGap {
        v1::CoverageGap::new(v1::CoverageGapKind::Suspended, self.name.as_str(), self.corpus_files)
    }

    pub(super) fn suspended_error(&self) -> String {
        format!("corpus {} is suspended; ask a curator to approve its location", self.name)
    }

    /// Returns the next cursor and the number of remaining files, after `covered` files that end before `next`.
    pub(super) fn continue_at(&self, (segment, file): Position, covered: u64) -> (String, u64) {
        let (stage, pending) = (self.stage, self.pending.clone());
        self.next_cursor(&Cursor { segment, file, stage, pending, ..self.start() }, covered)
    }

    /// Like [`Self::continue_at`], for a look-up that continues at the start of this corpus in another stage.
    pub(super) fn continue_in(&self, stage: Stage, covered: u64) -> (String, u64) {
        let pending = if matches!(stage, Stage::Uncovered { .. }) { self.pending.clone() } else { None };
        self.next_cursor(&Cursor { stage, pending, ..self.start() }, covered)
    }

    /// Returns a cursor that starts this corpus again, with the state at the log `index` or a later one.
    pub(super) fn restart_at(&self, index: u64) -> String {
        Cursor { origin: Origin { index, ..self.origin }, ..self.start() }.to_text()
    }

    /// Like [`Self::continue_at`], but skips the rest of this corpus.
    pub(super) fn continue_at_next_corpus(&self) -> (String, u64) {
        self.next_cursor(&Cursor { corpus: self.id.0.saturating_add(1), ..self.start() }, self.corpus_files)
    }

    /// Returns the cursor at the start of this corpus.
    fn start(&self) -> Cursor {
        Cursor { corpus: self.id.0, origin: self.origin, ..Cursor::default() }
    }

    fn next_cursor(&self, cursor: &Cursor, covered: u64) -> (String, u64) {
        let remaining_files = self.total_files.saturating_sub(covered);
        (if remaining_files == 0 { String::new() } else { cursor.to_text() }, remaining_files)
    }
}

fn remaining<'c>(
    id: CorpusId,
    corpus: &'c Corpus,
    cursor: &'c Cursor,
    gone: GoneFiles,
) -> impl Iterator<Item = Remaining<'c>> {
    let live = move |ordinal: SegmentOrdinal| Some((ordinal, corpus.segment(ordinal)?));
    let segments: Box<dyn Iterator<Item = (SegmentOrdinal, &'c SegmentDescriptor)> + 'c> =
        match (cursor.pending_in(id), cursor.stage_in(id)) {
            (Some(pending), _) => Box::new(pending.ordinals(corpus).filter_map(live)),
            (None, Stage::Uncovered { .. }) => {
                Box::new(corpus.uncovered().into_iter().map(SegmentOrdinal).filter_map(live))
            }
            (None, Stage::Start | Stage::Index { .. } | Stage::Direct) => Box::new(corpus.segments()),
        };
    segments.filter_map(move |(ordinal, segment)| {
        let first_file = cursor.first_file(id, ordinal)?;
        let skipped = match gone {
            GoneFiles::Skipped => corpus.gone_of(ordinal).filter(|file| file.0 >= first_file).count() as u64,
            GoneFiles::Included => 0,
        };
        let files = u64::from(segment.files.saturating_sub(first_file)).saturating_sub(skipped);
        (files > 0).then_some(Remaining { ordinal, segment, first_file, files })
    })
}

#[cfg(test)]
mod tests {
    use scheduling::{
        Command, CompactionCommand, CompactionResult, Grant, HashIndexCommand, IndexedSegment, Lacking, Work,
    };
    use types::{Digest, LeaseId};

    use super::*;
    use crate::testing::fixtures::{SESSION, commit, state_with};

    const CORPUS: CorpusId = CorpusId(1);

    fn corpora(state: &State) -> Corpora {
        Corpora::from([(CORPUS, state.shared_corpus(CORPUS).unwrap())])
    }

    /// Adds a segment to the hash index, at the log indexes `id` and `id + 1`.
    fn cover(state: &mut State, id: u64, ordinal: u32) {
        let segment = SegmentOrdinal(ordinal);
        let record = IndexedSegment { pack: id, start: 0, rows: 1, counts: Vec::new(), lacking: Lacking::Nothing };
        let begin = HashIndexCommand::BeginBuild { id, segments: vec![segment] };
        let finish = HashIndexCommand::FinishBuild { id, buckets: 1, segments: vec![(segment, record)] };
        commit(state, id, Command::HashIndex { corpus: CORPUS, command: begin });
        commit(state, id + 1, Command::HashIndex { corpus: CORPUS, command: finish });
    }

    /// Returns the segments that a leader without the look-up's snapshot searches next.
    fn resumed(state: &State, cursor: &str) -> Vec<u32> {
        let (selected, mut cursor) = (corpora(state), Cursor::parse(cursor, Origin::default()).unwrap());
        cursor.resume(&selected).unwrap();
        assert!(Page::of_hash_index(state, &selected, &cursor).is_none());
        let page = Page::at(state, &selected, &cursor, GoneFiles::Included).unwrap();
        page.segments.iter().map(|segment| start_of(segment).0).collect()
    }

    #[test]
    fn new_leader_searches_the_segments_that_were_uncovered_when_the_index_was_read() {
        let mut state = state_with(&[("red", 4)]);
        cover(&mut state, 100, 0);
        let page = Page::of_hash_index(&state, &corpora(&state), &Cursor::default()).unwrap();
        let revision = state.corpus(CORPUS).unwrap().hash_index.revision();
        let (cursor, remaining_files) = page.continue_in(Stage::Uncovered { revision }, 1);
        assert_eq!(remaining_files, 3);

        cover(&mut state, 102, 1);
        let command = HashIndexCommand::Uncover { segment: SegmentOrdinal(0) };
        commit(&mut state, 104, Command::HashIndex { corpus: CORPUS, command });
        assert_eq!(resumed(&state, &cursor), [1, 2, 3]);

        let work = Work::Compact { corpus: CORPUS, sources: vec![SegmentOrdinal(2), SegmentOrdinal(3)] };
        commit(&mut state, 105, Command::GrantLeases { grants: vec![Grant { session: SESSION, work }] });
        let segment = SegmentDescriptor { manifest: Digest::of(b"merged"), files: 2, bytes: 2 };
        let result = CompactionResult::Done { segment, index_format: 0, results: Vec::new(), identity_level: None };
        let lease = LeaseId { index: 105, slot: 0 };
        commit(&mut state, 106, Command::Compaction(CompactionCommand::Settle { lease, result }));
        assert_eq!(resumed(&state, &cursor), [1, 4]);
    }

    #[test]
    fn cursor_has_a_position_and_an_origin() {
        let now = Origin { index: 9, epoch: 2 };
        assert_eq!(Cursor::parse("", now).unwrap(), Cursor { origin: now, ..Cursor::default() });
        let cursor = Cursor { corpus: 1, segment: 20, file: 300, origin: now, ..Cursor::default() };
        for stage in [Stage::Index { revision: 5, first_key: 6 }, Stage::Uncovered { revision: 5 }, Stage::Direct] {
            let cursor = Cursor { stage, pending: Pending::parse("30.20.2"), ..cursor };
            assert_eq!(Cursor::parse(&cursor.to_text(), now).unwrap(), cursor);
        }
        assert_eq!(Cursor::parse("1.20.300", now).unwrap(), cursor);
        assert_eq!(
            Cursor::parse("1.20.300.4.2", now).unwrap(),
            Cursor { origin: Origin { index: 4, ..now }, ..cursor }
        );
        assert_eq!(Cursor::parse("1.20.300.4.1", now).unwrap_err().code(), tonic::Code::Aborted);
        for text in ["1.2", "1.2.3.4", "1.2.x", "1..3", "1.2.-3", "1.2.4294967296", "1.2.3:"] {
            assert!(Cursor::parse(text, now).is_err(), "{text}");
        }
    }

    #[test]
    fn only_the_segment_at_the_cursor_starts_in_the_middle() {
        let cursor = Cursor { corpus: 2, segment: 5, file: 7, ..Cursor::default() };
        let first = |(corpus, ordinal)| cursor.first_file(CorpusId(corpus), SegmentOrdinal(ordinal));
        assert_eq!([(1, 9), (2, 4), (2, 5), (2, 6), (3, 0)].map(first), [None, None, Some(7), Some(0), Some(0)]);
    }
}
