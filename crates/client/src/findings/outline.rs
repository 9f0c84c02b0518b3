//! Decides from cached outlines which findings objects a pass must fetch.
//!
//! An object's outline is its findings without their matches and enrichment. A pass never yields an outline, so every
//! finding still comes from the cluster. It does note the IDs of a skipped object, because they hide later duplicates,
//! which can differ in their time, presence and rule attributes.

use std::{collections::HashMap, fmt};

use findings::{Finding, Presence};
use protocol::v1;

use super::{Filter, read::Row};

/// A cache of the findings of objects, without their matches and enrichment. Its calls may block.
pub trait Outlines: fmt::Debug + Send + Sync {
    /// Returns the outlines of all of an object's findings in their order, or `None` if they are not cached.
    fn get(&self, object: &v1::FindingsObject) -> Option<Vec<Finding>>;

    /// Stores the outlines of all of an object's findings, if possible.
    fn insert(&self, object: &v1::FindingsObject, findings: &[Finding]);
}

/// A selection that the caller of a pass applies itself. The pass may omit the findings that are not wanted.
pub trait Interest: Send + Sync {
    /// Returns whether findings of the object's tenant, ruleset and corpus may be wanted. It must depend on nothing
    /// else, because other objects can have the same findings. The summary of the pass ignores rejected objects.
    fn wants_hunt(&self, _object: &v1::FindingsObject) -> bool {
        true
    }

    /// Returns whether any of these findings of one object may be wanted.
    fn wants_any(&self, outlines: Vec<Finding>, presence: Presence) -> bool;
}

impl fmt::Debug for dyn Interest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Interest")
    }
}

/// The handling of one object in one phase of a pass.
pub(super) enum Plan {
    /// None of the object's rows is wanted.
    Skip(Vec<Row>),
    Fetch {
        has_outline: bool,
    },
}

impl Plan {
    fn new(object: &v1::FindingsObject, filter: &Filter, phase: Presence) -> Self {
        let interest = filter.interest.as_ref();
        if interest.is_some_and(|interest| !interest.wants_hunt(object)) {
            return Self::Skip(Vec::new());
        }
        let Some(mut outlines) = filter.outlines.as_ref().and_then(|cache| cache.get(object)) else {
            return Self::Fetch { has_outline: false };
        };
        filter.retain_rule(&mut outlines);
        let mut rows = Vec::with_capacity(outlines.len());
        outlines.retain_mut(|outline| {
            let row = filter.apply(outline, object);
            rows.push(row);
            row.matches && row.phase <= phase
        });
        let is_wanted = !outlines.is_empty() && interest.is_none_or(|interest| interest.wants_any(outlines, phase));
        if is_wanted { Self::Fetch { has_outline: true } } else { Self::Skip(rows) }
    }
}

/// The plans that were made while reading ahead, by storage key.
#[derive(Default)]
pub(super) struct Plans(HashMap<String, Plan>);

impl Plans {
    /// Returns whether an upcoming object must be fetched.
    pub(super) fn fetches(&mut self, key: &str, object: &v1::FindingsObject, filter: &Filter, phase: Presence) -> bool {
        let plan = self.0.entry(key.to_owned()).or_insert_with(|| Plan::new(object, filter, phase));
        matches!(plan, Plan::Fetch { .. })
    }

    /// Returns the plan for the current object.
    pub(super) fn take(&mut self, key: &str, object: &v1::FindingsObject, filter: &Filter, phase: Presence) -> Plan {
        self.0.remove(key).unwrap_or_else(|| Plan::new(object, filter, phase))
    }
}
