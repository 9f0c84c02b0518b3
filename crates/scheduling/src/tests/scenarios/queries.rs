//! Queries: they search once and silently, expire, and become ordinary rulesets when they are deployed.

use types::{CorpusId, CorpusSelection, Digest, Exception, ReadBudget, RulesetId, RulesetVersion, Tenant, Timestamp};

use super::disabled_rules::commit;
use crate::{
    AlertCommand, BudgetChange, BudgetCommand, Command, Event, ExistingMatches, FindingsJournal, MAX_QUERIES, NewQuery,
    QUERY_LIFETIME_MS, QueryChange, QueryCommand, ReadPlan, ReadStage, Rejection, ReportSearches, RescanScope,
    RulesetState, WithheldRule, Work,
    tests::harness::{
        Scenario, clean, corpus_key, destination_key, destination_spec, disable_only, found, push, put_destination,
        ruleset_key,
    },
};

const QUERY: RulesetId = RulesetId(1);

fn change(name: &str, change: QueryChange) -> Command {
    Command::Query(Box::new(QueryCommand { key: ruleset_key(name), change }))
}

/// Starts a query whose one unit is `rule`. The length of `rule` is its number of rules.
fn start(name: &str, rule: &str, replace: bool) -> Command {
    let (digest, corpora, by) = (Digest::of(rule.as_bytes()), CorpusSelection::All, format!("author-{rule}"));
    let rules = rule.len().try_into().unwrap();
    let (engine, conventions) = Default::default();
    let query = NewQuery {
        digest,
        units: vec![digest],
        source_bytes: 1,
        engine,
        conventions,
        uses_known_bad: false,
        rules,
        corpora,
        by,
    };
    change(name, QueryChange::Start { query, replace })
}

fn deploy(rule: &str, alerts: bool) -> Command {
    let quiet = ExistingMatches::Quiet { rules: [rule.to_owned()].into() };
    let existing = if alerts { ExistingMatches::Alert } else { quiet };
    change("rules", QueryChange::Deploy { digest: Digest::of(rule.as_bytes()), existing })
}

fn rescan(corpus: CorpusId, scope: RescanScope) -> Command {
    Command::Rescan { hunts: vec![(corpus, QUERY)], scope }
}

fn rescan_everything(corpus: CorpusId) -> Command {
    rescan(corpus, RescanScope::Everything { before: Timestamp(u64::MAX) })
}

impl Scenario {
    /// Sets up a destination, and the query `rules`, which has yet to search 2 segments of 10 files.
    fn with_query(rule: &str) -> (Self, CorpusId) {
        let mut scenario = Self::new();
        let corpus = scenario.put_corpus("files");
        scenario.list(corpus, &[10, 10]);
        scenario.accept(put_destination("hook", destination_spec(), true));
        commit(&mut scenario, start("rules", rule, false));
        scenario.wait_ms(1);
        (scenario, corpus)
    }

    /// Sets up a deleted corpus with an ended hunt, and with a finding of a query that was deployed after the deletion.
    pub(in crate::tests) fn with_deleted_corpus_and_deployed_query() -> Self {
        let (mut scenario, corpus) = Self::with_query("a");
        scenario.scan_next(&found(1, 1, &[]));
        let retired = scenario.push("retired", &["b"]);
        scenario.set_state("retired", RulesetState::Retired);
        scenario.accept(Command::RecordEnded { hunts: vec![(corpus, retired)] });
        scenario.delete_and_keep();
        scenario.accept(deploy("a", true));
        scenario
    }

    /// Sets up a quietly deployed query and another query. The two variants differ in every field.
    pub(in crate::tests) fn with_queries(variant: usize) -> Self {
        let rule = "a".repeat(variant);
        let (mut scenario, corpus) = Self::with_query(&rule);
        scenario.accept(Command::EnableLifecycle);
        if variant > 1 {
            commit(&mut scenario, disable_only(&["weak"]));
            scenario.wait_ms(5);
        }
        commit(&mut scenario, deploy(&rule, false));
        scenario.search_next(&found(1, 1, &[]));
        commit(&mut scenario, start("other", &rule, false));
        if variant > 1 {
            commit(&mut scenario, change("other", QueryChange::Cancel));
            commit(&mut scenario, rescan_everything(corpus));
        }
        scenario
    }

    /// Returns the segment of each outbox entry, and whether it skips the query's rules.
    fn quiet_entries(&self) -> Vec<(u32, bool)> {
        let entries = self.entries().into_iter();
        entries.map(|entry| (entry.segment.0, entry.plan.is_some_and(|plan| plan.skips_query_rules))).collect()
    }
}

#[test]
fn query_stays_out_of_alerts_lists_reports_and_gates() {
    let ((mut scenario, corpus), tenant) = (Scenario::with_query("a"), Tenant::default());
    let mut journal = FindingsJournal::new(&scenario.state, tenant.clone());
    scenario.list(corpus, &[10]);
    (0..3).for_each(|_| scenario.search_next(&found(1, 1, &[(2, Exception::Unreadable)])));
    scenario.respecify(corpus, |spec| spec.gating_rulesets = [ruleset_key("rules").name].into());
    commit(&mut scenario, Command::Alerts(AlertCommand::Replay { key: destination_key("hook") }));
    assert_eq!(scenario.entries(), []);
    assert_eq!((journal.update(&scenario.state), scenario.state.listed_hunts(|_| true).count()), (0, 0));
    assert_eq!(scenario.state.reports(&tenant).count(), 0);
    assert_eq!(scenario.state.gate(corpus).unwrap().hunts[0].obstacle, Some("does not exist"));

    commit(&mut scenario, deploy("a", false));
    assert_eq!((journal.update(&scenario.state), scenario.state.listed_hunts(|_| true).count()), (3, 1));
    assert_eq!(scenario.state.gate(corpus).unwrap().hunts[0].obstacle, None);
}

#[test]
fn deployment_with_alerts_queues_each_result_once_and_scans_only_the_rest() {
    let (mut scenario, corpus) = Scenario::with_query("a");
    scenario.search_next(&found(1, 1, &[]));
    let running = scenario.grant_to("scanner").unwrap();
    commit(&mut scenario, deploy("a", true));
    assert_eq!(scenario.quiet_entries(), [(0, false)]);
    commit(&mut scenario, Command::SettleAttempt { lease: running.lease, results: running.results(&found(1, 1, &[])) });
    assert_eq!((scenario.quiet_entries(), scenario.grant_to("scanner")), (vec![(0, false), (1, false)], None));

    scenario.list(corpus, &[10]);
    assert_eq!((scenario.finish_searches(&mut ReportSearches::default()), scenario.finish_all()), (0, 1));
    assert_eq!(scenario.push("rules", &["b"]), QUERY);
}

#[test]
fn quiet_deployment_covers_the_rest_of_the_search_but_no_new_file_or_corpus() {
    let (mut scenario, corpus) = Scenario::with_query("a");
    scenario.search_next(&found(1, 1, &[]));
    commit(&mut scenario, change("rules", QueryChange::Cancel));
    scenario.list(corpus, &[10]);
    commit(&mut scenario, deploy("a", false));
    assert_eq!(scenario.entries(), []);

    scenario.push("rules", &["a", "b"]);
    (0..3).for_each(|_| scenario.search_next(&found(1, 2, &[])));
    let mut entries = scenario.quiet_entries();
    entries.sort_unstable();
    assert_eq!(entries, [(0, false), (1, true), (2, false)]);
    let rescanned = scenario.entries().into_iter().find(|entry| entry.segment.0 == 0).unwrap();
    assert_eq!(rescanned.previous.len(), 1, "the query's findings are not new");

    let later = scenario.put_corpus("later");
    scenario.list(later, &[10]);
    scenario.search_next(&found(1, 1, &[]));
    let entry = scenario.entries().into_iter().find(|entry| entry.corpus.as_str() == "later").unwrap();
    assert_eq!(entry.plan, None);
}

#[test]
fn full_rescan_keeps_the_unsearched_files_of_a_quiet_deployment_quiet() {
    let (mut scenario, corpus) = Scenario::with_query("a");
    scenario.search_next(&found(1, 1, &[]));
    commit(&mut scenario, deploy("a", false));
    scenario.list(corpus, &[10]);
    for _ in 0..2 {
        scenario.wait_ms(1);
        commit(&mut scenario, rescan_everything(corpus));
    }
    (0..3).for_each(|_| scenario.search_next(&found(1, 2, &[])));
    let mut entries = scenario.quiet_entries();
    entries.sort_unstable();
    assert_eq!(entries, [(0, false), (1, true), (2, false)]);
    let rescanned = scenario.entries().into_iter().find(|entry| entry.segment.0 == 0).unwrap();
    assert_eq!(rescanned.previous.len(), 1, "the query's findings are not new");
}

#[test]
fn retry_after_a_quiet_deployment_alerts_only_for_new_files_or_edited_rules() {
    for is_edited in [false, true] {
        let unreadable = found(1, 1, &[(2, Exception::Unreadable)]);
        let (mut scenario, corpus) = Scenario::with_query("a");
        (0..2).for_each(|_| scenario.search_next(&unreadable));
        commit(&mut scenario, deploy("a", false));
        scenario.list(corpus, &[10]);
        scenario.search_next(&unreadable);
        if is_edited {
            scenario.push("rules", &["edited"]);
        } else {
            commit(&mut scenario, rescan(corpus, RescanScope::Incomplete));
        }
        (0..3).for_each(|_| scenario.search_next(&found(2, 2, &[])));
        let mut entries = scenario.quiet_entries();
        entries.sort_unstable();
        assert_eq!(entries, [(0, !is_edited), (1, !is_edited), (2, false), (2, false)]);
    }
}

#[test]
fn quiet_deployment_covers_rules_that_are_approved_later() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    scenario.list(corpus, &[10]);
    scenario.respecify(corpus, |spec| spec.read_budget = Some(ReadBudget::Bytes(1)));
    scenario.accept(put_destination("hook", destination_spec(), true));
    commit(&mut scenario, start("rules", "a", false));
    let budget =
        |change| Command::Budget(BudgetCommand { key: ruleset_key("rules"), version: RulesetVersion(1), change });
    let (namespace, rule) = ("text".to_owned(), "a".to_owned());
    let held = WithheldRule { namespace, rule, unit: Digest::of(b"a"), bytes: 20, namesakes: Some(Vec::new()) };
    let plan = Box::new(ReadPlan { stage: ReadStage::Running, held: vec![held], ..ReadPlan::default() });
    commit(&mut scenario, budget(BudgetChange::Decide { corpus: corpus_key("files").name, plan }));
    scenario.search_next(&clean());
    scenario.wait_ms(1);
    commit(&mut scenario, deploy("a", false));
    commit(&mut scenario, budget(BudgetChange::Approve { corpus: None, by: "cy".to_owned() }));
    scenario.search_next(&found(1, 1, &[]));
    assert_eq!(scenario.quiet_entries(), [(0, true)]);
}

#[test]
fn query_expires_a_week_after_its_last_search_ended() {
    let ((mut scenario, corpus), searches) = (Scenario::with_query("a"), &mut ReportSearches::default());
    assert_eq!(scenario.state.expired_queries(Timestamp(u64::MAX)), []);
    assert_eq!((scenario.finish_all(), scenario.finish_searches(searches)), (2, 1));
    scenario.wait_ms(QUERY_LIFETIME_MS - 1);
    assert_eq!(commit(&mut scenario, change("rules", QueryChange::Expire)), []);

    scenario.list(corpus, &[10]);
    commit(&mut scenario, start("rules", "a", false));
    assert_eq!((scenario.finish_all(), scenario.finish_searches(searches)), (1, 1));
    let expires_at = scenario.now().plus_ms(QUERY_LIFETIME_MS);
    assert_eq!(scenario.state.ruleset(QUERY).unwrap().expires_at(), Some(expires_at));
    assert_eq!(scenario.state.expired_queries(expires_at), [ruleset_key("rules")]);
    scenario.wait_ms(QUERY_LIFETIME_MS);
    let events = commit(&mut scenario, change("rules", QueryChange::Expire));
    assert_eq!((events, scenario.state.rulesets().count()), (vec![Event::HuntDeleted { corpus, ruleset: QUERY }], 0));
}

#[test]
fn cancelling_ends_running_scans_and_a_refresh_continues() {
    let (mut scenario, _) = Scenario::with_query("a");
    scenario.search_next(&clean());
    let job = scenario.grant_to("scanner").unwrap();
    let events = commit(&mut scenario, change("rules", QueryChange::Cancel));
    let ended = Event::LeaseEnded { lease: job.lease, session: job.session };
    assert_eq!(events, [ended, Event::RulesetStateSet { ruleset: QUERY }]);
    assert_eq!(scenario.grant_to("scanner"), None);
    commit(&mut scenario, change("rules", QueryChange::Refresh));
    assert_eq!(scenario.finish_all(), 1);
}

#[test]
fn name_is_reserved_until_the_query_is_replaced_or_deleted() {
    let ((mut scenario, _), name) = (Scenario::with_query("a"), || ruleset_key("rules").name);
    let retire = Command::SetRulesetState { key: ruleset_key("rules"), state: RulesetState::Retired };
    for command in [push("rules", &["a"], CorpusSelection::All), retire] {
        assert_eq!(scenario.rejection(command), Rejection::IsQuery { name: name() });
    }
    assert_eq!(scenario.rejection(start("rules", "b", false)), Rejection::QueryExists { name: name() });

    let created_at = scenario.state.query(&ruleset_key("rules")).unwrap().2.created_at;
    commit(&mut scenario, start("rules", "b", true));
    assert_eq!(commit(&mut scenario, change("rules", QueryChange::Finish { created_at })), []);
    assert_eq!(scenario.rejection(deploy("a", true)), Rejection::QueryReplaced);
    commit(&mut scenario, deploy("b", true));
    assert_eq!(scenario.rejection(start("rules", "b", true)), Rejection::NameTaken { name: name() });
    assert_eq!(scenario.rejection(change("rules", QueryChange::Delete)), Rejection::UnknownQuery);

    for number in 0..MAX_QUERIES {
        commit(&mut scenario, start(&number.to_string(), "a", false));
    }
    assert_eq!(scenario.rejection(start("more", "a", false)), Rejection::TooManyQueries);
    scenario.add_report("report", true, "ada");
    commit(&mut scenario, change("0", QueryChange::Delete));
    commit(&mut scenario, start("more", "a", false));
}

#[test]
fn query_goes_after_new_files_and_apart_from_sweeps_for_ten_minutes() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    scenario.list(corpus, &[10, 10, 10]);
    let sweep = scenario.push("sweep", &["s"]);
    commit(&mut scenario, start("rules", "a", false));
    let query = scenario.state.ruleset_id(&ruleset_key("rules")).unwrap();
    scenario.list(corpus, &[10]);
    let next = |scenario: &mut Scenario| {
        let job = scenario.grant_to("scanner").unwrap();
        let Work::Scan { segment, targets, .. } = &scenario.state.lease(job.lease).unwrap().work else { panic!() };
        (segment.0, targets.iter().map(|target| target.ruleset).collect::<Vec<_>>())
    };
    assert_eq!([next(&mut scenario), next(&mut scenario)], [(3, vec![sweep, query]), (0, vec![query])]);
    scenario.wait_ms(600_000);
    assert_eq!(next(&mut scenario), (1, vec![sweep, query]));
}

#[test]
fn matches_in_a_deleted_corpus_alert_when_it_returns() {
    let mut scenario = Scenario::with_deleted_corpus_and_deployed_query();
    assert_eq!(scenario.entries(), []);
    scenario.put_corpus("files");
    assert_eq!(scenario.entries().len(), 1);
}

#[test]
fn deleting_a_query_deletes_its_results_in_a_deleted_corpus() {
    let (mut scenario, _) = Scenario::with_query("a");
    scenario.scan_next(&found(1, 1, &[]));
    scenario.delete_and_keep();
    scenario.accept(change("rules", QueryChange::Delete));
    assert_eq!(scenario.state.deleted_corpora().next().unwrap().hunts().count(), 0);
}
