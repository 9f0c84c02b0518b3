//! Sets of byte values.

use std::ops::{BitAnd, BitOr, Not};

/// A set of byte values, such as a character class of a regular expression.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ByteSet([u64; 4]);

impl ByteSet {
    pub const EMPTY: Self = Self([0; 4]);
    pub const ALL: Self = Self([u64::MAX; 4]);

    /// Returns the set that contains only `byte`.
    pub fn of(byte: u8) -> Self {
        let mut words = [0; 4];
        words[usize::from(byte >> 6)] = 1 << (byte & 63);
        Self(words)
    }

    /// Reads a bitmap in which bit `b % 8` of byte `b / 8` stands for the value `b`.
    pub fn from_bitmap(bitmap: &[u8; 32]) -> Self {
        let (words, _) = bitmap.as_chunks();
        Self(std::array::from_fn(|word| u64::from_le_bytes(words[word])))
    }

    /// Returns the values that `is_member` accepts.
    pub fn matching(is_member: impl Fn(u8) -> bool) -> Self {
        (0..=u8::MAX).filter(|byte| is_member(*byte)).collect()
    }

    /// Returns the set with both cases of each of its ASCII letters.
    #[must_use]
    pub fn ignoring_case(mut self) -> Self {
        // The second word holds the upper-case letters from bit 1, and the lower-case letters from bit 33.
        let letters = (self.0[1] | self.0[1] >> 32) & 0x07ff_fffe;
        self.0[1] |= letters | letters << 32;
        self
    }

    #[inline]
    pub fn contains(&self, byte: u8) -> bool {
        self.0[usize::from(byte >> 6)] >> (byte & 63) & 1 == 1
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::EMPTY
    }

    pub(crate) fn len(&self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }

    /// Returns the members in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = u8> {
        self.0.into_iter().zip([0, 64, 128, 192]).flat_map(|(word, first): (u64, u8)| {
            let rests = std::iter::successors(Some(word), |rest| Some(rest & rest.wrapping_sub(1)));
            rests.take_while(|rest| *rest != 0).map(move |rest| first + rest.trailing_zeros().to_le_bytes()[0])
        })
    }
}

impl FromIterator<u8> for ByteSet {
    fn from_iter<I: IntoIterator<Item = u8>>(bytes: I) -> Self {
        bytes.into_iter().fold(Self::EMPTY, |set, byte| set | Self::of(byte))
    }
}

impl BitOr for ByteSet {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(std::array::from_fn(|word| self.0[word] | other.0[word]))
    }
}

impl BitAnd for ByteSet {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(std::array::from_fn(|word| self.0[word] & other.0[word]))
    }
}

impl Not for ByteSet {
    type Output = Self;

    fn not(self) -> Self {
        Self(self.0.map(|word| !word))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignoring_case_adds_only_the_other_case_of_letters() {
        for byte in 0..=u8::MAX {
            let members: Vec<_> = ByteSet::of(byte).ignoring_case().iter().collect();
            let expected: Vec<_> = (0..=u8::MAX).filter(|other| other.eq_ignore_ascii_case(&byte)).collect();
            assert_eq!(members, expected);
        }
    }
}
