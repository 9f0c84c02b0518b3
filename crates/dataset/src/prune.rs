//! Garbage collection of old and unfinished versions.
//!
//! ```text
//! write removed/<version>.json ──► delete the manifest ──► delete the files ──► delete removed/<version>.json
//! ```
//! An interrupted removal leaves its marker, and the next prune resumes it. The manifest is deleted first, so a visible
//! version always has all its files. The announced version, the pinned version, the rollback target and builds in
//! progress are never removed.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use serde::Deserialize;
use types::Timestamp;

use crate::{Announcement, Repository, VersionId, layout, repository::Error};

/// The retention policy.
#[derive(Clone, Debug, Default)]
pub struct RetentionPolicy {
    /// Number of newest versions to keep, regardless of the other rules.
    pub newest: usize,
    /// Additional dataset versions to keep. For example, a version may still be in use although `announced.json` does
    /// not mention it.
    pub protected: BTreeSet<VersionId>,
    /// Grace period for unfinished builds, measured from their start.
    pub build_grace_period: Duration,
}

/// A version selected for removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    pub version: VersionId,
    pub reason: RemovalReason,
    pub objects: u64,
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalReason {
    /// Enough newer versions exist.
    Old,
    /// An earlier removal was interrupted.
    Interrupted,
    /// The build did not finish within the grace period.
    Unfinished,
}

/// The state of one version in storage.
#[derive(Clone, Copy, Debug)]
struct StoredVersion {
    version: VersionId,
    /// Whether the version's manifest exists.
    exists: bool,
    /// Whether a prune has marked the version as being removed.
    has_marker: bool,
    /// Start time of the version's build, if known.
    started_at: Option<Timestamp>,
}

/// The object that reserves a sequence number.
#[derive(Deserialize)]
struct Sequence {
    at_ms: Timestamp,
}

impl Repository {
    /// Returns the versions that can be removed, oldest first, without removing them.
    ///
    /// Costs one listing per returned version and one small request per existing version.
    pub async fn prunable(&self, policy: &RetentionPolicy, now: Timestamp) -> Result<Vec<Removal>, Error> {
        let announcement = self.announcement().await?;
        let existing = self.versions().await?;
        let mut found = Vec::new();
        let marked = self.marked_versions().await?;
        let started: BTreeSet<_> = self.version_dirs().await?.into_iter().chain(marked.iter().copied()).collect();
        for version in started {
            let (exists, marked) = (existing.contains(&version), marked.contains(&version));
            let started = if exists || marked { None } else { self.build_start_time(version).await? };
            found.push(StoredVersion { version, exists, has_marker: marked, started_at: started });
        }
        let mut removals = Vec::new();
        for (version, reason) in select_removals(&found, &announcement, policy, now) {
            let objects = self.store().list(&layout::version(version)).await?;
            let bytes = objects.iter().map(|object| object.bytes).sum();
            removals.push(Removal { version, reason, objects: objects.len() as u64, bytes });
        }
        Ok(removals)
    }

    /// Removes one dataset version, resuming any interrupted removal.
    ///
    /// Keeps the version and returns `false` if `removal` is out of date: the version has since been announced or
    /// pinned, or a build that seemed abandoned has finished.
    pub async fn remove(&self, removal: &Removal) -> Result<bool, Error> {
        let (version, store) = (removal.version, self.store());
        let (marker, manifest) = (layout::removal_marker(version), layout::manifest(version));
        store.put(&marker, Bytes::from_static(b"{}\n")).await?;
        // The removal marker is written before the manifest is read. If the build finishes concurrently, either it sees
        // the marker or we see its manifest.
        if let Some(bytes) = store.get_optional(&manifest).await? {
            if removal.reason == RemovalReason::Unfinished || self.is_needed(version).await? {
                store.remove(&marker).await?;
                return Ok(false);
            }
            store.remove(&manifest).await?;
            // The version may have been announced or pinned just before the manifest was deleted.
            if self.is_needed(version).await? {
                store.put(&manifest, bytes).await?;
                store.remove(&marker).await?;
                return Ok(false);
            }
        }
        store.remove_dir(&layout::version(version)).await?;
        store.remove(&marker).await?;
        Ok(true)
    }

    async fn is_needed(&self, version: VersionId) -> Result<bool, Error> {
        let announcement = self.announcement().await?;
        Ok(needed(&announcement, &self.versions().await?).contains(&version))
    }

    async fn marked_versions(&self) -> Result<BTreeSet<VersionId>, Error> {
        let marked = self.store().list(layout::REMOVED).await?;
        let version = |key: &str| key.rsplit('/').next()?.strip_suffix(".json")?.parse().ok();
        Ok(marked.iter().filter_map(|object| version(&object.key)).collect())
    }

    async fn build_start_time(&self, version: VersionId) -> Result<Option<Timestamp>, Error> {
        let reservation = self.store().get_optional(&layout::sequence(version.sequence())).await?;
        let reservation = reservation.and_then(|bytes| serde_json::from_slice::<Sequence>(&bytes).ok());
        Ok(reservation.map(|reservation| reservation.at_ms))
    }
}

/// Returns the pinned, announced and previous versions, and the rollback target.
fn needed(announcement: &Announcement, existing: &[VersionId]) -> BTreeSet<VersionId> {
    let mut unpinned = Announcement { pin: None, ..announcement.clone() };
    let rollback_target =
        unpinned.roll_back(existing, "", Timestamp(0)).ok().map(|(_, rollback_target)| rollback_target);
    let Announcement { version, previous, pin, .. } = announcement;
    [*version, *previous, *pin, rollback_target].into_iter().flatten().collect()
}

/// Selects the versions to remove, oldest first.
fn select_removals(
    found: &[StoredVersion],
    announcement: &Announcement,
    policy: &RetentionPolicy,
    now: Timestamp,
) -> Vec<(VersionId, RemovalReason)> {
    let mut existing: Vec<_> = found.iter().filter(|stored| stored.exists).map(|stored| stored.version).collect();
    existing.sort_unstable();
    let mut retained = needed(announcement, &existing);
    retained.extend(existing.iter().rev().take(policy.newest));
    retained.extend(&policy.protected);
    let age = u64::try_from(policy.build_grace_period.as_millis()).unwrap_or(u64::MAX);
    let reason = |stored: &StoredVersion| match stored {
        StoredVersion { exists: true, version, .. } => (!retained.contains(version)).then_some(RemovalReason::Old),
        StoredVersion { has_marker: true, .. } => Some(RemovalReason::Interrupted),
        // Files with no known build start time are kept.
        StoredVersion { started_at: started, .. } => {
            started.filter(|started| started.plus_ms(age) < now).map(|_| RemovalReason::Unfinished)
        }
    };
    let mut chosen: Vec<_> = found.iter().filter_map(|stored| Some((stored.version, reason(stored)?))).collect();
    chosen.sort_unstable_by_key(|(version, _)| *version);
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    fn v(sequence: u32) -> VersionId {
        VersionId::new(sequence, &crate::ContentDigest::default())
    }

    fn complete(sequences: impl IntoIterator<Item = u32>) -> Vec<StoredVersion> {
        let found =
            |sequence| StoredVersion { version: v(sequence), exists: true, has_marker: false, started_at: None };
        sequences.into_iter().map(found).collect()
    }

    fn announced(versions: impl IntoIterator<Item = u32>) -> Announcement {
        let mut announcement = Announcement::default();
        for sequence in versions {
            announcement.announce_built(v(sequence)).unwrap();
        }
        announcement
    }

    fn chosen(found: &[StoredVersion], announcement: &Announcement, newest: usize) -> Vec<u32> {
        let policy =
            RetentionPolicy { newest, build_grace_period: Duration::from_secs(10), ..RetentionPolicy::default() };
        let chosen = select_removals(found, announcement, &policy, Timestamp(100_000));
        chosen.into_iter().map(|(version, _)| version.sequence()).collect()
    }

    #[test]
    fn keeps_newest_announced_and_previous_versions() {
        let found = complete(1..=6);
        assert_eq!(chosen(&found, &announced(1..=6), 3), [1, 2, 3]);
        assert_eq!(chosen(&found, &announced(1..=6), 0), [1, 2, 3, 4], "5 is the rollback target");
        assert_eq!(chosen(&found, &announced(1..=6), 10), [0; 0]);
        let mut rollback_target = announced(1..=6);
        rollback_target.announce(v(2)).unwrap();
        assert_eq!(
            chosen(&found, &rollback_target, 1),
            [1, 3, 4, 5],
            "6 was announced before and is the rollback target"
        );
    }

    #[test]
    fn keeps_protected_versions() {
        let policy = RetentionPolicy { newest: 1, protected: [v(2)].into(), ..RetentionPolicy::default() };
        let chosen = select_removals(&complete(1..=6), &announced(1..=6), &policy, Timestamp(0));
        assert_eq!(chosen.iter().map(|(version, _)| version.sequence()).collect::<Vec<_>>(), [1, 3, 4]);
    }

    #[test]
    fn keeps_pinned_and_announced_versions() {
        let mut announcement = announced(1..=6);
        announcement.pin(v(2));
        assert_eq!(chosen(&complete(1..=6), &announcement, 1), [1, 3, 4]);
    }

    #[test]
    fn keeps_a_rollback_target_after_a_rollback() {
        let (found, mut announcement) = (complete(1..=6), announced(1..=6));
        let all: Vec<_> = found.iter().map(|stored| stored.version).collect();
        announcement.roll_back(&all, "wrong", Timestamp(1)).unwrap();
        // Version 5 is kept because it is announced, 4 because it is the rollback target, and 6 because it is the
        // newest, although it is bad.
        assert_eq!(chosen(&found, &announcement, 1), [1, 2, 3]);
        announcement.previous = None;
        assert_eq!(chosen(&found, &announcement, 0), [1, 2, 3, 6], "4 is the rollback target");
    }

    #[test]
    fn removes_unfinished_builds_only_after_the_grace_period() {
        let unfinished = |sequence, started| StoredVersion {
            version: v(sequence),
            exists: false,
            has_marker: false,
            started_at: started,
        };
        let mut found = complete(1..=2);
        found.push(unfinished(3, Some(Timestamp(89_999))));
        found.push(unfinished(4, Some(Timestamp(90_000))));
        found.push(unfinished(5, Some(Timestamp(200_000)))); // clock skew
        found.push(unfinished(6, None));
        assert_eq!(chosen(&found, &announced(1..=2), 2), [3]);
    }

    #[test]
    fn resumes_interrupted_removal_unless_the_version_is_needed() {
        let mut found = complete(1..=3);
        found[1].has_marker = true;
        found.push(StoredVersion { version: v(9), exists: false, has_marker: true, started_at: None });
        let policy =
            RetentionPolicy { newest: 3, build_grace_period: Duration::from_secs(10), ..RetentionPolicy::default() };
        assert_eq!(
            select_removals(&found, &announced(1..=3), &policy, Timestamp(0)),
            [(v(9), RemovalReason::Interrupted)]
        );
    }

    #[test]
    fn keeps_the_newest_version_without_an_announcement() {
        assert_eq!(chosen(&complete(1..=3), &Announcement::default(), 1), [1, 2]);
    }
}
