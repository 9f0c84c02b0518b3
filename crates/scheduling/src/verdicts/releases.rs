//! The releases of a corpus: contents that count as clean although they cannot be scanned in full.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use types::{Digest, Timestamp};

use super::Verdicts;
use crate::{Rejection, triage::check_user};

/// Maximum number of releases in one corpus. With the longest reasons, they take a few megabytes.
pub const MAX_RELEASES: usize = 10_000;
const MAX_REASON_BYTES: usize = 256;

/// A curator's decision to ignore the [lasting](types::Cause::is_lasting) causes of one content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRelease {
    pub by: String,
    pub at: Timestamp,
    pub reason: String,
}

impl FileRelease {
    /// Checks the sizes of a release's fields.
    pub fn check(by: &str, reason: &str) -> Result<(), String> {
        if !(1..=MAX_REASON_BYTES).contains(&reason.len()) {
            return Err(format!("the reason for a release must have 1 to {MAX_REASON_BYTES} bytes"));
        }
        check_user(by)
    }
}

impl Verdicts {
    /// Returns the releases by SHA-256.
    pub fn releases(&self) -> &Arc<BTreeMap<Digest, FileRelease>> {
        &self.releases
    }

    /// Adds a release. An existing one for the same content is kept.
    pub(crate) fn release(&mut self, sha256: Digest, release: FileRelease) -> Result<(), Rejection> {
        FileRelease::check(&release.by, &release.reason).map_err(|what| Rejection::Malformed { what })?;
        if self.releases.contains_key(&sha256) {
            return Ok(());
        }
        if self.releases.len() >= MAX_RELEASES {
            return Err(Rejection::TooManyReleases);
        }
        Arc::make_mut(&mut self.releases).insert(sha256, release);
        Ok(())
    }

    pub(crate) fn withdraw(&mut self, sha256: &Digest) {
        if self.releases.contains_key(sha256) {
            Arc::make_mut(&mut self.releases).remove(sha256);
        }
    }
}
