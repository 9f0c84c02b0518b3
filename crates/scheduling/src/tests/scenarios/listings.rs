//! Tests for listings and corpus growth.

use types::{CorpusId, CorpusSpec, FileOrdinal, Name, SegmentOrdinal, Skipped};

use crate::{
    Command, Event, Grant, ListingResult, Rejection, Work,
    tests::harness::{INTERVAL_MS, Job, Scenario, corpus_key},
};

fn fail(scenario: &mut Scenario, listing: &Job) {
    let result = ListingResult::Failed { reason: "no such bucket".to_owned() };
    scenario.submit(Command::SettleListing { lease: listing.lease, result });
}

#[test]
fn duplicate_manifest_is_stored_once() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    let listing = scenario.start_listing(corpus);
    let (one, two) = (scenario.segment(3), scenario.segment(4));
    let appended = |first, count| Event::SegmentsAppended { corpus, first: SegmentOrdinal(first), count };
    for segments in [vec![one, one], vec![one, two], vec![two]] {
        scenario.submit(Command::AppendSegments { lease: listing.lease, segments, gone: Vec::new() });
    }
    scenario.expect([appended(0, 1), appended(1, 1), appended(2, 0)]);
    let stored = scenario.state.corpus(corpus).unwrap();
    assert_eq!(stored.segments().map(|(_, segment)| *segment).collect::<Vec<_>>(), [one, two]);
    assert_eq!((stored.files, stored.bytes), (7, 700));

    let other = scenario.put_corpus("other");
    let listing = scenario.start_listing(other);
    scenario.submit(Command::AppendSegments { lease: listing.lease, segments: vec![one], gone: Vec::new() });
    let segments: Vec<_> = scenario.state.corpus(other).unwrap().segments().map(|(_, segment)| *segment).collect();
    assert_eq!(segments, [one], "another corpus may hold the same files");
}

#[test]
fn segments_are_scanned_while_their_listing_runs() {
    let (mut scenario, corpus, _) = Scenario::with_segments(0);
    let listing = scenario.start_listing(corpus);
    scenario.append_segments(&listing, &[1]);
    assert_eq!(scenario.grant_to("a").unwrap().segment(), SegmentOrdinal(0));
}

#[test]
fn a_gone_file_is_counted_once() {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    let listing = scenario.start_listing(corpus);
    let files = |files: &[u32]| files.iter().copied().map(FileOrdinal).collect::<Vec<_>>();
    let gone = vec![
        (SegmentOrdinal(1), files(&[3, 3, 9, 10, u32::MAX])),
        (SegmentOrdinal(1), files(&[9])),
        (SegmentOrdinal(2), files(&[0])),
        (SegmentOrdinal(u32::MAX), files(&[0])),
    ];
    for _ in 0..2 {
        let gone = gone.clone();
        scenario.submit(Command::AppendSegments { lease: listing.lease, segments: Vec::new(), gone });
    }
    let stored = scenario.state.corpus(corpus).unwrap();
    assert_eq!(stored.gone_files, 2);
    let marked: Vec<_> = stored.gone().map(|(segment, files)| (segment.0, files.iter().collect::<Vec<_>>())).collect();
    assert_eq!(marked, [(1, vec![3, 9])]);
    assert_eq!(stored.files, 20, "gone files still count as stored");
}

#[test]
fn only_one_listing_of_a_corpus_runs() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    let listing = scenario.start_listing(corpus);
    assert_eq!(scenario.state.backlog().listings, 1);
    assert_eq!(scenario.grant_to("b"), None);
    let grants = vec![Grant { session: scenario.session("b"), work: Work::List { corpus } }];
    assert_eq!(scenario.rejection(Command::GrantLeases { grants: grants.clone() }), Rejection::NotPending);

    scenario.lose("lister");
    scenario.expect([
        Event::LeaseEnded { lease: listing.lease, session: listing.session },
        Event::SessionEnded { session: listing.session },
    ]);
    assert_eq!(scenario.grant_to("b").unwrap().work, Work::List { corpus }, "due again at once");
    let segments = vec![scenario.segment(1)];
    let late = Command::AppendSegments { lease: listing.lease, segments, gone: Vec::new() };
    assert_eq!(scenario.rejection(late), Rejection::LeaseNotLive);
}

#[test]
fn a_listing_is_due_again_after_the_interval() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    let listing = scenario.grant_to("a").unwrap();
    assert_eq!((&listing.work, listing.attempt), (&Work::List { corpus }, 1));
    let skipped = Skipped { symlinks: 2, ..Skipped::default() };
    scenario.submit(Command::SettleListing { lease: listing.lease, result: ListingResult::Done { skipped } });
    scenario.expect([
        Event::LeaseEnded { lease: listing.lease, session: listing.session },
        Event::ListingSettled { corpus },
    ]);
    let stored = &scenario.state.corpus(corpus).unwrap().listing;
    assert_eq!((stored.last_done_at, stored.skipped, stored.lease), (Some(scenario.now()), skipped, None));

    scenario.wait_ms(INTERVAL_MS - 1);
    assert_eq!(scenario.grant_to("a"), None);
    scenario.wait_ms(1);
    assert_eq!(scenario.grant_to("a").unwrap().work, Work::List { corpus });
}

#[test]
fn a_failed_listing_backs_off_and_does_not_wait_for_the_interval() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    for (attempt, backoff_ms) in (1..).zip([1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 32_000, 32_000]) {
        let listing = scenario.grant_to("a").unwrap();
        assert_eq!(listing.attempt, attempt);
        fail(&mut scenario, &listing);
        scenario.wait_ms(backoff_ms - 1);
        assert_eq!(scenario.grant_to("a"), None, "attempt {attempt}");
        scenario.wait_ms(1);
    }
    let stored = &scenario.state.corpus(corpus).unwrap().listing;
    assert_eq!((stored.failed, stored.last_error.as_deref()), (8, Some("no such bucket")));
    assert_eq!(stored.last_done_at, None);
    scenario.list(corpus, &[]);
    let stored = &scenario.state.corpus(corpus).unwrap().listing;
    assert_eq!((stored.failed, &stored.last_error), (0, &None));
}

#[test]
fn corpus_url_is_immutable_and_new_interval_applies_immediately() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus_listed_every("files", u64::MAX);
    scenario.list(corpus, &[]);
    scenario.wait_ms(10);
    assert_eq!(scenario.grant_to("a"), None);
    assert_eq!(scenario.put_corpus_listed_every("files", 5), corpus);
    scenario.wait_ms(5);
    assert_eq!(scenario.grant_to("a").unwrap().corpus(), corpus);

    let url = "s3://elsewhere".to_owned();
    let spec = CorpusSpec { url, max_file_bytes: 1, listing_interval_ms: 1, ..CorpusSpec::default() };
    let moved = Command::PutCorpus { key: corpus_key("files"), spec };
    assert_eq!(scenario.rejection(moved), Rejection::UrlImmutable { url: "s3://elsewhere".to_owned() });
}

#[test]
fn deleting_a_corpus_ends_its_jobs_and_retires_its_id() {
    let (mut scenario, corpus, ruleset) = Scenario::with_segments(2);
    let job = scenario.grant_to("a").unwrap();
    let delete = Command::DeleteCorpus { key: scenario.state.corpus(corpus).unwrap().key.clone() };

    let events = scenario.commit(delete.clone());

    assert!(
        matches!(events.as_slice(), [Event::LeaseEnded { .. }, Event::CorpusDeleted { corpus: gone }] if *gone == corpus)
    );
    let late = Command::SettleAttempt { lease: job.lease, results: Vec::new() };
    assert_eq!(scenario.rejection(late), Rejection::LeaseNotLive);
    assert!(scenario.state.coverage(corpus, ruleset).is_none() && scenario.state.hunts().next().is_none());
    assert_eq!(scenario.commit(delete), [], "deletion is idempotent");
    let again = scenario.put_corpus("other");
    assert!(again > corpus);
    assert_eq!(scenario.state.ruleset(ruleset).unwrap().versions.len(), 1, "the ruleset is not deleted");
}

#[test]
fn updating_a_corpus_replaces_its_datasets() {
    let mut scenario = Scenario::new();
    for names in [vec!["packages", "prevalence"], vec!["prevalence"], vec![]] {
        let datasets: Vec<_> = names.into_iter().map(|name| Name::new(name).unwrap()).collect();
        let spec = CorpusSpec {
            url: "file:///files".to_owned(),
            max_file_bytes: 1,
            listing_interval_ms: 1,
            datasets: datasets.clone(),
            ..CorpusSpec::default()
        };
        scenario.commit(Command::PutCorpus { key: corpus_key("files"), spec });
        let corpus = scenario.state.corpus_id(&corpus_key("files")).unwrap();
        assert_eq!(scenario.state.corpus(corpus).unwrap().spec.datasets, datasets);
    }
}

#[test]
fn an_unknown_corpus_cannot_be_listed() {
    let mut scenario = Scenario::new();
    let grants = vec![Grant { session: scenario.session("a"), work: Work::List { corpus: CorpusId(7) } }];
    assert_eq!(scenario.rejection(Command::GrantLeases { grants }), Rejection::UnknownCorpus);
}

#[test]
fn invalid_segment_rejects_the_whole_batch() {
    let (mut scenario, corpus, _) = Scenario::with_segments(0);
    let listing = scenario.start_listing(corpus);
    for files in [0, 4097, u32::MAX] {
        let segments = vec![scenario.segment(1), scenario.segment(files)];
        let append = Command::AppendSegments { lease: listing.lease, segments, gone: Vec::new() };
        assert!(matches!(scenario.rejection(append), Rejection::Malformed { .. }));
    }
    scenario.append_segments(&listing, &[1, 4096]);
    assert_eq!(scenario.state.corpus(corpus).unwrap().files, 4097);
}
