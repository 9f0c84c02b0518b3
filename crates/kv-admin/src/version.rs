//! Identifiers of dataset versions.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// A content digest from which a [`VersionId`] can be derived.
pub trait DigestPrefix {
    /// Returns the first 8 hex digits of the digest as a number.
    fn prefix(&self) -> u32;
}

/// The ID of a dataset version, ordered by sequence number.
///
/// Formatted as `000007-1f0c22ab`: the sequence number, with at least 6 digits, and the first 8 hex digits of the
/// content digest. Sequence numbers are unique within a dataset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct VersionId {
    sequence: u32,
    digest: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid version {text:?}: expected an ID such as 000007-1f0c22ab")]
pub struct VersionIdError {
    text: String,
}

impl VersionId {
    pub fn new(sequence: u32, content: &impl DigestPrefix) -> Self {
        Self { sequence, digest: content.prefix() }
    }

    pub fn sequence(&self) -> u32 {
        self.sequence
    }

    /// Returns whether this ID is consistent with a content digest.
    pub fn matches(&self, content: &impl DigestPrefix) -> bool {
        *self == Self::new(self.sequence, content)
    }
}

impl fmt::Display for VersionId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&format!("{:06}-{:08x}", self.sequence, self.digest))
    }
}

impl fmt::Debug for VersionId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl FromStr for VersionId {
    type Err = VersionIdError;

    fn from_str(text: &str) -> Result<Self, VersionIdError> {
        let invalid = || VersionIdError { text: text.chars().take(80).collect() };
        let (sequence, digest) = text.split_once('-').ok_or_else(invalid)?;
        let sequence = sequence.parse().map_err(|_| invalid())?;
        let digest = u32::from_str_radix(digest, 16).map_err(|_| invalid())?;
        let id = Self { sequence, digest };
        // Accept only the canonical form, because IDs are also directory names.
        if id.to_string() == text { Ok(id) } else { Err(invalid()) }
    }
}

impl TryFrom<String> for VersionId {
    type Error = VersionIdError;

    fn try_from(text: String) -> Result<Self, VersionIdError> {
        text.parse()
    }
}

impl From<VersionId> for String {
    fn from(id: VersionId) -> Self {
        id.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_the_canonical_form() {
        let id: VersionId = "000007-1f0c22ab".parse().unwrap();
        assert_eq!((id.sequence(), id.to_string().as_str()), (7, "000007-1f0c22ab"));
        assert_eq!("1234567-00000000".parse::<VersionId>().unwrap().sequence(), 1_234_567);
        for text in ["", "7-1f0c22ab", "000007", "000007-1F0C22AB", "000007-1f0c22ab0", "+00007-1f0c22ab", "../7-0"] {
            assert!(text.parse::<VersionId>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn versions_are_ordered_by_sequence() {
        let [older, newer] = ["999999-ffffffff", "1000000-00000000"].map(|text| text.parse::<VersionId>().unwrap());
        assert!(older < newer);
    }
}
