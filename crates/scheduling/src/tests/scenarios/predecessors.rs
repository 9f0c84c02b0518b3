//! Tests the replacement of shared manifests, and the records of lost ones.

use types::{Digest, RulesetVersion, SegmentOrdinal};

use crate::{
    Command, RulesetState,
    tests::harness::{Scenario, clean, found, target},
};

#[test]
fn replaced_manifest_makes_only_its_segment_pending_and_keeps_its_findings() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    (0..2).for_each(|_| scenario.scan_next(&found(1, 1, &[])));
    let (segment, manifest) = (SegmentOrdinal(1), Digest::of(b"own"));
    let shared = scenario.state.corpus(corpus).unwrap().segment(segment).unwrap().manifest;
    let replace = Command::ReplaceManifests { corpus, manifests: vec![(segment, manifest)] };
    scenario.accept(replace.clone());

    let stored = scenario.state.corpus(corpus).unwrap();
    assert_eq!(stored.segment(segment).unwrap().manifest, manifest);
    assert_eq!((stored.predecessors.shared_manifest(segment), stored.has_manifest(&shared)), (Some(shared), false));
    let (hunt, coverage) = (scenario.hunt(corpus, rules, 1), scenario.coverage(corpus, rules));
    assert_eq!((hunt.stored_files, hunt.pending_files, hunt.outcomes.clean), (20, 10, 9));
    assert!(coverage.findings_of(segment).is_some() && !coverage.is_fresh(segment));

    let job = scenario.grant_to("scanner").unwrap();
    assert_eq!((job.segment(), job.targets()), (segment, &[target(rules, None, 1)][..]));
    scenario.finish(&job);
    scenario.accept(replace);
    assert_eq!(scenario.coverage(corpus, rules).done_version(segment), Some(RulesetVersion(1)), "a repeated command");
}

#[test]
fn replaced_manifest_ends_its_scan_and_discards_the_results_of_paused_hunts() {
    let (mut scenario, corpus, paused) = Scenario::with_segments(1);
    scenario.scan_next(&clean());
    scenario.set_state("rules", RulesetState::Paused);
    scenario.push("other", &["b"]);
    scenario.grant_to("scanner").unwrap();

    scenario.accept(Command::ReplaceManifests { corpus, manifests: vec![(SegmentOrdinal(0), Digest::of(b"own"))] });
    assert_eq!((scenario.state.leases().count(), scenario.hunt(corpus, paused, 1).pending_files), (0, 10));
}

#[test]
fn lost_manifest_precedes_the_segments_of_one_full_listing() {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    scenario.accept(Command::RecordLostManifests { corpus, segments: [0, 9].map(SegmentOrdinal).into() });
    scenario.list(corpus, &[5, 4]);
    scenario.list(corpus, &[1]);
    let predecessors = &scenario.state.corpus(corpus).unwrap().predecessors;
    assert_eq!([1, 2, 3, 4].map(|segment| predecessors.lost_before(SegmentOrdinal(segment)).len()), [0, 1, 1, 0]);
    assert_eq!(predecessors.lost_before(SegmentOrdinal(2)), [SegmentOrdinal(0)]);
}
