//! Adapts the number of keys per comparison batch, to limit memory use. The size of a reply is unknown until it
//! arrives, so it is estimated from recent values.

use crate::{Lookup, Options, Reason};

/// The target size of a reply, in bytes.
const TARGET_BYTES: usize = 4 << 20;
/// Memory budget for the reply to one batch. The number of keys is capped so that the reply fits even if every value
/// has the maximum size. [`LOWEST_MAX_KEYS`] and `Options::batch` take precedence over that cap.
const WORST_CASE_BYTES: usize = 32 << 20;
/// A batch may grow to this many keys regardless of `WORST_CASE_BYTES`, unless `Options::batch` is smaller. Otherwise
/// round trips would be the bottleneck when the actual values are small.
const LOWEST_MAX_KEYS: usize = 32;
const INITIAL_KEYS: usize = 4;

#[derive(Clone, Copy, Debug)]
pub(super) struct BatchSize {
    keys: usize,
    max_keys: usize,
}

impl BatchSize {
    pub(super) fn new(options: Options) -> Self {
        let max_keys = (WORST_CASE_BYTES / options.max_value.max(1)).max(LOWEST_MAX_KEYS).min(options.batch.max(1));
        Self { keys: INITIAL_KEYS.min(max_keys), max_keys }
    }

    /// Returns the number of keys for the next batch, at least 1.
    pub(super) fn keys(self) -> usize {
        self.keys
    }

    /// Adjusts the batch size based on the results of the last batch. The size at most doubles per call.
    pub(super) fn update(&mut self, results: &[Lookup]) {
        let bytes = |result: &Lookup| match result {
            Lookup::Found { value, .. } => value.len(),
            Lookup::Unavailable(Reason::TooLarge { bytes, .. }) => *bytes,
            // The reply may have been too large to arrive in time.
            Lookup::Unavailable(Reason::TimedOut { .. }) => TARGET_BYTES / INITIAL_KEYS,
            Lookup::Missing { .. } | Lookup::Unavailable(_) => 0,
        };
        let largest = results.iter().map(bytes).fold(1, usize::max);
        self.keys = (TARGET_BYTES / largest).clamp(1, self.max_keys.min(2 * self.keys));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grows_with_small_values_and_shrinks_with_large_ones() {
        let found = |bytes| Lookup::Found { value: vec![0; bytes], version: None };
        for (max_value, max_keys) in [(64 << 10, 512), (512 << 20, 32)] {
            let mut size = BatchSize::new(Options { max_value, ..Options::default() });
            for doublings in 0..10 {
                assert_eq!(size.keys(), (4 << doublings).min(max_keys));
                size.update(&[found(100)]);
            }
            size.update(&[found(100), found(1 << 20)]);
            assert_eq!(size.keys(), 4);
            size.update(&[Lookup::Unavailable(Reason::TooLarge { bytes: 1 << 30, version: None })]);
            assert_eq!(size.keys(), 1);
        }
    }
}
