//! Fuzzes the content index. Decoding must not panic, and a search for any substring of a file must return that file as
//! a candidate.

use content_index::{Builder, Fetch, Index, Query, Signature, encode};
use rules::Literal;
use types::Digest;

const PERCENT: u8 = 4;

pub(crate) fn check(data: &[u8]) {
    let Some((content, &[start, len, position, mask])) = data.split_last_chunk() else { return };
    let (digest, size) = (Digest::of(content), content.len() as u64);
    let bytes: Vec<u8> = content.iter().skip(start.into()).take(len.into()).copied().collect();
    let query = Query::any_literal(vec![Literal { mask: vec![0xff; bytes.len()], bytes }]);
    let candidates = |object: &[u8]| {
        Index::open(object, &digest, &[size]).map(|index| index.select(&query, &[], Fetch::All).candidates)
    };

    // A compromised scanner can send any signature.
    assert!(candidates(&encode(&digest, &[Signature::decode(content, size, PERCENT)])).is_ok());

    let mut object = encode(&digest, &[Builder::default().build(content, &digest, false, PERCENT, &|| false)]);
    assert_eq!(candidates(&object), Ok(vec![0]));

    let position = usize::from(u16::from_le_bytes([position, start])) % object.len();
    object[position] ^= mask;
    assert_ne!(candidates(&object), Ok(Vec::new()), "a corrupt index caused a false negative");
}
