//! Merges a controller's condition updates into a status.

use crd::{
    Condition,
    ConditionType::{self, Degraded, Interrupted, Ready},
    Kind, reason,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::health::{self, Cause, Verdict};

/// Maximum length of a condition message, in bytes.
const MAX_MESSAGE_BYTES: usize = 4096;

/// A controller's update to one condition, before it is merged into a status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConditionUpdate {
    pub(crate) condition: ConditionType,
    /// Whether the condition is true. `None` means `Unknown`.
    pub(crate) status: Option<bool>,
    pub(crate) reason: &'static str,
    pub(crate) message: String,
}

impl ConditionUpdate {
    pub(crate) fn yes(condition: ConditionType, reason: &'static str, message: impl Into<String>) -> Self {
        Self { condition, status: Some(true), reason, message: message.into() }
    }

    pub(crate) fn no(condition: ConditionType, reason: &'static str, message: impl Into<String>) -> Self {
        Self { condition, status: Some(false), reason, message: message.into() }
    }
}

/// Merges updates into a resource's conditions, and returns all conditions of `kind` in their defined order. A
/// condition without an update keeps its previous value, or is `Unknown` if it is new.
///
/// `Ready`, `Degraded` and `Interrupted` may have several updates, which [`health`] combines.
///
/// A condition's transition time is set to `now` only if its status changed. Repeating an update therefore gives
/// identical conditions.
pub(crate) fn merge(
    kind: Kind,
    before: &[Condition],
    updates: &[ConditionUpdate],
    generation: Option<i64>,
    now: Timestamp,
) -> Vec<Condition> {
    let mut merged = Merged { conditions: Vec::new(), before, generation, now };
    for &condition in kind.conditions() {
        let update = updates.iter().find(|update| update.condition == condition && !health::decides(condition));
        match (update, find(before, condition)) {
            (Some(update), _) => merged.set(condition, update.status, Cause::new(update.reason, &update.message)),
            (None, Some(old)) => merged.conditions.push(old.clone()),
            (None, None) => {
                merged.set(condition, None, Cause::new(reason::UNKNOWN, "the operator has not checked yet"))
            }
        }
    }
    merged.conditions.extend(find(before, Interrupted).cloned());
    let has_ready = updates.iter().any(|update| update.condition == Ready);
    if has_ready || updates.iter().any(|update| update.condition == Degraded && update.status == Some(true)) {
        let verdict = health::decide(updates, &merged.conditions, before, generation, now);
        merged.set_health(verdict);
    }
    merged.conditions
}

/// Finds a condition by type.
pub(crate) fn find(conditions: &[Condition], condition: ConditionType) -> Option<&Condition> {
    conditions.iter().find(|existing| existing.type_ == condition.as_str())
}

/// The conditions of a status that is being built.
struct Merged<'a> {
    conditions: Vec<Condition>,
    before: &'a [Condition],
    generation: Option<i64>,
    now: Timestamp,
}

impl Merged<'_> {
    fn set_health(&mut self, Verdict { ready, degraded, interrupted, is_in_grace }: Verdict) {
        if ready.is_none() && degraded.is_none() {
            // The only warning is postponed, and a partial update starts no grace period.
            return;
        }
        let cause = degraded.clone().unwrap_or_else(|| Cause::new(reason::AS_EXPECTED, ""));
        self.set(Degraded, Some(degraded.is_some()), cause.clone());
        let Some((is_ready, shown)) = ready else {
            // Readiness is as before, but `kubectl get` must show the new problem.
            if let Some(ready) = self.conditions.iter_mut().find(|it| it.type_ == Ready.as_str()) {
                (ready.reason, ready.message) = (cause.reason, shorten(cause.message));
            }
            return;
        };
        self.set(Ready, Some(is_ready), shown);
        if is_ready && is_in_grace {
            self.keep_ready_generation();
        }
        self.conditions.retain(|it| it.type_ != Interrupted.as_str());
        if let Some(cause) = interrupted {
            let since = health::grace::since(&cause, self.before).unwrap_or(self.now);
            self.set(Interrupted, Some(true), cause);
            if let Some(added) = self.conditions.last_mut() {
                added.last_transition_time = Time(since);
            }
        }
    }

    /// Lets `Ready` describe the same generation as before, so that `kubectl wait` and Argo CD wait for an edit.
    fn keep_ready_generation(&mut self) {
        let ready = self.conditions.iter_mut().find(|condition| condition.type_ == Ready.as_str());
        if let (Some(ready), Some(before)) = (ready, find(self.before, Ready)) {
            ready.observed_generation = before.observed_generation;
        }
    }

    /// Replaces or adds a condition.
    fn set(&mut self, condition: ConditionType, status: Option<bool>, Cause { reason, message }: Cause) {
        let status = match status {
            Some(true) => "True",
            Some(false) => "False",
            None => "Unknown",
        };
        let unchanged = find(self.before, condition).filter(|old| old.status == status);
        let new = Condition {
            type_: condition.as_str().to_owned(),
            status: status.to_owned(),
            reason,
            message: shorten(message),
            observed_generation: self.generation,
            last_transition_time: unchanged.map_or(Time(self.now), |old| old.last_transition_time.clone()),
        };
        match self.conditions.iter_mut().find(|it| it.type_ == new.type_) {
            Some(existing) => *existing = new,
            None => self.conditions.push(new),
        }
    }
}

fn shorten(mut message: String) -> String {
    if message.len() > MAX_MESSAGE_BYTES {
        let end = (0..=MAX_MESSAGE_BYTES).rev().find(|end| message.is_char_boundary(*end)).unwrap_or(0);
        message.truncate(end);
        message.push('…');
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn first_status_has_every_condition() {
        let conditions = merge(Kind::ScanWorker, &[], &[], Some(1), at(5));
        let types: Vec<&str> = conditions.iter().map(|condition| condition.type_.as_str()).collect();
        assert_eq!(types, ["Ready", "Progressing", "Degraded", "Paused", "ScalingActive"]);
        assert!(conditions.iter().all(|condition| condition.status == "Unknown"));
    }

    #[test]
    fn repeated_update_leaves_the_condition_unchanged() {
        let ready = [ConditionUpdate::yes(ConditionType::Ready, reason::AS_EXPECTED, "all is well")];
        let first = merge(Kind::Corpus, &[], &ready, Some(1), at(5));
        assert_eq!(merge(Kind::Corpus, &first, &ready, Some(1), at(9)), first);
    }

    #[test]
    fn transition_time_changes_only_with_the_status() {
        let yes = [ConditionUpdate::yes(ConditionType::Ready, reason::AS_EXPECTED, "")];
        let other = [ConditionUpdate::yes(ConditionType::Ready, reason::ROLLING, "one of three")];
        let no = [ConditionUpdate::no(ConditionType::Ready, reason::QUORUM_LOST, "")];
        let first = merge(Kind::Corpus, &[], &yes, Some(1), at(5));
        let second = merge(Kind::Corpus, &first, &other, Some(2), at(6));
        let third = merge(Kind::Corpus, &second, &no, Some(2), at(7));
        let times = [&first, &second, &third].map(|conditions| conditions[0].last_transition_time.0);
        assert_eq!(times, [at(5), at(5), at(7)]);
        assert_eq!(second[0].reason, reason::ROLLING);
    }
}
