//! Fuzzes the codec for a segment's ctimes. Decoding must not panic, and encoding must round-trip.

use corpus::Ctimes;

pub(crate) fn check(data: &[u8]) {
    let _ = Ctimes::decode(data);

    let rows = data.as_chunks::<8>().0.iter().take(types::MAX_SEGMENT_FILES);
    let ctimes: Ctimes = rows.copied().map(i64::from_le_bytes).collect();
    let mut object = ctimes.encode().to_vec();
    assert_eq!(Ctimes::decode(&object).ok().as_ref(), Some(&ctimes));

    // Random input almost never passes the checksum, so also corrupt one byte of a valid object.
    if let [position, mask, ..] = *data {
        let position = usize::from(position) % object.len();
        object[position] ^= mask;
        assert!(Ctimes::decode(&object).ok().is_none_or(|decoded| decoded == ctimes));
    }
}
