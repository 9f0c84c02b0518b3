//! Computes the state digests used to compare members.
//!
//! The cost grows with the state, and every `Status` call can request a digest. The computation is therefore limited to
//! 10% of a core, and continues in the background if it is slow. Later calls report its result with its log index.

use std::{
    collections::VecDeque,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use scheduling::State;
use tokio::{
    task::spawn_blocking,
    time::{Instant, timeout},
};
use types::Digest;

use crate::raft::codec;

/// A digest computation triggers the rate limit only if it takes longer than this.
const UNTHROTTLED_DURATION: Duration = Duration::from_millis(50);
/// Ratio of the pause after a slow digest computation to the time that it took. A ratio of 9 limits digests to 10% of a
/// core.
const COOLDOWN_FACTOR: u32 = 9;
/// Maximum time that a call waits for a digest. A router waits 1.5 s for a status.
const MAX_WAIT: Duration = Duration::from_secs(1);
const MAX_RECENT: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct StateDigests {
    /// Allows one computation at a time.
    computing: Arc<tokio::sync::Mutex<()>>,
    history: Arc<Mutex<History>>,
}

#[derive(Debug, Default)]
struct History {
    /// The latest digests with their log indexes, oldest first.
    recent: VecDeque<(u64, Digest)>,
    last_duration: Duration,
    not_before: Option<Instant>,
}

impl StateDigests {
    /// Returns the latest digests with their log indexes. `index` is the last log index applied to `state`.
    ///
    /// The digest of `state` is among them, unless the call is rate-limited or the computation is slow.
    pub(crate) async fn recent(&self, index: u64, state: State) -> Vec<(u64, Digest)> {
        self.recent_with(index, Box::new(move || Digest::of_stream(|out| codec::encode_to(out, &state)))).await
    }

    async fn recent_with(
        &self,
        index: u64,
        compute: Box<dyn FnOnce() -> io::Result<Digest> + Send>,
    ) -> Vec<(u64, Digest)> {
        let update = async {
            let computing = Arc::clone(&self.computing).lock_owned().await;
            if !lock(&self.history).is_due(index) {
                return;
            }
            let history = Arc::clone(&self.history);
            let task = spawn_blocking(move || {
                let started = Instant::now();
                match compute() {
                    Ok(digest) => lock(&history).record(index, digest, started.elapsed()),
                    Err(error) => tracing::warn!(%error, "failed to compute the state's digest"),
                }
                drop(computing);
            });
            drop(task.await);
        };
        let is_slow = lock(&self.history).last_duration > MAX_WAIT;
        _ = timeout(if is_slow { Duration::ZERO } else { MAX_WAIT }, update).await;
        lock(&self.history).recent.iter().copied().collect()
    }
}

impl History {
    fn is_due(&self, index: u64) -> bool {
        self.recent.iter().all(|(known, _)| *known != index) && self.not_before.is_none_or(|at| Instant::now() >= at)
    }

    fn record(&mut self, index: u64, digest: Digest, duration: Duration) {
        if self.recent.len() == MAX_RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back((index, digest));
        self.last_duration = duration;
        self.not_before = (duration > UNTHROTTLED_DURATION).then(|| Instant::now() + duration * COOLDOWN_FACTOR);
    }
}

fn lock(history: &Mutex<History>) -> MutexGuard<'_, History> {
    history.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::testing::fixtures::state_with;

    async fn finished(digests: &StateDigests) -> Vec<(u64, Digest)> {
        drop(digests.computing.lock().await);
        lock(&digests.history).recent.iter().copied().collect()
    }

    #[tokio::test]
    async fn streamed_digest_equals_digest_of_encoded_state() {
        let (digests, state) = (StateDigests::default(), state_with(&[("blue", 3)]));
        let expected = Digest::of(&codec::encode(&state).unwrap());
        digests.recent(7, state).await;
        assert_eq!(finished(&digests).await, [(7, expected)]);
    }

    #[tokio::test]
    async fn cooldown_returns_only_the_cached_digest() {
        let (digests, first) = (StateDigests::default(), Digest::of(b"first"));
        lock(&digests.history).record(7, first, Duration::from_secs(400));
        assert_eq!(digests.recent(8, State::default()).await, [(7, first)]);
        assert_eq!(finished(&digests).await, [(7, first)]);
    }

    #[tokio::test]
    async fn slow_digest_is_reported_by_a_later_call() {
        let (digests, slow, (finish, wait)) = (StateDigests::default(), Digest::of(b"slow"), mpsc::channel());
        let compute = move || wait.recv().map(|()| slow).map_err(io::Error::other);
        assert_eq!(digests.recent_with(7, Box::new(compute)).await, []);
        finish.send(()).unwrap();
        finished(&digests).await;
        assert_eq!(digests.recent(8, State::default()).await[0], (7, slow));
    }
}
