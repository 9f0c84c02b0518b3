//! A seeded random number generator (splitmix64; Steele, Lea and Flood, OOPSLA 2014).

use std::time::Duration;

#[derive(Clone, Debug)]
pub(super) struct Rng(u64);

impl Rng {
    pub(super) fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(super) fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.next_u64() % bound
    }

    pub(super) fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    pub(super) fn duration_ms(&mut self, min: u64, max: u64) -> Duration {
        Duration::from_micros(min * 1_000 + self.below((max - min) * 1_000 + 1))
    }

    /// Forks an independent generator, so that one component's draws do not affect another's.
    pub(super) fn fork(&mut self) -> Self {
        Self(self.next_u64())
    }
}
