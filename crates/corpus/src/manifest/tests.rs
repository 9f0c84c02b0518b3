use proptest::prelude::*;

use super::*;

fn file(key: &[u8], size: u64) -> FileEntry {
    FileEntry { key: key.to_vec(), size, etag: format!("1-{size:x}-2") }
}

fn sample() -> Manifest {
    Manifest {
        files: vec![file(b"bin/ls", 140_000), file(b"odd \xff\xfe\n\\name", 0), file(b"z", u64::MAX)],
        discriminator: 0,
    }
}

#[test]
fn non_utf8_names_round_trip() {
    let (digest, bytes) = sample().encode();
    assert_eq!(Manifest::decode(&digest, &bytes).unwrap(), sample());
}

#[test]
fn digest_is_stable_and_depends_on_content() {
    let (digest, _) = sample().encode();
    assert_eq!(digest, sample().descriptor().manifest);
    // Golden value for format 1. If it changes, the format has changed.
    assert_eq!(digest.to_string(), "08d6cafcd02277d9919bbb7bb546b4b3bbabe313bca5c889e012b4521b0b1bfd");

    let mut other = sample();
    other.files[1].etag.push('0');
    assert_ne!(digest, other.encode().0);
}

#[test]
fn descriptor_saturates_on_overflow() {
    let descriptor = sample().descriptor();
    assert_eq!((descriptor.files, descriptor.bytes), (3, u64::MAX));
}

#[test]
fn rejects_manifest_with_another_digest() {
    let (_, bytes) = sample().encode();
    let other = Digest::of(b"other");
    assert!(matches!(Manifest::decode(&other, &bytes), Err(Error::Digest { expected, .. }) if expected == other));
}

#[test]
fn every_truncation_and_every_bit_flip_is_an_error() {
    let (digest, bytes) = sample().encode();
    for len in 0..bytes.len() {
        assert!(Manifest::decode(&digest, &bytes[..len]).is_err(), "cut to {len} bytes");
    }
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        // A flip in zstd's header may go undetected, but then the content must be unchanged.
        if let Ok(manifest) = Manifest::decode(&digest, &flipped) {
            assert_eq!(manifest, sample(), "bit {bit}");
        }
    }
}

#[test]
fn corrupt_header_is_not_reported_as_a_newer_format() {
    let (digest, bytes) = sample().encode();
    for index in 0..16 {
        let mut corrupt = bytes.to_vec();
        corrupt[index] ^= 2;
        assert!(matches!(Manifest::decode(&digest, &corrupt), Err(Error::Corrupt { .. })), "byte {index}");
    }
}

#[test]
fn reports_other_kinds_and_newer_formats() {
    let (_, bytes) = frame::pack(Kind { tag: b'H', ..KIND }, b"");
    assert!(matches!(Manifest::decode(&Digest::of(b""), &bytes), Err(Error::Format { expected: "a manifest" })));
    let (_, bytes) = frame::pack(Kind { format: 2, ..KIND }, b"");
    assert!(matches!(Manifest::decode(&Digest::of(b""), &bytes), Err(Error::Format { .. })));
}

/// Decodes an arbitrary payload, wrapped with a valid digest.
fn decode_payload(payload: &[u8]) -> Result<Manifest, Error> {
    let (digest, bytes) = frame::pack(KIND, payload);
    Manifest::decode(&digest, &bytes)
}

#[test]
fn rejects_invalid_counts_and_lengths() {
    let one_file = |count: u32, key_len: u16| {
        let mut payload = count.to_le_bytes().to_vec();
        payload.extend_from_slice(&key_len.to_le_bytes());
        payload.extend_from_slice(b"k");
        payload.extend_from_slice(&[0; 10]);
        payload
    };
    assert!(decode_payload(&one_file(1, 1)).is_ok());

    let assert_corrupt = |payload: &[u8]| assert!(matches!(decode_payload(payload), Err(Error::Corrupt { .. })));
    assert_corrupt(&one_file(0, 1));
    assert_corrupt(&one_file(2, 1));
    assert_corrupt(&one_file(u32::MAX, 1));
    assert_corrupt(&one_file(1, 2));
    assert_corrupt(&one_file(1, u16::MAX));
    assert_corrupt(&[&one_file(1, 1)[..], b"extra"].concat());
    assert_corrupt(&[&one_file(1, 1)[..], &[0; 4]].concat());
    assert_corrupt(&vec![0; MAX_PAYLOAD_BYTES + 1]); // a decompression bomb
}

proptest! {
    #[test]
    fn random_content_never_panics(payload in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = decode_payload(&payload);
        let _ = Manifest::decode(&Digest::of(b""), &payload);
    }

    #[test]
    fn any_manifest_round_trips(keys in prop::collection::vec((prop::collection::vec(any::<u8>(), 0..40), any::<u64>()), 1..50)) {
        let manifest = Manifest { files: keys.iter().map(|(key, size)| file(key, *size)).collect(), discriminator: 0 };
        let (digest, bytes) = manifest.encode();
        prop_assert_eq!(Manifest::decode(&digest, &bytes).unwrap(), manifest);
    }
}
