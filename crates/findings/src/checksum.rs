//! A checksum of a whole Parquet file, embedded in the file.
//!
//! ```text
//! PAR1 | pages ... | "DGSEAL01" + SHA-256 of the other bytes | footer | its length, 4 bytes | PAR1
//! ```
//! Readers locate the footer from the end of the file and the pages by offset, so they ignore bytes between the pages
//! and the footer.
//!
//! Parquet's own checksums are optional and exclude the footer, and a corrupt footer causes arbitrary allocations and
//! seeks. This checksum is therefore verified before parsing. It detects corruption, not tampering.

use bytes::Bytes;
use types::Digest;

const MARKER: &[u8; 8] = b"DGSEAL01";
const CHECKSUM_BYTES: usize = MARKER.len() + 32;
const MAGIC: &[u8; 4] = b"PAR1";
/// Size of the footer length field plus the closing magic number.
const TAIL_BYTES: usize = 8;

/// Inserts the checksum into a finished Parquet file.
pub(crate) fn insert(mut file: Vec<u8>) -> Bytes {
    let footer = footer_start(&file).expect("a finished Parquet file ends with its footer");
    let digest = digest(&file[..footer], &file[footer..]);
    file.splice(footer..footer, MARKER.iter().chain(digest.as_bytes()).copied());
    file.into()
}

/// Verifies the checksum. The error describes the corruption.
pub(crate) fn verify(file: &[u8]) -> Result<(), &'static str> {
    let footer = footer_start(file).ok_or("not a Parquet file, or truncated")?;
    let (before, footer) = file.split_at(footer);
    let (pages, checksum) = before.split_last_chunk::<CHECKSUM_BYTES>().ok_or("missing checksum")?;
    let expected = checksum.strip_prefix(MARKER).ok_or("missing checksum")?;
    if digest(pages, footer).as_bytes() == expected { Ok(()) } else { Err("checksum mismatch") }
}

/// Returns whether an encoded findings object matches its checksum. The check is much cheaper than decoding the object.
pub fn is_intact(file: &[u8]) -> bool {
    verify(file).is_ok()
}

fn digest(pages: &[u8], footer: &[u8]) -> Digest {
    Digest::of_parts([pages, footer])
}

fn footer_start(file: &[u8]) -> Option<usize> {
    let (_, tail) = file.split_last_chunk::<TAIL_BYTES>()?;
    let (len, magic) = tail.split_first_chunk::<4>()?;
    if magic != MAGIC || !file.starts_with(MAGIC) {
        return None;
    }
    let footer_bytes = usize::try_from(u32::from_le_bytes(*len)).ok()?;
    file.len().checked_sub(TAIL_BYTES)?.checked_sub(footer_bytes)
}
