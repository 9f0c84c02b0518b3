//! The facts about a group of small archive members that share one bitmap.

use crate::facts::{bytes_at, take};

/// Number of leading bytes that a pool stores for its members.
pub(crate) const HEAD_BYTES: usize = 2;
/// Maximum number of distinct heads. It makes an encoded pool as large as the size and facts of one file.
const MAX_HEADS: usize = 24;

/// The range of sizes and the first bytes of a group of members. None of them is a PE file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Pool {
    pub(crate) min_size: u32,
    pub(crate) max_size: u32,
    /// Number of elements of `heads` that are in use.
    len: u8,
    /// The distinct first bytes of the members, padded with zeros.
    heads: [[u8; HEAD_BYTES]; MAX_HEADS],
}

impl Pool {
    pub(super) const EMPTY: Self =
        Self { min_size: u32::MAX, max_size: 0, len: 0, heads: [[0; HEAD_BYTES]; MAX_HEADS] };

    pub(crate) fn heads(&self) -> &[[u8; HEAD_BYTES]] {
        &self.heads[..usize::from(self.len)]
    }

    /// Returns whether the pool may have no room for another member.
    pub(super) fn is_full(&self) -> bool {
        usize::from(self.len) == MAX_HEADS
    }

    /// Adds a member. The pool must not be full.
    pub(super) fn add(&mut self, content: &[u8]) {
        let (size, head) = (u32::try_from(content.len()).expect("pooled members are small"), bytes_at(content, 0));
        (self.min_size, self.max_size) = (self.min_size.min(size), self.max_size.max(size));
        if !self.heads().contains(&head) {
            self.heads[usize::from(self.len)] = head;
            self.len += 1;
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.min_size.to_le_bytes());
        out.extend(self.max_size.to_le_bytes());
        out.push(self.len);
        out.extend_from_slice(self.heads().as_flattened());
    }

    /// Decodes a pool from the start of `input`, and advances `input` past it.
    pub(super) fn decode(input: &mut &[u8]) -> Option<Self> {
        let (min_size, max_size) = (u32::from_le_bytes(take(input)?), u32::from_le_bytes(take(input)?));
        let mut pool = Self { min_size, max_size, len: u8::from_le_bytes(take(input)?), ..Self::EMPTY };
        for head in pool.heads.get_mut(..usize::from(pool.len))? {
            *head = take(input)?;
        }
        (min_size <= max_size).then_some(pool)
    }
}
