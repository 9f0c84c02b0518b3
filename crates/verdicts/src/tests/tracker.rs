//! Tests that the tracker reads little, and misses no change.

use scheduling::TriageState;
use testkit::Rng;
use types::{Digest, Exception, FileOrdinal, RulesetId, SuppressionTarget};

use super::world::{World, finding, hash_of, identities_key, member_hash};
use crate::Tracker;

fn path(rule: &str, path: &str) -> SuppressionTarget {
    SuppressionTarget::Rule { ruleset: None, rule: rule.to_owned(), path: path.to_owned() }
}

async fn assert_cheap(world: &mut World, segment: u32, expected: &str) {
    let reads = world.settle().await;
    assert!(reads < 10, "{reads} reads for segment {segment}");
    assert_eq!(world.verdicts(segment).await, expected, "segment {segment}");
}

#[tokio::test]
async fn change_of_one_file_takes_few_reads() {
    let world = &mut World::new(30).await;
    let suppressions = [
        (SuppressionTarget::Hash(hash_of(0, 1)), "mcic"),
        (SuppressionTarget::Hash(member_hash(1)), "cmic"),
        (path("rare*", "dir2/file1"), "mcic"),
        (path("common", "*!/member3"), "cmic"),
        // Every segment has this rule and this path, but not in one finding.
        (path("common", "*/file1"), "mmic"),
    ];
    for (segment, (target, expected)) in (0..).zip(suppressions) {
        world.toggle_suppression(target);
        assert_cheap(world, segment, expected).await;
        world.now = world.now.plus_ms(10_000);
        assert_cheap(world, segment, "mmic").await;
    }
    for (is_on, state) in [(true, TriageState::FalsePositive), (false, TriageState::New)] {
        world.disable_only(is_on.then(|| "rare5".to_owned()));
        world.scan().await;
        assert_cheap(world, 5, if is_on { "mcic" } else { "mmic" }).await;
        world.triage(&finding(6, 0), state);
        assert_cheap(world, 6, if is_on { "cmic" } else { "mmic" }).await;
        world.release(7, is_on);
        assert_cheap(world, 7, if is_on { "mmcc" } else { "mmic" }).await;
    }
    for is_paused in [true, false] {
        world.pause(is_paused);
        assert_cheap(world, 8, "mmic").await;
    }
    world.push(0).await;
    world.scans[9].rows.pop();
    world.scan().await;
    assert_cheap(world, 9, "mcic").await;
}

#[tokio::test]
async fn summaries_beyond_the_budget_select_by_rule_name_and_hash() {
    let mut world = World::new(3).await;
    world.tracker = Tracker::default();
    world.tracker.summaries.free_bytes = 0;
    world.settle().await;
    // A segment takes 2 reads.
    for (target, reads, segment, expected) in [
        (path("rare0", "dir0/file1"), 2, 0, "mcic"),
        (path("common", "*!/member1"), 6, 1, "cmic"),
        (path("rare*", "dir2/file1"), 6, 2, "mcic"),
        (SuppressionTarget::Hash(member_hash(2)), 2, 2, "ccic"),
    ] {
        world.toggle_suppression(target);
        assert_eq!(world.settle().await, reads, "{expected}");
        assert_eq!(world.verdicts(segment).await, expected);
    }
}

#[tokio::test]
async fn suppression_that_ends_during_a_failed_commit_clears_nothing() {
    let (mut world, target) = (World::new(1).await, SuppressionTarget::Hash(hash_of(0, 1)));
    world.toggle_suppression(target.clone());
    assert!(world.step().await.is_some());
    world.toggle_suppression(target);
    world.settle().await;
    assert_eq!(world.verdicts(0).await, "mmic");
}

#[tokio::test]
async fn new_leader_applies_a_withdrawal_during_a_rescan() {
    let mut world = World::new(1).await;
    world.release(0, true);
    world.settle().await;
    world.discard_results();
    world.tracker = Tracker::default();
    for (is_released, expected) in [(true, "mmcc"), (false, "mmic")] {
        world.release(0, is_released);
        world.settle().await;
        assert_eq!(world.verdicts(0).await, expected);
    }
}

#[tokio::test]
async fn finding_of_other_content_stops_blocking_once_a_scan_has_hashed_the_file() {
    let mut world = World::new(1).await;
    world.put_identities(0, None).await;
    world.scans[0].rows[1].sha256 = Digest::of(b"another version");
    world.scans[0].excepted.insert(0, (FileOrdinal(1), Exception::Unreadable));
    world.rescan().await;
    assert_eq!(world.verdicts(0).await, "mmic");

    let key = world.findings_key(0);
    world.put_identities(0, Some(world.now)).await;
    world.scans[0].excepted.remove(0);
    world.rescan().await;
    assert_eq!((world.verdicts(0).await.as_str(), world.findings_key(0)), ("mcic", key));
}

#[tokio::test]
async fn lost_objects_release_nothing_and_are_read_again() {
    let mut world = World::new(1).await;
    world.release(0, true);
    world.settle().await;
    for (key, expected, reads) in [(identities_key(0), "mmic", 1), (world.findings_key(0), "mmii", 2)] {
        let content = Box::pin(world.store.get_optional(&key)).await.unwrap().unwrap();
        world.put(&key, "corrupt").await;
        world.tracker = Tracker::default();
        world.settle().await;
        assert_eq!(world.verdicts(0).await, expected);

        world.put(&key, content).await;
        testkit::eventually("the retry is due", || world.tracker.has_work(&world.gate(), world.now));
        assert_eq!(world.settle().await, reads);
        assert_eq!((world.verdicts(0).await.as_str(), world.tracker.error()), ("mmcc", None));
    }
}

#[tokio::test]
async fn tracker_agrees_with_a_new_one_after_any_changes() {
    let seed = testkit::seed();
    let (mut rng, mut world) = (Rng::new(seed), World::new(4).await);
    world.add_ruleset().await;
    world.tracker.summaries.free_bytes = 1_500; // only some of the new summaries fit
    for round in 0..50 {
        for _ in 0..=rng.below(4) {
            change(&mut world, &mut rng).await;
            if rng.one_in(3) {
                world.step().await; // its commit fails
            }
        }
        if round % 15 == 14 {
            world.merge().await;
        }
        world.settle().await;
        let missed = Box::pin(Tracker::default().step(&world.store, world.gate(), world.now)).await;
        assert_eq!(missed, None, "seed {seed}, round {round}");
    }
}

async fn change(world: &mut World, rng: &mut Rng) {
    let (segment, file, is_on) = (rng.below_u32(4), rng.below_u32(2), rng.one_in(2));
    let (mut row, hunt) = (finding(segment, file), rng.below_u32(2));
    row.ruleset = world.gate().hunts[hunt as usize].ruleset.name.to_string();
    world.ruleset = RulesetId(hunt + 1);
    match rng.below(10) {
        0 => world.toggle_suppression(SuppressionTarget::Hash(rng.pick(&[row.sha256, member_hash(segment)]))),
        1 => world.toggle_suppression(path(&row.rule, rng.pick(&["dir1/", "*/file1", "*!/member2"]))),
        2 => world.now = world.now.plus_ms(6_000),
        3 => world.disable_only(is_on.then_some(row.rule)),
        4 => world.triage(&row, if is_on { TriageState::FalsePositive } else { TriageState::New }),
        5 => world.release(segment, is_on),
        6 => world.pause(is_on),
        7 => {
            world.pause(false);
            world.discard_results();
        }
        _ => {
            let scan = &mut world.scans[segment as usize];
            scan.rows = (0..3).filter(|_| rng.percent(60)).map(|file| finding(segment, file)).collect();
            scan.failed = Vec::from_iter(is_on.then_some(file + 1));
            world.push(rng.below_u32(4)).await;
            world.scan().await;
        }
    }
}
