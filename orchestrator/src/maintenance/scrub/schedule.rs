//! Decides when a round of the scrub starts, and when its progress is stored. Only the checkpoint's methods do I/O.

use scheduling::State;
use serde::{Deserialize, Serialize};
use store::{Error, Store, keys};
use types::{RulesetId, Timestamp};

use super::{
    retries::MAX_RETRIES,
    round::{self, Round, Segment},
};
use crate::storage::{damage::Unrepaired, object::Object, rounds::Progress};

/// Time between the starts of two rounds, unless a rate is configured.
const WEEK_MS: u64 = 7 * 24 * 3_600_000;
/// The same after a round that left more objects unverified than can be retried singly.
const DAY_MS: u64 = 24 * 3_600_000;
/// Time between the end of a round and the start of the next at a configured rate.
const CONTINUOUS_PAUSE_MS: u64 = 15_000;
/// Minimum default rate of a round that a user waits for, in objects per second.
const REQUESTED_RATE: u64 = 100;
/// The time between checkpoints doubles from the first of these to the second. A leader that restarts often therefore
/// still advances, and a long round writes few.
const MIN_SAVE_PAUSE_MS: u64 = 5_000;
const MAX_SAVE_PAUSE_MS: u64 = 300_000;

/// The setting `--verify-objects-per-s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// One round a week, at a rate that grows with the storage.
    Weekly,
    /// One round after another, at this many objects per second.
    Continuous(u32),
    /// Only requested rounds, whose progress is not stored.
    Off,
}

impl Mode {
    pub(crate) fn new(objects_per_s: Option<u32>) -> Self {
        match objects_per_s {
            None => Self::Weekly,
            Some(0) => Self::Off,
            Some(rate) => Self::Continuous(rate),
        }
    }
}

/// The stored progress of the scrub. Any content is safe, because it affects only when objects are verified.
///
/// Release 0.7 reads and writes only `next` and `damaged`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Checkpoint {
    /// The first segment that is not verified yet. `None` between rounds.
    next: Option<Segment>,
    /// The last ruleset that the running round has verified.
    last_ruleset: Option<RulesetId>,
    progress: Progress,
    /// Segments with damage that is not repaired yet.
    damaged: Vec<Segment>,
    damaged_rulesets: Vec<RulesetId>,
}

impl Checkpoint {
    /// Reads a cluster's checkpoint. If it is missing or corrupt, returns one by which a round is due.
    pub(super) async fn read(store: &Store, cluster: &str) -> Result<Self, Error> {
        let json = store.get_optional(&keys::scrub_checkpoint(cluster)).await?;
        Ok(json.map_or_else(Self::default, |json| Self::decode(&json)))
    }

    pub(super) async fn write(&self, store: &Store, cluster: &str) -> Result<(), Error> {
        store.put(&keys::scrub_checkpoint(cluster), self.encode().into()).await
    }

    pub(super) fn unrepaired(&self) -> Unrepaired {
        Unrepaired { segments: self.damaged.clone(), rulesets: self.damaged_rulesets.clone() }
    }

    fn decode(json: &[u8]) -> Self {
        serde_json::from_slice(json).unwrap_or_else(|error| {
            tracing::warn!(%error, "scrub checkpoint is corrupt; verifying all objects");
            Self::default()
        })
    }

    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("numbers can be encoded in memory")
    }
}

/// The rounds of one leader.
pub(super) struct Schedule {
    mode: Mode,
    round: Option<Round>,
    progress: Progress,
    saved: Checkpoint,
    saved_at: Timestamp,
    save_pause_ms: u64,
}

impl Schedule {
    /// Continues from the checkpoint of an earlier leader.
    pub(super) fn resume(mode: Mode, state: &State, saved: Checkpoint, now: Timestamp) -> Self {
        let round = saved.next.map(|next| Round::resume(state, saved.last_ruleset, next));
        let mut progress = saved.progress;
        // A full list of damage may be incomplete, and only a round finds the rest.
        if round.is_none() && saved.unrepaired().is_full() {
            progress.started_at = Timestamp(0);
        }
        Self { mode, round, progress, saved, saved_at: now, save_pause_ms: MIN_SAVE_PAUSE_MS }
    }

    /// Starts a round if one is due, or if one `is_requested`. A requested round replaces the running one.
    pub(super) fn start_if_due(&mut self, state: &State, is_requested: bool, now: Timestamp) {
        let Progress { started_at, finished_at, unreadable_objects, .. } = self.progress;
        let period_ms = if unreadable_objects > MAX_RETRIES as u64 { DAY_MS } else { WEEK_MS };
        // A time far in the future comes from a wrong clock, and must not postpone the round.
        let is_due = match self.mode {
            Mode::Weekly => now.0.abs_diff(started_at.0) >= period_ms,
            Mode::Continuous(_) => now.0.abs_diff(finished_at.0) >= CONTINUOUS_PAUSE_MS,
            Mode::Off => false,
        };
        if is_requested || (is_due && self.round.is_none()) {
            self.round = Some(Round::new(state));
            self.progress = Progress { started_at: now, finished_at, is_requested, ..Progress::default() };
        }
        if is_requested {
            self.save_pause_ms = 0;
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.round.is_some()
    }

    pub(super) fn progress(&self) -> Progress {
        self.progress
    }

    /// Returns the rate of the running round, in objects per second.
    pub(super) fn rate(&self, state: &State) -> u64 {
        match self.mode {
            Mode::Continuous(rate) => u64::from(rate),
            Mode::Weekly | Mode::Off if self.progress.is_requested => round::default_rate(state).max(REQUESTED_RATE),
            Mode::Weekly | Mode::Off => round::default_rate(state),
        }
    }

    /// Removes the next objects that may be read at once, at most `limit`. Returns `None` if no round has any left.
    pub(super) fn take(&mut self, state: &State, limit: usize) -> Option<Vec<Object>> {
        let round = self.round.as_mut().filter(|round| !round.is_over())?;
        Some(round.take(state, limit.min(round.concurrent_reads())))
    }

    /// Counts an object that [`Self::take`] has returned.
    pub(super) fn count(&mut self, is_verified: bool) {
        if is_verified {
            self.progress.verified_objects += 1;
        } else {
            self.progress.unreadable_objects += 1;
        }
    }

    /// Ends the round if it has no object left.
    pub(super) fn finish_if_over(&mut self, now: Timestamp) {
        if self.round.take_if(|round| round.is_over()).is_none() {
            return;
        }
        self.progress.finished_at = now.max(self.progress.started_at);
        if self.mode == Mode::Weekly || self.progress.is_requested {
            let Progress { verified_objects, unreadable_objects, .. } = self.progress;
            tracing::info!(verified_objects, unreadable_objects, "stored objects verified");
            self.save_pause_ms = 0;
        }
    }

    /// Returns the checkpoint to store now, if any. Call [`Self::mark_saved`] once it is stored.
    pub(super) fn due_checkpoint(&self, unrepaired: Unrepaired, now: Timestamp) -> Option<Checkpoint> {
        let mut pause_ms = self.save_pause_ms;
        // Without this list, a new leader would not find the damage again until the next round.
        if unrepaired != self.saved.unrepaired() {
            pause_ms = pause_ms.min(MIN_SAVE_PAUSE_MS);
        }
        if self.mode == Mode::Off || now.0.abs_diff(self.saved_at.0) < pause_ms {
            return None;
        }
        let checkpoint = Checkpoint {
            next: self.round.as_ref().and_then(Round::position),
            last_ruleset: self.round.as_ref().and_then(Round::last_ruleset),
            progress: self.progress,
            damaged: unrepaired.segments,
            damaged_rulesets: unrepaired.rulesets,
        };
        if checkpoint == self.saved { None } else { Some(checkpoint) }
    }

    pub(super) fn mark_saved(&mut self, checkpoint: Checkpoint, now: Timestamp) {
        self.saved = checkpoint;
        self.saved_at = now;
        self.save_pause_ms = (2 * self.save_pause_ms).clamp(MIN_SAVE_PAUSE_MS, MAX_SAVE_PAUSE_MS);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use types::{CorpusId, SegmentOrdinal};

    use super::*;
    use crate::testing::fixtures::state_with;

    const DAY_S: u64 = 24 * 3600;
    const START: Timestamp = Timestamp(1_800_000_000_000);

    /// Leaders on a simulated clock that verify one object per second, and the requests that they send.
    #[derive(Default)]
    struct Simulation {
        stored: Option<Vec<u8>>,
        reads: BTreeMap<Object, u32>,
        checkpoints: u32,
    }

    impl Simulation {
        /// Runs for `duration_s`, with a new leader every `tenure_s`.
        fn run(mode: Mode, state: &State, duration_s: u64, tenure_s: u64) -> Self {
            let mut simulation = Self::default();
            for first_s in (0..duration_s).step_by(usize::try_from(tenure_s).unwrap()) {
                simulation.lead(mode, state, first_s..duration_s.min(first_s + tenure_s));
            }
            simulation
        }

        fn lead(&mut self, mode: Mode, state: &State, seconds: std::ops::Range<u64>) {
            let saved = self.stored.as_deref().map_or_else(Checkpoint::default, Checkpoint::decode);
            let mut schedule = Schedule::resume(mode, state, saved, START.plus_ms(seconds.start * 1000));
            let mut second = seconds.start;
            while second < seconds.end {
                let now = START.plus_ms(second * 1000);
                schedule.start_if_due(state, false, now);
                for object in schedule.take(state, 1).into_iter().flatten() {
                    *self.reads.entry(object).or_default() += 1;
                    schedule.count(true);
                }
                schedule.finish_if_over(now);
                if let Some(checkpoint) = schedule.due_checkpoint(Unrepaired::default(), now) {
                    self.stored = Some(checkpoint.encode());
                    self.checkpoints += 1;
                    schedule.mark_saved(checkpoint, now);
                }
                // Larger steps between rounds keep the test fast.
                second += if schedule.is_running() { 1 } else { 600 };
            }
        }
    }

    /// Returns a state with 12 rulesets and 36 manifests.
    fn state() -> State {
        let tenants: Vec<_> = (0..12).map(|number| format!("tenant-{number}")).collect();
        let corpora: Vec<_> = tenants.iter().map(|tenant| (tenant.as_str(), 3)).collect();
        state_with(&corpora)
    }

    #[test]
    fn each_object_is_read_once_a_week_with_or_without_restarts() {
        for tenure_s in [30 * DAY_S, DAY_S, 3600] {
            let month = Simulation::run(Mode::Weekly, &state(), 30 * DAY_S, tenure_s);
            assert_eq!(Vec::from_iter(month.reads.into_values()), [5; 48], "with leaders of {tenure_s} s");
            assert!(month.checkpoints <= 30, "{} checkpoints", month.checkpoints);
        }
    }

    #[test]
    fn leaders_that_last_for_seconds_finish_one_round() {
        // No leader gets through the rulesets alone.
        let hour = Simulation::run(Mode::Weekly, &state(), 3600, 8);
        assert_eq!(hour.reads.len(), 48);
        assert!(hour.reads.values().all(|reads| *reads <= 2), "{:?}", hour.reads);
    }

    #[test]
    fn configured_rate_repeats_rounds_or_turns_them_off() {
        let continuous = Simulation::run(Mode::new(Some(1)), &state(), 3600, 3600);
        assert!(continuous.reads.values().all(|reads| *reads > 2), "{:?}", continuous.reads);
        let off = Simulation::run(Mode::new(Some(0)), &state(), 30 * DAY_S, DAY_S);
        assert_eq!((off.reads.len(), off.checkpoints), (0, 0));
    }

    #[test]
    fn checkpoint_of_release_0_7_resumes_its_round() {
        let state = state_with(&[("red", 3)]);
        let saved = Checkpoint::decode(br#"{"next":[1,2],"damaged":[[1,0]]}"#);
        assert_eq!(saved.unrepaired().segments, [(CorpusId(1), SegmentOrdinal(0))]);
        let mut schedule = Schedule::resume(Mode::Weekly, &state, saved, START);
        schedule.start_if_due(&state, false, START);
        assert_eq!(schedule.take(&state, 100).unwrap().len(), 1, "the ruleset");
        assert_eq!(schedule.take(&state, 100).unwrap(), [Object::Manifest(CorpusId(1), SegmentOrdinal(2))]);
    }

    #[test]
    fn round_is_due_after_a_corrupt_checkpoint_or_one_from_the_future() {
        let state = state_with(&[("red", 1)]);
        let started = |at: Timestamp| format!(r#"{{"progress":{{"started_at":{}}}}}"#, at.0);
        for (json, is_due) in
            [(started(START), false), (started(START.plus_ms(50 * WEEK_MS)), true), ("{".into(), true)]
        {
            let mut schedule = Schedule::resume(Mode::Weekly, &state, Checkpoint::decode(json.as_bytes()), START);
            schedule.start_if_due(&state, false, START);
            assert_eq!(schedule.is_running(), is_due, "{json}");
        }
    }

    #[test]
    fn round_that_leaves_too_many_objects_for_retries_is_repeated_after_a_day() {
        let state = state_with(&[("red", 1)]);
        for (unreadable_objects, is_due) in [(32, false), (33, true)] {
            let progress = Progress { started_at: START, unreadable_objects, ..Progress::default() };
            let saved = Checkpoint { progress, ..Checkpoint::default() };
            let mut schedule = Schedule::resume(Mode::Weekly, &state, saved, START);
            schedule.start_if_due(&state, false, START.plus_ms(DAY_MS));
            assert_eq!(schedule.is_running(), is_due);
        }
    }

    #[test]
    fn damage_is_stored_between_rounds() {
        let schedule = Schedule::resume(Mode::Weekly, &state_with(&[("red", 1)]), Checkpoint::default(), START);
        let later = START.plus_ms(MIN_SAVE_PAUSE_MS);
        assert_eq!(schedule.due_checkpoint(Unrepaired::default(), later), None);
        let damage = || Unrepaired { segments: vec![(CorpusId(1), SegmentOrdinal(0))], rulesets: vec![RulesetId(1)] };
        let stored = schedule.due_checkpoint(damage(), later).unwrap().encode();
        assert_eq!(Checkpoint::decode(&stored).unrepaired(), damage());
    }
}
