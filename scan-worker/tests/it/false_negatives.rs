//! Tests that a prefilter false negative is shared with all workers and triggers rescans.

use std::{collections::BTreeSet, sync::Arc};

use protocol::client::LeaderClient;
use rules::{program, split};
use scan_worker::{
    job::false_negatives::{FalseNegative, FalseNegatives, sync},
    pool::AnalyzedRules,
};
use store::keys;
use testkit::Signal;
use types::{Digest, RulesetKey, RulesetSource, Tenant, UnitCosts};

use crate::fixture::{Fixture, target};

const RULES: &str = r#"
rule needle { strings: $a = "xmrig-needle" condition: $a }
rule thread { strings: $a = "xmrig-thread" condition: $a }
"#;

fn part() -> Arc<AnalyzedRules> {
    let artifact = split(vec![RulesetSource { namespace: "n".to_owned(), text: RULES.to_owned() }]);
    Arc::new(AnalyzedRules::new("rules v1".to_owned(), None, artifact.digest(), program(&artifact, None)))
}

fn unit(part: &AnalyzedRules, rule: &str) -> Digest {
    part.units.snapshot().iter().find(|unit| unit.rules == [rule]).unwrap().digest
}

/// Whether the unit runs on every file.
fn runs_always(part: &AnalyzedRules, rule: &str) -> bool {
    let units = part.units.snapshot();
    units.iter().any(|unit| unit.rules == [rule] && units.outline(unit).is_empty())
}

impl Fixture {
    async fn false_negatives(&self) -> FalseNegatives {
        serde_json::from_slice(&self.store.get(keys::PREFILTER_MISSES).await.unwrap()).unwrap()
    }

    /// Returns the rescan requests as ruleset name and cutoff time.
    fn rescans(&self) -> Vec<(String, u64)> {
        let state = self.leader.state();
        let request = state.rescans.iter();
        request.map(|request| (request.ruleset.clone().unwrap().name, request.answered_before_ms)).collect()
    }
}

#[tokio::test]
async fn false_negative_is_shared_and_each_ruleset_is_rescanned_once() {
    let fixture = Fixture::new(&[]).await;
    let leader = LeaderClient::new(vec![fixture.leader.address.to_string()]);
    let key = |name: &str| RulesetKey { tenant: Tenant::default(), name: name.parse().unwrap() };
    let (one, other) = (key("one"), key("other"));

    let local_part = part();
    sync(&fixture.store, &leader, &[(&one, Arc::clone(&local_part))]).await.unwrap();
    assert!(fixture.store.get_optional(keys::PREFILTER_MISSES).await.unwrap().is_none(), "there was no false negative");

    let needle = unit(&local_part, "needle");
    local_part.units.disable_prefilter(&BTreeSet::from([needle]));
    sync(&fixture.store, &leader, &[(&one, Arc::clone(&local_part)), (&one, local_part)]).await.unwrap();
    let found_at_ms = fixture.false_negatives().await.units[&needle].found_at_ms;
    assert_eq!(fixture.rescans(), [("one".to_owned(), 0)], "the first reporter rescans regardless of its clock");

    let remote_part = part();
    assert!(!runs_always(&remote_part, "needle"));
    sync(&fixture.store, &leader, &[(&one, Arc::clone(&remote_part)), (&other, Arc::clone(&remote_part))])
        .await
        .unwrap();
    assert!(runs_always(&remote_part, "needle") && !runs_always(&remote_part, "thread"));
    assert_eq!(fixture.rescans()[1..], [("other".to_owned(), found_at_ms)], "the first ruleset was already rescanned");
    let names = BTreeSet::from([one.to_string(), other.to_string()]);
    assert_eq!(fixture.false_negatives().await.units[&needle].rescanned, names);
}

#[tokio::test]
async fn retired_ruleset_does_not_block_other_rescans() {
    let fixture = Fixture::new(&[]).await;
    fixture.leader.state().retired = Some("ended".to_owned());
    let leader = LeaderClient::new(vec![fixture.leader.address.to_string()]);
    let key = |name: &str| RulesetKey { tenant: Tenant::default(), name: name.parse().unwrap() };
    let (ended, other, part) = (key("ended"), key("other"), part());
    let needle = unit(&part, "needle");
    part.units.disable_prefilter(&BTreeSet::from([needle]));

    sync(&fixture.store, &leader, &[(&ended, Arc::clone(&part)), (&other, part)]).await.unwrap();
    assert_eq!(fixture.rescans(), [("other".to_owned(), 0)]);
    assert_eq!(fixture.false_negatives().await.units[&needle].rescanned, BTreeSet::from([other.to_string()]));
}

#[tokio::test]
async fn false_negative_in_a_reused_unit_triggers_a_rescan() {
    let fixture = Fixture::new(&[]).await;
    let leader = LeaderClient::new(vec![fixture.leader.address.to_string()]);
    let mut stored = FalseNegatives::default();
    stored.units.insert(unit(&part(), "needle"), FalseNegative { found_at_ms: 7, rescanned: BTreeSet::new() });
    fixture.store.put(keys::PREFILTER_MISSES, serde_json::to_vec(&stored).unwrap().into()).await.unwrap();

    let artifact = |text: String| split(vec![RulesetSource { namespace: "n".to_owned(), text }]);
    let (old, new) = (artifact(RULES.to_owned()), artifact(format!("{RULES}rule added {{ condition: false }}")));
    let delta = AnalyzedRules::new("rules v2".to_owned(), Some(old.digest()), new.digest(), program(&new, Some(&old)));
    let key = RulesetKey { tenant: Tenant::default(), name: "one".parse().unwrap() };
    sync(&fixture.store, &leader, &[(&key, Arc::new(delta))]).await.unwrap();
    assert_eq!(fixture.rescans(), [("one".to_owned(), 7)]);
}

#[tokio::test]
async fn worker_loads_false_negatives_before_scanning() {
    let mut fixture = Fixture::new(&[]).await;
    for (name, text) in [("a", "with an xmrig-needle"), ("b", "without"), ("c", "without it, too")] {
        fixture.write(name, text);
    }
    let (needle, thread) = (unit(&part(), "needle"), unit(&part(), "thread"));
    let mut stored = FalseNegatives::default();
    stored.units.insert(needle, FalseNegative { found_at_ms: 7, rescanned: BTreeSet::new() });
    fixture.store.put(keys::PREFILTER_MISSES, serde_json::to_vec(&stored).unwrap().into()).await.unwrap();

    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, RULES).await;
    fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert_eq!(fixture.rescans(), [("r1".to_owned(), 7)]);
    assert_eq!(fixture.signal_and_wait(Signal::TERM).await.code(), Some(0));
    let costs: UnitCosts = serde_json::from_slice(&fixture.store.get(keys::UNIT_COSTS).await.unwrap()).unwrap();
    let ran = |unit| costs.units.get(&unit).map(|kept| kept.cost.ran);
    assert_eq!([needle, thread].map(ran), [Some(3), None]);
}
