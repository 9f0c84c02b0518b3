//! Fuzzes the lines of `sha256sum`. Parsing must not panic, and must return any name that was escaped.

// The dataset crate links RocksDB, which takes too long to instrument. This module needs only the standard library.
#[path = "../../crates/dataset/src/build/source/checksum_line.rs"]
mod parser;

const HASH: &[u8] = b"0cc175b9c0f1b6a831c399e269772661";

pub(crate) fn check(data: &[u8]) {
    for line in [data.to_vec(), [HASH, data].concat(), [b"\\MD5 (", data, HASH].concat()] {
        if let Some(checksum) = parser::parse(&line) {
            assert!(!parser::is_ignored(&line) && checksum.hash.iter().all(u8::is_ascii_hexdigit));
            assert!(parser::detect(&line).is_none_or(|algorithm| algorithm == checksum.algorithm));
        }
    }
    let mut name = Vec::new();
    for byte in data {
        match byte {
            b'\\' => name.extend(b"\\\\"),
            b'\n' => name.extend(b"\\n"),
            b'\r' => name.extend(b"\\r"),
            _ => name.push(*byte),
        }
    }
    let lines: [[&[u8]; 4]; 3] =
        [[b"\\", HASH, b"  ", &name], [b"\\", HASH, b" *", &name], [b"\\MD5 (", &name, b") = ", HASH]];
    for line in lines {
        let expected = parser::Checksum { algorithm: "md5", hash: HASH, name: data.into() };
        assert_eq!(parser::parse(&line.concat()), Some(expected));
    }
}
