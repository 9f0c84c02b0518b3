//! Tests the comparison of findings, and a reader's view of chains.

use findings::{Chains, Finding, FindingId, Lifecycle, Match, Presence, compare, ndjson};
use serde_json::{Value, json};
use types::{
    Digest,
    lifecycle::{
        Chain, Change, EndReason, Link,
        Transition::{self, Continued, Opened, Reopened},
    },
};

use crate::sample::{bare, in_member};

fn id(number: u128) -> FindingId {
    number.into()
}

fn chain(links: &[(u128, Option<u128>, Transition)]) -> Chain {
    let links = links.iter().map(|&(finding, alert, transition)| Link { finding, alert, transition, at: None });
    Chain { links: links.collect(), is_trimmed: false }
}

fn sample_chains() -> Chains {
    let links = [(1, Some(1), Opened), (2, None, Continued), (1, Some(10), Reopened), (3, None, Continued)];
    let mut chains = Chains::default();
    chains.apply(true, vec![chain(&links)]);
    chains
}

#[test]
fn matches_are_equal_only_if_all_their_bytes_are_known() {
    let found = || Match { pattern: "$a".to_owned(), offset: 4, length: 2, data: b"ab".to_vec(), xor_key: None };
    let row = |matches| Finding { matches, matches_truncated: false, ..bare(1) };
    let edited = |row: &Finding| Finding { sha256: Digest::of(b"edited"), ..row.clone() };
    for (old, expected) in [
        (row(vec![found()]), Change::SameMatches),
        (in_member(&["m"], "r1"), Change::SameMatches),
        (row(Vec::new()), Change::Other),
        (row(vec![Match { length: 3, ..found() }]), Change::Other),
        (Finding { matches_truncated: true, ..row(vec![found()]) }, Change::Other),
    ] {
        assert_eq!([compare(&old, &old), compare(&old, &edited(&old))], [Change::SameContent, expected], "{old:?}");
    }
    for (matches, expected) in [
        (vec![Match { xor_key: Some(0), ..found() }], Change::SameMatches),
        (vec![Match { offset: 5, ..found() }], Change::Other),
        (vec![Match { data: b"AB".to_vec(), ..found() }], Change::Other),
        (vec![found(), Match { offset: 9, ..found() }], Change::Other),
    ] {
        assert_eq!(compare(&row(vec![found()]), &edited(&row(matches))), expected);
    }
}

#[test]
fn each_version_has_the_alert_of_its_last_link() {
    let chains = sample_chains();
    for (finding, alert, transition, cursor) in [(1, 10, Reopened, 10), (2, 1, Continued, 2), (3, 10, Continued, 3)] {
        let expected = Lifecycle { item_id: id(1), alert_id: id(alert), latest_id: id(3), transition };
        assert_eq!((chains.lifecycle(id(finding)), chains.cursor_id(id(finding))), (expected, id(cursor)));
    }
    assert_eq!([chains.resolve(id(10)), chains.head(id(10))], [id(1), id(3)]);
    assert_eq!(chains.lifecycle(id(9)), Lifecycle::opened(id(9)));
}

#[test]
fn inbox_omits_earlier_versions_unless_they_are_current_or_started() {
    let chains = sample_chains();
    let listed = |finding, is_open, is_started| {
        [Presence::Current, Presence::Gone, Presence::Carried]
            .map(|presence| chains.in_inbox(id(finding), presence, is_open, is_started))
    };
    assert_eq!(listed(2, true, false), [true, false, false]);
    assert_eq!(listed(2, true, true), [true; 3]);
    assert_eq!(listed(3, true, false), [true, true, false]);
    assert_eq!(listed(9, true, false), [true, true, false]);
    assert_eq!(listed(3, false, false), [false; 3]);
}

#[test]
fn trimmed_ids_leave_their_chain_and_may_start_another() {
    let trimmed = chain(&[(1, Some(1), Opened), (4, Some(4), Continued)]);
    let other = chain(&[(2, Some(2), Opened), (5, None, Continued)]);
    for changed in [vec![trimmed.clone(), other.clone()], vec![other, trimmed]] {
        let mut chains = sample_chains();
        chains.apply(false, changed);
        assert_eq!([1, 2, 3, 10].map(|number| chains.head(id(number))), [4, 5, 3, 10].map(id));
        chains.apply(true, Vec::new());
        assert_eq!(chains.get(id(1)), None);
    }
}

#[test]
fn json_has_the_life_cycle_of_stored_findings_only() {
    let printed = |row: &Finding| -> Value {
        let line: Value = serde_json::from_str(&ndjson::line("p", None, &[row])).unwrap();
        let names = ["item_id", "alert_id", "latest_id", "transition", "gone_reason"];
        names.into_iter().filter_map(|name| line["rules"][0].get(name).cloned()).collect()
    };
    let lifecycle = Some(sample_chains().lifecycle(id(1)));
    let reopened = Finding { lifecycle, gone_reason: Some(EndReason::Replaced), ..bare(1) };
    assert_eq!(printed(&reopened), json!([id(1), id(10), id(3), "reopened", "replaced"]));
    let own = bare(1).id();
    assert_eq!(printed(&bare(1)), json!([own, own, own, "opened", null]));
    assert_eq!(printed(&Finding { tenant: String::new(), ..bare(1) }), json!([]));
}
