//! Quiet versions, and the files that arrive after the answer of a query or a report.

use types::{
    CorpusId, CorpusSelection, DestinationSpec, Digest, Exception, FileOrdinal, LeaseId, RulesetId, RulesetVersion,
    SegmentDescriptor, SegmentOrdinal, Tenant, Timestamp,
    lifecycle::{IDENTITY_NAMESPACE, QuietRules},
};

use super::disabled_rules::commit;
use crate::{
    AlertCommand, AttemptResult, Command, ExistingMatches, NewQuery, OutboxEntry, QUIET_FORMAT, QueryChange,
    QueryCommand, QuietForecast, QuietPush, Rejection, ReportChange, ReportCommand, RescanScope, RuleHash, ScanDone,
    VersionPush, Work,
    model::Model,
    tests::harness::{
        Scenario, clean, destination_key, destination_spec, found, push, put_destination, put_destination_since,
        ruleset_key, scan, target,
    },
};

const CORPUS: CorpusId = CorpusId(1);
const RULES: RulesetId = RulesetId(1);

/// Returns a listed corpus with 2 segments of 10 files, and a destination.
fn listed() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.put_corpus("files");
    scenario.list(CORPUS, &[10, 10]);
    scenario.accept(put_destination("hook", destination_spec(), true));
    scenario.accept(Command::EnableLifecycle);
    scenario.accept(Command::EnableFormat(QUIET_FORMAT));
    scenario.wait_ms(1);
    scenario
}

/// Like [`listed`], with a first version of `rules` that has found nothing.
fn hunted() -> Scenario {
    let mut scenario = listed();
    scenario.push("rules", &["first"]);
    (0..2).for_each(|segment| scan_with(&mut scenario, RULES, segment, &clean()));
    scenario.wait_ms(1);
    scenario
}

fn version(unit: &str) -> VersionPush {
    VersionPush::new(push("rules", &[unit], CorpusSelection::All))
}

/// Returns a quiet version that adds the rule `added`, and changes the rule `changed`.
fn quiet(unit: &str) -> VersionPush {
    let rules =
        QuietPush { added: [RuleHash::of("added")].into(), changed: [RuleHash::of("changed")].into(), horizon: None };
    VersionPush { quiet: Some(rules), ..version(unit) }
}

fn scan_with(scenario: &mut Scenario, ruleset: RulesetId, segment: u32, outcome: &AttemptResult) {
    let from = scenario.coverage(CORPUS, ruleset).done_version(SegmentOrdinal(segment)).map(|version| version.0);
    let to = scenario.state.ruleset(ruleset).unwrap().current().number.0;
    let job = scenario.grant("scanner", scan(CORPUS, segment, &[target(ruleset, from, to)]));
    commit(scenario, Command::SettleAttempt { lease: job.lease, results: job.results(outcome) });
}

/// Empties the outbox, which holds only a few entries in tests.
fn clear_outbox(scenario: &mut Scenario) {
    scenario.accept(Command::Alerts(AlertCommand::Delete { key: destination_key("hook") }));
    scenario.accept(put_destination("hook", destination_spec(), true));
}

fn entry_of(scenario: &Scenario, segment: u32) -> OutboxEntry {
    scenario.entries().into_iter().filter(|entry| entry.segment.0 == segment).max_by_key(|entry| entry.at).unwrap()
}

/// Returns those of `rules` whose new findings in a file alert. A report's rule for hashes is called `identities`.
fn alerting<'a>(scenario: &Scenario, (segment, file): (u32, u32), rules: &[&'a str]) -> Vec<&'a str> {
    let entry = entry_of(scenario, segment);
    let id = scenario.state.ruleset_id(&ruleset_key(entry.ruleset.as_str())).unwrap();
    let versions = &scenario.state.ruleset(id).unwrap().quiet_versions;
    let plan = entry.plan.as_deref().cloned().unwrap_or_default();
    let is_quiet = |rule: &str| {
        let mut scopes = plan.quiet.iter().filter(|scope| scope.covers_file(file));
        (plan.skips_identities && rule == IDENTITY_NAMESPACE)
            || scopes.any(|scope| {
                scope.rules == QuietRules::All
                    || (scope.rules == QuietRules::Identities && rule == IDENTITY_NAMESPACE)
                    || versions.covers(scope.rules, rule, entry.version)
            })
    };
    rules.iter().copied().filter(|rule| !is_quiet(rule)).collect()
}

/// Scans a segment with the current version, and returns the rules that alert in its first file.
fn scan_for_alerts(scenario: &mut Scenario, segment: u32) -> Vec<&'static str> {
    scan_with(scenario, RULES, segment, &found(1, 3, &[]));
    alerting(scenario, (segment, 0), &["added", "changed", "other"])
}

/// Returns whether the preview expects a quiet edit of `rule` to send no alert for a file.
fn can_be_quiet(scenario: &Scenario, (segment, file): (u32, u32), rule: &str) -> bool {
    forecast(scenario).can_be_quiet(Some(rule), SegmentOrdinal(segment), FileOrdinal(file))
}

fn forecast(scenario: &Scenario) -> QuietForecast<'_> {
    QuietForecast::new(&scenario.state, &ruleset_key("rules"), CORPUS, None).unwrap()
}

/// Returns a corpus whose first listing is still running, a destination, and the listing's lease.
fn being_listed() -> (Scenario, LeaseId) {
    let mut scenario = Scenario::new();
    scenario.accept(put_destination("hook", destination_spec(), true));
    scenario.accept(Command::EnableLifecycle);
    scenario.accept(Command::EnableFormat(QUIET_FORMAT));
    scenario.put_corpus("files");
    let lease = scenario.grant("lister", Work::List { corpus: CORPUS }).lease;
    (scenario, lease)
}

/// Appends the segment with this ordinal, 1 ms after the last command and 1 ms before the next.
fn append(scenario: &mut Scenario, lease: LeaseId, ordinal: u8) {
    scenario.wait_ms(1);
    let segments = vec![SegmentDescriptor { manifest: Digest::of(&[ordinal]), files: 10, bytes: 100 }];
    commit(scenario, Command::AppendSegments { lease, segments, gone: Vec::new() });
    scenario.wait_ms(1);
}

fn rescan(scenario: &mut Scenario, scope: RescanScope) {
    scenario.wait_ms(1);
    commit(scenario, Command::Rescan { hunts: vec![(CORPUS, RULES)], scope });
}

fn rescan_everything(scenario: &mut Scenario) {
    rescan(scenario, RescanScope::Everything { before: Timestamp(u64::MAX) });
}

fn query(change: QueryChange) -> Command {
    Command::Query(Box::new(QueryCommand { key: ruleset_key("rules"), change }))
}

fn start_query(scenario: &mut Scenario) {
    let digest = Digest::of(b"query");
    let new = NewQuery {
        digest,
        units: vec![digest],
        source_bytes: 1,
        engine: Default::default(),
        conventions: Default::default(),
        uses_known_bad: false,
        rules: 1,
        corpora: CorpusSelection::All,
        by: "ada".to_owned(),
    };
    commit(scenario, query(QueryChange::Start { query: new, replace: false }));
}

fn deploy_quietly(scenario: &mut Scenario) {
    let existing = ExistingMatches::Quiet { rules: ["added".to_owned()].into() };
    commit(scenario, query(QueryChange::Deploy { digest: Digest::of(b"query"), existing }));
}

/// Adds the report `report`, and records its answer as the leader does.
fn add_report(scenario: &mut Scenario, needs_scan: bool) -> RulesetId {
    scenario.add_report("report", needs_scan, "ada");
    let key = ruleset_key("report");
    let change = ReportChange::Answer(scenario.state.report_answer(&key).unwrap());
    commit(scenario, Command::Report(Box::new(ReportCommand { key: key.clone(), change })));
    scenario.state.ruleset_id(&key).unwrap()
}

/// Returns the result of a scan that also stores the hashes of its files.
fn hashed(scenario: &Scenario, matched: u32) -> AttemptResult {
    let identity_level = Some(scenario.state.corpus(CORPUS).unwrap().spec.identity_level());
    AttemptResult::Done(ScanDone { matched, findings: matched, identity_level, ..ScanDone::default() })
}

fn required_format(scenario: &Scenario) -> u32 {
    scenario.state.export(&Tenant::default()).0.format
}

impl Scenario {
    /// Sets up quiet versions and a report's answer. The variants differ in every field.
    pub(in crate::tests) fn with_quiet_versions(variant: u32) -> Self {
        let mut scenario = listed();
        scenario.wait_ms(variant.into());
        if variant > 1 {
            scenario.list(CORPUS, &[10]);
            scenario.push("rules", &["first"]);
            scenario.wait_ms(1);
        }
        let rule = RuleHash::of(&variant.to_string());
        let rules = QuietPush {
            added: [rule].into(),
            changed: [RuleHash::of(&"x".repeat(variant as usize))].into(),
            horizon: None,
        };
        commit(&mut scenario, VersionPush { quiet: Some(rules), ..version("quiet") }.into_command());
        let mut edit = version("edit");
        edit.edits.added.insert(rule);
        commit(&mut scenario, edit.into_command());
        add_report(&mut scenario, false);
        if variant > 1 {
            scenario.activate_report("report");
        }
        scan_with(&mut scenario, RULES, 0, &found(1, 1, &[]));
        rescan_everything(&mut scenario);
        scenario
    }

    /// Sets up a quiet version that is no longer in effect.
    pub(in crate::tests) fn with_forgotten_quiet_version() -> Self {
        let mut scenario = hunted();
        scenario.accept(quiet("second").into_command());
        scenario.accept(VersionPush { finished: vec![RulesetVersion(2)], ..version("third") }.into_command());
        scenario
    }

    /// Sets up a quietly deployed query whose later files share a segment with existing ones.
    pub(in crate::tests) fn with_later_files_of_deployed_query() -> Self {
        let mut scenario = Self::with_later_files_of_query(5);
        deploy_quietly(&mut scenario);
        scenario
    }

    /// Sets up a refreshed query whose later files share a segment with existing ones.
    pub(in crate::tests) fn with_later_files_of_query(later_files: u32) -> Self {
        let mut scenario = listed();
        start_query(&mut scenario);
        scenario.wait_ms(later_files.into());
        commit(&mut scenario, query(QueryChange::Refresh));
        scenario.list(CORPUS, &[later_files]);
        (0..3).for_each(|segment| scan_with(&mut scenario, RULES, segment, &found(1, 1, &[])));
        scenario.merge(CORPUS, &[1, 2]);
        scenario
    }
}

#[test]
fn quiet_version_covers_its_rules_in_existing_files_only() {
    let mut scenario = hunted();
    scenario.list(CORPUS, &[10]);
    scenario.wait_ms(1);
    commit(&mut scenario, quiet("second").into_command());
    // The clock stands still, so this file arrives in the same millisecond.
    scenario.list(CORPUS, &[10]);
    assert_eq!(scan_for_alerts(&mut scenario, 0), ["other"]);
    assert_eq!(scan_for_alerts(&mut scenario, 2), ["changed", "other"], "its old form has not seen the file either");
    assert_eq!(scan_for_alerts(&mut scenario, 3), ["added", "changed", "other"]);
    assert!(scenario.state.version_effects(RULES, RulesetVersion(2)).unwrap().record.unwrap().is_quiet);
}

#[test]
fn quiet_version_outlives_later_versions_until_it_has_reached_a_segment() {
    let mut scenario = hunted();
    commit(&mut scenario, quiet("second").into_command());
    scan_with(&mut scenario, RULES, 0, &clean());
    let mut renaming = version("third");
    renaming.edits.renamed.push((RuleHash::of("changed"), RuleHash::of("renamed")));
    commit(&mut scenario, renaming.into_command());
    scenario.push("rules", &["fourth"]);
    assert_eq!(scan_for_alerts(&mut scenario, 0), ["added", "changed", "other"]);
    assert_eq!(scan_for_alerts(&mut scenario, 1), ["other"]);
    assert_eq!(alerting(&scenario, (1, 0), &["renamed"]), [""; 0]);
}

#[test]
fn running_scan_of_an_earlier_version_alerts_and_its_segment_then_stays_quiet() {
    let mut scenario = hunted();
    scenario.list(CORPUS, &[10]);
    let job = scenario.grant("scanner", scan(CORPUS, 2, &[target(RULES, None, 1)]));
    scenario.wait_ms(1);
    commit(&mut scenario, quiet("second").into_command());
    commit(&mut scenario, Command::SettleAttempt { lease: job.lease, results: job.results(&found(1, 1, &[])) });
    assert_eq!(entry_of(&scenario, 2).plan, None);
    clear_outbox(&mut scenario);
    assert_eq!(scan_for_alerts(&mut scenario, 2), ["other"]);
}

#[test]
fn merged_segment_stays_quiet_except_for_its_later_files() {
    let mut scenario = hunted();
    commit(&mut scenario, quiet("second").into_command());
    scenario.list(CORPUS, &[5]);
    scan_with(&mut scenario, RULES, 0, &clean());
    scan_with(&mut scenario, RULES, 1, &found(0, 0, &[(0, Exception::TimedOut)]));
    scan_with(&mut scenario, RULES, 2, &found(0, 0, &[(0, Exception::TimedOut)]));
    scenario.merge(CORPUS, &[0, 1, 2]);
    rescan(&mut scenario, RescanScope::Incomplete);
    scan_with(&mut scenario, RULES, 3, &found(2, 2, &[]));
    assert_eq!(alerting(&scenario, (3, 10), &["added"]), [""; 0]);
    assert_eq!(alerting(&scenario, (3, 20), &["added"]), ["added"]);
}

#[test]
fn ordinary_edit_alerts_in_segments_that_a_quiet_version_has_not_reached() {
    let mut scenario = hunted();
    scenario.list(CORPUS, &[10]);
    scenario.wait_ms(1);
    commit(&mut scenario, quiet("second").into_command());
    let mut edit = version("third");
    edit.edits.edited = ["added", "changed"].map(RuleHash::of).into();
    commit(&mut scenario, edit.into_command());
    for segment in [0, 2] {
        assert_eq!(scan_for_alerts(&mut scenario, segment), ["added", "changed", "other"]);
    }
}

#[test]
fn rule_that_takes_the_name_of_a_quiet_one_alerts() {
    let mut scenario = hunted();
    commit(&mut scenario, quiet("second").into_command());
    let mut renaming = version("third");
    let rename = |(old, new)| (RuleHash::of(old), RuleHash::of(new));
    renaming.edits.renamed = [("added", "a"), ("changed", "c"), ("other", "changed")].map(rename).into();
    commit(&mut scenario, renaming.into_command());
    let mut addition = version("fourth");
    addition.edits.added.insert(RuleHash::of("added"));
    commit(&mut scenario, addition.into_command());
    scan_for_alerts(&mut scenario, 0);
    assert_eq!(alerting(&scenario, (0, 0), &["a", "c", "added", "changed"]), ["added", "changed"]);
}

#[test]
fn deployed_query_stays_quiet_in_unsearched_files_after_an_edit_but_not_for_another_rule() {
    let mut scenario = listed();
    start_query(&mut scenario);
    scan_with(&mut scenario, RULES, 0, &clean());
    deploy_quietly(&mut scenario);
    scenario.list(CORPUS, &[10]);
    let stays_quiet = |segment| forecast(&scenario).stays_quiet("added", SegmentOrdinal(segment), FileOrdinal(0));
    assert_eq!([0, 1, 2].map(stays_quiet), [false, true, false]);
    assert_eq!(forecast(&scenario).unsearched_files(), 10);

    let mut edit = version("second");
    edit.edits.edited.insert(RuleHash::of("added"));
    commit(&mut scenario, edit.into_command());
    assert_eq!([0, 1].map(|segment| scan_for_alerts(&mut scenario, segment).contains(&"added")), [true, false]);

    let mut replaced = listed();
    start_query(&mut replaced);
    deploy_quietly(&mut replaced);
    let mut addition = version("third");
    addition.edits.added.insert(RuleHash::of("added"));
    commit(&mut replaced, addition.into_command());
    assert_eq!(scan_for_alerts(&mut replaced, 1), ["added", "changed", "other"]);
}

#[test]
fn changed_rule_alerts_in_files_that_its_old_form_never_scanned() {
    let mut scenario = listed();
    scenario.push("rules", &["first"]);
    scan_with(&mut scenario, RULES, 0, &found(0, 0, &[(1, Exception::Unreadable), (2, Exception::TimedOut)]));
    scenario.wait_ms(1);
    let files = [(0, 0), (0, 1), (0, 3), (1, 0)];
    assert_eq!(files.map(|file| can_be_quiet(&scenario, file, "changed")), [true, false, true, false]);

    commit(&mut scenario, quiet("second").into_command());
    scan_with(&mut scenario, RULES, 0, &found(2, 2, &[(2, Exception::TimedOut)]));
    scan_with(&mut scenario, RULES, 1, &found(1, 1, &[]));
    let alerts = files.map(|file| alerting(&scenario, file, &["added", "changed"]));
    assert_eq!(alerts, [vec![], vec!["changed"], vec![], vec!["changed"]]);

    clear_outbox(&mut scenario);
    rescan(&mut scenario, RescanScope::Incomplete);
    scan_with(&mut scenario, RULES, 0, &found(3, 3, &[]));
    assert_eq!(alerting(&scenario, (0, 2), &["added", "changed"]), ["changed"]);
}

#[test]
fn quiet_edit_of_a_quietly_added_rule_stays_quiet_in_unscanned_files() {
    let mut scenario = listed();
    commit(&mut scenario, quiet("first").into_command());
    assert!(can_be_quiet(&scenario, (0, 0), "added"));
    let mut edit = version("second");
    edit.edits.edited.insert(RuleHash::of("added"));
    edit.quiet = Some(QuietPush { changed: edit.edits.edited.clone(), ..QuietPush::default() });
    commit(&mut scenario, edit.into_command());
    assert_eq!(scan_for_alerts(&mut scenario, 0), ["changed", "other"]);
}

#[test]
fn full_rescan_keeps_only_the_segments_that_were_not_reached_quiet() {
    let mut scenario = hunted();
    commit(&mut scenario, quiet("second").into_command());
    scan_with(&mut scenario, RULES, 0, &clean());
    scenario.list(CORPUS, &[10]);
    rescan_everything(&mut scenario);
    rescan_everything(&mut scenario);
    assert_eq!(scenario.state.finished_quiet_versions(RULES), []);
    let alerts = [0, 1, 2].map(|segment| scan_for_alerts(&mut scenario, segment).len());
    assert_eq!(alerts, [3, 1, 3]);
}

#[test]
fn deployed_query_covers_only_the_part_of_a_first_listing_that_it_has_searched() {
    let (mut scenario, lease) = being_listed();
    start_query(&mut scenario);
    append(&mut scenario, lease, 0);
    append(&mut scenario, lease, 1);
    scan_with(&mut scenario, RULES, 0, &found(1, 1, &[]));
    deploy_quietly(&mut scenario);
    assert_eq!(scenario.entries(), []);
    append(&mut scenario, lease, 2);
    for segment in [1, 2] {
        assert_eq!(scan_for_alerts(&mut scenario, segment), ["added", "changed", "other"]);
    }
}

#[test]
fn deploying_a_query_during_a_first_listing_is_no_inconsistency() {
    let (mut scenario, lease) = being_listed();
    start_query(&mut scenario);
    append(&mut scenario, lease, 0);
    scenario.wait_ms(1);
    deploy_quietly(&mut scenario);
    crate::tests::slices::assert_slices_agree(&scenario.log);
}

#[test]
fn activated_report_covers_only_the_part_of_a_first_listing_that_it_has_searched() {
    let (mut scenario, lease) = being_listed();
    let report = add_report(&mut scenario, true);
    append(&mut scenario, lease, 0);
    append(&mut scenario, lease, 1);
    let result = hashed(&scenario, 1);
    scan_with(&mut scenario, report, 0, &result);
    scenario.activate_report("report");
    assert_eq!(scenario.entries(), []);
    append(&mut scenario, lease, 2);
    (0..3).for_each(|segment| scan_with(&mut scenario, report, segment, &found(1, 2, &[])));
    let alerts = [0, 1, 2].map(|segment| alerting(&scenario, (segment, 0), &[IDENTITY_NAMESPACE]).len());
    assert_eq!(alerts, [0, 1, 1]);
}

#[test]
fn quiet_version_covers_no_later_corpus() {
    let mut scenario = listed();
    commit(&mut scenario, quiet("first").into_command());
    (0..2).for_each(|segment| scan_with(&mut scenario, RULES, segment, &clean()));
    scenario.wait_ms(1);
    let later = scenario.put_corpus("later");
    scenario.list(later, &[10]);
    scenario.search_next(&found(1, 1, &[]));
    assert_eq!(entry_of(&scenario, 0).plan, None);
}

#[test]
fn quiet_version_is_dropped_once_no_segment_and_no_alert_needs_it() {
    let mut scenario = hunted();
    commit(&mut scenario, quiet("second").into_command());
    scenario.list(CORPUS, &[10]);
    scan_for_alerts(&mut scenario, 0);
    clear_outbox(&mut scenario);
    assert_eq!(scenario.state.finished_quiet_versions(RULES), [], "a segment is left");
    scan_for_alerts(&mut scenario, 1);
    assert_eq!(scenario.state.finished_quiet_versions(RULES), [], "an alert is queued");
    clear_outbox(&mut scenario);
    let finished = scenario.state.finished_quiet_versions(RULES);
    assert_eq!(finished, [RulesetVersion(2)]);
    commit(&mut scenario, VersionPush { finished, ..version("third") }.into_command());
    let ruleset = scenario.state.ruleset(RULES).unwrap();
    assert!(ruleset.quiet_versions.is_empty() && ruleset.may_have_quiet_findings());
}

#[test]
fn options_change_nothing_without_a_new_version() {
    let mut scenario = hunted();
    commit(&mut scenario, quiet("first").into_command());
    assert!(scenario.state.ruleset(RULES).unwrap().quiet_versions.is_empty());
    let no_push = VersionPush { push: Command::AllocateNode, ..quiet("second") };
    assert!(matches!(scenario.rejection(no_push.into_command()), Rejection::Malformed { .. }));
}

#[test]
fn tenant_needs_format_16_only_with_quiet_state() {
    let mut scenario = hunted();
    assert_eq!(required_format(&scenario), 15);
    commit(&mut scenario, quiet("second").into_command());
    assert_eq!(required_format(&scenario), 16);

    let mut scenario = hunted();
    add_report(&mut scenario, false);
    assert_eq!(required_format(&scenario), 16);
    assert_eq!(required_format(&Scenario::with_later_files_of_query(1)), 16);
}

/// A search keeps running for a moment after its answer, until the leader ends it.
#[test]
fn deployed_query_alerts_for_the_later_files_that_its_search_has_scanned() {
    let scenario = Scenario::with_later_files_of_deployed_query();
    assert_eq!(scenario.entries().len(), 1);
    assert_eq!(alerting(&scenario, (3, 9), &["added"]), [""; 0]);
    assert_eq!(alerting(&scenario, (3, 10), &["added"]), ["added"]);
}

#[test]
fn refreshed_query_has_shown_the_files_that_arrived_before() {
    let mut scenario = listed();
    start_query(&mut scenario);
    scenario.list(CORPUS, &[10]);
    scenario.wait_ms(1);
    commit(&mut scenario, query(QueryChange::Refresh));
    scan_with(&mut scenario, RULES, 2, &found(1, 1, &[]));
    deploy_quietly(&mut scenario);
    assert_eq!(scenario.entries(), []);
    scan_with(&mut scenario, RULES, 0, &found(1, 1, &[(1, Exception::TooLarge)]));
    assert_eq!(alerting(&scenario, (0, 0), &["added", "other"]), ["other"]);
}

/// Another ruleset hashes the files before the activation, so a look-up could have shown all of them by then.
#[test]
fn activated_report_alerts_for_hashes_that_its_answer_could_not_show() {
    let mut scenario = listed();
    scenario.push("rules", &["first"]);
    let result = hashed(&scenario, 0);
    scan_with(&mut scenario, RULES, 0, &result);
    let report = add_report(&mut scenario, false);
    scenario.list(CORPUS, &[10]);
    (1..3).for_each(|segment| scan_with(&mut scenario, RULES, segment, &result));

    scenario.activate_report("report");
    (0..3).for_each(|segment| scan_with(&mut scenario, report, segment, &found(1, 1, &[])));
    let alerts = [0, 1, 2].map(|segment| alerting(&scenario, (segment, 0), &[IDENTITY_NAMESPACE]).len());
    assert_eq!(alerts, [0, 1, 1], "segment 1 had no hashes at the time of the answer, and segment 2 came later");
}

/// The leader ends a search up to 1 s after its answer. A file that arrives in between gets a result without the rules
/// for hashes, like the files that the answer covered.
#[test]
fn activated_report_alerts_once_for_the_later_files_that_its_search_has_scanned() {
    let mut scenario = listed();
    let report = add_report(&mut scenario, true);
    scenario.list(CORPUS, &[10]);
    let result = hashed(&scenario, 1);
    (0..3).for_each(|segment| scan_with(&mut scenario, report, segment, &result));
    scenario.activate_report("report");
    let change = ReportChange::Deactivate;
    commit(&mut scenario, Command::Report(Box::new(ReportCommand { key: ruleset_key("report"), change })));
    scenario.activate_report("report");
    assert_eq!(Vec::from_iter(scenario.entries().iter().map(|entry| entry.segment.0)), [2]);

    scan_with(&mut scenario, report, 0, &found(1, 2, &[]));
    assert_eq!(alerting(&scenario, (0, 0), &[IDENTITY_NAMESPACE]), [""; 0], "the search has hashed the file");
    scenario.wait_ms(1);
    scan_with(&mut scenario, report, 2, &found(1, 2, &[]));
    let entry = entry_of(&scenario, 2);
    assert_eq!((entry.version, entry.plan), (RulesetVersion(2), None), "the answer has not shown this file's hash");
}

#[test]
fn activated_report_alerts_for_hashes_in_a_corpus_that_was_deleted_during_its_answer() {
    let mut scenario = listed();
    scenario.push("rules", &["first"]);
    let result = hashed(&scenario, 0);
    scan_with(&mut scenario, RULES, 0, &result);
    scenario.delete_and_keep();
    scenario.wait_ms(1);
    let report = add_report(&mut scenario, false);
    scenario.activate_report("report");

    let corpus = scenario.put_corpus("files");
    let version = scenario.state.ruleset(report).unwrap().current().number.0;
    let job = scenario.grant("scanner", scan(corpus, 0, &[target(report, None, version)]));
    scenario.accept(Command::SettleAttempt { lease: job.lease, results: job.results(&found(1, 1, &[])) });
    assert_eq!(alerting(&scenario, (0, 0), &[IDENTITY_NAMESPACE]), [IDENTITY_NAMESPACE]);
}

/// Deletes the destination and adds it again with `command`, whose effect the model must share.
fn replace_destination(scenario: &mut Scenario, command: Command) {
    scenario.accept(Command::Alerts(AlertCommand::Delete { key: destination_key("hook") }));
    let mut model = Model::from_state(&scenario.state);
    scenario.accept(command.clone());
    model.apply(scenario.log.last().unwrap().0, command);
    assert_eq!(model.differences(&scenario.state), Vec::<String>::new());
}

/// Replaces the destination with one that starts at `since`. Returns the rules that alert in each segment's first file.
fn catch_up(scenario: &mut Scenario, since: Timestamp) -> Vec<(u32, Vec<&'static str>)> {
    replace_destination(scenario, put_destination_since("hook", since));
    let mut alerts = Vec::new();
    for entry in scenario.entries() {
        assert_eq!(entry.plan.unwrap().found_since, Some(since));
        alerts.push((entry.segment.0, alerting(scenario, (entry.segment.0, 0), &["added", "changed", "other"])));
    }
    alerts
}

#[test]
fn late_destination_gets_no_findings_of_a_quiet_version() {
    let mut scenario = hunted();
    let since = scenario.now();
    scenario.wait_ms(1);
    scenario.accept(quiet("second").into_command());
    scan_with(&mut scenario, RULES, 0, &found(1, 3, &[]));
    scenario.accept(version("third").into_command());
    scan_with(&mut scenario, RULES, 1, &found(1, 3, &[]));

    assert_eq!(catch_up(&mut scenario, since), [(0, vec!["other"]), (1, vec!["other"])]);
}

#[test]
fn late_destination_gets_the_findings_of_a_version_before_a_quiet_one() {
    for mut scenario in [listed(), hunted()] {
        let since = scenario.now();
        scenario.push("rules", &["loud"]);
        (0..2).for_each(|segment| scan_with(&mut scenario, RULES, segment, &found(1, 2, &[])));
        scenario.wait_ms(1);
        scenario.accept(quiet("second").into_command());
        scan_with(&mut scenario, RULES, 0, &found(1, 3, &[]));

        let expected = [(0, vec!["changed", "other"]), (1, vec!["added", "changed", "other"])];
        assert_eq!(catch_up(&mut scenario, since), expected, "the quiet version has reached only segment 0");
    }
}

#[test]
fn late_destination_gets_no_findings_of_a_quiet_version_whose_rules_are_forgotten() {
    let mut scenario = hunted();
    let since = scenario.now();
    scenario.accept(quiet("second").into_command());
    (0..2).for_each(|segment| scan_with(&mut scenario, RULES, segment, &found(1, 3, &[])));
    scenario.accept(VersionPush { finished: vec![RulesetVersion(2)], ..quiet("third") }.into_command());
    scan_with(&mut scenario, RULES, 0, &found(1, 4, &[]));

    assert_eq!(catch_up(&mut scenario, since), []);
}

#[test]
fn late_destination_gets_the_unscanned_files_that_arrived_after_its_start() {
    let mut scenario = listed();
    scenario.push("rules", &["first"]);
    let timed_out = found(0, 0, &[(3, Exception::TimedOut)]);
    scan_with(&mut scenario, RULES, 0, &timed_out);
    scenario.wait_ms(1);
    let since = scenario.now();
    scenario.list(CORPUS, &[10]);
    scan_with(&mut scenario, RULES, 2, &timed_out);

    let spec = Box::new(DestinationSpec { unscanned: true, ..destination_spec() });
    let key = destination_key("hook");
    let put = AlertCommand::Put { key, spec, by: "ada".to_owned(), approve: true, since: Some(since) };
    replace_destination(&mut scenario, Command::Alerts(put));
    let unscanned: Vec<_> = scenario.entries().into_iter().map(|entry| (entry.segment.0, entry.unscanned)).collect();
    assert_eq!(unscanned, [(2, vec![(FileOrdinal(3), Exception::TimedOut)])]);
}

#[test]
fn late_destination_gets_live_alerts_for_new_files_and_new_corpora() {
    let mut scenario = hunted();
    let since = scenario.now();
    scenario.push("rules", &["second"]);
    scan_with(&mut scenario, RULES, 0, &found(1, 1, &[]));
    scenario.list(CORPUS, &[10]);
    scan_with(&mut scenario, RULES, 2, &found(1, 1, &[]));

    let created_at = scenario.state.corpus(CORPUS).unwrap().created_at;
    for (since, expected) in [(since, [(0, false), (2, true)]), (created_at, [(0, true), (2, true)])] {
        replace_destination(&mut scenario, put_destination_since("hook", since));
        let live: Vec<_> = scenario.entries().iter().map(|entry| (entry.segment.0, entry.live)).collect();
        assert_eq!(live, expected);
    }
}
