//! Remembers what earlier visits of an Orchestrator found. Losing it only starts the grace periods again.

use std::collections::{BTreeMap, BTreeSet};

use crd::UndeclaredKind as Kind;
use jiff::Timestamp;
use tokio::time::Instant;

use super::GRACE_PERIOD;
use crate::{controllers::suppressions::plan::owner, tenant_watch::StoredSuppressions};

/// The history of each tenant that the last visit found.
pub(super) type History = BTreeMap<String, TenantHistory>;

#[derive(Debug, Default)]
pub(super) struct TenantHistory {
    /// The time at which each undeclared object was first found.
    pub(super) undeclared: BTreeMap<(Kind, String), Timestamp>,
    /// The owners of suppressions that are known to have existed together with this Orchestrator.
    known_lists: BTreeSet<String>,
    /// The time of the last complete check of the objects other than tokens and suppressions.
    pub(super) objects_checked_at: Option<Instant>,
}

impl TenantHistory {
    /// Replaces the undeclared objects, except suppressions.
    pub(super) fn set_objects(&mut self, objects: BTreeSet<(Kind, String)>, now: Timestamp) {
        self.undeclared.retain(|object, _| object.0 == Kind::Suppressions || objects.contains(object));
        for object in objects {
            self.undeclared.entry(object).or_insert(now);
        }
    }

    /// Returns whether an object has been undeclared throughout the grace period.
    pub(super) fn is_overdue(&self, object: &(Kind, String), now: Timestamp) -> bool {
        self.undeclared.get(object).is_some_and(|since| now.duration_since(*since) >= GRACE_PERIOD)
    }

    /// Returns the missing SuppressionLists that may not have been applied yet. Their suppressions must stay, because
    /// the suppressed findings would otherwise alert.
    ///
    /// A missing list was deleted if it wrote a suppression after `created_at`, when the Orchestrator was created, or if
    /// an earlier visit found it among the `existing` ones. Any other list gets the grace period.
    pub(super) fn awaited_lists(
        &mut self,
        stored: &StoredSuppressions,
        existing: &BTreeSet<String>,
        created_at: Timestamp,
        now: Timestamp,
    ) -> Vec<String> {
        let created_at_ms = u64::try_from(created_at.as_millisecond()).unwrap_or(0);
        let mut owners = BTreeSet::new();
        for suppression in stored.by_id.values() {
            let Some(list) = owner(suppression) else { continue };
            owners.insert(list);
            if suppression.at.0 >= created_at_ms || existing.contains(list) {
                self.known_lists.insert(list.to_owned());
            }
        }
        self.known_lists.retain(|list| owners.contains(list.as_str()));
        owners.retain(|list| !self.known_lists.contains(*list));
        self.undeclared.retain(|(kind, name), _| *kind != Kind::Suppressions || owners.contains(name.as_str()));
        let mut awaited = Vec::new();
        for list in owners {
            let object = (Kind::Suppressions, list.to_owned());
            if !self.is_overdue(&object, now) {
                self.undeclared.entry(object).or_insert(now);
                awaited.push(list.to_owned());
            }
        }
        awaited
    }
}

#[cfg(test)]
mod tests {
    use types::{Digest, Suppression, SuppressionTarget};

    use super::*;

    fn minute(number: i64) -> Timestamp {
        Timestamp::from_second(60 * number).unwrap()
    }

    /// Returns one suppression of the list `noise`, written at this minute.
    fn stored(written: u64) -> StoredSuppressions {
        let (target, at) = (SuppressionTarget::Hash(Digest::of(b"x")), types::Timestamp(60_000 * written));
        let (reason, user) = ("kubernetes:noise: known".to_owned(), "operator".to_owned());
        let suppression = Suppression { target, reason, expires_at: None, user, at };
        StoredSuppressions { by_id: [(suppression.target.id(), suppression)].into(), now: at }
    }

    /// Returns whether the list is awaited by an Orchestrator that was created at minute 100.
    fn is_awaited(history: &mut TenantHistory, written: u64, exists: bool, now: i64) -> bool {
        let existing = BTreeSet::from_iter(exists.then(|| "noise".to_owned()));
        history.awaited_lists(&stored(written), &existing, minute(100), minute(now)) == ["noise"]
    }

    #[test]
    fn restored_suppression_waits_for_its_list_from_the_first_visit() {
        let mut history = TenantHistory::default();
        assert_eq!([500, 529, 530].map(|now| is_awaited(&mut history, 1, false, now)), [true, true, false]);
        assert_eq!(history.undeclared.len(), 1, "it is reported until it has been removed");
        let none = StoredSuppressions { by_id: BTreeMap::new(), now: types::Timestamp(0) };
        history.awaited_lists(&none, &BTreeSet::new(), minute(100), minute(531));
        assert_eq!(history.undeclared.len(), 0);
    }

    #[test]
    fn deleted_list_gets_no_grace_period() {
        assert!(!is_awaited(&mut TenantHistory::default(), 101, false, 102));
        let mut history = TenantHistory::default();
        assert_eq!([false, true, false].map(|exists| is_awaited(&mut history, 1, exists, 102)), [true, false, false]);
        assert_eq!(history.undeclared.len(), 0);
    }

    #[test]
    fn grace_period_starts_again_after_an_object_was_declared() {
        let (mut history, object) = (TenantHistory::default(), (Kind::Overrides, "web".to_owned()));
        let mut visit = |is_undeclared: bool, now| {
            history.set_objects(BTreeSet::from_iter(is_undeclared.then(|| object.clone())), minute(now));
            history.is_overdue(&object, minute(now))
        };
        let visits = [visit(true, 0), visit(true, 30), visit(false, 31), visit(true, 32)];
        assert_eq!(visits, [false, true, false, false]);
    }
}
