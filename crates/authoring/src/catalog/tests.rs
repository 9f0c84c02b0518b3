//! Tests the list of rules, their last changes, and the actions on a selection.

use std::{collections::BTreeSet, sync::Arc};

use findings::Matcher;
use protocol::v1;
use rules::SearchQuery;
use types::{FindingPolicy, Name, OverrideSpec, RuleOverride, RuleRef, RulesetSource, Severity, Timestamp};

use super::*;

fn artifact(files: &[(&str, &str)]) -> RulesetArtifact {
    let source = |(namespace, text): &(&str, &str)| RulesetSource {
        namespace: (*namespace).to_owned(),
        text: (*text).to_owned(),
    };
    rules::split(files.iter().map(source).collect())
}

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn rule(text: &str) -> RuleRef {
    let (namespace, rule) = text.split_once(':').map_or((None, text), |(file, rule)| (Some(file.to_owned()), rule));
    RuleRef { rule: rule.to_owned(), namespace }
}

/// Lists a ruleset that still has the versions `stored` of `artifacts`.
fn listed(artifacts: &[RulesetArtifact], stored: impl IntoIterator<Item = u32>) -> v1::Ruleset {
    let version = |number: u32| v1::RulesetVersion {
        version: Some(v1::VersionRef { number, digest: artifacts[number as usize - 1].digest().as_bytes().to_vec() }),
        put_at_ms: u64::from(number) * 1_000,
        ..v1::RulesetVersion::default()
    };
    v1::Ruleset { versions: stored.into_iter().map(version).collect(), ..v1::Ruleset::default() }
}

fn indexed(ruleset: &str, artifact: RulesetArtifact, costs: &[(&str, u64)]) -> IndexedRuleset {
    let cost = |&(rule, time_ns): &(&str, u64)| {
        let unit = artifact.units.iter().find(|unit| unit.rules == [rule]).unwrap();
        v1::UnitCost { unit: unit.digest.as_bytes().to_vec(), files: 1, ran: 1, time_ns }
    };
    let header = v1::ReadRulesetResponse { costs: costs.iter().map(cost).collect(), ..Default::default() };
    let ruleset_listing = listed(std::slice::from_ref(&artifact), [1]);
    IndexedRuleset::new(&name(ruleset), &ruleset_listing, &(header, artifact), None)
}

/// Returns the first `limit` rows of a tenant with two rulesets, in which three rules have the name `twin`.
fn rows(query: &RuleQuery, limit: usize) -> Vec<ListedRule> {
    let first = "rule twin { meta: score = 95 condition: true } rule Shell : low { condition: true }";
    let own = artifact(&[("a", first), ("b", "rule twin { condition: false }")]);
    let public = artifact(&[("c", "rule twin { condition: true } rule a_shell { meta: score = 75 condition: true }")]);
    let rulesets = [indexed("public", public, &[("a_shell", 30)]), indexed("own", own, &[("Shell", 10)])];

    let mut counts = FindingCounts::default();
    for (ruleset, namespace, rule, states) in [
        ("own", "a", "twin", [5, 0, 3, 1]),
        ("own", "b", "twin", [0, 0, 0, 1]),
        ("own", "moved", "Shell", [0, 0, 0, 2]),
        ("public", "c", "removed", [50, 0, 0, 0]),
    ] {
        counts.add(ruleset, namespace, rule, &Tally { states, ..Tally::default() });
    }
    let spec = OverrideSpec { disabled: true, severity: Some(Severity::Medium), reason: "noisy".to_owned() };
    let stored = RuleOverride { spec, managed: false, by: "ada".to_owned(), at: Timestamp(1) };
    let mut policy = FindingPolicy::default();
    policy.overrides.entry(name("own")).or_default().insert(rule("b:twin"), stored);
    let matcher = Matcher::new(Arc::new(policy), Timestamp(1));
    let listing = Listing { rulesets: &rulesets, query, matcher: &matcher, findings: Some(&counts) };
    listing.select(limit).0.into_iter().map(|id| listing.row(id)).collect()
}

fn order(query: &RuleQuery, limit: usize) -> String {
    let names: Vec<_> = rows(query, limit).iter().map(|row| format!("{}:{}", row.namespace, row.name)).collect();
    names.join(" ")
}

#[test]
fn every_order_puts_missing_values_last_and_breaks_ties_by_name() {
    use {RuleSort::*, SortOrder::*};
    for (sort, direction, expected) in [
        (Relevance, None, "c:a_shell a:Shell a:twin b:twin c:twin"),
        (Name, Some(Desc), "c:twin b:twin a:twin a:Shell c:a_shell"),
        (Severity, None, "a:twin c:a_shell b:twin a:Shell c:twin"),
        (Severity, Some(Asc), "a:Shell b:twin c:a_shell a:twin c:twin"),
        (Findings, None, "a:twin a:Shell b:twin c:a_shell c:twin"),
        (Findings, Some(Asc), "c:a_shell c:twin b:twin a:Shell a:twin"),
        (FalsePositives, None, "a:Shell b:twin a:twin c:a_shell c:twin"),
        (Cost, None, "c:a_shell a:Shell a:twin b:twin c:twin"),
        (Cost, Some(Asc), "a:Shell c:a_shell a:twin b:twin c:twin"),
    ] {
        let query = RuleQuery { sort, order: direction, ..RuleQuery::default() };
        for limit in 1..=6 {
            let first: Vec<_> = expected.split(' ').take(limit).collect();
            assert_eq!(order(&query, limit), first.join(" "), "{sort:?} {direction:?}");
        }
    }
}

#[test]
fn filters_use_the_effective_severity_and_the_override_of_each_file() {
    let all = RuleQuery::default;
    assert_eq!(order(&RuleQuery { text: SearchQuery::new("shell"), ..all() }, 9), "a:Shell c:a_shell");
    assert_eq!(order(&RuleQuery { severities: vec![None], ..all() }, 9), "c:twin");
    let enabled = RuleQuery { min_severity: Some(Severity::Medium), disabled: Some(false), ..all() };
    assert_eq!(order(&enabled, 9), "c:a_shell a:twin");
    let [row] = rows(&RuleQuery { disabled: Some(true), ..all() }, 9).try_into().unwrap();
    let shown = (row.file.as_str(), row.severity, row.severity_from, row.findings.unwrap().total);
    assert_eq!(shown, ("b.yar", Some(Severity::Medium), Some(SeverityOrigin::Override), 1));
}

/// Returns six versions. In the last, `a` dates from version 1, `b` from 2 and `c` from 5, which undid an edit.
fn versions() -> Vec<RulesetArtifact> {
    let version = |file: &str, b: u32, c: u32| {
        let rules = format!("rule b {{ condition: {b} }} rule c {{ condition: {c} }}");
        artifact(&[(file, "rule a { condition: true }"), ("rest", &rules)])
    };
    [("x", 1, 1), ("x", 2, 1), ("x", 2, 1), ("x", 2, 2), ("x", 2, 1), ("y", 2, 1)]
        .map(|(file, b, c)| version(file, b, c))
        .into()
}

/// Returns the complete history of the newest of the `stored` versions, and the versions that were read for it.
fn history(stored: &[u32], known: Option<&History>) -> (History, Vec<u32>) {
    let versions = versions();
    let index = RuleIndex::new(&name("own"), &versions[*stored.last().unwrap() as usize - 1]);
    let mut history = History::new(&index, &listed(&versions, stored.iter().copied()), known);
    let mut read = Vec::new();
    while let Some(number) = history.next_version() {
        history.compare(&versions[number as usize - 1]);
        read.push(number);
    }
    (history, read)
}

fn changes(history: &History) -> [(u32, bool); 3] {
    [0, 1, 2].map(|position| history.last_change(position)).map(|change| (change.version, change.exact))
}

#[test]
fn last_change_is_that_of_the_rule_and_a_push_reads_no_earlier_version() {
    let expected = [(1, true), (2, true), (5, true)];
    let (whole, read) = history(&[1, 2, 3, 4, 5, 6], None);
    assert_eq!((changes(&whole), read), (expected, vec![5, 4, 3, 1]));
    assert_eq!(whole.last_change(2).at_ms, 5_000);
    for (known, reads) in [(6, vec![]), (5, vec![]), (3, vec![5, 4])] {
        let (known, _) = history(&(1..=known).collect::<Vec<_>>(), None);
        let (updated, read) = history(&[3, 4, 5, 6], Some(&known));
        assert_eq!((changes(&updated), read), (expected, reads));
    }
}

#[test]
fn change_before_a_deleted_version_is_not_exact() {
    assert_eq!(changes(&history(&[4, 5, 6], None).0), [(4, false), (4, false), (5, true)]);
    assert_eq!(changes(&history(&[1, 2, 3, 5, 6], None).0), [(5, false); 3]);
}

#[test]
fn override_names_a_file_only_if_a_twin_is_not_selected() {
    let files =
        [("a", "rule twin { condition: true } rule one { condition: true }"), ("b", "rule twin { condition: 1 }")];
    let index = RuleIndex::new(&name("own"), &artifact(&files));
    let key = |selected: &[&str]| {
        let all: BTreeSet<_> = selected.iter().map(|text| rule(text)).collect();
        index.override_key(&rule(selected[0]), &all).map(|key| key.to_string()).ok()
    };
    let keys = [key(&["a:one"]), key(&["a:twin"]), key(&["a:twin", "b:twin"]), key(&["b:one"]), key(&["none"])];
    assert_eq!(keys.each_ref().map(Option::as_deref), [Some("one"), Some("a:twin"), Some("twin"), None, None]);
}

#[test]
fn copy_has_the_imports_and_rules_that_the_selection_needs() {
    let source = r#"import "pe"
import "math"
private rule is_pe { condition: pe.is_pe }
rule part_1 { condition: is_pe }
rule unused { condition: math.abs(1) == 1 }
rule first { condition: any of (part_*) }
rule second { condition: is_pe }
global rule small { condition: filesize < 100 }"#;
    let artifact = artifact(&[("a", source), ("b", "rule first { condition: true }")]);
    let [copy] = copy_rules(&artifact, &[rule("a:first"), rule("second")].into()).unwrap().try_into().unwrap();
    let needed: Vec<_> = source.lines().filter(|line| !line.contains("math")).collect();
    assert_eq!(copy.text.lines().filter(|line| !line.is_empty()).collect::<Vec<_>>(), needed);
    assert_eq!((copy.path.as_str(), copy.dependencies.join(" ").as_str()), ("a.yar", "is_pe part_1 small"));
    assert_eq!(copy_rules(&artifact, &[rule("first")].into()).unwrap().len(), 2);
    assert_eq!(copy_rules(&artifact, &[rule("b:second")].into()), Err(UnknownRule(rule("b:second"))));
}
