//! Fuzzes the content index. Decoding must not panic, and a search for any substring of a file must return that file as
//! a candidate. So must a search for a substring of an archive member.

use content_index::{Builder, Fetch, Index, MembersBuilder, Query, Signature, encode};
use rules::Literal;
use types::{ArchiveReport, Digest};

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

    let mut members = MembersBuilder::new(0, PERCENT);
    members.add(content, &|| false);
    let members = members.finish(&ArchiveReport { members: 1, ..ArchiveReport::default() }, false, &|| false);
    let archive = Builder::default().build(b"", &digest, true, PERCENT, &|| false).map(|it| it.with_members(members));
    let mut encoded = archive.as_ref().map(Signature::encode).unwrap_or_default();
    assert_eq!(candidates(&encode(&digest, &[archive])), Ok(vec![0]));
    let at = usize::from(u16::from_le_bytes([position, len])) % encoded.len();
    encoded[at] ^= mask;
    assert!(candidates(&encode(&digest, &[Signature::decode(&encoded, 0, PERCENT)])).is_ok());

    let mut object = encode(&digest, &[Builder::default().build(content, &digest, false, PERCENT, &|| false)]);
    assert_eq!(candidates(&object), Ok(vec![0]));

    let position = usize::from(u16::from_le_bytes([position, start])) % object.len();
    object[position] ^= mask;
    assert_ne!(candidates(&object), Ok(Vec::new()), "a corrupt index caused a false negative");
}
