//! Finds every occurrence of a set of [`Sequence`]s in a file.
//!
//! The set changes from file to file, so there is little time to prepare a search. If enough sequences contain a
//! literal, they share a multi-literal filter. Each of the others gets its own SIMD pass over a block that is already
//! in the CPU cache.

use std::ops::ControlFlow;

use crate::{
    Sequence,
    filter::{Filter, Scratch},
    find::PREFETCH_BYTES,
    rarity::Rarity,
    sequence::Tests,
    simd::{BATCH, CACHE_LINE_BYTES, InstructionSet, Lanes, SimdTask},
};

/// Distance between the starts of consecutive blocks. Blocks overlap so that no occurrence is split.
const BLOCK_STEP: usize = (32 << 10) - Sequence::MAX_LEN;

/// Costs of the multi-literal filter, in bytes that a pass for one sequence covers in the same time.
const FILTER_COST: usize = 64 << 10;
const FILTER_COST_PER_SEQUENCE: usize = 8 << 10;
const FILTER_COST_PER_BYTE: usize = 8;

/// Receives the results of [`Locator::find_all`]. Either method can end the search.
pub trait Observer {
    /// Reports that the sequence with the given index occurs at offset `start`.
    fn found(&mut self, sequence: usize, start: usize) -> ControlFlow<()>;
    /// Called before each block of about 32 KiB.
    fn next_block(&mut self) -> ControlFlow<()>;
}

/// Reusable state for locating sequences in one file at a time.
#[derive(Debug)]
pub struct Locator {
    simd: InstructionSet,
    scratch: Box<Scratch>,
}

impl Default for Locator {
    fn default() -> Self {
        Self { simd: InstructionSet::widest(), scratch: Scratch::new() }
    }
}

impl Locator {
    /// Reports all occurrences of `sequences`, including overlapping ones, in no particular order. An occurrence may be
    /// reported more than once.
    pub fn find_all(&mut self, sequences: &[&Sequence], file: &[u8], observer: &mut impl Observer) -> ControlFlow<()> {
        let filter = shared_filter(sequences, file.len());
        let rarity = Rarity::sample(file);
        let separate = sequences.iter().enumerate().filter(|(_, it)| filter.is_none() || it.anchored().is_none());
        let separate: Vec<_> = separate.map(|(index, sequence)| (index, sequence.tests(rarity.as_ref()))).collect();
        if filter.is_none() && separate.is_empty() {
            return ControlFlow::Continue(());
        }
        for offset in (0..file.len()).step_by(BLOCK_STEP) {
            observer.next_block()?;
            let block = &file[offset..file.len().min(offset + BLOCK_STEP + Sequence::MAX_LEN)];
            let mut flow = ControlFlow::Continue(());
            let mut verify = |index: usize, at: usize| {
                if at < BLOCK_STEP && sequences[index].matches_at(block, at) && flow.is_continue() {
                    flow = observer.found(index, offset + at);
                }
            };
            if let Some(filter) = &filter {
                filter.search(block, self.simd, &mut self.scratch, |index, at| verify(index as usize, at));
            }
            for &(index, tests) in &separate {
                let starts = (block.len() + 1).saturating_sub(sequences[index].len()).min(BLOCK_STEP);
                let is_first = filter.is_none() && index == 0;
                self.simd.run(Pass { tests, block, starts, is_first, verify: |at| verify(index, at) });
            }
            flow?;
        }
        ControlFlow::Continue(())
    }
}

/// Builds a filter for the sequences that suit it, unless separate passes over `bytes` bytes are faster.
fn shared_filter(sequences: &[&Sequence], bytes: usize) -> Option<Filter> {
    let pays_off = |count: usize| {
        count.saturating_mul(bytes) > FILTER_COST + count * FILTER_COST_PER_SEQUENCE + bytes * FILTER_COST_PER_BYTE
    };
    let anchored = || {
        let numbered = sequences.iter().zip(0..);
        numbered.filter_map(|(sequence, index)| sequence.anchored().map(|(literal, anchor)| (index, literal, anchor)))
    };
    (pays_off(sequences.len()) && pays_off(anchored().count())).then(|| Filter::new(anchored()))
}

/// Calls `verify` for at least those offsets in `0..starts` that pass all tests.
struct Pass<'b, F> {
    tests: Tests,
    block: &'b [u8],
    starts: usize,
    /// Whether no earlier pass has brought the block into the CPU cache.
    is_first: bool,
    verify: F,
}

impl<F: FnMut(usize)> SimdTask for Pass<'_, F> {
    type Output = ();

    #[inline(always)]
    fn run<L: Lanes>(self, lanes: L) {
        let Self { tests, block, starts, is_first, mut verify } = self;
        let batch_bytes = BATCH * L::BYTES;
        let Some(last) = starts.checked_sub(batch_bytes) else { return (0..starts).for_each(verify) };
        let inputs = tests.map(|test| &block[usize::from(test.at)..][..starts]);
        // The last batch overlaps the one before it.
        for start in (0..starts).step_by(batch_bytes).map(|start| start.min(last)) {
            for line in (0..batch_bytes).step_by(CACHE_LINE_BYTES).filter(|_| is_first) {
                lanes.prefetch(block, start + PREFETCH_BYTES + line);
            }
            let differs =
                |test: usize, vector: usize| (tests[test], &inputs[test][start..][..batch_bytes][vector * L::BYTES..]);
            let (mut pairs, mut smallest) = ([lanes.splat(0); BATCH], lanes.splat(u32::MAX));
            for (vector, pair) in pairs.iter_mut().enumerate() {
                let [(one, for_one), (other, for_other)] = [differs(0, vector), differs(1, vector)];
                *pair = lanes.or(one.differs(lanes, for_one), other.differs(lanes, for_other));
                smallest = lanes.min_bytes(smallest, *pair);
            }
            // The 2 best tests rule out most batches.
            if lanes.zero_bytes(smallest) == 0 {
                continue;
            }
            for (vector, pair) in pairs.into_iter().enumerate() {
                let [(one, for_one), (other, for_other)] = [differs(2, vector), differs(3, vector)];
                let rest = lanes.or(one.differs(lanes, for_one), other.differs(lanes, for_other));
                let mut left = lanes.zero_bytes(lanes.or(pair, rest));
                while left != 0 {
                    verify(start + vector * L::BYTES + left.trailing_zeros() as usize);
                    left &= left - 1;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use testkit::Rng;

    use super::*;
    use crate::ByteSet;

    impl Observer for BTreeSet<(usize, usize)> {
        fn found(&mut self, sequence: usize, start: usize) -> ControlFlow<()> {
            self.insert((sequence, start));
            ControlFlow::Continue(())
        }

        fn next_block(&mut self) -> ControlFlow<()> {
            ControlFlow::Continue(())
        }
    }

    /// Returns sets that accept `bytes`, of every kind that the search treats differently.
    fn sets_for(rng: &mut Rng, bytes: &[u8]) -> Vec<ByteSet> {
        let classes = [0, 2, 20][rng.index(3)];
        let set = |byte: &u8| match rng.index(20) {
            kind if kind >= classes => ByteSet::of(*byte),
            kind if kind % 4 == 0 => ByteSet::of(*byte).ignoring_case(),
            kind if kind % 4 == 1 => ByteSet::ALL,
            kind if kind % 4 == 2 => ByteSet::matching(|other| other & 0x0f == byte & 0x0f),
            kind => ByteSet::matching(|other| usize::from(other.abs_diff(*byte)) < kind),
        };
        bytes.iter().map(set).collect()
    }

    #[test]
    fn finds_exactly_the_occurrences_with_every_instruction_set() {
        let (mut rng, mut filters) = (Rng::new(1), 0);
        for length in [1, 70, 255, 256, 300, 5000, BLOCK_STEP + 1, 2 * BLOCK_STEP + 300, 300 << 10] {
            let file: Vec<u8> = (0..length).map(|_| b"\0\xffaAbqQzZ019-@`"[rng.index(15)]).collect();
            for count in [3, 60] {
                let mut sets = |_| {
                    let near = [rng.index(length), 0, length - 1, BLOCK_STEP.min(length - 1)][rng.index(4)];
                    let bytes = [1, 3, 4, 6, 12, Sequence::MAX_LEN][rng.index(6)];
                    let start = near.saturating_sub(rng.index(bytes));
                    sets_for(&mut rng, &file[start..length.min(start + bytes)])
                };
                let all: Vec<_> = (0..count).map(&mut sets).collect();
                let mut expected = BTreeSet::new();
                for (index, sets) in all.iter().enumerate() {
                    let matches = |bytes: &[u8]| sets.iter().zip(bytes).all(|(set, byte)| set.contains(*byte));
                    let windows = file.windows(sets.len()).enumerate();
                    expected.extend(windows.filter(|(_, bytes)| matches(bytes)).map(|(start, _)| (index, start)));
                }
                let sequences: Vec<_> = all.iter().map(|sets| Sequence::new(sets)).collect();
                let sequences: Vec<_> = sequences.iter().collect();
                filters += usize::from(shared_filter(&sequences, length).is_some());
                for simd in InstructionSet::all() {
                    let mut found = BTreeSet::new();
                    let mut locator = Locator { simd, scratch: Scratch::new() };
                    assert!(locator.find_all(&sequences, &file, &mut found).is_continue());
                    assert!(found == expected, "{simd:?}, {count} sequences, {length} bytes");
                }
            }
        }
        assert!(filters >= 2, "only {filters} searches used the filter");
    }
}
