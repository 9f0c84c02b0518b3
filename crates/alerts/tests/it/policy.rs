//! Tests how suppressions and rule overrides affect alerts.

use alerts::Host as _;
use scheduling::{Command, PolicyChange, PolicyCommand};
use testkit::{asynchronous::eventually, receiver::Receiver};
use types::{
    AlertFilter, AlertFormat, DestinationSpec, OverrideSpec, RuleRef, Severity, SuppressionTarget, Tenant, Timestamp,
};

use crate::cluster::{Cluster, PATH, sorted};

pub(crate) fn change(cluster: &Cluster, change: PolicyChange) {
    cluster.member.apply(Command::Policy(PolicyCommand { tenant: Tenant::default(), user: "bob".to_owned(), change }));
}

pub(crate) fn target(rule: &str, path: &str) -> SuppressionTarget {
    SuppressionTarget::Rule { ruleset: None, rule: rule.to_owned(), path: path.to_owned() }
}

pub(crate) fn suppress(cluster: &Cluster, target: SuppressionTarget, expires_at: Option<Timestamp>) {
    change(cluster, PolicyChange::Suppress { target, reason: "vendor files".to_owned(), expires_at });
}

pub(crate) fn override_rule(cluster: &Cluster, rule: &str, disabled: bool, severity: Option<Severity>) {
    let rule = RuleRef { rule: rule.to_owned(), namespace: None };
    let set = vec![(rule, OverrideSpec { disabled, severity, reason: "noisy".to_owned() })];
    let ruleset = "rules".parse().unwrap();
    change(cluster, PolicyChange::SetOverrides { ruleset, set, clear: Vec::new(), managed: false });
}

#[tokio::test]
async fn suppressed_alerts_are_held_back_until_the_suppression_ends() {
    let (cluster, receiver) = (Cluster::start(2).await, Receiver::start());
    let spec = DestinationSpec { unscanned: true, ..cluster.spec(AlertFormat::Json, &receiver) };
    cluster.put("hook", spec.clone(), false);
    let first = cluster.scan(0, &["a", "a", "off", "expired"], &[9]).await;
    cluster.receipt("hook", [0, 5, 0, 0]).await;

    suppress(&cluster, target("a", "/data/0"), None);
    suppress(&cluster, target("*", "/data/9"), None);
    override_rule(&cluster, "off", true, None);
    let expiry = cluster.member.now().plus_ms(20);
    suppress(&cluster, target("expired", "*"), Some(expiry));
    eventually("the suppression expires", async || (cluster.member.now() > expiry).then_some(())).await;
    cluster.put("hook", spec, true);
    cluster.receipt("hook", [3, 0, 2, 0]).await;
    let is_delivered: Vec<_> = first.ids.iter().map(|id| receiver.ids().contains(id)).collect();
    assert_eq!(is_delivered, [false, true, false, true]);

    change(&cluster, PolicyChange::Unsuppress { id: target("a", "/data/0").id() });
    let second = cluster.scan(1, &["a"], &[]).await;
    cluster.receipt("hook", [4, 0, 2, 0]).await;
    assert!(receiver.ids().contains(&second.ids[0]));
}

#[tokio::test]
async fn severity_overrides_apply_to_the_filter_and_to_pending_alerts() {
    let (cluster, receiver) = (Cluster::start(2).await, Receiver::start());
    let filter = AlertFilter { min_severity: Some(Severity::High), ..AlertFilter::default() };
    let spec = DestinationSpec { filter, ..cluster.spec(AlertFormat::Json, &receiver) };
    cluster.put("hook", spec.clone(), false);
    let first = cluster.scan(0, &["a", "a", "high_b"], &[]).await;
    cluster.receipt("hook", [0, 1, 0, 0]).await;

    override_rule(&cluster, "a", false, Some(Severity::Critical));
    cluster.receipt("hook", [0, 3, 0, 0]).await;
    override_rule(&cluster, "high_b", false, Some(Severity::Low));
    cluster.receipt("hook", [0, 2, 0, 0]).await;
    cluster.put("hook", spec, true);
    cluster.receipt("hook", [2, 0, 0, 0]).await;

    override_rule(&cluster, "c", false, Some(Severity::High));
    let second = cluster.scan(1, &["c", "high_b"], &[]).await;
    cluster.receipt("hook", [3, 0, 0, 0]).await;
    assert_eq!(receiver.ids(), sorted(&[&first.ids[..2], &second.ids[..1]]));
    assert_eq!(receiver.alerts(PATH)[0]["data"]["severity"], "critical");
}
