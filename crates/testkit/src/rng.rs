//! A seeded random number generator.

use std::time::Duration;

/// The state increment: 2^64 divided by the golden ratio.
const GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

/// A SplitMix64 generator (Steele, Lea and Flood, "Fast splittable pseudorandom number generators", OOPSLA 2014).
///
/// A seed gives the same sequence on every platform. Recorded seeds and generated benchmark data depend on it, so the
/// sequence must not change. Each method consumes exactly one number, unless it says otherwise.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Creates a generator whose initial state is `seed`.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Creates a generator with seed 0 and skips its first `steps` numbers. Runs in O(1).
    pub fn at_step(steps: u64) -> Self {
        Self(steps.wrapping_mul(GAMMA))
    }

    /// Returns the next number.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(GAMMA);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// Returns a number in `0..bound`. Panics if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next_u64() % bound
    }

    /// Like [`Self::below`], for `u32`.
    pub fn below_u32(&mut self, bound: u32) -> u32 {
        u32::try_from(self.below(bound.into())).expect("the result is below a u32")
    }

    /// Like [`Self::below`], for `usize`.
    pub fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.below(len as u64)).expect("the result is below a usize")
    }

    /// Returns a random byte.
    pub fn byte(&mut self) -> u8 {
        self.next_u64().to_le_bytes()[0]
    }

    /// Returns `true` with probability `1 / n`.
    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// Returns `true` with probability `percent / 100`.
    pub fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Returns a clone of a random element. Panics if `items` is empty.
    pub fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.index(items.len())].clone()
    }

    /// Like [`Self::pick`], but returns `None` without consuming a number if `items` is empty.
    pub fn try_pick<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        (!items.is_empty()).then(|| self.pick(items))
    }

    /// Returns a duration between `min` and `max` milliseconds inclusive, with a resolution of 1 µs.
    pub fn millis(&mut self, min: u64, max: u64) -> Duration {
        Duration::from_micros(min * 1_000 + self.below((max - min) * 1_000 + 1))
    }

    /// Returns an independent generator, so that one component's draws do not affect another's.
    pub fn fork(&mut self) -> Self {
        Self(self.next_u64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequence_is_stable() {
        let mut rng = Rng::new(0);
        let numbers = [rng.next_u64(), rng.next_u64(), rng.next_u64()];
        assert_eq!(numbers, [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4, 0x06c4_5d18_8009_454f]);
    }

    #[test]
    fn at_step_skips_ahead() {
        assert_eq!(Rng::at_step(2).next_u64(), 0x06c4_5d18_8009_454f);
    }

    #[test]
    fn integer_types_draw_the_same_numbers() {
        let expected = Rng::new(7).below(1000);
        assert_eq!(u64::from(Rng::new(7).below_u32(1000)), expected);
        assert_eq!(Rng::new(7).index(1000) as u64, expected);
    }

    #[test]
    fn picking_from_an_empty_slice_consumes_nothing() {
        let mut rng = Rng::new(7);
        assert_eq!(rng.try_pick::<u8>(&[]), None);
        assert_eq!(rng.next_u64(), Rng::new(7).next_u64());
    }
}
