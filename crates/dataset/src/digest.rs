//! The content digest, which identifies a set of records regardless of their order and sharding.

use std::{fmt, iter::Sum, ops::AddAssign, str::FromStr};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

/// Records up to this size are hashed in one call from a stack buffer.
const SMALL_RECORD_BYTES: usize = 512;

/// The sum modulo 2^128 of the XXH3-128 hashes of all records. Each hash covers the key length (u32, little-endian),
/// key and value.
///
/// Addition is commutative, so a dataset's digest is the sum of its shards' digests. The digest detects accidental
/// corruption, but not tampering. The SHA-256 digests of the files detect tampering.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ContentDigest(u128);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid content digest {text:?}: expected 32 hex digits")]
pub struct ContentDigestError {
    text: String,
}

impl ContentDigest {
    /// Adds one record. `key` is at most 64 KiB, `value` at most 512 MiB.
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        self.0 = self.0.wrapping_add(hash_record(key, value));
    }

    /// Returns the first 8 hex digits, as used in version IDs.
    pub fn short(&self) -> String {
        self.to_string()[..8].to_owned()
    }
}

impl AddAssign for ContentDigest {
    fn add_assign(&mut self, other: Self) {
        self.0 = self.0.wrapping_add(other.0);
    }
}

impl Sum for ContentDigest {
    fn sum<I: Iterator<Item = Self>>(digests: I) -> Self {
        digests.fold(Self::default(), |mut sum, digest| {
            sum += digest;
            sum
        })
    }
}

fn hash_record(key: &[u8], value: &[u8]) -> u128 {
    let length = u32::try_from(key.len()).expect("keys are at most 64 KiB").to_le_bytes();
    let total = length.len() + key.len() + value.len();
    if total <= SMALL_RECORD_BYTES {
        let mut bytes = [0; SMALL_RECORD_BYTES];
        let (head, rest) = bytes[..total].split_at_mut(length.len());
        head.copy_from_slice(&length);
        rest[..key.len()].copy_from_slice(key);
        rest[key.len()..].copy_from_slice(value);
        return xxh3_128(&bytes[..total]);
    }
    let mut hasher = Xxh3::new();
    hasher.update(&length);
    hasher.update(key);
    hasher.update(value);
    hasher.digest128()
}

impl fmt::Display for ContentDigest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:032x}", self.0)
    }
}

impl fmt::Debug for ContentDigest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "ContentDigest({})", self.short())
    }
}

impl FromStr for ContentDigest {
    type Err = ContentDigestError;

    fn from_str(text: &str) -> Result<Self, ContentDigestError> {
        let invalid = || ContentDigestError { text: text.chars().take(80).collect() };
        if text.len() != 32 || !text.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'a'..=b'f')) {
            return Err(invalid());
        }
        u128::from_str_radix(text, 16).map(Self).map_err(|_| invalid())
    }
}

impl TryFrom<String> for ContentDigest {
    type Error = ContentDigestError;

    fn try_from(text: String) -> Result<Self, ContentDigestError> {
        text.parse()
    }
}

impl From<ContentDigest> for String {
    fn from(digest: ContentDigest) -> Self {
        digest.to_string()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn digest_of(records: &[(Vec<u8>, Vec<u8>)]) -> ContentDigest {
        let mut digest = ContentDigest::default();
        records.iter().for_each(|(key, value)| digest.add(key, value));
        digest
    }

    #[test]
    fn digest_matches_the_documented_format() {
        let mut digest = ContentDigest::default();
        digest.add(b"key", b"value");
        assert_eq!(digest.0, xxh3_128(b"\x03\0\0\0keyvalue"));
        // The format is released, so this value must never change.
        assert_eq!(digest.to_string().parse(), Ok(digest));
    }

    #[test]
    fn digest_depends_on_the_key_boundary() {
        assert_ne!(digest_of(&[(b"ab".into(), b"c".into())]), digest_of(&[(b"a".into(), b"bc".into())]));
    }

    #[test]
    fn rejects_malformed_digests() {
        for text in ["", "0", "+0000000000000000000000000000000", "0000000000000000000000000000000G"] {
            assert!(text.parse::<ContentDigest>().is_err(), "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn digest_is_independent_of_order_and_sharding(
            mut records in prop::collection::vec(
                (prop::collection::vec(any::<u8>(), 1..40), prop::collection::vec(any::<u8>(), 0..900)), 0..30),
            cut in any::<prop::sample::Index>(),
        ) {
            let total = digest_of(&records);
            records.reverse();
            prop_assert_eq!(digest_of(&records), total);
            let (left, right) = records.split_at(cut.index(records.len() + 1));
            prop_assert_eq!([digest_of(left), digest_of(right)].into_iter().sum::<ContentDigest>(), total);
        }

        #[test]
        fn one_changed_byte_changes_the_digest(
            key in prop::collection::vec(any::<u8>(), 1..40),
            value in prop::collection::vec(any::<u8>(), 1..900),
            at in any::<prop::sample::Index>(),
        ) {
            let mut changed = value.clone();
            changed[at.index(value.len())] ^= 1;
            prop_assert_ne!(digest_of(&[(key.clone(), value)]), digest_of(&[(key, changed)]));
        }
    }
}
