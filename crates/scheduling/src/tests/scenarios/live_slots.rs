//! New files overtake a retrohunt and the first scan of a corpus, in the queue and through live slots.

use types::{ArchiveLimits, CorpusId, CorpusSelection, EventSource, SegmentDescriptor, Tenant};

use super::disabled_rules::commit;
use crate::{
    Capabilities, Command, Lane, ListingResult, Priority, Share, Work,
    tests::harness::{Job, Scenario, destination_spec, found, push, put_destination},
};

impl Scenario {
    /// Sets up a ruleset, and then a corpus with events whose first listing has found 2 segments.
    pub(in crate::tests) fn with_late_corpus() -> (Self, CorpusId) {
        let mut scenario = Self::new();
        scenario.accept(Command::EnableFormat13);
        scenario.push("rules", &["a"]);
        let corpus = scenario.put_corpus("files");
        scenario.respecify(corpus, |spec| spec.events = Some(EventSource::Webhook));
        let listing = scenario.start_listing(corpus);
        scenario.append_checked(&listing, 2);
        scenario.finish_listing(&listing);
        (scenario, corpus)
    }

    /// Appends `count` small segments, and checks that the reference model agrees.
    fn append_checked(&mut self, job: &Job, count: usize) {
        let segments = (0..count).map(|_| self.segment(10)).collect();
        commit(self, Command::AppendSegments { lease: job.lease, segments, gone: Vec::new() });
    }
}

fn segments(jobs: &[Job]) -> Vec<u32> {
    jobs.iter().map(|job| job.segment().0).collect()
}

#[test]
fn new_files_precede_a_sweep_of_any_priority() {
    for wanted in [Priority::Urgent, Priority::Background] {
        let (mut scenario, corpus, _) = Scenario::with_segments(2);
        let mut command = push("rules", &["a"], CorpusSelection::All);
        let Command::PutRuleset { priority, .. } = &mut command else { panic!("expected PutRuleset") };
        *priority = wanted;
        scenario.accept(command);
        scenario.list(corpus, &[4_000, 1]);
        assert_eq!(segments(&scenario.grant_many("a", 9)), [2, 3, 0, 1], "{wanted:?}");
    }
}

#[test]
fn live_slots_take_small_fresh_segments_beside_a_bulk_job() {
    let (mut scenario, corpus, _) = Scenario::with_segments(3);
    assert_eq!(segments(&scenario.grant_many("busy", 1)), [0]);
    assert_eq!(scenario.grant_live("busy", 3), []);
    scenario.list(corpus, &[4_000, 1, 2]);
    assert_eq!(scenario.grant_live("idle", 3), []);
    assert_eq!(segments(&scenario.grant_live("busy", 3)), [4, 5]);
    assert_eq!(segments(&scenario.grant_many("idle", 9)), [3, 1, 2]);
}

#[test]
fn one_live_scan_may_exceed_a_quota_that_a_sweep_fills() {
    let (mut scenario, corpus, _) = Scenario::with_segments(3);
    scenario.accept(Command::SetShare { tenant: Tenant::default(), share: Share { weight: 100, max_jobs: Some(1) } });
    assert_eq!(segments(&scenario.grant_many("a", 9)), [0]);
    scenario.list(corpus, &[1, 1]);
    let live = scenario.grant_live("a", 3);
    assert_eq!((segments(&live), scenario.grant_live("a", 3)), (vec![3], Vec::new()));
    scenario.finish(&live[0]);
    assert_eq!(segments(&scenario.grant_live("a", 3)), [4]);
}

#[test]
fn first_listing_delays_neither_the_scans_nor_the_alerts_of_new_files() {
    let (mut scenario, corpus) = Scenario::with_late_corpus();
    scenario.accept(put_destination("hook", destination_spec(), true));
    let mut jobs = scenario.grant_many("busy", 1);
    scenario.list(corpus, &[10, 4_000]);
    jobs.extend(scenario.grant_live("busy", 3));
    jobs.extend(scenario.grant_many("idle", 9));
    assert_eq!(segments(&jobs), [0, 2, 3, 1]);

    for job in &jobs {
        commit(&mut scenario, Command::SettleAttempt { lease: job.lease, results: job.results(&found(1, 1, &[])) });
    }
    let queued = |lane| -> Vec<_> {
        let entries = scenario.state.outbox(&Tenant::default(), lane).unwrap().entries();
        entries.map(|entry| (entry.segment.0, entry.live)).collect()
    };
    assert_eq!(Lane::ALL.map(queued), [[(0, true), (1, true)], [(2, true), (3, true)]]);
}

#[test]
fn event_during_the_first_listing_precedes_the_files_of_all_corpora() {
    let (mut scenario, _) = Scenario::with_late_corpus();
    let corpus = scenario.put_corpus("large");
    let listing = scenario.start_listing(corpus);
    scenario.append_checked(&listing, 2);
    scenario.end_listing(&listing, ListingResult::Split { boundaries: Vec::new() });
    let look_up = scenario.grant("lister", Work::LookUp { corpus });
    scenario.append_checked(&look_up, 1);
    let job = scenario.grant_to("a").unwrap();
    assert_eq!((job.corpus(), job.segment().0), (corpus, 2));
}

#[test]
fn merged_files_of_a_first_listing_stay_behind_new_files() {
    let (mut scenario, corpus) = Scenario::with_late_corpus();
    scenario.merge(corpus, &[0, 1]);
    scenario.list(corpus, &[10]);
    assert_eq!(segments(&scenario.grant_many("a", 9)), [3, 2]);
}

#[test]
fn listing_after_a_restore_finds_new_files() {
    let (mut scenario, corpus) = Scenario::with_late_corpus();
    scenario.state.invalidate_listings();
    scenario.list(corpus, &[10]);
    assert_eq!(segments(&scenario.grant_many("a", 9)), [2, 0, 1]);
}

#[test]
fn listing_after_restoring_an_older_format_finds_new_files() {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    scenario.respecify(corpus, |spec| (spec.events, spec.adaptive_listing) = (Some(EventSource::Webhook), true));
    let listing = scenario.start_listing(corpus);
    scenario.wait_ms(10);
    scenario.finish_listing(&listing);
    scenario.state.invalidate_listings();
    scenario.accept(Command::EnableFormat13);
    let listing = scenario.start_listing(corpus);
    scenario.append_checked(&listing, 1);
    scenario.finish_listing(&listing);
    assert_eq!(segments(&scenario.grant_many("a", 9)), [2, 0, 1]);
}

#[test]
fn new_container_is_a_bulk_job_that_other_new_files_overtake() {
    let (mut scenario, corpus) = Scenario::with_late_corpus();
    scenario.accept(Command::EnableFormat14);
    let limits = ArchiveLimits { max_container_bytes: 32 << 30, ..ArchiveLimits::DEFAULT };
    scenario.commit(scenario.respecified(corpus, |spec| spec.archives = Some(limits)));
    let session = scenario.session("busy");
    scenario.planner.set_capabilities(session, Capabilities { containers: true, ..Capabilities::default() });
    let listing = scenario.start_listing(corpus);
    let new = [20 << 30, 20 << 30, 1 << 30].map(|bytes| SegmentDescriptor { bytes, ..scenario.segment(1) });
    scenario.accept(Command::AppendSegments { lease: listing.lease, segments: new.into(), gone: Vec::new() });
    scenario.finish_listing(&listing);
    assert_eq!(segments(&scenario.grant_many("busy", 1)), [2]);
    assert_eq!(segments(&scenario.grant_live("busy", 3)), [4]);
}
