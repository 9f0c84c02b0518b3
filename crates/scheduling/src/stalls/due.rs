//! Decides which work is due, and so has a clock.

use std::collections::{BTreeMap, BTreeSet};

use types::{CorpusId, RulesetId, Tenant, Timestamp};

use super::{CorpusHistory, StallDetector, Subject, Track};
use crate::{Corpus, State, Work};

/// Maximum number of a corpus's segments that keep their clock between two jobs. One is enough to report the corpus.
const MAX_WAITING_SEGMENTS: usize = 256;

impl StallDetector {
    /// Starts the clocks of the work that has become due, and removes those of the work that no longer is.
    pub(super) fn track_due_work(&mut self, state: &State, look_ups: &BTreeSet<CorpusId>, now: Timestamp) {
        let mut due: BTreeSet<_> = self.jobs.values().map(|job| job.key).collect();
        let scanning = hunts_with_jobs(state);
        let limited = tenants_at_their_quota(state);
        for (id, corpus) in state.corpora().filter(|(id, _)| state.is_schedulable(*id)) {
            if self.corpora.entry(id).or_default().has_listing_advanced(corpus) {
                self.tracks.remove(&(id, Subject::Listing));
            }
            // A failure moves `due_at` to the end of a backoff, but the listing is still due.
            if corpus.is_listing() || corpus.listing.due_at <= now || corpus.listing.failed > 0 {
                due.insert((id, Subject::Listing));
            }
            // A look-up cannot start beside a listing of the whole corpus.
            if look_ups.contains(&id) && corpus.listing.lease.is_none() {
                due.insert((id, Subject::LookUp));
            }
            if limited.contains(&corpus.key.tenant) {
                continue;
            }
            for (ruleset, version, coverage) in state.active_hunts(id) {
                // A segment that another job holds cannot be granted, and that job has its own clock.
                let has_jobs = || {
                    !coverage.has_no_pending(version, corpus)
                        && !coverage.runnable(version, corpus).is_subset(&corpus.leased)
                };
                // Checks are due even while the leader holds them back, for example during an outage of a dataset.
                let awaits_round = || coverage.can_release(version) && !coverage.is_checking(version);
                if !scanning.contains(&(id, ruleset)) && (has_jobs() || awaits_round()) {
                    due.insert((id, Subject::Hunt(ruleset)));
                }
            }
        }
        let mut waiting: BTreeMap<CorpusId, usize> = BTreeMap::new();
        let corpora = &self.corpora;
        self.tracks.retain(|key, track| match *key {
            _ if due.contains(key) => true,
            (id, Subject::Segment(segment)) => {
                // An interrupted segment waits for its turn like any other, while its corpus advances or its tenant is
                // at its quota.
                if track.was_only_interrupted()
                    && let Some(history) = corpora.get(&id)
                {
                    let is_limited = state.corpus(id).is_some_and(|corpus| limited.contains(&corpus.key.tenant));
                    track.since = if is_limited { now } else { track.since.max(history.scanned_at) };
                }
                let kept = waiting.entry(id).or_default();
                let keeps = *kept < MAX_WAITING_SEGMENTS && state.is_schedulable(id) && state.is_pending(id, segment);
                *kept += usize::from(keeps);
                keeps
            }
            (_, Subject::Listing | Subject::LookUp | Subject::Hunt(_) | Subject::Maintenance(_)) => false,
        });
        for key in due {
            self.tracks.entry(key).or_insert_with(|| Track::new(now));
        }
    }
}

impl CorpusHistory {
    /// Returns whether a listing or a key range was completed since the last call.
    pub(super) fn has_listing_advanced(&mut self, corpus: &Corpus) -> bool {
        let mark = (corpus.listing.last_done_at, corpus.discovery.pending_ranges());
        std::mem::replace(&mut self.listing_mark, mark) != mark
    }
}

fn hunts_with_jobs(state: &State) -> BTreeSet<(CorpusId, RulesetId)> {
    let mut hunts = BTreeSet::new();
    for (_, lease) in state.leases() {
        if let Work::Scan { corpus, targets, .. } = &lease.work {
            hunts.extend(targets.iter().map(|target| (*corpus, target.ruleset)));
        }
    }
    hunts
}

/// Returns the tenants that run as many scans as they may. Their other scans are not due yet.
fn tenants_at_their_quota(state: &State) -> BTreeSet<&Tenant> {
    let mut jobs: BTreeMap<&Tenant, u64> = BTreeMap::new();
    for (_, corpus) in state.corpora() {
        *jobs.entry(&corpus.key.tenant).or_default() += corpus.scan_jobs();
    }
    jobs.retain(|tenant, jobs| state.share(tenant).max_jobs.is_some_and(|max| *jobs >= u64::from(max)));
    jobs.into_keys().collect()
}
