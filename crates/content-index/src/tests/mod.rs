//! Tests of building, storing and querying indexes. `crates/engine/tests/it` compares queries with libyara.

mod literals;
mod members;
mod object;
mod preconditions;

use rules::Literal;
use testkit::Rng;
use types::Digest;

use crate::{Builder, Fetch, Index, Query, Signature, encode};

fn manifest() -> Digest {
    Digest::of(b"manifest")
}

fn signature(content: &[u8], percent: u8) -> Signature {
    Builder::default().build(content, &Digest::of(content), false, percent, &|| false).unwrap()
}

fn object_of(files: &[Vec<u8>], percent: u8) -> Vec<u8> {
    encode(&manifest(), &files.iter().map(|file| Some(signature(file, percent))).collect::<Vec<_>>())
}

fn sizes(files: &[Vec<u8>]) -> Vec<u64> {
    files.iter().map(|file| file.len() as u64).collect()
}

fn index_of(files: &[Vec<u8>], percent: u8) -> Index {
    Index::open(&object_of(files, percent), &manifest(), &sizes(files)).unwrap()
}

fn exact(bytes: &[u8]) -> Literal {
    Literal { bytes: bytes.to_vec(), mask: vec![0xff; bytes.len()] }
}

fn containing(index: &Index, literal: Literal) -> Vec<usize> {
    index.select(&Query::any_literal(vec![literal]), &[], Fetch::All).candidates
}

/// Generates `len` bytes from runs of random bytes, text, UTF-16 text and padding.
fn content(rng: &mut Rng, len: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    let kinds = 1 + rng.index(5);
    while bytes.len() < len {
        let (kind, fill) = (rng.index(kinds), rng.pick(&[0, 0, b'A', 0xff]));
        for _ in 0..rng.index(200) {
            match kind {
                0 => bytes.push(rng.byte()),
                1 => bytes.push(b' ' + rng.byte() % 95),
                2 => bytes.extend([b' ' + rng.byte() % 96, 0]),
                3 => bytes.push(fill),
                _ => bytes.push(rng.pick(b"\0\x1f @AZ[`az{~\x7f\xc1\xe1")),
            }
        }
    }
    bytes.truncate(len);
    bytes
}
