//! Tests look-ups of the files that events name, and how look-ups take turns with listings and compactions.

use types::{EventSource, SegmentOrdinal};

use crate::{
    Command, Grant, ListingResult, Rejection, Work,
    tests::{
        harness::Scenario,
        large_corpus::{list_range, listing_failed, ranges},
    },
};

#[track_caller]
fn assert_excluded(scenario: &mut Scenario, works: &[&Work]) {
    let session = scenario.session("b");
    for work in works {
        let grants = vec![Grant { session, work: (*work).clone() }];
        assert_eq!(scenario.rejection(Command::GrantLeases { grants }), Rejection::NotPending, "{work:?}");
    }
}

#[test]
fn listings_look_ups_and_compactions_exclude_each_other() {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    scenario.finish_all();
    let compact = Work::Compact { corpus, sources: vec![SegmentOrdinal(0), SegmentOrdinal(1)] };
    let (list, look_up) = (Work::List { corpus }, Work::LookUp { corpus });
    // The look-up comes first, because even a rejected grant of a new kind of job raises the log format.
    for running in [&look_up, &list, &compact] {
        scenario.grant("a", running.clone());
        assert_excluded(&mut scenario, &[&list, &look_up, &compact]);
        scenario.lose("a");
    }
    let job = scenario.start_listing(corpus);
    scenario.end_listing(&job, ListingResult::Split { boundaries: vec![b"m".to_vec()] });
    scenario.grant("a", list_range(corpus, "", "m"));
    assert_excluded(&mut scenario, &[&compact]);
    scenario.grant("a", look_up.clone());
    assert_excluded(&mut scenario, &[&list_range(corpus, "m", ""), &look_up]);
    let discovery = &scenario.stored(corpus).discovery;
    assert_eq!([b"a", b"m"].map(|key| discovery.is_being_listed(key)), [true, false]);
}

#[test]
fn look_up_goes_before_scans_and_is_not_a_listing() {
    let (mut scenario, corpus, _) = Scenario::with_segments(5);
    scenario.respecify(corpus, |spec| spec.events = Some(EventSource::Inotify));
    scenario.upgrade_workers(&["a"]);
    scenario.planner.want_look_ups([corpus].into());
    assert!(matches!(scenario.planned("old", 1)[..], [Work::Scan { .. }]));
    let (job, listing) = (scenario.grant_to("a").unwrap(), scenario.stored(corpus).listing.clone());
    assert_eq!(job.work, Work::LookUp { corpus });
    scenario.wait_ms(10);
    scenario.append_segments(&job, &[3]);
    assert!(!scenario.end_listing(&job, ListingResult::LookedUp));
    assert_eq!(scenario.stored(corpus).listing, listing);
    scenario.list(corpus, &[2]);
    let discovery = &scenario.stored(corpus).discovery;
    assert_eq!((discovery.files_from_events, discovery.files_missed_by_events), (3, 2));
}

#[test]
fn failed_look_up_backs_off_without_failing_the_listing() {
    let (mut scenario, corpus, _) = Scenario::with_segments(0);
    scenario.upgrade_workers(&["a"]);
    scenario.planner.want_look_ups([corpus].into());
    let job = scenario.grant_to("a").unwrap();
    assert!(!scenario.end_listing(&job, listing_failed()));
    let stored = scenario.stored(corpus);
    assert_eq!((stored.listing.failed, stored.discovery.look_up_error.as_deref()), (0, Some("access denied")));
    assert_eq!(scenario.planned("a", 1), []);
    scenario.wait_ms(1_000);
    assert_eq!(scenario.grant_to("a").unwrap().attempt, 2);
}

#[test]
fn kinds_of_job_take_turns() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus_listed_every("files", 0);
    scenario.list(corpus, &[1; 16]);
    scenario.upgrade_workers(&["a"]);
    scenario.planner.want_look_ups([corpus].into());
    let turns = [0; 6].map(|_| scenario.planned("a", 4));
    let compact = Work::Compact { corpus, sources: (0..16).map(SegmentOrdinal).collect() };
    let round = [vec![Work::LookUp { corpus }], vec![Work::List { corpus }], vec![compact]];
    assert_eq!((&turns[..3], &turns[3..]), (&round[..], &round[..]));
}

#[test]
fn look_up_runs_beside_a_range_listing_without_starving_the_next() {
    let (mut scenario, corpus) = Scenario::with_ranges(&["m"]);
    scenario.grant_to("a").unwrap();
    scenario.planner.want_look_ups([corpus].into());
    let jobs = scenario.grant_many("b", 2);
    assert_eq!((jobs.len(), &jobs[0].work), (1, &Work::LookUp { corpus }));
    scenario.end_listing(&jobs[0], ListingResult::LookedUp);
    let works: Vec<_> = scenario.grant_many("b", 2).into_iter().map(|job| job.work).collect();
    assert_eq!(works, [list_range(corpus, "m", ""), Work::LookUp { corpus }]);
}

#[test]
fn long_tail_makes_a_listing_due() {
    let (mut scenario, corpus) = Scenario::with_ranges(&[]);
    let job = scenario.grant_to("a").unwrap();
    scenario.end_listing(&job, ranges(&[("", Some(0))]));
    let job = scenario.grant("a", Work::LookUp { corpus });
    scenario.append_segments(&job, &[4_000; 50]);
    assert!(scenario.stored(corpus).listing.due_at > scenario.now());
    scenario.append_segments(&job, &[1]);
    assert_eq!(scenario.stored(corpus).listing.due_at, scenario.now());
}

#[test]
fn event_source_must_suit_the_corpus() {
    let (mut scenario, corpus, _) = Scenario::with_segments(0);
    let queue = EventSource::Sqs { queue_url: "https://sqs.test/1/q".to_owned() };
    let rejection = scenario.rejection(scenario.respecified(corpus, |spec| spec.events = Some(queue)));
    assert!(rejection.to_string().contains("use inotify for a directory"), "{rejection}");
}
