//! Computes the state digests used to compare members.
//!
//! The cost grows with the state, and every `Status` call can request a digest. The computation is therefore limited to
//! 10% of a core. No call waits for the digest of a large state. Later calls report it with its log index.

use std::{
    collections::VecDeque,
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use scheduling::State;
use tokio::{
    sync::OwnedMutexGuard,
    task::spawn_blocking,
    time::{Instant, timeout},
};
use types::{Digest, Lock as _};

use crate::raft::codec;

/// A digest computation triggers the rate limit only if it takes longer than this.
const UNTHROTTLED_DURATION: Duration = Duration::from_millis(50);
/// Ratio of the pause after a slow digest computation to the time that it took. A ratio of 9 limits digests to 10% of a
/// core.
const COOLDOWN_FACTOR: u32 = 9;
/// Maximum time that a call waits for the digest of a small state. A client waits 2 s for a status.
const MAX_WAIT: Duration = Duration::from_millis(500);
/// Number of segments above which a state is large. They encode to about 1 MB.
const LARGE_SEGMENTS: u64 = if cfg!(test) { 10 } else { 10_000 };
const MAX_RECENT: usize = 8;

type Compute = Box<dyn FnOnce() -> io::Result<Digest> + Send>;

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
    /// The digest of a small `state` is among them, unless the call is rate-limited or the computation is slow.
    pub(crate) async fn recent(&self, index: u64, state: State) -> Vec<(u64, Digest)> {
        let segments: u64 = state.corpora().map(|(_, corpus)| u64::from(corpus.segment_count())).sum();
        let compute: Compute = Box::new(move || Digest::of_stream(|out| codec::encode_to(out, &state)));
        if segments > LARGE_SEGMENTS {
            self.start_in_background(index, compute);
            return self.history.locked().recent.iter().copied().collect();
        }
        self.recent_with(index, compute).await
    }

    fn start_in_background(&self, index: u64, compute: Compute) {
        if let Ok(computing) = Arc::clone(&self.computing).try_lock_owned()
            && let Some(job) = self.job(index, compute, computing)
            && let Err(error) = service::process::spawn_low_priority("state-digest", job)
        {
            tracing::warn!(%error, "failed to start computing the state's digest");
        }
    }

    async fn recent_with(&self, index: u64, compute: Compute) -> Vec<(u64, Digest)> {
        let update = async {
            let computing = Arc::clone(&self.computing).lock_owned().await;
            if let Some(job) = self.job(index, compute, computing) {
                drop(spawn_blocking(job).await);
            }
        };
        let is_slow = self.history.locked().last_duration > MAX_WAIT;
        _ = timeout(if is_slow { Duration::ZERO } else { MAX_WAIT }, update).await;
        self.history.locked().recent.iter().copied().collect()
    }

    /// Returns the job that computes and records a digest, or `None` if none is due.
    fn job(&self, index: u64, compute: Compute, computing: OwnedMutexGuard<()>) -> Option<Box<dyn FnOnce() + Send>> {
        if !self.history.locked().is_due(index) {
            return None;
        }
        let history = Arc::clone(&self.history);
        Some(Box::new(move || {
            let started = Instant::now();
            match compute() {
                Ok(digest) => history.locked().record(index, digest, started.elapsed()),
                Err(error) => tracing::warn!(%error, "failed to compute the state's digest"),
            }
            drop(computing);
        }))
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

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures::FutureExt as _;

    use super::*;
    use crate::testing::fixtures::state_with;

    async fn finished(digests: &StateDigests) -> Vec<(u64, Digest)> {
        drop(digests.computing.lock().await);
        digests.history.locked().recent.iter().copied().collect()
    }

    #[tokio::test]
    async fn streamed_digest_equals_digest_of_encoded_state() {
        let (digests, state) = (StateDigests::default(), state_with(&[("blue", 3)]));
        let expected = Digest::of(&codec::encode(&state).unwrap());
        digests.recent(7, state).await;
        assert_eq!(finished(&digests).await, [(7, expected)]);
    }

    #[tokio::test]
    async fn call_does_not_wait_for_the_digest_of_a_large_state() {
        let (digests, state) = (StateDigests::default(), state_with(&[("blue", 11)]));
        let expected = Digest::of(&codec::encode(&state).unwrap());
        let running = digests.computing.lock().await;
        assert_eq!(digests.recent(6, state.clone()).now_or_never(), Some(Vec::new()));
        drop(running);
        assert!(digests.recent(7, state).now_or_never().is_some());
        assert_eq!(finished(&digests).await, [(7, expected)]);
    }

    #[tokio::test]
    async fn cooldown_returns_only_the_cached_digest() {
        let (digests, first) = (StateDigests::default(), Digest::of(b"first"));
        digests.history.locked().record(7, first, Duration::from_secs(400));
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
