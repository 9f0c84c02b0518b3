//! Tests scans of ruleset versions that have disabled rules.

use findings::RuleFailureRecord;
use protocol::v1;
use types::{Engine, RulesetSource};

use crate::fixture::{Fixture, delta, target};

const RULES: &str = r#"
global rule small { condition: filesize < 1MB }
private rule endless { condition: for any i in (0..filesize) : (for any j in (0..filesize) : (uint32(i) + uint32(j) == 1)) }
rule slow { condition: endless }
rule base { strings: $a = "moth" condition: $a }
rule user { condition: base }
"#;

fn entries(rules: &[&str]) -> Vec<v1::RuleRef> {
    rules.iter().map(|rule| v1::RuleRef { rule: (*rule).to_owned(), namespace: String::new() }).collect()
}

async fn rules_found(fixture: &Fixture, version: u32, lease: v1::LeaseId) -> Vec<String> {
    fixture.found(1, version, lease).await.into_iter().map(|(_, rule)| rule).collect()
}

#[tokio::test]
async fn disabled_rules_run_only_as_dependencies_until_they_are_enabled() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", [&b"moth"[..], &vec![b'x'; 200_000][..]].concat());
    let segment = fixture.segment(0).await;
    for engine in Engine::ALL {
        let artifact =
            rules::split_for(engine, vec![RulesetSource { namespace: "n".to_owned(), text: RULES.to_owned() }]);
        let [first, second] = [fixture.store_version(1, &artifact).await, fixture.store_version(2, &artifact).await];
        let disabled = entries(&["base", "slow", "small"]);

        let full = v1::ScanTarget { disabled: disabled.clone(), ..target(1, &first) };
        let (lease, results) = fixture.scan(&segment, vec![full]).await;
        assert_eq!((rules_found(&fixture, 1, lease).await, &results.done(1).gaps), (vec!["user".to_owned()], &None));

        let enable = v1::ScanTarget {
            from: None,
            from_before_enabling: Some(first.clone()),
            disabled_before: disabled,
            disabled: entries(&["slow", "small"]),
            ..delta(1, &first, &second, Some(lease))
        };
        let (lease, _) = fixture.scan(&segment, vec![enable]).await;
        let mut found: Vec<_> =
            fixture.rows(1, 2, lease).await.into_iter().map(|row| (row.rule, row.found_in)).collect();
        found.sort();
        assert_eq!(found, [("base".to_owned(), 2), ("user".to_owned(), 1)], "{engine}");
    }
}

#[tokio::test]
async fn disabling_reads_only_the_files_on_which_a_rule_failed() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("complete", "a moth");
    fixture.write("failed", "another moth");
    let segment = fixture.segment(0).await;
    let text = r#"rule noisy { condition: true } rule moth { strings: $a = "moth" condition: $a }"#;
    let [first, second] = [fixture.rules(1, text).await, fixture.rules(2, text).await];
    let (lease, _) = fixture.scan(&segment, vec![target(1, &first)]).await;
    let (file, unit) = (segment.ordinal_of("failed"), fixture.rows(1, 1, lease).await[0].unit);
    let failure = RuleFailureRecord { file, path: String::new(), rule: String::new(), unit, reason: String::new() };
    fixture.put_rule_failures(1, 1, lease, &[failure]).await;

    let disable = v1::ScanTarget { disabled: entries(&["noisy"]), ..delta(1, &first, &second, Some(lease)) };
    let (lease, results) = fixture.scan(&segment, vec![disable]).await;
    assert_eq!((results.done(1).scanned_bytes, &results.done(1).gaps), (12, &None));
    assert_eq!(rules_found(&fixture, 2, lease).await, ["moth", "noisy", "moth", "noisy"]);
}

#[tokio::test]
async fn first_scan_reads_the_files_even_if_every_rule_is_disabled() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "moth");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule only { condition: true }").await;
    let scan = v1::ScanTarget { disabled: entries(&["only"]), ..target(1, &rules) };
    let (_, results) = fixture.scan(&segment, vec![scan]).await;
    let done = results.done(1);
    assert_eq!((done.scanned_bytes, done.findings, done.excepted.len()), (4, 0, 0));
}
