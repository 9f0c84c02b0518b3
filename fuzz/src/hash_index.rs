//! Fuzzes the codecs of the hash index. Decoding must not panic. A damaged run must not decode to other rows, because a
//! look-up would then report a stored file as never seen.

use corpus::{
    Contents, FileEntry, Identities, Identity, Manifest,
    hash_index::{Block, Row, Run, SegmentPlaces},
};
use types::{ContentHashes, Digest};

pub(crate) fn check(data: &[u8]) {
    let (run, block) = (Run { id: 1, buckets: 1 }, Block { pack: 1, segment: 2, number: 0 });
    let _ = (decode_run(run, data), block.decode(data));
    let [low, high, mask, ..] = *data else { return };
    let damage = |object: &[u8]| {
        let position = usize::from(u16::from_le_bytes([low, high])) % object.len();
        let mut flipped = object.to_vec();
        flipped[position] ^= mask;
        [flipped, object[..position].to_vec(), [&object[..position], data].concat()]
    };

    let mut rows: Vec<_> = Row::decode_all(data).filter(|row| !row.is_overflow()).take(500).collect();
    rows.sort_unstable();
    let part = run.encode_part(0, &rows);
    assert_eq!(decode_run(run, &part).as_ref(), Some(&rows));
    assert!(damage(&part).iter().all(|damaged| decode_run(run, damaged).is_none_or(|decoded| decoded == rows)));

    let entry = FileEntry { key: data.to_vec(), size: 1, etag: String::new() };
    let hashes = ContentHashes::new(Digest::of(data));
    let identities = Identities::new(vec![Some(Identity {
        hashes,
        first_seen: None,
        modified_at: None,
        contents: Contents::Unknown,
    })]);
    let pack =
        SegmentPlaces::encode(1, 2, &Manifest { files: vec![entry], discriminator: 0 }, &identities).unwrap().bytes;
    let places = block.decode(&pack).unwrap();
    assert_eq!((places[0].key.as_slice(), places[0].hashes), (data, hashes));
    assert!(damage(&pack).iter().all(|damaged| block.decode(damaged).ok().is_none_or(|decoded| decoded == places)));
}

fn decode_run(run: Run, part: &[u8]) -> Option<Vec<Row>> {
    let range = Run::locate(part, 0, 0).ok()?;
    let bucket = part.get(usize::try_from(range.start).ok()?..usize::try_from(range.end).ok()?)?;
    Some(run.decode_bucket(0, bucket).ok()?.collect())
}
