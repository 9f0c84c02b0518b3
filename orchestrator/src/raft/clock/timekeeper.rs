//! Decides what the cluster time is. All functions here are pure.
//!
//! Cluster time advances with the machine's uptime, and follows the wall clocks only in small steps. A large step needs
//! a majority of machines. A cluster with a single clock has no majority, so it believes that clock at startup, or once
//! the clock has kept a new time for an hour.

use super::{Offset, Survey};

/// Time for which a majority must disagree with cluster time before it steps. It is longer than a reading stays in use,
/// so that the old and new readings of one machine cannot form a majority.
const STEP_DELAY_MS: u64 = 3_000;
/// Time for which a step of a single clock is ignored, and for which a large forward step counts as recent.
const PROBATION_MS: u64 = 3_600_000;
/// Minimum size of a forward step that delays retention.
const MIN_JUMP_MS: u64 = 3_600_000;
/// Maximum lead over another clock that the storage's agreement can justify at startup. Storage in a directory may use
/// the leader's own clock.
const MAX_BACKED_LEAD_MS: u64 = 24 * 3_600_000;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Timekeeper {
    offset: Option<Offset>,
    /// Whether every clock was implausible at startup, so that cluster time merely continues the log's time.
    is_guess: bool,
    /// Whether the latest survey agreed with cluster time.
    is_confirmed: bool,
    step: Option<Step>,
    jump: Option<Jump>,
}

/// A change of cluster time that is waiting for its delay.
#[derive(Clone, Copy, Debug)]
struct Step {
    to: Offset,
    since_ms: u64,
    delay_ms: u64,
}

/// A large forward step in the past.
#[derive(Clone, Copy, Debug)]
struct Jump {
    from: Offset,
    at_ms: u64,
}

impl Timekeeper {
    /// Determines the time in a cluster that has just started.
    ///
    /// `latest` is the log's latest timestamp, if it has one. `last_write` is what this machine's clock showed when the
    /// previous process last wrote to the log.
    pub(crate) fn start(survey: &Survey, latest: Option<Offset>, last_write: Option<Offset>, uptime_ms: u64) -> Self {
        let is_plausible = |time: &Offset| latest.is_none_or(|latest| !time.is_behind(latest));
        let is_vetoed = |time: &Offset| !is_plausible(time) && survey.storage().is_some_and(|it| is_plausible(&it));
        let majority = survey.majority_of_voters().or(survey.majority_of_machines().filter(|it| !is_vetoed(it)));
        // Of two plausible clocks, believe the earlier one, because an early time expires nothing.
        let earliest = survey.readings().map(|reading| reading.offset).filter(is_plausible).min();
        // This member's clock wins if the log is empty, or if the storage backs it and little is at stake.
        let is_backed = |own: &Offset| {
            survey.storage().is_some_and(|storage| storage.agrees_with(*own))
                && earliest.is_some_and(|earliest| own.distance_ms(earliest) <= MAX_BACKED_LEAD_MS)
        };
        let preferred = Some(survey.own.offset).filter(|own| latest.is_none() || (is_plausible(own) && is_backed(own)));
        // If every clock is behind the log, either the log or the clock is wrong. The clock is to blame only if it has
        // gone back since the log was written.
        let own = Some(survey.own.offset).filter(|own| last_write.is_none_or(|written| !own.is_behind(written)));
        let mut timekeeper = Self { offset: latest, is_guess: true, ..Self::default() };
        if let Some(time) = majority.or(preferred).or(earliest).or(own) {
            timekeeper.accept(time, uptime_ms);
        }
        timekeeper
    }

    /// Adjusts cluster time on the leader.
    pub(crate) fn update(&mut self, survey: &Survey, uptime_ms: u64) {
        let Some(current) = self.offset else { return };
        let (to, delay_ms) = self.target(survey, current, uptime_ms);
        let since_ms = self.step.filter(|step| step.to.agrees_with(to)).map_or(uptime_ms, |step| step.since_ms);
        if to.agrees_with(current) || uptime_ms.saturating_sub(since_ms) >= delay_ms {
            self.accept(to, uptime_ms);
        } else {
            (self.step, self.is_confirmed) = (Some(Step { to, since_ms, delay_ms }), false);
        }
    }

    /// Adopts the leader's cluster time on a follower.
    pub(crate) fn follow(&mut self, leader: Option<Offset>) {
        *self = Self { offset: leader.or(self.offset), ..Self::default() };
    }

    /// Returns the time that the survey suggests, and how long it must persist if it differs from `current`.
    fn target(&self, survey: &Survey, current: Offset, uptime_ms: u64) -> (Offset, u64) {
        // Workers are easy to add and are trusted least, so they cannot overrule both cluster time and the storage.
        let is_vetoed = survey.storage().is_some_and(|storage| storage.agrees_with(current));
        if let Some(time) = survey.majority_of_voters().or(survey.majority_of_machines().filter(|_| !is_vetoed)) {
            return (time, STEP_DELAY_MS);
        }
        let times = || survey.readings().map(|reading| reading.offset);
        if let Some(time) = times().find(|time| time.agrees_with(current)) {
            return (time, 0);
        }
        // A clock that was wrong at startup may have been corrected since.
        let is_correction = |time: &Offset| match self.recent_jump(uptime_ms) {
            Some(jump) => !time.is_behind(jump.from) && *time < current,
            None => self.is_guess && *time > current,
        };
        times().filter(is_correction).min().map_or((survey.own.offset, PROBATION_MS), |time| (time, STEP_DELAY_MS))
    }

    fn accept(&mut self, time: Offset, uptime_ms: u64) {
        if let Some(from) = self.offset.filter(|from| time > *from && time.distance_ms(*from) >= MIN_JUMP_MS) {
            self.jump = Some(Jump { from: self.recent_jump(uptime_ms).map_or(from, |it| it.from), at_ms: uptime_ms });
        }
        *self = Self { offset: Some(time), is_guess: false, is_confirmed: true, step: None, jump: self.jump };
    }

    pub(crate) fn offset(&self) -> Option<Offset> {
        self.offset
    }

    /// Returns whether this member's latest survey agreed with cluster time.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Returns whether cluster time will step within seconds, unless the surveys change.
    pub(crate) fn is_about_to_step(&self) -> bool {
        self.step.is_some_and(|step| step.delay_ms <= STEP_DELAY_MS)
    }

    pub(super) fn recent_jump_ms(&self, uptime_ms: u64) -> u64 {
        let jump = self.recent_jump(uptime_ms).zip(self.offset);
        jump.map_or(0, |(jump, now)| now.distance_ms(jump.from))
    }

    fn recent_jump(&self, uptime_ms: u64) -> Option<Jump> {
        let is_in_effect =
            |jump: &Jump| self.offset.is_some_and(|now| jump.from.0.saturating_add_unsigned(MIN_JUMP_MS) <= now.0);
        self.jump.filter(|jump| uptime_ms.saturating_sub(jump.at_ms) < PROBATION_MS).filter(is_in_effect)
    }
}
