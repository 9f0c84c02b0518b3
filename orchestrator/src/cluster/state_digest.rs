//! Computes the state digest used to compare members. The cost grows with the state, and every `Status` call can
//! request a digest, so the computation is rate-limited to 10% of a core.

use std::{
    io,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use scheduling::State;
use tokio::time::Instant;
use types::Digest;

use crate::raft::codec;

/// A digest computation triggers the rate limit only if it takes longer than this.
const UNTHROTTLED_DURATION: Duration = Duration::from_millis(50);
/// Ratio of the pause after a slow digest computation to the time that it took. A ratio of 9 limits digests to 10% of a
/// core.
const COOLDOWN_FACTOR: u32 = 9;

#[derive(Debug, Default)]
pub(crate) struct StateDigests(Mutex<Option<LastDigest>>);

#[derive(Debug)]
struct LastDigest {
    index: u64,
    digest: Digest,
    not_before: Instant,
}

impl StateDigests {
    /// Returns the digest of `state`, or `None` if the call is rate-limited. `index` is the last log index applied to
    /// `state`. Blocks the thread.
    pub(crate) fn compute(&self, index: u64, state: &State) -> io::Result<Option<Digest>> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let started = Instant::now();
        match &*last {
            Some(last) if last.index == index => return Ok(Some(last.digest)),
            Some(last) if started < last.not_before => return Ok(None),
            Some(_) | None => {}
        }
        let digest = Digest::of_stream(|out| codec::encode_to(out, state))?;
        let elapsed = started.elapsed();
        let cooldown = if elapsed > UNTHROTTLED_DURATION { elapsed * COOLDOWN_FACTOR } else { Duration::ZERO };
        *last = Some(LastDigest { index, digest, not_before: Instant::now() + cooldown });
        Ok(Some(digest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::state_with;

    #[test]
    fn streamed_digest_equals_digest_of_encoded_state() {
        let state = state_with(&[("blue", 3)]);
        let expected = Digest::of(&codec::encode(&state).unwrap());
        assert_eq!(StateDigests::default().compute(7, &state).unwrap(), Some(expected));
    }

    #[test]
    fn cooldown_returns_only_the_cached_digest() {
        let (digests, state) = (StateDigests::default(), state_with(&[("blue", 3)]));
        let first = digests.compute(7, &state).unwrap();
        if let Some(last) = &mut *digests.0.lock().unwrap() {
            last.not_before = Instant::now() + Duration::from_secs(3600);
        }
        assert_eq!(digests.compute(7, &state).unwrap(), first);
        assert_eq!(digests.compute(8, &state).unwrap(), None);
    }
}
