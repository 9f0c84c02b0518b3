//! Fetches the triage that the `findings` table shows.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use client::{
    Cluster,
    triage::{Decision, TriageChanges},
};
use findings::FindingId;

use crate::{Result, database::Reads, findings_table::COLUMNS};

/// One tenant's current decisions.
#[derive(Default)]
pub(crate) struct Decisions {
    decisions: Vec<Decision>,
    /// The position of each finding's decision in `decisions`.
    positions: HashMap<FindingId, usize>,
}

/// The triage of the tenants whose findings a query has loaded so far.
#[derive(Clone)]
pub(crate) struct Triage {
    is_needed: bool,
    by_tenant: BTreeMap<String, Arc<Decisions>>,
}

impl Triage {
    pub(crate) fn new(reads: &Reads) -> Self {
        let is_needed =
            COLUMNS.iter().any(|it| it.name.starts_with("triage_") && reads.has_column("findings", it.name));
        Self { is_needed, by_tenant: BTreeMap::new() }
    }

    /// Returns a tenant's decisions, or none if the query reads no column that depends on them.
    pub(crate) async fn of(&mut self, cluster: &Cluster, tenant: &str) -> Result<&Decisions> {
        if self.is_needed && !self.by_tenant.contains_key(tenant) {
            let changes = cluster.triage_changes_of(tenant, "").await?;
            self.by_tenant.insert(tenant.to_owned(), Arc::new(Decisions::new(changes)));
        }
        let decisions: &Decisions = self.by_tenant.entry(tenant.to_owned()).or_default();
        Ok(decisions)
    }

    /// Returns a tenant's decisions, if they have been fetched.
    pub(crate) fn get(&self, tenant: &str) -> Option<&Decisions> {
        self.by_tenant.get(tenant).map(|decisions| &**decisions)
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

    /// Returns the decision about a finding, if there is one.
    pub(crate) fn get(&self, id: FindingId) -> Option<&Decision> {
        self.positions.get(&id).map(|position| &self.decisions[*position])
    }
}
