//! Tests that listings end the entries of changed files, and that scans compare their findings.

use protocol::v1::{self, ruleset_result::Verdict};
use store::keys;
use types::{
    FileOrdinal, RulesetVersion, SegmentOrdinal,
    lifecycle::{Change, Comparison, EndReason, Ended, Ending, Fate, Step, key_hash},
};

use crate::fixture::{Fixture, corpus_key, ruleset_key, target};

#[tokio::test]
async fn entry_ends_in_the_message_that_appends_its_successor() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("changed", "one");
    fixture.write("deleted", "one");
    fixture.list().await;
    fixture.write("changed", "two!");
    std::fs::remove_file(fixture.path("deleted")).unwrap();
    fixture.list().await;

    let ended = |file, key: &[u8], reason| {
        let (segment, file) = (SegmentOrdinal(0), FileOrdinal(file));
        v1::LifecycleEnded::from(Ended { segment, file, key_hash: key_hash(key), reason })
    };
    let both = [ended(0, b"changed", EndReason::Replaced), ended(1, b"deleted", EndReason::Deleted)];
    let state = fixture.leader.state();
    let sent: Vec<_> = state.appends.iter().map(|it| (it.is_tracked, it.segments.len(), it.ended.as_slice())).collect();
    assert_eq!(sent, [(true, 1, &both[..0]), (true, 1, &both[..1]), (true, 0, &both[1..])]);
}

#[tokio::test]
async fn scan_is_compared_with_the_older_versions_that_it_can_read() {
    let fixture = Fixture::new(&[]).await;
    let rules = fixture.rules(1, r#"rule r { strings: $a = "needle" condition: $a }"#).await;
    fixture.write("log", "needle");
    let (first, _) = fixture.scan(&fixture.segment(0).await, vec![target(1, &rules)]).await;
    fixture.write("log", "needle, and more");
    let segment = fixture.segment(4).await;
    let compared = v1::ScanTarget { compares: true, has_endings: true, is_tracked: true, ..target(1, &rules) };
    let (_, results) = fixture.scan(&segment, vec![compared.clone()]).await;
    assert!(matches!(results.verdict(1), Verdict::Hindered(_)), "{results:?}");

    // Segment 1 is clean, the findings of 2 are lost, 3 is not scanned yet, and 5 is newer than the scanned one.
    let key = |segment| {
        keys::findings(&ruleset_key(1), RulesetVersion(1), &corpus_key(), SegmentOrdinal(segment), first.into())
    };
    let objects = [(0, key(0)), (1, String::new()), (2, key(2)), (5, String::new())].into();
    let ending = |number: u32| {
        let (sequence, segment, file) = (number.into(), SegmentOrdinal(number), FileOrdinal(0));
        v1::LifecycleEnding::from(Ending { sequence, key_hash: key_hash(b"log"), segment, file, is_interrupted: false })
    };
    let endings = (0..6).rev().map(ending).collect();
    fixture.leader.state().earlier = Some(v1::FindEarlierResponse { endings, objects, ..Default::default() });
    let (second, results) = fixture.scan(&segment, vec![compared]).await;

    let (old, new) = (fixture.rows(1, 1, first).await.remove(0), fixture.rows_of(1, 1, second, 4).await.remove(0));
    let (id, earlier, earlier_found) = (new.id().into(), old.id().into(), old.first_found);
    let expected = Comparison {
        steps: vec![Step {
            id,
            earlier,
            earlier_shared: None,
            earlier_found,
            change: Change::SameMatches,
            has_returned: false,
        }],
        fates: vec![(1, Fate::Empty), (0, Fate::Carried)],
        rules: vec![("r".to_owned(), "n".to_owned())],
        ..Comparison::default()
    };
    assert_eq!(results.done(1).comparison, Some(v1::LifecycleComparison::from(expected)));
}
