//! Applies policy commands, and answers queries about finding policies.

use std::sync::Arc;

use types::{FindingPolicy, RulesetKey, Tenant};

use super::{State, malformed};
use crate::{Event, PolicyChange, PolicyCommand, Rejection};

impl State {
    /// Returns a tenant's suppressions and rule overrides, or `None` if it has neither.
    ///
    /// While the caller holds a clone of the `Arc`, every change replaces it. [`Arc::ptr_eq`] therefore tells whether a
    /// value derived from the policy is still valid.
    pub fn policy(&self, tenant: &Tenant) -> Option<&Arc<FindingPolicy>> {
        self.policies.get(tenant)
    }

    pub(super) fn apply_policy(&mut self, command: &PolicyCommand, events: &mut Vec<Event>) -> Result<(), Rejection> {
        command.check().map_err(malformed)?;
        let policy = Arc::make_mut(self.policies.entry(command.tenant.clone()).or_default());
        let result = command.apply(policy, self.now);
        if policy.is_empty() {
            self.policies.remove(&command.tenant);
        }
        result?;
        let PolicyChange::SetOverrides { ruleset, .. } = &command.change else { return Ok(()) };
        self.skip_disabled_rules(&RulesetKey { tenant: command.tenant.clone(), name: ruleset.clone() }, events)
    }
}
