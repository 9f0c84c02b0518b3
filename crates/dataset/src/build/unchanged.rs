//! Detects that a build has the same input as an earlier build.
//!
//! Each build records a digest of its input. The digest is stored in the object that reserves the version's sequence
//! number, rather than in the manifest. Pruning keeps that object, so the input of a rolled-back version is recognized
//! even after the version's files are gone.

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
    /// Set if the build was skipped because a rolled-back version has the same input. Holds that version, which differs
    /// from the version in `manifest`.
    pub rolled_back: Option<VersionId>,
}

impl Build {
    /// Checks whether this build can be skipped, and returns the existing version if so.
    ///
    /// A build can be skipped if it has the same options and source listing as the newest good version. A match with a
    /// rolled-back version also counts, if that version is newer than the announced version.
    ///
    /// Returns `None` if [`Build::announce`] is set and the matching version was never announced. Skipping the build
    /// would then leave the data unserved.
    pub async fn find_unchanged(&self, repository: &Repository) -> Result<Option<Unchanged>, Error> {
        let Some(input) = self.input_digest() else { return Ok(None) };
        let announcement = repository.announcement().await?;
        let existing: BTreeSet<_> = repository.versions().await?.into_iter().collect();
        let Some(good) = existing.into_iter().rfind(|version| !announcement.is_bad(*version)) else { return Ok(None) };
        let manifest = repository.manifest(&good).await?;
        let is_announced = announcement.version == Some(good);
        // A rolled-back version stays relevant until a newer version is announced, not merely built. So check all bad
        // versions from the announced one onward.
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

/// Returns whether the version in `manifest` was never announced. Also requires that no newer version was announced,
/// and that the version to serve is still the manifest's parent.
///
/// Checking the currently announced version is not enough. A user may have announced the version in `manifest` and then
/// returned to an older version. `announcement.previous` reveals that case.
fn was_never_announced(manifest: &Manifest, announcement: &Announcement) -> bool {
    let version = Some(manifest.version);
    announcement.version < version && announcement.previous != version && announcement.target() == manifest.parent
}

/// Returns the digest of the options and source listing that a version was built from, or `None` if no digest was
/// recorded.
pub(super) async fn input_of(repository: &Repository, version: VersionId) -> Result<Option<Digest>, Error> {
    #[derive(Deserialize)]
    struct Reservation {
        input: Option<Digest>,
    }
    let record = repository.store().get_optional(&layout::sequence(version.sequence())).await?;
    Ok(record.and_then(|bytes| serde_json::from_slice::<Reservation>(&bytes).ok()?.input))
}
