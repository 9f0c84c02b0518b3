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
    /// Set if the build was skipped because it has the same input as a rolled-back version. Holds that version, which
    /// differs from the one in `manifest`.
    pub rolled_back: Option<VersionId>,
}

impl Build {
    /// Checks whether this build can be skipped, and returns the reason if so.
    ///
    /// A build can be skipped if its parameters and source listing match either the newest good version, or a
    /// rolled-back version that is newer than the announced one.
    ///
    /// Returns `None` if [`Build::announce`] is set and the matching version was never announced. If the build were
    /// skipped, that data would never be served.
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

/// Returns whether the version in `manifest` was built, but neither it nor a newer version has been announced since.
///
/// An older announced version does not prove this, because a user may have announced this version and then gone back.
/// In that case, `announcement.previous` names this version.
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
