//! Tests of the plans for declared suppressions. Times are in seconds, and the cluster time is 10.

use crd::SuppressionEntry;
use serde_json::json;
use types::{Suppression, SuppressionTarget, Timestamp};

use super::plan::{self, Cleanup, Declared, Entries};
use crate::tenant_watch::StoredSuppressions;

fn target() -> SuppressionTarget {
    SuppressionTarget::Rule { ruleset: None, rule: "noisy".to_owned(), path: "vendor/*".to_owned() }
}

fn entry(rule: &str, expiry: Option<u64>) -> SuppressionEntry {
    let expiry = expiry.map(|second| format!("1970-01-01T00:00:{second:02}Z"));
    serde_json::from_value(json!({ "rule": rule, "path": "vendor/*", "reason": "ok", "expiresAt": expiry })).unwrap()
}

fn entries(name: &str, expiry: Option<u64>) -> Entries {
    plan::entries(name, &[entry("noisy", expiry)]).unwrap()
}

fn list(name: &str, expiry: Option<u64>) -> Declared {
    Declared { name: name.to_owned(), entries: Some(entries(name, expiry)), may_adopt: true }
}

fn stored(user: &str, reason: &str, expiry: Option<u64>) -> StoredSuppressions {
    let (user, reason, expires_at) = (user.to_owned(), reason.to_owned(), expiry.map(|it| Timestamp(it * 1_000)));
    let suppression = Suppression { target: target(), reason, expires_at, user, at: Timestamp(0) };
    StoredSuppressions { by_id: [(target().id(), suppression)].into(), now: Timestamp(10_000) }
}

fn owned_by(list: &str, expiry: Option<u64>) -> StoredSuppressions {
    stored("operator", &format!("kubernetes:{list}: ok"), expiry)
}

#[test]
fn list_writes_only_what_is_not_in_effect() {
    // The last column holds the numbers of writes, and of active, expired and held targets.
    for (stored, expiry, expected) in [
        (owned_by("a", Some(20)), Some(20), (0, 1, 0, 0)),
        (owned_by("a", None), Some(20), (1, 1, 0, 0)),
        (owned_by("a", None), Some(10), (0, 0, 1, 0)),
        (stored("operator", "kubernetes:a: old", None), None, (1, 1, 0, 0)),
        (owned_by("b", None), None, (0, 1, 0, 0)),
        (owned_by("b", None), Some(20), (0, 1, 0, 0)),
        (owned_by("b", Some(20)), None, (1, 1, 0, 0)),
        (stored("alice", "kubernetes:a: ok", Some(20)), None, (0, 0, 0, 1)),
        (stored("alice", "mine", Some(10)), None, (1, 1, 0, 0)),
    ] {
        let entries = entries("a", expiry);
        let plan = plan::apply("a", &entries, &stored);
        assert_eq!((plan.put.len(), plan.active, plan.expired, plan.held_by_users), expected, "{stored:?} {expiry:?}");
    }
}

#[test]
fn longest_duplicate_wins_and_invalid_entries_are_named() {
    let duplicates = [Some(20), None, Some(30)].map(|expiry| entry("noisy", expiry));
    assert_eq!(plan::entries("a", &duplicates), Ok(entries("a", None)));
    let error = plan::entries("a", &[entry("noisy", None), entry("a.yar:noisy", None)]).unwrap_err();
    assert!(error.starts_with("spec.entries[1]: "), "{error}");
}

#[test]
fn undeclared_suppressions_are_deleted() {
    let stored = owned_by("a", None);
    let invalid = |name| Declared { entries: None, ..list(name, None) };
    let unresolved = |name| Declared { may_adopt: false, ..list(name, None) };
    for owner in [list("a", None), invalid("a"), unresolved("a")] {
        assert_eq!(plan::collect(&[owner], &stored), []);
    }
    let emptied = Declared { entries: Some(Entries::new()), ..list("a", None) };
    for other in [emptied, list("a", Some(10)), list("b", Some(10)), invalid("b"), unresolved("b")] {
        assert_eq!(plan::collect(&[other], &stored), [Cleanup::Delete(target().id())]);
    }
}

#[test]
fn users_suppressions_are_never_collected() {
    for (user, reason) in [("alice", "kubernetes:a: ok"), ("operator", "ok"), ("anyone", "kubernetes: kubelet: ok")] {
        assert_eq!(plan::collect(&[], &stored(user, reason, None)), [], "{user} {reason}");
    }
    assert_eq!(plan::collect(&[], &stored("anyone", "kubernetes:a: ok", None)), [Cleanup::Delete(target().id())]);
}

#[test]
fn moved_entry_is_replaced_once_and_never_deleted() {
    let (lists, longest) = ([list("b", Some(30)), list("c", Some(20))], entries("b", Some(30)));
    assert_eq!(plan::collect(&lists, &owned_by("a", None)), [Cleanup::Replace(&longest[&target().id()])]);
    let after = owned_by("b", Some(30));
    assert_eq!(plan::collect(&lists, &after), []);
    for list in &lists {
        assert!(plan::apply(&list.name, list.entries.as_ref().unwrap(), &after).put.is_empty());
    }
}

fn conditions_in(situation: &str, before: &[crd::Condition], now: jiff::Timestamp) -> Vec<crd::Condition> {
    use crd::reason;

    use crate::controllers::outbound::Problem;

    let problem = match situation {
        "working" => None,
        "invalid entry" => {
            let entry = serde_json::from_value(json!({ "sha256": "typo", "reason": "ok" })).unwrap();
            plan::entries("a", &[entry]).err().map(|message| Problem::new(reason::INVALID_SPEC, message))
        }
        "no leader" => Some(Problem::new(reason::ORCHESTRATOR_UNREACHABLE, "Orchestrator main does not respond")),
        other => panic!("unknown situation {other}"),
    };
    let mut updates = Vec::from(super::condition_updates(problem.as_ref(), &crd::SuppressionListStatus::default()));
    crate::runtime::health::Upstream::Serving.amend(&mut updates);
    crate::runtime::conditions::merge(
        crd::Kind::SuppressionList,
        before,
        &updates,
        crate::testing::health::GENERATION,
        now,
    )
}

crate::testing::health::health_tests!(SuppressionList, conditions_in);
