//! The ruleset versions that disabled rules cause, in the reference model.

use types::{DisabledRules, RulesetKey};

use super::Model;
use crate::{Event, Rejection, RulesetState, Version, Work, ruleset::Push};

impl Model {
    pub(super) fn rules_to_skip(&self, key: &RulesetKey) -> DisabledRules {
        let policy = self.policies.get(&key.tenant).filter(|_| self.skips_disabled_rules);
        policy.map(|policy| policy.disabled_rules(&key.name)).unwrap_or_default()
    }

    pub(super) fn skip_disabled_rules(&mut self, key: RulesetKey) -> Result<Vec<Event>, Rejection> {
        let active = self.rulesets.iter().find(|(_, row)| row.key == key && row.state == RulesetState::Active);
        let Some((&id, ruleset)) = active else { return Ok(Vec::new()) };
        let (row, wanted) = (self.current_row(id), self.rules_to_skip(&key));
        if row.disabled == wanted {
            return Ok(Vec::new());
        }
        let disables_more = !wanted.is_subset(&row.disabled);
        let Version { number: before, digest, source_bytes, feed, engine, conventions, uses_known_bad, .. } =
            row.version.clone();
        let (units, corpora, state) = (row.units.clone(), ruleset.corpora.clone(), ruleset.state);
        let push =
            Push { digest, units, corpora, source_bytes, state, feed, engine, conventions, uses_known_bad, by: None };
        let mut events = self.put_ruleset(key.clone(), push)?;
        let after = self.current(id);
        let applied = self.alerts.feeds.get_mut(&key).and_then(|feed| feed.applied.as_mut());
        if let Some(applied) = applied.filter(|applied| applied.version == before) {
            applied.version = after;
        }
        events.extend(self.end_leases(|work| {
            disables_more && matches!(work, Work::Scan { targets, .. } if targets.iter().any(|it| it.ruleset == id))
        }));
        Ok(events)
    }
}
