//! Checks and applies an [`Advance`].

use std::sync::Arc;

use roaring::RoaringBitmap;
use types::SegmentOrdinal;

use super::State;
use crate::{Advance, Event, UnitDelta};

impl State {
    /// Returns the changes to the units between `advance.from` and `advance.to`.
    ///
    /// Returns `None` if the versions differ in another way, or if the hunt of `advance.to` may not scan existing
    /// files.
    pub fn unit_delta(&self, advance: &Advance) -> Option<UnitDelta> {
        let (corpus, ruleset) = (self.corpus(advance.corpus)?, self.ruleset(advance.ruleset)?);
        let is_running = ruleset.current().number == advance.to
            && self.hunts_in(ruleset, corpus)
            && !self.coverage(advance.corpus, advance.ruleset)?.is_waiting(advance.to);
        if is_running { ruleset.delta_since(advance.from) } else { None }
    }

    /// Returns the segments that `advance` would advance now. Runs in O(segments + their exceptions and gone files).
    pub fn advanceable(&self, advance: &Advance) -> RoaringBitmap {
        let (Some(delta), Some(corpus), Some(coverage)) =
            (self.unit_delta(advance), self.corpus(advance.corpus), self.coverage(advance.corpus, advance.ruleset))
        else {
            return RoaringBitmap::new();
        };
        let mut segments = coverage.done_at(advance.from).map(|done| done & &advance.segments).unwrap_or_default();
        segments -= &corpus.leased;
        segments.into_iter().filter(|it| coverage.can_advance(SegmentOrdinal(*it), advance.to, delta, corpus)).collect()
    }

    /// Queues no alerts, because no finding or exception is new.
    pub(super) fn advance_segments(&mut self, advance: &Advance, events: &mut Vec<Event>) {
        let &Advance { corpus, ruleset, from, to, .. } = advance;
        let segments = self.advanceable(advance);
        if !segments.is_empty()
            && let Some(stored) = self.corpora.get(&corpus)
            && let Some(coverage) = self.coverage.get_mut(&(corpus, ruleset)).map(Arc::make_mut)
        {
            for segment in &segments {
                coverage.advance(SegmentOrdinal(segment), to, stored);
            }
            coverage.update_progress(to, stored, self.now);
        }
        let segments = u32::try_from(segments.len()).unwrap_or(u32::MAX);
        events.push(Event::SegmentsAdvanced { corpus, ruleset, from, to, segments });
    }
}
