//! Reports: they search once, stay out of lists and alerts until they are activated, and count what they miss.

use types::{
    ArchiveLimits, ArchiveProblem, CorpusId, CorpusSelection, Digest, Exception, FileOrdinal, ReadBudget, RulesetId,
    RulesetVersion, SegmentArchives, Tenant, Timestamp, Unpacker,
};

use super::disabled_rules::commit;
use crate::{
    AttemptResult, BudgetChange, BudgetCommand, Command, Event, FindingsJournal, MAX_REPORTS, ReadPlan, ReadStage,
    Rejection, ReportChange, ReportCommand, ReportRecord, ReportRules, ReportSearches, RescanScope, RulesetState,
    ScanDone, SearchGaps, TenantObject, WithheldRule,
    tests::harness::{
        Scenario, clean, corpus_key, destination_spec, disable_only, found, listed_archive, push, put_destination,
        ruleset_key,
    },
};

const REPORT: RulesetId = RulesetId(1);

fn rules(unit: &str, by: &str) -> ReportRules {
    let digest = Digest::of(unit.as_bytes());
    ReportRules { digest, units: vec![digest], source_bytes: 1, by: by.to_owned() }
}

fn change(name: &str, change: ReportChange) -> Command {
    Command::Report(Box::new(ReportCommand { key: ruleset_key(name), change }))
}

fn put(name: &str, needs_scan: bool, by: &str) -> Command {
    let (title, indicators, corpora) = (name.to_owned(), 1 + u32::from(needs_scan), CorpusSelection::All);
    change(name, ReportChange::Put { title, indicators, needs_scan, corpora, rules: rules("text", by) })
}

impl Scenario {
    pub(in crate::tests) fn add_report(&mut self, name: &str, needs_scan: bool, by: &str) {
        commit(self, put(name, needs_scan, by));
    }

    pub(in crate::tests) fn activate_report(&mut self, name: &str) {
        commit(self, change(name, ReportChange::Activate { rules: rules("text and hashes", "ada") }));
    }

    /// Saves the first record of a report, with all of its current findings.
    pub(in crate::tests) fn record_report(&mut self, name: &str) -> ReportRecord {
        let (id, _, report) = self.state.report(&ruleset_key(name)).unwrap();
        let (created_at, findings) = (report.created_at, self.state.report_findings(id));
        let record = ReportRecord { digest: Digest::of(name.as_bytes()), findings, as_of: self.now() };
        commit(self, change(name, ReportChange::Record { created_at, previous: None, record }));
        record
    }

    /// Sets up a report with a finding and a record, and a later one with only a record.
    pub(in crate::tests) fn with_recorded_reports() -> Self {
        let (mut scenario, corpus) = Self::with_report();
        scenario.scan_first((corpus, REPORT), 0, &found(1, 1, &[]));
        scenario.record_report("report");
        scenario.wait_ms(1);
        scenario.add_report("later", false, "ada");
        scenario.record_report("later");
        scenario
    }

    /// Sets up a destination, and a report that has yet to search 2 segments of 10 files.
    fn with_report() -> (Self, CorpusId) {
        let mut scenario = Self::new();
        let corpus = scenario.put_corpus("files");
        scenario.list(corpus, &[10, 10]);
        scenario.accept(put_destination("hook", destination_spec(), true));
        scenario.add_report("report", true, "ada");
        (scenario, corpus)
    }

    /// Activates a report that has searched one of two segments, and then finds matches in both.
    pub(in crate::tests) fn with_partly_searched_report() -> Self {
        let (mut scenario, corpus) = Self::with_report();
        scenario.accept(Command::EnableLifecycle);
        let identity_level = Some(scenario.state.corpus(corpus).unwrap().spec.identity_level());
        let result = |matched| {
            AttemptResult::Done(ScanDone { matched, findings: matched, identity_level, ..ScanDone::default() })
        };
        scenario.scan_first((corpus, REPORT), 0, &result(0));
        scenario.activate_report("report");
        (0..2).for_each(|_| scenario.search_next(&result(1)));
        scenario
    }

    /// Like [`Scenario::scan_next`], but checks that the reference model agrees.
    pub(super) fn search_next(&mut self, outcome: &AttemptResult) {
        let job = self.grant_to("scanner").expect("a segment is pending");
        commit(self, Command::SettleAttempt { lease: job.lease, results: job.results(outcome) });
    }

    fn change_report_budget(&mut self, change: BudgetChange) {
        let report = self.state.ruleset(REPORT).unwrap();
        let command = BudgetCommand { key: report.key.clone(), version: report.current().number, change };
        commit(self, Command::Budget(command));
    }

    /// Lets the report's current version run on the existing files, except for one rule.
    fn hold_report_rule(&mut self) {
        let (namespace, rule) = ("text".to_owned(), "weak".to_owned());
        let held = WithheldRule { namespace, rule, unit: Digest::of(b"weak"), bytes: 20, namesakes: Some(Vec::new()) };
        let plan = Box::new(ReadPlan { stage: ReadStage::Running, held: vec![held], ..ReadPlan::default() });
        self.change_report_budget(BudgetChange::Decide { corpus: corpus_key("files").name, plan });
    }

    fn approve_report(&mut self) {
        self.change_report_budget(BudgetChange::Approve { corpus: None, by: "cy".to_owned() });
    }

    /// Finishes the searches that are due, and returns their number.
    pub(super) fn finish_searches(&mut self, searches: &mut ReportSearches) -> usize {
        let due = searches.due(&self.state);
        for command in &due {
            commit(self, command.clone());
        }
        due.len()
    }
}

#[test]
fn finished_search_ignores_later_files_until_it_is_refreshed() {
    let ((mut scenario, corpus), searches) = (Scenario::with_report(), &mut ReportSearches::default());
    scenario.search_next(&clean());
    assert_eq!((scenario.finish_searches(searches), scenario.state.is_searching(REPORT)), (0, true));
    scenario.search_next(&found(0, 0, &[(1, Exception::Unreadable), (2, Exception::TooLarge)]));
    scenario.list(corpus, &[7]);
    assert_eq!(scenario.finish_searches(searches), 1, "a search does not wait for files that arrive meanwhile");
    assert_eq!((scenario.grant_to("scanner"), scenario.state.is_searching(REPORT)), (None, false));
    let gaps = SearchGaps { pending: 7, unreadable: 1, too_large: 1, ..SearchGaps::default() };
    assert_eq!(scenario.state.search_gaps(corpus, REPORT), gaps);

    scenario.add_report("report", true, "bob");
    assert_eq!((scenario.finish_searches(searches), scenario.finish_all()), (0, 2));
    assert_eq!(scenario.finish_searches(searches), 1);
    assert_eq!(scenario.state.search_gaps(corpus, REPORT), SearchGaps::default());
}

#[test]
fn archive_whose_scan_was_cut_short_is_not_a_permanent_gap() {
    let (mut scenario, corpus) = Scenario::with_report();
    scenario.open_archives(corpus);
    let problems = [ArchiveProblem::Encrypted, ArchiveProblem::TimeLimit, ArchiveProblem::FindingsLimit];
    let files = || (0..).map(FileOrdinal).zip(problems);
    let unpacker = Unpacker { formats_version: 1, passwords_id: 1 };
    let listed = files().map(|(file, it)| (file, listed_archive(&[it], ArchiveLimits::DEFAULT, unpacker))).collect();
    let archives = Some(SegmentArchives { listed, ..SegmentArchives::default() });
    let excepted = files().map(|(file, it)| (file, it.exception())).collect();
    scenario.scan_next(&AttemptResult::Done(ScanDone { excepted, archives, ..ScanDone::default() }));
    let gaps = SearchGaps { pending: 10, unreadable: 2, incomplete_archives: 1, ..SearchGaps::default() };
    assert_eq!(scenario.state.search_gaps(corpus, REPORT), gaps);
}

#[test]
fn search_waits_for_a_first_listing() {
    let (mut scenario, searches) = (Scenario::new(), &mut ReportSearches::default());
    let corpus = scenario.put_corpus("files");
    scenario.add_report("report", true, "ada");
    assert_eq!(scenario.finish_searches(searches), 0);
    scenario.list(corpus, &[10]);
    assert_eq!((scenario.finish_searches(searches), scenario.finish_all()), (0, 1));
    assert_eq!(scenario.finish_searches(searches), 1);
}

#[test]
fn report_of_hashes_scans_nothing_until_it_is_activated() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    scenario.list(corpus, &[10]);
    scenario.add_report("report", false, "ada");
    assert_eq!(commit(&mut scenario, change("report", ReportChange::Refresh)), []);
    assert_eq!(scenario.grant_to("scanner"), None);
    scenario.activate_report("report");
    assert_eq!(scenario.finish_all(), 1);
}

#[test]
fn only_an_active_report_alerts_and_only_for_files_that_it_has_not_shown() {
    let (mut scenario, corpus) = Scenario::with_report();
    let mut journal = FindingsJournal::new(&scenario.state, Tenant::default());
    let alerted = |scenario: &Scenario| scenario.entries().iter().map(|it| it.segment.0).collect::<Vec<_>>();
    scenario.list(corpus, &[10]);
    (0..3).for_each(|_| scenario.search_next(&found(1, 1, &[])));
    assert_eq!((journal.update(&scenario.state), scenario.state.listed_hunts(|_| true).count()), (0, 0));

    scenario.activate_report("report");
    assert_eq!(commit(&mut scenario, change("report", ReportChange::Finish)), []);
    assert_eq!(journal.update(&scenario.state), 3);
    assert_eq!(scenario.state.search_gaps(corpus, REPORT), SearchGaps::default(), "the text was searched");
    (0..3).for_each(|_| scenario.search_next(&found(1, 2, &[])));
    assert_eq!(scenario.entries(), []);

    scenario.list(corpus, &[10]);
    scenario.search_next(&found(1, 1, &[(5, Exception::Unreadable)]));
    scenario.accept(Command::Rescan { hunts: vec![(corpus, REPORT)], scope: RescanScope::Incomplete });
    scenario.search_next(&found(2, 2, &[]));
    assert_eq!(alerted(&scenario), [3, 3]);

    commit(&mut scenario, change("report", ReportChange::Deactivate));
    scenario.list(corpus, &[10]);
    assert_eq!(scenario.grant_to("scanner"), None);
    commit(&mut scenario, change("report", ReportChange::Refresh));
    scenario.search_next(&found(1, 1, &[]));
    assert_eq!(alerted(&scenario), [3, 3]);
    assert!(!scenario.state.ruleset(REPORT).unwrap().is_hidden(), "alerts link to its findings");
}

#[test]
fn full_rescan_does_not_silence_a_new_file_of_an_active_report() {
    let (mut scenario, corpus) = Scenario::with_report();
    scenario.activate_report("report");
    (0..2).for_each(|_| scenario.search_next(&clean()));
    scenario.list(corpus, &[10]);
    scenario.wait_ms(1);
    let scope = RescanScope::Everything { before: Timestamp(u64::MAX) };
    scenario.accept(Command::Rescan { hunts: vec![(corpus, REPORT)], scope });
    (0..3).for_each(|_| scenario.search_next(&found(1, 1, &[])));
    assert!(scenario.entries().iter().any(|entry| entry.segment.0 == 2));
}

#[test]
fn activation_skips_only_the_hashes_that_look_ups_covered() {
    let entries = Scenario::with_partly_searched_report().entries();
    let mut skips: Vec<_> =
        entries.iter().map(|it| (it.segment.0, it.plan.as_ref().is_some_and(|plan| plan.skips_identities))).collect();
    skips.sort_unstable();
    assert_eq!(skips, [(0, true), (1, false)]);
}

#[test]
fn approval_restarts_a_search_that_the_budget_has_held() {
    let (mut scenario, searches) = (Scenario::new(), &mut ReportSearches::default());
    let corpus = scenario.put_corpus("files");
    scenario.list(corpus, &[10, 10]);
    scenario.respecify(corpus, |spec| spec.read_budget = Some(ReadBudget::Bytes(1)));
    scenario.add_report("report", true, "ada");
    assert_eq!(scenario.finish_searches(searches), 0, "the estimate is missing");
    let budget =
        |change| Command::Budget(BudgetCommand { key: ruleset_key("report"), version: RulesetVersion(1), change });
    let plan = Box::new(ReadPlan { stage: ReadStage::Held, ..ReadPlan::default() });
    commit(&mut scenario, budget(BudgetChange::Decide { corpus: corpus_key("files").name, plan }));
    assert_eq!(scenario.finish_searches(searches), 1);
    assert_eq!(scenario.state.search_gaps(corpus, REPORT), SearchGaps { held: 20, ..SearchGaps::default() });

    commit(&mut scenario, budget(BudgetChange::Approve { corpus: None, by: "cy".to_owned() }));
    assert_eq!((scenario.finish_searches(searches), scenario.finish_all()), (0, 2));
    assert_eq!(scenario.state.search_gaps(corpus, REPORT), SearchGaps::default());
}

#[test]
fn releasing_held_rules_does_not_alert_for_files_that_the_report_has_shown() {
    let (mut scenario, corpus) = Scenario::with_report();
    (0..2).for_each(|_| scenario.search_next(&found(1, 1, &[])));
    scenario.respecify(corpus, |spec| spec.read_budget = Some(ReadBudget::Bytes(1)));
    scenario.activate_report("report");
    scenario.hold_report_rule();
    (0..2).for_each(|_| scenario.search_next(&found(1, 1, &[])));
    assert_eq!(scenario.coverage(corpus, REPORT).segments_lacking_rules().len(), 2);

    scenario.approve_report();
    (0..2).for_each(|_| scenario.search_next(&found(1, 2, &[])));
    assert_eq!(scenario.entries(), []);

    scenario.list(corpus, &[10]);
    scenario.search_next(&found(1, 1, &[]));
    assert_eq!(scenario.entries().iter().map(|entry| entry.segment.0).collect::<Vec<_>>(), [2]);
}

#[test]
fn releasing_a_reenabled_rule_alerts_for_a_file_that_arrived_while_it_was_disabled() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    scenario.accept(Command::EnableFormat13);
    scenario.accept(put_destination("hook", destination_spec(), true));
    scenario.add_report("rules", true, "ada");
    scenario.activate_report("rules");
    commit(&mut scenario, disable_only(&["weak"]));
    scenario.list(corpus, &[10]);
    scenario.search_next(&clean());

    scenario.respecify(corpus, |spec| spec.read_budget = Some(ReadBudget::Bytes(1)));
    commit(&mut scenario, disable_only(&[]));
    scenario.hold_report_rule();
    scenario.search_next(&clean());
    assert_eq!(scenario.coverage(corpus, REPORT).segments_lacking_rules().len(), 1);
    scenario.approve_report();
    scenario.search_next(&found(1, 1, &[]));
    assert_eq!(scenario.entries().len(), 1);
}

#[test]
fn deleting_a_report_ends_its_scans_and_frees_its_name_but_not_its_id() {
    let (mut scenario, corpus) = Scenario::with_report();
    scenario.search_next(&found(1, 1, &[]));
    let job = scenario.grant_to("scanner").unwrap();
    let ended = Event::LeaseEnded { lease: job.lease, session: job.session };
    let events = commit(&mut scenario, change("report", ReportChange::Delete));
    assert_eq!(events, [ended, Event::HuntDeleted { corpus, ruleset: REPORT }]);
    assert_eq!((scenario.state.rulesets().count(), scenario.grant_to("scanner")), (0, None));
    assert_eq!(scenario.rejection(change("report", ReportChange::Delete)), Rejection::UnknownReport);
    assert_eq!(scenario.push("report", &["a"]), RulesetId(2));
}

#[test]
fn reports_and_rulesets_cannot_replace_each_other() {
    let (mut scenario, _) = Scenario::with_report();
    let retire = Command::SetRulesetState { key: ruleset_key("report"), state: RulesetState::Retired };
    for command in [push("report", &["a"], CorpusSelection::All), retire] {
        assert_eq!(scenario.rejection(command), Rejection::IsReport { name: ruleset_key("report").name });
    }
    scenario.push("rules", &["a"]);
    assert!(matches!(scenario.rejection(put("rules", true, "ada")), Rejection::Malformed { .. }));
    assert_eq!(scenario.rejection(change("rules", ReportChange::Delete)), Rejection::UnknownReport);
    (1..MAX_REPORTS).for_each(|number| scenario.add_report(&number.to_string(), false, "ada"));
    assert_eq!(scenario.rejection(put("more", false, "ada")), Rejection::TooManyReports);
}

#[test]
fn record_replaces_only_its_predecessor_and_moves_with_the_tenant() {
    let (mut scenario, _) = Scenario::with_report();
    let (first, tenant) = (scenario.record_report("report"), Tenant::default());
    let report = |scenario: &Scenario| scenario.state.ruleset(REPORT).unwrap().report.clone().unwrap();
    let (earlier, created_at) = (scenario.state.export(&tenant), report(&scenario).created_at);
    assert_eq!((scenario.state.format(), earlier.0.format), (14, 14));
    let record = ReportRecord { digest: Digest::of(b"second"), ..first };
    for (created_at, previous, expected) in [
        (created_at, None, first),
        (created_at.plus_ms(1), Some(first.digest), first),
        (created_at, Some(first.digest), record),
    ] {
        commit(&mut scenario, change("report", ReportChange::Record { created_at, previous, record }));
        assert_eq!(report(&scenario).record, Some(expected));
    }
    let objects = scenario.state.export(&tenant).objects_since(&earlier);
    assert_eq!(objects, [TenantObject::ReportRecord(tenant, record.digest)]);
}

#[test]
fn file_expires_only_after_its_findings_are_recorded() {
    let (mut scenario, corpus) = Scenario::with_report();
    scenario.scan_first((corpus, REPORT), 0, &found(1, 1, &[]));
    scenario.wait_ms(10);
    scenario.remove_files(corpus, 0, 0..10);
    let next = |scenario: &Scenario| scenario.state.next_expiry_command(scenario.now(), 5);
    scenario.accept(next(&scenario).unwrap());
    scenario.wait_ms(10);
    assert!(next(&scenario).is_some(), "format 13 has no records to wait for");
    scenario.accept(Command::EnableFormat14);
    assert!(next(&scenario).is_none());

    scenario.record_report("report");
    scenario.accept(next(&scenario).unwrap());
    assert_eq!(scenario.live(corpus), [(1, 10)]);
}
