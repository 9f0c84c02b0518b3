//! Tests scans of ruleset versions that have disabled rules.

use findings::RuleFailureRecord;
use protocol::v1;
use types::{Engine, IdentityLevel, RulesetSource};

use crate::{
    archives::{pack, run, totals},
    fixture::{Fixture, delta, target},
    identities,
};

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
async fn disabling_reads_a_complete_archive_with_truncated_matches_and_counts_it_once() {
    // Without the list of its members, only a full scan can count the archive once.
    let with_members = IdentityLevel::WRITTEN.0 | IdentityLevel::MEMBERS.0;
    for level in [0, with_members] {
        let fixture = Fixture::new(&[]).await;
        let [truncated, other] =
            ["yes moth | head -n 2000 | gzip", "gzip < text"].map(|it| pack(fixture.dir.path(), it));
        fixture.write("truncated", &truncated);
        fixture.write("other", &other);
        let segment = fixture.segment(0).await;
        let text = r#"rule noisy { condition: true } rule moth { strings: $a = "moth" condition: $a }"#;
        let [first, second] = [fixture.rules(1, text).await, fixture.rules(2, text).await];

        let scan = async |target| run(&fixture, identities::job(&fixture, &segment, level, vec![target])).await;
        let (lease, before) = scan(target(1, &first)).await;
        let (disabled, archives) = (entries(&["noisy"]), before.done(1).archives.clone());
        let (lease, after) =
            scan(v1::ScanTarget { disabled, archives, ..delta(1, &first, &second, Some(lease)) }).await;

        let bytes = truncated.len() + if level == with_members { 0 } else { other.len() };
        assert_eq!((after.done(1).scanned_bytes, totals(&after).files), (bytes as u64, 2), "level {level}");
        assert_eq!(totals(&after), totals(&before), "level {level}");
        let rows = fixture.rows(1, 2, lease).await;
        let in_member = rows.iter().filter(|row| row.rule == "moth" && row.member.is_some());
        assert_eq!(in_member.map(|row| row.found_in).collect::<Vec<_>>(), [2], "level {level}");
    }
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
