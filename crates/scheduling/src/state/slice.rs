//! Builds the smaller state that has only the segments of one slice.

use std::sync::Arc;

use types::CorpusId;

use super::State;
use crate::{Corpus, Work, model::Slice};

impl State {
    /// Returns a valid state with the slice's segments, renumbered, and their results and leases. Its totals are
    /// recomputed from those results.
    pub(crate) fn slice(&self, slice: Slice) -> Self {
        let mut sliced = self.clone();
        for (id, corpus) in &mut sliced.corpora {
            *corpus = Arc::new(slice_corpus(*id, corpus, slice));
        }
        for ((id, _), coverage) in &mut sliced.coverage {
            let (Some(whole), Some(corpus)) = (self.corpora.get(id), sliced.corpora.get(id)) else { continue };
            let segments = slice.segments(*id, 0..whole.next_ordinal().0);
            let first_fresh = slice.count_before(*id, coverage.first_fresh.0);
            *coverage = Arc::new(coverage.slice(segments, first_fresh, corpus));
        }
        sliced.leases.retain(|_, lease| match &mut lease.work {
            Work::Scan { corpus, segment, .. } => slice.position(*corpus, *segment).map(|at| *segment = at).is_some(),
            Work::List { .. } => true,
        });
        for session in sliced.sessions.values_mut() {
            session.leases.retain(|lease| sliced.leases.contains_key(lease) || !self.leases.contains_key(lease));
        }
        for alerts in sliced.alerts.values_mut() {
            *alerts = Arc::new(alerts.without_deliveries()); // an outbox orders the results of all slices
        }
        sliced
    }
}

fn slice_corpus(id: CorpusId, whole: &Corpus, slice: Slice) -> Corpus {
    let mut corpus = Corpus::new(whole.key.clone(), whole.spec.clone(), whole.created_at);
    corpus.listing = whole.listing.clone();
    for (segment, position) in slice.segments(id, 0..whole.next_ordinal().0) {
        corpus.append(whole.segments()[segment.0 as usize]);
        whole.gone_of(segment).for_each(|file| corpus.mark_gone(position, file));
        if whole.leased.contains(segment.0) {
            corpus.leased.insert(position.0);
        }
    }
    corpus
}
