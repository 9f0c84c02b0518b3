//! The order and speed of one round of the scrub, and the checkpoint from which a new leader resumes it.

use std::collections::VecDeque;

use scheduling::State;
use serde::{Deserialize, Serialize};
use store::{Error, Store, keys};
use tokio::time::Instant;
use types::{CorpusId, SegmentOrdinal};

use crate::storage::object::Object;

/// Default rate for a small storage, in objects per second.
const MIN_RATE: u64 = 5;
/// Time in which a round should finish at the default rate, in seconds.
const TARGET_ROUND_SECS: u64 = 7 * 24 * 3600;
/// Maximum number of objects that a round reads at a time.
const CONCURRENT_READS: usize = 16;

type Segment = (CorpusId, SegmentOrdinal);

/// The stored progress of a round. Any content is safe, because it affects only the order of verification.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// The first segment that is not verified yet. `None` starts a new round.
    pub(super) next: Option<Segment>,
    /// Segments with damage that is not repaired yet.
    pub(super) damaged: Vec<Segment>,
}

impl Checkpoint {
    /// Reads a cluster's checkpoint. Returns the start of a round if it is missing or corrupt.
    pub(super) async fn read(store: &Store, cluster: &str) -> Result<Self, Error> {
        let json = store.get_optional(&keys::scrub_checkpoint(cluster)).await?;
        Ok(json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default())
    }

    pub(super) async fn write(&self, store: &Store, cluster: &str) -> Result<(), Error> {
        let json = serde_json::to_vec(self).expect("numbers can be encoded in memory");
        store.put(&keys::scrub_checkpoint(cluster), json.into()).await
    }
}

/// One verification pass over the stored objects of all rulesets and segments. Skips tenants that are frozen or
/// suspended.
pub(super) struct Round {
    pub(super) started: Instant,
    /// The time of the last checkpoint, or of the start.
    pub(super) saved_at: Instant,
    queue: VecDeque<Object>,
    /// The next segment to queue for verification. `None` once all segments are queued.
    next: Option<Segment>,
}

impl Round {
    /// Starts a round with the rulesets, followed by the segments from `first` on.
    pub(super) fn new(state: &State, first: Option<Segment>) -> Self {
        let next = first.or(Some((CorpusId(0), SegmentOrdinal(0))));
        let is_served = |id| state.ruleset(id).is_some_and(|ruleset| state.check_write(&ruleset.key.tenant).is_ok());
        let rulesets = Object::rulesets(state).into_iter().filter(|object| object.ruleset().is_some_and(is_served));
        Self { started: Instant::now(), saved_at: Instant::now(), queue: rulesets.collect(), next }
    }

    pub(super) fn is_over(&self) -> bool {
        self.queue.is_empty() && self.next.is_none()
    }

    /// Returns the first segment that has an object left.
    pub(super) fn position(&self) -> Option<Segment> {
        self.queue.back().and_then(|object| object.segment()).or(self.next)
    }

    /// Returns how many of the next objects may be read at once. Checking one ruleset can take hundreds of megabytes.
    pub(super) fn concurrent_reads(&self) -> usize {
        if matches!(self.queue.front(), Some(Object::Ruleset(..))) { 1 } else { CONCURRENT_READS }
    }

    /// Removes the next objects, at most `limit`.
    pub(super) fn take(&mut self, state: &State, limit: usize) -> Vec<Object> {
        let mut objects = Vec::new();
        // Many segments in a row can lack objects, so count the steps instead.
        for _ in 0..limit {
            if self.queue.is_empty() {
                self.queue_next_segment(state);
            }
            objects.extend(self.queue.pop_front());
        }
        objects
    }

    fn queue_next_segment(&mut self, state: &State) {
        let Some((first, from)) = self.next.take() else { return };
        for (id, corpus) in state.corpora().filter(|(id, _)| *id >= first && state.is_corpus_writable(*id)) {
            let from = if id == first { from } else { SegmentOrdinal(0) };
            if let Some((segment, _)) = corpus.segments_from(from).next() {
                self.queue.extend(Object::of_segment(state, id, segment));
                self.next = Some((id, SegmentOrdinal(segment.0 + 1)));
                return;
            }
        }
    }
}

/// Returns the number of objects per second at which a round takes at most about a week.
pub(super) fn default_rate(state: &State) -> u64 {
    let mut objects = 0;
    for (id, corpus) in state.corpora() {
        let segments = u64::from(corpus.segment_count());
        objects += 3 * segments; // manifests, hashes and identities
        for (_, coverage) in state.coverage_of(id) {
            objects += coverage.hunts().map(|(_, hunt)| hunt.findings).max().unwrap_or(0).min(segments);
        }
    }
    rate_for(objects)
}

fn rate_for(objects: u64) -> u64 {
    objects.div_ceil(TARGET_ROUND_SECS).max(MIN_RATE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::{scan_segment, state_with};

    fn segments(objects: Vec<Object>) -> Vec<Option<(u32, u32)>> {
        objects.iter().map(|it| it.segment().map(|(id, segment)| (id.0, segment.0))).collect()
    }

    #[test]
    fn a_round_visits_every_ruleset_and_segment_once() {
        let state = state_with(&[("red", 2), ("empty", 0), ("blue", 1)]);
        let mut round = Round::new(&state, None);
        assert_eq!(segments(round.take(&state, 100)), [None, None, None, Some((1, 0)), Some((1, 1)), Some((3, 0))]);
        assert!(round.is_over());
    }

    #[test]
    fn rulesets_are_read_one_at_a_time() {
        let state = state_with(&[("red", 2), ("blue", 1)]);
        let mut round = Round::new(&state, None);
        assert_eq!([(); 3].map(|()| round.take(&state, round.concurrent_reads()).len()), [1, 1, 3]);
    }

    #[tokio::test]
    async fn a_new_leader_resumes_at_the_unfinished_segment() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        let mut state = state_with(&[("red", 3)]);
        scan_segment(&mut state, 100, SegmentOrdinal(1), None);
        let mut round = Round::new(&state, Checkpoint::read(&store, "a").await.unwrap().next);
        assert_eq!(segments(round.take(&state, 3)), [None, Some((1, 0)), Some((1, 1))]);
        let written = Checkpoint { next: round.position(), damaged: vec![(CorpusId(1), SegmentOrdinal(0))] };
        written.write(&store, "a").await.unwrap();

        let read = Checkpoint::read(&store, "a").await.unwrap();
        assert_eq!(read, written);
        let rest = segments(Round::new(&state, read.next).take(&state, 100));
        assert_eq!(rest, [None, Some((1, 1)), Some((1, 1)), Some((1, 1)), Some((1, 2))]);

        store.put(&keys::scrub_checkpoint("a"), "{".into()).await.unwrap();
        assert_eq!(Checkpoint::read(&store, "a").await.unwrap(), Checkpoint::default());
    }

    #[test]
    fn default_rate_grows_with_a_large_storage() {
        assert_eq!([0, 3_000_000, 15_000_000].map(rate_for), [5, 5, 25]);
    }
}
