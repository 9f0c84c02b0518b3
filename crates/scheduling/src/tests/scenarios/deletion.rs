//! Deleted corpora keep their results for a while, and return with them.

use types::{CorpusId, CorpusSpec, DestinationSpec, RulesetId, RulesetVersion, SegmentOrdinal, Tenant, Timestamp};

use crate::{
    AlertCommand, ApprovalCommand, Author, Clearance, Command, DeletionCommand, Event, FindingsObject, HuntState,
    Rejection, ReplacementCause, TenantObject, Work,
    tests::harness::{
        Scenario, corpus_key, destination_key, destination_spec, failed, found, put_destination, put_destination_since,
        target,
    },
};

const KEEP_MS: u64 = 600_000;
const RULES: RulesetId = RulesetId(1);
const URL: &str = "file:///files";

impl Scenario {
    /// Deletes the corpus `files`, and keeps its results.
    pub(super) fn delete_and_keep(&mut self) -> Vec<Event> {
        self.accept(deletion(DeletionCommand::Keep { keep_ms: KEEP_MS }))
    }

    /// Sets up a deleted corpus with a finding, and the destination `late`, which starts before that finding.
    pub(in crate::tests) fn with_deleted_corpus_and_late_destination() -> Self {
        let (mut scenario, ..) = Self::with_segments(1);
        scenario.scan_next(&found(1, 1, &[]));
        scenario.delete_and_keep();
        scenario.accept(put_destination_since("late", Timestamp(1)));
        scenario
    }

    /// Sets up a curator's deleted corpus. Its one segment was abandoned after an alert for a finding.
    pub(in crate::tests) fn with_deleted_curated_corpus() -> Self {
        let mut scenario = Self::new();
        scenario.accept(put_by(URL, curator()));
        scenario.list(CorpusId(1), &[10]);
        scenario.push("rules", &["a"]);
        scenario.accept(put_destination("hook", destination_spec(), true));
        scenario.scan_next(&found(1, 1, &[]));
        scenario.push("rules", &["a", "b"]);
        for _ in 0..3 {
            scenario.wait_ms(10_000);
            scenario.scan_next(&failed());
        }
        scenario.accept(deletion(DeletionCommand::Keep { keep_ms: 2 * KEEP_MS }));
        scenario
    }
}

fn deletion(command: DeletionCommand) -> Command {
    Command::Deletion { key: corpus_key("files"), command }
}

fn curator() -> Author {
    Author::Curator { name: "cora".to_owned() }
}

fn put_by(url: &str, by: Author) -> Command {
    let spec = CorpusSpec {
        url: url.to_owned(),
        max_file_bytes: 1 << 30,
        listing_interval_ms: 3_600_000,
        ..Default::default()
    };
    Command::Approvals(ApprovalCommand::PutCorpus { key: corpus_key("files"), spec, by })
}

fn revoke() -> Command {
    Command::Approvals(ApprovalCommand::Revoke { tenant: Tenant::default(), url: URL.to_owned() })
}

/// Returns a hunt that has a finding in each of 2 segments, and a destination that also receives triage.
fn hunted() -> (Scenario, CorpusId) {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    scenario.accept(Command::EnableLifecycle);
    scenario.accept(Command::EnableFormat15);
    scenario.accept(put_destination("hook", DestinationSpec { triage: true, ..destination_spec() }, true));
    for _ in 0..2 {
        scenario.scan_next(&found(1, 1, &[]));
    }
    (scenario, corpus)
}

fn findings(scenario: &Scenario, corpus: CorpusId) -> Vec<FindingsObject> {
    scenario.coverage(corpus, RULES).findings().map(|(_, object)| *object).collect()
}

/// Counts the findings objects whose tickets are being closed because their corpus is gone.
fn closing_objects(scenario: &Scenario) -> usize {
    let queued = scenario.state.effects(&Tenant::default()).into_iter().flat_map(|effects| effects.replacements());
    queued.filter(|(_, replacement)| replacement.cause == ReplacementCause::CorpusRemoved).count()
}

#[test]
fn deleted_corpus_gets_no_job_and_has_no_hunt() {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    let job = scenario.grant_to("worker").unwrap();

    let ended = Event::LeaseEnded { lease: job.lease, session: job.session };
    assert_eq!(scenario.delete_and_keep(), [ended, Event::CorpusDeleted { corpus }]);

    assert_eq!(scenario.state.corpus_id(&corpus_key("files")), None);
    assert_eq!(scenario.state.hunts().count(), 0);
    assert_eq!(scenario.plan("worker", 9), []);
    let late = Command::SettleAttempt { lease: job.lease, results: job.results(&found(1, 1, &[])) };
    assert_eq!(scenario.rejection(late), Rejection::LeaseNotLive);
}

#[test]
fn returning_corpus_is_listed_and_scans_and_alerts_only_for_new_files() {
    let (mut scenario, corpus) = hunted();
    let kept = findings(&scenario, corpus);
    let alerts = scenario.entries();
    scenario.delete_and_keep();

    let corpus = scenario.put_corpus("files");

    assert_eq!(scenario.state.deleted_corpora().count(), 0);
    assert_eq!(findings(&scenario, corpus), kept);
    assert_eq!((scenario.entries(), closing_objects(&scenario)), (alerts, 0));
    assert_ne!(scenario.hunt(corpus, RULES, 1).state, HuntState::CaughtUp, "files may have changed");
    let jobs = scenario.grant_many("lister", 9);
    let [listing] = jobs.as_slice() else { panic!("expected one job: {jobs:?}") };
    assert_eq!(listing.work, Work::List { corpus });
    scenario.append_segments(listing, &[5]);
    scenario.finish_listing(listing);
    let job = scenario.grant_to("scanner").unwrap();
    assert_eq!(job.segment(), SegmentOrdinal(2));
    scenario.finish(&job);
    assert_eq!(scenario.hunt(corpus, RULES, 1).state, HuntState::CaughtUp);
}

#[test]
fn results_return_only_for_the_same_tenant_name_and_url() {
    let (mut scenario, _) = hunted();
    scenario.delete_and_keep();
    for (key, url) in [("other/files", URL), ("renamed", URL), ("files", "file:///elsewhere")] {
        let spec = CorpusSpec { url: url.to_owned(), listing_interval_ms: 60_000, ..CorpusSpec::default() };
        scenario.accept(Command::PutCorpus { key: corpus_key(key), spec });
    }
    assert!(scenario.state.corpora().all(|(_, corpus)| corpus.files == 0));

    // Removing the successor does not touch the kept results.
    scenario.accept(Command::DeleteCorpus { key: corpus_key("files") });
    let corpus = scenario.put_corpus("files");
    assert_eq!(findings(&scenario, corpus).len(), 2);
}

#[test]
fn results_expire_at_the_stated_time_and_then_close_their_tickets() {
    let (mut scenario, _) = hunted();
    scenario.delete_and_keep();
    let deleted = scenario.state.deleted_corpus(&corpus_key("files"), URL).unwrap();
    assert_eq!(deleted.kept_until(), scenario.now().plus_ms(KEEP_MS));

    scenario.wait_ms(KEEP_MS - 1);
    scenario.accept(deletion(DeletionCommand::Expire));
    assert_eq!((scenario.state.deleted_corpora().count(), closing_objects(&scenario)), (1, 0));
    scenario.wait_ms(1);
    scenario.accept(deletion(DeletionCommand::Expire));
    assert_eq!((scenario.state.deleted_corpora().count(), closing_objects(&scenario)), (0, 2));

    let corpus = scenario.put_corpus("files");
    assert_eq!(findings(&scenario, corpus), []);
}

#[test]
fn discarding_spares_a_successor_and_the_tickets_that_it_may_share() {
    for (url, closing) in [("file:///elsewhere", 2), ("file:///files/inner", 0), ("file:///", 0)] {
        let (mut scenario, _) = hunted();
        scenario.delete_and_keep();
        scenario.accept(put_by(url, curator()));

        assert_eq!(scenario.accept(deletion(DeletionCommand::Discard)), []);

        assert_eq!((scenario.state.corpora().count(), scenario.state.deleted_corpora().count()), (1, 0));
        assert_eq!(closing_objects(&scenario), closing, "{url}");
    }
}

#[test]
fn retention_keeps_the_version_from_which_a_returning_corpus_continues() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.scan_next(&found(1, 1, &[]));
    scenario.delete_and_keep();
    scenario.push("rules", &["a", "b"]);
    scenario.wait_ms(1);
    assert_eq!(scenario.state.next_retention_command(scenario.now(), 0), None);
    let versions = vec![(RULES, RulesetVersion(1))];
    assert_eq!(scenario.accept(Command::DeleteExpired { hunts: Vec::new(), versions }), []);

    let corpus = scenario.put_corpus("files");
    scenario.list(corpus, &[]);
    assert_eq!(scenario.grant_to("scanner").unwrap().targets(), [target(RULES, Some(1), 2)]);
}

#[test]
fn move_copies_the_objects_of_a_deleted_corpus() {
    let (mut scenario, ..) = Scenario::with_segments(2);
    scenario.scan_next(&found(1, 1, &[]));
    let objects = |scenario: &Scenario| scenario.state.export(&Tenant::default()).objects();
    let before = objects(&scenario);
    assert!(before.iter().any(|object| matches!(object, TenantObject::Findings(_))));
    scenario.delete_and_keep();
    assert_eq!(objects(&scenario), before);
}

#[test]
fn history_of_alerts_returns_with_the_corpus() {
    let mut scenario = Scenario::with_deleted_curated_corpus();
    let histories = |scenario: &Scenario| scenario.state.alerts(&Tenant::default()).unwrap().histories().count();
    assert_eq!(histories(&scenario), 0);
    assert_eq!(scenario.state.deleted_corpora().next().unwrap().alerted_objects().count(), 1);
    scenario.accept(put_by(URL, curator()));
    assert_eq!(histories(&scenario), 1);
}

#[test]
fn approval_ends_with_the_corpus_and_returns_with_it() {
    let mut scenario = Scenario::with_deleted_curated_corpus();
    assert_eq!(scenario.state.approvals().count(), 0);
    scenario.accept(put_by(URL, Author::Curator { name: "carl".to_owned() }));
    let approvers: Vec<_> = scenario.state.approvals().map(|(_, approval)| approval.by.as_str()).collect();
    assert_eq!(approvers, ["cora"]);
}

#[test]
fn approval_that_was_revoked_before_or_after_the_deletion_stays_revoked() {
    let keep = deletion(DeletionCommand::Keep { keep_ms: KEEP_MS });
    for commands in [[revoke(), keep.clone()], [keep, revoke()]] {
        let mut scenario = Scenario::new();
        scenario.accept(put_by(URL, curator()));
        for command in commands {
            scenario.accept(command);
        }
        scenario.accept(put_by(URL, curator()));
        assert_eq!(scenario.state.approvals().count(), 0);
    }
}

#[test]
fn analysts_corpus_returns_suspended_if_its_location_was_revoked() {
    let mut scenario = Scenario::new();
    let approve = ApprovalCommand::Approve { tenant: Tenant::default(), url: URL.to_owned(), by: "cora".to_owned() };
    scenario.accept(Command::Approvals(approve));
    scenario.accept(put_by(URL, Author::Analyst));
    scenario.delete_and_keep();
    scenario.accept(revoke());
    assert!(matches!(scenario.rejection(put_by(URL, Author::Analyst)), Rejection::NotApproved { .. }));

    scenario.accept(put_by(URL, curator()));

    assert_eq!(scenario.state.clearance(CorpusId(2)), Some(&Clearance::Suspended));
    assert_eq!(scenario.plan("worker", 9), []);
}

#[test]
fn analyst_cannot_bring_back_a_curators_corpus() {
    let mut scenario = Scenario::with_deleted_curated_corpus();
    let approve = ApprovalCommand::Approve { tenant: Tenant::default(), url: URL.to_owned(), by: "cora".to_owned() };
    scenario.accept(Command::Approvals(approve));
    assert!(matches!(scenario.rejection(put_by(URL, Author::Analyst)), Rejection::Curated { .. }));
}

#[test]
fn rewind_restarts_the_time_for_which_results_are_kept() {
    let (mut scenario, _) = hunted();
    scenario.delete_and_keep();
    let to = Timestamp(3);
    let stamp = crate::Stamp { index: 1_000, at: to, first_slot: 0 };
    scenario.state.apply(stamp, Command::Rewind { from: scenario.now(), to });
    assert_eq!(scenario.state.deleted_corpora().next().unwrap().kept_until(), to.plus_ms(KEEP_MS));
}

#[test]
fn late_destination_gets_the_findings_of_a_deleted_corpus_once_when_it_returns() {
    let mut scenario = Scenario::with_deleted_corpus_and_late_destination();
    assert_eq!(scenario.entries(), []);

    let corpus = scenario.put_corpus("files");

    let entries = scenario.entries();
    let [entry] = entries.as_slice() else { panic!("expected one entry: {entries:?}") };
    assert_eq!(entry.findings.as_slice(), findings(&scenario, corpus));
    assert_eq!(entry.replay_for, Some(destination_key("late").name));
    assert_eq!(entry.plan.as_ref().unwrap().found_since, Some(Timestamp(1)));
    scenario.delete_and_keep();
    scenario.put_corpus("files");
    assert_eq!(scenario.entries(), entries);
}

#[test]
fn returning_corpus_sends_nothing_to_the_namesake_of_a_late_destination() {
    let mut scenario = Scenario::with_deleted_corpus_and_late_destination();
    scenario.accept(Command::Alerts(AlertCommand::Delete { key: destination_key("late") }));
    scenario.accept(put_destination("late", destination_spec(), true));
    scenario.put_corpus("files");
    assert_eq!(scenario.entries(), []);
}
