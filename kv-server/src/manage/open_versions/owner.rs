//! Applies desired states, which select the dataset versions to serve.
//!
//! The server's owner, such as the operator, sends them over HTTP or writes them to the `--desired-file`.

use std::sync::MutexGuard;

use dataset::VersionId;
use kv_admin::{Desired, Selection};
use service::clock::unix_millis;
use tracing::info;
use types::Lock as _;

use super::{Inner, OpenVersions, VersionError};

impl OpenVersions {
    /// Applies and saves a desired state. If the desired dataset version is already open, the server switches
    /// immediately, even without a version manager.
    ///
    /// Resending the current state has no effect. Any other state from the same owner is rejected as stale unless its
    /// generation is higher.
    pub fn set_desired(&self, desired: Desired) -> Result<(), VersionError> {
        let state = self.state.locked();
        if !state.owned {
            return Err(VersionError::NotOwned);
        }
        match &state.persisted.desired {
            Some(current) if *current == desired => {}
            Some(current) if current.owner == desired.owner && current.generation >= desired.generation => {
                return Err(VersionError::StaleGeneration {
                    generation: desired.generation,
                    current: current.generation,
                });
            }
            _ => self.apply_desired(state, desired),
        }
        Ok(())
    }

    /// Applies a desired state from the `--desired-file`, unless a newer state has already arrived over HTTP.
    ///
    /// The file is outdated if it has a lower generation than the saved state, or still names a former owner. It wins a
    /// tie in generation, because the saved state may come from an earlier server that used the same disk.
    pub(crate) fn set_desired_from_file(&self, desired: Desired) {
        let mut state = self.state.locked();
        let has_new_owner = state.persisted.file_owner.replace(desired.owner.clone()).as_ref() != Some(&desired.owner);
        let applies = state.persisted.desired.as_ref().is_none_or(|current| match current.owner == desired.owner {
            true => desired.generation >= current.generation && desired != *current,
            false => has_new_owner,
        });
        if applies {
            self.apply_desired(state, desired);
        } else if has_new_owner {
            self.persist(&state.persisted);
        }
    }

    fn apply_desired(&self, mut state: MutexGuard<'_, Inner>, desired: Desired) {
        // Updating `desired_at_ms` ends any backoff, so update it only if this server's selection changed. A new
        // generation may concern only other servers.
        if state.persisted.desired.as_ref().is_none_or(|current| current.selection != desired.selection) {
            state.persisted.desired_at_ms = Some(unix_millis());
        }
        let Selection { serve, prepare, .. } = desired.selection;
        info!(
            dataset = %self.name, owner = ?desired.owner, generation = desired.generation, serve = serve.map(display),
            prepare = prepare.map(display), "desired state applied"
        );
        state.persisted.desired = Some(desired);
        match serve.filter(|serve| state.opened.contains_key(serve)) {
            Some(serve) => self.switch_locked(&mut state, serve),
            None => self.persist(&state.persisted),
        }
        drop(state);
        self.requested.notify_one();
    }
}

impl Inner {
    /// Fails if the server has an owner, such as the operator, that has not selected `version`.
    ///
    /// This guards against a version manager that acted on an outdated desired state, and against older sidecars that
    /// do not support owners.
    pub(super) fn check_desired(&self, version: VersionId) -> Result<(), VersionError> {
        let Selection { serve, fallback, .. } =
            self.persisted.desired.as_ref().map(|it| it.selection).unwrap_or_default();
        let is_selected = serve == Some(version) || (self.serving.is_none() && fallback == Some(version));
        if self.owned && !is_selected { Err(VersionError::NotDesired { version }) } else { Ok(()) }
    }
}
