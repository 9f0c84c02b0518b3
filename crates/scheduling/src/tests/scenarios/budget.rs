//! Read budgets: held rules stay pending and keep running on new files until a curator approves them.

use std::collections::{BTreeMap, BTreeSet};

use testkit::Rng;
use types::{
    CorpusId, CorpusSelection, Digest, DisabledRules, FeedSource, FeedSpec, ReadBudget, ReadEstimate, RulesetId,
    RulesetVersion, SegmentOrdinal, Timestamp,
};

use super::disabled_rules::commit;
use crate::{
    BudgetChange, BudgetCommand, Command, FeedCommand, Grant, HuntState, READ_BUDGET_FORMAT, ReadPlan, ReadStage,
    Rejection, RescanScope, WithheldRule,
    tests::harness::{Job, Scenario, clean, corpus_key, found, push, ruleset_key, scan, target},
};

const RULES: RulesetId = RulesetId(1);

fn rule(name: &str) -> WithheldRule {
    let (namespace, bytes) = (format!("{name}.yar"), name.len() as u64);
    WithheldRule {
        namespace,
        rule: name.to_owned(),
        unit: Digest::of(name.as_bytes()),
        bytes,
        namesakes: (name != "slower").then(Vec::new),
    }
}

fn names(rules: &DisabledRules) -> Vec<String> {
    rules.entries().map(|entry| entry.rule).collect()
}

fn approve() -> BudgetChange {
    BudgetChange::Approve { corpus: None, by: "ada".to_owned() }
}

impl Scenario {
    /// Sets up a corpus of 2 segments whose ruleset's version 1 waits for its estimate.
    fn with_budget() -> (Self, CorpusId) {
        let mut scenario = Self::new();
        let corpus = scenario.put_corpus("files");
        scenario.list(corpus, &[10, 10]);
        scenario.respecify(corpus, |spec| spec.read_budget = Some(ReadBudget::Share(2_000)));
        commit(&mut scenario, push("rules", &["cheap", "weak"], CorpusSelection::All));
        (scenario, corpus)
    }

    /// Like `with_budget`, but with a feed, and the segments were scanned without a held and a deferred rule.
    pub(in crate::tests) fn with_held_rules() -> (Self, CorpusId) {
        let (mut scenario, corpus) = Self::with_budget();
        let spec = FeedSpec::new(FeedSource::Url { url: "https://a.test/r".to_owned() });
        let spec = Box::new(FeedSpec { read_budget: Some(ReadBudget::Bytes(9)), selective_first: true, ..spec });
        let put = FeedCommand::Put { key: ruleset_key("rules"), spec, by: "ada".to_owned(), approve: true };
        scenario.accept(Command::Feeds(put));
        scenario.decide(ReadStage::Running, &["weak"], &["slower"]);
        scenario.finish_all();
        scenario.lose("finisher");
        (scenario, corpus)
    }

    fn current(&self) -> RulesetVersion {
        self.state.ruleset(RULES).unwrap().current().number
    }

    fn budget(&self, change: BudgetChange) -> Command {
        Command::Budget(BudgetCommand { key: ruleset_key("rules"), version: self.current(), change })
    }

    fn change_budget(&mut self, change: BudgetChange) {
        let command = self.budget(change);
        commit(self, command);
    }

    fn decide(&mut self, stage: ReadStage, held: &[&str], deferred: &[&str]) {
        let plan = ReadPlan {
            stage,
            estimate: ReadEstimate { bytes: 5, requests: 1 },
            held_estimate: ReadEstimate { bytes: 2_000, requests: 20 },
            budget_bytes: Some(40),
            held: held.iter().copied().map(rule).collect(),
            deferred: deferred.iter().copied().map(rule).collect(),
            ..ReadPlan::default()
        };
        self.change_budget(BudgetChange::Decide { corpus: corpus_key("files").name, plan: Box::new(plan) });
    }

    /// Returns the rules that the segment of a running job lacks, and those that the job skips.
    fn skipped(&self, job: &Job) -> [Vec<String>; 2] {
        let (ruleset, coverage) = (self.state.ruleset(RULES).unwrap(), self.coverage(job.corpus(), RULES));
        let (before, after) = coverage.skipped_rules(ruleset, job.segment(), &job.targets()[0]);
        [names(&before), names(&after)]
    }

    /// Runs all jobs, and describes each as "segment: lacked -> skipped".
    fn sweep(&mut self) -> Vec<String> {
        let mut jobs = Vec::new();
        while let Some(job) = self.grant_to("scanner") {
            let [before, after] = self.skipped(&job);
            jobs.push(format!("{}: {} -> {}", job.segment(), before.join("+"), after.join("+")));
            commit(self, Command::SettleAttempt { lease: job.lease, results: job.results(&found(1, 1, &[])) });
        }
        jobs.sort();
        jobs
    }

    /// Returns the current hunt's state, and its numbers of matched, clean and pending files.
    fn progress(&self, corpus: CorpusId) -> (HuntState, [u64; 3]) {
        let hunt = self.hunt(corpus, RULES, self.current().0);
        (hunt.state, [hunt.outcomes.matched, hunt.outcomes.clean, hunt.pending_files])
    }
}

#[test]
fn existing_files_wait_for_the_estimate_and_new_files_do_not() {
    let (mut scenario, corpus) = Scenario::with_budget();
    assert_eq!(scenario.state.format(), READ_BUDGET_FORMAT);
    assert_eq!(scenario.state.estimates_due(), [(corpus, RULES, RulesetVersion(1))]);
    let session = scenario.session("eager");
    let grant = Grant { session, work: scan(corpus, 0, &[target(RULES, None, 1)]) };
    assert_eq!(scenario.rejection(Command::GrantLeases { grants: vec![grant] }), Rejection::NotPending);
    scenario.list(corpus, &[10]);
    assert_eq!(scenario.sweep(), ["2:  -> "]);

    scenario.decide(ReadStage::Held, &["weak"], &[]);
    assert_eq!((scenario.sweep().len(), scenario.state.backlog().pending_segments), (0, 0));
    assert_eq!(scenario.progress(corpus), (HuntState::Running, [1, 9, 20]));
    scenario.change_budget(approve());
    assert_eq!(scenario.sweep(), ["0:  -> ", "1:  -> ", "2:  -> "]);
    assert_eq!(scenario.rejection(scenario.budget(approve())), Rejection::NothingHeld);
}

#[test]
fn held_rules_stay_pending_across_versions_merges_and_rescans() {
    let (mut scenario, corpus) = Scenario::with_budget();
    scenario.decide(ReadStage::Running, &["weak"], &[]);
    scenario.list(corpus, &[10]);
    assert_eq!(scenario.sweep(), ["0:  -> weak", "1:  -> weak", "2:  -> "]);
    assert_eq!(scenario.progress(corpus), (HuntState::Running, [1, 9, 20]));

    assert_eq!(scenario.state.check_merge_grant(corpus, &[1, 2].map(SegmentOrdinal)), Err(Rejection::NotPending));
    scenario.merge(corpus, &[0, 1]);
    let stale = scenario.budget(approve());
    scenario.respecify(corpus, |spec| spec.read_budget = None);
    commit(&mut scenario, push("rules", &["cheap", "other", "weak"], CorpusSelection::All));
    assert_eq!(scenario.rejection(stale), Rejection::StaleVersion);
    assert_eq!(scenario.coverage(corpus, RULES).read_plan(RulesetVersion(2)).unwrap().held, [rule("weak")]);
    scenario.decide(ReadStage::Running, &["weak"], &[]);
    assert_eq!(scenario.sweep(), ["2:  -> ", "3: weak -> weak"]);

    let scope = RescanScope::Everything { before: Timestamp(u64::MAX) };
    commit(&mut scenario, Command::Rescan { hunts: vec![(corpus, RULES)], scope });
    assert_eq!(scenario.sweep(), ["2:  -> weak", "3:  -> weak"]);
    assert_eq!(scenario.progress(corpus), (HuntState::Running, [0, 0, 30]));

    scenario.change_budget(approve());
    assert_eq!(scenario.sweep(), ["2: weak -> ", "3: weak -> "]);
    assert_eq!(scenario.progress(corpus), (HuntState::CaughtUp, [2, 28, 0]));
    assert_eq!(scenario.hunt(corpus, RULES, 2).pending_files, 30);
}

#[test]
fn deferred_rules_start_after_the_others() {
    let (mut scenario, _) = Scenario::with_budget();
    scenario.decide(ReadStage::Running, &[], &["weak"]);
    assert_eq!(scenario.state.resumptions_due(scenario.now()), []);
    assert_eq!(scenario.state.resumptions_due(scenario.now().plus_ms(3_600_000)).len(), 1);

    let (mut scenario, _) = Scenario::with_held_rules();
    let [resume] = scenario.state.resumptions_due(scenario.now()).try_into().unwrap();
    commit(&mut scenario, Command::Budget(resume));
    assert_eq!(scenario.sweep(), ["0: slower+weak -> weak", "1: slower+weak -> weak"]);
    assert_eq!(scenario.state.resumptions_due(scenario.now()), []);
}

/// Jobs overlap with pushes, estimates and approvals at random. A segment must be recorded as lacking exactly the rules
/// that its last job was told to skip.
#[test]
fn results_record_the_rules_that_their_jobs_skipped() {
    for seed in 0..20 {
        let (rng, (mut scenario, corpus)) = (&mut Rng::new(seed), Scenario::with_budget());
        let (mut running, mut lacking) = (Vec::new(), BTreeMap::new());
        for step in 0..60 {
            let plan = scenario.coverage(corpus, RULES).read_plan(scenario.current()).unwrap().clone();
            match rng.index(8) {
                0 => _ = commit(&mut scenario, push("rules", &[&step.to_string()], CorpusSelection::All)),
                1 if plan.needs_approval() => scenario.change_budget(approve()),
                2 => scenario.list(corpus, &[10]),
                3 | 4 if plan.stage == ReadStage::Estimating => {
                    let stage = if rng.one_in(5) { ReadStage::Held } else { ReadStage::Running };
                    scenario.decide(stage, &["a", "b"][..rng.index(3)], &[]);
                }
                5 | 6 if !running.is_empty() => {
                    let (job, skipped): (Job, Vec<String>) = running.swap_remove(rng.index(running.len()));
                    commit(&mut scenario, Command::SettleAttempt { lease: job.lease, results: job.results(&clean()) });
                    lacking.insert(job.segment(), skipped);
                }
                _ => {
                    let Some(job) = scenario.grant_to("scanner") else { continue };
                    let [before, skipped] = scenario.skipped(&job);
                    assert_eq!(before, lacking.get(&job.segment()).cloned().unwrap_or_default(), "seed {seed}");
                    running.push((job, skipped));
                }
            }
            let coverage = scenario.coverage(corpus, RULES);
            let recorded: BTreeSet<_> = lacking.keys().filter(|it| coverage.lacks_rules(**it)).collect();
            let expected = lacking.iter().filter(|(_, rules)| !rules.is_empty()).map(|(segment, _)| segment);
            assert_eq!(recorded, expected.collect(), "seed {seed}");
        }
    }
}

#[test]
fn results_that_lack_held_rules_do_not_advance() {
    let (mut scenario, _) = Scenario::with_budget();
    scenario.decide(ReadStage::Running, &["weak"], &[]);
    scenario.finish_all();
    scenario.change_budget(approve());
    assert_eq!(scenario.advance_from(1), [0, 1]);

    scenario.finish_all();
    scenario.push_edited(&["cheap", "weak"]);
    assert_eq!(scenario.advance_from(2), [0, 1], "the hunt waits for its estimate");
    scenario.decide(ReadStage::Running, &[], &[]);
    assert!(scenario.advance_from(2).is_empty());
}
