//! The reference model's rules for shared and lost manifests.

use std::collections::{BTreeMap, BTreeSet};

use types::{CorpusId, Digest, SegmentOrdinal};

use super::{Model, SegmentKey, Validity};
use crate::{Corpus, Event, Rejection, Work};

#[derive(Debug, Default, PartialEq)]
pub(super) struct PredecessorRows {
    pub(super) shared: BTreeMap<SegmentOrdinal, Digest>,
    /// The start and end of the range of each lost segment's successors.
    pub(super) lost: BTreeMap<SegmentOrdinal, (SegmentOrdinal, Option<SegmentOrdinal>)>,
}

impl PredecessorRows {
    pub(super) fn of(corpus: &Corpus) -> Self {
        let lost = corpus.predecessors.lost.iter().map(|(segment, it)| (*segment, (it.first, it.end)));
        Self { shared: BTreeMap::clone(&corpus.predecessors.shared), lost: lost.collect() }
    }
}

impl Model {
    pub(super) fn record_lost_manifests(
        &mut self,
        corpus: CorpusId,
        segments: &[SegmentOrdinal],
    ) -> Result<Vec<Event>, Rejection> {
        let row = self.corpora.get_mut(&corpus).ok_or(Rejection::UnknownCorpus)?;
        for segment in segments.iter().filter(|segment| self.segments.contains_key(&(corpus, **segment))) {
            let first = row.predecessors.lost.get(segment).map_or(row.next_ordinal, |(first, _)| *first);
            row.predecessors.lost.insert(*segment, (first, None));
        }
        Ok(Vec::new())
    }

    pub(super) fn replace_manifests(
        &mut self,
        corpus: CorpusId,
        manifests: &[(SegmentOrdinal, Digest)],
    ) -> Result<Vec<Event>, Rejection> {
        let row = self.corpora.get_mut(&corpus).ok_or(Rejection::UnknownCorpus)?;
        let mut replaced = BTreeSet::new();
        for &(segment, manifest) in manifests {
            let Some(descriptor) = self.segments.get_mut(&(corpus, segment)) else { continue };
            if self.manifests.insert((corpus, manifest)) {
                self.manifests.remove(&(corpus, descriptor.manifest));
                row.predecessors.shared.insert(segment, descriptor.manifest);
                row.index.forget(segment);
                row.identities.remove(&segment);
                descriptor.manifest = manifest;
                replaced.insert(segment);
            }
        }
        let mut events = self.end_leases(|work| match work {
            Work::Scan { segment, .. } | Work::Index { segment, .. } => {
                work.corpus() == corpus && replaced.contains(segment)
            }
            Work::Compact { .. } => work.corpus() == corpus,
            Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } => false,
        });
        for ruleset in self.hunted_rulesets(corpus) {
            self.changed.insert((corpus, ruleset));
            let segments = replaced.iter().map(|segment| self.discard_result((corpus, ruleset, *segment))).sum();
            events.push(Event::RescanScheduled { corpus, ruleset, segments });
        }
        Ok(events)
    }

    /// Discards a segment's result, if it has one. Returns 1 if the current hunt counted it, and otherwise 0.
    fn discard_result(&mut self, key @ (corpus, ruleset, segment): SegmentKey) -> u32 {
        if self.result_row(key).is_none() {
            return 0;
        }
        self.remember_segment_exceptions(key);
        self.attempts.remove(&key);
        if segment >= self.first_fresh[&(corpus, ruleset)] {
            self.backdated.insert(key);
        }
        let (current, mut counted) = (self.current(ruleset), 0);
        for row in self.results.get_mut(&key).into_iter().flatten() {
            let is_valid = row.validity == Validity::Valid;
            counted += u32::from(is_valid && row.version == current);
            if !matches!(row.validity, Validity::Discarded { .. }) {
                row.validity = Validity::Discarded { counts: is_valid && row.version != current };
            }
        }
        counted
    }
}
