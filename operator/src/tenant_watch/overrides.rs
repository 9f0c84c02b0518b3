//! Calls that read and replace a tenant's managed rule overrides and default severities, which are those that belong
//! to YaraRulesets.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use protocol::v1;
use tonic::Code;
use types::{Lock as _, MAX_OVERRIDE_CHANGES, Severity, Timestamp};

use super::{Error, TenantClient};

/// The last known policy of each tenant. A policy can have thousands of entries, so it is sent only if it changed.
#[derive(Debug, Default)]
pub(super) struct PolicyCache(Mutex<BTreeMap<String, Arc<KnownPolicy>>>);

impl PolicyCache {
    /// Drops the policies of all other tenants.
    pub(super) fn retain(&self, tenants: &BTreeSet<String>) {
        self.0.locked().retain(|tenant, _| tenants.contains(tenant));
    }
}

#[derive(Debug, Default)]
pub(super) struct KnownPolicy {
    digest: String,
    pub(super) overrides: Vec<v1::RuleOverride>,
    pub(super) default_severities: Vec<v1::DefaultSeverity>,
    pub(super) suppressions: Vec<v1::Suppression>,
}

impl TenantClient {
    /// Returns either the managed overrides of a ruleset or those of its users, with only the fields that requests set.
    pub(super) async fn overrides(&self, ruleset: &str, managed: bool) -> Result<Vec<v1::RuleOverride>, Error> {
        let (policy, _) = self.policy(&self.key().namespace).await?;
        let as_requested = |stored: &v1::RuleOverride| {
            let v1::RuleOverride { rule, disabled, severity, reason, .. } = stored.clone();
            v1::RuleOverride { rule, disabled, severity, reason, ..v1::RuleOverride::default() }
        };
        let selected = policy.overrides.iter().filter(|stored| stored.ruleset == ruleset && stored.managed == managed);
        Ok(selected.map(as_requested).collect())
    }

    /// Replaces the managed overrides of a ruleset, and returns whether anything changed. Writes nothing if the cluster
    /// has these overrides already, so an empty list works with every release.
    ///
    /// An override for one file takes precedence in the cluster. A rule that `set` disables in all files is therefore
    /// also disabled in those overrides, and enabled there again afterwards. Users' overrides are otherwise kept.
    pub(crate) async fn set_managed_overrides(
        &self,
        ruleset: &str,
        mut set: Vec<v1::RuleOverride>,
    ) -> Result<bool, Error> {
        let existing = self.overrides(ruleset, true).await?;
        let disabled = disabled_in_all_files(&set);
        for entry in &mut set {
            entry.disabled |= is_for_any_of(entry, &disabled);
        }
        // The stored entries are the only record of what to enable again, so they must outlast a failure in any step.
        let enabled = &disabled_in_all_files(&existing) - &disabled;
        let mut is_changed = Box::pin(self.set_disabled_in_single_files(ruleset, &enabled, false)).await?;
        if existing.len() != set.len() || !existing.iter().all(|stored| set.contains(stored)) {
            is_changed |= Box::pin(self.set_overrides(ruleset, set, true)).await?;
        }
        is_changed |= Box::pin(self.set_disabled_in_single_files(ruleset, &disabled, true)).await?;
        Ok(is_changed)
    }

    /// Sets or clears the managed default severity of a ruleset, and returns whether it changed. Writes nothing if the
    /// cluster has it already, so `None` works with every release.
    pub(crate) async fn set_managed_severity(&self, ruleset: &str, severity: Option<Severity>) -> Result<bool, Error> {
        let (policy, _) = self.policy(&self.key().namespace).await?;
        let stored = policy.default_severities.iter().find(|stored| stored.ruleset == ruleset && stored.managed);
        if stored.map(v1::DefaultSeverity::severity) == severity.map(v1::Severity::from) {
            return Ok(false);
        }
        let request = v1::SetDefaultSeverityRequest::new(self.wire_key(ruleset), severity, true);
        Ok(self.send(self.timeout(), request).await?.changed)
    }

    /// Disables or enables `rules` in the files for which users have set their severity. Returns whether anything
    /// changed.
    async fn set_disabled_in_single_files(
        &self,
        ruleset: &str,
        rules: &BTreeSet<String>,
        disabled: bool,
    ) -> Result<bool, Error> {
        if rules.is_empty() {
            return Ok(false);
        }
        let mut changes = self.overrides(ruleset, false).await?;
        changes.retain(|it| {
            it.disabled != disabled && it.severity() != v1::Severity::Unspecified && is_for_any_of(it, rules)
        });
        for change in &mut changes {
            change.disabled = disabled;
        }
        for set in changes.chunks(MAX_OVERRIDE_CHANGES) {
            self.set_overrides(ruleset, set.to_vec(), false).await?;
        }
        Ok(!changes.is_empty())
    }

    /// Sends one `SetOverrides` request, and returns whether it changed anything.
    pub(super) async fn set_overrides(
        &self,
        ruleset: &str,
        set: Vec<v1::RuleOverride>,
        managed: bool,
    ) -> Result<bool, Error> {
        let request = v1::SetOverridesRequest { key: Some(self.wire_key(ruleset)), set, clear: Vec::new(), managed };
        Ok(self.send(self.timeout(), request).await?.changed)
    }

    /// Returns the cluster time, or 0 if the Site does not know the tenant yet.
    pub(crate) async fn cluster_time(&self) -> Result<Timestamp, Error> {
        let (_, now) = self.policy(&self.key().namespace).await?;
        Ok(now)
    }

    /// Returns the policy of `tenant` and the cluster time. The time is 0 if the tenant cannot have a policy yet.
    pub(super) async fn policy(&self, tenant: &str) -> Result<(Arc<KnownPolicy>, Timestamp), Error> {
        let known = self.policy_cache.0.locked().get(tenant).cloned().unwrap_or_default();
        let request = v1::GetPolicyRequest {
            tenant: tenant.to_owned(),
            known_digest: known.digest.clone(),
            ..Default::default()
        };
        let response = match self.send(self.timeout(), request).await {
            // The cluster is too old to have policies, or the Site does not know the tenant yet.
            Err(error) if error.has_code(Code::Unimplemented) || error.has_code(Code::NotFound) => {
                v1::GetPolicyResponse::default()
            }
            other => other?,
        };
        let v1::GetPolicyResponse { unchanged, digest, overrides, default_severities, suppressions, now_ms, .. } =
            response;
        if unchanged {
            return Ok((known, Timestamp(now_ms)));
        }
        let current = Arc::new(KnownPolicy { digest, overrides, default_severities, suppressions });
        self.policy_cache.0.locked().insert(tenant.to_owned(), Arc::clone(&current));
        Ok((current, Timestamp(now_ms)))
    }
}

/// Returns the names of the rules that an override without a namespace disables.
fn disabled_in_all_files(overrides: &[v1::RuleOverride]) -> BTreeSet<String> {
    let disabled = overrides.iter().filter(|it| it.disabled).filter_map(|it| it.rule.as_ref());
    disabled.filter(|rule| rule.namespace.is_empty()).map(|rule| rule.rule.clone()).collect()
}

fn is_for_any_of(entry: &v1::RuleOverride, rules: &BTreeSet<String>) -> bool {
    entry.rule.as_ref().is_some_and(|rule| rules.contains(&rule.rule))
}
