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
use store::{Error, Store, keys};
use tokio::time::{Instant, MissedTickBehavior, interval};
use types::RulesetArtifact;

use crate::{
    proposer::Proposer,
    storage::{Storage, damage::Problem, object::Object, repair},
};
use round::{Checkpoint, Round};

const TICK: Duration = Duration::from_secs(1);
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

/// Verifies and repairs objects while this node is the leader. `rate` is in objects per second, and by default grows
/// with the storage. If the rate is 0, only objects that clients report are verified.
pub(crate) async fn scrub_loop(storage: &Storage, proposer: &Proposer, rate: Option<u32>) {
    let mut scrub = Scrub { rate, debt: 0, round: None, saved_at: Instant::now(), suspects: VecDeque::new() };
    let mut tick = interval(TICK);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        if !storage.replica.raft.is_leader() {
            storage.damage.clear();
            scrub.round = None;
        } else if storage.health.last_error().is_some_and(|error| error.is_empty()) {
            scrub.verify_suspects(storage).await;
            Box::pin(scrub.continue_round(storage)).await;
            start_repairs(storage, proposer).await;
        }
    }
}

struct Scrub {
    rate: Option<u32>,
    /// Number of objects read in excess of the rate limit.
    debt: u64,
    round: Option<Round>,
    /// The time of the last checkpoint, or of the start of the round.
    saved_at: Instant,
    suspects: VecDeque<Object>,
}

impl Scrub {
    async fn verify_suspects(&mut self, storage: &Storage) {
        for _ in 0..SUSPECTS_PER_TICK {
            if self.suspects.is_empty() {
                let Some((corpus, segment)) = storage.damage.next_suspect() else { return };
                self.suspects = storage.replica.view.read(|state| Object::of_segment(state, corpus, segment)).into();
            }
            if let Some(object) = self.suspects.pop_front() {
                verify(storage, object).await;
            }
        }
    }

    async fn continue_round(&mut self, storage: &Storage) {
        let rate = self.rate.map_or_else(|| storage.replica.view.read(round::default_rate), u64::from);
        if rate == 0 {
            return;
        }
        self.start_round_if_due(storage).await;
        let Some(round) = &mut self.round else { return };
        self.debt = self.debt.saturating_sub(rate);
        let mut steps = 0;
        while self.debt < rate && !round.is_over() && steps < MAX_STEPS_PER_TICK {
            let batch = usize::try_from(rate - self.debt).unwrap_or(usize::MAX).min(round.concurrent_reads());
            steps += batch;
            let mut reads = Vec::new();
            for object in storage.replica.view.read(|state| round.take(state, batch)) {
                reads.push(Box::pin(verify(storage, object)));
            }
            self.debt += join_all(reads).await.into_iter().map(Verified::cost).sum::<u64>();
        }
        if !round.is_over() && self.saved_at.elapsed() >= CHECKPOINT_INTERVAL {
            self.saved_at = Instant::now();
            let checkpoint = Checkpoint { next: round.position(), damaged: storage.damage.segments() };
            if let Err(error) = checkpoint.write(&storage.store, &storage.replica.identity.cluster_id).await {
                tracing::debug!(error = error.summary(), "failed to store the progress of the scrub");
            }
        }
    }

    async fn start_round_if_due(&mut self, storage: &Storage) {
        let first = match &self.round {
            _ if storage.damage.take_restart() => None,
            Some(round) if round.is_over() && round.started.elapsed() >= MIN_ROUND => None,
            Some(_) => return,
            None => {
                let checkpoint = Checkpoint::read(&storage.store, &storage.replica.identity.cluster_id).await;
                for (corpus, segment) in checkpoint.damaged {
                    storage.damage.suspect(corpus, segment);
                }
                checkpoint.next
            }
        };
        self.round = Some(storage.replica.view.read(|state| Round::new(state, first)));
        self.saved_at = Instant::now();
    }
}

async fn start_repairs(storage: &Storage, proposer: &Proposer) {
    let mut damaged = Vec::new();
    for object in storage.damage.take_due(MAX_STEPS_PER_TICK) {
        if let Verified::Damaged(_) = verify(storage, object).await {
            damaged.push(object);
        }
    }
    for command in storage.replica.view.read(|state| repair::plan(state, damaged)) {
        if let Err(status) = proposer.propose(command, None).await {
            tracing::warn!(error = status.message(), "failed to start a repair; it will be retried");
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verified {
    Intact {
        bytes: u64,
    },
    Damaged(Problem),
    /// The object was not verified, because it is no longer needed or the storage failed.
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
async fn verify(storage: &Storage, object: Object) -> Verified {
    let Some(key) = storage.replica.view.read(|state| object.key(state)) else {
        storage.damage.remove(object);
        return Verified::Unknown;
    };
    let verified = confirm(&storage.store, object, &key).await.unwrap_or_else(|error| {
        tracing::debug!(key, error = error.summary(), "failed to verify an object");
        Verified::Unknown
    });
    match verified {
        Verified::Intact { .. } => storage.damage.record(object, &key, None),
        // Garbage collection may have removed an object that was replaced meanwhile.
        Verified::Damaged(_) if storage.replica.view.read(|state| object.key(state)).is_none() => {
            return Verified::Unknown;
        }
        Verified::Damaged(problem) => storage.damage.record(object, &key, Some(problem)),
        Verified::Unknown => {}
    }
    verified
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

async fn read(store: &Store, object: Object, key: &str) -> Result<Verified, Error> {
    let Some(content) = store.get_optional(key).await? else { return Ok(Verified::Damaged(Problem::Missing)) };
    let (bytes, key) = (content.len() as u64, key.to_owned());
    Ok(match tokio::task::spawn_blocking(move || is_intact(object, &key, &content)).await {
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
