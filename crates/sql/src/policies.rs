//! Fetches the suppressions, rule overrides and host patterns that apply to the `findings` table.

use std::{collections::BTreeMap, sync::Arc};

use client::{Cluster, policy::Policy};
use findings::{Finding, Matcher};

use crate::{Result, database::Reads};

/// The columns of `findings` that depend on the tenant's policy.
const COLUMNS: [&str; 5] = ["severity_level", "suppressed", "suppression_id", "suppression_reason", "in_inbox"];

/// The policies of the tenants whose findings a query has loaded so far.
#[derive(Clone)]
pub(crate) struct Policies {
    is_needed: bool,
    by_tenant: BTreeMap<String, Policy>,
}

impl Policies {
    pub(crate) fn new(reads: &Reads) -> Self {
        let is_needed = COLUMNS.iter().chain(&["host"]).any(|column| reads.has_column("findings", column));
        Self { is_needed, by_tenant: BTreeMap::new() }
    }

    /// Returns a tenant's policy, or an empty one if the query reads no column that depends on it.
    pub(crate) async fn of(&mut self, cluster: &Cluster, tenant: &str) -> Result<Arc<Matcher>> {
        if let Some(known) = self.by_tenant.get(tenant) {
            return Ok(Arc::clone(&known.matcher));
        }
        let policy = if self.is_needed { cluster.policy_of(tenant).await? } else { Policy::default() };
        Ok(Arc::clone(&self.by_tenant.entry(tenant.to_owned()).or_insert(policy).matcher))
    }

    /// Returns a tenant's policy, if it has been fetched.
    pub(crate) fn get(&self, tenant: &str) -> Option<&Matcher> {
        self.by_tenant.get(tenant).map(|policy| &*policy.matcher)
    }

    /// Sets the host of a finding whose tenant's policy has been fetched.
    pub(crate) fn set_host(&self, finding: &mut Finding) {
        if let Some(policy) = self.by_tenant.get(&finding.tenant) {
            policy.hosts.set_host(finding);
        }
    }
}

#[cfg(test)]
mod tests {
    use client::decisions::Decisions;
    use types::{
        FindingPolicy, OverrideSpec, RuleOverride, RuleRef, Severity, Suppression, SuppressionTarget, Timestamp,
    };

    use super::*;
    use crate::database::{Database, tables};

    fn database() -> Database {
        Database::new(tables(Vec::new())).unwrap()
    }

    #[test]
    fn policy_is_needed_only_for_its_columns() {
        let is_needed = |query: &str| Policies::new(&database().reads(query).unwrap()).is_needed;
        assert!(!is_needed("select rule, severity from findings"));
        for column in COLUMNS {
            assert!(is_needed(&format!("select count(*) from findings where {column} is null")), "{column}");
        }
    }

    #[test]
    fn columns_show_suppressions_disabled_rules_and_overridden_severities() {
        let bytes = std::fs::read(testkit::package_path("../findings/testdata/findings-67ba489.parquet")).unwrap();
        let stored = findings::decode(bytes.into()).unwrap().remove(0);
        let stored = Finding { ruleset: "rules".into(), metadata: "[]".into(), tags: Vec::new(), ..stored };
        let rows = ["plain", "suppressed", "disabled"].map(|rule| Finding { rule: rule.into(), ..stored.clone() });

        let (mut policy, at) = (FindingPolicy::default(), Timestamp(1));
        let target = SuppressionTarget::Rule { ruleset: None, rule: "suppressed".into(), path: "*".into() };
        let id = target.id();
        let suppression = Suppression { target, reason: "vendor".into(), expires_at: None, user: "ada".into(), at };
        policy.suppressions.insert(id, suppression);
        let spec = OverrideSpec { disabled: true, severity: Some(Severity::Low), reason: "noisy".into() };
        policy.overrides.entry("rules".parse().unwrap()).or_default().insert(
            RuleRef { rule: "disabled".into(), namespace: None },
            RuleOverride { spec, managed: false, by: "ada".into(), at },
        );

        let mut database = database();
        database
            .insert_findings(
                &rows,
                findings::Presence::Current,
                &Matcher::new(Arc::new(policy), at),
                &Decisions::default(),
                &Reads::default(),
            )
            .unwrap();
        let mut select = database.prepare(&format!("select json_array({}) from findings", COLUMNS.join(","))).unwrap();
        let cells: Vec<String> = select.query_map([], |row| row.get(0)).unwrap().map(|cell| cell.unwrap()).collect();
        let suppressed = format!(r#"[null,1,"{id}","vendor",0]"#);
        assert_eq!(cells, ["[null,0,null,null,1]", suppressed.as_str(), r#"["low",1,null,"noisy",0]"#]);
    }
}
