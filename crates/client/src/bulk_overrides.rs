//! Applies one change to many rules in several rulesets, in as many requests as that takes.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use types::{MAX_OVERRIDE_CHANGES, Name, Overrides, RuleOverride, RuleRef};

use crate::{
    Cluster, Error, Result,
    overrides::{NewOverrides, RuleChange, plan},
    text::{count, error_chain},
};

/// The effect of a change on one rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Changed,
    /// The rule already had the setting.
    Unchanged,
    Failed {
        reason: String,
    },
}

/// The outcome for each rule, by ruleset.
pub type Outcomes = BTreeMap<Name, BTreeMap<RuleRef, Outcome>>;

/// The overrides to replace or remove for one rule.
struct Step<'a> {
    rule: &'a RuleRef,
    overrides: NewOverrides,
}

impl Cluster {
    /// Like [`Cluster::change_rules`], for any number of rules. It is not atomic: a rule that fails does not stop the
    /// others.
    ///
    /// Fails without changing anything if the tenant would have more than `max_overrides` overrides.
    pub fn change_many_rules<'a>(
        &'a self,
        rules: &'a BTreeMap<Name, BTreeSet<RuleRef>>,
        change: RuleChange<'a>,
        max_overrides: usize,
    ) -> BoxFuture<'a, Result<Outcomes>> {
        Box::pin(async move {
            let (policy, none) = (self.policy().await?, BTreeMap::new());
            let (mut outcomes, mut plans) = (Outcomes::new(), Vec::new());
            for (ruleset, rules) in rules {
                let stored = policy.overrides().get(ruleset).unwrap_or(&none);
                plans.push((ruleset, plan_steps(stored, rules, change, outcomes.entry(ruleset.clone()).or_default())));
            }
            check_limit(policy.overrides(), &plans, max_overrides)?;
            for (ruleset, steps) in plans {
                self.apply_steps(ruleset, &steps, outcomes.entry(ruleset.clone()).or_default()).await;
            }
            Ok(outcomes)
        })
    }

    /// Sends the overrides in batches. After a failure, marks the rules of that batch and the later ones as failed.
    async fn apply_steps(&self, ruleset: &Name, steps: &[Step<'_>], outcomes: &mut BTreeMap<RuleRef, Outcome>) {
        let mut entries = Vec::new();
        for step in steps {
            entries.extend(step.overrides.iter().map(|(key, spec)| (step.rule.clone(), key.clone(), spec.clone())));
        }
        let mut failure = None;
        for batch in entries.chunks(MAX_OVERRIDE_CHANGES) {
            if failure.is_none() {
                let overrides: NewOverrides = batch.iter().map(|(_, key, spec)| (key.clone(), spec.clone())).collect();
                failure = self.set_overrides(ruleset, overrides).await.err().map(|error| error_chain(&error));
            }
            let outcome = failure.clone().map_or(Outcome::Changed, |reason| Outcome::Failed { reason });
            outcomes.extend(batch.iter().map(|(rule, ..)| (rule.clone(), outcome.clone())));
        }
    }
}

/// Returns the steps for the rules that can change, and records the outcomes of the others.
fn plan_steps<'a>(
    stored: &BTreeMap<RuleRef, RuleOverride>,
    rules: &'a BTreeSet<RuleRef>,
    change: RuleChange<'_>,
    outcomes: &mut BTreeMap<RuleRef, Outcome>,
) -> Vec<Step<'a>> {
    let is_managed = |key: &RuleRef| stored.get(key).is_some_and(|old| old.managed);
    let mut steps = Vec::new();
    for rule in rules {
        let outcome = match plan(stored, std::slice::from_ref(rule), change) {
            Err(error) => Outcome::Failed { reason: error_chain(&error) },
            Ok(overrides) if overrides.is_empty() => Outcome::Unchanged,
            // The cluster would reject the whole batch.
            Ok(overrides) if overrides.keys().any(is_managed) => {
                Outcome::Failed { reason: "the override is set in a YaraRuleset resource; change it there".to_owned() }
            }
            Ok(overrides) => {
                steps.push(Step { rule, overrides });
                continue;
            }
        };
        outcomes.insert(rule.clone(), outcome);
    }
    steps
}

fn check_limit(stored: &Overrides, plans: &[(&Name, Vec<Step<'_>>)], limit: usize) -> Result<()> {
    let mut added = 0;
    for (ruleset, steps) in plans {
        let is_new = |key: &RuleRef| stored.get(*ruleset).is_none_or(|old| !old.contains_key(key));
        added += steps.iter().flat_map(|step| step.overrides.keys()).filter(|key| is_new(key)).count();
    }
    let existing: usize = stored.values().map(BTreeMap::len).sum();
    if added == 0 || existing + added <= limit {
        return Ok(());
    }
    let [limit, existing, added] = [limit, existing, added].map(|number| count(number as u64));
    Err(Error::Conflict(format!(
        "a tenant can have at most {limit} rule overrides, but it has {existing} and this change needs {added} more; \
         nothing was changed, so select fewer rules or remove other overrides"
    )))
}

#[cfg(test)]
mod tests {
    use types::{OverrideSpec, Timestamp};

    use super::*;

    fn rule(name: &str) -> RuleRef {
        RuleRef { rule: name.to_owned(), namespace: None }
    }

    fn disabled(name: &str, managed: bool) -> (RuleRef, RuleOverride) {
        let spec = OverrideSpec { disabled: true, severity: None, reason: "noisy".to_owned() };
        (rule(name), RuleOverride { spec, managed, by: "ada".to_owned(), at: Timestamp(1) })
    }

    #[test]
    fn managed_override_fails_alone() {
        let stored = [disabled("managed", true), disabled("own", false)].into();
        let (rules, mut outcomes) = (["enabled", "managed", "own"].map(rule).into(), BTreeMap::new());
        let steps = plan_steps(&stored, &rules, RuleChange::Enable, &mut outcomes);
        assert_eq!(steps.iter().map(|step| step.rule).collect::<Vec<_>>(), [&rule("own")]);
        assert_eq!(outcomes[&rule("enabled")], Outcome::Unchanged);
        assert!(matches!(outcomes[&rule("managed")], Outcome::Failed { .. }));
    }

    #[test]
    fn only_new_overrides_count_towards_the_limit() {
        let ruleset: Name = "public".parse().unwrap();
        let stored: Overrides = [(ruleset.clone(), [disabled("a", false)].into())].into();
        let rules = ["a", "b"].map(rule).into();
        let steps = plan_steps(&stored[&ruleset], &rules, RuleChange::Disable { reason: "new" }, &mut BTreeMap::new());
        let plans = [(&ruleset, steps)];
        assert_eq!([1, 2].map(|limit| check_limit(&stored, &plans, limit).is_ok()), [false, true]);
    }
}
