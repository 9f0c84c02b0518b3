//! Tests that no client or worker input causes a panic, which would stop every replica.

use types::{
    CorpusId, CorpusSelection, CorpusSpec, Digest, FileOrdinal, LeaseId, Name, NodeId, RulesetId, SegmentDescriptor,
    SegmentOrdinal, SessionId, Skipped, Timestamp,
};

use crate::{
    AttemptResult, Command, Event, FreeSlots, Grant, ListingResult, MAX_GRANTS_PER_COMMAND, Planner, Rejection,
    RulesetResult, ScanDone, Stamp, State, Work,
    tests::harness::{Scenario, clean, corpus_key, failed, push, ruleset_key, scan, target},
};

const UNKNOWN_SESSION: SessionId = SessionId { index: u64::MAX, slot: u32::MAX };
const UNKNOWN_LEASE: LeaseId = LeaseId { index: u64::MAX, slot: u32::MAX };

#[test]
fn rejects_unknown_ids() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let session = scenario.session("a");
    let unknown = RulesetId(u32::MAX);
    let one = [target(rules, None, 1)];
    for (session, work, rejection) in [
        (UNKNOWN_SESSION, scan(corpus, 0, &one), Rejection::SessionNotLive),
        (session, scan(CorpusId(0), 0, &one), Rejection::UnknownCorpus),
        (session, scan(CorpusId(u32::MAX), 0, &one), Rejection::UnknownCorpus),
        (session, scan(corpus, 1, &one), Rejection::NotPending),
        (session, scan(corpus, u32::MAX, &one), Rejection::NotPending),
        (session, scan(corpus, 0, &[target(unknown, None, 1)]), Rejection::UnknownRuleset),
        (session, scan(corpus, 0, &[target(RulesetId(0), None, 1)]), Rejection::UnknownRuleset),
        (session, scan(corpus, 0, &[target(rules, None, 0)]), Rejection::NotPending),
        (session, scan(corpus, 0, &[target(rules, None, u32::MAX)]), Rejection::NotPending),
        (session, scan(corpus, 0, &[target(rules, Some(u32::MAX), 1)]), Rejection::NotPending),
        (session, Work::List { corpus: CorpusId(0) }, Rejection::UnknownCorpus),
    ] {
        assert_eq!(scenario.rejection(Command::GrantLeases { grants: vec![Grant { session, work }] }), rejection);
    }
    let settle = Command::SettleAttempt { lease: UNKNOWN_LEASE, results: Vec::new() };
    assert_eq!(scenario.rejection(settle), Rejection::LeaseNotLive);
    let append = Command::AppendSegments { lease: UNKNOWN_LEASE, segments: Vec::new(), gone: Vec::new() };
    assert_eq!(scenario.rejection(append), Rejection::LeaseNotLive);
    let result = ListingResult::Done { skipped: Skipped::default() };
    assert_eq!(scenario.rejection(Command::SettleListing { lease: UNKNOWN_LEASE, result }), Rejection::LeaseNotLive);
    scenario.submit(Command::EndSessions { sessions: vec![UNKNOWN_SESSION] });
    scenario.expect_no_events();
}

#[test]
fn rejects_malformed_jobs() {
    let (mut scenario, corpus, first) = Scenario::with_segments(1);
    let second = scenario.push("more", &["b"]);
    let session = scenario.session("a");
    let [one, two] = [first, second].map(|ruleset| target(ruleset, None, 1));
    for targets in [vec![], vec![two, one], vec![one, one]] {
        let grants = vec![Grant { session, work: scan(corpus, 0, &targets) }];
        assert!(matches!(scenario.rejection(Command::GrantLeases { grants }), Rejection::Malformed { .. }));
    }
    let partly_pending = vec![one, target(second, Some(1), 1)];
    let grants = vec![Grant { session, work: scan(corpus, 0, &partly_pending) }];
    assert_eq!(
        scenario.rejection(Command::GrantLeases { grants }),
        Rejection::NotPending,
        "one invalid target rejects the whole grant"
    );
}

#[test]
fn rejects_malformed_names_and_sources() {
    let mut scenario = Scenario::new();
    for url in [String::new(), "x".repeat(2049)] {
        let spec = CorpusSpec { url, max_file_bytes: 0, listing_interval_ms: 0, ..CorpusSpec::default() };
        let put = Command::PutCorpus { key: corpus_key("files"), spec };
        assert!(matches!(scenario.rejection(put), Rejection::Malformed { .. }));
    }
    let name = |number: usize| Name::new(format!("d{number}")).unwrap();
    for datasets in [vec![name(1), name(1)], (0..17).map(name).collect()] {
        let spec = CorpusSpec {
            url: "file:///x".to_owned(),
            max_file_bytes: 0,
            listing_interval_ms: 0,
            datasets,
            ..CorpusSpec::default()
        };
        let put = Command::PutCorpus { key: corpus_key("files"), spec };
        assert!(matches!(scenario.rejection(put), Rejection::Malformed { .. }));
    }
    for worker in [String::new(), "x".repeat(254)] {
        assert!(matches!(scenario.rejection(Command::OpenSession { worker }), Rejection::Malformed { .. }));
    }
    let mut units = [Digest::of(b"a"), Digest::of(b"b")];
    units.sort();
    for units in [vec![], vec![units[1], units[0]], vec![units[0], units[0]]] {
        let (key, digest, corpora) = (ruleset_key("rules"), Digest::of(b""), CorpusSelection::All);
        let put = Command::PutRuleset {
            key,
            digest,
            units,
            corpora,
            source_bytes: u64::MAX,
            priority: Default::default(),
            engine: types::Engine::Libyara,
            conventions: types::Conventions::Dragnet,
            uses_known_bad: false,
            by: None,
        };
        assert!(matches!(scenario.rejection(put), Rejection::Malformed { .. }));
    }
    assert_eq!(scenario.state.rulesets().count(), 0);
}

#[test]
fn byte_totals_saturate() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(0);
    let listing = scenario.start_listing(corpus);
    let segments: Vec<_> =
        (0..3_u8).map(|n| SegmentDescriptor { manifest: Digest::of(&[n]), files: 4096, bytes: u64::MAX }).collect();
    scenario.submit(Command::AppendSegments { lease: listing.lease, segments, gone: Vec::new() });
    scenario.finish_listing(&listing);
    let done = ScanDone { matched: 4096, findings: u32::MAX, scanned_bytes: u64::MAX, ..ScanDone::default() };
    for job in scenario.grant_many("a", 3) {
        scenario.settle(&job, &AttemptResult::Done(done.clone()));
    }
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.stored_bytes, hunt.done_bytes, hunt.scanned_bytes), (u64::MAX, u64::MAX, u64::MAX));
    assert_eq!((hunt.findings, hunt.outcomes.matched), (3 * u64::from(u32::MAX), 3 * 4096));
    assert!(hunt.caught_up_at.is_some());
}

#[test]
fn maximum_timestamp_does_not_overflow() {
    let mut scenario = Scenario::new();
    scenario.wait_ms(u64::MAX);
    let corpus = scenario.put_corpus_listed_every("files", u64::MAX);
    let rules = scenario.push("rules", &["a"]);
    scenario.list(corpus, &[1]);
    for _ in 0..3 {
        let job = scenario.grant_to("a").expect("backoffs saturate at the maximum timestamp");
        if matches!(job.work, Work::List { .. }) {
            let result = ListingResult::Failed { reason: String::new() };
            scenario.submit(Command::SettleListing { lease: job.lease, result });
        } else {
            scenario.settle(&job, &failed());
        }
    }
    assert_eq!(scenario.state.now(), Timestamp(u64::MAX));
    assert!(scenario.hunt(corpus, rules, 1).pending_files <= 1);
}

#[test]
fn a_slow_clock_does_not_move_time_back() {
    let mut state = State::default();
    for (index, at, now) in [(1, 50, 50), (2, 10, 50), (3, 60, 60), (4, 0, 60)] {
        state.apply(Stamp { index, at: Timestamp(at), first_slot: 0 }, Command::AllocateNode);
        assert_eq!(state.now(), Timestamp(now));
    }
}

#[test]
fn node_ids_are_never_reused() {
    let mut scenario = Scenario::new();
    for _ in 0..3 {
        scenario.submit(Command::AllocateNode);
    }
    scenario.expect([2, 3, 4].map(|node| Event::NodeAllocated { node: NodeId(node) }));
}

#[test]
fn rejects_too_many_grants_in_one_command() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let session = scenario.session("a");
    let grant = Grant { session, work: scan(corpus, 0, &[target(rules, None, 1)]) };
    let grants = vec![grant.clone(); MAX_GRANTS_PER_COMMAND + 1];
    assert!(matches!(scenario.rejection(Command::GrantLeases { grants }), Rejection::Malformed { .. }));
    let grants = vec![grant; MAX_GRANTS_PER_COMMAND];
    assert_eq!(Command::GrantLeases { grants: grants.clone() }.slots(), 4096);
    assert_eq!(scenario.commit(Command::GrantLeases { grants }).len(), 4096);
    assert_eq!(scenario.state.leases().count(), 1);
}

#[test]
fn rejects_grants_that_overflow_the_id_slots() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    let session = scenario.session("a");
    let grants: Vec<_> =
        [0, 1].map(|segment| Grant { session, work: scan(corpus, segment, &[target(rules, None, 1)]) }).into();
    let mut apply = |first_slot, grants| {
        let stamp = Stamp { index: 1_000, at: scenario.now(), first_slot };
        scenario.state.apply(stamp, Command::GrantLeases { grants })
    };
    let refused = apply(u32::MAX, grants.clone());
    assert!(matches!(refused.as_slice(), [Event::Rejected { rejection: Rejection::Malformed { .. } }]), "{refused:?}");
    let events = apply(u32::MAX - 2, grants);
    assert!(!events.is_empty());
    assert!(events.iter().all(|event| matches!(event, Event::LeaseGranted { .. })), "{events:?}");
}

#[test]
fn plan_is_limited_to_one_command() {
    let (mut scenario, corpus, _) = Scenario::with_segments(0);
    scenario.list(corpus, &[1; 5_000]);
    let session = scenario.session("a");
    let free = [FreeSlots { session, slots: u32::MAX }; 2];
    let grants = Planner::default().plan(&scenario.state, &Default::default(), scenario.now(), &free);
    assert_eq!(grants.len(), MAX_GRANTS_PER_COMMAND);
}

#[test]
fn results_for_unknown_targets_only_end_the_lease() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let job = scenario.grant_to("a").unwrap();
    let mut results = Vec::new();
    for number in [0, 1, 2, u32::MAX] {
        for to in [0, 2, u32::MAX] {
            let to = types::RulesetVersion(to);
            results.push(RulesetResult { ruleset: RulesetId(number), to, outcome: clean() });
        }
    }
    scenario.submit(Command::SettleAttempt { lease: job.lease, results });
    scenario.expect([Event::LeaseEnded { lease: job.lease, session: job.session }]);
    assert_eq!(scenario.receipt(corpus, rules, 1).total(), 0);
}

#[test]
fn ignores_unknown_gone_files() {
    let (mut scenario, corpus, _) = Scenario::with_segments(1);
    let listing = scenario.start_listing(corpus);
    let gone = (0..50).map(|segment| (SegmentOrdinal(segment + 1), vec![FileOrdinal(0)])).collect();
    scenario.submit(Command::AppendSegments { lease: listing.lease, segments: Vec::new(), gone });
    assert_eq!(scenario.state.corpus(corpus).unwrap().gone().count(), 0);
}

#[test]
fn ruleset_may_select_corpora_that_do_not_exist_yet() {
    let mut scenario = Scenario::new();
    let name = types::Name::new("later").unwrap();
    scenario.submit(push("rules", &["a"], CorpusSelection::Named([name].into())));
    assert_eq!(scenario.state.hunts().count(), 0);
    scenario.put_corpus("sooner");
    assert_eq!(scenario.state.hunts().count(), 0);
    scenario.put_corpus("later");
    assert_eq!(scenario.state.hunts().count(), 1);
}
