//! The reference model's rules for content indexes and identity levels.

use std::collections::BTreeMap;

use types::{CorpusId, IdentityLevel, LeaseId, SegmentOrdinal};

use super::{Model, discovery::after_failure};
use crate::{Backoff, Corpus, Event, IndexReport, IndexResult, Rejection, ScanDone, Work};

/// The content indexes of one corpus.
#[derive(Debug, Default, PartialEq)]
pub(super) struct IndexRows {
    error: Option<String>,
    pub(super) backoffs: BTreeMap<SegmentOrdinal, Backoff>,
    formats: BTreeMap<SegmentOrdinal, u32>,
}

impl IndexRows {
    pub(super) fn of(corpus: &Corpus) -> Self {
        let index = &corpus.index;
        let indexed = index.at_least(0).into_iter().map(SegmentOrdinal);
        let formats = indexed.filter_map(|segment| Some((segment, index.format_of(segment)?))).collect();
        Self { error: index.last_error.clone(), backoffs: (*index.backoffs).clone(), formats }
    }

    pub(super) fn forget(&mut self, segment: SegmentOrdinal) {
        self.formats.remove(&segment);
        self.forget_failures(segment);
    }

    fn forget_failures(&mut self, segment: SegmentOrdinal) {
        self.backoffs.remove(&segment);
        if self.backoffs.is_empty() {
            self.error = None;
        }
    }
}

pub(super) fn identity_rows(corpus: &Corpus) -> BTreeMap<SegmentOrdinal, u32> {
    let segments = corpus.identities.containing(IdentityLevel::NONE).into_iter().map(SegmentOrdinal);
    segments.map(|segment| (segment, corpus.identities.level_of(segment).0)).collect()
}

impl Model {
    /// Checks the grant of an index job and returns its attempt number.
    pub(super) fn check_index(&self, corpus: CorpusId, segment: SegmentOrdinal) -> Result<u32, Rejection> {
        let row = self.corpora.get(&corpus).ok_or(Rejection::UnknownCorpus)?;
        let is_running = self.leases_in(corpus).any(|(_, work)| *work == Work::Index { corpus, segment });
        if is_running || self.suspended.contains(&corpus) || !self.allows_index_job(corpus, segment) {
            return Err(Rejection::NotPending);
        }
        Ok(row.index.backoffs.get(&segment).map_or(0, |backoff| backoff.failures) + 1)
    }

    fn wants_index(&self, corpus: CorpusId, segment: SegmentOrdinal) -> bool {
        self.corpora[&corpus].spec.index.is_some() && self.segments.contains_key(&(corpus, segment))
    }

    fn allows_index_job(&self, corpus: CorpusId, segment: SegmentOrdinal) -> bool {
        self.wants_index(corpus, segment)
            || (self.is_recovery_enabled && self.segments.contains_key(&(corpus, segment)))
    }

    pub(super) fn record_scanned_identities(&mut self, corpus: CorpusId, segment: SegmentOrdinal, done: &ScanDone) {
        let is_first = self.rulesets.keys().all(|ruleset| self.result_row((corpus, *ruleset, segment)).is_none());
        let row = self.corpus_row(corpus).identities.entry(segment);
        match done.identity_level {
            None => _ = row.and_modify(|level| *level = 0),
            Some(IdentityLevel(0)) => *row.or_default() = 0,
            Some(IdentityLevel(level)) => {
                _ = row.or_insert(if is_first && done.index_excluded == 0 { level } else { 0 })
            }
        }
    }

    fn finish_index(&mut self, corpus: CorpusId, segment: SegmentOrdinal, format: u32, level: Option<IdentityLevel>) {
        let stored = |model: &Self| {
            let row = &model.corpora[&corpus];
            [&row.index.formats, &row.identities].map(|rows| rows.get(&segment).copied().unwrap_or(0))
        };
        let [old_format, old_level] = stored(self);
        self.record_index(corpus, segment, IndexReport::Written { format });
        if self.segments.contains_key(&(corpus, segment)) {
            self.corpus_row(corpus).identities.extend(level.map(|level| (segment, level.0)));
        }
        let [new_format, new_level] = stored(self);
        let has_grown = new_format > old_format || (new_level > old_level && (old_level & !new_level) == 0);
        match (self.is_recovery_enabled, has_grown) {
            (true, true) => self.corpus_row(corpus).index.forget_failures(segment),
            (true, false) => self.fail_index(corpus, segment, "the job added neither an index nor identities"),
            (false, _) if format == 0 => self.fail_index(corpus, segment, "the worker reported no index format"),
            (false, _) => {}
        }
    }

    pub(super) fn settle_index(&mut self, id: LeaseId, result: IndexResult) -> Result<Vec<Event>, Rejection> {
        let lease = self.leases.get(&id).cloned().ok_or(Rejection::LeaseNotLive)?;
        let Work::Index { corpus, segment } = lease.work else { return Err(Rejection::WrongWork) };
        self.leases.remove(&id);
        match result {
            IndexResult::Done { format, identity_level } => self.finish_index(corpus, segment, format, identity_level),
            IndexResult::Failed { reason } => self.fail_index(corpus, segment, &reason),
            IndexResult::MergePrepared => {}
        }
        Ok(vec![Event::LeaseEnded { lease: id, session: lease.session }])
    }

    pub(super) fn record_index(&mut self, corpus: CorpusId, segment: SegmentOrdinal, report: IndexReport) {
        if !self.wants_index(corpus, segment) {
            return;
        }
        let rows = &mut self.corpus_row(corpus).index;
        let IndexReport::Written { format } = report else {
            rows.formats.remove(&segment);
            return;
        };
        if format > rows.formats.get(&segment).copied().unwrap_or(0) {
            rows.forget(segment);
            rows.formats.insert(segment, format);
        }
    }

    pub(super) fn fail_index(&mut self, corpus: CorpusId, segment: SegmentOrdinal, reason: &str) {
        if !self.allows_index_job(corpus, segment) {
            return;
        }
        let now = self.now;
        let rows = &mut self.corpus_row(corpus).index;
        let backoff = rows.backoffs.entry(segment).or_default();
        *backoff = after_failure(*backoff, now, 16_384);
        rows.error = Some(reason.chars().take(500).collect());
    }
}
