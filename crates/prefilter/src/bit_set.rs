//! A bitset that is cheap to clear.

/// A bitset that records its members, so clearing costs O(members), not O(capacity).
#[derive(Debug)]
pub(crate) struct BitSet {
    bits: Vec<u64>,
    /// Members in insertion order.
    members: Vec<u32>,
}

impl BitSet {
    pub(crate) fn new(max: usize) -> Self {
        Self { bits: vec![0; max / 64 + 1], members: Vec::new() }
    }

    #[inline]
    pub(crate) fn contains(&self, number: u32) -> bool {
        self.bits[number as usize / 64] >> (number % 64) & 1 != 0
    }

    /// Inserts `number`. Returns `false` if it was already present.
    pub(crate) fn insert(&mut self, number: u32) -> bool {
        let is_new = !self.contains(number);
        if is_new {
            self.bits[number as usize / 64] |= 1 << (number % 64);
            self.members.push(number);
        }
        is_new
    }

    pub(crate) fn clear(&mut self) {
        for number in self.members.drain(..) {
            self.bits[number as usize / 64] = 0;
        }
    }

    pub(crate) fn members(&self) -> &[u32] {
        &self.members
    }
}
