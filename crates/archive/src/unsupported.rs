//! Recognizes archives that cannot be unpacked, so that they do not count as clean.

use crate::source::{le16, le32};

/// The offset, signature and name of each format.
///
/// To avoid matching ordinary files, each signature is long or contains a non-text byte.
const SIGNATURES: &[(usize, &[u8], &str)] = &[
    (7, b"**ACE**", "ACE"),
    (0, b"ALZ\x01", "ALZip"),
    (0, b"ITSF\x03\0\0\0", "CHM"),
    (0, b"EGGA\0\x01", "EGG"),
    (0, b"\x04\x22\x4d\x18", "LZ4"),
    (0, b"\x02\x21\x4c\x18", "LZ4"),
    (0, b"LZIP\x01", "lzip"),
    (0, b"\x89LZO\0\r\n\x1a\n", "lzop"),
    (0, b"SZDD\x88\xf0\x27\x33", "MS-DOS compress"),
    (0, b"KWAJ\x88\xf0\x27\xd1", "MS-DOS compress"),
    (4, b"\xef\xbe\xad\xdeNullsoftInst", "NSIS"),
    (0, b"\xff\x06\0\0sNaPpY", "Snappy"),
    (0, b"StuffIt (c)1997-", "StuffIt"),
    (0, b"\x78\x9f\x3e\x22", "TNEF"),
    (32 << 10, b"\0BEA01\x01", "UDF"),
    (0, b"MSWIM\0\0\0", "WIM"),
    (0, b"xar!\0", "XAR"),
    (0, b"\x37\xe4\x53\x96\xc9\xdb\xd6\x07", "zisofs"),
];

/// Returns the name of the format.
pub(crate) fn detect(head: &[u8]) -> Option<&'static str> {
    match head {
        // The third byte is the width of the longest code, with or without block mode.
        [0x1f, 0x9d, 9..=16 | 0x89..=0x90, ..] => Some("compress"),
        [0x60, 0xea, ..] if is_arj(head) => Some("ARJ"),
        [b'I', b'S', b'c', b'(', _, _, _, 1..=4, ..] => Some("InstallShield"),
        [_, _, b'-', b'l', b'h', b'0'..=b'7' | b'd', b'-', ..] if matches!(head.get(20), Some(0..=3)) => Some("LHA"),
        [b'h', b's', b'q', b's', ..] if matches!(head.get(28..30), Some([1..=4, 0])) => Some("SquashFS"),
        _ => SIGNATURES
            .iter()
            .find(|(offset, signature, _)| {
                head.get(*offset) == signature.first() && head[*offset..].starts_with(signature)
            })
            .map(|&(_, _, name)| name),
    }
}

/// Detects an ARJ archive. Also verifies the checksum of the main header, because the signature has only 2 bytes.
fn is_arj(head: &[u8]) -> bool {
    let end = 4 + le16(head, 2).map_or(0, usize::from);
    end > 4 && le32(head, end).is_some_and(|checksum| checksum == crc32fast::hash(&head[4..end]))
}
