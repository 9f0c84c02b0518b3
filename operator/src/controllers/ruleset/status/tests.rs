use super::*;

struct Scenario {
    spec: YaraRulesetSpec,
    report: CompileReport,
    warnings: Vec<String>,
    rejection: Option<Rejection>,
    intent: Intent,
    ruleset: Option<v1::Ruleset>,
    hunts: Option<Vec<HuntStatus>>,
    /// Corpora in the cluster, or `None` if they have not been fetched.
    corpora: Option<BTreeSet<String>>,
    declared: BTreeSet<String>,
    unreachable: Option<Unreachable>,
    before: YaraRulesetStatus,
}

fn hunt(corpus: &str, version: u32, files: u64, pending: u64) -> HuntStatus {
    let state = if pending == 0 { v1::HuntState::CaughtUp } else { v1::HuntState::Running };
    let named = v1::VersionRef { number: version, digest: vec![1; 32] };
    let outcomes =
        v1::OutcomeCounts { matched: 1, clean: files - pending - 2, too_large: 1, ..v1::OutcomeCounts::default() };
    let hunt = v1::Hunt {
        corpus: Some(v1::Key { tenant: "team".into(), name: corpus.into() }),
        version: Some(v1::RulesetVersion { version: Some(named), ..v1::RulesetVersion::default() }),
        state: state.into(),
        stored_files: files,
        pending_files: pending,
        outcomes: Some(outcomes),
        findings: 3,
        listed_once: true,
        ..v1::Hunt::default()
    };
    let remaining = (pending > 0).then(|| std::time::Duration::from_secs(pending));
    HuntStatus { hunt, eta: remaining }
}

fn ruleset(version: u32) -> v1::Ruleset {
    let named = v1::VersionRef { number: version, digest: vec![1; 32] };
    let version =
        v1::RulesetVersion { version: Some(named), units_new: 2, units_carried: 5, ..v1::RulesetVersion::default() };
    v1::Ruleset { state: v1::RulesetState::Active.into(), versions: vec![version], ..v1::Ruleset::default() }
}

impl Scenario {
    fn hunting(hunts: Vec<HuntStatus>) -> Self {
        let corpora = Some(hunts.iter().map(|it| it.hunt.corpus.as_ref().unwrap().name.clone()).collect());
        Self {
            spec: serde_json::from_value(serde_json::json!({"sources": []})).unwrap(),
            report: CompileReport::default(),
            warnings: Vec::new(),
            rejection: None,
            intent: Intent::Hunt,
            ruleset: Some(ruleset(2)),
            hunts: Some(hunts),
            corpora,
            declared: BTreeSet::new(),
            unreachable: None,
            before: YaraRulesetStatus::default(),
        }
    }

    fn evaluate(&self) -> (YaraRulesetStatus, Vec<ConditionUpdate>) {
        self.with_inputs(status)
    }

    fn with_inputs<T>(&self, compute: impl FnOnce(&StatusInputs<'_>) -> T) -> T {
        let locations = BTreeMap::from([("web".to_owned(), "ConfigMap rules, key web.yar".to_owned())]);
        let rules = match &self.rejection {
            Some(rejection) => Rules::Rejected(rejection),
            None => Rules::Checked { report: &self.report, locations: &locations, warnings: &self.warnings },
        };
        compute(&StatusInputs {
            spec: &self.spec,
            generation: Some(4),
            target: Some(&Target::Orchestrator("main".to_owned())),
            rules,
            intent: self.intent,
            ruleset: self.ruleset.as_ref(),
            hunts: self.hunts.as_deref(),
            corpora: self.corpora.as_ref(),
            declared_corpora: &self.declared,
            unreachable: self.unreachable.as_ref(),
            before: &self.before,
        })
    }

    fn set_corpora(&mut self, corpora: &[&str]) {
        self.corpora = Some(corpora.iter().map(|name| (*name).to_owned()).collect());
    }

    /// Formats the conditions with their statuses and reasons.
    fn conditions(&self) -> String {
        let formatted = |it: ConditionUpdate| {
            let is_true = it.status.map_or("?", |is_true| if is_true { "+" } else { "-" });
            format!("{}{is_true}{}", it.condition, it.reason)
        };
        self.evaluate().1.into_iter().map(formatted).collect::<Vec<_>>().join(" ")
    }

    fn message(&self, condition: crd::ConditionType) -> String {
        self.evaluate().1.into_iter().find(|it| it.condition == condition).unwrap().message
    }
}

fn compile_error() -> Problem {
    let source = rules::LoadedSource::from_source(&types::RulesetSource {
        namespace: "web".into(),
        text: "rule a {\n  x\n}".into(),
    });
    Problem::at(&source, rules::Severity::Error, "undefined identifier \"x\"", 11..12)
        .with_hint(Some("import it".into()))
}

#[test]
fn counts_are_summed_and_the_slowest_corpus_sets_the_eta() {
    let (status, _) = Scenario::hunting(vec![hunt("a", 2, 100, 10), hunt("b", 2, 100, 70)]).evaluate();
    assert_eq!((status.files_owed, status.files_done, status.findings, status.excepted), (80, 120, 6, 2));
    assert_eq!((status.progress.as_deref(), status.eta.as_deref()), (Some("60%"), Some("2m")));
    assert_eq!((status.version, status.rules, status.rules_new), (Some(2), Some(7), Some(2)));
    assert_eq!(status.state, Some(RulesetState::Hunting));
    assert_eq!(status.corpora[0].eta.as_deref(), Some("10s"));
}

#[test]
fn complete_requires_results_for_the_current_version() {
    let scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0)]);
    let expected = "Ready+AsExpected Progressing-AsExpected Degraded-AsExpected Paused-AsExpected RulesValid+AsExpected \
                    Complete+AsExpected";
    assert_eq!(scenario.conditions(), expected);
    let stale = Scenario::hunting(vec![hunt("a", 1, 100, 0)]);
    assert!(
        stale.conditions().ends_with("Complete-Unknown"),
        "results of the previous version do not count: {}",
        stale.conditions()
    );
    let running = Scenario::hunting(vec![hunt("a", 2, 100, 0), hunt("b", 2, 100, 1)]);
    let expected = "Ready+Scanning Progressing+Scanning Degraded-AsExpected Paused-AsExpected RulesValid+AsExpected \
                    Complete-Scanning";
    assert_eq!(running.conditions(), expected);
}

#[test]
fn complete_message_mentions_exceptions() {
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0)]);
    assert!(scenario.message(Complete).contains("status.excepted"), "{}", scenario.message(Complete));
    scenario.hunts.as_mut().unwrap()[0].hunt.outcomes = None;
    assert_eq!(scenario.message(Complete), "every file has a result");
}

#[test]
fn failed_rules_are_named() {
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0), hunt("b", 2, 100, 0)]);
    assert_eq!((scenario.evaluate().0.without_some_rules, scenario.evaluate().0.unanswered_rules), (0, vec![]));
    for hunt_status in scenario.hunts.as_mut().unwrap() {
        let rules = vec![v1::RuleWithoutAnswer { rule: "slow".into(), why: "it took too long".into() }];
        hunt_status.hunt.gaps = Some(v1::Gaps { files: 2, rules });
        hunt_status.hunt.outcomes = None;
    }
    let (status, _) = scenario.evaluate();
    assert_eq!((status.without_some_rules, status.unanswered_rules), (4, vec!["slow: it took too long".to_owned()]));
    assert!(scenario.message(Complete).ends_with("see status.unansweredRules"), "{}", scenario.message(Complete));
}

#[test]
fn incomplete_corpora_are_listed_first_when_truncated() {
    let hunts = (0..300).map(|number| hunt(&format!("c{number:03}"), 2, 100, if number < 290 { 0 } else { 10 }));
    let (status, _) = Scenario::hunting(hunts.collect()).evaluate();
    assert_eq!(
        (status.files_owed, status.files_done, status.findings),
        (100, 29_900, 900),
        "totals include all corpora"
    );
    assert_eq!(status.corpora.len(), MAX_CORPORA);
    let names: Vec<_> = status.corpora.iter().map(|it| it.name.as_str()).take(11).collect();
    assert_eq!((names[0], names[9], names[10]), ("c290", "c299", "c000"));
}

#[test]
fn declared_corpus_prevents_completion() {
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0)]);
    scenario.declared.insert("b".to_owned());
    assert!(scenario.conditions().ends_with("Complete-Listing"), "{}", scenario.conditions());
    scenario.spec.corpora = vec!["a".to_owned()];
    assert!(scenario.conditions().ends_with("Complete+AsExpected"), "b is not selected");
}

#[test]
fn hunt_proves_that_its_corpus_exists() {
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0), hunt("b", 2, 100, 0)]);
    scenario.declared = ["a", "b"].map(str::to_owned).into();
    scenario.set_corpora(&["a"]); // Fetched before b existed.
    assert!(scenario.conditions().ends_with("Complete+AsExpected"), "{}", scenario.conditions());
    scenario.spec.corpora = vec!["b".to_owned()];
    assert!(
        scenario.conditions().ends_with("Complete+AsExpected"),
        "a corpus in the spec is not reported as missing: {}",
        scenario.conditions()
    );
}

#[test]
fn complete_requires_a_hunt_in_every_selected_corpus() {
    // Adding b to the spec creates no new version, and the cached hunts predate it.
    let mut widened = Scenario::hunting(vec![hunt("a", 2, 100, 0)]);
    widened.set_corpora(&["a", "b"]);
    widened.spec.corpora = vec!["a".to_owned()];
    assert!(widened.conditions().ends_with("Complete+AsExpected"), "{}", widened.conditions());
    widened.spec.corpora.push("b".to_owned());
    assert!(widened.conditions().ends_with("Complete-Listing"), "{}", widened.conditions());
    assert!(widened.message(Complete).contains("hunt in corpus b"), "{}", widened.message(Complete));
    widened.spec.corpora.clear();
    assert!(
        widened.conditions().ends_with("Complete-Listing"),
        "an empty list selects all corpora: {}",
        widened.conditions()
    );

    let reported = Scenario::hunting(vec![hunt("a", 2, 100, 0), hunt("b", 2, 10, 8)]);
    assert!(reported.conditions().ends_with("Complete-Scanning"), "{}", reported.conditions());
    let reported = Scenario::hunting(vec![hunt("a", 2, 100, 0), hunt("b", 2, 10, 0)]);
    assert!(reported.conditions().ends_with("Complete+AsExpected"), "{}", reported.conditions());
}

#[test]
fn complete_requires_the_list_of_corpora() {
    let scenario = Scenario { corpora: None, ..Scenario::hunting(vec![hunt("a", 2, 100, 0)]) };
    assert!(scenario.conditions().ends_with("Complete-Listing"), "{}", scenario.conditions());
}

#[test]
fn deselected_corpus_is_ignored() {
    // The cluster still reports the hunt, because its findings are kept.
    let mut remaining = hunt("b", 2, 50, 20);
    remaining.hunt.state = v1::HuntState::Retired.into();
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0), remaining]);
    scenario.spec.corpora = vec!["a".to_owned()];
    assert!(scenario.conditions().ends_with("Complete+AsExpected"), "{}", scenario.conditions());
    let (status, _) = scenario.evaluate();
    let names: Vec<_> = status.corpora.iter().map(|it| it.name.as_str()).collect();
    assert_eq!((names, status.files_owed, status.state), (vec!["a"], 0, Some(RulesetState::CaughtUp)));
}

#[test]
fn compile_error_is_reported_while_the_previous_version_runs() {
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0)]);
    scenario.report.problems = vec![compile_error(), compile_error()];
    let expected = "Ready-RulesBroken Progressing-AsExpected Degraded+RulesBroken Paused-AsExpected RulesValid-RulesBroken \
                    Complete-RulesBroken";
    assert_eq!(scenario.conditions(), expected);
    let location = "ConfigMap rules, key web.yar, line 2, column 3: undefined identifier \"x\" (import it); and 1 more";
    assert!(scenario.message(RulesValid).starts_with(location), "{}", scenario.message(RulesValid));
    assert!(scenario.message(Degraded).ends_with("version 2 stays active"), "{}", scenario.message(Degraded));
    let (status, _) = scenario.evaluate();
    assert_eq!((status.version, status.problems.len(), status.state), (Some(2), 2, Some(RulesetState::CaughtUp)));
    scenario.ruleset = None;
    assert_eq!(scenario.evaluate().0.state, Some(RulesetState::Refused));
}

#[test]
fn skipped_rules_are_reported_while_the_others_run() {
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0)]);
    scenario.report.skipped = vec![compile_error()];
    scenario.report.unused = vec!["level".to_owned()];
    let expected = "Ready+AsExpected Progressing-AsExpected Degraded-AsExpected Paused-AsExpected \
                    RulesValid+SourcesLeftOut Complete+AsExpected";
    assert_eq!(scenario.conditions(), expected);
    let (status, _) = scenario.evaluate();
    assert_eq!(status.warnings, ["spec.variables: no rule uses level"]);
    assert!(status.left_out[0].starts_with("ConfigMap rules, key web.yar, line 2"), "{:?}", status.left_out);
}

#[test]
fn warnings_about_lists_and_overrides_come_first_and_fit_the_schema() {
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0)]);
    scenario.warnings = vec!["no effect".to_owned(); 256];
    scenario.report.warnings = vec![compile_error(); 30];
    scenario.report.unused = vec!["level".to_owned(); 64];
    assert_eq!(scenario.evaluate().0.warnings.len(), 100);
    assert_eq!(scenario.message(RulesValid), "all rules compile; warnings: 350, the first: no effect");
}

#[test]
fn missing_references_are_named() {
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0)]);
    scenario.spec.corpora = vec!["a".to_owned(), "z".to_owned()];
    assert!(scenario.conditions().contains("Degraded+ReferenceNotFound"), "{}", scenario.conditions());
    assert!(scenario.message(Complete).contains("no Corpus z"), "{}", scenario.message(Complete));
    let nowhere = Scenario::hunting(Vec::new());
    assert!(nowhere.message(Complete).contains("create a Corpus"), "{}", nowhere.message(Complete));
    let rejection = Some(Rejection { reason: reason::REFERENCE_NOT_FOUND, message: "spec.sources[0]: …".to_owned() });
    let rejected = Scenario { rejection, ruleset: None, ..Scenario::hunting(Vec::new()) };
    assert!(rejected.conditions().starts_with("Ready-ReferenceNotFound"), "{}", rejected.conditions());
}

#[test]
fn unreachable_cluster_is_reported_and_not_complete() {
    let unreachable = Some(Unreachable { reason: reason::ORCHESTRATOR_UNREACHABLE, message: "no answer".to_owned() });
    let before = YaraRulesetStatus { version: Some(2), findings: 9, ..YaraRulesetStatus::default() };
    let offline = Scenario { ruleset: None, hunts: None, unreachable, before, ..Scenario::hunting(Vec::new()) };
    let expected = "Ready-OrchestratorUnreachable Progressing+Unknown Degraded+OrchestratorUnreachable Paused-AsExpected \
                    RulesValid+AsExpected Complete-OrchestratorUnreachable";
    assert_eq!(offline.conditions(), expected);
    assert_eq!((offline.evaluate().0.version, offline.evaluate().0.findings), (Some(2), 9), "the last counts are kept");
}

#[test]
fn previous_status_is_kept_until_hunts_are_reported() {
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0)]);
    let reported = scenario.evaluate().0;
    scenario.before = reported.clone();
    (scenario.hunts, scenario.corpora) = (None, None);
    let (status, updates) = scenario.evaluate();
    assert_eq!(status, reported);
    let updated: Vec<_> = updates.iter().map(|it| it.condition).collect();
    assert_eq!(updated, [Paused, RulesValid], "the other conditions are unchanged");

    scenario.before.observed_generation = Some(3);
    assert_eq!(scenario.evaluate().0.findings, 3);
    assert!(
        scenario.conditions().ends_with("Complete-Unknown"),
        "completeness of an earlier spec does not count: {}",
        scenario.conditions()
    );
    scenario.ruleset = Some(ruleset(3));
    assert_eq!(scenario.evaluate().0.findings, 0, "counts of the previous version are dropped");
}

#[test]
fn new_version_is_pending_until_the_cluster_reports_it() {
    let mut new = Scenario::hunting(Vec::new());
    new.set_corpora(&["a"]);
    let expected = "Ready-Unknown Progressing+Unknown Degraded-AsExpected Paused-AsExpected RulesValid+AsExpected \
                    Complete-Unknown";
    assert_eq!(new.conditions(), expected);
}

#[test]
fn pause_and_expiry_are_reported() {
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 0)]);
    (scenario.intent, scenario.spec.paused) = (Intent::Pause, true);
    let expected = "Ready+PausedBySpec Progressing-AsExpected Degraded-AsExpected Paused+PausedBySpec RulesValid+AsExpected \
                    Complete-PausedBySpec";
    assert_eq!(scenario.conditions(), expected);
    (scenario.intent, scenario.spec.paused) = (Intent::Expire, false);
    scenario.spec.expires = serde_json::from_value("2026-01-01T00:00:00Z".into()).unwrap();
    assert!(scenario.conditions().starts_with("Ready+Expired"), "{}", scenario.conditions());
    assert!(scenario.message(Ready).contains("2026-01-01T00:00:00Z"));
}

#[test]
#[ignore = "needs glua; run by `make e2e`"]
fn argo_cd_reports_ruleset_health() {
    let assert_health = |scenario: &Scenario, health| {
        crate::testing::argo::assert_health(crd::Kind::YaraRuleset, &scenario.evaluate().1, health)
    };
    let mut scenario = Scenario::hunting(vec![hunt("a", 2, 100, 10)]);
    assert_health(&scenario, "Healthy");
    (scenario.intent, scenario.spec.paused) = (Intent::Pause, true);
    assert_health(&scenario, "Suspended");
    (scenario.intent, scenario.spec.paused) = (Intent::Expire, false);
    assert_health(&scenario, "Suspended");
    scenario.intent = Intent::Hunt;
    (scenario.ruleset, scenario.hunts) = (None, Some(Vec::new()));
    assert_health(&scenario, "Progressing");
    scenario.rejection = Some(Rejection { reason: reason::RULES_BROKEN, message: "line 3".to_owned() });
    assert_health(&scenario, "Degraded");
}

#[test]
fn failed_listing_does_not_degrade_the_ruleset() {
    let mut failing = hunt("a", 2, 100, 1);
    (failing.hunt.listing_error, failing.hunt.pending_files) = ("no such bucket".to_owned(), 0);
    let scenario = Scenario::hunting(vec![failing]);
    assert!(scenario.conditions().contains("Degraded-ListingFailed"), "{}", scenario.conditions());
    assert!(scenario.conditions().ends_with("Complete-Listing"), "{}", scenario.conditions());
}

#[test]
fn archives_are_summed_over_the_corpora_that_open_them() {
    let with = |corpus, totals: ArchiveTotals| {
        let mut status = hunt(corpus, 2, 10, 0);
        status.hunt.outcomes = Some(v1::OutcomeCounts { matched: 10, ..v1::OutcomeCounts::default() });
        status.hunt.archives = Some(totals.into());
        status
    };
    let problems = [(types::ArchiveProblem::DepthLimit, 1)].into();
    let opened = ArchiveTotals { enabled: true, files: 2, members: 5, expanded_bytes: 70, incomplete: 1, problems };
    let closed = || with("c", ArchiveTotals::default());
    let scenario = Scenario::hunting(vec![with("a", opened.clone()), with("b", opened), closed()]);
    let status = scenario.evaluate().0;
    let expected = serde_json::json!({
        "files": 4, "members": 10, "expandedBytes": 140, "incomplete": 2, "problems": {"depth_limit": 2}
    });
    assert_eq!(serde_json::json!(status.archives), expected);
    let files: Vec<_> = status.corpora.iter().map(|corpus| Some(corpus.archives.as_ref()?.files)).collect();
    assert_eq!(files, [Some(2), Some(2), None]);
    assert!(scenario.message(Complete).contains("some archives were not fully scanned"));
    assert_eq!(Scenario::hunting(vec![closed()]).evaluate().0.archives, None);
}

#[test]
fn pending_hunt_reports_workers_that_cannot_open_archives() {
    let mut waiting = hunt("a", 2, 10, 5);
    waiting.hunt.needs_newer_workers = true;
    assert!(Scenario::hunting(vec![waiting]).message(Complete).contains("upgrade the ScanWorkers"));
}

#[test]
fn pending_hunt_reports_workers_that_cannot_run_yara_x() {
    let mut waiting = hunt("a", 2, 10, 5);
    (waiting.hunt.needs_newer_workers, waiting.hunt.needs_yara_x) = (true, true);
    assert!(Scenario::hunting(vec![waiting]).message(Complete).contains("too old to run YARA-X"));
}

#[test]
fn pending_hunt_names_the_dataset_that_it_waits_for() {
    let mut waiting = hunt("a", 2, 10, 5);
    waiting.hunt.awaited_datasets = vec!["known".to_owned()];
    let scenario = Scenario::hunting(vec![waiting]);
    assert!(scenario.conditions().ends_with("Complete-WaitingForDataset"), "{}", scenario.conditions());
    assert_eq!(
        scenario.message(Complete),
        "corpus a waits for dataset known; check the BatchDataset, and spec.datasets of the ScanWorkers"
    );
}

#[test]
fn hunt_with_unchecked_files_is_not_complete() {
    let scenario = |delay: v1::CheckDelay| {
        let mut checking = hunt("a", 2, 10, 0);
        let check =
            v1::DatasetCheck { unchecked_files: 10, delaying_datasets: vec!["nsrl".into()], ..Default::default() };
        checking.hunt.dataset_check = Some(v1::DatasetCheck { delay: delay.into(), ..check });
        checking.hunt.set_state(v1::HuntState::Running);
        Scenario::hunting(vec![checking])
    };
    let checking = scenario(v1::CheckDelay::Unspecified);
    assert!(checking.conditions().ends_with("Complete-Scanning"), "{}", checking.conditions());
    assert_eq!(checking.message(Complete), "corpus a is being checked against its current datasets");
    let held = scenario(v1::CheckDelay::KeyLoss);
    assert!(held.conditions().ends_with("Complete-DatasetKeyLoss"), "{}", held.conditions());
    assert_eq!(
        held.message(Complete),
        "corpus a is not checked against its current datasets until the key loss in dataset nsrl is confirmed"
    );
}

fn conditions_in(situation: &str, before: &[crd::Condition], now: jiff::Timestamp) -> Vec<crd::Condition> {
    use super::super::feed;

    let (mut scenario, mut feed_state) = (Scenario::hunting(vec![hunt("a", 2, 100, 0)]), None);
    let mut pending = hunt("a", 2, 100, 10);
    match situation {
        // The hunt has a file that is too large.
        "working" | "unscanned files" | "no workers" => {}
        "syntax error" => scenario.report.problems = vec![compile_error()],
        "wrong corpus" => scenario.spec.corpora = vec!["typo".to_owned()],
        "mistyped corpus" => pending.hunt.listing_error = "NoSuchBucket".to_owned(),
        "mistyped dataset" => pending.hunt.awaited_datasets = vec!["typo".to_owned()],
        "old workers" => pending.hunt.needs_newer_workers = true,
        "feed outage" => feed_state = Some(v1::FeedState::Failing),
        "held feed" => feed_state = Some(v1::FeedState::Held),
        "held rules" => {
            pending.hunt.read_plan = Some(v1::ReadPlan { held_count: 1, ..Default::default() });
            pending.hunt.held_files = 10;
        }
        other => panic!("unknown situation {other}"),
    }
    if matches!(situation, "no workers" | "old workers" | "held rules" | "mistyped corpus" | "mistyped dataset") {
        scenario.hunts = Some(vec![pending]);
    }
    let feed = feed_state.map(|state| v1::Feed {
        approval: Some(v1::OutboundApproval::default()),
        applied: Some(v1::AppliedRevision::default()),
        status: Some(v1::FeedStatus { state: state.into(), ..Default::default() }),
        ..Default::default()
    });
    let (mut status, mut updates) = scenario.evaluate();
    feed::amend(&feed::Synced { status: None, feed, problem: None }, "rules", &mut status, &mut updates);
    let lacks_workers = matches!(situation, "no workers" | "held rules");
    updates.extend(scenario.with_inputs(|inputs| stalls::condition_updates(inputs, &status, lacks_workers)));
    crate::runtime::conditions::merge(crd::Kind::YaraRuleset, before, &updates, crate::testing::health::GENERATION, now)
}

crate::testing::health::health_tests!(YaraRuleset, conditions_in);
