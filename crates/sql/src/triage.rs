//! Fetches the triage that the `findings` table shows.

use std::{collections::BTreeMap, sync::Arc};

use client::{Cluster, decisions::Decisions};

use crate::{Result, database::Reads, findings_table::COLUMNS};

/// The columns that depend on chains, which are fetched with the decisions.
const CHAIN_COLUMNS: [&str; 5] = ["item_id", "alert_id", "latest_id", "transition", "in_inbox"];

/// The triage of the tenants whose findings a query has loaded so far.
#[derive(Clone)]
pub(crate) struct Triage {
    is_needed: bool,
    /// The triage from before the findings were listed.
    earlier: BTreeMap<String, Decisions>,
    by_tenant: BTreeMap<String, Arc<Decisions>>,
}

impl Triage {
    pub(crate) fn new(reads: &Reads) -> Self {
        let needs_triage = |name: &str| name.starts_with("triage_") || CHAIN_COLUMNS.contains(&name);
        let is_needed = COLUMNS.iter().any(|it| needs_triage(it.name) && reads.has_column("findings", it.name));
        Self { is_needed, earlier: BTreeMap::new(), by_tenant: BTreeMap::new() }
    }

    /// Reads a tenant's triage before its findings are listed. Without this, no chain can keep a row out of the inbox.
    pub(crate) async fn read_before_listing(&mut self, cluster: &Cluster, tenant: String) -> Result<()> {
        let changes = cluster.triage_changes_of(&tenant, "").await?;
        self.earlier.insert(tenant, Decisions::new(changes));
        Ok(())
    }

    /// Returns a tenant's decisions, or none if the query reads no column that depends on them.
    pub(crate) async fn of(&mut self, cluster: &Cluster, tenant: &str) -> Result<&Decisions> {
        if self.is_needed && !self.by_tenant.contains_key(tenant) {
            let mut decisions = self.earlier.remove(tenant).unwrap_or_default();
            let changes = cluster.triage_changes_of(tenant, decisions.cursor()).await?;
            decisions.apply_after_listing(changes);
            self.by_tenant.insert(tenant.to_owned(), Arc::new(decisions));
        }
        let decisions: &Decisions = self.by_tenant.entry(tenant.to_owned()).or_default();
        Ok(decisions)
    }

    /// Returns a tenant's decisions, if they have been fetched.
    pub(crate) fn get(&self, tenant: &str) -> Option<&Decisions> {
        self.by_tenant.get(tenant).map(|decisions| &**decisions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::{Database, tables};

    #[test]
    fn triage_is_needed_only_for_its_columns() {
        let is_needed = |column: &str| {
            let reads = Database::new(tables(Vec::new())).unwrap().reads(&format!("select {column} from findings"));
            Triage::new(&reads.unwrap()).is_needed
        };
        assert!(["item_id", "alert_id", "latest_id", "transition", "in_inbox"].into_iter().all(is_needed));
        assert!(!is_needed("gone_reason"));
    }
}
