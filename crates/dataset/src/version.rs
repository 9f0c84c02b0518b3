//! Derives version IDs from content digests.
//!
//! [`VersionId`] is defined in `kv-admin`, so that the operator can use it without linking the storage engine.

use kv_admin::DigestPrefix;
pub use kv_admin::{VersionId, VersionIdError};

use crate::ContentDigest;

impl DigestPrefix for ContentDigest {
    fn prefix(&self) -> u32 {
        u32::from_str_radix(&self.short(), 16).expect("a digest consists of hex digits")
    }
}
