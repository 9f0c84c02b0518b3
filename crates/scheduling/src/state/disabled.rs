//! Adds a ruleset version whenever the policy disables other rules than the current version skips.
//!
//! The new version has the same sources. Every segment becomes pending, and its worker runs only the rules that the
//! segment's result lacks.

use types::{DisabledRules, RulesetId, RulesetKey};

use super::State;
use crate::{Command, DISABLED_RULES_FORMAT, Event, Rejection, Ruleset, RulesetState, Work};

impl State {
    /// Returns the rules of a ruleset that its tenant's policy disables now.
    pub fn disabled_rules(&self, key: &RulesetKey) -> DisabledRules {
        self.policy(&key.tenant).map(|policy| policy.disabled_rules(&key.name)).unwrap_or_default()
    }

    /// Returns the commands for all overrides that predate [`DISABLED_RULES_FORMAT`] in this cluster.
    ///
    /// Runs in O(overrides).
    pub fn skips_due(&self) -> Vec<Command> {
        let keys = self.policies.iter().flat_map(|(tenant, policy)| {
            policy.overrides.keys().map(|name| RulesetKey { tenant: tenant.clone(), name: name.clone() })
        });
        keys.filter_map(|key| self.skip_due(key)).collect()
    }

    /// Returns the command that makes scans skip a ruleset's disabled rules, unless they already do.
    pub fn skip_due(&self, key: RulesetKey) -> Option<Command> {
        let is_due = match self.format >= DISABLED_RULES_FORMAT {
            true => self.outdated_ruleset(&key).is_some(),
            false => !self.disabled_rules(&key).is_empty(),
        };
        (is_due && self.check_write(&key.tenant).is_ok()).then_some(Command::SkipDisabledRules { key })
    }

    /// Returns the rules that a new version of the ruleset would skip.
    pub(super) fn rules_to_skip(&self, key: &RulesetKey) -> DisabledRules {
        if self.format >= DISABLED_RULES_FORMAT { self.disabled_rules(key) } else { DisabledRules::default() }
    }

    /// Returns the ruleset if it needs a new version. One that is not active keeps its receipts until it is resumed.
    fn outdated_ruleset(&self, key: &RulesetKey) -> Option<(RulesetId, &Ruleset)> {
        let id = self.ruleset_id(key)?;
        let ruleset = self.ruleset(id).filter(|ruleset| ruleset.state == RulesetState::Active)?;
        (ruleset.disabled_rules(ruleset.current().number) != self.rules_to_skip(key)).then_some((id, ruleset))
    }

    /// Adds a version to the ruleset if it needs one.
    pub(super) fn skip_disabled_rules(&mut self, key: &RulesetKey, events: &mut Vec<Event>) -> Result<(), Rejection> {
        let Some((id, ruleset)) = self.outdated_ruleset(key) else { return Ok(()) };
        let (before, push) = (ruleset.current().number, ruleset.same_sources());
        let disables_more = !self.rules_to_skip(key).is_subset(&ruleset.disabled_rules(before));
        self.put_ruleset(key, push, events)?;
        let after = self.ruleset(id).map_or(before, |ruleset| ruleset.current().number);
        self.keep_feed_revision(key, before, after);
        if disables_more {
            self.end_scans_with(id, events);
        }
        Ok(())
    }

    /// Cancels the ruleset's running scans. With a slow rule, one could take hours.
    fn end_scans_with(&mut self, ruleset: RulesetId, events: &mut Vec<Event>) {
        let uses_ruleset =
            |work: &Work| matches!(work, Work::Scan { targets, .. } if targets.iter().any(|it| it.ruleset == ruleset));
        let leases: Vec<_> = self.leases().filter(|(_, lease)| uses_ruleset(&lease.work)).map(|(id, _)| id).collect();
        for lease in leases {
            self.take_lease(lease, events);
        }
    }
}
