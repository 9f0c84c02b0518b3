//! Checks random histories against the reference model and the invariants after every step.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    panic::{AssertUnwindSafe, catch_unwind},
};

use proptest::{
    prelude::*,
    strategy::ValueTree,
    test_runner::{TestCaseError, TestRunner},
};

use super::{
    grantable::grantable,
    history::{Kind, Leader},
    invariants::{SerializationInvariants, consistent_effects, kept_results},
};
use crate::{
    Command, Event, EventReason, Lane, QueryChange, Stamp, State,
    invariants::{Invariants, Step},
    model::{Model, SliceCheck},
};

const COMMANDS: usize = 200;
/// Number of commands after which another model is initialized from the current state.
const REINIT_INTERVAL: usize = 40;

fn kind() -> impl Strategy<Value = Kind> {
    prop_oneof![
        2 => Just(Kind::PutCorpus),
        3 => Just(Kind::Push),
        2 => Just(Kind::SetState),
        1 => Just(Kind::DeleteCorpus),
        6 => Just(Kind::Approvals),
        3 => Just(Kind::Open),
        2 => Just(Kind::End),
        25 => Just(Kind::Plan),
        8 => Just(Kind::Commit),
        4 => Just(Kind::InvalidGrant),
        36 => Just(Kind::SettleScan),
        12 => Just(Kind::SettleListing),
        3 => Just(Kind::SettleEndedLease),
        1 => Just(Kind::AllocateNode),
        4 => Just(Kind::Rescan),
        2 => Just(Kind::SetShare),
        5 => Just(Kind::Retention),
        5 => Just(Kind::Triage),
        3 => Just(Kind::Tokens),
        8 => Just(Kind::Alerts),
        4 => Just(Kind::Feeds),
        10 => Just(Kind::GrantJob),
        14 => Just(Kind::SettleJob),
        8 => Just(Kind::Expire),
    ]
}

/// Generates the steps of a history. The first ones create corpora, rulesets and a session.
pub(super) fn steps() -> impl Strategy<Value = Vec<(Kind, u64)>> {
    let opening = [Kind::PutCorpus, Kind::Push, Kind::Open, Kind::PutCorpus, Kind::Push, Kind::Plan];
    let opening = opening.map(|kind| (Just(kind), any::<u64>()));
    let rest = prop::collection::vec((kind(), any::<u64>()), COMMANDS - 6);
    (opening, rest).prop_map(|(opening, rest)| opening.into_iter().chain(rest).collect())
}

/// Like [`steps`], but half of the histories also use policies, assignees and identities.
pub(super) fn steps_with_format_12() -> impl Strategy<Value = Vec<(Kind, u64)>> {
    (steps(), any::<bool>()).prop_map(|(steps, is_upgraded)| {
        let replace = |(kind, seed): (Kind, u64)| match is_upgraded && seed % 6 == 2 {
            true => (Kind::Format12, seed),
            false => (kind, seed),
        };
        steps.into_iter().map(replace).collect()
    })
}

/// Like [`steps_with_format_12`], but half of the histories also raise archive formats and repair manifests, which
/// discards many results, and advance segments.
pub(super) fn steps_with_raises() -> impl Strategy<Value = Vec<(Kind, u64)>> {
    (steps_with_format_12(), any::<bool>()).prop_map(|(steps, raises)| {
        let replace = |(kind, seed): (Kind, u64)| match seed % 32 {
            1 if raises => (Kind::RaiseFormats, seed),
            3 | 5 if raises => (Kind::RepairManifest, seed),
            7 | 9 | 11 if raises => (Kind::Advance, seed),
            _ => (kind, seed),
        };
        steps.into_iter().map(replace).collect()
    })
}

/// Like [`steps_with_raises`], but half of the histories also have queries and the effects of versions.
fn steps_with_format_15() -> impl Strategy<Value = Vec<(Kind, u64)>> {
    (steps_with_raises(), any::<bool>())
        .prop_map(|(steps, is_upgraded)| if is_upgraded { with_format_15(steps) } else { steps })
}

/// Replaces some steps with those of log format 15.
fn with_format_15(steps: Vec<(Kind, u64)>) -> Vec<(Kind, u64)> {
    let replace = |(kind, seed): (Kind, u64)| match (seed >> 32) % 100 {
        0..12 => (Kind::Effects, seed),
        12..18 => (Kind::Query, seed),
        18 => (Kind::ExpireQuery, seed),
        _ => (kind, seed),
    };
    steps.into_iter().map(replace).collect()
}

/// Like [`steps_with_format_15`], but half of the histories also have datasets, checks and quiet versions.
pub(super) fn steps_with_datasets() -> impl Strategy<Value = Vec<(Kind, u64)>> {
    (steps_with_format_15(), any::<bool>())
        .prop_map(|(steps, has_datasets)| if has_datasets { with_datasets(steps) } else { steps })
}

/// Replaces some steps with changes of datasets and checks, and with quiet versions.
fn with_datasets(steps: Vec<(Kind, u64)>) -> Vec<(Kind, u64)> {
    let replace = |(kind, seed): (Kind, u64)| match (seed >> 16) % 100 {
        0..15 => (Kind::Datasets, seed),
        15..18 => (Kind::Quiet, seed),
        _ => (kind, seed),
    };
    steps.into_iter().map(replace).collect()
}

fn run(steps: &[(Kind, u64)], log: &mut Vec<(Stamp, Command)>) {
    let (mut state, mut model, mut leader) = (State::default(), Model::default(), Leader::new());
    let (mut invariants, mut encoded) = (Invariants::default(), SerializationInvariants::default());
    let (mut restarted_model, no_differences) = (Model::default(), Vec::<String>::new());
    for (at, (kind, seed)) in steps.iter().enumerate() {
        let (stamp, command) = leader.step(&state, *kind, *seed);
        log.push((stamp, command.clone()));
        let before = state.clone();
        let events = state.apply(stamp, command.clone());
        if SliceCheck::can_follow(&before, &command) {
            assert_eq!(events, model.apply(stamp, command.clone()));
            assert_eq!(events, restarted_model.apply(stamp, command.clone()));
        } else {
            model = Model::from_state(&state);
            restarted_model = Model::from_state(&state);
        }
        leader.on_event(&state, &events);
        assert_eq!(model.differences(&state), no_differences);
        if at % REINIT_INTERVAL == REINIT_INTERVAL - 1 {
            assert_eq!(restarted_model.differences(&state), no_differences, "model initialized from an earlier state");
            restarted_model = Model::from_state(&state);
            assert_eq!(restarted_model.differences(&state), no_differences, "model initialized from the current state");
        }
        let (now, after) = (leader.now(), &state);
        let grantable = Some(grantable(&model, now));
        let step = Step { before: &before, stamp, command: &command, events: &events, after, grantable, now };
        invariants.check(&step);
        encoded.check(&step);
        consistent_effects::check(&step);
        kept_results::check(&step);
    }
}

/// Returns the configuration for properties of histories. `PROPTEST_*` variables override it.
pub(super) fn config(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 5_000, ..config(testkit::budget(8, 300)) })]

    #[test]
    fn state_matches_the_reference_model(steps in steps_with_datasets()) {
        let mut log = Vec::new();
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| run(&steps, &mut log))) {
            return Err(TestCaseError::fail(format_history(&log, panic.as_ref())));
        }
    }
}

/// Formats the commands of a failed history, for use in a regression test.
fn format_history(log: &[(Stamp, Command)], panic: &(dyn std::any::Any + Send)) -> String {
    let message = panic.downcast_ref::<String>().map(String::as_str);
    let message = message.or(panic.downcast_ref::<&str>().copied()).unwrap_or("panicked");
    let mut text = format!("{message}\nafter these commands:\n");
    for (stamp, command) in log {
        writeln!(text, "    state.apply({stamp:?}, {command:?});").expect("writing to a String cannot fail");
    }
    text
}

/// Returns labels for the special cases that an event represents, such as a merge that omits files.
fn rare_cases(state: &State, event: &Event) -> Vec<&'static str> {
    let cases = match *event {
        Event::SegmentsMerged { corpus, segment, omitted, .. } => vec![
            ("merge that omits files", omitted > 0),
            ("merge of findings", state.coverage_of(corpus).any(|(_, it)| it.findings_of(segment).is_some())),
        ],
        Event::ListingSettled { corpus } => {
            let corpus = state.corpus(corpus).unwrap();
            vec![("completed listing by ranges", corpus.discovery.has_ranges() && !corpus.is_listing())]
        }
        _ => Vec::new(),
    };
    cases.into_iter().filter(|(_, applies)| *applies).map(|(name, _)| name).collect()
}

#[test]
fn histories_with_containers_match_the_reference_model() {
    let (mut runner, mut log) = (TestRunner::deterministic(), Vec::new());
    for _ in 0..testkit::budget(4, 20) {
        let mut steps = steps_with_format_12().new_tree(&mut runner).unwrap().current();
        steps.iter_mut().skip(6).step_by(25).for_each(|(kind, _)| *kind = Kind::Containers);
        run(&steps, &mut log);
    }
    assert!(log.iter().any(|(_, command)| format!("{command:?}").contains("ContainerBytes")));
}

/// Returns labels for the features of log format 15 that a command has used, or that the state after it shows.
fn format_15_cases(command: &Command, events: &[Event], state: &State) -> Vec<&'static str> {
    let mut cases = Vec::new();
    let is_effective = !matches!(events, [] | [Event::Rejected { .. }]);
    if let Command::Query(command) = command
        && is_effective
    {
        cases.push(match command.change {
            QueryChange::Start { .. } => "start",
            QueryChange::Refresh => "refresh",
            QueryChange::Cancel => "cancel",
            QueryChange::Finish { .. } => "finish",
            QueryChange::Deploy { .. } => "deploy",
            QueryChange::Delete => "delete",
            QueryChange::Expire => "expire",
        });
    }
    for (tenant, effects) in state.all_effects() {
        for record in effects.rulesets.values().flat_map(|ruleset| ruleset.records.values()) {
            let applies =
                [("restored loss", record.restored() > 0), ("acknowledgement", record.acknowledged.is_some())];
            cases.extend(applies.into_iter().filter(|(_, applies)| *applies).map(|(name, _)| name));
        }
        let entries = state.outbox(tenant, Lane::Retroactive).into_iter().flat_map(|outbox| outbox.triage_entries());
        for origin in entries.filter_map(|(_, entry)| entry.origin.as_ref()) {
            cases.push(if origin.reason == EventReason::Returned { "reopened ticket" } else { "closed ticket" });
        }
    }
    cases
}

/// Checks the first history in which each case occurs, so that the model sees all of them whatever the commit's seed.
#[test]
fn histories_with_queries_and_effects_match_the_reference_model() {
    let queries = ["start", "refresh", "cancel", "finish", "deploy", "delete", "expire"];
    let effects = ["restored loss", "acknowledgement", "closed ticket", "reopened ticket"];
    let mut missing: BTreeSet<_> = queries.into_iter().chain(effects).collect();
    let mut runner = TestRunner::deterministic();
    for _ in 0..300 {
        let steps = with_format_15(steps_with_format_12().new_tree(&mut runner).unwrap().current());
        let (mut state, mut leader, mut is_new) = (State::default(), Leader::new(), false);
        for (kind, seed) in &steps {
            let (stamp, command) = leader.step(&state, *kind, *seed);
            let events = state.apply(stamp, command.clone());
            leader.on_event(&state, &events);
            for case in format_15_cases(&command, &events, &state) {
                is_new |= missing.remove(case);
            }
        }
        if is_new {
            let mut log = Vec::new();
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| run(&steps, &mut log))) {
                panic!("{}", format_history(&log, panic.as_ref()));
            }
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("no history has {missing:?}");
}

#[test]
fn histories_with_checks_match_the_reference_model() {
    let mut runner = TestRunner::deterministic();
    let mut checks = 0;
    for _ in 0..testkit::budget(6, 300) {
        let steps = with_datasets(steps_with_raises().new_tree(&mut runner).unwrap().current());
        let mut log = Vec::new();
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| run(&steps, &mut log))) {
            panic!("{}", format_history(&log, panic.as_ref()));
        }
        checks += count_checks(log);
    }
    assert!(checks > 0, "no history has a check");
}

#[test]
fn histories_with_deleted_corpora_match_the_reference_model() {
    let mut runner = TestRunner::deterministic();
    let mut returns = 0;
    for _ in 0..testkit::budget(8, 300) {
        let mut steps = steps_with_datasets().new_tree(&mut runner).unwrap().current();
        for (kind, _) in steps.iter_mut().skip(50).step_by(14) {
            *kind = Kind::Deletion;
        }
        let mut log = Vec::new();
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| run(&steps, &mut log))) {
            panic!("{}", format_history(&log, panic.as_ref()));
        }
        returns += count_returns(log);
    }
    assert!(returns > 0, "no corpus returns with findings");
}

/// Counts the corpora in a log that have findings as soon as they are added.
fn count_returns(log: Vec<(Stamp, Command)>) -> usize {
    let mut state = State::default();
    let mut returns = 0;
    for (stamp, command) in log {
        for event in state.apply(stamp, command) {
            if let Event::CorpusPut { corpus, created: true } = event {
                returns += usize::from(state.coverage_of(corpus).any(|(_, hunt)| hunt.findings().next().is_some()));
            }
        }
    }
    returns
}

/// Counts the results of checks that a log commits.
fn count_checks(log: Vec<(Stamp, Command)>) -> usize {
    let mut state = State::default();
    let mut checks = 0;
    for (stamp, command) in log {
        let before = state.clone();
        for event in state.apply(stamp, command) {
            if let Event::SegmentDone { corpus, segment, ruleset, version } = event {
                checks += usize::from(!before.coverage(corpus, ruleset).unwrap().is_pending(segment, version));
            }
        }
    }
    checks
}

#[test]
fn generator_advances_segments() {
    let mut runner = TestRunner::deterministic();
    let advances = |_: &u32| {
        let (mut state, mut leader) = (State::default(), Leader::new());
        steps_with_raises().new_tree(&mut runner).unwrap().current().into_iter().any(|(kind, seed)| {
            let (stamp, command) = leader.step(&state, kind, seed);
            let events = state.apply(stamp, command);
            leader.on_event(&state, &events);
            matches!(events.as_slice(), [Event::SegmentsAdvanced { segments: 1.., .. }])
        })
    };
    assert_eq!((0..300).filter(advances).take(10).count(), 10);
}

/// Guards against a broken generator, which would make the property above vacuously true.
#[test]
fn generator_covers_every_event_with_mostly_valid_commands() {
    let mut counts: BTreeMap<String, u32> = BTreeMap::new();
    let mut runner = TestRunner::deterministic();
    for _ in 0..60 {
        let (mut state, mut leader) = (State::default(), Leader::new());
        for (kind, seed) in steps().new_tree(&mut runner).expect("the strategy rejects no values").current() {
            let (stamp, command) = leader.step(&state, kind, seed);
            let events = state.apply(stamp, command);
            leader.on_event(&state, &events);
            for event in events {
                for case in rare_cases(&state, &event) {
                    *counts.entry(case.to_owned()).or_default() += 1;
                }
                let text = format!("{event:?}");
                let name = text.split([' ', '{']).next().expect("an event starts with its name");
                let rejection = text
                    .strip_prefix("Rejected { rejection: ")
                    .and_then(|rejection| rejection.split([' ', '}']).next());
                *counts
                    .entry(rejection.map_or(name.to_owned(), |rejection| format!("Rejected {rejection}")))
                    .or_default() += 1;
            }
        }
    }
    for name in [
        "CorpusPut",
        "RulesetPut",
        "RulesetStateSet",
        "SessionOpened",
        "SessionEnded",
        "LeaseGranted",
        "LeaseEnded",
        "SegmentDone",
        "AttemptFailed",
        "SegmentAbandoned",
        "SegmentsAppended",
        "ListingSettled",
        "NodeAllocated",
        "RescanScheduled",
        "HuntDeleted",
        "VersionDeleted",
        "CorpusDeleted",
        "CorpusSuspended",
        "CorpusResumed",
        "ShareSet",
        "ReplayQueued",
        "SegmentsMerged",
        "SegmentsDropped",
        "CompactionFailed",
        "merge that omits files",
        "merge of findings",
        "completed listing by ranges",
        "Rejected UnknownCorpus",
        "Rejected UnknownRuleset",
        "Rejected SessionNotLive",
        "Rejected LeaseNotLive",
        "Rejected NotPending",
        "Rejected WrongWork",
        "Rejected UrlImmutable",
        "Rejected Malformed",
        "Rejected StaleProgress",
        "Rejected StalePoll",
        "Rejected ApprovalMismatch",
    ] {
        assert!(counts.get(name).is_some_and(|count| *count >= 5), "{name} in {counts:#?}");
    }
    let rejected: u32 = counts.iter().filter(|(name, _)| name.starts_with("Rejected")).map(|(_, count)| count).sum();
    let all: u32 = counts.values().sum();
    assert!(rejected * 4 < all, "{counts:#?}");
}
