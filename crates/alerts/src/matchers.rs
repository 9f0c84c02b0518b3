//! Applies a tenant's suppressions and rule overrides to alerts.
//!
//! A severity override decides whether a destination's filter selects a finding, so it applies when the outbox is read.
//! A suppression holds back a selected alert, so it applies in each delivery round.

use std::sync::{Arc, Weak};

use findings::Matcher;
use formats::{Alert, Subject};
use tokio::sync::Mutex;
use types::{FindingPolicy, Name, RuleRef, Severity, Tenant};

use crate::{
    blocking,
    reader::{Content, Item},
    shared::Context,
};

/// The matcher of a tenant's policy, which is rebuilt only after a change or an expiry.
#[derive(Default)]
pub(crate) struct MatcherCache(Mutex<Arc<Matcher>>);

impl MatcherCache {
    /// Returns the matcher for the tenant's current policy and the current time.
    pub(crate) async fn current(&self, context: &Context, tenant: &Tenant) -> Arc<Matcher> {
        let mut cached = self.0.lock().await;
        let now = context.host.now();
        match context.host.read(|state| state.policy(tenant).cloned()) {
            Some(policy) if cached.is_current(&policy, now) => {}
            Some(policy) => *cached = Arc::new(blocking(move || Matcher::new(policy, now)).await),
            None if cached.policy().is_empty() => {}
            None => *cached = Arc::default(),
        }
        Arc::clone(&cached)
    }
}

/// Detects changes of a tenant's severity overrides and default severities.
///
/// It does not keep the policy alive, because the state must copy a shared policy for every change.
#[derive(Default)]
pub(crate) struct SeverityWatch {
    policy: Weak<FindingPolicy>,
    severities: Vec<(Name, Option<RuleRef>, Option<Severity>)>,
}

impl SeverityWatch {
    /// Returns whether `policy` gives any rule another severity than the policy of the previous call.
    pub(crate) fn update(&mut self, policy: Option<&Arc<FindingPolicy>>) -> bool {
        let previous = std::mem::replace(&mut self.policy, policy.map(Arc::downgrade).unwrap_or_default());
        let current = || severities(policy.map(|policy| &**policy));
        let known = self.severities.iter().map(|(ruleset, rule, severity)| (ruleset, rule.as_ref(), *severity));
        if previous.ptr_eq(&self.policy) || current().eq(known) {
            return false;
        }
        self.severities =
            current().map(|(ruleset, rule, severity)| (ruleset.clone(), rule.cloned(), severity)).collect();
        true
    }
}

/// Returns whether two policies give every rule the same severity. `None` is an empty policy.
pub(crate) fn have_same_severities(left: Option<&FindingPolicy>, right: Option<&FindingPolicy>) -> bool {
    left.zip(right).is_some_and(|(left, right)| std::ptr::eq(left, right)) || severities(left).eq(severities(right))
}

/// Returns the overrides that affect severities, followed by the default severities, which have no rule.
fn severities(policy: Option<&FindingPolicy>) -> impl Iterator<Item = (&Name, Option<&RuleRef>, Option<Severity>)> {
    let rulesets = policy.into_iter().flat_map(|policy| &policy.overrides);
    let all =
        rulesets.flat_map(|(ruleset, rules)| rules.iter().map(move |(rule, it)| (ruleset, rule, it.spec.severity)));
    // An override with a namespace always counts, because it replaces one without.
    let overrides = all.filter(|(_, rule, severity)| severity.is_some() || rule.namespace.is_some());
    let overrides = overrides.map(|(ruleset, rule, severity)| (ruleset, Some(rule), severity));
    let defaults = policy.into_iter().flat_map(|policy| &policy.default_severities);
    overrides.chain(defaults.map(|(ruleset, default)| (ruleset, None, Some(default.severity))))
}

/// Returns for each item whether it is the alert of a suppressed finding.
pub(crate) async fn suppressed(matcher: &Arc<Matcher>, items: &[Item]) -> Vec<bool> {
    if matcher.is_empty() || items.is_empty() {
        return vec![false; items.len()];
    }
    let (matcher, alerts): (_, Vec<_>) = (Arc::clone(matcher), items.iter().map(alert_of).collect());
    blocking(move || alerts.iter().map(|alert| alert.as_ref().is_some_and(|it| is_suppressed(&matcher, it))).collect())
        .await
}

fn alert_of(item: &Item) -> Option<Arc<Alert>> {
    let Content::Alert(candidate) = &item.content else { return None };
    Some(Arc::clone(&candidate.alert))
}

fn is_suppressed(matcher: &Matcher, alert: &Alert) -> bool {
    matches!(&alert.subject, Subject::Finding { finding, .. } if matcher.verdict(finding).suppression.is_some())
}

#[cfg(test)]
mod tests {
    use types::{OverrideSpec, RuleOverride, Timestamp};

    use super::*;

    #[test]
    fn severity_changes_are_detected_without_sharing_the_policy() {
        let (mut watch, mut policy) = (SeverityWatch::default(), Arc::new(FindingPolicy::default()));
        let changes = [None, Some(Severity::Low), Some(Severity::Low), Some(Severity::High)].map(|severity| {
            let spec = OverrideSpec { disabled: true, severity, reason: "noisy".to_owned() };
            let stored = RuleOverride { spec, managed: false, by: "ada".to_owned(), at: Timestamp(1) };
            let rule = RuleRef { rule: "a".to_owned(), namespace: None };
            Arc::make_mut(&mut policy).overrides.insert("rules".parse().unwrap(), [(rule, stored)].into());
            (watch.update(Some(&policy)), Arc::strong_count(&policy))
        });
        assert_eq!(changes, [(false, 1), (true, 1), (false, 1), (true, 1)]);
        assert_eq!([watch.update(Some(&policy)), watch.update(None), watch.update(None)], [false, true, false]);
    }
}
