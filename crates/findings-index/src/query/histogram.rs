//! A histogram of timestamps. The buckets widen as the time range grows.

use std::{ops::RangeInclusive, time::Duration};

use types::Timestamp;

const MAX_BUCKETS: u64 = 60;
/// Bucket widths in seconds, from 1 s to 1 week. Each is a multiple of the previous one. Beyond 1 week, the width keeps
/// doubling.
const WIDTHS: [u64; 12] = [1, 5, 15, 60, 300, 900, 1800, 3600, 10_800, 21_600, 86_400, 604_800];

/// A histogram of timestamps, with at most 60 consecutive buckets of equal width.
#[derive(Debug)]
pub struct Histogram {
    width_ms: u64,
    /// The earliest and the latest time.
    range: Option<RangeInclusive<u64>>,
    /// A ring buffer of counts, indexed by the bucket number modulo the array's length.
    counts: [u64; 64],
    undated: u64,
}

impl Default for Histogram {
    fn default() -> Self {
        Self { width_ms: WIDTHS[0] * 1000, range: None, counts: [0; 64], undated: 0 }
    }
}

impl Histogram {
    pub fn width(&self) -> Duration {
        Duration::from_millis(self.width_ms)
    }

    /// Returns the start and the count of each bucket, oldest first.
    pub fn buckets(&self) -> impl Iterator<Item = (Timestamp, u64)> {
        let numbers = self.range.iter().flat_map(|range| range.start() / self.width_ms..=range.end() / self.width_ms);
        numbers.map(|number| (Timestamp(number * self.width_ms), self.counts[slot(number)]))
    }

    /// Returns the number of findings without a time.
    pub fn undated(&self) -> u64 {
        self.undated
    }

    /// Adds a time in milliseconds to the histogram. A time of 0 is counted as undated.
    #[inline]
    pub(super) fn add(&mut self, time: u64) {
        if time == 0 {
            self.undated += 1;
            return;
        }
        if !self.range.as_ref().is_some_and(|range| range.contains(&time)) {
            self.extend_to(time);
        }
        self.counts[slot(time / self.width_ms)] += 1;
    }

    fn extend_to(&mut self, time: u64) {
        let (first, last) = self.range.as_ref().map_or((time, time), |it| (time.min(*it.start()), time.max(*it.end())));
        while last / self.width_ms - first / self.width_ms >= MAX_BUCKETS {
            let wider = WIDTHS.iter().map(|seconds| seconds * 1000).find(|width| *width > self.width_ms);
            let wider = wider.unwrap_or(self.width_ms * 2);
            let mut counts = [0; 64];
            self.buckets().for_each(|(start, count)| counts[slot(start.0 / wider)] += count);
            (self.width_ms, self.counts) = (wider, counts);
        }
        self.range = Some(first..=last);
    }
}

#[inline]
fn slot(bucket: u64) -> usize {
    (bucket % 64) as usize
}
