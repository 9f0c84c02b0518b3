//! Pure logic for the announcement, the small mutable object that selects the version to serve.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::Timestamp;

use crate::{KeyLoss, VersionId, manifest};

/// The contents of `announced.json`. It is updated only by compare-and-swap, and each update increments `epoch`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    pub format: u32,
    pub epoch: u64,
    /// A random ID for this incarnation of `announced.json`. It changes if the file is lost and recreated, which also
    /// restarts `epoch`. A lower epoch therefore means that a copy is stale only if the IDs are equal.
    pub lineage: Option<String>,
    /// The dataset version to serve, unless `pin` is set.
    pub version: Option<VersionId>,
    /// The preferred rollback target.
    pub previous: Option<VersionId>,
    /// A pinned version, which overrides `version`.
    pub pin: Option<VersionId>,
    /// Versions marked bad. They are never selected automatically.
    pub bad: BTreeMap<VersionId, BadMark>,
    /// Versions that lost over half of the keys, and that no user has announced or pinned. An entry outlives a
    /// rollback, because servers take a moment to leave the version.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unconfirmed: BTreeMap<VersionId, KeyLoss>,
}

/// The time and reason a version was marked bad.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BadMark {
    pub at_ms: Timestamp,
    pub reason: String,
}

/// The outcome of announcing a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnnounceOutcome {
    /// The version is now the announced version.
    Current,
    /// The version was already announced.
    Unchanged,
    /// A newer version was announced first. The superseded version remains available for a rollback.
    Superseded { by: VersionId },
}

/// The reason a change to the announcement was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    #[error("version {version} is marked bad ({reason}); pin it to serve it anyway")]
    MarkedBad { version: VersionId, reason: String },
    #[error("no version is announced")]
    NothingAnnounced,
    #[error("version {pin} is pinned, so a rollback would have no effect; unpin it, or pin another version")]
    Pinned { pin: VersionId },
    #[error("there is no good version older than {version} to roll back to; pin a version to serve it anyway")]
    NoRollbackTarget { version: VersionId },
    #[error("no version is pinned")]
    NotPinned,
}

impl Default for Announcement {
    fn default() -> Self {
        Self {
            format: manifest::FORMAT,
            epoch: 0,
            lineage: None,
            version: None,
            previous: None,
            pin: None,
            bad: BTreeMap::new(),
            unconfirmed: BTreeMap::new(),
        }
    }
}

impl Announcement {
    /// Returns the pinned version, or else the announced one. Returns `None` if there is neither.
    pub fn target(&self) -> Option<VersionId> {
        self.pin.or(self.version)
    }

    pub fn is_bad(&self, version: VersionId) -> bool {
        self.bad.contains_key(&version)
    }

    /// Returns the version's key loss, unless it was confirmed or rolled back.
    pub fn key_loss(&self, version: VersionId) -> Option<KeyLoss> {
        if self.is_bad(version) { None } else { self.unconfirmed.get(&version).copied() }
    }

    /// Announces a newly built version. Among concurrent builds, the one with the highest sequence number wins,
    /// regardless of the order in which they finish.
    pub fn announce_built(&mut self, version: VersionId) -> Result<AnnounceOutcome, ChangeError> {
        match self.version {
            Some(by) if by > version => {
                if !self.is_bad(version) && self.previous.is_none_or(|previous| previous < version) {
                    self.previous = Some(version);
                }
                Ok(AnnounceOutcome::Superseded { by })
            }
            _ => self.announce(version),
        }
    }

    /// Announces a version at a user's request. Older versions are allowed, but bad ones are rejected.
    pub fn announce(&mut self, version: VersionId) -> Result<AnnounceOutcome, ChangeError> {
        if let Some(bad) = self.bad.get(&version) {
            return Err(ChangeError::MarkedBad { version, reason: bad.reason.clone() });
        }
        if self.version == Some(version) {
            return Ok(AnnounceOutcome::Unchanged);
        }
        self.previous = self.version.filter(|version| !self.is_bad(*version)).or(self.previous);
        self.version = Some(version);
        Ok(AnnounceOutcome::Current)
    }

    /// Pins `version`, even if it is marked bad. Returns the version's [`BadMark`] if it has one.
    pub fn pin(&mut self, version: VersionId) -> Option<&BadMark> {
        self.pin = Some(version);
        self.bad.get(&version)
    }

    /// Removes the pin and returns the version that was pinned.
    ///
    /// Servers then switch back to the announced version. This is safe, because the announced version is never one that
    /// is marked bad.
    pub fn unpin(&mut self) -> Result<VersionId, ChangeError> {
        self.pin.take().ok_or(ChangeError::NotPinned)
    }

    /// Marks the announced version as bad and announces `previous` instead. Returns the bad version and its
    /// replacement.
    ///
    /// If `previous` is missing or bad, uses the newest good version in `existing` that is older than the announced
    /// one.
    pub fn roll_back(
        &mut self,
        existing: &[VersionId],
        reason: &str,
        now: Timestamp,
    ) -> Result<(VersionId, VersionId), ChangeError> {
        let version = self.version.ok_or(ChangeError::NothingAnnounced)?;
        if let Some(pin) = self.pin {
            return Err(ChangeError::Pinned { pin });
        }
        let good =
            |candidate: &VersionId| *candidate != version && !self.is_bad(*candidate) && existing.contains(candidate);
        let newest_before =
            |limit: VersionId| existing.iter().copied().filter(|candidate| *candidate < limit).filter(good).max();
        let previous = self.previous.filter(|candidate| good(candidate)).or_else(|| newest_before(version));
        let previous = previous.ok_or(ChangeError::NoRollbackTarget { version })?;
        let next_previous = newest_before(previous);
        self.bad.insert(version, BadMark { at_ms: now, reason: reason.to_owned() });
        self.version = Some(previous);
        self.previous = next_previous;
        Ok((version, previous))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(sequence: u32) -> VersionId {
        VersionId::new(sequence, &crate::ContentDigest::default())
    }

    fn announced(versions: &[u32]) -> Announcement {
        let mut announcement = Announcement::default();
        for version in versions {
            announcement.announce_built(id(*version)).unwrap();
        }
        announcement
    }

    #[test]
    fn nothing_is_served_before_the_first_announcement() {
        assert_eq!(Announcement::default().target(), None);
    }

    #[test]
    fn newest_concurrent_build_wins_in_any_order() {
        for order in [[1, 2, 3], [1, 3, 2]] {
            let announcement = announced(&order);
            assert_eq!((announcement.version, announcement.previous), (Some(id(3)), Some(id(2))), "{order:?}");
        }
        assert_eq!(announced(&[1, 3]).announce_built(id(2)), Ok(AnnounceOutcome::Superseded { by: id(3) }));
    }

    #[test]
    fn rolled_back_version_is_not_selected_again() {
        let mut announcement = announced(&[1, 2, 3]);
        let existing = [id(1), id(2), id(3)];
        assert_eq!(announcement.roll_back(&existing, "wrong", Timestamp(9)), Ok((id(3), id(2))));
        assert_eq!(announcement.target(), Some(id(2)));
        assert_eq!(announcement.bad[&id(3)], BadMark { at_ms: Timestamp(9), reason: "wrong".to_owned() });
        assert!(matches!(announcement.announce_built(id(3)), Err(ChangeError::MarkedBad { .. })));
        assert_eq!(announcement.roll_back(&existing, "wrong too", Timestamp(10)), Ok((id(2), id(1))));
        let before = announcement.clone();
        assert_eq!(
            announcement.roll_back(&existing, "all", Timestamp(11)),
            Err(ChangeError::NoRollbackTarget { version: id(1) })
        );
        assert_eq!(announcement, before, "a rejected change has no effect");
        announcement.announce_built(id(4)).unwrap();
        assert_eq!(
            announcement.roll_back(&existing, "again", Timestamp(12)),
            Ok((id(4), id(1))),
            "versions 2 and 3 are marked bad"
        );
    }

    #[test]
    fn rollback_skips_removed_versions() {
        let mut announcement = announced(&[1, 2, 3]);
        assert_eq!(announcement.roll_back(&[id(1), id(3)], "wrong", Timestamp(1)), Ok((id(3), id(1))));
    }

    #[test]
    fn pin_overrides_the_announcement_and_may_be_bad() {
        let mut announcement = announced(&[1, 2]);
        announcement.roll_back(&[id(1), id(2)], "wrong", Timestamp(1)).unwrap();
        assert_eq!(announcement.pin(id(2)).unwrap().reason, "wrong");
        announcement.announce_built(id(3)).unwrap();
        assert_eq!(announcement.target(), Some(id(2)));
        let rejected = announcement.roll_back(&[id(1), id(2), id(3)], "wrong", Timestamp(2));
        assert_eq!(rejected, Err(ChangeError::Pinned { pin: id(2) }));
        assert_eq!(announcement.unpin(), Ok(id(2)));
        assert_eq!(announcement.target(), Some(id(3)), "the version announced during the pin is served");
        assert_eq!(announcement.unpin(), Err(ChangeError::NotPinned));
    }
}
