use proptest::{prelude::*, test_runner::RngSeed};

use super::*;

fn entry(key: Vec<u8>, segment: u32) -> CatalogEntry {
    let ctime_ns = segment.is_multiple_of(2).then_some(-i64::from(segment));
    let entry = FileEntry { key, size: u64::from(segment) << 30, etag: format!("\"{segment:x}\"") };
    CatalogEntry::new(entry, SegmentOrdinal(segment), FileOrdinal(segment % 4_096), ctime_ns)
}

fn decode(digest: &Digest, bytes: &[u8]) -> Result<Vec<CatalogEntry>, Error> {
    CatalogHeader::decode(digest, bytes)?.decode_all(bytes)
}

#[test]
fn one_block_holds_every_entry_of_a_key() {
    let entries: Vec<_> = (0..9_000).map(|number| entry(format!("dir/{:05}", number / 3).into(), number)).collect();
    let (digest, bytes) = encode_catalog(&entries);
    let header = CatalogHeader::decode(&digest, &bytes[..CatalogHeader::length(&bytes).unwrap()]).unwrap();
    assert_eq!(header.blocks().len(), 6);
    assert_eq!(header.block_of(b"a"), None);
    let blocks: Vec<_> = header
        .blocks()
        .iter()
        .map(|block| {
            let [start, end] = [block.bytes().start, block.bytes().end].map(|at| usize::try_from(at).unwrap());
            block.decode(&bytes[start..end]).unwrap()
        })
        .collect();
    for entry in &entries {
        assert!(blocks[header.block_of(&entry.key).unwrap()].binary_search(entry).is_ok(), "{entry:?}");
    }
}

#[test]
fn damage_is_detected_or_harmless() {
    let entries: Vec<_> = (0..5).map(|number| entry(format!("file{number}").into(), number)).collect();
    let (digest, bytes) = encode_catalog(&entries);
    for at in 0..bytes.len() {
        assert!(decode(&digest, &bytes[..at]).is_err(), "cut to {at} bytes");
        let mut changed = bytes.to_vec();
        changed[at] ^= 0x10;
        // Some bits of a zstd frame's header do not affect the content.
        assert!(decode(&digest, &changed).ok().is_none_or(|decoded| decoded == entries), "byte {at}");
    }
    assert!(decode(&digest, &encode_catalog(&entries[1..]).1).is_err());
}

#[test]
fn empty_catalog_has_a_fixed_encoding() {
    let (digest, bytes) = encode_catalog(&[]);
    assert_eq!(&bytes[..], b"dragnetK\x01\x0d\0\0\0");
    assert_eq!(decode(&digest, &bytes).unwrap(), []);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(36), ..ProptestConfig::default() })]

    #[test]
    fn entries_round_trip(files in prop::collection::vec((prop::collection::vec(any::<u8>(), 1..9), any::<u32>()), 0..50)) {
        let mut entries: Vec<_> = files.into_iter().map(|(key, segment)| entry(key, segment)).collect();
        entries.sort();
        let (digest, bytes) = encode_catalog(&entries);
        prop_assert_eq!(decode(&digest, &bytes).unwrap(), entries);
    }

    #[test]
    fn arbitrary_header_yields_no_entries(body in prop::collection::vec(0..3_u8, 0..120)) {
        let length = u32::try_from(PREFIX_BYTES + body.len()).unwrap().to_le_bytes();
        let bytes = [&MAGIC[..], &length, &body].concat();
        let decoded = decode(&CatalogHeader::digest_of(&bytes).unwrap(), &bytes);
        prop_assert_eq!(decoded.is_ok(), body.is_empty());
    }
}
