//! Tests the encoding of runs and places.

use types::{ContentHashes, Digest, FileHash, Timestamp};

use super::*;
use crate::{Contents, Error, FileEntry, Identities, Identity, Manifest, MemberIdentity};

fn hashes(number: u32) -> ContentHashes {
    ContentHashes::new(Digest::of(&number.to_le_bytes()))
}

fn find(run: Run, part: &[u8], key: u64) -> Result<Vec<Row>, Error> {
    let slice = |range: std::ops::Range<u64>| {
        part.get(usize::try_from(range.start).unwrap()..usize::try_from(range.end).unwrap()).unwrap_or_default()
    };
    let bucket = run.bucket_of(key);
    let range = Run::locate(slice(Run::offsets_range(bucket, bucket)), bucket, bucket)?;
    Ok(run.decode_bucket(bucket, slice(range))?.filter(|row| row.key == key).collect())
}

#[test]
fn every_key_is_in_exactly_one_part() {
    let run = Run { id: 1, buckets: 9_001 };
    let edges = (0..run.parts()).flat_map(|part| [run.keys_of(part).start, run.keys_of(part).end - 1]);
    let rows: Vec<_> = edges.map(|key| Row { key, segment: 7, block: 0xab_cdef }).collect();
    assert_eq!((rows.len(), rows[0].key, rows[5].key), (6, 0, (1 << 40) - 1));
    for (position, row) in (0..).zip(&rows) {
        assert_eq!(Run::part_of(run.bucket_of(row.key)), position / 2);
        assert_eq!(find(run, &run.encode_part(position / 2, &rows), row.key).unwrap(), [*row]);
    }
}

#[test]
fn common_key_keeps_its_newest_rows_and_stays_marked() {
    let (run, row) = (Run::new(1, 0), |segment| Row { key: 5, segment, block: 0 });
    let kept = find(run, &run.encode_part(0, &Vec::from_iter((0..1_200).map(row))), 5).unwrap();
    assert_eq!((kept.len(), kept[0], kept[MAX_ROWS_PER_KEY].is_overflow()), (1_001, row(200), true));
    assert_eq!(find(run, &run.encode_part(0, &kept[999..]), 5).unwrap(), &kept[999..]);
}

#[test]
fn any_corrupt_byte_of_a_run_is_detected() {
    let run = Run::new(1, 0);
    let part = run.encode_part(0, &[Row { key: 5, segment: 1, block: 2 }]);
    assert!(find(Run { id: 2, ..run }, &part, 5).is_err(), "the object of another run");
    for position in 0..part.len() {
        let mut corrupt = part.to_vec();
        corrupt[position] ^= 4;
        assert!(find(run, &corrupt, 5).is_err() && find(run, &part[..position], 5).is_err(), "byte {position}");
    }
}

#[test]
fn each_row_leads_to_its_file_or_member() {
    let member = |number: u32| MemberIdentity {
        path: vec![format!("m{number}")],
        size: 1,
        hashes: hashes(number),
        modified_at: (number > 200 && number.is_multiple_of(3)).then(|| Timestamp(number.into())),
    };
    let members = (100..400).map(member).collect();
    let archive = Contents::Archive { settings: 0, is_complete: true, expanded_bytes: 0, members };
    let identity = |number| {
        let contents = if number == 50 { archive.clone() } else { Contents::Unknown };
        let modified_at = (number < 20).then_some(Timestamp(2));
        (number != 9).then(|| Identity {
            hashes: hashes(number),
            first_seen: Some(Timestamp(3)),
            modified_at,
            contents,
        })
    };
    let etag = |number: u32| if number.is_multiple_of(2) { format!("1-{:x}-2", 9_000_000) } else { String::new() };
    let entry = |number| FileEntry { key: format!("f{number}").into_bytes(), size: 2, etag: etag(number) };
    let manifest = Manifest { files: (0..100).map(entry).collect(), discriminator: 0 };
    let places = SegmentPlaces::encode(1, 7, &manifest, &Identities::new((0..100).map(identity).collect())).unwrap();
    assert_eq!(places.rows.len(), 399);
    for number in (0..400).filter(|number| *number != 9) {
        let key = key_of(&FileHash::Sha256(hashes(number).sha256));
        let block = Block { pack: 1, segment: 7, number: places.rows.iter().find(|row| row.key == key).unwrap().block };
        let bytes = &places.bytes[usize::try_from(block.offset()).unwrap()..];
        let is_wanted = |place: &Place| {
            (place.hashes == hashes(number) && !place.is_continued) || place.members.contains(&member(number))
        };
        let found = block.decode(bytes).unwrap().into_iter().find(is_wanted).unwrap();
        let ordinal = if number < 100 { number } else { 50 };
        assert_eq!((found.ordinal, found.key, found.first_seen), (ordinal, entry(ordinal).key, Some(Timestamp(3))));
        let modified_at = if ordinal.is_multiple_of(2) { Some(9) } else { (ordinal < 20).then_some(2) };
        assert_eq!(found.modified_at, modified_at.map(Timestamp));
        assert!(Block { segment: 8, ..block }.decode(bytes).is_err() && block.decode(&bytes[..20]).is_err());
    }
}
