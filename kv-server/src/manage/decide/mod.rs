//! Decides which version to serve and the next step towards it, as a pure function.
//!
//! ```text
//!  observed (server) ─┐
//!  announced (storage)├─► decide ─► one step: download · verify · open · switch · cancel · close · remove · discard · idle
//!  local (disk, jobs) ─┘
//! ```
//!
//! In order of precedence, the target is the pinned version, a manual override (until the next announcement), the
//! announced version, or the previously announced one. In addition:
//!
//! - A version that is marked bad or was rolled back is chosen only by a pin or an override.
//! - The current version is served until another one is open and warm.
//! - A version that was fully downloaded when a later one was announced is served first.
//! - At most one download in a row is abandoned for a later version.
//! - If the target is corrupt in storage, a server with nothing to serve uses the previous version meanwhile.
//! - A current version that is marked bad is replaced at once by a good open one, and later by the target.
//!
//! This module uses no clocks, disks or sockets. The caller observes the state again after each step, so a step may
//! safely be lost or repeated.

mod model;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use dataset::VersionId;

pub use model::{Announced, Failure, IdleReason, Local, ManualOverride, Millis, Observed, Policy, Step, SwitchMode};

/// Returns the next step for one dataset.
///
/// `announced` is the last known announcement, possibly from before a restart, or `None` if there has never been one.
/// Without failures, repeatedly applying the steps ends in [`Step::Idle`]. Runs in O(n log n) in the number of local
/// versions.
pub fn decide(observed: &Observed, announced: Option<&Announced>, local: &Local, policy: Policy) -> Step {
    let inputs = Inputs { observed, announced, local, policy };
    inputs.step()
}

/// Returns the version that should be served according to the pin, override or announcement, or `None` if none is
/// allowed.
pub fn target(observed: &Observed, announced: Option<&Announced>) -> Option<VersionId> {
    let Some(announced) = announced else {
        return observed.order.map(|order| order.version);
    };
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
    policy: Policy,
}

impl Inputs<'_> {
    fn step(&self) -> Step {
        let goal = self.goal();
        if let Some(working) = self.local.working {
            let opens_rollback =
                goal.is_some() && goal == self.observed.serving && self.rollback_version() == Some(working);
            return match goal == Some(working) || opens_rollback {
                true => Step::Idle(IdleReason::Working(working)),
                false => Step::Cancel(working),
            };
        }
        let cleanup = || self.clean_up(goal).or_else(|| self.discard(goal));
        let Some(goal) = goal else {
            return cleanup().unwrap_or(Step::Idle(IdleReason::NothingAllowed));
        };
        match self.step_towards(goal) {
            Step::Idle(reason) => cleanup().unwrap_or(Step::Idle(reason)),
            // Free disk space before downloading.
            step @ Step::Download(_) => cleanup().unwrap_or(step),
            step => step,
        }
    }

    /// Returns the version to work towards now. If nothing is being served, this is the best local version.
    fn goal(&self) -> Option<VersionId> {
        let target = target(self.observed, self.announced);
        let local_version = match self.observed.serving {
            Some(_) => None,
            None => self.best_local(target),
        };
        let escape = || self.escape_from_bad(target?);
        local_version
            .or_else(escape)
            .or_else(|| self.superseded(target?))
            .or_else(|| self.active_fallback(target?))
            .or(target)
    }

    /// Returns an open version that is not bad, to replace a bad current version while the target is not open yet.
    /// Returns `None` if the target was pinned or chosen manually.
    fn escape_from_bad(&self, target: VersionId) -> Option<VersionId> {
        let Observed { serving, opened, .. } = self.observed;
        let is_ready = opened.contains(&target) || *serving == Some(target);
        let stays = is_ready || self.is_explicit(target) || self.policy.switch == SwitchMode::Manual;
        serving.filter(|serving| !stays && self.is_bad(*serving))?;
        opened.iter().rev().copied().find(|version| !self.is_bad(*version))
    }

    /// Returns the fallback version while a corrupt target is backing off.
    ///
    /// A running job for the fallback is allowed to finish. Otherwise, each retry of the target would discard that
    /// job's progress.
    fn active_fallback(&self, target: VersionId) -> Option<VersionId> {
        let fallback = self.fallback(target)?;
        let is_running = self.local.working == Some(fallback);
        let target_backs_off = self.local.working != Some(target) && self.retry_at(target).is_some();
        ((is_running || target_backs_off) && self.retry_at(fallback).is_none()).then_some(fallback)
    }

    /// Returns the previous version as a fallback if nothing is being served and the target is corrupt.
    fn fallback(&self, target: VersionId) -> Option<VersionId> {
        // With manual switching, nothing would move this server off the fallback later.
        let is_manual = self.policy.switch == SwitchMode::Manual;
        if self.observed.serving.is_some() || is_manual || self.is_explicit(target) || !self.is_corrupt(target) {
            return None;
        }
        self.announced?.previous.filter(|previous| *previous != target && !self.is_bad(*previous))
    }

    /// Returns whether the version failed because its copy in storage is corrupt.
    fn is_corrupt(&self, version: VersionId) -> bool {
        self.local.failures.get(&version).is_some_and(|failure| failure.is_corrupt)
    }

    /// Returns whether the target was chosen explicitly, by a pin or an override.
    fn is_explicit(&self, target: VersionId) -> bool {
        let is_pinned = self.announced.is_some_and(|announced| announced.pin.is_some());
        is_pinned || self.observed.order.is_some_and(|order| order.version == target)
    }

    /// Returns a version to serve first, although the target has superseded it. Such a version is either fully
    /// downloaded, or its download started after an earlier download was abandoned.
    ///
    /// Without this rule, no version would ever be served if builds arrived faster than they can be downloaded,
    /// verified and opened. Does not apply to a pinned or manually chosen target.
    fn superseded(&self, target: VersionId) -> Option<VersionId> {
        let Local { verified, partial, working, is_downloaded, protected_download, .. } = self.local;
        let is_next = *working == Some(target) || verified.contains(&target);
        if self.policy.switch == SwitchMode::Manual || self.is_explicit(target) || is_next {
            return None;
        }
        // Older versions have already been served and replaced.
        let newest = self.observed.serving.max(self.observed.previous);
        let is_progress = |version: &VersionId| Some(*version) > newest && *version < target;
        let may_be_served = |version: &VersionId| !self.is_bad(*version) && self.retry_at(*version).is_none();
        let running = working.filter(|version| *is_downloaded || *protected_download == Some(*version));
        let mut local_versions = running.into_iter().chain(verified.iter().rev().copied());
        // Wait out a transient storage failure, which would otherwise waste the partial download.
        let can_resume =
            |version: &VersionId| partial.contains(version) && !self.is_bad(*version) && !self.is_corrupt(*version);
        let stalled = || protected_download.filter(|version| is_progress(version) && can_resume(version));
        local_versions.find(|version| is_progress(version) && may_be_served(version)).or_else(stalled)
    }

    /// Returns a local version to serve when nothing is being served, even if object storage is unreachable.
    ///
    /// Prefers the target, then the last served version, then (unless there is a pin) the newest. Verified versions
    /// come before unverified ones.
    fn best_local(&self, target: Option<VersionId>) -> Option<VersionId> {
        let pinned = self.announced.is_some_and(|announced| announced.pin.is_some());
        let overridden = self.observed.order.map(|order| order.version);
        let last = self.observed.last_served;
        // With manual switching, a restart must not cause a switch.
        let stays = self.policy.switch == SwitchMode::Manual && target != overridden && !pinned;
        let preferred = if stays { [last, target] } else { [target, last] };

        // The last served version may stand in for a pinned one that is not downloaded yet, as it would without a
        // restart.
        let may_substitute = |version| (!pinned || Some(version) == last) && !self.is_bad(version);
        let allowed = |version: VersionId| Some(version) == target || may_substitute(version);
        [&self.local.verified, &self.local.unverified].into_iter().find_map(|local| {
            let mut candidates = preferred.into_iter().flatten().chain(local.iter().rev().copied());
            candidates.find(|it| local.contains(it) && allowed(*it) && self.retry_at(*it).is_none())
        })
    }

    fn step_towards(&self, goal: VersionId) -> Step {
        let Local { verified, unverified, reachable, .. } = self.local;
        if self.observed.serving == Some(goal) {
            return self.rollback_version().map_or(Step::Idle(IdleReason::Serving), Step::Open);
        }
        if self.observed.opened.contains(&goal) {
            return match self.may_switch(goal) {
                true => Step::Switch(goal),
                false => Step::Idle(IdleReason::Ready(goal)),
            };
        }
        if let Some(until) = self.retry_at(goal) {
            return Step::Idle(IdleReason::BackingOff { version: goal, until });
        }
        match () {
            () if verified.contains(&goal) => Step::Open(goal),
            () if unverified.contains(&goal) => Step::Verify(goal),
            () if *reachable => Step::Download(goal),
            () => Step::Idle(IdleReason::Unreachable(goal)),
        }
    }

    /// Returns the previous version if it needs to be opened, for example after a restart. Keeping the previous version
    /// open makes a rollback immediate.
    fn rollback_version(&self) -> Option<VersionId> {
        let previous = self.observed.previous?;
        let useful = self.local.verified.contains(&previous) && !self.is_bad(previous);
        let idle = !self.observed.opened.contains(&previous) && self.retry_at(previous).is_none();
        (useful && idle).then_some(previous)
    }

    /// Returns whether the server may switch to `goal` now. A server that serves nothing may always switch.
    fn may_switch(&self, goal: VersionId) -> bool {
        let has_override = || self.observed.order.is_some_and(|order| order.version == goal);
        self.observed.serving.is_none() || self.policy.switch == SwitchMode::Auto || has_override()
    }

    /// Returns the end of a version's backoff, or `None` if it may be tried now.
    fn retry_at(&self, version: VersionId) -> Option<Millis> {
        let failure = self.local.failures.get(&version)?;
        let overridden_since =
            self.observed.order.is_some_and(|order| order.version == version && order.at > failure.at);
        (failure.retry_at > self.local.now && !overridden_since).then_some(failure.retry_at)
    }

    /// Returns a step that closes an unneeded version or else deletes an old one. Returns `None` while nothing is being
    /// served.
    fn clean_up(&self, goal: Option<VersionId>) -> Option<Step> {
        let observed = self.observed;
        let serving = observed.serving?;
        let needed =
            |version: VersionId| version == serving || Some(version) == observed.previous || Some(version) == goal;
        if let Some(idle) = observed.opened.iter().find(|version| !needed(**version)) {
            return Some(Step::Close(*idle));
        }
        let held = |version: VersionId| needed(version) || observed.readers.contains(&version);
        let local: BTreeSet<VersionId> = self.local.verified.union(&self.local.unverified).copied().collect();
        let always_kept = usize::from(observed.previous.is_some());
        let spare = self.policy.keep.saturating_sub(always_kept);
        let too_old = local.into_iter().rev().filter(|version| !held(*version)).nth(spare);
        too_old.map(Step::Remove)
    }

    /// Returns a step that discards an unneeded partial download. Returns `None` before the first announcement, because
    /// any partial download might still be needed.
    fn discard(&self, goal: Option<VersionId>) -> Option<Step> {
        self.announced?;
        let target = target(self.observed, self.announced);
        let local_versions =
            |version: &VersionId| self.local.verified.contains(version) || self.local.unverified.contains(version);
        let wanted = [target, goal, target.and_then(|target| self.fallback(target))];
        let unwanted = |version: &VersionId| !wanted.contains(&Some(*version)) || local_versions(version);
        self.local.partial.iter().copied().find(unwanted).map(Step::Discard)
    }

    fn is_bad(&self, version: VersionId) -> bool {
        is_bad(self.observed, self.announced, version)
    }
}
