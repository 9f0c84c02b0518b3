//! Remembers job assignments that were proposed to Raft but not yet applied. The planner can thus continue without
//! waiting for them to commit.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use types::CorpusId;

use crate::Work;

/// Jobs that are reserved because their grants have been proposed to Raft but not yet applied.
#[derive(Clone, Debug, Default)]
pub struct Reservations {
    segments: BTreeMap<CorpusId, RoaringBitmap>,
    /// The reserved listing, lookup and compaction jobs of each corpus. A corpus with no such jobs has no entry.
    listings: BTreeMap<CorpusId, Vec<Work>>,
    pub(super) indexes: Vec<Work>,
}

impl Reservations {
    pub fn reserve(&mut self, work: &Work) {
        let corpus = work.corpus();
        match work {
            Work::Scan { segment, .. } => _ = self.segments.entry(corpus).or_default().insert(segment.0),
            Work::Index { .. } => self.indexes.push(work.clone()),
            Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } | Work::Compact { .. } => {
                self.listings.entry(corpus).or_default().push(work.clone());
            }
        }
    }

    /// Releases a reservation. Call it when the grant was applied or rejected, or will never commit.
    pub fn release(&mut self, work: &Work) {
        let corpus = work.corpus();
        match work {
            Work::Scan { segment, .. } => _ = self.segments.get_mut(&corpus).map(|it| it.remove(segment.0)),
            Work::Index { .. } => self.indexes.retain(|other| other != work),
            Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } | Work::Compact { .. } => {
                let rest = self.listings.entry(corpus).or_default();
                rest.retain(|other| other != work);
                if rest.is_empty() {
                    self.listings.remove(&corpus);
                }
            }
        }
    }

    /// Returns the segments that are reserved for scans.
    pub(super) fn segments(&self, corpus: CorpusId) -> Option<&RoaringBitmap> {
        self.segments.get(&corpus)
    }

    pub(super) fn listings_of(&self, corpus: CorpusId) -> impl Iterator<Item = &Work> {
        self.listings.get(&corpus).into_iter().flatten()
    }

    pub(super) fn len(&self) -> u64 {
        let others = self.listings.values().map(Vec::len).sum::<usize>() + self.indexes.len();
        self.segments.values().map(RoaringBitmap::len).sum::<u64>() + others as u64
    }
}
