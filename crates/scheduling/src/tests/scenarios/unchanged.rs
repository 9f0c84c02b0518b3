//! Tests for results that keep the segment's findings object.

use types::{
    CorpusId, DestinationSpec, Exception, FileOrdinal, RulesetId, RulesetVersion, SegmentOrdinal, Tenant, Timestamp,
};

use crate::{
    Command, Event, FindingsObject, RescanScope, UNCHANGED_FORMAT,
    tests::harness::{Scenario, destination_spec, failed, found, put_destination, unchanged},
};

const SEGMENT: SegmentOrdinal = SegmentOrdinal(0);

/// Returns a hunt whose only findings object was written by version 1 and is valid for version 2.
fn updated() -> (Scenario, CorpusId, RulesetId, FindingsObject) {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    scenario.accept(put_destination("hook", DestinationSpec { unscanned: true, ..destination_spec() }, true));
    scenario.scan_next(&found(2, 3, &[]));
    let first = *scenario.coverage(corpus, rules).findings_of(SEGMENT).unwrap();
    scenario.push("rules", &["a", "b"]);
    scenario.scan_next(&unchanged(2, 3, &[]));
    (scenario, corpus, rules, first)
}

#[test]
fn unchanged_findings_keep_their_object_and_queue_no_alert() {
    let (mut scenario, corpus, rules, first) = updated();
    assert_eq!(scenario.coverage(corpus, rules).versioned_findings(SEGMENT), Some((first, RulesetVersion(2))));
    assert_eq!((scenario.hunt(corpus, rules, 2).findings, scenario.entries().len()), (3, 1));
    assert_eq!(scenario.state.export(&Tenant::default()).0.format, UNCHANGED_FORMAT);

    scenario.push("rules", &["a", "b", "c"]);
    scenario.scan_next(&unchanged(1, 3, &[(4, Exception::TimedOut)]));
    let entry = scenario.entries().pop().unwrap();
    assert_eq!((entry.findings, entry.unscanned), (None, vec![(FileOrdinal(4), Exception::TimedOut)]));
    assert_eq!(scenario.receipt(corpus, rules, 3).matched, 1);

    scenario.push("rules", &["a", "b", "c", "d"]);
    scenario.scan_next(&found(2, 4, &[]));
    assert!(scenario.entries().pop().unwrap().previous.contains(&first));
    assert!(!scenario.coverage(corpus, rules).has_unchanged_findings());
}

#[test]
fn retention_deletes_the_version_that_wrote_unchanged_findings() {
    let (mut scenario, _, ruleset, _) = updated();
    scenario.wait_ms(1_000);
    let command = scenario.state.next_retention_command(scenario.now(), 1_000).unwrap();
    assert_eq!(scenario.commit(command), [Event::VersionDeleted { ruleset, version: RulesetVersion(1) }]);
}

#[test]
fn unchanged_findings_keep_their_version_while_the_segment_has_no_result() {
    let (mut scenario, corpus, rules, _) = updated();
    let version = |scenario: &Scenario| scenario.coverage(corpus, rules).findings_version(SEGMENT);
    let scope = RescanScope::Everything { before: Timestamp(u64::MAX) };
    scenario.accept(Command::Rescan { hunts: vec![(corpus, rules)], scope });
    assert_eq!(version(&scenario), Some(RulesetVersion(2)));

    scenario.push("rules", &["c"]);
    for _ in 0..3 {
        scenario.wait_ms(10_000);
        scenario.scan_next(&failed());
    }
    assert_eq!((scenario.receipt(corpus, rules, 3).abandoned, version(&scenario)), (10, Some(RulesetVersion(2))));
}

#[test]
fn unchanged_result_that_differs_from_the_object_is_a_failed_attempt() {
    let (mut scenario, corpus, rules, _) = updated();
    scenario.push("rules", &["a", "b", "c"]);
    scenario.scan_next(&unchanged(2, 4, &[]));
    assert_eq!(scenario.coverage(corpus, rules).attempts_of(SEGMENT).failed, 1);
}
