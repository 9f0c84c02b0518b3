//! Masked byte strings, the leaves of preconditions.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A masked byte string, which matches where `file & mask == bytes`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Hash, Default)]
pub struct Literal {
    pub bytes: Vec<u8>,
    pub mask: Vec<u8>,
}

impl Literal {
    pub(super) fn push(&mut self, byte: u8, mask: u8) {
        self.bytes.push(byte & mask);
        self.mask.push(mask);
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns whether the literal occurs in `file` at offset `at`.
    #[inline]
    pub fn matches_at(&self, file: &[u8], at: usize) -> bool {
        let Some(actual) = file.get(at..).and_then(|rest| rest.get(..self.len())) else { return false };
        let to_u64 = |bytes: &[u8; 8]| u64::from_le_bytes(*bytes);
        let ((actual, actual_rest), (mask, mask_rest), (bytes, bytes_rest)) =
            (actual.as_chunks::<8>(), self.mask.as_chunks::<8>(), self.bytes.as_chunks::<8>());
        actual.iter().zip(mask).zip(bytes).all(|((actual, mask), bytes)| to_u64(actual) & to_u64(mask) == to_u64(bytes))
            && actual_rest.iter().zip(mask_rest).zip(bytes_rest).all(|((actual, mask), byte)| actual & mask == *byte)
    }

    /// Returns the literal without leading and trailing wildcards.
    pub(super) fn trimmed(&self) -> Self {
        let start = self.mask.iter().position(|mask| *mask != 0).unwrap_or(self.len());
        let end = self.mask.iter().rposition(|mask| *mask != 0).map_or(start, |last| last + 1);
        Self { bytes: self.bytes[start..end].to_vec(), mask: self.mask[start..end].to_vec() }
    }

    /// Returns the length of the longest run of bytes without wildcards. Case-insensitive letters do not end a run.
    pub fn longest_known_run(&self) -> usize {
        self.mask.split(|mask| mask | 0x20 != 0xff).map(<[u8]>::len).max().unwrap_or(0)
    }
}

/// Tag byte at the end of a serialized literal: all bits are known, so no mask is stored.
const EXACT: u8 = 0;
/// Tag byte at the end of a serialized literal: a mask is stored after the literal's bytes.
const MASKED: u8 = 1;

/// Serializes the literal as a single byte string for speed. A ruleset has about 100,000 literals, which are decoded at
/// every startup.
impl Serialize for Literal {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_exact = self.mask.iter().fold(0xff, |all, mask| all & mask) == 0xff;
        let (mask, form): (&[u8], _) = if is_exact { (&[], EXACT) } else { (&self.mask, MASKED) };
        serializer.serialize_bytes(&[&self.bytes, mask, &[form]].concat())
    }
}

impl<'de> Deserialize<'de> for Literal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(LiteralVisitor)
    }
}

struct LiteralVisitor;

impl<'de> de::Visitor<'de> for LiteralVisitor {
    type Value = Literal;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a literal")
    }

    /// Handles formats without byte strings, such as JSON.
    fn visit_seq<A: de::SeqAccess<'de>>(self, sequence: A) -> Result<Literal, A::Error> {
        self.visit_bytes(&Vec::<u8>::deserialize(de::value::SeqAccessDeserializer::new(sequence))?)
    }

    fn visit_bytes<E: de::Error>(self, encoded: &[u8]) -> Result<Literal, E> {
        match encoded {
            [bytes @ .., EXACT] => Ok(Literal { bytes: bytes.to_vec(), mask: vec![0xff; bytes.len()] }),
            [both @ .., MASKED] if both.len().is_multiple_of(2) => {
                let (bytes, mask) = both.split_at(both.len() / 2);
                Ok(Literal { bytes: bytes.to_vec(), mask: mask.to_vec() })
            }
            _ => Err(E::invalid_value(de::Unexpected::Bytes(encoded), &self)),
        }
    }
}
