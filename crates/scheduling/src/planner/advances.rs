//! Finds the segments that may [advance](Advance), and grants them no jobs until that is decided.
//!
//! A leader tries each advance once. None of this is replicated: the segments stay pending, so they get ordinary jobs
//! if the advance fails. Segments without a result, such as those of new files, never wait.

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringBitmap;
use types::{CorpusId, Engine, RulesetId, RulesetVersion, Timestamp};

use super::Planner;
use crate::{ADVANCE_FORMAT, Advance, Event, State, UnitDelta};

/// Maximum time for which segments wait for an advance. Further versions do not extend it.
pub const ADVANCE_TIMEOUT_MS: u64 = 30_000;
/// Minimum number of segments for an advance that changes units. The jobs of fewer cost too little to wait for one.
const MIN_SEGMENTS: u64 = 8;

/// Identifies the results of one version in one corpus.
type Results = (CorpusId, RulesetId, RulesetVersion);

#[derive(Clone, Debug, Default)]
pub(super) struct Advances {
    /// The results that this leader has tried to advance, each with the target version.
    tried: BTreeSet<(Results, RulesetVersion)>,
    waits: BTreeMap<Results, Wait>,
    /// Whether no event can have made another advance possible since the last search.
    is_current: bool,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    to: RulesetVersion,
    until: Timestamp,
}

impl Advances {
    /// Returns whether the segments with these results wait for an advance.
    pub(super) fn is_awaited(&self, results: Results) -> bool {
        self.waits.contains_key(&results)
    }

    pub(super) fn on_event(&mut self, event: &Event) {
        if let Event::SegmentsAdvanced { corpus, ruleset, from, to, .. } = *event {
            self.end_wait((corpus, ruleset, from), to);
        }
        self.is_current &= !matches!(
            event,
            Event::RulesetPut { .. }
                | Event::RulesetStateSet { .. }
                | Event::CorpusPut { created: true, .. }
                | Event::CorpusResumed { .. }
                | Event::SessionOpened { .. }
                | Event::TenancyChanged { .. }
        );
    }

    fn end_wait(&mut self, results: Results, to: RulesetVersion) {
        if self.waits.get(&results).is_some_and(|wait| wait.to == to) {
            self.waits.remove(&results);
        }
    }

    /// Starts and returns the `possible` advances that are new. Forgets those that are no longer possible.
    fn start(&mut self, mut possible: Vec<Advance>, now: Timestamp) -> Vec<Advance> {
        let earlier = std::mem::replace(&mut self.tried, possible.iter().map(|it| (results_of(it), it.to)).collect());
        possible.retain(|it| !earlier.contains(&(results_of(it), it.to)));
        for advance in &possible {
            let wait = Wait { to: advance.to, until: now.plus_ms(ADVANCE_TIMEOUT_MS) };
            self.waits.entry(results_of(advance)).or_insert(wait).to = advance.to;
        }
        self.waits.retain(|results, wait| self.tried.contains(&(*results, wait.to)));
        self.is_current = true;
        possible
    }
}

impl Planner {
    /// Returns the advances to try, each only once. Call this before [`Self::plan`], which then leaves out their
    /// segments until the advance is applied, is [cancelled](Self::cancel_advance) or times out.
    ///
    /// If an advance [adds units](State::unit_delta), the caller must remove the segments in which they may match.
    ///
    /// Runs in O(hunts) after a change of a ruleset or a new session, and otherwise in O(undecided advances).
    pub fn take_advances(&mut self, state: &State, now: Timestamp) -> Vec<Advance> {
        let waits = self.advances.waits.len();
        self.advances.waits.retain(|_, wait| now < wait.until);
        let is_due = !self.advances.is_current && self.fleet.format >= ADVANCE_FORMAT;
        let started = if is_due { self.advances.start(possible(state), now) } else { Vec::new() };
        if !started.is_empty() || self.advances.waits.len() != waits {
            self.backlog = None;
        }
        started
    }

    /// Lets the segments of an advance that will not be proposed have jobs.
    pub fn cancel_advance(&mut self, advance: &Advance) {
        self.advances.end_wait(results_of(advance), advance.to);
        self.backlog = None;
    }
}

fn results_of(advance: &Advance) -> Results {
    (advance.corpus, advance.ruleset, advance.from)
}

/// Returns an advance for each earlier version whose results may count for the current one.
fn possible(state: &State) -> Vec<Advance> {
    let mut advances = Vec::new();
    for (corpus, _) in state.corpora().filter(|(id, _)| state.is_schedulable(*id)) {
        for (ruleset, to, coverage) in state.active_hunts(corpus) {
            for (from, done) in coverage.done_by_version().filter(|(from, _)| *from < to) {
                let advance = Advance { corpus, ruleset, from, to, segments: RoaringBitmap::new() };
                if let Some(delta) = state.unit_delta(&advance)
                    && !may_change_kept_units(state, ruleset, delta)
                    && is_worth_trying(state, &advance, delta, done)
                {
                    advances.push(Advance { segments: done.clone(), ..advance });
                }
            }
        }
    }
    advances
}

/// Returns whether `delta` may change the results of the units that it keeps.
///
/// YARA-X selects its search method by the number of atoms in the whole ruleset, and the method decides the lengths of
/// some matches. Only a job compares the methods of two versions. The added units of an advance are listed hashes, which
/// have no atoms.
///
/// `apply` does not repeat this check, because members of release 0.6 must apply each advance in the same way.
fn may_change_kept_units(state: &State, ruleset: RulesetId, delta: UnitDelta) -> bool {
    delta.has_removals && state.ruleset(ruleset).is_some_and(|ruleset| ruleset.current().engine == Engine::YaraX)
}

/// Returns whether the `done` segments should wait for `advance`. Added units need an index and a worker for their
/// look-up.
fn is_worth_trying(state: &State, advance: &Advance, delta: UnitDelta, done: &RoaringBitmap) -> bool {
    if delta.added == 0 {
        return !delta.has_removals || done.len() >= MIN_SEGMENTS;
    }
    let Some(corpus) = state.corpus(advance.corpus) else { return false };
    state.sessions().next().is_some() && corpus.hash_index.covered().intersection_len(done) >= MIN_SEGMENTS
}
