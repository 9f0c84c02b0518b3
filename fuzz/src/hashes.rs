//! Fuzzes the codec for a segment's hashes and its record of files that are not archives. Decoding must not panic, and
//! encoding must round-trip. A damaged object must not mark another file as a non-archive, because scans would then
//! miss that file's members.

use corpus::Hashes;
use types::{Digest, FileOrdinal, MAX_SEGMENT_FILES};

pub(crate) fn check(data: &[u8]) {
    let _ = Hashes::decode(data);

    let rows = &data[..data.len().min(MAX_SEGMENT_FILES)];
    let files = || (0..).take(rows.len()).map(FileOrdinal);
    let mut hashes = Hashes::unknown(rows.len());
    for (file, &row) in files().zip(rows) {
        if row & 1 != 0 {
            hashes.set(file, Digest::from_bytes([row; 32]));
        }
        if row & 2 != 0 {
            hashes.set_non_archive(file);
        }
    }
    let object = hashes.encode().to_vec();
    assert_eq!(Hashes::decode(&object).ok().as_ref(), Some(&hashes));

    // Random input almost never passes the checksums, so also damage a valid object. The record is at its end.
    let [position, mask, ..] = *data else { return };
    let mut flipped = object.clone();
    let position = object.len() - 1 - usize::from(position) % object.len();
    flipped[position] ^= mask;
    for damaged in [flipped, object[..position].to_vec(), [&object[..], data].concat()] {
        if let Ok(decoded) = Hashes::decode(&damaged) {
            assert_eq!(decoded.0, hashes.0);
            assert!(files().all(|file| !decoded.is_non_archive(file) || hashes.is_non_archive(file)));
        }
    }
}
