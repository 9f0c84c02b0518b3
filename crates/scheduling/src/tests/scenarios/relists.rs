//! Tests for listings ahead of schedule.

use types::{CorpusId, CorpusSpec, EventSource};

use crate::{
    Command, HuntState, Relists,
    tests::harness::{Scenario, corpus_key},
};

/// Sets up a listed corpus with an adaptive interval of at least 5 s.
fn listed(events: Option<EventSource>) -> (Scenario, CorpusId) {
    let mut scenario = Scenario::new();
    let spec = CorpusSpec {
        url: "s3://files".to_owned(),
        max_file_bytes: 1 << 20,
        listing_interval_ms: 5_000,
        ..CorpusSpec::default()
    };
    let corpus = if matches!(events, Some(EventSource::Sqs { .. })) {
        scenario.commit(Command::PutCorpus { key: corpus_key("files"), spec });
        scenario.state.corpus_id(&corpus_key("files")).unwrap()
    } else {
        scenario.put_corpus_listed_every("files", 5_000)
    };
    set_events(&mut scenario, corpus, events);
    scenario.list(corpus, &[1]);
    (scenario, corpus)
}

fn set_events(scenario: &mut Scenario, corpus: CorpusId, events: Option<EventSource>) {
    let spec = CorpusSpec { adaptive_listing: true, events, ..scenario.state.corpus(corpus).unwrap().spec.clone() };
    scenario.commit(Command::PutCorpus { key: corpus_key("files"), spec });
}

/// Waits, and returns whether a listing is then requested.
fn is_requested_after(ms: u64, relists: &mut Relists, scenario: &mut Scenario) -> bool {
    scenario.wait_ms(ms);
    let due = relists.take_due(&scenario.state, scenario.now());
    for command in &due {
        assert_eq!(scenario.commit(command.clone()), []);
    }
    due.len() == 1
}

#[test]
fn new_leader_lists_corpora_with_webhooks_or_queues() {
    let queue = EventSource::Sqs { queue_url: "https://sqs.test/1/q".to_owned() };
    for (events, expected) in
        [(Some(EventSource::Webhook), true), (Some(queue), true), (Some(EventSource::Inotify), false), (None, false)]
    {
        let (mut scenario, _) = listed(events);
        let mut relists = Relists::new(&scenario.state);
        assert_eq!(is_requested_after(0, &mut relists, &mut scenario), expected);
        assert!(!is_requested_after(60_000, &mut relists, &mut scenario));
    }
}

#[test]
fn lost_events_cause_listings_at_a_limited_rate() {
    let mut relists = Relists::new(&Scenario::new().state);
    let (mut scenario, corpus) = listed(Some(EventSource::Webhook));
    assert!(!is_requested_after(0, &mut relists, &mut scenario), "a new corpus has lost nothing");
    relists.record_loss(corpus);
    assert!(is_requested_after(0, &mut relists, &mut scenario));

    let listing = scenario.start_listing(corpus);
    relists.record_loss(corpus);
    scenario.finish_listing(&listing);
    assert!(!is_requested_after(4_999, &mut relists, &mut scenario));
    assert!(is_requested_after(1, &mut relists, &mut scenario), "the listing may have passed the file");

    set_events(&mut scenario, corpus, None);
    assert!(!is_requested_after(5_000, &mut relists, &mut scenario));
    set_events(&mut scenario, corpus, Some(EventSource::Webhook));
    assert!(is_requested_after(0, &mut relists, &mut scenario), "events were refused meanwhile");
}

#[test]
fn outage_does_not_lengthen_the_interval_but_slow_storage_does() {
    let (mut scenario, corpus) = listed(None);
    let mut relists = Relists::new(&scenario.state);
    for expected_ms in [5_000, 5_000, 15_000, 35_000, 75_000, 155_000] {
        let listing = scenario.start_listing(corpus);
        scenario.wait_ms(30_000);
        scenario.finish_listing(&listing);
        assert!(!is_requested_after(expected_ms - 1, &mut relists, &mut scenario));
        assert!(is_requested_after(1, &mut relists, &mut scenario));
    }
    let listing = scenario.start_listing(corpus);
    scenario.wait_ms(30_000);
    scenario.finish_listing(&listing);
    assert!(!is_requested_after(599_999, &mut relists, &mut scenario));
}

#[test]
fn restored_hunt_catches_up_only_after_a_listing() {
    let (mut scenario, corpus) = listed(Some(EventSource::Webhook));
    let rules = scenario.push("rules", &["a"]);
    scenario.finish_all();
    assert_eq!(scenario.hunt(corpus, rules, 1).state, HuntState::CaughtUp);
    scenario.state.invalidate_listings();
    assert_eq!(scenario.hunt(corpus, rules, 1).state, HuntState::Running);
    assert_eq!(scenario.state.listings_due(scenario.now()), 1);
    scenario.list(corpus, &[]);
    assert_eq!(scenario.hunt(corpus, rules, 1).state, HuntState::CaughtUp);
}
