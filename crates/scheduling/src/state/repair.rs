//! Schedules the scans, backfills and listings that replace lost objects.

use std::sync::Arc;

use types::{CorpusId, RulesetId, SegmentOrdinal};

use super::State;
use crate::{Event, Rejection};

impl State {
    /// Schedules the work that recreates a corpus's lost storage objects. A rescanned segment keeps its old result
    /// until the new result is committed. The worker decides how much of the segment to scan.
    pub(super) fn repair(
        &mut self,
        corpus: CorpusId,
        rescan: &[(RulesetId, Vec<SegmentOrdinal>)],
        list_now: bool,
        lost_identities: &[SegmentOrdinal],
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let now = self.now;
        let stored = self.corpora.get_mut(&corpus).ok_or(Rejection::UnknownCorpus)?;
        if list_now && stored.listing.due_at > now {
            Arc::make_mut(stored).listing.due_at = now;
        }
        for segment in lost_identities {
            Arc::make_mut(stored).identities.invalidate(*segment);
            Arc::make_mut(stored).hash_index.uncover(*segment);
        }
        for (ruleset, segments) in rescan {
            let running = self.running_scans((corpus, *ruleset));
            let Some(stored) = self.corpora.get(&corpus) else { continue };
            let Some(version) = self.rulesets.get(ruleset).map(|ruleset| ruleset.current().number) else { continue };
            let Some(coverage) = self.coverage.get_mut(&(corpus, *ruleset)).map(Arc::make_mut) else { continue };
            let segments =
                coverage.mark_for_rescan(segments.iter().map(|segment| segment.0).collect(), version, stored);
            coverage.update_progress(version, stored, now);
            self.end_widened_scans((corpus, *ruleset), &running, events);
            events.push(Event::RescanScheduled { corpus, ruleset: *ruleset, segments });
        }
        Ok(())
    }
}
