//! Tests that rule costs are written to object storage.

use std::collections::BTreeMap;

use protocol::v1;
use rules::{program, split};
use store::keys;
use testkit::Signal;
use types::{RulesetSource, UnitCost, UnitCosts};

use crate::fixture::{Fixture, target};

const RULES: &str = r#"
rule needle { strings: $a = "xmrig-needle" condition: $a }
rule always { condition: filesize > 0 }
rule never { strings: $a = "xmrig-thread" condition: $a }
"#;

#[tokio::test]
async fn stopping_worker_adds_rule_costs_to_stored_totals() {
    let mut fixture = Fixture::new(&[]).await;
    for (name, text) in [("a", "with an xmrig-needle"), ("b", "without"), ("c", "without it, too")] {
        fixture.write(name, text);
    }
    let source = RulesetSource { namespace: "n".to_owned(), text: RULES.to_owned() };
    let units = program(&split(vec![source]), None).units;
    let digest = |rule: &str| units.iter().find(|unit| unit.rules == [rule]).unwrap().digest;
    let mut known = UnitCosts::default();
    known.add(&mut BTreeMap::from([(digest("always"), UnitCost { files: 100, ran: 90, time_ns: 1 })]));
    fixture.store.put(keys::UNIT_COSTS, serde_json::to_vec(&known).unwrap().into()).await.unwrap();

    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, RULES).await;
    // Queries with the same rules add nothing, whether they share the read or not.
    let query = v1::ScanTarget { is_query: true, ..target(2, &rules) };
    fixture.scan(&segment, vec![query.clone(), target(1, &rules)]).await;
    fixture.scan(&segment, vec![query]).await;
    assert_eq!(fixture.signal_and_wait(Signal::TERM).await.code(), Some(0));

    let written: UnitCosts = serde_json::from_slice(&fixture.store.get(keys::UNIT_COSTS).await.unwrap()).unwrap();
    let cost = |rule| written.units.get(&digest(rule)).map(|kept| (kept.cost.files, kept.cost.ran));
    assert_eq!(["always", "needle", "never"].map(cost), [Some((103, 93)), Some((3, 1)), None]);
    assert!(written.units.values().all(|kept| kept.cost.time_ns > 1));
}
