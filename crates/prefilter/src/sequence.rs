//! Fixed-length sequences of byte sets, prepared for searching.

use std::cell::OnceCell;

use rules::Literal;

use crate::{
    ByteSet,
    rarity::Rarity,
    simd::Lanes,
    window::{self, Anchor},
};

/// Maximum number of table entries that one sequence may take in the multi-literal filter.
const MAX_ENTRIES: usize = 8;
/// Maximum estimated hits per file position for the multi-literal filter. A hit costs as much as testing about 500
/// positions with [`ByteTest`]s.
const MAX_FREQUENCY: f64 = 2e-3;

/// A pattern of fixed length, with a set of allowed values for each byte.
#[derive(Debug)]
pub struct Sequence {
    /// The positions that hold one value or both cases of a letter. All others are wildcards here.
    literal: Literal,
    /// The other positions, except those that allow any value.
    classes: Box<[Class]>,
    /// The best tests for a file with typical byte frequencies.
    typical_tests: OnceCell<Tests>,
    anchor: OnceCell<Option<Anchor>>,
}

#[derive(Debug)]
struct Class {
    members: ByteSet,
    test: ByteTest,
}

/// The tests of the most selective positions of a sequence. Some may be repeated.
pub(crate) type Tests = [ByteTest; 4];

impl Sequence {
    /// Maximum length in bytes.
    pub const MAX_LEN: usize = 128;

    /// Creates a sequence. Panics unless the length is in `1..=MAX_LEN` and every set has a member.
    pub fn new(sets: &[ByteSet]) -> Self {
        assert!((1..=Self::MAX_LEN).contains(&sets.len()));
        let mut literal = Literal { bytes: vec![0; sets.len()], mask: vec![0; sets.len()] };
        let mut classes = Vec::new();
        for ((index, set), at) in sets.iter().enumerate().zip(0..).filter(|((_, set), _)| **set != ByteSet::ALL) {
            let first = set.iter().next().expect("no set is empty");
            if set.len() == 1 {
                (literal.bytes[index], literal.mask[index]) = (first, 0xff);
            } else if *set == ByteSet::of(first).ignoring_case() {
                (literal.bytes[index], literal.mask[index]) = (first, 0xdf);
            } else {
                classes.push(Class { members: *set, test: ByteTest::covering(at, set) });
            }
        }
        Self { literal, classes: classes.into(), typical_tests: OnceCell::new(), anchor: OnceCell::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.literal.len()
    }

    /// Returns whether the sequence occurs in `file` at offset `at`.
    #[inline]
    pub fn matches_at(&self, file: &[u8], at: usize) -> bool {
        let allows = |class: &Class| class.members.contains(file[at + usize::from(class.test.at)]);
        self.literal.matches_at(file, at) && self.classes.iter().all(allows)
    }

    /// Returns the literal and its anchor, if the multi-literal filter suits this sequence.
    pub(crate) fn anchored(&self) -> Option<(&Literal, Anchor)> {
        let choose = || {
            // Without 4 known bytes in a row, most anchors need too many entries, and comparing them is slow.
            let is_plain = self.literal.longest_known_run() >= self.len().min(4);
            let anchor = is_plain.then(|| window::cheapest(&self.literal))??;
            (anchor.entries <= MAX_ENTRIES && anchor.frequency <= MAX_FREQUENCY).then_some(anchor)
        };
        self.anchor.get_or_init(choose).map(|anchor| (&self.literal, anchor))
    }

    /// Returns the most selective tests for a file with the given byte frequencies, or with typical ones.
    pub(crate) fn tests(&self, rarity: Option<&Rarity>) -> Tests {
        match rarity {
            Some(rarity) => self.choose_tests(rarity),
            None => *self.typical_tests.get_or_init(|| self.choose_tests(&Rarity::TYPICAL)),
        }
    }

    fn choose_tests(&self, rarity: &Rarity) -> Tests {
        let known = self.literal.bytes.iter().zip(&self.literal.mask).zip(0..).filter(|((_, mask), _)| **mask != 0);
        let known =
            known.map(|((&low, &mask), at)| (rarity.selectivity(low, mask), ByteTest { at, mask, low, span: 0 }));
        let classes = self.classes.iter().map(|Class { test, .. }| (test.selectivity(rarity), *test));
        // The default test accepts every byte.
        let mut best = [(0, ByteTest::default()); 4];
        for (score, test) in known.chain(classes) {
            // Equal bytes tend to occur in runs, so a repeated test is less selective.
            let is_repeated = best.iter().any(|(_, other)| ByteTest { at: test.at, ..*other } == test);
            let mut new = (1 + (score >> u32::from(is_repeated)), test);
            for old in &mut best {
                if new.0 > old.0 {
                    std::mem::swap(old, &mut new);
                }
            }
        }
        best.map(|(_, test)| test)
    }
}

/// A SIMD test of the byte at offset `at` in a sequence. It accepts a byte if `byte & mask` is in `low..=low + span`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ByteTest {
    pub(crate) at: u8,
    mask: u8,
    low: u8,
    span: u8,
}

impl ByteTest {
    /// Returns a test that accepts all members of `set`, and few other values.
    fn covering(at: u8, set: &ByteSet) -> Self {
        let with_mask = |mask: u8| {
            let masked = set.iter().map(|byte| byte & mask);
            let (low, high) = masked.fold((u8::MAX, 0), |(low, high), byte| (low.min(byte), high.max(byte)));
            Self { at, mask, low, span: high - low }
        };
        // These masks suit ranges, letters of both cases, and hex patterns such as `?A`.
        [0xff, 0xdf, 0x0f].map(with_mask).into_iter().min_by_key(Self::accepted_values).unwrap_or_default()
    }

    fn accepted_values(&self) -> u32 {
        (u32::from(self.span) + 1) << self.mask.count_zeros()
    }

    /// Scores the test on the scale of [`Rarity::selectivity`].
    fn selectivity(&self, rarity: &Rarity) -> u32 {
        let by_size = 4 * 8_u32.saturating_sub(self.accepted_values().ilog2());
        // Zeros are so common that they dominate any range that has them.
        if self.low == 0 { by_size.min(rarity.selectivity(0, 0xff)) } else { by_size }
    }

    /// Tests a vector at the start of `bytes`. Each byte of the result is zero if the input byte is accepted.
    #[inline(always)]
    pub(crate) fn differs<L: Lanes>(self, lanes: L, bytes: &[u8]) -> L::Words {
        let splat = |byte| u32::from_le_bytes([byte; 4]);
        let masked = lanes.and(lanes.load(bytes), lanes.splat(splat(self.mask)));
        let distance = lanes.subtract_bytes(masked, lanes.splat(splat(self.low)));
        lanes.xor(distance, lanes.min_bytes(distance, lanes.splat(splat(self.span))))
    }
}
