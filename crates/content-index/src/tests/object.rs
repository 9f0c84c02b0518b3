//! Tests of the stored format.

use super::*;
use crate::{Error, ROWS};

fn files() -> Vec<Vec<u8>> {
    let mut rng = Rng::new(3);
    [0, 3, 700, 9_000, 200_000].map(|len| content(&mut rng, len)).into()
}

fn open_fully(object: &[u8], sizes: &[u64]) -> Result<Index, Error> {
    let mut index = Index::open(object, &manifest(), sizes)?;
    index.load(0..ROWS, &object[Index::header_bytes(sizes.len())..])?;
    Ok(index)
}

/// If the encoding changed, existing indexes would cause false negatives. This digest is that of release 0.4,
/// whose signatures are still in use.
#[test]
fn encoding_is_stable() {
    let signatures: Vec<_> = files().iter().map(|file| Some(signature(file, 4))).collect();
    assert_eq!(Digest::of(&crate::encode_as(2, &manifest(), &signatures)).short().as_str(), "e2209b5f3619");
}

#[test]
fn size_follows_the_percentage() {
    let files = [content(&mut Rng::new(4), 1_024_000)];
    for percent in [2, 4, 8] {
        let overhead = Index::header_bytes(1) + 4 * ROWS;
        assert_eq!(object_of(&files, percent).len() - overhead, 10_240 * usize::from(percent));
    }
}

#[test]
fn any_damage_is_detected() {
    let (object, sizes) = (object_of(&files(), 4), sizes(&files()));
    open_fully(&object, &sizes).unwrap();
    let mut rng = Rng::new(5);
    let positions: Vec<_> = (0..400).chain((0..400).map(|_| rng.index(object.len()))).collect();
    for at in positions {
        let mut damaged = object.clone();
        damaged[at] ^= 1 << rng.index(8);
        assert!(open_fully(&damaged, &sizes).is_err(), "bit flipped in byte {at}");
        damaged[at..].fill(0);
        assert!(damaged == object || open_fully(&damaged, &sizes).is_err(), "zeros from byte {at}");
        assert_eq!(open_fully(&object[..at], &sizes).err(), Some(Error::Truncated));
    }
}

#[test]
fn rejects_data_from_another_place() {
    let (object, sizes) = (object_of(&files(), 4), sizes(&files()));
    assert_eq!(Index::open(&object, &Digest::of(b"other"), &sizes).err(), Some(Error::Mismatch));
    assert_eq!(Index::open(&object, &manifest(), &sizes[1..]).err(), Some(Error::Header));
    assert_eq!(Index::open(&object, &manifest(), &[1; 5]).err(), Some(Error::Header));

    let (mut index, header) = (open_fully(&object, &sizes).unwrap(), Index::header_bytes(5));
    assert_eq!(index.load(1..2, &object[header..]), Err(Error::Row { row: 1 }));
    let mut changed = files();
    changed[4][0] ^= 1;
    assert_eq!(index.load(0..1, &object_of(&changed, 4)[header..]), Err(Error::Row { row: 0 }));
}

#[test]
fn file_without_a_signature_is_always_a_candidate() {
    let object = encode(&manifest(), &[Some(signature(b"one", 4)), None]);
    let index = Index::open(&object, &manifest(), &[3, 3]).unwrap();
    assert_eq!(containing(&index, exact(b"something else")), [1]);
    assert_eq!([0, 1].map(|file| index.lacks_members(file)), [false, true]);
    assert_eq!([0, 1].map(|file| index.has_content(file, &Digest::of(b"one"))), [true, false]);
    assert!(!index.has_content(0, &Digest::of(b"two")));
}

#[test]
fn signature_must_fit_its_file() {
    let signature = signature(&files()[4], 4);
    let mut bytes = signature.encode();
    assert_eq!(Signature::decode(&bytes, 200_000, 4), Some(signature));
    assert_eq!(Signature::decode(&bytes, 100_000, 4), None);
    assert_eq!(Signature::decode(&bytes[..20], 200_000, 4), None);
    bytes[0] = 8;
    assert_eq!(Signature::decode(&bytes, 200_000, 4), None);
}

#[test]
fn signatures_are_recovered_only_from_a_complete_index() {
    let (files, object) = (files(), object_of(&files(), 4));
    let index = index_of(&files, 4);
    assert!(index.is_complete());
    for (file, content) in files.iter().enumerate() {
        assert_eq!(index.signature(file), Some(signature(content, 4)));
    }
    let truncated = Index::open(&object[..object.len() - 1], &manifest(), &sizes(&files)).unwrap();
    assert_eq!((truncated.is_complete(), truncated.signature(2)), (false, None));
}
