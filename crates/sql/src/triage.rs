//! Fetches the triage that the `findings` table shows.

use std::collections::{BTreeMap, HashMap};

use client::{
    Cluster,
    triage::{Decision, TriageChanges},
};
use findings::FindingId;
use rusqlite::types::Value;

use crate::{Result, database::Reads};

/// The columns of `findings` that depend on triage, each with whether it is an integer. Their prefix keeps them from
/// making `state` ambiguous in joins with other tables.
pub(crate) const COLUMNS: [(&str, bool); 5] = [
    ("triage_state", false),
    ("triage_assignee", false),
    ("triage_note", false),
    ("triage_user", false),
    ("triage_at_ms", true),
];

/// One tenant's current decisions.
#[derive(Default)]
pub(crate) struct Decisions {
    decisions: Vec<Decision>,
    /// The position of each finding's decision in `decisions`.
    positions: HashMap<FindingId, usize>,
}

/// The triage of the tenants whose findings a query has loaded so far.
pub(crate) struct Triage {
    is_needed: bool,
    by_tenant: BTreeMap<String, Decisions>,
}

impl Triage {
    pub(crate) fn new(reads: &Reads) -> Self {
        let is_needed = COLUMNS.iter().any(|(column, _)| reads.has_column("findings", column));
        Self { is_needed, by_tenant: BTreeMap::new() }
    }

    /// Returns a tenant's decisions, or none if the query reads no column that depends on them.
    pub(crate) async fn of(&mut self, cluster: &Cluster, tenant: &str) -> Result<&Decisions> {
        if self.is_needed && !self.by_tenant.contains_key(tenant) {
            self.by_tenant.insert(tenant.to_owned(), Decisions::new(cluster.triage_changes_of(tenant, "").await?));
        }
        Ok(self.by_tenant.entry(tenant.to_owned()).or_default())
    }
}

impl Decisions {
    fn new(changes: TriageChanges) -> Self {
        let mut all = Self::default();
        for (position, (decision, ids)) in changes.decisions.into_iter().enumerate() {
            all.positions.extend(ids.into_iter().map(|id| (id, position)));
            all.decisions.push(decision);
        }
        all
    }

    /// Returns a finding's values for [`COLUMNS`].
    pub(crate) fn cells(&self, id: FindingId) -> [Value; COLUMNS.len()] {
        let decision = self.positions.get(&id).map(|position| &self.decisions[*position]);
        let text = |field: fn(&Decision) -> &str| -> Value {
            decision.map(field).filter(|text| !text.is_empty()).map(str::to_owned).into()
        };
        [
            Value::Text(decision.map(|it| it.state).unwrap_or_default().to_string()),
            text(|it| &it.assignee),
            text(|it| &it.note),
            text(|it| &it.user),
            decision.map(|it| i64::try_from(it.at.0).unwrap_or(i64::MAX)).into(),
        ]
    }
}
