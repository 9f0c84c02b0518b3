//! Files that a scan did not find.

use types::{CorpusId, Exception, FileOrdinal, RulesetId, SegmentOrdinal};

use crate::{
    Command, DueRechecks, Event, HuntState, RescanScope, State, Work,
    tests::harness::{Job, Scenario, found},
};

/// Scans the next segment without finding these files.
fn scan_with_missing(scenario: &mut Scenario, files: &[u32]) {
    let job = scenario.grant_to("a").unwrap();
    let excepted: Vec<_> = files.iter().map(|file| (*file, Exception::Gone)).collect();
    scenario.settle(&job, &found(0, 0, &excepted));
}

/// Reports files of a segment as gone, and handles the report as the leader would.
fn report_gone(scenario: &mut Scenario, listing: &Job, segment: u32, files: &[u32]) {
    let mut gone = vec![(SegmentOrdinal(segment), files.iter().copied().map(FileOrdinal).collect())];
    scenario.rechecks.defer_recent(&scenario.state, listing.lease, &mut gone);
    scenario.commit(Command::AppendSegments { lease: listing.lease, segments: Vec::new(), gone });
}

fn due_rechecks(scenario: &mut Scenario) -> DueRechecks {
    let now = scenario.now();
    scenario.rechecks.take_due(&scenario.state, now)
}

fn listing_of(corpus: CorpusId) -> DueRechecks {
    DueRechecks { list: [corpus].into(), retry: Vec::new() }
}

fn progress(scenario: &Scenario, corpus: CorpusId, rules: RulesetId) -> (HuntState, u64) {
    let hunt = scenario.hunt(corpus, rules, 1);
    (hunt.state, hunt.missing_files)
}

#[test]
fn hunt_catches_up_when_a_listing_confirms_its_missing_files() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    scan_with_missing(&mut scenario, &[3, 4]);
    assert_eq!(due_rechecks(&mut scenario), DueRechecks::default(), "the sweep goes first");
    scenario.finish_all();
    assert_eq!(progress(&scenario, corpus, rules), (HuntState::Running, 2));
    assert_eq!(scenario.hunt(corpus, rules, 1).caught_up_at, None);

    assert_eq!(due_rechecks(&mut scenario), listing_of(corpus));
    scenario.planner.list_early([corpus].into());
    let listing = scenario.grant_to("a").unwrap();
    assert_eq!(listing.work, Work::List { corpus });
    report_gone(&mut scenario, &listing, 0, &[3, 4]);
    scenario.finish_listing(&listing);

    assert_eq!(progress(&scenario, corpus, rules), (HuntState::CaughtUp, 0));
    assert_eq!(scenario.grant_to("a"), None);
    assert_eq!(due_rechecks(&mut scenario), DueRechecks::default());
}

#[test]
fn rescans_only_missing_files_that_are_still_listed() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    scan_with_missing(&mut scenario, &[1]);
    scan_with_missing(&mut scenario, &[2]);
    let listing = scenario.start_listing(corpus);
    report_gone(&mut scenario, &listing, 0, &[1]);
    scenario.finish_listing(&listing);
    assert_eq!(progress(&scenario, corpus, rules), (HuntState::Running, 1));

    let hunts = due_rechecks(&mut scenario).retry;
    assert_eq!(hunts, [(corpus, rules)]);
    let events = scenario.commit(Command::Rescan { hunts, scope: RescanScope::Missing });
    assert_eq!(events, [Event::RescanScheduled { corpus, ruleset: rules, segments: 1 }]);
    let job = scenario.grant_to("a").unwrap();
    assert_eq!(job.segment(), SegmentOrdinal(1));
    scenario.finish(&job);
    assert_eq!(progress(&scenario, corpus, rules), (HuntState::CaughtUp, 0));
    assert_eq!(scenario.receipt(corpus, rules, 1).gone, 1);
}

#[test]
fn listing_that_started_before_the_scan_confirms_nothing() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let earlier = scenario.start_listing(corpus);
    scan_with_missing(&mut scenario, &[1]);
    report_gone(&mut scenario, &earlier, 0, &[1, 7]);
    scenario.finish_listing(&earlier);
    let gone: Vec<_> = scenario.state.corpus(corpus).unwrap().gone_of(SegmentOrdinal(0)).collect();
    assert_eq!(gone, [FileOrdinal(7)]);
    assert_eq!(progress(&scenario, corpus, rules), (HuntState::Running, 1));
    assert_eq!(due_rechecks(&mut scenario), listing_of(corpus));
}

#[test]
fn file_that_stays_missing_and_listed_is_retried_with_backoff() {
    let (mut scenario, corpus, _) = Scenario::with_segments(1);
    scan_with_missing(&mut scenario, &[1]);
    let mut retried_at = Vec::new();
    for second in 0..1_000 {
        if due_rechecks(&mut scenario) == listing_of(corpus) {
            scenario.list(corpus, &[]);
            let hunts = due_rechecks(&mut scenario).retry;
            scenario.commit(Command::Rescan { hunts, scope: RescanScope::Missing });
            scan_with_missing(&mut scenario, &[1]);
            retried_at.push(second);
        }
        scenario.wait_ms(1_000);
    }
    assert_eq!(retried_at, [0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 767]);
}

#[test]
fn file_that_keeps_changing_lets_the_hunt_catch_up() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let mut listings = 0;
    for segment in 0..10 {
        scan_with_missing(&mut scenario, &[0]);
        assert_eq!(due_rechecks(&mut scenario), listing_of(corpus));
        let listing = scenario.start_listing(corpus);
        listings += 1;
        let confirm_only = scenario.rechecks.is_confirm_only(corpus);
        if !confirm_only {
            scenario.append_segments(&listing, &[1]);
        }
        report_gone(&mut scenario, &listing, segment, &[0]);
        scenario.finish_listing(&listing);
        if confirm_only {
            break;
        }
    }
    assert_eq!((listings, progress(&scenario, corpus, rules)), (2, (HuntState::CaughtUp, 0)));
}

#[test]
fn missing_counts_are_rebuilt_from_a_snapshot() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    scan_with_missing(&mut scenario, &[1, 2]);
    let snapshot = rmp_serde::to_vec_named(&scenario.state).unwrap();
    assert!(!snapshot.windows(7).any(|bytes| bytes == b"missing"), "earlier releases compare these bytes");
    scenario.state = rmp_serde::from_slice::<State>(&snapshot).unwrap();
    assert_eq!(progress(&scenario, corpus, rules), (HuntState::Running, 2));
}

#[test]
fn file_has_a_result_if_any_ruleset_has_one() {
    let (mut scenario, corpus, _) = Scenario::with_segments(1);
    let without_result = |scenario: &Scenario| scenario.state.files_without_result(corpus, SegmentOrdinal(0));
    assert_eq!(without_result(&scenario), None);
    scan_with_missing(&mut scenario, &[1, 2]);
    scenario.push("other", &["b"]);
    scan_with_missing(&mut scenario, &[2, 3]);
    assert_eq!(without_result(&scenario), Some(vec![FileOrdinal(2)]));
}
