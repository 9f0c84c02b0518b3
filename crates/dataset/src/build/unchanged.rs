//! Detects a build that would repeat an earlier one.
//!
//! A version's input digest is stored with its sequence number rather than in its manifest. It therefore outlives
//! pruning, and a rolled-back version is recognized even after its files are gone.

use std::collections::BTreeSet;

use serde::Deserialize;
use types::Digest;

use super::{Build, Error};
use crate::{Announcement, Manifest, Repository, VersionId, layout};

/// The reason to skip a build.
#[derive(Clone, Debug)]
pub struct Unchanged {
    /// The newest version that is not marked bad.
    pub manifest: Manifest,
    pub is_announced: bool,
    /// The version that has the same input, if it is not the one in `manifest` but one that is marked bad.
    pub rolled_back: Option<VersionId>,
}

impl Build {
    /// Returns the existing version if this build has the same parameters and source listing as the newest good
    /// version, or as a rolled-back version that is newer than the announced one.
    ///
    /// Returns `None` if [`Build::announce`] is set and the matching version was never announced, since skipping the
    /// build would leave it unserved indefinitely.
    pub async fn find_unchanged(&self, repository: &Repository) -> Result<Option<Unchanged>, Error> {
        let Some(input) = self.input_digest() else { return Ok(None) };
        let announcement = repository.announcement().await?;
        let existing: BTreeSet<_> = repository.versions().await?.into_iter().collect();
        let Some(good) = existing.into_iter().rfind(|version| !announcement.is_bad(*version)) else { return Ok(None) };
        let manifest = repository.manifest(&good).await?;
        let is_announced = announcement.version == Some(good);
        // A newer version that is not announced has not replaced the ones that were rolled back.
        let oldest = announcement.version.map_or(good, |announced| announced.min(good));
        for (&bad, _) in announcement.bad.range(oldest..).rev() {
            if input_of(repository, bad).await? == Some(input) {
                return Ok(Some(Unchanged { manifest, is_announced, rolled_back: Some(bad) }));
            }
        }
        let is_same = manifest.dataset == self.name && input_of(repository, good).await? == Some(input);
        let needs_announcing = self.announce && was_never_announced(&manifest, &announcement);
        Ok((is_same && !needs_announcing).then_some(Unchanged { manifest, is_announced, rolled_back: None }))
    }
}

/// Returns whether the announcement has not moved to or past a version since it was built. A version that a user
/// replaced by announcing an older one is the announcement's previous version.
fn was_never_announced(manifest: &Manifest, announcement: &Announcement) -> bool {
    let version = Some(manifest.version);
    announcement.version < version && announcement.previous != version && announcement.target() == manifest.parent
}

/// Returns the input digest of a version, or `None` if its build recorded none.
pub(super) async fn input_of(repository: &Repository, version: VersionId) -> Result<Option<Digest>, Error> {
    #[derive(Deserialize)]
    struct Reservation {
        input: Option<Digest>,
    }
    let record = repository.store().get_optional(&layout::sequence(version.sequence())).await?;
    Ok(record.and_then(|bytes| serde_json::from_slice::<Reservation>(&bytes).ok()?.input))
}
