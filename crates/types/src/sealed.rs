//! Encrypted secrets. The `outbound` crate encrypts and decrypts them.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The ciphertext of a secret. Serialized as bytes, or as hex digits in text formats. `Debug` shows only its length.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Sealed(pub Vec<u8>);

impl Sealed {
    /// Maximum size of a ciphertext in a destination or feed.
    pub const MAX_BYTES: usize = 32 << 10;

    pub fn new(bytes: impl Into<Vec<u8>>) -> Self {
        Self(bytes.into())
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn validate(&self) -> Result<(), String> {
        match (1..=Self::MAX_BYTES).contains(&self.0.len()) {
            true => Ok(()),
            false => Err(format!("the encrypted secrets must have 1 to {} bytes", Self::MAX_BYTES)),
        }
    }
}

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sealed({} bytes)", self.0.len())
    }
}

impl Serialize for Sealed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match serializer.is_human_readable() {
            true => serializer.serialize_str(&hex::encode(&self.0)),
            false => serializer.serialize_bytes(&self.0),
        }
    }
}

impl<'de> Deserialize<'de> for Sealed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match deserializer.is_human_readable() {
            true => deserializer.deserialize_str(SealedVisitor),
            false => deserializer.deserialize_bytes(SealedVisitor),
        }
    }
}

struct SealedVisitor;

impl de::Visitor<'_> for SealedVisitor {
    type Value = Sealed;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes or hex digits")
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Sealed, E> {
        Ok(Sealed::new(bytes))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Sealed, E> {
        hex::decode(text).map(Sealed).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_as_hex_and_is_hidden_from_debug() {
        let sealed = Sealed::new([0, 171, 255]);
        assert_eq!(serde_json::to_string(&sealed).unwrap(), r#""00abff""#);
        assert_eq!(serde_json::from_str::<Sealed>(r#""00abff""#).unwrap(), sealed);
        assert_eq!(format!("{sealed:?}"), "Sealed(3 bytes)");
    }
}
