//! Compares the sparse search with a comparison at every offset, and checks which method it chooses.

use testkit::Rng;

use super::{keys::Keys, sampler::Layout, *};
use crate::simd::InstructionSet;

fn exact(text: &str) -> Literal {
    Literal { bytes: text.into(), mask: vec![0xff; text.len()] }
}

/// Returns a search for each layout. Literals that do not suit the layout get their own pass.
pub(crate) fn with_every_layout(literals: &[Literal]) -> impl Iterator<Item = SparseSearch> {
    let layouts = [2, 4, 8].into_iter().flat_map(|stride| [3, 4].map(|key_bytes| Layout { stride, key_bytes }));
    layouts.map(|layout| {
        let mut search = SparseSearch::default();
        let mut offsets = Vec::new();
        for (literal, number) in literals.iter().zip(0..) {
            let keys = Keys::new(literal, layout.key_bytes);
            if keys.hits_per_byte(layout.stride).is_some() {
                offsets.extend(keys.for_stride(layout.stride).flatten().map(|key| (number, key.offset)));
                search.sampled.push(number);
            } else {
                search.separate.push(Separate::new(number, literals));
            }
        }
        search.sampler = Some(Sampler::new(layout, &offsets, literals));
        search
    })
}

fn find(
    search: &SparseSearch,
    literals: &[Literal],
    file: &[u8],
    simd: InstructionSet,
    scratch: &mut Scratch,
) -> Vec<u32> {
    let mut found = BitSet::new(literals.len());
    search.mark_present(file, literals, &mut Finder::for_file(usize::MAX, simd), scratch, &mut found);
    let mut numbers = found.members().to_vec();
    numbers.sort_unstable();
    numbers
}

/// Returns a literal that occurs in `file`, often at a boundary, or one that differs from such a literal in one bit.
fn random_literal(rng: &mut Rng, file: &[u8]) -> Literal {
    let anywhere = rng.index(file.len());
    let near = rng.pick(&[anywhere, anywhere, 0, file.len(), CHUNK_BYTES, BLOCK_BYTES]).min(file.len() - 1);
    let length = 3 + rng.index(30);
    let start = near.saturating_sub(rng.index(length));
    let mut bytes = file[start..file.len().min(start + length)].to_vec();
    if rng.one_in(3) {
        let at = rng.index(bytes.len());
        bytes[at] ^= 1 << rng.index(8);
    }
    let masked_percent = rng.pick(&[0, 10, 30]);
    let mut mask = vec![0xff; bytes.len()];
    for (byte, mask) in bytes.iter_mut().zip(&mut mask) {
        if rng.percent(masked_percent) {
            *mask = rng.pick(&[0, 0xdf, 0xdf, 0xf0, 0x0f, 0xfb, 0xbf]);
            *byte &= *mask;
        }
    }
    Literal { bytes, mask }
}

#[test]
fn finds_exactly_the_literals_that_occur_with_every_layout_and_instruction_set() {
    let mut rng = Rng::new(testkit::seed());
    let mut scratch = Scratch::new();
    for round in 0..testkit::budget(120, 6000) {
        let base = [1, 500, CHUNK_BYTES - 20, BLOCK_BYTES - 20, 3000, MIN_SAMPLED_BYTES][round % 6];
        let length = base + rng.index(if round % 4 < 2 { 40 } else { 1100 });
        // With few byte values, most positions pass the table's test.
        let values = rng.pick(&[2, 12, 256]);
        let mut random_byte = |_| if values == 256 { rng.byte() } else { b"\0aA\xff `@qQ1\x8b\xe8"[rng.index(values)] };
        let file: Vec<u8> = (0..length).map(&mut random_byte).collect();
        let count = if length > CHUNK_BYTES * 2 { 6 } else { 30 };
        let literals: Vec<_> = (0..count).map(|_| random_literal(&mut rng, &file)).collect();
        let occurs = |number: &u32| (0..length).any(|at| literals[*number as usize].matches_at(&file, at));
        let expected: Vec<_> = (0..count).filter(occurs).collect();
        for search in with_every_layout(&literals) {
            for simd in InstructionSet::all() {
                let layout = layout_of(&search);
                let found = find(&search, &literals, &file, simd, &mut scratch);
                assert_eq!(found, expected, "round {round}, {simd:?}, {layout:?}, {length} bytes");
            }
        }
    }
}

#[test]
fn finds_a_literal_at_every_offset_of_a_row_and_across_chunks_and_blocks() {
    let literals = [exact("eleven here"), exact("abc")];
    let mut scratch = Scratch::new();
    for search in with_every_layout(&literals) {
        for (literal, number) in literals.iter().zip(0..) {
            for start in (0..530).chain(CHUNK_BYTES - 12..=CHUNK_BYTES).chain(BLOCK_BYTES - 12..=BLOCK_BYTES) {
                for behind in [0, 1100] {
                    let file = [&vec![b'-'; start][..], &literal.bytes, &vec![b'-'; behind]].concat();
                    for simd in InstructionSet::all() {
                        let found = find(&search, &literals, &file, simd, &mut scratch);
                        assert_eq!(found, [number], "{simd:?}, {:?}, at {start}", layout_of(&search));
                    }
                }
            }
        }
    }
}

#[test]
fn padding_after_the_file_does_not_complete_a_literal() {
    let literals = [exact("ends with zeros\0\0\0\0")];
    for search in with_every_layout(&literals) {
        let found = find(&search, &literals, b"ends with zeros\0", InstructionSet::widest(), &mut Scratch::new());
        assert!(found.is_empty());
    }
}

fn layout_of(search: &SparseSearch) -> Option<Layout> {
    search.sampler.as_ref().map(|sampler| sampler.layout)
}

/// Returns `count` different literals of `length` rare bytes.
fn rare_literals(count: usize, length: usize) -> Vec<Literal> {
    let mut rng = Rng::new(length as u64);
    let literal = |_| Literal { bytes: (0..length).map(|_| rng.byte() | 0x90).collect(), mask: vec![0xff; length] };
    (0..count).map(literal).collect()
}

/// Returns the stride and the numbers of sampled and separate literals. All but the last literal are triggers.
fn choice(literals: &[Literal], last: Need, last_hit_rate: f64) -> Option<(Option<usize>, usize, usize)> {
    let trigger = |literal| Wanted { literal, need: Need::Always, hit_rate: 0.0 };
    let mut wanted: Vec<_> = (0..).take(literals.len()).map(trigger).collect();
    if let Some(wanted) = wanted.last_mut() {
        wanted.need = last;
        wanted.hit_rate = last_hit_rate;
    }
    let search = cheapest(&wanted, literals)?;
    Some((layout_of(&search).map(|layout| layout.stride), search.sampled.len(), search.separate.len()))
}

#[test]
fn stride_is_the_largest_that_most_literals_allow() {
    let of = |count, length| choice(&rare_literals(count, length), Need::Always, 0.0);
    assert_eq!(of(1, 20), Some((None, 0, 1)));
    assert_eq!(of(40, 20), Some((Some(8), 40, 0)));
    assert_eq!(of(40, 8), Some((Some(4), 40, 0)));
    assert_eq!(of(40, 5), Some((Some(2), 40, 0)));
    assert_eq!(of(40, 3), None);
    assert_eq!(of(3000, 20), None);
}

#[test]
fn wildcards_between_short_runs_allow_the_largest_stride() {
    let mut literals = rare_literals(20, 20);
    for literal in &mut literals {
        // The two runs have keys at offsets 0 to 3 and 12 to 15.
        for wildcard in (7..12).chain([19]) {
            literal.bytes[wildcard] = 0;
            literal.mask[wildcard] = 0;
        }
    }
    assert_eq!(choice(&literals, Need::Always, 0.0), Some((Some(8), 20, 0)));
}

#[test]
fn short_literal_gets_its_own_pass_only_if_it_is_often_needed() {
    let literals = [rare_literals(40, 20), rare_literals(1, 4)].concat();
    assert_eq!(choice(&literals, Need::Always, 0.0), Some((Some(8), 40, 1)));
    assert_eq!(choice(&literals, Need::Sometimes(0.9), 0.0), Some((Some(8), 40, 1)));
    assert_eq!(choice(&literals, Need::Sometimes(0.01), 0.0), Some((Some(8), 40, 0)));
}

#[test]
fn literal_with_many_observed_hits_leaves_the_sampler() {
    assert_eq!(choice(&rare_literals(40, 20), Need::Always, 0.01), Some((Some(8), 39, 1)));
}
