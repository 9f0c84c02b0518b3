//! Decides which suppressions to store and to remove. A stored suppression's reason names the list that owns it.

use std::collections::BTreeMap;

use auth::managed::{MARK, is_managed};
use crd::SuppressionEntry;
use types::{Suppression, SuppressionId, SuppressionTarget, Timestamp};

use crate::tenant_watch::StoredSuppressions;

/// A valid entry of a list, in the form in which it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) target: SuppressionTarget,
    pub(crate) reason: String,
    pub(crate) expires_at: Option<Timestamp>,
}

pub(crate) type Entries = BTreeMap<SuppressionId, Entry>;

/// Validates the entries of the list `name`. Of several with the same target, keeps the one that lasts longest.
pub(crate) fn entries(name: &str, declared: &[SuppressionEntry]) -> Result<Entries, String> {
    let mut entries = Entries::new();
    for (index, entry) in declared.iter().enumerate() {
        let (target, expires_at) =
            specs::suppression(entry).map_err(|error| format!("spec.entries[{index}]: {error}"))?;
        if entries.get(&target.id()).is_none_or(|other| end(other.expires_at) < end(expires_at)) {
            let reason = format!("{MARK}{name}: {}", entry.reason);
            entries.insert(target.id(), Entry { target, reason, expires_at });
        }
    }
    Ok(entries)
}

/// Returns the name of the list that owns a suppression, or `None` if it is a user's.
///
/// In an open cluster, users share the operator's name, so the whole prefix must match.
pub(crate) fn owner(suppression: &Suppression) -> Option<&str> {
    let (name, _) = suppression.reason.strip_prefix(MARK)?.split_once(": ")?;
    let is_name = !name.is_empty() && !name.contains(' ');
    (is_name && is_managed(&suppression.user, &suppression.reason)).then_some(name)
}

/// Returns a value that orders expiries, with "never" last.
fn end(expires_at: Option<Timestamp>) -> Timestamp {
    expires_at.unwrap_or(Timestamp(u64::MAX))
}

/// The writes that put a list into effect, and its number of targets in each state afterwards.
#[derive(Debug, Default)]
pub(crate) struct Plan<'a> {
    pub(crate) put: Vec<&'a Entry>,
    pub(super) active: i32,
    pub(super) expired: i32,
    pub(super) held_by_users: i32,
}

/// Plans the writes of the list `name`.
pub(crate) fn apply<'a>(name: &str, entries: &'a Entries, stored: &StoredSuppressions) -> Plan<'a> {
    let mut plan = Plan::default();
    for (id, entry) in entries {
        let current = stored.by_id.get(id).filter(|it| !it.is_expired(stored.now));
        if end(entry.expires_at) <= stored.now {
            plan.expired += 1;
        } else if current.is_some_and(|it| owner(it).is_none()) {
            plan.held_by_users += 1;
        } else {
            plan.active += 1;
            let replaces = |current: &Suppression| match owner(current) == Some(name) {
                true => current.reason != entry.reason || current.expires_at != entry.expires_at,
                false => end(current.expires_at) < end(entry.expires_at),
            };
            if current.is_none_or(replaces) {
                plan.put.push(entry);
            }
        }
    }
    // Replacements go first, because they succeed even if the tenant has no room for more suppressions.
    plan.put.sort_by_key(|entry| !stored.by_id.contains_key(&entry.target.id()));
    plan
}

/// A list that keeps its suppressions in a cluster.
#[derive(Debug)]
pub(crate) struct Declared {
    pub(crate) name: String,
    /// `None` if the list is invalid. It then keeps all suppressions that it owns.
    pub(crate) entries: Option<Entries>,
    /// Whether the list is known to refer to this cluster, and so may take over other lists' suppressions.
    pub(crate) may_adopt: bool,
}

/// A change to a suppression that its owner no longer declares.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Cleanup<'a> {
    Delete(SuppressionId),
    /// Replaces it with another list's entry, so that the target stays suppressed without a gap.
    Replace(&'a Entry),
}

/// Plans the garbage collection of a tenant's suppressions.
pub(crate) fn collect<'a>(lists: &'a [Declared], stored: &StoredSuppressions) -> Vec<Cleanup<'a>> {
    let mut changes = Vec::new();
    for (id, suppression) in &stored.by_id {
        let Some(owner) = owner(suppression) else { continue };
        let entry_of = |list: &'a Declared| list.entries.as_ref()?.get(id).filter(|it| stored.now < end(it.expires_at));
        if lists.iter().any(|list| list.name == owner && (list.entries.is_none() || entry_of(list).is_some())) {
            continue;
        }
        let longest =
            lists.iter().filter(|list| list.may_adopt).filter_map(entry_of).max_by_key(|it| end(it.expires_at));
        changes.push(longest.map_or(Cleanup::Delete(*id), Cleanup::Replace));
    }
    changes
}
