//! Derives the goal of a standalone server from the announcement and from manual switches and rollbacks.
//!
//! In order of precedence, the target is the pinned version, a manual override (until the next announcement), the
//! announced version, or the previously announced one. In addition:
//!
//! - A version that is marked bad or was rolled back is chosen only by a pin or an override.
//! - The current version is served until another one is open and warm.
//! - If a newer version is announced after a download completes, the downloaded version is served first.
//! - A newer version may cancel a download, but two consecutive downloads are never cancelled this way.
//! - If the target is corrupt in storage, a server with nothing to serve uses the previous version meanwhile.
//! - If the current version is marked bad, the server switches at once to a good version that is already open. It
//!   switches to the target later.

use dataset::VersionId;
use kv_admin::{Millis, Observed};

use super::model::{Announced, Goal, Local, SwitchMode};

/// Returns the dataset versions that a standalone server should serve and prepare. A standalone server is not
/// controlled by an owner such as the operator.
pub(super) fn follow(observed: &Observed, announced: Option<&Announced>, local: &Local, switch: SwitchMode) -> Goal {
    let inputs = Inputs { observed, announced, local, switch };
    let (target, next) = (target(observed, announced), inputs.next());
    let (serve, prepare) = match next {
        Some(next) if !inputs.may_switch(next) => (observed.serving, Some(next)),
        next => (next, None),
    };
    let resumable = [target, next, target.and_then(|target| inputs.fallback(target))];
    Goal {
        serve,
        prepare,
        standby: observed.previous.filter(|previous| !inputs.is_bad(*previous)),
        resumable: announced.map(|_| resumable.into_iter().flatten().collect()),
        may_download: local.reachable,
    }
}

/// Returns the dataset version to serve, or `None` if no version may be served. A pinned version takes precedence,
/// followed by a manual override and then the announced version.
pub fn target(observed: &Observed, announced: Option<&Announced>) -> Option<VersionId> {
    let Some(announced) = announced else { return observed.order.map(|order| order.version) };
    let overridden = observed.order.filter(|order| order.epoch >= announced.epoch).map(|order| order.version);
    let good = |version: &VersionId| !is_bad(observed, Some(announced), *version);
    let chosen = announced.version.filter(good).or(announced.previous.filter(good));
    announced.pin.or(overridden).or(chosen)
}

/// Returns whether a version is marked bad or was rolled back, and so must not be chosen automatically.
pub fn is_bad(observed: &Observed, announced: Option<&Announced>, version: VersionId) -> bool {
    observed.rolled_back.contains(&version) || announced.is_some_and(|announced| announced.bad.contains(&version))
}

struct Inputs<'a> {
    observed: &'a Observed,
    announced: Option<&'a Announced>,
    local: &'a Local,
    switch: SwitchMode,
}

impl Inputs<'_> {
    /// Returns the dataset version to load or serve next. If nothing is being served, prefers a version that is already
    /// on disk.
    fn next(&self) -> Option<VersionId> {
        let target = target(self.observed, self.announced);
        let local_version = match self.observed.serving {
            Some(_) => None,
            None => self.best_local(target),
        };
        let replacement = || self.replacement_for_bad(target?);
        local_version
            .or_else(replacement)
            .or_else(|| self.superseded(target?))
            .or_else(|| self.active_fallback(target?))
            .or(target)
    }

    /// Returns the newest good version that is already open, so that the server can leave a version marked bad without
    /// waiting for `target` to load.
    ///
    /// Returns `None` if no such stopgap is needed, if switching is manual, or if `target` was pinned or chosen
    /// manually.
    fn replacement_for_bad(&self, target: VersionId) -> Option<VersionId> {
        let Observed { serving, opened, .. } = self.observed;
        let is_ready = opened.contains(&target) || *serving == Some(target);
        let stays = is_ready || self.is_explicit(target) || self.switch == SwitchMode::Manual;
        serving.filter(|serving| !stays && self.is_bad(*serving))?;
        opened.iter().rev().copied().find(|version| !self.is_bad(*version))
    }

    /// Returns the dataset version to load as a fallback while a corrupt `target` waits for a retry.
    ///
    /// A fallback that has started loading keeps priority even when the retry is due. Otherwise, each retry would
    /// cancel the load and lose its progress.
    fn active_fallback(&self, target: VersionId) -> Option<VersionId> {
        let fallback = self.fallback(target)?;
        let is_running = self.local.working == Some(fallback);
        let target_backs_off = self.local.working != Some(target) && self.retry_at(target).is_some();
        ((is_running || target_backs_off) && self.retry_at(fallback).is_none()).then_some(fallback)
    }

    /// Returns the previous dataset version as a fallback if nothing is being served and the version `target` is
    /// corrupt.
    fn fallback(&self, target: VersionId) -> Option<VersionId> {
        // Use no fallback in manual switch mode, because the server would not move on to the target by itself.
        let is_manual = self.switch == SwitchMode::Manual;
        if self.observed.serving.is_some() || is_manual || self.is_explicit(target) || !self.is_corrupt(target) {
            return None;
        }
        self.announced?.previous.filter(|previous| *previous != target && !self.is_bad(*previous))
    }

    /// Returns whether the version failed because its copy in storage is corrupt.
    fn is_corrupt(&self, version: VersionId) -> bool {
        self.local.failures.get(&version).is_some_and(|failure| failure.is_corrupt)
    }

    /// Returns whether a user chose the dataset version `target`, by pinning it or switching manually.
    fn is_explicit(&self, target: VersionId) -> bool {
        let is_pinned = self.announced.is_some_and(|announced| announced.pin.is_some());
        is_pinned || self.observed.order.is_some_and(|order| order.version == target)
    }

    /// Returns an older dataset version to finish loading and serve before moving on to `target`. Without this, a
    /// server would never finish a version if new ones were announced faster than it can load them.
    ///
    /// A version qualifies if it is fully downloaded or is `Local::protected_download`. Returns `None` if `target` was
    /// pinned or chosen manually.
    fn superseded(&self, target: VersionId) -> Option<VersionId> {
        let Local { verified, partial, working, is_downloaded, protected_download, .. } = self.local;
        let is_next = *working == Some(target) || verified.contains(&target);
        if self.switch == SwitchMode::Manual || self.is_explicit(target) || is_next {
            return None;
        }
        // Older versions have already been served and replaced.
        let newest = self.observed.serving.max(self.observed.previous);
        let is_progress = |version: &VersionId| Some(*version) > newest && *version < target;
        let may_be_served = |version: &VersionId| !self.is_bad(*version) && self.retry_at(*version).is_none();
        let running = working.filter(|version| *is_downloaded || *protected_download == Some(*version));
        let mut local_versions = running.into_iter().chain(verified.iter().rev().copied());
        // Keep waiting for a protected download during a transient storage failure. Moving on to the target would waste
        // the partial download.
        let can_resume =
            |version: &VersionId| partial.contains(version) && !self.is_bad(*version) && !self.is_corrupt(*version);
        let stalled = || protected_download.filter(|version| is_progress(version) && can_resume(version));
        local_versions.find(|version| is_progress(version) && may_be_served(version)).or_else(stalled)
    }

    /// Chooses a dataset version from the local disk, so that a server can start serving even if object storage is
    /// unreachable.
    ///
    /// Tries `target`, then the last served version, then the newest one unless there is a pin. Unverified versions are
    /// tried only if no verified one qualifies.
    fn best_local(&self, target: Option<VersionId>) -> Option<VersionId> {
        let pinned = self.announced.is_some_and(|announced| announced.pin.is_some());
        let overridden = self.observed.order.map(|order| order.version);
        let last = self.observed.last_served;
        // With manual switching, a restart must not cause a switch.
        let stays = self.switch == SwitchMode::Manual && target != overridden && !pinned;
        let preferred = if stays { [last, target] } else { [target, last] };

        // Until a pinned version is downloaded, the last served version may stand in for it. A server that had not
        // restarted would also still be serving that version.
        let may_substitute = |version| (!pinned || Some(version) == last) && !self.is_bad(version);
        let allowed = |version: VersionId| Some(version) == target || may_substitute(version);
        [&self.local.verified, &self.local.unverified].into_iter().find_map(|local| {
            let mut candidates = preferred.into_iter().flatten().chain(local.iter().rev().copied());
            candidates.find(|it| local.contains(it) && allowed(*it) && self.retry_at(*it).is_none())
        })
    }

    /// Returns whether the server may switch to `version` now. A server that serves nothing may always switch.
    fn may_switch(&self, version: VersionId) -> bool {
        let has_override = || self.observed.order.is_some_and(|order| order.version == version);
        self.observed.serving.is_none() || self.switch == SwitchMode::Auto || has_override()
    }

    fn retry_at(&self, version: VersionId) -> Option<Millis> {
        self.local.retry_at(version, self.observed)
    }

    fn is_bad(&self, version: VersionId) -> bool {
        is_bad(self.observed, self.announced, version)
    }
}
