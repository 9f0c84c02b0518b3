//! Fuzzes the codec for catalogs. Decoding must not panic, and encoding must round-trip.

use corpus::{CatalogEntry, CatalogHeader, encode_catalog};
use types::{FileOrdinal, SegmentOrdinal};

/// Decodes a catalog, computing the expected digest from the input itself so that fuzzed headers pass the checksum.
fn decode(bytes: &[u8]) -> Option<Vec<CatalogEntry>> {
    CatalogHeader::decode(&CatalogHeader::digest_of(bytes)?, bytes).ok()?.decode_all(bytes).ok()
}

pub(crate) fn check(data: &[u8]) {
    let _ = decode(data);

    let entry = |(key, number): (&[u8], u32)| CatalogEntry {
        key: key.to_vec(),
        segment: SegmentOrdinal(number / 4),
        file: FileOrdinal(number % 4),
        size: key.len() as u64,
        etag: number.to_string(),
        ctime_ns: key.first().copied().map(i64::from),
    };
    let keys = data.split(|byte| *byte == 0).flat_map(|key| key.chunks(255));
    let mut entries: Vec<_> = keys.zip(0..).map(entry).collect();
    entries.sort_unstable();
    let (digest, object) = encode_catalog(&entries);
    assert_eq!(decode(&object).as_ref(), Some(&entries));

    if let [position, mask, ..] = *data {
        let mut damaged = object.to_vec();
        damaged[usize::from(position) % object.len()] ^= mask;
        let is_same_catalog = CatalogHeader::digest_of(&damaged) == Some(digest);
        assert!(decode(&damaged).is_none_or(|decoded| decoded == entries || !is_same_catalog));
    }
}
