//! Divides a search into pages.
//!
//! A search visits corpora in order of ID, and their segments in order of ordinal. Compaction only moves files to
//! higher ordinals, so it cannot cause a search to skip a file.

use std::collections::BTreeMap;

use protocol::v1;
use scheduling::{Corpus, State};
use tonic::Status;
use types::{CorpusId, Name, SegmentDescriptor, SegmentOrdinal};

use crate::leader::job;

/// Maximum number of segments in one search request to a worker. The request lists each segment's deleted or changed
/// files, and this limit keeps those lists within 4 MiB.
const MAX_SEGMENTS: usize = 512;

/// The position of a search: the first file that has not been searched yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    corpus: u32,
    segment: u32,
    file: u32,
}

impl Cursor {
    pub(super) fn parse(text: &str) -> Result<Self, Status> {
        let numbers: Option<Vec<u32>> = text.splitn(4, '.').map(|number| number.parse().ok()).collect();
        match numbers.as_deref() {
            _ if text.is_empty() => Ok(Self::default()),
            Some(&[corpus, segment, file]) => Ok(Self { corpus, segment, file }),
            _ => Err(Status::invalid_argument("invalid cursor; use the cursor from the previous response")),
        }
    }

    /// Returns the index of the first file to search in a segment, or `None` if the cursor is already past that
    /// segment.
    fn first_file(self, corpus: CorpusId, ordinal: SegmentOrdinal) -> Option<u32> {
        match (corpus.0, ordinal.0).cmp(&(self.corpus, self.segment)) {
            std::cmp::Ordering::Less => None,
            std::cmp::Ordering::Equal => Some(self.file),
            std::cmp::Ordering::Greater => Some(0),
        }
    }
}

/// One page of a search: the next segments to search, all from one corpus.
pub(super) struct Page {
    id: CorpusId,
    pub(super) name: Name,
    /// The corpus to search, or `None` if it is suspended.
    pub(super) corpus: Option<v1::CorpusRef>,
    pub(super) segments: Vec<v1::SearchSegment>,
    /// Number of files from the cursor to the end of this corpus.
    corpus_files: u64,
    /// Number of files from the cursor to the end of the search.
    total_files: u64,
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
    pub(super) fn at(state: &State, selected: &BTreeMap<CorpusId, Name>, cursor: Cursor) -> Option<Self> {
        let mut corpora = selected.range(CorpusId(cursor.corpus)..).filter_map(|(id, name)| {
            let corpus = state.corpus(*id)?;
            let files: u64 = remaining(*id, corpus, cursor).map(|segment| segment.files).sum();
            (files > 0).then_some((*id, name, corpus, files))
        });
        let (id, name, corpus, corpus_files) = corpora.next()?;
        let segments = remaining(id, corpus, cursor).take(MAX_SEGMENTS).map(|next| v1::SearchSegment {
            segment: Some(v1::Segment::new(next.ordinal, next.segment)),
            first_file: next.first_file,
            gone: corpus.gone_of(next.ordinal).map(|file| file.0).collect(),
        });
        Some(Self {
            id,
            name: name.clone(),
            corpus: job::corpus_ref(state, id),
            segments: segments.collect(),
            corpus_files,
            total_files: corpus_files + corpora.map(|(.., files)| files).sum::<u64>(),
        })
    }

    /// Builds the response from a worker's search result. Adds the cursor for the next page and the number of remaining
    /// files.
    pub(super) fn finish(&self, report: v1::SearchReport) -> v1::SearchResponse {
        let next = Cursor { corpus: self.id.0, segment: report.next_segment, file: report.next_file };
        self.continue_at(next, report.page.unwrap_or_default())
    }

    /// Returns a response that skips a suspended corpus and counts its remaining files as unreadable.
    pub(super) fn skip_suspended(&self) -> v1::SearchResponse {
        let response = v1::SearchResponse {
            counts: Some(v1::SearchCounts { unreadable_files: self.corpus_files, ..Default::default() }),
            errors: vec![format!("corpus {} is suspended; ask a curator to approve its location", self.name)],
            ..Default::default()
        };
        self.continue_at(Cursor { corpus: self.id.0.saturating_add(1), ..Cursor::default() }, response)
    }

    fn continue_at(&self, Cursor { corpus, segment, file }: Cursor, page: v1::SearchResponse) -> v1::SearchResponse {
        let counts = page.counts.unwrap_or_default();
        let covered = [counts.excluded_files, counts.read_files, counts.unreadable_files];
        let remaining_files = covered.into_iter().fold(self.total_files, u64::saturating_sub);
        let cursor = if remaining_files == 0 { String::new() } else { format!("{corpus}.{segment}.{file}") };
        v1::SearchResponse { cursor, remaining_files, ..page }
    }
}

fn remaining(id: CorpusId, corpus: &Corpus, cursor: Cursor) -> impl Iterator<Item = Remaining<'_>> {
    corpus.segments().filter_map(move |(ordinal, segment)| {
        let first_file = cursor.first_file(id, ordinal)?;
        let gone = corpus.gone_of(ordinal).filter(|file| file.0 >= first_file).count() as u64;
        let files = u64::from(segment.files.saturating_sub(first_file)).saturating_sub(gone);
        (files > 0).then_some(Remaining { ordinal, segment, first_file, files })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_has_three_numbers() {
        assert_eq!(Cursor::parse("").unwrap(), Cursor::default());
        assert_eq!(Cursor::parse("1.20.300").unwrap(), Cursor { corpus: 1, segment: 20, file: 300 });
        for text in ["1.2", "1.2.3.4", "1.2.x", "1..3", "1.2.-3", "1.2.4294967296"] {
            assert!(Cursor::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_the_segment_at_the_cursor_starts_in_the_middle() {
        let cursor = Cursor { corpus: 2, segment: 5, file: 7 };
        let first = |(corpus, ordinal)| cursor.first_file(CorpusId(corpus), SegmentOrdinal(ordinal));
        assert_eq!([(1, 9), (2, 4), (2, 5), (2, 6), (3, 0)].map(first), [None, None, Some(7), Some(0), Some(0)]);
    }
}
