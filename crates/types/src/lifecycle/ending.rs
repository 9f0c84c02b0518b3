//! Records why a file's entry in a segment ended.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Digest, FileOrdinal, SegmentOrdinal};

/// Returns the first 8 bytes of the SHA-256 of a file's key. The state stores it, so it must never change.
pub fn key_hash(key: &[u8]) -> u64 {
    u64::from_be_bytes(*Digest::of(key).as_bytes().first_chunk().expect("a digest has 32 bytes"))
}

/// The reason why a version of a file ended. A touched file kept its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = GoneReason)]
pub enum EndReason {
    /// A scan of the next entry found the same content.
    Touched = 1,
    /// The file has a newer version, whose content differs or was not compared.
    Replaced = 2,
    Deleted = 3,
    /// The corpus's patterns no longer select the file.
    Excluded = 4,
}

impl EndReason {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Touched => "touched",
            Self::Replaced => "replaced",
            Self::Deleted => "deleted",
            Self::Excluded => "excluded",
        }
    }

    /// Returns the reason's code, which is never 0.
    pub const fn to_byte(self) -> u8 {
        self as u8
    }

    /// Returns the reason with this code, or `None` for 0 and unknown codes.
    pub fn from_byte(byte: u8) -> Option<Self> {
        [Self::Touched, Self::Replaced, Self::Deleted, Self::Excluded].into_iter().find(|it| it.to_byte() == byte)
    }
}

/// A listing's report that an entry has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ended {
    pub segment: SegmentOrdinal,
    pub file: FileOrdinal,
    /// See [`key_hash()`].
    pub key_hash: u64,
    pub reason: EndReason,
}

/// An ended entry whose findings a hunt compares with the next scan of the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ending {
    /// Identifies and orders the endings of a hunt. Unlike the position, it survives compaction.
    pub sequence: u64,
    /// See [`key_hash()`].
    pub key_hash: u64,
    pub segment: SegmentOrdinal,
    pub file: FileOrdinal,
    /// Whether the file has since been deleted or stopped matching, so that a later match is a return.
    pub is_interrupted: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_hashes_and_reason_codes_never_change() {
        assert_eq!(key_hash(b"abc"), 0xba78_16bf_8f01_cfea);
        let names = [0, 1, 2, 3, 4, 5].map(|byte| EndReason::from_byte(byte).map_or("", EndReason::as_str));
        assert_eq!(names, ["", "touched", "replaced", "deleted", "excluded", ""]);
    }
}
