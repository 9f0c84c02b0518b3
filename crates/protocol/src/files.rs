//! Limits and validation for the messages that inspect, read or download one stored file.

use types::Digest;

use crate::{ConvertError, convert::digest, v1};

/// Maximum number of windows (byte ranges of a file) that one inspection may request.
pub const MAX_WINDOWS: usize = 64;
/// Maximum length of one requested byte range (window) of a file.
pub const MAX_WINDOW_BYTES: u32 = 1 << 10;
/// The start of a file, which an inspection may request whether or not a rule has matched there.
pub const HEAD: v1::ByteRange = v1::ByteRange { offset: 0, length: 256 };
/// Minimum number of context bytes before and after a match.
const MARGIN_BYTES: u64 = 48;
/// Number of bytes in one row of a hex dump. The byte range around a match is aligned to whole rows.
const ROW_BYTES: u64 = 16;
/// Maximum number of bytes that one call of `Files/Read` returns.
pub const MAX_READ_BYTES: u32 = 64 << 10;
/// Maximum size of one chunk of a download.
pub const DOWNLOAD_CHUNK_BYTES: usize = 256 << 10;
/// Maximum size of the names in the path of a member to download.
pub const MAX_MEMBER_PATH_BYTES: usize = 64 << 10;

/// The texts that follow a file's path in a `NOT_FOUND` error. Clients tell the causes apart by them, so they must not
/// be reworded. Some are followed by details.
pub mod missing {
    pub const NOT_LISTED: &str = "is not in corpus";
    pub const DELETED: &str = "was deleted";
    pub const CHANGED_OR_DELETED: &str = "has changed or was deleted";
    pub const MODIFIED: &str = "has changed since it was listed";
    pub const OTHER_CONTENT: &str = "no longer has the requested SHA-256";
    pub const NO_SUCH_MEMBER: &str = "has no member with the requested SHA-256";
    pub const TOO_LARGE: &str = "is larger than its corpus's limit";
    pub const MEMBER_TOO_LARGE: &str = "has a member that is larger than its corpus's limit";
    pub const TOO_SLOW: &str = "is a container that is too large to inspect within the time limit";
}

impl v1::ByteRange {
    /// Returns the window that shows a match with its context.
    pub fn around_match(match_offset: u64, match_length: u64) -> Self {
        let offset = match_offset.saturating_sub(MARGIN_BYTES) / ROW_BYTES * ROW_BYTES;
        let length = (match_offset - offset + MARGIN_BYTES).saturating_add(match_length);
        let length = length.min(MAX_WINDOW_BYTES.into()).next_multiple_of(ROW_BYTES);
        Self { offset, length: length.try_into().unwrap_or(MAX_WINDOW_BYTES) }
    }

    /// Returns whether `other` lies within this range.
    pub fn contains(&self, other: &Self) -> bool {
        let end = other.offset.checked_sub(self.offset).map(|start| start.saturating_add(other.length.into()));
        end.is_some_and(|end| end <= u64::from(self.length))
    }
}

impl v1::StoredFile {
    /// Returns the SHA-256 that the file must have.
    pub fn digest(&self) -> Result<Digest, ConvertError> {
        digest("file.sha256", &self.sha256)
    }
}

impl v1::WantedMember {
    /// Validates the message, and returns the SHA-256 that the member must have.
    pub fn digest(&self) -> Result<Digest, ConvertError> {
        if self.path.iter().map(|name| name.len() + 1).sum::<usize>() > MAX_MEMBER_PATH_BYTES {
            return Err(ConvertError::TooHigh { field: "member.path", max: MAX_MEMBER_PATH_BYTES as u64 });
        }
        digest("member.sha256", &self.sha256)
    }
}

impl v1::FileFinding {
    /// Returns the digest of the rule's unit.
    pub fn unit(&self) -> Result<Digest, ConvertError> {
        digest("unit", &self.unit)
    }
}

impl v1::FileFact {
    /// Returns the result of a lookup in `dataset` that failed or was not made.
    pub fn unavailable(dataset: &str, reason: &str) -> Self {
        let knowledge = Some(v1::file_fact::Knowledge::Unavailable(reason.to_owned()));
        Self { dataset: dataset.to_owned(), knowledge, ..Self::default() }
    }
}

impl v1::Inspection {
    /// Returns the SHA-256 of the archive member to inspect, or `None` to inspect the stored file itself.
    pub fn member(&self) -> Result<Option<Digest>, ConvertError> {
        member(&self.member_sha256)
    }

    /// Validates the archive member's digest, and the requested byte ranges and strings.
    pub fn validate(&self) -> Result<(), ConvertError> {
        if self.windows.len() > MAX_WINDOWS {
            return Err(ConvertError::TooHigh { field: "windows", max: MAX_WINDOWS as u64 });
        }
        if self.windows.iter().any(|window| window.length > MAX_WINDOW_BYTES) {
            return Err(ConvertError::TooHigh { field: "windows.length", max: MAX_WINDOW_BYTES.into() });
        }
        crate::similar::validate(&self.wanted_strings).map_err(|error| ConvertError::Invalid(error.to_string()))?;
        self.member().map(drop)
    }

    /// Returns the kind of order that a worker must support for this inspection.
    pub fn order_kind(&self) -> v1::OrderKind {
        if self.candidates() == v1::StringScope::Unspecified && self.wanted_strings.is_empty() {
            v1::OrderKind::ReadFile
        } else {
            v1::OrderKind::SimilarFiles
        }
    }
}

impl v1::ContentRange {
    /// Returns the SHA-256 of the archive member to read, or `None` to read the stored file itself.
    pub fn member(&self) -> Result<Option<Digest>, ConvertError> {
        member(&self.member_sha256)
    }

    /// Validates the archive member's digest and the length.
    pub fn validate(&self) -> Result<(), ConvertError> {
        if !self.strings && self.length > MAX_READ_BYTES {
            return Err(ConvertError::TooHigh { field: "length", max: MAX_READ_BYTES.into() });
        }
        self.member().map(drop)
    }
}

fn member(sha256: &[u8]) -> Result<Option<Digest>, ConvertError> {
    (!sha256.is_empty()).then(|| digest("member_sha256", sha256)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_range_is_limited() {
        let is_valid = |length, strings| v1::ContentRange { length, strings, ..Default::default() }.validate().is_ok();
        assert!(is_valid(MAX_READ_BYTES, false) && is_valid(u32::MAX, true));
        assert!(!is_valid(MAX_READ_BYTES + 1, false));
        assert!(v1::ContentRange { member_sha256: vec![0; 31], ..Default::default() }.validate().is_err());
    }

    #[test]
    fn window_consists_of_whole_rows_within_the_limit() {
        let range = |offset, length| {
            let range = v1::ByteRange::around_match(offset, length);
            (range.offset, range.length)
        };
        assert_eq!(range(0, 4), (0, 64));
        assert_eq!(range(100, 20), (48, 128));
        assert_eq!(range(u64::MAX, u64::MAX).1, MAX_WINDOW_BYTES);
    }

    #[test]
    fn inspection_is_limited() {
        let is_valid = |count, length| {
            let windows = vec![v1::ByteRange { offset: u64::MAX, length }; count];
            v1::Inspection { windows, ..Default::default() }.validate().is_ok()
        };
        assert!(is_valid(MAX_WINDOWS, MAX_WINDOW_BYTES));
        assert!(!is_valid(MAX_WINDOWS + 1, 1) && !is_valid(1, MAX_WINDOW_BYTES + 1));
        assert!(v1::Inspection { member_sha256: vec![0; 31], ..Default::default() }.validate().is_err());
    }
}
