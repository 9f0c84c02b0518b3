//! Scrubs the object storage: verifies all referenced objects in rate-limited rounds, and starts repairs.
//!
//! Catalogs and content indexes are left out. Workers verify them when they read them, and rebuild them if necessary.
//!
//! Objects whose read has failed are verified first. A few objects are read at a time, which bounds memory use. The
//! progress is stored, so that a new leader neither repeats a round nor skips a part of it.

mod content;
mod retries;
mod round;
mod schedule;

use std::{collections::VecDeque, time::Duration};

use futures::future::join_all;
use objects::losses;
use store::{Error, Store};
use tokio::time::Instant;

use crate::{
    jobs::{Failure, Pass},
    proposer::Proposer,
    storage::{Storage, damage::Problem, object::Object, repair},
};
use content::read;
use retries::{MAX_RETRIES, Retries};
pub(crate) use schedule::Mode;
use schedule::{Checkpoint, Schedule};

pub(crate) const TICK: Duration = Duration::from_secs(1);
/// Minimum interval between searches for the objects that reported keys name. A search visits every segment.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of objects to verify per tick in response to clients' damage reports.
const SUSPECTS_PER_TICK: usize = 32;
/// Maximum number of verification steps per tick. The rate limit alone would not bound them, because it exempts the
/// cheap checks of missing objects.
const MAX_STEPS_PER_TICK: usize = 1_000;
/// Number of bytes that count as one extra object against the rate limit, so that large objects cost more than small
/// ones.
const BYTES_PER_OBJECT: u64 = 1 << 20;

/// The progress of one leader.
#[derive(Default)]
pub(crate) struct Scrub {
    /// Number of objects read in excess of the rate limit.
    debt: u64,
    /// `None` until the checkpoint has been read.
    schedule: Option<Schedule>,
    suspects: VecDeque<Object>,
    searched_at: Option<Instant>,
    /// Objects that could not be read, at most [`MAX_RETRIES`]. The scrub fails until they can.
    unreadable: VecDeque<Object>,
    retries: Retries,
}

impl Scrub {
    /// Verifies and repairs the objects of one tick. Leader only.
    pub(crate) async fn step(
        &mut self,
        storage: &Storage,
        proposer: &Proposer,
        mode: Mode,
        pass: &mut Pass,
    ) -> Result<(), Failure> {
        if storage.health.last_error().as_deref() != Some("") {
            pass.defer();
            return Ok(());
        }
        let started = Instant::now();
        while let Some(object) = self.unreadable.pop_front() {
            if self.note(object, verify(storage, object).await, pass).is_none() {
                break;
            }
        }
        self.retry_unknown(storage, pass).await;
        if mode != Mode::Off {
            self.queue_reported_keys(storage);
        }
        self.verify_suspects(storage, pass).await;
        Box::pin(self.continue_round(storage, mode, pass)).await;
        self.start_repairs(storage, proposer, pass).await;
        Box::pin(self.save_checkpoint(storage, pass)).await;
        // One unreadable object must not slow down the round.
        pass.next_in(TICK.saturating_sub(started.elapsed()));
        Ok(())
    }

    /// Returns the result of a verification, and queues a retry if there is none. An error also fails the step.
    fn note(&mut self, object: Object, result: Result<Verified, Error>, pass: &mut Pass) -> Option<Verified> {
        match &result {
            Ok(verified) if verified.is_conclusive() => self.retries.remove(object),
            Ok(_) => self.retries.postpone(object, Instant::now()),
            Err(_) if self.retries.contains(object) => self.retries.postpone(object, Instant::now()),
            Err(_) => {
                if self.unreadable.len() < MAX_RETRIES && !self.unreadable.contains(&object) {
                    self.unreadable.push_back(object);
                }
            }
        }
        pass.check(result)
    }

    /// Repeats one verification that had no result, if any is due. Fails the step while retries do not help.
    async fn retry_unknown(&mut self, storage: &Storage, pass: &mut Pass) {
        if let Some(object) = self.retries.next_due(Instant::now()) {
            self.note(object, verify(storage, object).await, pass);
        }
        let Some(object) = self.retries.stuck() else { return };
        match storage.replica.view.read(|state| object.key(state)) {
            Some(key) => pass.fail(format!("failed repeatedly to verify object {key}; the leader's log has the cause")),
            None => self.retries.remove(object),
        }
    }

    /// Queues the objects that this process or a worker has found missing or corrupt.
    fn queue_reported_keys(&mut self, storage: &Storage) {
        if !self.suspects.is_empty() || self.searched_at.is_some_and(|at| at.elapsed() < SEARCH_INTERVAL) {
            return;
        }
        let keys = losses::take();
        if keys.is_empty() {
            return;
        }
        self.searched_at = Some(Instant::now());
        let (_, state) = storage.replica.view.clone_state();
        self.suspects = crate::low_priority::run_blocking(|| Object::with_keys(&state, &keys)).into();
        // Known damage has its own schedule.
        self.suspects.retain(|object| !storage.damage.contains(*object));
    }

    async fn verify_suspects(&mut self, storage: &Storage, pass: &mut Pass) {
        for _ in 0..SUSPECTS_PER_TICK {
            if self.suspects.is_empty() {
                let Some((corpus, segment)) = storage.damage.next_suspect() else { return };
                self.suspects = storage.replica.view.read(|state| Object::of_segment(state, corpus, segment)).into();
            }
            if let Some(object) = self.suspects.pop_front() {
                self.note(object, verify(storage, object).await, pass);
            }
        }
    }

    async fn continue_round(&mut self, storage: &Storage, mode: Mode, pass: &mut Pass) {
        let view = &storage.replica.view;
        let is_requested = storage.rounds.take_request();
        let mut schedule = match self.schedule.take() {
            Some(schedule) => schedule,
            // A requested round starts over and finds all damage, so it needs no checkpoint.
            None if is_requested || mode == Mode::Off => self.resume(storage, mode, Checkpoint::default()),
            None => {
                let checkpoint = Checkpoint::read(&storage.store, &storage.replica.identity.cluster_id).await;
                let Some(checkpoint) = pass.check(checkpoint) else { return };
                self.resume(storage, mode, checkpoint)
            }
        };
        let now = view.cluster_time();
        view.read(|state| schedule.start_if_due(state, is_requested, now));
        if schedule.is_running() {
            storage.rounds.report(schedule.progress(), true);
            self.verify_next(storage, &mut schedule, pass).await;
            schedule.finish_if_over(view.cluster_time());
        }
        storage.rounds.report(schedule.progress(), schedule.is_running());
        self.schedule = Some(schedule);
    }

    /// Returns the schedule that continues from `checkpoint`, and queues the damage that an earlier leader has found.
    fn resume(&mut self, storage: &Storage, mode: Mode, checkpoint: Checkpoint) -> Schedule {
        let unrepaired = checkpoint.unrepaired();
        for (corpus, segment) in unrepaired.segments {
            storage.damage.suspect(corpus, segment);
        }
        let now = storage.replica.view.cluster_time();
        storage.replica.view.read(|state| {
            let is_damaged = |object: &Object| object.ruleset().is_some_and(|id| unrepaired.rulesets.contains(&id));
            self.suspects.extend(Object::rulesets(state).into_iter().filter(is_damaged));
            Schedule::resume(mode, state, checkpoint, now)
        })
    }

    /// Verifies as many objects of the running round as its rate allows in one tick.
    async fn verify_next(&mut self, storage: &Storage, schedule: &mut Schedule, pass: &mut Pass) {
        let rate = storage.replica.view.read(|state| schedule.rate(state));
        self.debt = self.debt.saturating_sub(rate);
        let mut steps = 0;
        while self.debt < rate && steps < MAX_STEPS_PER_TICK {
            let limit = usize::try_from(rate - self.debt).unwrap_or(usize::MAX);
            let Some(objects) = storage.replica.view.read(|state| schedule.take(state, limit)) else { return };
            steps += objects.len().max(1);
            let mut reads = Vec::new();
            for object in objects {
                reads.push(Box::pin(async move { (object, verify(storage, object).await) }));
            }
            for (object, result) in join_all(reads).await {
                schedule.count(result.as_ref().is_ok_and(|verified| verified.is_conclusive()));
                self.debt += self.note(object, result, pass).map_or(1, Verified::cost);
            }
        }
    }

    async fn save_checkpoint(&mut self, storage: &Storage, pass: &mut Pass) {
        let Some(schedule) = &mut self.schedule else { return };
        let now = storage.replica.view.cluster_time();
        let unverified: VecDeque<_> = self.unreadable.iter().copied().chain(self.retries.objects()).collect();
        let Some(checkpoint) = schedule.due_checkpoint(storage.damage.unrepaired(&unverified), now) else {
            return;
        };
        if pass.check(checkpoint.write(&storage.store, &storage.replica.identity.cluster_id).await).is_some() {
            schedule.mark_saved(checkpoint, now);
        }
    }

    async fn start_repairs(&mut self, storage: &Storage, proposer: &Proposer, pass: &mut Pass) {
        let mut damaged = Vec::new();
        for object in storage.damage.take_due(MAX_STEPS_PER_TICK) {
            if let Some(Verified::Damaged(_)) = self.note(object, verify(storage, object).await, pass) {
                damaged.push(object);
            }
        }
        for command in storage.replica.view.read(|state| repair::plan(state, damaged)) {
            pass.check(proposer.propose(command, None).await);
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verified {
    Intact {
        bytes: u64,
    },
    Damaged(Problem),
    /// The state no longer refers to the object.
    Unneeded,
    /// The object was not verified, because it kept changing or its decoder failed to run.
    Unknown,
}

impl Verified {
    /// Returns whether the object counts as verified, and so needs no further attempt.
    fn is_conclusive(self) -> bool {
        match self {
            Self::Intact { .. } | Self::Damaged(_) | Self::Unneeded => true,
            Self::Unknown => false,
        }
    }

    /// Returns the number of objects that the verification counts as against the rate limit.
    fn cost(self) -> u64 {
        match self {
            Self::Intact { bytes } => 1 + bytes / BYTES_PER_OBJECT,
            Self::Unneeded | Self::Unknown => 1,
            Self::Damaged(_) => 0,
        }
    }
}

/// Reads one object and records the result.
async fn verify(storage: &Storage, object: Object) -> Result<Verified, Error> {
    let Some(key) = storage.replica.view.read(|state| object.key(state)) else {
        storage.damage.remove(object);
        return Ok(Verified::Unneeded);
    };
    let verified = confirm(&storage.store, object, &key).await?;
    match verified {
        Verified::Intact { .. } => storage.damage.record(object, &key, None),
        // Garbage collection may have removed an object that was replaced meanwhile.
        Verified::Damaged(_) if storage.replica.view.read(|state| object.key(state)).is_none() => {
            return Ok(Verified::Unneeded);
        }
        Verified::Damaged(problem) => storage.damage.record(object, &key, Some(problem)),
        Verified::Unneeded | Verified::Unknown => {}
    }
    Ok(verified)
}

/// Reads and verifies an object.
///
/// An unmounted volume can look like damage. Damage is therefore reported only if the cluster's marker object exists
/// and a second read confirms the problem.
async fn confirm(store: &Store, object: Object, key: &str) -> Result<Verified, Error> {
    let first = read(store, object, key).await?;
    if !matches!(first, Verified::Damaged(_)) {
        return Ok(first);
    }
    store.check_marker().await?;
    read(store, object, key).await
}

#[cfg(test)]
mod tests {
    use corpus::Hashes;
    use types::{CorpusId, SegmentOrdinal};

    use super::*;

    #[test]
    fn object_is_retried_until_its_verification_has_a_result() {
        let object = Object::Hashes(CorpusId(1), SegmentOrdinal(0));
        let in_an_hour = Instant::now() + Duration::from_secs(3600);
        for result in [Verified::Intact { bytes: 1 }, Verified::Damaged(Problem::Corrupt), Verified::Unneeded] {
            let mut scrub = Scrub::default();
            scrub.note(object, Ok(Verified::Unknown), &mut Pass::default());
            assert_eq!(scrub.retries.next_due(in_an_hour), Some(object));
            scrub.note(object, Ok(result), &mut Pass::default());
            assert_eq!(scrub.retries.next_due(in_an_hour), None, "{result:?}");
        }
    }

    #[tokio::test]
    async fn an_unmounted_volume_is_not_damage() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap().requiring_marker("markers/a");
        let object = Object::Hashes(CorpusId(1), SegmentOrdinal(0));
        assert!(matches!(confirm(&store, object, "hashes").await, Err(Error::MarkerMissing { .. })));

        store.write_marker().await.unwrap();
        assert_eq!(confirm(&store, object, "hashes").await.unwrap(), Verified::Damaged(Problem::Missing));
        let content = Hashes::unknown(3).encode();
        store.put("hashes", content.slice(..content.len() - 1)).await.unwrap();
        assert_eq!(confirm(&store, object, "hashes").await.unwrap(), Verified::Damaged(Problem::Corrupt));
        let bytes = content.len() as u64;
        store.put("hashes", content).await.unwrap();
        assert_eq!(confirm(&store, object, "hashes").await.unwrap(), Verified::Intact { bytes });
    }
}
