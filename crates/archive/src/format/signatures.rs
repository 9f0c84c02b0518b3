//! Recognizes formats whose signature is too short to identify them, by checking other fields of their headers.

use memchr::{memchr, memmem};

use crate::{
    compression, pyinstaller,
    source::{array, le16, le32},
};

/// The first byte of nearly every zlib stream.
pub(crate) const ZLIB_START: u8 = 0x78;
const DMG_TRAILER_BYTES: usize = 512;
/// The position of the superblock in ext and HFS file systems.
const SUPERBLOCK: usize = 1024;
/// Maximum distance from the end of a phar's stub to the first zero byte, which is in the length of its manifest.
const PHAR_STUB_END_BYTES: usize = 32;

fn has(bytes: &[u8], offset: usize, signature: &[u8]) -> bool {
    bytes.get(offset..offset + signature.len()) == Some(signature)
}

/// Detects a compressed file, except for a DMG file or PyInstaller package whose first block is a zlib stream.
pub(super) fn is_compressed(bytes: &[u8]) -> bool {
    compression::detect(bytes) && !(bytes.starts_with(&[ZLIB_START]) && (is_dmg(bytes) || pyinstaller::detect(bytes)))
}

pub(super) fn is_dmg(bytes: &[u8]) -> bool {
    const SIGNATURE: &[u8] = b"koly\0\0\0\x04\0\0\x02\0";
    has(bytes, bytes.len().saturating_sub(DMG_TRAILER_BYTES), SIGNATURE) || bytes.starts_with(SIGNATURE)
}

pub(super) fn is_apple_archive(bytes: &[u8]) -> bool {
    matches!(array(bytes, 0).as_ref(), Some(b"AA01" | b"YAA1")) && has(bytes, 6, b"TYP1")
}

pub(super) fn is_apple_partition_map(bytes: &[u8]) -> bool {
    matches!(bytes, [b'E', b'R', 2 | 4 | 8 | 16, 0, ..]) && [512, 2048].iter().any(|at| has(bytes, *at, b"PM\0\0"))
}

/// Checks that the first member has a DOS file name and is followed by another header.
pub(super) fn is_arc(bytes: &[u8]) -> bool {
    const HEADER_BYTES: usize = 29;
    matches!(bytes, [0x1a, 2..=11, b'!'..=b'~', b'!'..=b'~', ..])
        && le32(bytes, 15).is_some_and(|size| has(bytes, HEADER_BYTES + size as usize, b"\x1a"))
        && bytes[2..15].contains(&0)
}

pub(super) fn is_arj(bytes: &[u8]) -> bool {
    let end = 4 + le16(bytes, 2).map_or(0, usize::from);
    bytes.starts_with(b"\x60\xea")
        && end > 4
        && le32(bytes, end).is_some_and(|crc| crc == crc32fast::hash(&bytes[4..end]))
}

pub(super) fn is_compress(bytes: &[u8]) -> bool {
    // The third byte is the width of the longest code, with or without block mode.
    matches!(bytes, [0x1f, 0x9d, 9..=16 | 0x89..=0x90, ..])
}

pub(super) fn is_compressed_swf(bytes: &[u8]) -> bool {
    match bytes {
        [b'C', b'W', b'S', 1..64, _, _, _, _, method, flags, ..] => {
            method & 0x8f == 8 && u16::from_be_bytes([*method, *flags]).is_multiple_of(31)
        }
        // The LZMA data starts with a zero byte.
        [b'Z', b'W', b'S', 1..64, ..] => has(bytes, 17, b"\0"),
        _ => false,
    }
}

pub(super) fn is_ext(bytes: &[u8]) -> bool {
    let field = |offset| le32(bytes, SUPERBLOCK + offset);
    // The fields are the first data block, the block size's exponent, the blocks per group, and the revision.
    has(bytes, SUPERBLOCK + 56, b"\x53\xef")
        && matches!([20, 24, 32, 76].map(field), [Some(0..=1), Some(0..=6), Some(1..), Some(0..=1)])
}

pub(super) fn is_hfs(bytes: &[u8]) -> bool {
    let block_bytes = |offset| array(bytes, SUPERBLOCK + offset).map_or(0, u32::from_be_bytes);
    match bytes.get(SUPERBLOCK..) {
        Some([b'H', b'+', 0, 4, ..] | [b'H', b'X', 0, 5, ..]) => block_bytes(40).is_power_of_two(),
        // The volume bitmap starts in sector 3.
        Some([b'B', b'D', ..]) => has(bytes, SUPERBLOCK + 14, b"\0\x03") && block_bytes(20).is_multiple_of(512),
        _ => false,
    }
}

pub(super) fn is_installshield(bytes: &[u8]) -> bool {
    matches!(bytes, [b'I', b'S', b'c', b'(', _, _, _, 1..=4, ..] | [0x13, 0x5d, 0x65, 0x8c, 0x3a, 1, 2, 0, ..])
        || bytes.starts_with(b"InstallShield\0")
        || bytes.starts_with(b"ISSetupStream\0")
}

/// Verifies the length and the checksum of the first record.
pub(super) fn is_intel_hex(bytes: &[u8]) -> bool {
    const MAX_RECORD_BYTES: usize = 260;
    let Some(digits) = bytes.strip_prefix(b":") else { return false };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let pairs = digits.as_chunks().0.iter().take(MAX_RECORD_BYTES);
    let record: Vec<u32> = pairs.map_while(|&[high, low]| Some(digit(high)? << 4 | digit(low)?)).collect();
    matches!(record[..], [length @ 1..=255, _, _, 0..=5, ..] if record.len() == length as usize + 5)
        && record.iter().sum::<u32>().is_multiple_of(256)
}

/// Checks the type and the length of the first node, in either byte order.
pub(super) fn is_jffs2(bytes: &[u8]) -> bool {
    matches!(bytes, [0x85, 0x19, 1..=4, 0x20 | 0xe0, _, _, 0, 0, ..] | [0x19, 0x85, 0x20 | 0xe0, 1..=4, 0, 0, ..])
}

pub(super) fn is_lha(bytes: &[u8]) -> bool {
    let is_method = |method: &[u8]| {
        matches!(
            method,
            [b'l', b'h', b'0'..=b'7' | b'd'] | [b'l', b'z', b'4' | b'5' | b's'] | [b'p', b'm', b'0'..=b'2']
        )
    };
    matches!(bytes, [_, _, b'-', _, _, _, b'-', ..]) && is_method(&bytes[3..6]) && matches!(bytes.get(20), Some(0..=3))
}

pub(super) fn is_lzfse(bytes: &[u8]) -> bool {
    matches!(bytes, [b'b', b'v', b'x', b'1' | b'2' | b'n' | b'-', .., b'b', b'v', b'x', b'$'])
}

pub(super) fn is_pack(bytes: &[u8]) -> bool {
    // The original size and the depth of the Huffman tree follow the signature.
    matches!(bytes, [0x1f, 0x1e, 0, _, _, _, 1..=24, 0..=2, ..])
}

/// Detects an encrypted message by its armor or by its first packet, which holds the session key.
pub(super) fn is_pgp_message(bytes: &[u8]) -> bool {
    match bytes {
        // A passphrase: the length, the version, the cipher, the key derivation and its hash function.
        [0x8c | 0xc3, 4 | 12 | 13 | 30 | 46, 4, 1..=13, 0 | 1 | 3, 1..=11, ..] => true,
        // A public key: the length, the version, the key's ID and its algorithm.
        [0x85, 1..=4, _, 3, rest @ ..]
        | [0x84 | 0xc1, 0x40..0xc0, 3, rest @ ..]
        | [0xc1, 0xc0..=0xc3, _, 3, rest @ ..] => {
            matches!(rest.get(8..10), Some([1 | 16 | 18, 1..=16]))
        }
        _ => bytes.starts_with(b"-----BEGIN PGP MESSAGE-----"),
    }
}

/// Detects a PHP archive by the end of its signature. If it has none, looks for binary data directly after a script.
pub(super) fn is_phar(bytes: &[u8]) -> bool {
    let ends_stub = |end: usize| {
        memmem::find(&bytes[end.saturating_sub(PHAR_STUB_END_BYTES)..end], b"__HALT_COMPILER();").is_some()
    };
    bytes.ends_with(b"\0\0\0GBMB") || (bytes.starts_with(b"<?php") && memchr(0, bytes).is_some_and(ends_stub))
}

pub(super) fn is_pst(bytes: &[u8]) -> bool {
    matches!(bytes, [b'!', b'B', b'D', b'N', _, _, _, _, _, _, 14..=37, 0, ..])
}

/// Detects the versions, byte orders and vendor signatures that the `squashfs` module does not accept.
pub(super) fn is_squashfs_variant(bytes: &[u8]) -> bool {
    matches!(array(bytes, 0).as_ref(), Some(b"hsqs" | b"sqsh" | b"shsq" | b"qshs" | b"hsqt" | b"tqsh" | b"sqlz"))
        && matches!(array(bytes, 28), Some([1..=4, 0] | [0, 1..=4]))
}

/// Detects a firmware volume, a capsule, or an Intel flash image.
pub(super) fn is_uefi(bytes: &[u8]) -> bool {
    const CAPSULES: [&[u8; 8]; 4] = [
        b"\xbd\x86\x66\x3b\x76\x0d\x30\x40",
        b"\x8b\xa6\x3c\x4a\x23\x77\xfb\x48",
        b"\xb9\x82\x91\x53\xb5\xab\x91\x43",
        b"\xed\xd5\xcb\x6d\x2d\xe8\x44\x4c",
    ];
    has(bytes, 36, b"\0\0\0\0_FVH")
        || has(bytes, 12, b"\xff\xff\xff\xff\x5a\xa5\xf0\x0f")
        || bytes.first_chunk().is_some_and(|start| CAPSULES.contains(&start))
}

pub(super) fn is_ufs(bytes: &[u8]) -> bool {
    const MAGIC_OFFSET: usize = 1372;
    // The positions of the superblock and the magic numbers of versions 1 and 2.
    [(8 << 10, 0x0001_1954_u32), (64 << 10, 0x1954_0119)].into_iter().any(|(at, magic)| {
        le32(bytes, at + MAGIC_OFFSET).is_some_and(|found| found == magic || found == magic.swap_bytes())
            && matches!(array(bytes, at + 48), Some([0, 16 | 32 | 64 | 128, 0, 0] | [0, 0, 16 | 32 | 64 | 128, 0]))
    })
}
