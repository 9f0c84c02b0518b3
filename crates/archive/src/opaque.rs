//! Recognizes content that looks encrypted, although no signature says so.

use crate::Options;

/// Minimum size of opaque content. Keys, tokens and cache entries are smaller.
const MIN_OPAQUE_BYTES: usize = 128 << 10;
/// The limit of the chi-squared test for ciphertext, whose blocks have a mean of 255 and a standard deviation of 23.
const MAX_CIPHERTEXT_CHI_SQUARED: usize = 400;
/// The limit that also admits most compressed data.
const MAX_COMPRESSED_CHI_SQUARED: usize = 1024;

/// The starts of pictures, audio, video, fonts, documents and programs, which can look random without hiding files.
const ORDINARY_STARTS: &[&[u8]] = &[
    b"\xff\xd8\xff",
    b"\x89PNG",
    b"GIF8",
    b"II*\0",
    b"MM\0*",
    b"IIRO",
    b"IIU\0",
    b"II\xbc",
    b"FUJIFILM",
    b"8BPS",
    b"\xff\x0a",
    b"\xff\x4f\xff\x51",
    b"RIFF",
    b"FORM",
    b"OggS",
    b"fLaC",
    b"caff",
    b"#!AMR",
    b"ID3",
    b"\xff\xfb",
    b"\xff\xf3",
    b"\xff\xf1",
    b"\x1a\x45\xdf\xa3",
    b"\x30\x26\xb2\x75",
    b"\x06\x0e\x2b\x34",
    b"FLV\x01",
    b".RMF",
    b"\0\0\x01",
    b"\0\0\0\x01\x67",
    b"\0\0\0\x01\x40",
    b"wOFF",
    b"wOF2",
    b"%PDF",
    b"AT&TFORM",
    b"MZ",
    b"\x7fELF",
    b"\xcf\xfa\xed\xfe",
    b"\xca\xfe\xba\xbe",
];
/// The types of the first box in MP4, QuickTime, HEIF, JPEG 2000 and JPEG XL files.
const MEDIA_BOXES: [&[u8]; 9] = [b"ftyp", b"styp", b"moov", b"moof", b"mdat", b"free", b"wide", b"jP  ", b"JXL "];

/// Returns whether content that is no archive may be an encrypted collection, whatever its name.
///
/// This applies only if `options` allow large containers. Elsewhere, such a file is just a file.
pub fn is_opaque(bytes: &[u8], options: &Options<'_>) -> bool {
    options.limits.max_container_bytes > 0
        && bytes.len() >= MIN_OPAQUE_BYTES
        && !is_ordinary(bytes)
        && is_uniform(bytes, MAX_CIPHERTEXT_CHI_SQUARED)
}

/// Returns whether most of a file looks encrypted or compressed.
pub(crate) fn looks_random(bytes: &[u8]) -> bool {
    is_uniform(bytes, MAX_COMPRESSED_CHI_SQUARED)
}

fn is_ordinary(bytes: &[u8]) -> bool {
    // An MPEG transport stream has a sync byte in each packet.
    let has_packets = |first: usize, size: usize| (0..4).all(|index| bytes.get(first + index * size) == Some(&0x47));
    ORDINARY_STARTS.iter().any(|start| bytes.starts_with(start))
        || bytes.get(4..8).is_some_and(|kind| MEDIA_BOXES.contains(&kind))
        || has_packets(0, 188)
        || has_packets(4, 192)
}

/// Returns whether most of 16 blocks that are spread over `bytes` pass a chi-squared test for a uniform distribution.
fn is_uniform(bytes: &[u8], max_chi_squared: usize) -> bool {
    const BLOCKS: usize = 16;
    const BLOCK_BYTES: usize = 4096;
    const EXPECTED: usize = BLOCK_BYTES / 256;
    if bytes.len() < BLOCKS * BLOCK_BYTES {
        return false;
    }
    let fails = |part: &&[u8]| {
        if has_few_values(&part[..256]) {
            return true;
        }
        let mut counts = [0_usize; 256];
        for byte in &part[..BLOCK_BYTES] {
            counts[usize::from(*byte)] += 1;
        }
        counts.iter().map(|count| count.abs_diff(EXPECTED).pow(2)).sum::<usize>() > max_chi_squared * EXPECTED
    };
    // Stopping at the fourth failure keeps ordinary files cheap.
    bytes.chunks_exact(bytes.len() / BLOCKS).filter(fails).nth(BLOCKS / 4 - 1).is_none()
}

/// Rules out text and padding from 256 bytes. Random ones have about 162 distinct values, with a deviation of 5.
fn has_few_values(sample: &[u8]) -> bool {
    let mut is_present = [false; 256];
    for byte in sample {
        is_present[usize::from(*byte)] = true;
    }
    is_present.iter().filter(|is_present| **is_present).count() < 110
}
