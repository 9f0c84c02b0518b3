//! Compares a record with the state, to find what it covers and what is left to do.

use std::collections::BTreeSet;

use protocol::v1;
use scheduling::{Corpus, Coverage, Report, Ruleset, State};
use types::{CorpusId, FileOrdinal, RulesetId, SegmentOrdinal};

use super::{
    Hit, Record,
    record::{CorpusRecord, FindingsStamp},
    stamps::{BLOCK_SEGMENTS, StampCache, Stamps, block_of},
};
use crate::leader::job;

/// Age of a report from which hits may have expired before its first record.
const MAX_START_DELAY_MS: u64 = 3_600_000;

/// A report in one snapshot of the state.
#[derive(Clone, Copy)]
pub(crate) struct Subject<'s> {
    pub(crate) state: &'s State,
    pub(crate) id: RulesetId,
    pub(crate) ruleset: &'s Ruleset,
    pub(crate) report: &'s Report,
}

impl<'s> Subject<'s> {
    pub(crate) fn new(state: &'s State, id: RulesetId) -> Option<Self> {
        let ruleset = state.ruleset(id)?;
        Some(Self { state, id, ruleset, report: ruleset.report.as_ref()? })
    }

    /// Returns the existing corpora that the report selects.
    pub(crate) fn corpora(self) -> Vec<(CorpusId, &'s Corpus)> {
        let Ruleset { key, corpora, .. } = self.ruleset;
        self.state.corpora().filter(|(_, it)| it.key.tenant == key.tenant && corpora.contains(&it.key.name)).collect()
    }

    /// Returns whether retention may have removed hits before `record` began.
    pub(crate) fn may_have_expired(self, record: &Record) -> bool {
        if let Some(header) = record.header {
            return header.may_have_expired;
        }
        let is_late =
            self.report.record.is_some() || self.report.created_at.plus_ms(MAX_START_DELAY_MS) < self.state.now();
        is_late && self.corpora().iter().any(|(_, corpus)| !corpus.dropped().is_empty())
    }
}

/// The state of a record in each of its report's corpora.
pub(crate) struct Backlog {
    is_started: bool,
    pub(crate) corpora: Vec<CorpusBacklog>,
}

#[derive(Default)]
pub(crate) struct CorpusBacklog {
    pub(crate) id: CorpusId,
    pub(super) stamps: Stamps,
    /// The segments whose findings are left to read, ascending.
    pub(super) findings: Vec<u32>,
    /// The blocks in which names and hashes are left to look up, ascending.
    pub(super) look_ups: Vec<u32>,
    /// The blocks with hits whose times are left to look up.
    pub(super) times: BTreeSet<u32>,
    /// The gaps in the blocks that have been looked up.
    pub(crate) name_gaps: v1::AnswerCoverage,
    pub(crate) hash_gaps: v1::AnswerCoverage,
}

impl Backlog {
    /// Runs in O(blocks + findings objects + hits), unless a corpus needs new stamps.
    pub(super) fn new(subject: Subject<'_>, record: &Record, stamps: &StampCache) -> Self {
        let (state, empty, mut corpora) = (subject.state, CorpusRecord::default(), Vec::new());
        for (id, corpus) in subject.corpora() {
            let (part, mut backlog) =
                (record.part(corpus).unwrap_or(&empty), CorpusBacklog { id, ..Default::default() });
            if let Some(hunt) = state.coverage(id, subject.id) {
                let is_stale =
                    |it: &SegmentOrdinal| part.findings.get(&it.0).copied() != findings_stamp(corpus, hunt, *it);
                backlog.findings = hunt.findings().map(|(it, _)| it).filter(is_stale).map(|it| it.0).collect();
            }
            if record.header.is_none_or(|header| header.has_look_ups) {
                backlog.stamps = stamps.get(state, id);
                // A suspended corpus must stay a gap in live look-ups.
                backlog.compare_look_ups(if job::corpus_ref(state, id).is_some() { part } else { &empty });
            }
            let undated = part.hits.values().filter(|hit| !hit.is_dated && hit.position.is_live(corpus));
            backlog.times = undated.map(|hit| block_of(hit.position.segment)).collect();
            corpora.push(backlog);
        }
        Self { is_started: record.header.is_some(), corpora }
    }

    /// Returns whether the record is current.
    pub(crate) fn is_done(&self) -> bool {
        self.is_started
            && self.corpora.iter().all(|it| it.findings.is_empty() && it.look_ups.is_empty() && it.times.is_empty())
    }
}

impl CorpusBacklog {
    fn compare_look_ups(&mut self, part: &CorpusRecord) {
        for (block, stamp) in self.stamps.iter() {
            let current = part.look_ups.get(block).filter(|done| {
                let has_gaps = !done.name_gaps.is_empty() || !done.hash_gaps.is_empty();
                done.has_name_evidence
                    && done.stamp.contents == stamp.contents
                    && (!has_gaps || done.stamp.causes == stamp.causes)
            });
            let decode = v1::AnswerCoverage::from_bytes;
            match current.and_then(|done| decode(&done.name_gaps).zip(decode(&done.hash_gaps))) {
                Some((names, hashes)) => {
                    self.name_gaps.include(names);
                    self.hash_gaps.include(hashes);
                }
                None => self.look_ups.push(*block),
            }
        }
    }

    /// Returns whether a hit's segment was dropped, and no merged segment has its file. The snapshot must not be
    /// older than the hit.
    pub(crate) fn has_expired(&self, corpus: &Corpus, hit: &Hit) -> bool {
        let remaining = if hit.is_looked_up { &self.look_ups } else { &self.findings };
        hit.is_expired || (remaining.is_empty() && !hit.position.is_live(corpus))
    }

    /// Returns the segments that the record covers.
    pub(crate) fn to_wire(&self, corpus: &Corpus) -> v1::RecordedCorpus {
        let end = corpus.next_ordinal().0;
        let (looked_up, findings) =
            (complement(&self.look_ups, BLOCK_SEGMENTS, end), complement(&self.findings, 1, end));
        v1::RecordedCorpus { name: corpus.key.name.to_string(), looked_up, findings }
    }
}

/// Returns the ordinals below `end` that are in none of the `stale` groups of `width` ordinals.
fn complement(stale: &[u32], width: u32, end: u32) -> Vec<v1::RecordedRange> {
    let starts = [0].into_iter().chain(stale.iter().map(|group| (group * width).saturating_add(width)));
    let ends = stale.iter().map(|group| group * width).chain([end]);
    starts.zip(ends).filter(|(start, end)| start < end).map(|(start, end)| v1::RecordedRange { start, end }).collect()
}

pub(super) fn findings_stamp(corpus: &Corpus, hunt: &Coverage, segment: SegmentOrdinal) -> Option<FindingsStamp> {
    let (manifest, lease) = (corpus.segment(segment)?.manifest, hunt.findings_of(segment)?.lease);
    Some(FindingsStamp { manifest, lease, carried: carried(corpus, hunt, segment).len() })
}

/// Returns the gone files whose findings a later version has taken over, ascending.
pub(super) fn carried(corpus: &Corpus, hunt: &Coverage, segment: SegmentOrdinal) -> Vec<FileOrdinal> {
    hunt.carried_of(segment).into_iter().map(FileOrdinal).filter(|file| corpus.is_gone(segment, *file)).collect()
}
