//! Deterministic test data with 16-byte keys and 200-byte values.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

use anyhow::{Context, Result};
use testkit::Rng;

pub(crate) const KEY_BYTES: usize = 16;
pub(crate) const VALUE_BYTES: usize = 200;

/// One of two dataset versions with the same keys but different values. A value's first byte identifies its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    First,
    Second,
}

impl Version {
    pub(crate) fn marker(self) -> u8 {
        match self {
            Self::First => b'a',
            Self::Second => b'b',
        }
    }
}

/// Writes `key:` and 12 digits, the format that `redis-benchmark` uses.
pub(crate) fn write_key(number: u64, key: &mut [u8; KEY_BYTES]) {
    *key = *b"key:000000000000";
    let mut rest = number;
    for digit in key[4..].iter_mut().rev() {
        *digit = b'0' + u8::try_from(rest % 10).expect("a digit");
        rest /= 10;
    }
}

/// Writes random characters with 6 bits of entropy per byte, so compression can save at most 25%.
pub(crate) fn write_value(number: u64, version: Version, value: &mut [u8; VALUE_BYTES]) {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut random = Rng::at_step(number ^ u64::from(version.marker()) << 56);
    for ten in value.chunks_mut(10) {
        let mut bits = random.next_u64();
        for character in ten {
            *character = LETTERS[usize::try_from(bits & 63).expect("6 bits")];
            bits >>= 6;
        }
    }
    value[0] = version.marker();
}

/// Writes a dataset source with one line per key, in key order.
pub(crate) fn write_csv(file: &Path, keys: u64, version: Version) -> Result<()> {
    let failed = || format!("failed to write {}", file.display());
    let mut out = BufWriter::with_capacity(1 << 20, File::create(file).with_context(failed)?);
    out.write_all(b"key,value\n").with_context(failed)?;
    let (mut key, mut value) = ([0; KEY_BYTES], [0; VALUE_BYTES]);
    for number in 0..keys {
        write_key(number, &mut key);
        write_value(number, version, &mut value);
        for part in [&key[..], b",", &value, b"\n"] {
            out.write_all(part).with_context(failed)?;
        }
    }
    out.flush().with_context(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_has_twelve_digits() {
        let mut key = [0; KEY_BYTES];
        write_key(1_234_567, &mut key);
        assert_eq!(&key, b"key:000001234567");
    }

    #[test]
    fn versions_have_different_markers_and_values() {
        let [mut first, mut second] = [[0; VALUE_BYTES]; 2];
        write_value(7, Version::First, &mut first);
        write_value(7, Version::Second, &mut second);
        assert_eq!((first[0], second[0]), (b'a', b'b'));
        assert_ne!(first[1..], second[1..]);
    }
}
