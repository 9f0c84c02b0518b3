//! Tests the outlines of findings, and the estimate of their decoded size.

use std::collections::BTreeSet;

use bytes::Bytes;
use findings::{Finding, decode, decode_outlines, decoded_size, encode};
use types::{Digest, Member};

use crate::sample::{bare, enriched, finding};

fn outlines(object: &Bytes, files: Option<&BTreeSet<u32>>) -> Vec<Vec<Finding>> {
    let mut visited = Vec::new();
    decode_outlines(object.clone(), files, &mut |rows: &[Finding]| visited.push(rows.to_vec())).unwrap();
    visited
}

#[test]
fn twins_in_different_batches_keep_their_ids() {
    let member = |number: u32| Member::new(vec!["twin".to_owned()], 1, Digest::of(&number.to_le_bytes()));
    // The reader's batches have 1,024 rows.
    let mut rows: Vec<_> = (0..1_030).map(|number| Finding { member: Some(member(number)), ..bare(1) }).collect();
    rows.extend([finding(0, "a", "r1"), enriched()]);
    let object = encode(&rows).unwrap();
    let outline =
        |row: Finding| Finding { matches: Vec::new(), metadata: "[]".to_owned(), enrichment: Vec::new(), ..row };
    let expected: Vec<_> = decode(object.clone()).unwrap().into_iter().map(outline).collect();
    let by_file = [0..1, 1..1_031, 1_031..1_032].map(|range| expected[range].to_vec());
    assert_eq!(outlines(&object, None), by_file);
    assert_eq!(outlines(&object, Some(&[5, 9].into())), by_file[2..]);
    assert!(outlines(&object, Some(&[5].into())).is_empty());
    assert!(decode_outlines(object.slice(1..), None, &mut |_: &[Finding]| {}).is_err());
}

#[test]
fn decoded_size_counts_each_copy_of_a_repeated_value() {
    let metadata = format!(r#"[["text","{}"]]"#, "x".repeat(10_000));
    let rows: Vec<_> =
        (0..100).map(|file| Finding { metadata: metadata.clone(), ..finding(file, "a", "r1") }).collect();
    let object = encode(&rows).unwrap();
    let size = decoded_size(&object);
    assert!((1_000_000..1_500_000).contains(&size), "{size}");
    assert_eq!(decoded_size(&object.slice(1..)), 0);
}
