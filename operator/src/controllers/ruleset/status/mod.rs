//! Computes the status and conditions of a YaraRuleset.

pub(super) mod stalls;

use std::collections::{BTreeMap, BTreeSet};

use crd::{
    ConditionType::{Complete, Degraded, Paused, Progressing, Ready, RulesValid},
    CorpusProgress, RulesetState, YaraRulesetSpec, YaraRulesetStatus, reason,
};
use protocol::v1;
use rules::Problem;
use types::{ArchiveTotals, RuleFailures};

use super::{
    compiler::CompileReport,
    plan::{Intent, current},
    sources::Rejection,
};
use crate::{
    runtime::conditions::ConditionUpdate,
    tenant_watch::{HuntStatus, Target, format_eta},
};

/// Maximum number of listed problems, to keep the status readable and small.
const MAX_PROBLEMS: usize = 20;
/// Maximum number of listed warnings about hash lists and overrides. With the compiler's and one for each of 64
/// variables, the status stays within the schema's limit of 100.
const MAX_OTHER_WARNINGS: usize = 16;
/// Maximum length of one compiler message in the status. Messages can be long, because libyara quotes the rule text.
const MAX_MESSAGE_CHARS: usize = 500;
/// Maximum number of corpora in the status, as the CRD schema requires. The API server would reject a status with more.
const MAX_CORPORA: usize = 256;

/// Inputs for computing the status.
pub(crate) struct StatusInputs<'a> {
    pub(crate) spec: &'a YaraRulesetSpec,
    pub(crate) generation: Option<i64>,
    /// The Orchestrator or Site, or `None` if the reference cannot be resolved.
    pub(crate) target: Option<&'a Target>,
    /// The rules in the spec, or the reason why they cannot be used.
    pub(crate) rules: Rules<'a>,
    pub(crate) intent: Intent,
    /// The cluster's copy of the ruleset after this reconcile.
    pub(crate) ruleset: Option<&'a v1::Ruleset>,
    /// The ruleset's hunts, or `None` if the cluster has not reported them.
    pub(crate) hunts: Option<&'a [HuntStatus]>,
    /// Corpora in the cluster, if they have been fetched.
    pub(crate) corpora: Option<&'a BTreeSet<String>>,
    /// Names of the namespace's Corpus resources. Used to count a corpus as pending even before the cluster knows about
    /// it.
    pub(crate) declared_corpora: &'a BTreeSet<String>,
    /// The reason why the cluster is unreachable, if it is.
    pub(crate) unreachable: Option<&'a Unreachable>,
    /// The status before this reconcile. Its counts are reused if no new counts are available.
    pub(crate) before: &'a YaraRulesetStatus,
}

/// Condition reason and message for an unreachable cluster.
pub(crate) struct Unreachable {
    pub(crate) reason: &'static str,
    pub(crate) message: String,
}

/// The result of collecting and compiling the rules.
pub(crate) enum Rules<'a> {
    Checked {
        report: &'a CompileReport,
        locations: &'a BTreeMap<String, String>,
        /// Warnings that do not come from the compiler.
        warnings: &'a [String],
    },
    Rejected(&'a Rejection),
    /// The rules come from a feed, so only the cluster compiles them.
    Feed,
}

/// Returns the status without conditions, and the condition updates.
pub(crate) fn status(inputs: &StatusInputs<'_>) -> (YaraRulesetStatus, Vec<ConditionUpdate>) {
    let version = inputs.ruleset.and_then(current);
    let number = version.and_then(|it| it.version.as_ref()).map(|it| it.number);
    // Ignore hunts in corpora that the spec no longer selects. The cluster keeps their results.
    let hunts = inputs.hunts.into_iter().flatten().filter(|it| version_of(it) == number);
    let hunts: Vec<&HuntStatus> = hunts.filter(|it| is_selected(inputs, corpus_of(it))).collect();
    let (mut warnings, problems, skipped) = match &inputs.rules {
        Rules::Checked { report, locations, .. } => {
            let format_all = |problems: &[Problem]| format_problems(problems, locations);
            (format_all(&report.warnings), format_all(&report.problems), format_all(&report.skipped))
        }
        Rules::Rejected(_) | Rules::Feed => (Vec::new(), Vec::new(), Vec::new()),
    };
    if let Rules::Checked { report, warnings: others, .. } = &inputs.rules {
        // These come first, because public rules cause many compiler warnings, and a condition quotes only one.
        warnings = others.iter().take(MAX_OTHER_WARNINGS).map(|it| truncate(it)).chain(warnings).collect();
        warnings.extend(report.unused.iter().map(|name| specs::ignored::unused_variable(name)));
    }
    let corpora: Vec<_> = hunts.iter().map(|hunt_status| progress(hunt_status)).collect();
    let sum = |field: fn(&CorpusProgress) -> i64| corpora.iter().map(field).sum::<i64>();
    let (pending, done) = (sum(|it| it.owed), sum(|it| it.done));
    let eta = hunts.iter().filter(|it| it.hunt.pending_files > 0).map(|it| it.eta).collect::<Option<Vec<_>>>();
    let mut failures = RuleFailures::default();
    hunts.iter().filter_map(|it| it.hunt.gaps.clone()).for_each(|hunt_failures| failures.add(&hunt_failures.into()));
    let reported = YaraRulesetStatus {
        version: number.map(i64::from),
        digest: version.and_then(|it| it.version.as_ref()?.digest().ok()).map(|digest| digest.to_string()),
        rules: version.map(|it| i64::from(it.units_new) + i64::from(it.units_carried)),
        rules_new: version.map(|it| i64::from(it.units_new)),
        files_owed: pending,
        files_done: done,
        findings: sum(|it| it.findings),
        excepted: sum(|it| it.excepted),
        without_some_rules: self::saturating_i64(failures.files),
        unanswered_rules: failures.rules.iter().map(|(rule, cause)| truncate(&format!("{rule}: {cause}"))).collect(),
        archives: archive_totals(hunts.iter().map(|it| &it.hunt)),
        progress: percent(done, pending + done),
        // Hunts run concurrently, so the slowest determines the ETA.
        eta: eta.and_then(|eta| eta.into_iter().max()).map(format_eta),
        corpora: truncate_corpora(corpora),
        ..YaraRulesetStatus::default()
    };
    // Just after the operator or a new leader starts, no hunts are known yet. Keep this version's previous status until
    // the cluster reports them.
    let is_unreported = inputs.hunts.is_none() && number.is_some() && inputs.before.version == reported.version;
    let previous_state =
        inputs.before.state.filter(|_| is_unreported && inputs.before.observed_generation == inputs.generation);
    let state = previous_state.unwrap_or_else(|| state(inputs, &hunts));
    let numbers = if inputs.unreachable.is_some() || is_unreported { inputs.before.clone() } else { reported };
    let status = YaraRulesetStatus {
        observed_generation: inputs.generation,
        orchestrator: inputs.target.and_then(Target::orchestrator),
        // Keep the recorded Site even after it is deleted, because the ruleset remains in its cell.
        site: inputs.target.and_then(Target::site).or_else(|| inputs.before.site.clone()),
        state: Some(state),
        warnings,
        problems,
        left_out: skipped,
        conditions: Vec::new(),
        ..numbers
    };
    let mut updates = condition_updates(inputs, &status, &hunts, state);
    if previous_state.is_some() {
        // The other conditions depend on hunts, so leave them unchanged.
        updates.retain(|it| matches!(it.condition, Paused | RulesValid));
    }
    (status, updates)
}

/// Truncates the list of corpora to `MAX_CORPORA`. Completely scanned corpora are dropped first.
fn truncate_corpora(mut corpora: Vec<CorpusProgress>) -> Vec<CorpusProgress> {
    if corpora.len() > MAX_CORPORA {
        corpora.sort_by_key(|corpus| corpus.complete);
        corpora.truncate(MAX_CORPORA);
    }
    corpora
}

fn version_of(hunt_status: &HuntStatus) -> Option<u32> {
    Some(hunt_status.hunt.version.as_ref()?.version.as_ref()?.number)
}

fn corpus_of(hunt_status: &HuntStatus) -> &str {
    hunt_status.hunt.corpus.as_ref().map_or("", |key| &key.name)
}

/// Returns whether the spec selects a corpus of this name.
fn is_selected(inputs: &StatusInputs<'_>, corpus: &str) -> bool {
    inputs.spec.corpora.is_empty() || inputs.spec.corpora.iter().any(|name| name == corpus)
}

fn progress(HuntStatus { hunt, eta }: &HuntStatus) -> CorpusProgress {
    let outcomes = hunt.outcomes.unwrap_or_default();
    let v1::OutcomeCounts { matched: _, clean: _, timed_out, crashed, too_large, unreadable, gone: deleted, abandoned } =
        outcomes;
    CorpusProgress {
        name: hunt.corpus.as_ref().map(|key| key.name.clone()).unwrap_or_default(),
        stored: saturating_i64(hunt.stored_files),
        owed: saturating_i64(hunt.pending_files),
        done: saturating_i64(hunt.stored_files.saturating_sub(hunt.pending_files)),
        bytes: saturating_i64(hunt.stored_bytes),
        findings: saturating_i64(hunt.findings),
        excepted: saturating_i64(timed_out + crashed + too_large + unreadable + deleted + abandoned),
        archives: archive_totals([hunt]),
        eta: eta.map(format_eta),
        complete: hunt.state() == v1::HuntState::CaughtUp,
        listing_error: (!hunt.listing_error.is_empty()).then(|| truncate(&hunt.listing_error)),
    }
}

/// Sums the archive statistics of the hunts. Returns `None` if no hunt scans inside archives.
fn archive_totals<'a>(hunts: impl IntoIterator<Item = &'a v1::Hunt>) -> Option<crd::ArchiveTotals> {
    let totals = hunts.into_iter().filter_map(|hunt| hunt.archives.clone()).filter(|totals| totals.enabled);
    let ArchiveTotals { enabled: _, files, members, expanded_bytes, incomplete, problems } =
        totals.map(ArchiveTotals::from).reduce(|mut sum, totals| {
            sum.merge(&totals);
            sum
        })?;
    let problems = problems.into_iter().map(|(problem, files)| (problem.as_str().to_owned(), saturating_i64(files)));
    Some(crd::ArchiveTotals {
        files: saturating_i64(files),
        members: saturating_i64(members),
        expanded_bytes: saturating_i64(expanded_bytes),
        incomplete: saturating_i64(incomplete),
        problems: problems.collect(),
    })
}

pub(crate) fn saturating_i64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Formats a percentage, rounded down so that 100% means complete.
fn percent(done: i64, all: i64) -> Option<String> {
    (all > 0).then(|| format!("{}%", i128::from(done) * 100 / i128::from(all)))
}

pub(crate) fn truncate(text: &str) -> String {
    match text.char_indices().nth(MAX_MESSAGE_CHARS) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.to_owned(),
    }
}

fn format_problems(problems: &[Problem], locations: &BTreeMap<String, String>) -> Vec<String> {
    problems.iter().take(MAX_PROBLEMS).map(|problem| format_problem(problem, locations)).collect()
}

/// Formats a compiler error or warning. Shows the location in the spec or ConfigMap instead of the YARA namespace. For
/// example: `ConfigMap rules, key a.yar, line 3, column 14: …`.
pub(crate) fn format_problem(problem: &Problem, locations: &BTreeMap<String, String>) -> String {
    let Problem { file, line, column, message, hint, .. } = problem;
    let namespace = file.strip_suffix(".yar").unwrap_or(file);
    let place = locations.get(namespace).map_or(namespace, String::as_str);
    let hint = hint.as_ref().map_or(String::new(), |hint| format!(" ({})", truncate(hint)));
    format!("{place}, line {line}, column {column}: {}{hint}", truncate(message))
}

/// Returns the advice to change the engine as the start of a message, or an empty text if there is none.
fn advice_prefix(report: &CompileReport) -> String {
    report.engine_advice().map_or_else(String::new, |advice| format!("{advice}; "))
}

fn state(inputs: &StatusInputs<'_>, hunts: &[&HuntStatus]) -> RulesetState {
    let state = inputs.ruleset.map(v1::Ruleset::state);
    match (inputs.intent, state) {
        (Intent::Expire, _) => RulesetState::Expired,
        (Intent::Pause, _) => RulesetState::Paused,
        (Intent::Hunt, None) => match &inputs.rules {
            Rules::Rejected(_) => RulesetState::Refused,
            Rules::Checked { report, .. } if !report.problems.is_empty() => RulesetState::Refused,
            Rules::Checked { .. } | Rules::Feed => RulesetState::Pending,
        },
        (Intent::Hunt, Some(_)) if hunts.is_empty() && has_no_corpus(inputs) => RulesetState::NoCorpus,
        (Intent::Hunt, Some(_)) if hunts.is_empty() => RulesetState::Pending,
        (Intent::Hunt, Some(_)) => match hunts.iter().all(|it| it.hunt.state() == v1::HuntState::CaughtUp) {
            true => RulesetState::CaughtUp,
            false => RulesetState::Hunting,
        },
    }
}

/// Returns whether none of the corpora that the spec selects exists. Having no hunts is not enough to tell, because a
/// hunt appears shortly after its corpus.
fn has_no_corpus(inputs: &StatusInputs<'_>) -> bool {
    inputs.hunts.is_some()
        && inputs.corpora.is_some_and(|existing| !existing.iter().any(|name| is_selected(inputs, name)))
}

fn condition_updates(
    inputs: &StatusInputs<'_>,
    status: &YaraRulesetStatus,
    hunts: &[&HuntStatus],
    state: RulesetState,
) -> Vec<ConditionUpdate> {
    let rules = rules_condition(inputs, status);
    let version = status.version.map_or("no version".to_owned(), |version| format!("version {version}"));
    let broken = (rules.status == Some(false)).then(|| (rules.reason, rules.message.clone()));
    let complete = completeness_condition(inputs, status, hunts, state, broken.is_some());

    let missing = missing_corpora(inputs, hunts);
    let failing = hunts.iter().find(|it| !it.hunt.listing_error.is_empty());
    let degraded = match (&broken, inputs.unreachable, missing.is_empty(), failing) {
        (Some((reason, message)), ..) => {
            let message = match status.version {
                Some(_) => format!("{message}. {version} stays active"),
                None => message.clone(),
            };
            ConditionUpdate::yes(Degraded, reason, message)
        }
        (None, Some(Unreachable { reason, message }), ..) => ConditionUpdate::yes(Degraded, reason, message.clone()),
        (None, None, false, _) => {
            ConditionUpdate::yes(Degraded, reason::REFERENCE_NOT_FOUND, missing_message(&missing))
        }
        (None, None, true, Some(hunt)) => {
            let corpus = corpus_of(hunt);
            let error = truncate(&hunt.hunt.listing_error);
            let message = format!("corpus {corpus} cannot be listed, so new files are not discovered: {error}");
            // The fault is the corpus's, which reports it. For the ruleset, this is a note.
            ConditionUpdate::no(Degraded, reason::LISTING_FAILED, message)
        }
        (None, None, true, None) => ConditionUpdate::no(Degraded, reason::AS_EXPECTED, ""),
    };
    let ready = match (state, &broken) {
        (_, None) if inputs.unreachable.is_some() => {
            let (reason, message) = waiting(inputs);
            ConditionUpdate::no(Ready, reason, message)
        }
        (_, Some((reason, message))) => ConditionUpdate::no(Ready, reason, message.clone()),
        (RulesetState::Paused, None) => {
            ConditionUpdate::yes(Ready, reason::PAUSED_BY_SPEC, "spec.paused is true, so scanning is paused")
        }
        (RulesetState::Expired, None) => ConditionUpdate::yes(Ready, reason::EXPIRED, expired(inputs)),
        (RulesetState::Pending | RulesetState::Refused, None) => {
            let (reason, message) = waiting(inputs);
            ConditionUpdate::no(Ready, reason, message)
        }
        (RulesetState::Hunting, None) => ConditionUpdate::yes(Ready, reason::SCANNING, format!("{version} is active")),
        (RulesetState::CaughtUp | RulesetState::NoCorpus, None) => {
            ConditionUpdate::yes(Ready, reason::AS_EXPECTED, format!("{version} is active"))
        }
    };
    let progressing = match state {
        RulesetState::Hunting => ConditionUpdate::yes(Progressing, reason::SCANNING, "files are pending"),
        RulesetState::Pending => ConditionUpdate::yes(Progressing, reason::UNKNOWN, "waiting for the Orchestrator"),
        RulesetState::CaughtUp
        | RulesetState::NoCorpus
        | RulesetState::Paused
        | RulesetState::Expired
        | RulesetState::Refused => ConditionUpdate::no(Progressing, reason::AS_EXPECTED, ""),
    };
    let paused = match inputs.spec.paused {
        true => ConditionUpdate::yes(
            Paused,
            reason::PAUSED_BY_SPEC,
            "spec.paused is true; rule changes take effect when the ruleset is resumed",
        ),
        false => ConditionUpdate::no(Paused, reason::AS_EXPECTED, ""),
    };
    vec![ready, progressing, degraded, paused, rules, complete]
}

fn rules_condition(inputs: &StatusInputs<'_>, status: &YaraRulesetStatus) -> ConditionUpdate {
    match &inputs.rules {
        Rules::Rejected(Rejection { reason, message }) => ConditionUpdate::no(RulesValid, reason, message.clone()),
        Rules::Feed => ConditionUpdate {
            condition: RulesValid,
            status: None,
            reason: reason::UNKNOWN,
            message: "the Orchestrator has not reported a revision of the feed".to_owned(),
        },
        Rules::Checked { report, warnings, .. } => match (status.problems.first(), status.warnings.len()) {
            (Some(first), _) => {
                let others = report.problems.len() - 1;
                let more =
                    if others == 0 { String::new() } else { format!("; and {others} more, see status.problems") };
                ConditionUpdate::no(RulesValid, reason::RULES_BROKEN, format!("{}{first}{more}", advice_prefix(report)))
            }
            (None, _) if !report.skipped.is_empty() => {
                let (count, first) = (report.skipped.len(), status.left_out.first().cloned().unwrap_or_default());
                let message = format!(
                    "{}skipped rules or other statements: {count}; the first is {first}",
                    advice_prefix(report)
                );
                ConditionUpdate::yes(RulesValid, reason::SOURCES_LEFT_OUT, message)
            }
            (None, 0) => ConditionUpdate::yes(RulesValid, reason::AS_EXPECTED, "all rules compile"),
            (None, _) => {
                let count = warnings.len() + report.warnings.len() + report.unused.len();
                let first = status.warnings.first().cloned().unwrap_or_default();
                let message = format!("all rules compile; warnings: {count}, the first: {first}");
                ConditionUpdate::yes(RulesValid, reason::AS_EXPECTED, message)
            }
        },
    }
}

/// Returns the `Complete` condition. It is true only once every selected corpus has been scanned with the spec's
/// current rules.
fn completeness_condition(
    inputs: &StatusInputs<'_>,
    status: &YaraRulesetStatus,
    hunts: &[&HuntStatus],
    state: RulesetState,
    broken: bool,
) -> ConditionUpdate {
    let no = |reason, message: String| ConditionUpdate::no(Complete, reason, message);
    if broken {
        return no(reason::RULES_BROKEN, "the rules in this spec are not active".to_owned());
    }
    if let Some(Unreachable { reason, message }) = inputs.unreachable {
        return no(reason, message.clone());
    }
    match state {
        RulesetState::Paused => no(reason::PAUSED_BY_SPEC, "spec.paused is true, so scanning is paused".to_owned()),
        RulesetState::Expired => no(reason::EXPIRED, expired(inputs)),
        RulesetState::Pending | RulesetState::Refused => {
            let (reason, message) = waiting(inputs);
            no(reason, message)
        }
        RulesetState::NoCorpus => {
            let message = "there is no corpus to scan; create a Corpus in this namespace".to_owned();
            no(reason::REFERENCE_NOT_FOUND, message)
        }
        RulesetState::Hunting => {
            let running: Vec<_> = hunts.iter().filter(|it| it.hunt.state() != v1::HuntState::CaughtUp).collect();
            match running.iter().find(|it| !it.hunt.listed_once || !it.hunt.listing_error.is_empty()) {
                Some(hunt) if status.files_owed == 0 => {
                    let corpus = corpus_of(hunt);
                    no(reason::LISTING, format!("corpus {corpus} is not completely listed yet"))
                }
                _ if let Some(waiting) = running.iter().find(|it| !it.hunt.awaited_datasets.is_empty()) => {
                    let message = format!(
                        "corpus {} waits for dataset {}; check the BatchDataset, and spec.datasets of the ScanWorkers",
                        corpus_of(waiting),
                        waiting.hunt.awaited_datasets.join(", ")
                    );
                    no(reason::WAITING_FOR_DATASET, message)
                }
                _ if let Some((reason, message)) = running.iter().find_map(|status| stalls::delayed_check(status)) => {
                    no(reason, message)
                }
                _ if let Some(held) = running.iter().find(|it| it.hunt.held_rules().is_some()) => {
                    let message = format!(
                        "some rules exceed the read budget in corpus {}; see `dragnet rules estimate`, and approve \
                         them with `dragnet rules approve`",
                        corpus_of(held)
                    );
                    no(reason::RULES_HELD, message)
                }
                _ if running.iter().any(|running| running.hunt.needs_dataset_values) => {
                    let message = "files are pending, but all workers are too old for known_bad and the checks of \
                                   datasets; upgrade the ScanWorkers";
                    no(reason::SCANNING, message.to_owned())
                }
                _ if running.iter().any(|it| it.hunt.needs_conventions) => {
                    let message = "files are pending, but all workers are too old for THOR's conventions; upgrade the ScanWorkers";
                    no(reason::SCANNING, message.to_owned())
                }
                _ if running.iter().any(|it| it.hunt.needs_yara_x) => {
                    let message =
                        "files are pending, but all workers are too old to run YARA-X; upgrade the ScanWorkers";
                    no(reason::SCANNING, message.to_owned())
                }
                _ if running.iter().any(|it| it.hunt.needs_newer_workers) => {
                    let message = "files are pending, but all workers are too old for the archives or datasets; upgrade the ScanWorkers";
                    no(reason::SCANNING, message.to_owned())
                }
                // These messages have no counts, because each change to one would publish an Event.
                _ if let Some(checking) = running.iter().find(|status| has_unchecked_files(&status.hunt)) => {
                    let corpus = corpus_of(checking);
                    no(reason::SCANNING, format!("corpus {corpus} is being checked against its current datasets"))
                }
                _ => no(reason::SCANNING, "files are pending; see status.corpora".to_owned()),
            }
        }
        RulesetState::CaughtUp => {
            let missing = missing_corpora(inputs, hunts);
            if !missing.is_empty() {
                return no(reason::REFERENCE_NOT_FOUND, missing_message(&missing));
            }
            let Some(existing) = inputs.corpora else {
                return no(reason::LISTING, "waiting for the Orchestrator's list of corpora".to_owned());
            };
            // Require a hunt for every selected corpus. The cached hunts may predate a spec change or a new corpus, so
            // it is not enough that all of them are complete.
            let is_unreported = |name: &&String| is_selected(inputs, name) && !has_hunt(hunts, name);
            if let Some(name) = inputs.declared_corpora.iter().chain(existing).find(is_unreported) {
                return no(reason::LISTING, format!("the Orchestrator has not reported the hunt in corpus {name} yet"));
            }
            // The message has no counts, because each change to it would publish an Event.
            let message = match (status.excepted, status.without_some_rules) {
                (0, _) if status.archives.as_ref().is_some_and(|archives| archives.incomplete > 0) => {
                    "every file has a result, but some archives were not fully scanned: see status.archives"
                }
                (0, 0) => "every file has a result",
                (0, _) => "every file has a result, but some rules failed on some files: see status.unansweredRules",
                (_, _) => {
                    "no files are pending, but the files counted in status.excepted could not be scanned: `dragnet \
                     receipt --exceptions` lists them"
                }
            };
            let is_assumed = |check: &v1::DatasetCheck| check.has_assumed_values;
            let assumed = if hunts.iter().any(|status| status.hunt.dataset_check.as_ref().is_some_and(is_assumed)) {
                "; results of an earlier release may rest on other dataset values until `dragnet hunt rescan`"
            } else {
                ""
            };
            ConditionUpdate::yes(Complete, reason::AS_EXPECTED, format!("{message}{assumed}"))
        }
    }
}

fn has_unchecked_files(hunt: &v1::Hunt) -> bool {
    hunt.dataset_check.as_ref().is_some_and(|check| check.unchecked_files > 0)
}

/// Returns whether any of `hunts` scans `corpus`, which proves that the corpus exists.
///
/// A new corpus can appear here before it appears in the cached list of corpora, because hunts are watched and that
/// list is only polled.
fn has_hunt(hunts: &[&HuntStatus], corpus: &str) -> bool {
    hunts.iter().any(|it| corpus_of(it) == corpus)
}

/// Returns the corpora in the spec that the cluster does not have.
fn missing_corpora<'a>(inputs: &'a StatusInputs<'_>, hunts: &[&HuntStatus]) -> Vec<&'a str> {
    let Some(existing) = inputs.corpora else { return Vec::new() };
    let missing = |name: &&String| !existing.contains(*name) && !has_hunt(hunts, name);
    inputs.spec.corpora.iter().filter(missing).map(String::as_str).collect()
}

fn missing_message(missing: &[&str]) -> String {
    format!(
        "spec.corpora: there is no Corpus {} in this namespace; the corpus will be scanned once it is created",
        missing.join(", ")
    )
}

/// Returns the reason why the ruleset is not active yet.
fn waiting(inputs: &StatusInputs<'_>) -> (&'static str, String) {
    match inputs.unreachable {
        Some(Unreachable { reason, message }) => (*reason, message.clone()),
        None => {
            let target = inputs.target.map_or_else(|| "the Orchestrator".to_owned(), Target::to_string);
            (reason::UNKNOWN, format!("waiting for {target}"))
        }
    }
}

fn expired(inputs: &StatusInputs<'_>) -> String {
    format!(
        "the ruleset expired at {}; set spec.expires to a later time to reactivate it",
        inputs.spec.expires.as_ref().map(|at| at.0.to_string()).unwrap_or_default()
    )
}

#[cfg(test)]
mod tests;
