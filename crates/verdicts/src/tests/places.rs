//! Tests the results of all hunts for single places.

use scheduling::TriageState;
use types::{Digest, FileOrdinal, FileVerdict, SegmentOrdinal, SuppressionTarget};

use super::world::{World, finding, hash_of, member_hash};
use crate::{PlaceResult, WantedPlace};

fn place(segment: u32, file: u32) -> WantedPlace {
    WantedPlace {
        segment: SegmentOrdinal(segment),
        file: FileOrdinal(file),
        file_sha256: Some(hash_of(segment, file)),
        member_sha256: None,
        max_findings: 20,
        with_datasets: false,
    }
}

async fn explain(world: &World, places: &[WantedPlace]) -> Vec<PlaceResult> {
    let gate = world.gate_of_all_hunts();
    let queries = world.queries(0);
    let kept = Box::pin(queries.read_kept(&gate, &world.kept_objects(places))).await.unwrap();
    Box::pin(queries.explain(&gate, places[0].segment, places, &kept, world.now)).await.unwrap()
}

/// Describes each file of the first segment by its verdict and its hunts' outcomes.
async fn describe(world: &World) -> Vec<String> {
    let results = explain(world, &[0, 1, 2, 3].map(|file| place(0, file))).await;
    let describe = |result: &PlaceResult| {
        let outcomes: Vec<_> = result.hunts.iter().map(|hunt| hunt.term()).collect();
        format!("{}: {}", result.decision.verdict, outcomes.join(" "))
    };
    results.iter().map(describe).collect()
}

#[tokio::test]
async fn file_without_a_current_result_is_pending_despite_its_recorded_verdict() {
    let mut world = World::new(1).await;
    let scanned = ["matched: matched", "matched: matched", "incomplete: too_large", "clean: clean"];
    assert_eq!(describe(&world).await, scanned);

    world.push(2).await;
    let queued = ["matched: pending", "matched: pending", "incomplete: pending", "pending: pending"];
    assert_eq!(describe(&world).await, queued);
    world.scan().await;
    assert_eq!(describe(&world).await, scanned);

    world.add_ruleset().await;
    assert_eq!(describe(&world).await[3], "pending: clean pending");
}

#[tokio::test]
async fn rule_that_is_enabled_during_a_pause_makes_files_pending() {
    let mut world = World::new(1).await;
    world.disable_only(Some("unused0".to_owned()));
    world.scan().await;
    world.pause(true);
    assert_eq!(describe(&world).await[3], "clean: clean");
    world.disable_only(None);
    assert_eq!(describe(&world).await[3], "pending: pending");
}

#[tokio::test]
async fn dismissed_findings_are_listed_but_do_not_block() {
    let mut world = World::new(1).await;
    world.triage(&finding(0, 0), TriageState::FalsePositive);
    world.toggle_suppression(SuppressionTarget::Hash(hash_of(0, 1)));
    let results = explain(&world, &[place(0, 0), place(0, 1)]).await;
    for result in &results {
        assert_eq!((result.findings.total, result.findings.blocking), (1, 0));
    }
    assert_eq!(results[0].findings.listed[0].state, TriageState::FalsePositive);
    assert_eq!(results[1].findings.listed[0].suppression_reason.as_deref(), Some("test"));
    assert_eq!(describe(&world).await[..2], ["clean: matched", "clean: matched"]);
}

#[tokio::test]
async fn finding_belongs_only_to_its_own_content() {
    let world = World::new(1).await;
    let other = Some(Digest::of(b"other"));
    let places = [
        WantedPlace { member_sha256: Some(member_hash(0)), ..place(0, 0) },
        WantedPlace { member_sha256: other, ..place(0, 0) },
        WantedPlace { file_sha256: other, ..place(0, 1) },
        WantedPlace { file_sha256: None, ..place(0, 1) },
    ];
    let totals: Vec<_> = explain(&world, &places).await.iter().map(|result| result.findings.total).collect();
    assert_eq!(totals, [1, 0, 0, 1]);
}

#[tokio::test]
async fn explaining_reads_one_findings_object_and_its_loss_leaves_no_file_clean() {
    let world = World::new(3).await;
    let before = world.bucket.reads();
    describe(&world).await;
    assert_eq!(world.bucket.reads() - before, 1);

    world.put(&world.findings_key(0), "damaged").await;
    assert!(describe(&world).await.iter().all(|line| line.starts_with("incomplete") && !line.contains("clean")));
}

#[tokio::test]
async fn started_finding_is_kept_after_it_has_left_the_results_and_its_segment_is_merged() {
    let mut world = World::new(2).await;
    world.start_work(&finding(0, 0));
    world.start_work(&finding(1, 1));
    world.scans[1].rows.pop();
    world.rescan().await;
    let kept_rules = |results: &[PlaceResult]| -> Vec<String> {
        results.iter().flat_map(|result| &result.findings.kept).map(|finding| finding.rule.clone()).collect()
    };
    assert!(kept_rules(&explain(&world, &[place(0, 0)]).await).is_empty());
    let results = explain(&world, &[place(1, 1)]).await;
    assert_eq!(kept_rules(&results), ["rare1"]);
    assert_eq!((results[0].decision.verdict, results[0].findings.total), (FileVerdict::Clean, 0));

    world.add_ruleset().await;
    world.merge().await;
    let merged = |file| WantedPlace { file_sha256: Some(hash_of(1, 1)), ..place(2, file) };
    assert_eq!(kept_rules(&explain(&world, &[merged(5)]).await), ["rare1"]);
    // A copy at another key has its own findings.
    assert!(kept_rules(&explain(&world, &[merged(7)]).await).is_empty());
}
