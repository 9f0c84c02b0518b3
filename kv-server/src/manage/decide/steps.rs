//! Chooses the next step towards serving the desired dataset version.
//!
//! The server switches only after the new version is open and its memory-mapped shards are in the page cache. Until
//! then, it serves the current version.

use std::collections::BTreeSet;

use dataset::VersionId;
use kv_admin::Observed;

use super::model::{Goal, IdleReason, Local, Step};

/// Returns the next step towards `goal`. `keep` is the number of versions to keep on disk besides the current one.
pub(super) fn next_step(goal: &Goal, observed: &Observed, local: &Local, keep: usize) -> Step {
    Inputs { goal, observed, local, keep }.step()
}

struct Inputs<'a> {
    goal: &'a Goal,
    observed: &'a Observed,
    local: &'a Local,
    keep: usize,
}

impl Inputs<'_> {
    fn step(&self) -> Step {
        let (serving, next) = (self.observed.serving, self.next_version());
        if let Some(working) = self.local.working {
            let opens_standby = next.is_some() && next == serving && self.standby_to_open() == Some(working);
            return match next == Some(working) || opens_standby {
                true => Step::Idle(IdleReason::Working(working)),
                false => Step::Cancel(working),
            };
        }
        let cleanup = || self.clean_up().or_else(|| self.discard());
        match next.map_or(Step::Idle(IdleReason::NothingAllowed), |next| self.step_towards(next)) {
            // Free disk space before downloading.
            step @ (Step::Idle(_) | Step::Download(_)) => cleanup().unwrap_or(step),
            step => step,
        }
    }

    /// Returns the dataset version to download, verify, open or switch to next.
    fn next_version(&self) -> Option<VersionId> {
        let Goal { serve, prepare, .. } = *self.goal;
        let is_pending = |version: &VersionId| Some(*version) != self.observed.serving;
        match (serve.filter(is_pending), prepare.filter(is_pending)) {
            (Some(serve), Some(prepare)) if self.prepares_first(serve, prepare) => Some(prepare),
            (pending, _) => pending.or(prepare).or(serve),
        }
    }

    /// Returns whether to load the dataset version `prepare` first because `serve` fails to load.
    ///
    /// This avoids a deadlock. The server's owner (such as the operator) replaces a broken version by naming another in
    /// `prepare`, and changes `serve` only once that replacement is open.
    fn prepares_first(&self, serve: VersionId, prepare: VersionId) -> bool {
        let is_backing_off = matches!(self.step_towards(serve), Step::Idle(IdleReason::BackingOff { .. }));
        // Do not cancel the job for `prepare` to retry a missing or corrupt version, because the retry is likely to
        // fail again.
        let is_corrupt = self.local.failures.get(&serve).is_some_and(|failure| failure.is_corrupt);
        match self.local.working {
            Some(working) => working == prepare && (is_backing_off || is_corrupt),
            None => is_backing_off && !matches!(self.step_towards(prepare), Step::Idle(_)),
        }
    }

    fn step_towards(&self, version: VersionId) -> Step {
        if self.observed.serving == Some(version) {
            return self.standby_to_open().map_or(Step::Idle(IdleReason::Serving), Step::Open);
        }
        if self.observed.opened.contains(&version) {
            return match self.goal.serve == Some(version) {
                true => Step::Switch(version),
                false => Step::Idle(IdleReason::Ready(version)),
            };
        }
        if let Some(until) = self.local.retry_at(version, self.observed) {
            return Step::Idle(IdleReason::BackingOff { version, until });
        }
        match () {
            () if self.local.verified.contains(&version) => Step::Open(version),
            () if self.local.unverified.contains(&version) => Step::Verify(version),
            () if self.goal.may_download => Step::Download(version),
            () => Step::Idle(IdleReason::Unreachable(version)),
        }
    }

    /// Returns the dataset version that is kept for rollback, if it needs to be opened. This happens after a restart,
    /// for example.
    fn standby_to_open(&self) -> Option<VersionId> {
        let standby = self.goal.standby?;
        let is_closed = self.local.verified.contains(&standby) && !self.observed.opened.contains(&standby);
        (is_closed && self.local.retry_at(standby, self.observed).is_none()).then_some(standby)
    }

    fn is_needed(&self, version: VersionId) -> bool {
        [self.observed.serving, self.observed.previous, self.goal.serve, self.goal.prepare].contains(&Some(version))
    }

    /// Returns a step that closes an unneeded dataset version, or else a step that deletes an old version. Returns
    /// `None` while nothing is being served.
    fn clean_up(&self) -> Option<Step> {
        self.observed.serving?;
        if let Some(idle) = self.observed.opened.iter().find(|version| !self.is_needed(**version)) {
            return Some(Step::Close(*idle));
        }
        let is_held = |version: VersionId| self.is_needed(version) || self.observed.readers.contains(&version);
        let local: BTreeSet<VersionId> = self.local.verified.union(&self.local.unverified).copied().collect();
        let always_kept = usize::from(self.observed.previous.is_some());
        let spare = self.keep.saturating_sub(always_kept);
        local.into_iter().rev().filter(|version| !is_held(*version)).nth(spare).map(Step::Remove)
    }

    /// Returns a step that discards an unneeded partial download.
    fn discard(&self) -> Option<Step> {
        let resumable = self.goal.resumable.as_ref()?;
        let is_unneeded = |version: &VersionId| !resumable.contains(version) || self.local.has(*version);
        self.local.partial.iter().copied().find(is_unneeded).map(Step::Discard)
    }
}
