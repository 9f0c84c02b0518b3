//! Splits a dataset's lookups between its current source and a candidate replacement. Also selects the lookups that are
//! sent to both sources for comparison.

use std::hash::{BuildHasher as _, RandomState};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Side;

/// Hash seed for choosing which keys are served from the candidate source.
///
/// The seed must never change. Otherwise, old and new releases would send the same key to different sources during a
/// rolling update.
const LIVE_SEED: u64 = u64::from_be_bytes(*b"darkread");

/// The percentages that control a dataset's dark reads, which try out a candidate source alongside the current source.
/// Each value is between 0 and 100.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Percentages {
    /// Percentage of looked-up keys that are read from both the current and the candidate source, to compare the
    /// answers.
    pub compare: f64,
    /// Percentage of keys that are served from the candidate source. The rest are served from the current source.
    pub live: f64,
}

impl Percentages {
    /// Returns `true` if `key` is served from the candidate source, or `false` if it is served from the current source.
    ///
    /// The choice is based on a hash of the key, so all workers and retries agree. Raising the percentage never moves a
    /// key back to the current source. The hash is independent of the Redis hash slot, so the chosen keys are spread
    /// over all shards.
    pub fn is_live(&self, key: &[u8]) -> bool {
        is_selected(self.live, || xxh3_64_with_seed(key, LIVE_SEED))
    }

    /// Returns whether the source `side` serves any keys.
    pub fn is_answering(&self, side: Side) -> bool {
        match side {
            Side::Current => self.live < 100.0,
            Side::Candidate => self.live > 0.0,
        }
    }

    /// Decides whether to look up a key in both sources and compare the answers. The choice is random, so repeated
    /// lookups eventually cover all keys.
    pub fn should_compare(&self) -> bool {
        is_selected(self.compare, || RandomState::new().hash_one(()))
    }
}

/// Returns `true` with a probability of `percent`%, provided that `number` returns a uniformly distributed value. The
/// lowest values are the ones selected.
fn is_selected(percent: f64, number: impl FnOnce() -> u64) -> bool {
    percent >= 100.0 || (percent > 0.0 && (number() as f64) < percent / 100.0 * u64::MAX as f64)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn live_keys(live: f64, keys: u32) -> BTreeSet<u32> {
        let percentages = Percentages { live, compare: 0.0 };
        (0..keys).filter(|key| percentages.is_live(key.to_string().as_bytes())).collect()
    }

    #[test]
    fn raising_live_only_adds_keys() {
        let mut previous = BTreeSet::new();
        for (live, expected) in [(0.0, 0..=0), (0.5, 70..=130), (10.0, 1_850..=2_150), (100.0, 20_000..=20_000)] {
            let keys = live_keys(live, 20_000);
            assert!(expected.contains(&keys.len()), "{} keys at {live}%", keys.len());
            assert!(keys.is_superset(&previous));
            previous = keys;
        }
    }

    #[test]
    fn live_keys_are_the_same_in_every_release() {
        assert_eq!(Vec::from_iter(live_keys(25.0, 30)), [3, 7, 13, 28]);
    }

    #[test]
    fn compares_the_given_share() {
        let compared = |compare| (0..20_000).filter(|_| Percentages { compare, live: 0.0 }.should_compare()).count();
        assert_eq!((compared(0.0), compared(100.0)), (0, 20_000));
        // The bounds are 11 standard deviations from the mean.
        assert!((1_500..2_500).contains(&compared(10.0)));
    }
}
