//! Rules out files that contain none of a small set of literals.
//!
//! This test suits scans with few rules, such as a rescan with one changed rule. The caller can apply it to one chunk
//! of a file at a time. It uses `memmem`, a sparse search or Teddy, whichever is likely to be fastest.

use std::{cell::RefCell, collections::BTreeSet};

use aho_corasick::packed::Searcher;
use memchr::memmem::Finder;
use rules::Literal;

use crate::{
    bit_set::BitSet,
    byte_frequency::{fold_byte, frequency},
    filter::Scratch,
    find,
    simd::InstructionSet,
    sparse::{self, Need, SparseSearch, Wanted},
};

/// Maximum number of patterns in one searcher.
const MAX_PATTERNS: usize = 64;
const MIN_BYTES: usize = 3;
/// Maximum pattern length. Longer patterns are no more selective and need more overlap between chunks.
const MAX_BYTES: usize = 16;
/// Maximum number of case-insensitive letters per pattern. 4 letters expand to 16 combinations of upper and lower case.
const MAX_LETTERS: usize = 4;
/// The cost of a pattern whose first byte is below 0x10, as a frequency per file position.
///
/// The searcher (Teddy) tests the high and the low halves of a few bytes separately, for several patterns at once. If no
/// first byte has a high half of 0, runs of zeros always fail that test. Otherwise they can pass it at every position,
/// which can make the search of programs over 10 times slower.
const LOW_START_COST: f64 = 1e-4;

/// A fast test for ruling out files when there are few literals. It searches for a substring (pattern) of each literal.
/// A file that contains none of them cannot match any unit.
#[derive(Debug)]
pub struct SmallSetSearcher {
    search: Search,
    longest: usize,
}

#[derive(Debug)]
enum Search {
    One(Box<Finder<'static>>),
    Several(Searcher),
    Sparse(Box<Sparse>),
}

/// A sparse search for whole literals, with its buffers.
#[derive(Debug)]
struct Sparse {
    search: SparseSearch,
    literals: Vec<Literal>,
    simd: InstructionSet,
    scratch: RefCell<Box<Scratch>>,
    found: RefCell<BitSet>,
}

impl Sparse {
    /// Returns `None` if Teddy is likely to be faster.
    fn new(literals: &[&Literal]) -> Option<Self> {
        let literals: Vec<_> = literals.iter().copied().cloned().collect();
        let want = |literal| Wanted { literal, need: Need::Always, hit_rate: 0.0 };
        let wanted: Vec<_> = (0..).take(literals.len()).map(want).collect();
        let search = sparse::cheapest(&wanted, &literals).filter(|search| search.beats_teddy)?;
        let found = BitSet::new(literals.len()).into();
        Some(Self { search, literals, simd: InstructionSet::widest(), scratch: Scratch::new().into(), found })
    }

    fn may_match(&self, bytes: &[u8]) -> bool {
        let mut found = self.found.borrow_mut();
        found.clear();
        let mut finder = find::Finder::for_file(bytes.len(), self.simd);
        self.search.mark_present(bytes, &self.literals, &mut finder, &mut self.scratch.borrow_mut(), &mut found);
        !found.members().is_empty()
    }
}

impl SmallSetSearcher {
    /// Builds a searcher. Returns `None` if there are no patterns or too many, if a literal has no usable substring, or
    /// if the CPU lacks the required instructions.
    pub(crate) fn new<'l>(literals: impl Iterator<Item = &'l Literal>) -> Option<Self> {
        let literals: Vec<_> = literals.collect();
        let mut texts = BTreeSet::new();
        for literal in &literals {
            texts.extend(rarest_substring(literal)?);
            if texts.len() > MAX_PATTERNS {
                return None;
            }
        }
        if texts.len() > 1
            && let Some(sparse) = Sparse::new(&literals)
        {
            let longest = sparse.literals.iter().map(Literal::len).max()?;
            return Some(Self { search: Search::Sparse(Box::new(sparse)), longest });
        }
        let longest = texts.iter().map(Vec::len).max()?;
        let search = match texts.first() {
            Some(only) if texts.len() == 1 => Search::One(Box::new(Finder::new(only).into_owned())),
            _ => Search::Several(Searcher::new(texts)?),
        };
        Some(Self { search, longest })
    }

    /// Returns whether `bytes` contains any of the patterns. A file that contains none cannot match any unit.
    pub fn may_match(&self, bytes: &[u8]) -> bool {
        match &self.search {
            Search::One(finder) => finder.find(bytes).is_some(),
            Search::Several(searcher) => searcher.find(bytes).is_some(),
            Search::Sparse(sparse) => sparse.may_match(bytes),
        }
    }

    /// Returns how many bytes consecutive chunks must overlap so that no match is split.
    pub fn overlap(&self) -> usize {
        self.longest - 1
    }
}

/// Chooses the substring of `literal` that is cheapest to search for, and returns all case variants of that substring.
fn rarest_substring(literal: &Literal) -> Option<Vec<Vec<u8>>> {
    let starts = 0..(literal.len() + 1).saturating_sub(MIN_BYTES);
    let pieces = starts.flat_map(|start| {
        let longest = literal.len().min(start + MAX_BYTES);
        (start + MIN_BYTES..=longest).map(move |end| start..end)
    });
    let cost = |piece: &std::ops::Range<usize>| {
        let mask = &literal.mask[piece.clone()];
        let letters = mask.iter().filter(|mask| **mask == 0xdf).count();
        if letters > MAX_LETTERS || mask.iter().any(|mask| mask | 0x20 != 0xff) {
            return None;
        }
        let folded: Vec<_> = literal.bytes[piece.clone()].iter().map(|byte| fold_byte(*byte)).collect();
        let start_cost = if literal.bytes[piece.start] < 0x10 { LOW_START_COST } else { 0.0 };
        // Each additional pattern slows down the whole search.
        Some(frequency(&folded) + start_cost + 1e-7 * f64::from(1_u32 << letters))
    };
    let costs = pieces.filter_map(|piece| Some((cost(&piece)?, piece)));
    let (_, piece) = costs.min_by(|one, other| one.0.total_cmp(&other.0))?;
    Some(case_variants(&literal.bytes[piece.clone()], &literal.mask[piece]))
}

fn case_variants(bytes: &[u8], mask: &[u8]) -> Vec<Vec<u8>> {
    let mut all = vec![Vec::with_capacity(bytes.len())];
    for (byte, mask) in bytes.iter().zip(mask) {
        if *mask == 0xff {
            all.iter_mut().for_each(|variant| variant.push(*byte));
        } else {
            let mut other = all.clone();
            other.iter_mut().for_each(|variant| variant.push(byte | 0x20));
            all.iter_mut().for_each(|variant| variant.push(*byte));
            all.append(&mut other);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patterns(bytes: &[u8]) -> Vec<Vec<u8>> {
        rarest_substring(&Literal { bytes: bytes.to_vec(), mask: vec![0xff; bytes.len()] }).unwrap()
    }

    #[test]
    fn pattern_of_a_wide_string_starts_with_a_letter() {
        for text in ["Software\\Microsoft\\Windows", "cmd.exe /c ping", "GetProcAddress", "the quiz", "Content-Type"] {
            let wide: Vec<u8> = text.bytes().flat_map(|byte| [byte, 0]).collect();
            let [pattern] = &patterns(&wide)[..] else { panic!("{text} has several patterns") };
            assert_ne!(pattern[0], 0, "{text}");
        }
    }

    #[test]
    fn sparse_search_finds_a_literal_that_spans_two_chunks() {
        let texts = ["lantern-moth-of-the-north", "quartz-jackdaw-42", "vexing-zebra-quiz"];
        let literals = texts.map(|text| Literal { bytes: text.into(), mask: vec![0xff; text.len()] });
        let searcher = SmallSetSearcher::new(literals.iter()).unwrap();
        assert!(matches!(searcher.search, Search::Sparse(_)));
        let file = format!("{0}{1}{0}", "-".repeat(30), texts[0]).into_bytes();
        for cut in 30..file.len() {
            assert!(searcher.may_match(&file[..cut]) || searcher.may_match(&file[cut - searcher.overlap()..]), "{cut}");
            assert!(!searcher.may_match(b"lantern-moth-of-the-south"));
        }
    }

    #[test]
    fn literal_of_low_bytes_still_has_a_pattern() {
        assert_eq!(patterns(&[1, 9, 4]), [[1, 9, 4]]);
    }
}
