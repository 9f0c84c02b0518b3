//! Counts the requests and bytes that scans read from a corpus's bucket, which cloud providers charge for.

use serde::{Deserialize, Serialize};

/// Object requests sent to a corpus's bucket, and the bytes received. Both are 0 for a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketReads {
    pub requests: u64,
    pub bytes: u64,
}

impl BucketReads {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    #[must_use]
    pub fn saturating_add(self, other: Self) -> Self {
        Self { requests: self.requests.saturating_add(other.requests), bytes: self.bytes.saturating_add(other.bytes) }
    }
}
