//! Scrubs the object storage: verifies all referenced objects in rate-limited rounds, and starts repairs.
//!
//! Catalogs and content indexes are left out. Workers verify them when they read them, and rebuild them if necessary.
//!
//! Segments that clients report as damaged are verified first. A few objects are read at a time, which bounds memory
//! use. The progress of a long round is stored, so that a new leader resumes it.

mod round;

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use corpus::{Hashes, Identities, Manifest};
use futures::future::join_all;
use service::budget::{self, Charge};
use store::{Error, Store, keys};
use tokio::time::Instant;
use types::RulesetArtifact;

use crate::{
    jobs::{Failure, Pass},
    low_priority::decoding,
    proposer::Proposer,
    storage::{Storage, damage::Problem, object::Object, repair},
};
use round::{Checkpoint, Round};

pub(crate) const TICK: Duration = Duration::from_secs(1);
/// Minimum interval between the starts of two verification passes over the whole storage.
const MIN_ROUND: Duration = Duration::from_secs(15);
/// Interval at which the progress of a round is stored. A shorter round stores none.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of objects to verify per tick in response to clients' damage reports.
const SUSPECTS_PER_TICK: usize = 32;
/// Maximum number of verification steps per tick. The rate limit alone would not bound them, because it exempts the
/// cheap checks of missing objects.
const MAX_STEPS_PER_TICK: usize = 1_000;
/// Number of bytes that count as one extra object against the rate limit, so that large objects cost more than small
/// ones.
const BYTES_PER_OBJECT: u64 = 1 << 20;
/// Size up to which an object is read without a charge to the memory budget.
const MAX_UNCHARGED_BYTES: u64 = 1 << 20;

/// The progress of one leader.
#[derive(Default)]
pub(crate) struct Scrub {
    /// Number of objects read in excess of the rate limit.
    debt: u64,
    round: Option<Round>,
    suspects: VecDeque<Object>,
    /// Objects that could not be read, at most [`SUSPECTS_PER_TICK`]. The scrub fails until they can.
    unreadable: VecDeque<Object>,
}

impl Scrub {
    /// Verifies and repairs the objects of one tick. Leader only. `rate` is in objects per second, and by default grows
    /// with the storage. If the rate is 0, only objects that clients report are verified.
    pub(crate) async fn step(
        &mut self,
        storage: &Storage,
        proposer: &Proposer,
        rate: Option<u32>,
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
        self.verify_suspects(storage, pass).await;
        Box::pin(self.continue_round(storage, rate, pass)).await;
        self.start_repairs(storage, proposer, pass).await;
        // One unreadable object must not slow down the round.
        pass.next_in(TICK.saturating_sub(started.elapsed()));
        Ok(())
    }

    /// Returns the result of a verification. If it failed, fails the step and queues the object for a retry.
    fn note(&mut self, object: Object, result: Result<Verified, Error>, pass: &mut Pass) -> Option<Verified> {
        if result.is_err() && self.unreadable.len() < SUSPECTS_PER_TICK && !self.unreadable.contains(&object) {
            self.unreadable.push_back(object);
        }
        pass.check(result)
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

    async fn continue_round(&mut self, storage: &Storage, rate: Option<u32>, pass: &mut Pass) {
        let rate = rate.map_or_else(|| storage.replica.view.read(round::default_rate), u64::from);
        if rate == 0 {
            return;
        }
        let mut round = self.take_round(storage, pass).await;
        self.debt = self.debt.saturating_sub(rate);
        let mut steps = 0;
        while self.debt < rate && !round.is_over() && steps < MAX_STEPS_PER_TICK {
            let batch = usize::try_from(rate - self.debt).unwrap_or(usize::MAX).min(round.concurrent_reads());
            steps += batch;
            let mut reads = Vec::new();
            for object in storage.replica.view.read(|state| round.take(state, batch)) {
                reads.push(Box::pin(async move { (object, verify(storage, object).await) }));
            }
            for (object, result) in join_all(reads).await {
                self.debt += self.note(object, result, pass).map_or(1, Verified::cost);
            }
        }
        if !round.is_over() && round.saved_at.elapsed() >= CHECKPOINT_INTERVAL {
            let checkpoint = Checkpoint { next: round.position(), damaged: storage.damage.segments() };
            if pass.check(checkpoint.write(&storage.store, &storage.replica.identity.cluster_id).await).is_some() {
                round.saved_at = Instant::now();
            }
        }
        self.round = Some(round);
    }

    /// Returns the current round, or a new one if that is due.
    async fn take_round(&mut self, storage: &Storage, pass: &mut Pass) -> Round {
        let first = match self.round.take() {
            _ if storage.damage.take_restart() => None,
            Some(round) if round.is_over() && round.started.elapsed() >= MIN_ROUND => None,
            Some(round) => return round,
            None => {
                let checkpoint = Checkpoint::read(&storage.store, &storage.replica.identity.cluster_id).await;
                let checkpoint = pass.check(checkpoint).unwrap_or_default();
                for (corpus, segment) in checkpoint.damaged {
                    storage.damage.suspect(corpus, segment);
                }
                checkpoint.next
            }
        };
        storage.replica.view.read(|state| Round::new(state, first))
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
    /// The object was not verified, because it is no longer needed or its decoder panicked.
    Unknown,
}

impl Verified {
    /// Returns the number of objects that the verification counts as against the rate limit.
    fn cost(self) -> u64 {
        match self {
            Self::Intact { bytes } => 1 + bytes / BYTES_PER_OBJECT,
            Self::Unknown => 1,
            Self::Damaged(_) => 0,
        }
    }
}

/// Reads one object and records the result.
async fn verify(storage: &Storage, object: Object) -> Result<Verified, Error> {
    let Some(key) = storage.replica.view.read(|state| object.key(state)) else {
        storage.damage.remove(object);
        return Ok(Verified::Unknown);
    };
    let verified = confirm(&storage.store, object, &key).await?;
    match verified {
        Verified::Intact { .. } => storage.damage.record(object, &key, None),
        // Garbage collection may have removed an object that was replaced meanwhile.
        Verified::Damaged(_) if storage.replica.view.read(|state| object.key(state)).is_none() => {
            return Ok(Verified::Unknown);
        }
        Verified::Damaged(problem) => storage.damage.record(object, &key, Some(problem)),
        Verified::Unknown => {}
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

/// Downloads an object. The first request returns all of a small one, and the size of a large one.
async fn download(store: &Store, key: &str) -> Result<Option<(Bytes, Option<Charge>)>, Error> {
    let Some((start, size)) = store.get_start(key, MAX_UNCHARGED_BYTES).await? else { return Ok(None) };
    if start.len() as u64 == size {
        return Ok(Some((start, None)));
    }
    drop(start);
    // Concurrent reads on one account would all share its overdraft.
    let account = budget::process().background();
    let charge = account.charge(usize::try_from(size).unwrap_or(usize::MAX)).await.ok();
    Ok(store.get_optional(key).await?.map(|content| (content, charge)))
}

async fn read(store: &Store, object: Object, key: &str) -> Result<Verified, Error> {
    let Some((content, _charge)) = Box::pin(download(store, key)).await? else {
        return Ok(Verified::Damaged(Problem::Missing));
    };
    let (bytes, key) = (content.len() as u64, key.to_owned());
    Ok(match decoding(content.len(), move || is_intact(object, &key, &content)).await {
        Ok(true) => Verified::Intact { bytes },
        Ok(false) => Verified::Damaged(Problem::Corrupt),
        Err(_) => Verified::Unknown,
    })
}

fn is_intact(object: Object, key: &str, content: &Bytes) -> bool {
    // An unknown format is not damage, because a later release may have written it.
    let is_sound = |error: Option<corpus::Error>| error.is_none_or(|it| matches!(it, corpus::Error::Format { .. }));
    match object {
        Object::Ruleset(_, digest) => serde_json::from_slice::<RulesetArtifact>(content)
            .is_ok_and(|artifact| artifact.validate().is_ok() && artifact.digest() == digest),
        Object::Manifest(..) => {
            keys::parse_manifest(key).is_some_and(|digest| is_sound(Manifest::verify(&digest, content).err()))
        }
        Object::Hashes(..) => is_sound(Hashes::decode(content).err()),
        Object::Identities(..) => keys::parse_identities(key)
            .is_some_and(|(_, manifest)| is_sound(Identities::decode(&manifest, content).err())),
        Object::Findings(_) => findings::is_intact(content),
        Object::RuleFailures(_) => findings::RuleFailureRecord::decode(content).is_ok_and(|gaps| !gaps.is_empty()),
    }
}

#[cfg(test)]
mod tests {
    use types::{CorpusId, SegmentOrdinal};

    use super::*;
    use crate::testing::fixtures::manifest;

    #[test]
    fn truncated_identities_and_those_of_another_segment_are_corrupt() {
        let (object, own) = (Object::Identities(CorpusId(1), SegmentOrdinal(0)), manifest("red", 0));
        let key = keys::identities(&"red".parse().unwrap(), &own);
        let [intact, other] = [own, manifest("red", 1)].map(|it| Identities::unknown(3).encode(&it));
        let truncated = intact.slice(..intact.len() - 1);
        assert_eq!([intact, truncated, other].map(|it| is_intact(object, &key, &it)), [true, false, false]);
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
