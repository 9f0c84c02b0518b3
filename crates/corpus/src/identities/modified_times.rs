//! The stored form of [`Identity::modified_at`].
//!
//! The times follow the rows as a zstd skippable frame (RFC 8878), which release 0.4 ignores:
//!
//! ```text
//! magic, 4 bytes | length, 4 bytes | Unix milliseconds or 0, u64, per file | checksum, 32 bytes
//! ```
//!
//! The checksum also covers the digest of the rows. If the frame is missing or fails it, the times are unknown.

use types::{Digest, Timestamp};

use super::Identity;

const SKIPPABLE_MAGIC: u32 = 0x184d_2a51;
/// Number of bytes before the times.
const HEADER_BYTES: usize = 8;
const TIME_BYTES: usize = size_of::<u64>();
const CHECKSUM_BYTES: usize = 32;

/// Returns the bytes to append to the rows of `files`, whose digest is `rows`. There are none if no file has a time.
pub(super) fn encode(rows: &Digest, files: &[Option<Identity>]) -> Vec<u8> {
    let times = || files.iter().map(|file| file.as_ref()?.modified_at);
    if times().all(|time| time.is_none()) {
        return Vec::new();
    }
    frame(rows, &times().flat_map(|time| time.map_or(0, |time| time.0).to_le_bytes()).collect::<Vec<_>>())
}

/// Gives `files` the times in the frame at the end of `object`, if it has an intact one. Returns the rest of `object`.
pub(super) fn decode_into<'o>(files: &mut [Option<Identity>], rows: &Digest, object: &'o [u8]) -> &'o [u8] {
    let time_bytes = files.len() * TIME_BYTES;
    let Some(start) = object.len().checked_sub(HEADER_BYTES + time_bytes + CHECKSUM_BYTES) else { return object };
    let times = &object[start + HEADER_BYTES..][..time_bytes];
    if !object[start..].starts_with(&SKIPPABLE_MAGIC.to_le_bytes()) || object[start..] != frame(rows, times)[..] {
        return object;
    }
    for (file, time) in files.iter_mut().zip(times.as_chunks::<TIME_BYTES>().0) {
        if let Some(file) = file {
            file.modified_at = Some(u64::from_le_bytes(*time)).filter(|ms| *ms != 0).map(Timestamp);
        }
    }
    &object[..start]
}

fn frame(rows: &Digest, times: &[u8]) -> Vec<u8> {
    let checksum = Digest::of_parts([&rows.as_bytes()[..], times]);
    let length = u32::try_from(times.len() + CHECKSUM_BYTES).expect("a segment has few files");
    [&SKIPPABLE_MAGIC.to_le_bytes()[..], &length.to_le_bytes()[..], times, &checksum.as_bytes()[..]].concat()
}
