//! Fuzzes the codec for a result's dataset values. Decoding must not panic, and encoding must round-trip.

use corpus::{DatasetValues, ValueDigests};
use types::{Digest, FileOrdinal, MAX_SEGMENT_FILES};

pub(crate) fn check(data: &[u8]) {
    let _ = DatasetValues::decode(data);
    // Random input almost never passes the checksum, so also decode it as the payload of a valid frame.
    if let Ok(values) = DatasetValues::decode(&frame(data)) {
        assert_eq!(DatasetValues::decode(&values.encode()).ok(), Some(values));
    }

    let rows = data.as_chunks::<5>().0.iter().take(MAX_SEGMENT_FILES);
    let digests = rows.map(|row| ValueDigests(row.map(u64::from)));
    let values: DatasetValues = (0..).map(FileOrdinal).zip(digests).collect();
    let mut object = values.encode().to_vec();
    assert_eq!(DatasetValues::decode(&object).ok().as_ref(), Some(&values));

    if let [position, mask, ..] = *data {
        let position = usize::from(position) % object.len();
        object[position] ^= mask;
        assert!(DatasetValues::decode(&object).ok().is_none_or(|decoded| decoded == values));
    }
}

/// Returns an object with the start of `payload`, in one uncompressed zstd block.
fn frame(payload: &[u8]) -> Vec<u8> {
    const ZSTD_HEADER: [u8; 6] = [0x28, 0xb5, 0x2f, 0xfd, 0, 0x38];
    let payload = &payload[..payload.len().min(1 << 16)];
    let digest = Digest::of_parts([&b"V\x01"[..], payload]);
    let last_block = ((payload.len() << 3) | 1).to_le_bytes();
    [&b"dragnetV\x01"[..], digest.as_bytes(), &ZSTD_HEADER, &last_block[..3], payload].concat()
}
