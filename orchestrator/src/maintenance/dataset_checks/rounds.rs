//! Decides when the hunts of one corpus start and abandon rounds of checks.
//!
//! This is leader policy and is not replicated. A new leader starts without backoff.

use std::{collections::BTreeMap, time::Duration};

use protocol::v1::CheckDelay;
use scheduling::{Coverage, DatasetCommand, State};
use tokio::time::Instant;
use types::{Backoff, CorpusId, RulesetId, RulesetVersion};

use crate::leader::served_datasets::ServedDatasets;

/// Delay after a round that has checked no segment.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

#[derive(Default)]
pub(super) struct Rounds {
    /// The versions that use a dataset variable, or whose sources are lost. Only those get checks.
    using: BTreeMap<RulesetId, RulesetVersion>,
    last: BTreeMap<RulesetId, Round>,
}

/// A hunt's last round.
struct Round {
    revision: u64,
    /// Number of unchecked segments at its start.
    unchecked: u64,
    /// Number of rounds directly before it that made no progress.
    fruitless: u32,
    /// The last time at which it was seen running.
    seen_at: Instant,
}

impl Rounds {
    /// Returns the hunts with unchecked results for which it is unknown whether their rules use a dataset variable.
    pub(super) fn unclassified(&self, state: &State, id: CorpusId) -> Vec<(RulesetId, RulesetVersion)> {
        let is_known = |&(ruleset, version): &(RulesetId, RulesetVersion)| {
            let is_settled = |coverage: &Coverage| coverage.is_exempt(version) && !coverage.can_release(version);
            self.using.get(&ruleset) == Some(&version) || state.coverage(id, ruleset).is_some_and(is_settled)
        };
        super::unchecked_hunts(state, id).filter(|hunt| !is_known(hunt)).collect()
    }

    pub(super) fn classify_as_using(&mut self, ruleset: RulesetId, version: RulesetVersion) {
        self.using.insert(ruleset, version);
    }

    /// Returns the command that starts the rounds which are due, or that ends those which cannot succeed.
    pub(super) fn next_command(
        &mut self,
        state: &State,
        id: CorpusId,
        served: &ServedDatasets,
        now: Instant,
    ) -> Option<DatasetCommand> {
        let Some(delay) = served.delay() else { return self.release(state, id, now) };
        // The end of the delay is a reason to try again at once.
        self.last.clear();
        if delay.reason == CheckDelay::Switching {
            return None; // starting over after every switch could starve the last segments
        }
        let open = state.active_hunts(id).filter(|(_, version, coverage)| coverage.is_checking(*version));
        let rulesets: Vec<_> = open.map(|(ruleset, ..)| ruleset).collect();
        (!rulesets.is_empty()).then_some(DatasetCommand::Withdraw { rulesets })
    }

    fn release(&mut self, state: &State, id: CorpusId, now: Instant) -> Option<DatasetCommand> {
        let revision = state.corpus(id)?.datasets.revision();
        let mut rulesets = Vec::new();
        for (ruleset, version, coverage) in state.active_hunts(id) {
            let unchecked = coverage.unchecked().len();
            if unchecked == 0 {
                self.last.remove(&ruleset);
            } else if coverage.is_checking(version) {
                self.last.entry(ruleset).and_modify(|round| round.seen_at = now);
            } else if self.using.get(&ruleset) == Some(&version) && coverage.can_release(version) {
                let fruitless = match self.last.get(&ruleset) {
                    Some(last) if last.revision == revision && last.unchecked <= unchecked => {
                        let fruitless = last.fruitless.saturating_add(1);
                        if now < last.seen_at + BACKOFF.after(fruitless) {
                            continue;
                        }
                        fruitless
                    }
                    Some(_) | None => 0,
                };
                self.last.insert(ruleset, Round { revision, unchecked, fruitless, seen_at: now });
                rulesets.push(ruleset);
            }
        }
        (!rulesets.is_empty()).then_some(DatasetCommand::Release { revision, rulesets })
    }
}

#[cfg(test)]
mod tests {
    use scheduling::{Command, DATASETS_FORMAT, RescanScope};
    use types::SegmentOrdinal;

    use super::*;
    use crate::{
        leader::served_datasets::Workers,
        testing::fixtures::{commit, scan_segment, set_datasets, state_with},
    };

    const CORPUS: CorpusId = CorpusId(1);
    const RULESET: RulesetId = RulesetId(1);

    /// A hunt with one unchecked segment.
    struct Fixture {
        state: State,
        rounds: Rounds,
        start: Instant,
    }

    impl Fixture {
        fn new() -> Self {
            let mut state = state_with(&[("red", 1)]);
            commit(&mut state, 100, Command::EnableFormat(DATASETS_FORMAT));
            scan_segment(&mut state, 101, SegmentOrdinal(0), None);
            set_datasets(&mut state, 103, &["nsrl"]);
            let mut rounds = Rounds::default();
            assert_eq!(rounds.unclassified(&state, CORPUS), [(RULESET, RulesetVersion(1))]);
            rounds.classify_as_using(RULESET, RulesetVersion(1));
            assert_eq!(rounds.unclassified(&state, CORPUS), []);
            Self { state, rounds, start: Instant::now() }
        }

        fn apply(&mut self, command: DatasetCommand) {
            commit(&mut self.state, 104, Command::Datasets { corpus: CORPUS, command });
        }

        /// Applies the command that is due after `ms`, and returns whether there was one.
        fn step(&mut self, workers: Workers, ms: u64) -> bool {
            let served = ServedDatasets { workers, datasets: Vec::new() };
            let command =
                self.rounds.next_command(&self.state, CORPUS, &served, self.start + Duration::from_millis(ms));
            command.map(|command| self.apply(command)).is_some()
        }

        fn end_round_without_progress(&mut self) {
            self.apply(DatasetCommand::Withdraw { rulesets: vec![RULESET] });
        }
    }

    #[test]
    fn fruitless_rounds_back_off_until_the_revision_changes() {
        let mut fixture = Fixture::new();
        assert_eq!([0, 5_000].map(|ms| fixture.step(Workers::Capable, ms)), [true, false], "one round at a time");
        fixture.end_round_without_progress();
        assert_eq!([5_999, 6_000].map(|ms| fixture.step(Workers::Capable, ms)), [false, true]);
        fixture.end_round_without_progress();
        assert_eq!([7_999, 8_000].map(|ms| fixture.step(Workers::Capable, ms)), [false, true]);
        fixture.end_round_without_progress();
        let request = Command::Rescan { hunts: vec![(CORPUS, RULESET)], scope: RescanScope::Datasets };
        commit(&mut fixture.state, 105, request);
        assert!(fixture.step(Workers::Capable, 8_001));
    }

    #[test]
    fn delay_withdraws_the_round_and_its_end_starts_one_at_once() {
        let mut fixture = Fixture::new();
        let steps = [Workers::None, Workers::Older, Workers::Older, Workers::Capable].map(|workers| {
            let has_command = fixture.step(workers, 0);
            (has_command, fixture.state.coverage(CORPUS, RULESET).unwrap().is_checking(RulesetVersion(1)))
        });
        assert_eq!(steps, [(true, true), (true, false), (false, false), (true, true)]);
    }
}
