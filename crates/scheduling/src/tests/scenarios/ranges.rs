//! Listing a large corpus by key ranges, and the interval between listings.

use types::{EventSource, Mount, SegmentOrdinal};

use crate::{
    Command, FreeSlots, Grant, ListingResult, Rejection, Reservations, SCALE_FORMAT, Work,
    tests::{
        harness::{INTERVAL_MS, Scenario},
        large_corpus::{catalog, list_range, listing_failed, ranges},
    },
};

/// Grants a worker's next job, and reports it as one listed range. Returns the job's work.
fn list_next(scenario: &mut Scenario, files: u64) -> Work {
    let job = scenario.grant_to("a").unwrap();
    let Work::ListRange { start, .. } = &job.work else { panic!("{job:?}") };
    scenario.end_listing(&job, ranges(&[(str::from_utf8(start).unwrap(), Some(files))]));
    job.work
}

#[test]
fn ranges_are_listed_in_parallel_and_complete_together() {
    let (mut scenario, corpus) = Scenario::with_ranges(&["m"]);
    assert_eq!(scenario.planned("old", 4), []);
    let first = scenario.grant_many("a", 4);
    assert_eq!(first.iter().map(|job| &job.work).collect::<Vec<_>>(), [&list_range(corpus, "", "m")]);
    assert_eq!(scenario.planned("a", 4), [], "a worker lists one range of a corpus at a time");
    let second = scenario.grant_to("b").unwrap();
    assert_eq!(second.work, list_range(corpus, "m", ""));
    scenario.append_segments(&second, &[5]);
    assert!(!scenario.end_listing(&second, ranges(&[("m", Some(5))])));
    assert_eq!(scenario.stored(corpus).listing.last_done_at, None);
    assert!(scenario.end_listing(&first[0], ranges(&[("", Some(0))])));
    let stored = scenario.stored(corpus);
    assert_eq!((stored.listing.due_at, stored.listing.skipped.symlinks), (scenario.now().plus_ms(INTERVAL_MS), 2));
    assert_eq!(stored.discovery.catalogued().iter().collect::<Vec<_>>(), [0]);
    assert_eq!((scenario.planned("a", 4), scenario.state.format()), (vec![], SCALE_FORMAT));
}

#[test]
fn reserved_ranges_are_not_planned_again() {
    let (mut scenario, corpus) = Scenario::with_ranges(&["g", "m"]);
    let free = ["a", "b"].map(|worker| FreeSlots { session: scenario.session(worker), slots: 2 });
    let (mut reservations, now) = (Reservations::default(), scenario.now());
    let first = scenario.planner.plan(&scenario.state, &reservations, now, &free[..1]);
    reservations.reserve(&first[0].work);
    let second = scenario.planner.plan(&scenario.state, &reservations, now, &free);
    assert_eq!(second, [Grant { session: free[1].session, work: list_range(corpus, "g", "m") }]);
}

#[test]
fn pending_remainder_keeps_its_catalogs_and_boundaries() {
    let (mut scenario, corpus) = Scenario::with_ranges(&["g", "m"]);
    let job = scenario.grant("a", list_range(corpus, "", ""));
    scenario.append_segments(&job, &[6]);
    scenario.end_listing(&job, ranges(&[("", Some(1)), ("g", Some(2)), ("m", Some(3))]));
    let job = scenario.grant("a", list_range(corpus, "", ""));
    scenario.end_listing(&job, ranges(&[("", Some(10)), ("c", None), ("e", None)]));
    let after: Vec<_> = (scenario.stored(corpus).discovery.ranges())
        .map(|it| (it.start, it.range.catalog.unwrap(), it.range.through, it.range.files, it.range.pending))
        .collect();
    let (old, new) = (SegmentOrdinal(0), SegmentOrdinal(1));
    let expected = [
        (&b""[..], catalog("", 10), new, Some(10), false),
        (b"c", catalog("", 1), old, None, true),
        (b"e", catalog("", 1), old, None, true),
        (b"g", catalog("g", 2), old, Some(2), true),
        (b"m", catalog("m", 3), old, Some(3), true),
    ];
    assert_eq!(after, expected);
    let jobs = [0; 3].map(|files| list_next(&mut scenario, files));
    let coalesced = list_range(corpus, "g", "");
    assert_eq!(jobs, [list_range(corpus, "c", "e"), list_range(corpus, "e", "g"), coalesced]);
    assert!(scenario.stored(corpus).discovery.catalogued().is_empty(), "every catalog covers the segment");
}

#[test]
fn failed_or_lost_job_leaves_only_its_ranges_pending() {
    let (mut scenario, corpus) = Scenario::with_ranges(&["g", "m"]);
    let [failed, lost, done] = ["a", "b", "c"].map(|worker| scenario.grant_to(worker).unwrap());
    scenario.append_segments(&failed, &[3]);
    assert!(scenario.end_listing(&failed, listing_failed()));
    scenario.lose("b");
    scenario.end_listing(&done, ranges(&[("m", Some(1))]));
    let stored = scenario.stored(corpus);
    assert_eq!((stored.discovery.pending_ranges(), stored.listing.last_error.as_deref()), (2, Some("access denied")));
    assert!(stored.discovery.catalogued().is_empty(), "the failed job's segment is in no catalog");
    assert_eq!(list_next(&mut scenario, 1), lost.work);
    assert_eq!(scenario.planned("a", 1), [], "the failed range is in backoff");
    scenario.wait_ms(1_000);
    assert_eq!(list_next(&mut scenario, 3), failed.work);
    let listing = &scenario.stored(corpus).listing;
    assert_eq!((listing.failed, &listing.last_error, listing.last_done_at), (0, &None, Some(scenario.now())));
}

#[test]
fn grant_must_name_whole_pending_and_free_ranges() {
    let (mut scenario, corpus) = Scenario::with_ranges(&["g", "m", "t"]);
    list_next(&mut scenario, 1);
    let session = scenario.grant("a", list_range(corpus, "m", "t")).session;
    let spans = [("", "g"), ("g", "t"), ("g", "h"), ("u", ""), ("t", "g"), ("t", "t")];
    for work in spans.map(|(start, end)| list_range(corpus, start, end)).into_iter().chain([Work::List { corpus }]) {
        let rejection =
            scenario.rejection(Command::GrantLeases { grants: vec![Grant { session, work: work.clone() }] });
        assert_eq!(rejection, Rejection::NotPending, "{work:?}");
    }
}

#[test]
fn invalid_result_counts_as_a_failure() {
    let long = "h".repeat(4097);
    let results: [&[_]; 6] = [
        &[],
        &[("h", Some(1))],
        &[("g", Some(1)), ("m", None)],
        &[("g", Some(1)), ("i", None), ("h", None)],
        &[("g", Some(1)), (&long, None)],
        &[("g", None)],
    ];
    let (mut scenario, corpus) = Scenario::with_ranges(&["g", "m"]);
    for (failed, result) in (1..).zip(results) {
        let job = scenario.grant("a", list_range(corpus, "g", "m"));
        let wrong_kind = Command::SettleListing { lease: job.lease, result: ListingResult::LookedUp };
        assert_eq!(scenario.rejection(wrong_kind), Rejection::WrongWork);
        assert!(scenario.end_listing(&job, ranges(result)));
        let stored = scenario.stored(corpus);
        assert_eq!((stored.listing.failed, stored.discovery.pending_ranges()), (failed, 3));
    }
}

#[test]
fn job_replaces_only_the_mounts_in_its_listed_ranges() {
    let (mut scenario, corpus) = Scenario::with_ranges(&[]);
    let mut list = |result, keys: &[&str]| {
        let ListingResult::Ranges { ranges, .. } = result else { unreachable!() };
        let mounts = keys.iter().map(|key| Mount { key: (*key).into(), inode: 1, created_ns: None }).collect();
        let job = scenario.grant("a", list_range(corpus, "", ""));
        scenario.end_listing(&job, ListingResult::Ranges { ranges, mounts });
        scenario.stored(corpus).listing.mounts.iter().map(|mount| mount.key.clone()).collect::<Vec<_>>()
    };
    assert_eq!(list(ranges(&[("", Some(2))]), &["", "a", "x"]).len(), 3);
    assert_eq!(list(ranges(&[("", Some(1)), ("m", None)]), &["", "b"]), [&b""[..], b"b", b"x"]);
}

#[test]
fn interval_adapts_to_the_summed_cost() {
    let (mut scenario, corpus) = Scenario::with_ranges(&["m"]);
    scenario.respecify(corpus, |spec| (spec.adaptive_listing, spec.listing_interval_ms) = (true, 5_000));
    let mut interval_after = |events, cost_ms: u64| {
        scenario.respecify(corpus, |spec| spec.events = events);
        let jobs =
            [("", "m"), ("m", "")].map(|(start, end)| (start, scenario.grant("a", list_range(corpus, start, end))));
        scenario.wait_ms(cost_ms / 2);
        jobs.iter().for_each(|(start, job)| _ = scenario.end_listing(job, ranges(&[(start, Some(1))])));
        scenario.stored(corpus).listing.due_at.0 - scenario.now().0
    };
    assert_eq!([100, 1_000].map(|ms| interval_after(None, ms)), [5_000, 20_000]);
    let with_events = [1_000, 60_000, 36_000_000].map(|ms| interval_after(Some(EventSource::Webhook), ms));
    assert_eq!(with_events, [3_600_000, 120_000_000, 7 * 86_400_000]);
    scenario.respecify(corpus, |spec| spec.exclude = vec!["*.log".to_owned()]);
    assert_eq!(scenario.stored(corpus).listing.due_at, scenario.now(), "new patterns apply at once");
}

#[test]
fn relist_during_a_listing_causes_one_more() {
    let (mut scenario, corpus) = Scenario::with_ranges(&[]);
    scenario.commit(Command::Relist { corpus });
    list_next(&mut scenario, 1);
    list_next(&mut scenario, 1);
    assert_eq!(scenario.planned("a", 1), []);
    scenario.commit(Command::Relist { corpus });
    assert_eq!(scenario.planned("a", 1), [list_range(corpus, "", "")]);
    scenario.planner.set_format(SCALE_FORMAT - 1);
    assert_eq!(scenario.planned("a", 1), []);
}

#[test]
fn plain_listing_records_nothing_new() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    let job = scenario.start_listing(corpus);
    scenario.append_segments(&job, &[3]);
    scenario.wait_ms(500);
    scenario.finish_listing(&job);
    assert!(!scenario.stored(corpus).has_scale_state());
}
