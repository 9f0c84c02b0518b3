//! Tests that a file with a literal is always a candidate, and that other files rarely are.

use std::collections::BTreeSet;

use super::*;
use crate::{ROWS, keys::LAST_TIER};

/// Returns a literal that matches `bytes`, with random wildcards and ignored case bits.
fn masked(rng: &mut Rng, bytes: &[u8]) -> Literal {
    let odds = rng.pick(&[1_000, 10, 3]);
    let mut mask = |_| if rng.one_in(odds) { rng.pick(&[0xdf, 0xdf, 0xdf, 0, 0xf0, 0xfe]) } else { 0xff };
    let mask: Vec<u8> = bytes.iter().map(&mut mask).collect();
    Literal { bytes: bytes.iter().zip(&mask).map(|(byte, mask)| byte & mask).collect(), mask }
}

#[test]
fn file_is_a_candidate_for_every_part_of_itself() {
    let mut tiers = BTreeSet::new();
    for seed in 0..40 {
        let mut rng = Rng::new(seed);
        let lengths = [4, 59, 64, 120, 500, 5_000, 40_000].map(|max| max - rng.index(max / 2));
        let mut files = lengths.map(|len| content(&mut rng, len));
        // Padding makes the bitmap larger, so that it keeps more tiers.
        files[5].resize(4_000 + rng.index(12_000), 0);
        let index = index_of(&files, 2 + rng.byte() % 7);
        tiers.extend(index.files.iter().flatten().map(|record| record.layout.last_tier));
        for _ in 0..1_000 {
            let file = rng.index(files.len());
            let max_len = rng.pick(&[4, 8, 16, 130]);
            let len = (1 + rng.index(max_len)).max(max_len / 2).min(files[file].len());
            let last = files[file].len() - len;
            let anywhere = rng.index(last + 1);
            let start = rng.pick(&[0, last, anywhere, anywhere]);
            let literal = masked(&mut rng, &files[file][start..start + len]);
            assert!(containing(&index, literal).contains(&file), "seed {seed}, file {file}, {len} bytes at {start}");
        }
    }
    assert_eq!(tiers, (0..=LAST_TIER).collect(), "the files must cover every degree of thinning");
}

#[test]
fn finds_a_literal_at_every_offset_in_padding() {
    for needle in [&b"Evil"[..], b"E\0v\0i\0l\0", b"\x01\x02\x03\x04"] {
        let planted = |before: usize, after: usize| [&vec![0; before], needle, &vec![0; after]].concat();
        let mut files: Vec<_> = (0..240).flat_map(|before| [planted(before, 0), planted(before, 200)]).collect();
        files.push(vec![0; 500]);
        assert_eq!(containing(&index_of(&files, 4), exact(needle)), (0..480).collect::<Vec<_>>());
    }
}

#[test]
fn excludes_nearly_all_files_without_the_literal() {
    let mut rng = Rng::new(1);
    let files: Vec<Vec<u8>> = (0..100).map(|_| (0..20_000).map(|_| rng.byte()).collect()).collect();
    let index = index_of(&files, 4);
    assert_eq!(containing(&index, exact(b"a string that is in none of the files")), [0; 0]);
    assert_eq!(containing(&index, exact(&files[7][100..228])), [7]);
    assert_eq!(containing(&index, exact(b"abc")).len(), 100, "3 bytes have no gram");
}

#[test]
fn missing_rows_only_add_candidates() {
    let mut rng = Rng::new(2);
    let files: Vec<_> = (0..50).map(|_| content(&mut rng, 9_000)).collect();
    let (object, query) = (object_of(&files, 8), Query::any_literal(vec![exact(&files[3][50..150])]));
    let mut index = Index::open(&object[..Index::header_bytes(50)], &manifest(), &sizes(&files)).unwrap();
    let mut counts = Vec::new();
    for fetch in [Fetch::Few, Fetch::All, Fetch::All] {
        let selection = index.select(&query, &[], fetch);
        assert!(selection.candidates.contains(&3));
        counts.push((selection.candidates.len(), selection.missing_rows.len()));
        for row in selection.missing_rows {
            let start = usize::try_from(index.byte_range(&(row..ROWS)).start).unwrap();
            index.load(row..row + 1, &object[start..]).unwrap();
        }
    }
    assert_eq!(counts[0], (50, 4));
    assert!(counts[1].0 < 25 && counts[1].1 <= 28, "{counts:?}");
    assert!(counts[2].0 < 5 && counts[2].1 == 0, "{counts:?}");
}

#[test]
fn building_stops_at_the_deadline() {
    assert_eq!(Builder::default().build(b"content", &manifest(), false, 4, &|| true), None);
}
