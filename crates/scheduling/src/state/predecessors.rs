//! Replaces the manifests that corpora shared, and records those that were lost.

use std::{collections::BTreeSet, sync::Arc};

use types::{CorpusId, Digest, RulesetId, SegmentOrdinal};

use super::State;
use crate::{Event, Rejection, Work};

impl State {
    pub(super) fn record_lost_manifests(&mut self, id: CorpusId, segments: &[SegmentOrdinal]) -> Result<(), Rejection> {
        let corpus = self.corpus_mut(id).ok_or(Rejection::UnknownCorpus)?;
        let next = corpus.next_ordinal();
        for segment in segments {
            if corpus.segment(*segment).is_some() {
                corpus.predecessors.record_lost(*segment, next);
            }
        }
        Ok(())
    }

    /// Gives segments new manifests, and discards everything that was derived from the objects of the old ones.
    pub(super) fn replace_manifests(
        &mut self,
        id: CorpusId,
        manifests: &[(SegmentOrdinal, Digest)],
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let corpus = self.corpus_mut(id).ok_or(Rejection::UnknownCorpus)?;
        let replaced = manifests.iter().filter(|(segment, manifest)| corpus.replace_manifest(*segment, *manifest));
        let replaced: BTreeSet<_> = replaced.map(|(segment, _)| *segment).collect();
        self.end_jobs_of(id, &replaced, events);
        for ruleset in self.coverage_of(id).map(|(ruleset, _)| ruleset).collect::<Vec<_>>() {
            self.discard_segments(id, ruleset, &replaced, events);
        }
        Ok(())
    }

    /// Ends the jobs that use the old objects of `segments`. Any merge ends too, because it is cheap to repeat.
    fn end_jobs_of(&mut self, id: CorpusId, segments: &BTreeSet<SegmentOrdinal>, events: &mut Vec<Event>) {
        let is_affected = |work: &Work| match work {
            Work::Scan { segment, .. } | Work::Index { segment, .. } => segments.contains(segment),
            Work::Compact { .. } => true,
            Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } => false,
        };
        let affected = self.leases().filter(|(_, lease)| lease.work.corpus() == id && is_affected(&lease.work));
        for lease in affected.map(|(lease, _)| lease).collect::<Vec<_>>() {
            self.take_lease(lease, events);
        }
    }

    /// Discards a hunt's results for `segments`. A hunt that is paused or has ended loses them too, and so shows the
    /// files as pending instead of clean.
    fn discard_segments(
        &mut self,
        corpus: CorpusId,
        ruleset: RulesetId,
        discarded: &BTreeSet<SegmentOrdinal>,
        events: &mut Vec<Event>,
    ) {
        self.remember_exceptions_of(corpus, ruleset, &|segment| discarded.contains(&segment));
        let (Some(stored), Some(version), Some(coverage)) = (
            self.corpora.get(&corpus),
            self.rulesets.get(&ruleset).map(|ruleset| ruleset.current().number),
            self.coverage.get_mut(&(corpus, ruleset)).map(Arc::make_mut),
        ) else {
            return;
        };
        let segments = coverage.discard_segments(discarded, version, stored);
        coverage.update_progress(version, stored, self.now);
        events.push(Event::RescanScheduled { corpus, ruleset, segments });
    }
}
