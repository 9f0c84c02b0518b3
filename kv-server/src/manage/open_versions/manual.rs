//! Manual switches and rollbacks of dataset versions. These requests are rejected if an owner, such as the operator,
//! controls the server.

use std::sync::MutexGuard;

use dataset::VersionId;
use kv_admin::ManualOverride;
use service::clock::unix_millis;
use tracing::info;
use types::Lock as _;

use super::{Inner, OpenVersions, VersionError};

impl OpenVersions {
    /// Switches to the previous dataset version. The version being replaced will not be selected automatically again.
    ///
    /// Returns the version to be served. If that version is not open, the switch waits until the version manager has
    /// opened it.
    pub fn roll_back(&self) -> Result<VersionId, VersionError> {
        let mut state = self.lock_standalone()?;
        state.check_pin(None)?;
        let Some(current) = state.serving else { return Err(VersionError::NoPreviousVersion) };
        let is_good = |version: &VersionId| !state.is_bad(*version);
        // The disk may hang, so check it only for versions that are not open.
        let is_local =
            |version: &VersionId| state.opened.contains_key(version) || self.dataset_dir.version(*version).is_dir();
        let older = || {
            let local = self.dataset_dir.versions().unwrap_or_default();
            let all = state.opened.keys().copied().chain(local);
            all.filter(|version| *version < current).filter(is_good).max()
        };
        let before = state.persisted.previous.filter(|version| is_good(version) && is_local(version));
        let target = before.or_else(older).ok_or(VersionError::NoPreviousVersion)?;
        info!(dataset = %self.name, from = %current, to = %target, "rolled back on request");
        state.persisted.rolled_back.insert(current);
        state.rollbacks += 1;
        self.set_override(state, target);
        Ok(target)
    }

    /// Forces the server to serve `version`, even if it is marked bad, was rolled back or has failed.
    ///
    /// `None` selects the pinned version, or else one that is prepared but not yet served, or else the announced one.
    /// The last two are skipped if bad.
    ///
    /// Returns the selected version, which is served as soon as it is open.
    pub fn switch_manually(&self, version: Option<VersionId>) -> Result<VersionId, VersionError> {
        let mut state = self.lock_standalone()?;
        let (ready, announced) = (state.report.ready, &state.report.announcement);
        let good = |version: &VersionId| !state.is_bad(*version);
        let default_version = || announced.pinned.or(ready.filter(good)).or(announced.announced.filter(good));
        let version = version.or_else(default_version);
        let version = version.ok_or(VersionError::NothingReady)?;
        state.check_pin(Some(version))?;
        state.persisted.rolled_back.remove(&version);
        self.set_override(state, version);
        Ok(version)
    }

    fn set_override(&self, mut state: MutexGuard<'_, Inner>, version: VersionId) {
        let epoch = state.report.announcement.epoch;
        state.persisted.order = Some(ManualOverride { version, epoch, at: unix_millis() });
        match state.opened.contains_key(&version) {
            true => self.switch_locked(&mut state, version),
            false => self.persist(&state.persisted),
        }
        drop(state);
        self.requested.notify_one();
    }

    fn lock_standalone(&self) -> Result<MutexGuard<'_, Inner>, VersionError> {
        Some(self.state.locked()).filter(|state| !state.owned).ok_or(VersionError::Owned)
    }
}

impl Inner {
    fn check_pin(&self, to: Option<VersionId>) -> Result<(), VersionError> {
        match self.report.announcement.pinned {
            Some(pin) if to != Some(pin) => Err(VersionError::Pinned { pin }),
            _ => Ok(()),
        }
    }

    fn is_bad(&self, version: VersionId) -> bool {
        self.persisted.rolled_back.contains(&version) || self.report.announcement.bad.contains(&version)
    }
}
