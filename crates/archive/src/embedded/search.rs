//! Searches data for the signatures of archives, and verifies their headers.
//!
//! Programs that read archives contain the signatures too, so a signature alone means nothing. Rejecting one takes
//! constant time.

use std::{array, ops::Range, sync::LazyLock};

use memchr::memmem::Finder;

use super::rar;
use crate::{
    long_pass::{Poll, STEP_BYTES},
    source::{clamp, le16, le32, le64, to_usize},
    zip,
};

pub(crate) const MAX_SIGNATURE_BYTES: usize = 16;
/// Number of bytes that the prefilter accepts or rejects together. It accepts about 2% of such blocks of random data.
const BLOCK_BYTES: usize = 512;
/// Maximum size of a 7z header whose checksum is verified. Larger headers are nearly always compressed.
const MAX_VERIFIED_BYTES: usize = 512;

/// The kind of data to search. An overlay is searched for more formats, because it is rarer.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(crate) enum Scope {
    Data,
    /// Like `Data`, in a large file such as a memory image. A RAR archive without an end ends at its last block.
    Image,
    /// The data after a program.
    Overlay,
}

struct Signature {
    bytes: &'static [u8],
    /// The offset of 3 bytes of the signature that are rare in other data.
    rare: usize,
    scope: Scope,
    /// Verifies the signature at an offset, and returns the position of the archive.
    locate: fn(&[u8], usize) -> Option<Range<usize>>,
}

/// The signatures, ordered by scope.
const SIGNATURES: [Signature; 6] = [
    Signature { bytes: b"7z\xbc\xaf\x27\x1c", rare: 2, scope: Scope::Data, locate: locate_7z },
    Signature { bytes: b"Rar!\x1a\x07", rare: 3, scope: Scope::Data, locate: locate_rar },
    Signature { bytes: b"MSCF", rare: 1, scope: Scope::Data, locate: locate_cab },
    Signature { bytes: b"PK\x05\x06", rare: 1, scope: Scope::Data, locate: zip::ending_at },
    Signature { bytes: b"\xef\xbe\xad\xdeNullsoftInst", rare: 1, scope: Scope::Overlay, locate: locate_nsis },
    Signature { bytes: b"ISSetupStream\0", rare: 1, scope: Scope::Overlay, locate: |bytes, at| Some(at..bytes.len()) },
];
static FINDERS: LazyLock<[Finder<'static>; 6]> = LazyLock::new(|| SIGNATURES.map(|it| Finder::new(it.bytes)));

/// Returns the positions of the archives whose signatures start in `range`. Archives inside them are left out.
pub(crate) fn search(bytes: &[u8], range: Range<usize>, scope: Scope, poll: Poll<'_>) -> Vec<Range<usize>> {
    let (mut found, mut hits) = (Vec::<Range<usize>>::new(), Vec::new());
    let mut position = range.start;
    let mut polled_at = position;
    while position < range.end {
        if position >= polled_at + STEP_BYTES {
            poll();
            polled_at = position;
        }
        let block_end = range.end.min(position + BLOCK_BYTES);
        let block = &bytes[position..bytes.len().min(block_end + MAX_SIGNATURE_BYTES)];
        let may_match = match scope {
            Scope::Data | Scope::Image => may_have_signature::<4>(block),
            Scope::Overlay => may_have_signature::<6>(block),
        };
        if !may_match {
            position = block_end;
            continue;
        }
        for (signature, finder) in SIGNATURES.iter().zip(&*FINDERS).filter(|(signature, _)| signature.scope <= scope) {
            hits.extend(finder.find_iter(block).map(|offset| (position + offset, signature.locate)));
        }
        hits.sort_unstable_by_key(|(at, _)| *at);
        for (at, locate) in hits.drain(..) {
            if (position..block_end).contains(&at)
                && let Some(mut archive) = locate(bytes, at)
            {
                // A fragment would otherwise extend over gigabytes, and hide the archives in them.
                if scope == Scope::Image
                    && let Some(blocks) = rar::walk(&bytes[archive.start..])
                    && !blocks.is_encrypted
                {
                    archive.end = archive.start + blocks.end;
                }
                // A ZIP file is found by its end, after the archives that it stores.
                found.truncate(found.iter().rposition(|earlier| earlier.start < archive.start).map_or(0, |at| at + 1));
                position = archive.end;
                found.push(archive);
            }
        }
        position = position.max(block_end);
    }
    found
}

/// Returns false if `block` has none of the first `COUNT` signatures. This is faster than a search for each of them.
///
/// Of any 3 bytes, either the first 2 or the last 2 are at an even offset. It is therefore enough to compare aligned
/// 16-bit words, which the compiler does with vector instructions.
fn may_have_signature<const COUNT: usize>(block: &[u8]) -> bool {
    let words: [[u16; 2]; COUNT] = array::from_fn(|index| {
        let Signature { bytes, rare, .. } = SIGNATURES[index];
        [rare, rare + 1].map(|at| u16::from_le_bytes([bytes[at], bytes[at + 1]]))
    });
    let matches = |word| words.as_flattened().iter().fold(0, |any, known| any | u16::from(word == *known));
    block.as_chunks().0.iter().fold(0, |any, word| any | matches(u16::from_le_bytes(*word))) != 0
}

/// Verifies the checksums of the start header and of the header at the archive's end.
fn locate_7z(bytes: &[u8], at: usize) -> Option<Range<usize>> {
    const START_HEADER_BYTES: usize = 32;
    let start = bytes[at..].first_chunk::<START_HEADER_BYTES>()?;
    le32(start, 8).filter(|checksum| *checksum == crc32fast::hash(&start[12..]))?;
    let header_start = to_usize(le64(start, 12)?).checked_add(at + START_HEADER_BYTES)?;
    let end = header_start.checked_add(to_usize(le64(start, 20)?))?;
    // A header is either plain or encoded.
    let header = bytes.get(header_start..end).filter(|header| matches!(header, [0x01 | 0x17, ..]))?;
    (header.len() > MAX_VERIFIED_BYTES || crc32fast::hash(header) == le32(start, 28)?).then_some(at..end)
}

fn locate_rar(bytes: &[u8], at: usize) -> Option<Range<usize>> {
    let blocks = rar::walk(&bytes[at..]).filter(|blocks| blocks.has_content)?;
    Some(at..if blocks.is_complete { at + blocks.end } else { bytes.len() })
}

/// Checks the header's version and counts, and the first file entry. A cabinet's header has no checksum.
fn locate_cab(bytes: &[u8], at: usize) -> Option<Range<usize>> {
    const HEADER_BYTES: u32 = 36;
    const FIRST_CONTINUED_FOLDER: u16 = 0xfffd;
    let cabinet = clamp(bytes, at as u64, le32(bytes, at + 8)?.into());
    let (folders, files, flags) = (le16(cabinet, 26)?, le16(cabinet, 28)?, le16(cabinet, 30)?);
    let first_file = le32(cabinet, 16).filter(|offset| *offset >= HEADER_BYTES + 8 * u32::from(folders))? as usize;
    let folder = le16(cabinet, first_file + 8)?;
    let is_valid = cabinet[4..8] == [0; 4]
        && cabinet[24..26] == [3, 1]
        && files > 0
        && flags < 8
        && (folder < folders || folder >= FIRST_CONTINUED_FOLDER)
        && *cabinet.get(first_file + 16)? >= b' ';
    is_valid.then_some(at..at + cabinet.len())
}

/// Locates the data of an NSIS installer, whose header has 4 bytes of flags before the signature.
fn locate_nsis(bytes: &[u8], at: usize) -> Option<Range<usize>> {
    const HEADER_BYTES: u32 = 28;
    let start = at.checked_sub(4)?;
    let length = le32(bytes, start + 24).filter(|length| *length > HEADER_BYTES)?;
    Some(start..bytes.len().min(start + length as usize))
}
