//! Detects a file's type from its magic bytes, for the `filetype` variable.
//!
//! Rules compare this variable with the exact type names of the Loki and THOR scanners, so a more specific name would
//! break them. This module therefore detects only formats that those scanners name and that have a fixed signature.

/// Number of leading bytes examined. The TAR signature starts at offset 257.
pub(crate) const HEADER_BYTES: usize = 264;

/// The type of a file that matches no signature.
pub(crate) const UNKNOWN: &str = "UNKNOWN";

/// Signatures and their type names. If one signature is a prefix of another, the longer signature must come first.
const SIGNATURES: &[(&[u8], &str)] = &[
    // Executables.
    (b"MZ", "EXE"),
    (b"\x7fELF", "ELF"),
    (b"\xfe\xed\xfa\xce", "MACH-O"),
    (b"\xfe\xed\xfa\xcf", "MACH-O"),
    (b"\xce\xfa\xed\xfe", "MACH-O"),
    (b"\xcf\xfa\xed\xfe", "MACH-O"),
    (b"\xca\xfe\xba\xbe", "Class"),
    // Documents.
    (b"%PDF", "PDF"),
    (b"{\\rt", "RTF"),
    (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "OLE"),
    (b"PK\x03\x04\x14\x00\x06\x00", "Office"),
    // Archives.
    (b"PK\x03\x04\x14\x00\x08\x00", "JAR"),
    (b"PK\x03\x04", "ZIP"),
    (b"PK\x05\x06", "PKZIP"),
    (b"Rar!\x1a\x07", "RAR"),
    (b"7z\xbc\xaf\x27\x1c", "7Zip"),
    (b"\x1f\x8b\x08", "GZIP"),
    (b"BZh", "BZip2"),
    (b"MSCF", "CAB"),
    // Images and video.
    (b"GIF8", "GIF"),
    (b"\xff\xd8\xff", "JPEG"),
    (b"FWS", "SWF"),
    (b"CWS", "SWF"),
    (b"ZWS", "SWF"),
    // Windows formats.
    (b"MDMP", "MDMP"),
    (b"regf", "Registry Hive"),
    (b"ElfFile\0", "EVTX"),
    (b"L\x00\x00\x00\x01\x14\x02\x00", "LNK"),
    // Scripts.
    (b"<?php", "PHP"),
    (b"<?xml", "XML"),
    (b"<%", "JSP"),
    (b"Function ", "VBS"),
    (b"@echo off", "BATCH"),
    (b"@ECHO OFF", "BATCH"),
    (b"#!/", "UNIX SCRIPT"),
    (b"#!", "Script"),
];

/// Returns the type name for a file that starts with `first_bytes`.
pub(crate) fn detect(first_bytes: &[u8]) -> &'static str {
    if first_bytes.get(257..262) == Some(b"ustar") {
        return "TAR";
    }
    let found = SIGNATURES.iter().find(|(signature, _)| first_bytes.starts_with(signature));
    found.map_or(UNKNOWN, |(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_signature_is_shadowed_by_an_earlier_prefix() {
        for (at, (signature, name)) in SIGNATURES.iter().enumerate() {
            let earlier = SIGNATURES[..at].iter().find(|(earlier, _)| signature.starts_with(earlier));
            assert_eq!(earlier, None, "{name} is never found");
            assert_eq!(detect(signature), *name);
        }
    }

    #[test]
    fn unrecognized_content_is_unknown() {
        assert_eq!((detect(b""), detect(b"M"), detect(b"plain text")), (UNKNOWN, UNKNOWN, UNKNOWN));
        let mut archive = [0; HEADER_BYTES];
        archive[257..262].copy_from_slice(b"ustar");
        assert_eq!(detect(&archive), "TAR");
    }
}
