//! A latency histogram with power-of-two buckets.

use super::Counter;

/// Number of buckets. Their upper bounds double from 1.024 µs to 4.3 s, and the last bucket is unbounded.
const BUCKETS: usize = 24;

#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [Counter; BUCKETS],
    nanos: Counter,
}

impl Histogram {
    /// Records `count` requests that took `nanos` each.
    #[inline]
    pub fn record(&self, nanos: u64, count: u64) {
        let bits = usize::try_from(u64::BITS - (nanos >> 10).leading_zeros()).unwrap_or(0);
        self.buckets[bits.min(BUCKETS - 1)].add(count);
        self.nanos.add(nanos.saturating_mul(count));
    }

    pub fn count(&self) -> u64 {
        self.buckets.iter().map(Counter::value).sum()
    }

    pub fn seconds(&self) -> f64 {
        self.nanos.value() as f64 / 1e9
    }

    pub fn add(&self, other: &Self) {
        for (bucket, extra) in self.buckets.iter().zip(&other.buckets) {
            bucket.add(extra.value());
        }
        self.nanos.add(other.nanos.value());
    }

    /// Returns each bucket's upper bound in seconds and its count.
    pub fn buckets(&self) -> Vec<(f64, u64)> {
        let bound = |index: usize| match index {
            last if last == BUCKETS - 1 => f64::INFINITY, // Prometheus needs a +Inf bucket to compute quantiles
            index => (1024u64 << index) as f64 / 1e9,
        };
        self.buckets.iter().enumerate().map(|(index, bucket)| (bound(index), bucket.value())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_fall_below_their_bucket_bound() {
        for (nanos, bound) in [(0, 1024e-9), (1023, 1024e-9), (1024, 2048e-9), (1_000_000, 1.048_576e-3)] {
            let histogram = Histogram::default();
            histogram.record(nanos, 3);
            let full: Vec<_> = histogram.buckets().into_iter().filter(|(_, count)| *count > 0).collect();
            assert_eq!(full, [(bound, 3)], "{nanos}");
        }
    }

    #[test]
    fn last_bucket_is_unbounded() {
        let histogram = Histogram::default();
        histogram.record(u64::MAX, 1);
        assert_eq!(histogram.buckets()[BUCKETS - 1], (f64::INFINITY, 1));
        assert_eq!(histogram.count(), 1);
    }
}
