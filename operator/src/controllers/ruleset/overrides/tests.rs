//! Tests the requests and conditions for `spec.overrides`.

use crd::RuleOverride;
use protocol::v1;
use serde_json::{Value, json};

use super::*;

fn entry(fields: Value) -> RuleOverride {
    serde_json::from_value(fields).unwrap()
}

fn unapplied(code: Code, has_overrides: bool) -> Unapplied {
    let error = tenant_watch::Error::Rejected { code, message: "member 2 runs an older release".to_owned() };
    Unapplied::new(&error, &Target::Orchestrator("main".to_owned()), has_overrides)
}

#[test]
fn entry_becomes_a_request_with_a_trimmed_reason() {
    let fields = json!({ "rule": "a", "namespace": "web", "disabled": true, "severity": "low", "reason": "noisy\n" });
    let expected = v1::RuleOverride {
        rule: Some(v1::RuleRef { rule: "a".to_owned(), namespace: "web".to_owned() }),
        disabled: true,
        severity: v1::Severity::Low.into(),
        reason: "noisy".to_owned(),
        ..v1::RuleOverride::default()
    };
    assert_eq!(rule_override(&entry(fields)), expected);
}

#[test]
fn waiting_overrides_give_the_cause() {
    let waits = |reason: &'static str, cause: &str| {
        let message = format!("spec.overrides is not in effect, and changes to the rules wait for it: {cause}");
        Unapplied { problem: Problem::new(reason, message), holds_rules: true }
    };
    assert_eq!(
        unapplied(Code::Unimplemented, true),
        waits(
            reason::ORCHESTRATOR_TOO_OLD,
            "Orchestrator main is too old to support overrides; upgrade it, or remove spec.overrides"
        )
    );
    assert_eq!(
        unapplied(Code::FailedPrecondition, true),
        waits(
            reason::ORCHESTRATOR_NOT_READY,
            "Orchestrator main refused the request; retrying: member 2 runs an older release"
        )
    );
}

#[test]
fn only_an_active_ruleset_with_overrides_stops_being_ready() {
    let amended = |has_overrides, intent| {
        let mut updates = vec![ConditionUpdate::yes(Ready, reason::AS_EXPECTED, "")];
        unapplied(Code::FailedPrecondition, has_overrides).amend(intent, &mut updates);
        updates.iter().map(|it| format!("{}={}", it.condition, it.status.unwrap())).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(amended(true, Intent::Hunt), "Degraded=true Ready=false Complete=false");
    assert_eq!(amended(true, Intent::Pause), "Ready=true Degraded=true");
    assert_eq!(amended(false, Intent::Hunt), "Ready=true Degraded=true");
}
