//! Searches for one literal at a time. This is used for required literals that the multi-literal filter does not cover.

use rules::{Literal, Piece};

use crate::{
    rarity::Rarity,
    simd::{BATCH, CACHE_LINE_BYTES, InstructionSet, Lanes, SimdTask},
};

/// The remaining search budget for one file, shared by all units. Once it is spent, every search reports a possible
/// match.
#[derive(Debug)]
struct StepBudget(usize);

impl StepBudget {
    /// Spends `count` steps. Returns `None` if too few are left.
    fn spend(&mut self, count: usize) -> Option<()> {
        let left = self.0.checked_sub(count);
        self.0 = left.unwrap_or(0);
        left.map(|_| ())
    }
}

/// Steps charged for verifying a candidate position. Skipping a byte costs 1.
const VERIFY_STEPS: usize = 16;

/// Runs single-literal searches in one file.
#[derive(Debug)]
pub(crate) struct Finder {
    steps: StepBudget,
    simd: InstructionSet,
    /// The rarity of each byte value, computed from the input of the first search.
    rarity: Option<Rarity>,
}

impl Finder {
    /// Creates a finder for a file of size `bytes`. Its work is capped at a few dozen passes over the file, which still
    /// costs less than running one rule in libyara.
    pub(crate) fn for_file(bytes: usize, simd: InstructionSet) -> Self {
        Self { steps: StepBudget(bytes.saturating_mul(64).saturating_add(1 << 16)), simd, rarity: None }
    }

    pub(crate) fn simd(&self) -> InstructionSet {
        self.simd
    }

    /// Returns the byte frequencies of `file`, or of the input of an earlier search.
    pub(crate) fn rarity(&mut self, file: &[u8]) -> &Rarity {
        self.rarity.get_or_insert_with(|| Rarity::of_file(file))
    }

    /// Like [`Self::contains`], with probes that the caller has chosen from the literal.
    pub(crate) fn contains_probed(&mut self, literal: &Literal, probes: Probes, file: &[u8]) -> bool {
        self.first_probed(literal, probes, file, |_, _| true).is_some()
    }

    /// Returns whether the literal may occur in the file.
    pub(crate) fn contains(&mut self, literal: &Literal, file: &[u8]) -> bool {
        self.lower_bound(literal, file).is_some()
    }

    /// Returns a lower bound for the offset of the literal's first occurrence, or `None` if the literal does not occur.
    /// The result is the exact offset unless the search budget has run out.
    pub(crate) fn lower_bound(&mut self, literal: &Literal, file: &[u8]) -> Option<usize> {
        self.first(literal, file, |_, _| true)
    }

    /// Returns whether the fragments of a pattern (`pieces`) may occur in the file with the required gaps between them.
    pub(crate) fn contains_pieces(&mut self, pieces: &[Piece], file: &[u8]) -> bool {
        // Search for the most selective piece, then check the others around it.
        let rarity = self.rarity(file);
        let known = |index: &usize| {
            let Literal { bytes, mask } = &pieces[*index].literal;
            bytes.iter().zip(mask).map(|(byte, mask)| rarity.selectivity(*byte, *mask)).sum::<u32>()
        };
        let Some(index) = (0..pieces.len()).max_by_key(known) else { return true };
        let accept = |at, steps: &mut StepBudget| {
            let mut matcher = PieceMatcher { pieces, file, steps };
            matcher.matches_forward(index, at + pieces[index].literal.len()) && matcher.matches_backward(index, at)
        };
        self.first(&pieces[index].literal, file, accept).is_some()
    }

    /// Returns the offset of the first occurrence of `literal` for which `accept` returns `true`. If the search budget
    /// runs out, treats the current offset as a possible match and returns it.
    fn first(
        &mut self,
        literal: &Literal,
        file: &[u8],
        accept: impl FnMut(usize, &mut StepBudget) -> bool,
    ) -> Option<usize> {
        let probes = Probes::new(literal, self.rarity(file));
        self.first_probed(literal, probes, file, accept)
    }

    fn first_probed(
        &mut self,
        literal: &Literal,
        probes: Probes,
        file: &[u8],
        mut accept: impl FnMut(usize, &mut StepBudget) -> bool,
    ) -> Option<usize> {
        let Self { steps, simd, .. } = self;
        if steps.spend(file.len()).is_none() {
            return Some(0);
        }
        let last = file.len().checked_sub(literal.len())?;
        let verify = |at| steps.spend(VERIFY_STEPS).is_none() || literal.matches_at(file, at) && accept(at, steps);
        simd.run(Search { probes, file, last, verify })
    }
}

struct PieceMatcher<'a> {
    pieces: &'a [Piece],
    file: &'a [u8],
    steps: &'a mut StepBudget,
}

impl PieceMatcher<'_> {
    /// Returns whether the pattern fragment `pieces[index]` occurs at offset `at`, or `None` if the search budget is
    /// spent.
    fn matches_at(&mut self, index: usize, at: usize) -> Option<bool> {
        self.steps.spend(VERIFY_STEPS)?;
        Some(self.pieces[index].literal.matches_at(self.file, at))
    }

    fn matches_forward(&mut self, index: usize, end: usize) -> bool {
        let Some(Piece { min_gap: min, max_gap: max, literal }) = self.pieces.get(index + 1) else { return true };
        let last = end.saturating_add(*max).min(self.file.len());
        (end.saturating_add(*min)..=last).any(|at| match self.matches_at(index + 1, at) {
            Some(matches) => matches && self.matches_forward(index + 1, at + literal.len()),
            None => true,
        })
    }

    fn matches_backward(&mut self, index: usize, start: usize) -> bool {
        let Some(before) = index.checked_sub(1) else { return true };
        let Piece { min_gap: min, max_gap: max, .. } = self.pieces[index];
        let length = self.pieces[before].literal.len();
        let Some(last) = start.checked_sub(min.saturating_add(length)) else { return false };
        let first = start.saturating_sub(max.saturating_add(length));
        (first..=last).rev().any(|at| match self.matches_at(before, at) {
            Some(matches) => matches && self.matches_backward(before, at),
            None => true,
        })
    }
}

/// One masked byte of a literal, and its offset.
#[derive(Clone, Copy, Debug, Default)]
struct Probe {
    at: usize,
    byte: u8,
    mask: u8,
}

impl Probe {
    /// Compares `bytes` with this probe using SIMD. Each byte of the result is zero if the corresponding input byte
    /// matches.
    #[inline(always)]
    fn differs<L: Lanes>(self, lanes: L, bytes: &[u8]) -> L::Words {
        let known = lanes.and(lanes.load(bytes), lanes.splat(u32::from_le_bytes([self.mask; 4])));
        lanes.xor(known, lanes.splat(u32::from_le_bytes([self.byte; 4])))
    }
}

/// The rarest bytes of a literal. Where all of them match, the whole literal usually matches too.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Probes([Probe; 4]);

impl Probes {
    pub(crate) fn new(literal: &Literal, rarity: &Rarity) -> Self {
        // The best probes so far with their scores, best first.
        let mut best = [(0, Probe::default()); 4];
        for (at, (&byte, &mask)) in literal.bytes.iter().zip(&literal.mask).enumerate() {
            // Equal bytes tend to occur in runs, so a repeated byte is less selective.
            let is_repeated = best.iter().any(|(_, other)| other.byte == byte && other.mask != 0);
            let mut new = (rarity.selectivity(byte, mask) >> u32::from(is_repeated), Probe { at, byte, mask });
            for old in &mut best {
                if new.0 > old.0 {
                    std::mem::swap(old, &mut new);
                }
            }
        }
        Self(best.map(|(_, probe)| probe))
    }
}

/// Distance in bytes at which the search prefetches. Hardware prefetching stops at page boundaries.
pub(crate) const PREFETCH_BYTES: usize = 2048;

/// Finds the first position in `0..=last` where all probes match and `verify` returns `true`.
struct Search<'s, F> {
    probes: Probes,
    file: &'s [u8],
    last: usize,
    verify: F,
}

impl<F: FnMut(usize) -> bool> SimdTask for Search<'_, F> {
    type Output = Option<usize>;

    #[inline(always)]
    fn run<L: Lanes>(self, lanes: L) -> Option<usize> {
        let Self { probes: Probes(probes), file, last, mut verify } = self;
        // Leave the last position to the scalar loop below. For an empty literal, that position is past the file's last
        // byte.
        let batch_bytes = BATCH * L::BYTES;
        let mut start = 0;
        while last - start >= L::BYTES {
            // Most batches are ruled out by the 2 rarest bytes.
            let mut vectors = 1;
            if last - start >= batch_bytes {
                start += skip_batches(lanes, [probes[0], probes[1]], &file[start..], last - start);
                vectors = ((last - start) / L::BYTES).min(BATCH);
            }
            for _ in 0..vectors {
                let mut differs = lanes.splat(0);
                for probe in probes {
                    differs = lanes.or(differs, probe.differs(lanes, &file[start + probe.at..]));
                }
                let mut left = lanes.zero_bytes(differs);
                while left != 0 {
                    let at = start + left.trailing_zeros() as usize;
                    if verify(at) {
                        return Some(at);
                    }
                    left &= left - 1;
                }
                start += L::BYTES;
            }
        }
        let matches =
            |position: usize, probe: &Probe| file.get(position + probe.at).unwrap_or(&0) & probe.mask == probe.byte;
        (start..=last).find(|position| probes.iter().all(|probe| matches(*position, probe)) && verify(*position))
    }
}

/// Returns how many leading bytes of `file` can be skipped because the two probes never match together there. Skips
/// only whole batches of SIMD vectors, and at most `positions` bytes.
#[inline(always)]
fn skip_batches<L: Lanes>(lanes: L, [one, other]: [Probe; 2], file: &[u8], positions: usize) -> usize {
    let batches = |probe: Probe| file[probe.at..][..positions].chunks_exact(BATCH * L::BYTES);
    let mut skipped = 0_usize;
    for (for_one, for_other) in batches(one).zip(batches(other)) {
        let mut smallest = lanes.splat(u32::MAX);
        for vector in 0..BATCH {
            let at = vector * L::BYTES;
            if at.is_multiple_of(CACHE_LINE_BYTES) {
                lanes.prefetch(for_one, PREFETCH_BYTES + at);
            }
            let differs = lanes.or(one.differs(lanes, &for_one[at..]), other.differs(lanes, &for_other[at..]));
            smallest = lanes.min_bytes(smallest, differs);
        }
        if lanes.zero_bytes(smallest) != 0 {
            break;
        }
        skipped = skipped.wrapping_add(BATCH * L::BYTES);
    }
    skipped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_first_occurrence_with_every_instruction_set() {
        let mut state = 7_u64;
        let mut random = |below: usize| {
            state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            usize::from(u16::from_le_bytes([state.to_le_bytes()[6], state.to_le_bytes()[7]])) % below
        };
        let mut found = 0;
        for _ in 0..20_000 {
            // Use a small alphabet, so that most positions match the literal partially.
            let file: Vec<u8> = (0..random(300)).map(|_| b"\0\x01aA\xff"[random(5)]).collect();
            let mask: Vec<u8> = (0..random(8)).map(|_| [0xff, 0xff, 0xdf, 0xf0, 0][random(5)]).collect();
            let bytes = mask.iter().map(|mask| b"\0\x01aA\xff"[random(5)] & mask).collect();
            let literal = Literal { bytes, mask };
            let first = (0..=file.len()).find(|at| literal.matches_at(&file, *at));
            found += usize::from(first.is_some());
            for simd in InstructionSet::all() {
                let found_at = Finder::for_file(file.len(), simd).lower_bound(&literal, &file);
                assert_eq!(found_at, first, "{simd:?}: {literal:?} in {file:?}");
            }
        }
        assert!((5_000..19_000).contains(&found), "{found}");
    }

    #[test]
    fn finds_a_literal_at_every_offset_after_skipped_batches() {
        let literal = Literal { bytes: b"needle".to_vec(), mask: vec![0xff; 6] };
        for (start, behind) in (0..700).flat_map(|start| [0, 1, 40, 300].map(|behind| (start, behind))) {
            let file = [&vec![b'-'; start][..], b"needle", &vec![b'-'; behind]].concat();
            for simd in InstructionSet::all() {
                assert_eq!(Finder::for_file(file.len(), simd).lower_bound(&literal, &file), Some(start), "{simd:?}");
            }
        }
    }

    #[test]
    fn exhausted_budget_reports_a_possible_match() {
        let (file, literal) = ([0; 1000], Literal { bytes: b"ab".to_vec(), mask: vec![0xff; 2] });
        let mut finder = Finder::for_file(file.len(), InstructionSet::widest());
        let bounds: Vec<_> = (0..200).map(|_| finder.lower_bound(&literal, &file)).collect();
        assert_eq!((bounds[0], bounds[199]), (None, Some(0)));
    }
}
