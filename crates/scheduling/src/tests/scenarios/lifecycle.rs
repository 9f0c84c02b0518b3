//! Endings, chains, and the triage and alerts that follow them.

use types::{
    CorpusId, DestinationSpec, FileOrdinal, RulesetId, SegmentOrdinal, Tenant, Timestamp,
    lifecycle::{
        Change::{self, Other, SameMatches},
        Comparison, Due,
        EndReason::{self, Deleted, Replaced, Touched},
        Ended, Fate, Notify, Step, Transition,
    },
};

use super::disabled_rules::commit;
use crate::{
    AttemptResult, Capabilities, Command, FindingsJournal, RescanScope, ScanDone, Triage,
    TriageState::{self, FalsePositive, InProgress, New, Resolved},
    UpdateTriage,
    tests::harness::{Scenario, destination_spec, found, put_destination},
};

const CORPUS: CorpusId = CorpusId(1);
const RULES: RulesetId = RulesetId(1);

/// Returns a hunt with findings in 2 segments, and a destination that also receives triage.
fn start() -> Scenario {
    let (mut scenario, ..) = Scenario::with_segments(2);
    commit(&mut scenario, Command::EnableLifecycle);
    (0..2).for_each(|_| scenario.scan_next(&found(1, 1, &[])));
    scenario.accept(put_destination("hook", DestinationSpec { triage: true, ..destination_spec() }, true));
    scenario
}

fn ended_entries(ended: &[(u32, u32, u64, EndReason)]) -> Vec<Ended> {
    let ended = ended.iter().map(|&(segment, file, key_hash, reason)| Ended {
        segment: SegmentOrdinal(segment),
        file: FileOrdinal(file),
        key_hash,
        reason,
    });
    ended.collect()
}

/// Lists one new segment, and ends each `(segment, file, key hash, reason)`.
fn list(scenario: &mut Scenario, ended: &[(u32, u32, u64, EndReason)]) {
    let ended = ended_entries(ended);
    let gone = ended.iter().map(|it| (it.segment, vec![it.file])).collect();
    let (listing, segments) = (scenario.start_listing(CORPUS), vec![scenario.segment(10)]);
    commit(scenario, Command::AppendTracked { lease: listing.lease, segments, gone, ended });
    scenario.finish_listing(&listing);
}

/// Ends an entry with the key hash 7 as replaced, and stores no new version.
fn confirm_change(scenario: &mut Scenario) {
    let (listing, ended) = (scenario.start_listing(CORPUS), ended_entries(&[(0, 5, 7, Replaced)]));
    let gone = vec![(SegmentOrdinal(0), vec![FileOrdinal(5)])];
    commit(scenario, Command::AppendTracked { lease: listing.lease, segments: Vec::new(), gone, ended });
    scenario.finish_listing(&listing);
}

/// Commits a comparison for the pending segment, and returns its planned alerts.
fn scan(scenario: &mut Scenario, comparison: Comparison) -> Vec<Due> {
    let job = scenario.grant_to("scanner").unwrap();
    let done = ScanDone { matched: 1, findings: 9, comparison: Some(Box::new(comparison)), ..ScanDone::default() };
    commit(scenario, Command::SettleAttempt { lease: job.lease, results: job.results(&AttemptResult::Done(done)) });
    scenario.assert_portable();
    let entry = scenario.entries().into_iter().find(|entry| entry.segment == job.segment()).unwrap();
    entry.plan.map(|plan| plan.due.clone()).unwrap_or_default()
}

fn step(earlier: u128, id: u128, change: Change) -> Step {
    Step { id, earlier, earlier_shared: None, earlier_found: Some(Timestamp(5)), change, has_returned: false }
}

fn replace(scenario: &mut Scenario, earlier: u128, id: u128, change: Change) -> (u128, Transition, Notify) {
    list(scenario, &[]);
    let due = scan(scenario, Comparison { steps: vec![step(earlier, id, change)], ..Comparison::default() })[0];
    (due.alert, due.transition, due.notify)
}

fn bring_back(scenario: &mut Scenario, id: u128) -> Option<Due> {
    list(scenario, &[]);
    scan(scenario, Comparison { returned: vec![id], ..Comparison::default() }).pop()
}

/// Sets a state and an assignee, or forgets the findings if `state` is `None`.
fn set(scenario: &mut Scenario, findings: &[u128], state: Option<TriageState>) {
    let (tenant, findings, user) = (Tenant::default(), findings.to_vec(), "ada".to_owned());
    let (assignee, forget) = (state.map(|_| "bo".to_owned()), state.is_none());
    commit(
        scenario,
        Command::UpdateTriage(UpdateTriage { tenant, findings, state, note: None, assignee, forget, user }),
    );
}

fn triage(scenario: &Scenario) -> &Triage {
    scenario.state.triage(&Tenant::default()).unwrap()
}

fn states<const N: usize>(scenario: &Scenario, ids: [u128; N]) -> [TriageState; N] {
    ids.map(|id| triage(scenario).get(id).map_or(New, |decision| decision.state))
}

fn endings(scenario: &Scenario, key_hash: u64) -> Vec<(u32, u32, bool)> {
    let endings = scenario.coverage(CORPUS, RULES).endings(key_hash);
    endings.iter().map(|it| (it.segment.0, it.file.0, it.is_interrupted)).collect()
}

impl Scenario {
    /// Sets up endings, a continued and a reopened chain, and their queued alerts.
    pub(in crate::tests) fn with_chains() -> Self {
        let mut scenario = start();
        set(&mut scenario, &[20], Some(Resolved));
        list(&mut scenario, &[(0, 0, 1, Replaced), (0, 1, 2, Deleted), (1, 2, 3, Replaced)]);
        let comparison = Comparison {
            steps: vec![step(10, 11, SameMatches)],
            returned: vec![20],
            unchanged: vec![4],
            fates: vec![(1, Fate::Carried)],
            rules: vec![("shell".to_owned(), "web.yar".to_owned())],
            relisted: vec![(0, 1)],
        };
        scan(&mut scenario, comparison);
        set(&mut scenario, &[11], Some(InProgress));
        scenario
    }

    /// Like [`Self::with_chains`], but one chain is trimmed and the other is removed.
    pub(in crate::tests) fn with_shortened_chains() -> Self {
        let mut scenario = Self::with_chains();
        replace(&mut scenario, 11, 12, SameMatches);
        set(&mut scenario, &[20], None);
        confirm_change(&mut scenario);
        scenario
    }
}

#[test]
fn each_return_of_a_resolved_finding_reopens_it_under_a_new_alert_id() {
    let (mut scenario, mut alerts) = (start(), vec![1]);
    for round in 0..2 {
        set(&mut scenario, &[alerts[round]], Some(Resolved));
        let due = bring_back(&mut scenario, 1).unwrap();
        assert_eq!((due.transition, alerts.contains(&due.alert)), (Transition::Reopened, false));
        let decision = triage(&scenario).get(1).unwrap();
        assert_eq!((decision.state, decision.assignee.as_str()), (New, "bo"));
        assert_eq!(triage(&scenario).history(1).filter(|it| it.state == Resolved).count(), round + 1);
        alerts.push(due.alert);
    }
    assert_eq!(bring_back(&mut scenario, 1).map(|it| (it.alert, it.notify)), Some((alerts[2], Notify::Again)));
}

#[test]
fn open_work_follows_the_chain_and_its_first_id_closes_it() {
    let mut scenario = start();
    set(&mut scenario, &[1], Some(InProgress));
    let decision = triage(&scenario).get(1).cloned();
    assert_eq!(replace(&mut scenario, 1, 2, SameMatches), (1, Transition::Continued, Notify::IfUndelivered));
    assert_eq!((triage(&scenario).get(2), triage(&scenario).is_started(1)), (decision.as_ref(), false));
    assert_eq!(triage(&scenario).pin_of(2).unwrap().segment, SegmentOrdinal(2));

    set(&mut scenario, &[1], Some(Resolved));
    assert_eq!(states(&scenario, [1, 2]), [Resolved, Resolved]);
    let outbox = scenario.state.alerts(&Tenant::default()).unwrap().outbox_of(crate::Lane::Retroactive);
    let changes = outbox.triage_entries().flat_map(|(_, entry)| &entry.changes);
    let events: Vec<_> = changes.map(|it| (it.findings.clone(), it.alerts.clone())).collect();
    assert_eq!(events, [(vec![1], vec![]), (vec![2], vec![(2, 1)])]);
}

#[test]
fn same_name_members_both_follow_their_triage_from_before_the_upgrade() {
    for (before, after, transition) in
        [(Resolved, New, Transition::Reopened), (InProgress, InProgress, Transition::Continued)]
    {
        let (mut scenario, ..) = Scenario::with_segments(2);
        set(&mut scenario, &[1], Some(before));
        commit(&mut scenario, Command::EnableLifecycle);
        (0..2).for_each(|_| scenario.scan_next(&found(1, 1, &[])));
        scenario.accept(put_destination("hook", destination_spec(), true));
        list(&mut scenario, &[]);
        let steps = vec![step(1, 3, SameMatches), Step { earlier_shared: Some(1), ..step(2, 4, SameMatches) }];
        let due = scan(&mut scenario, Comparison { steps, ..Comparison::default() });
        assert_eq!([due[0].transition, due[1].transition], [transition; 2]);
        assert_eq!(states(&scenario, [3, 4]), [after; 2]);
        assert_eq!(triage(&scenario).get(4).unwrap().assignee, "bo");
        assert!(!triage(&scenario).is_started(2));
    }
}

#[test]
fn repeated_step_reopens_only_after_a_false_positive() {
    let mut scenario = start();
    replace(&mut scenario, 1, 2, Other);
    set(&mut scenario, &[2], Some(Resolved));
    assert_eq!(replace(&mut scenario, 1, 2, Other), (2, Transition::Continued, Notify::IfUndelivered));
    assert_eq!(states(&scenario, [2]), [Resolved]);
    set(&mut scenario, &[1], Some(FalsePositive));
    assert_eq!(replace(&mut scenario, 1, 2, Other).1, Transition::Reopened);
}

#[test]
fn false_positive_never_covers_other_content() {
    let mut scenario = start();
    set(&mut scenario, &[1], Some(FalsePositive));
    assert_eq!(bring_back(&mut scenario, 1), None);
    assert_eq!(replace(&mut scenario, 1, 2, SameMatches), (2, Transition::Reopened, Notify::New));
    assert_eq!(replace(&mut scenario, 2, 3, Other), (3, Transition::Continued, Notify::New));
    set(&mut scenario, &[2], Some(FalsePositive));
    assert_eq!(states(&scenario, [1, 2, 3]), [FalsePositive, FalsePositive, New]);
}

#[test]
fn earlier_id_cannot_close_a_reopened_item_even_after_trimming() {
    let mut scenario = start();
    set(&mut scenario, &[1], Some(Resolved));
    for id in 2..5 {
        replace(&mut scenario, id - 1, id, Other);
        set(&mut scenario, &[1], Some(Resolved));
        assert_eq!(states(&scenario, [id]), [New]);
    }
    assert!(scenario.state.chain(&Tenant::default(), 2).is_none());
}

#[test]
fn full_triage_still_reopens_and_alerts() {
    let mut scenario = start();
    set(&mut scenario, &Vec::from_iter(1..=10), Some(Resolved));
    assert_eq!(replace(&mut scenario, 1, 11, SameMatches), (11, Transition::Reopened, Notify::New));
    assert_eq!(bring_back(&mut scenario, 2).unwrap().transition, Transition::Reopened);
    assert_eq!(states(&scenario, [1, 11, 2]), [Resolved, New, New]);
}

#[test]
fn eviction_removes_the_oldest_untriaged_chains() {
    let (mut scenario, tenant) = (start(), Tenant::default());
    set(&mut scenario, &[1], Some(InProgress));
    for id in 1..10 {
        replace(&mut scenario, id, id + 100, Other);
    }
    let items: Vec<_> = scenario.state.chains_after(&tenant, 0).iter().map(|chain| chain.item()).collect();
    assert_eq!(items, [1, 4, 5, 6, 7, 8, 9]);
    assert_eq!(scenario.state.chain_revisions(&tenant), (11, 11));
}

#[test]
fn endings_survive_merges_and_rescans() {
    let mut scenario = start();
    list(&mut scenario, &[(1, 3, 7, Replaced), (1, 3, 7, Deleted), (1, 10, 7, Deleted), (1, 4, 8, Deleted)]);
    scenario.merge(CORPUS, &[0, 1]);
    assert_eq!(endings(&scenario, 7), [(3, 13, false)]);

    let (mut journal, merged) = (FindingsJournal::new(&scenario.state, Tenant::default()), SegmentOrdinal(3));
    scan(&mut scenario, Comparison { fates: vec![(1, Fate::Touched), (99, Fate::Carried)], ..Comparison::default() });
    journal.update(&scenario.state);
    assert!(journal.changes_after(0).unwrap().contains(&(CORPUS, merged, RULES)));
    let scope = RescanScope::Everything { before: Timestamp(u64::MAX) };
    scenario.accept(Command::Rescan { hunts: vec![(CORPUS, RULES)], scope });
    assert_eq!((endings(&scenario, 7), endings(&scenario, 8)), (vec![], vec![(3, 14, true)]));
    assert_eq!(scenario.coverage(CORPUS, RULES).carried_of(merged), [13]);
    assert_eq!(scenario.state.corpus(CORPUS).unwrap().end_reason(merged, FileOrdinal(13)), Some(Touched));
}

#[test]
fn deleting_an_unscanned_successor_interrupts_the_ending() {
    let mut scenario = start();
    list(&mut scenario, &[(0, 0, 7, Replaced)]);
    list(&mut scenario, &[(2, 0, 7, Deleted)]);
    assert_eq!(endings(&scenario, 7), [(0, 0, true)]);
    let is_tracked = |segment| scenario.state.lifecycle_flags(CORPUS, RULES, SegmentOrdinal(segment)).is_tracked;
    assert_eq!([1, 2].map(is_tracked), [false, true]);
}

#[test]
fn endings_are_bounded_per_key_and_per_hunt() {
    let mut scenario = start();
    list(&mut scenario, &[0, 1, 2, 3, 4].map(|file| (0, file, 7, Replaced)));
    list(&mut scenario, &[0, 1, 2, 3, 4].map(|file: u32| (1, file, u64::from(file), Deleted)));
    assert_eq!(endings(&scenario, 7), [4, 3, 2, 1].map(|file| (0, file, false)));
    assert_eq!([0, 1, 2, 3, 4].map(|key| endings(&scenario, key).len()), [0, 0, 1, 1, 1]);
}

#[test]
fn return_after_pruning_reopens_under_a_new_alert_id() {
    let (mut scenario, mut alerts) = (start(), vec![1]);
    for _ in 0..2 {
        set(&mut scenario, &[1], Some(Resolved));
        set(&mut scenario, &[1], None);
        scenario.wait_ms(1);
        let due = bring_back(&mut scenario, 1).unwrap();
        assert_eq!((due.transition, alerts.contains(&due.alert)), (Transition::Reopened, false));
        assert_eq!(scenario.state.triage_owner(&Tenant::default(), due.alert), 1);
        alerts.push(due.alert);
    }
    assert_eq!(bring_back(&mut scenario, 1).map(|it| (it.alert, it.notify)), Some((alerts[2], Notify::Again)));
}

#[test]
fn finding_resolved_before_the_upgrade_reopens_only_if_it_returns_afterwards() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    scenario.scan_next(&found(2, 2, &[]));
    scenario.accept(put_destination("hook", destination_spec(), true));
    set(&mut scenario, &[1, 2], Some(Resolved));
    let may_have_returned = |scenario: &Scenario, segment| {
        let flags = scenario.state.lifecycle_flags(CORPUS, RULES, SegmentOrdinal(segment));
        flags.is_tracked && flags.is_fresh
    };

    // Finding 1 returns before the upgrade, and is scanned after it.
    scenario.list(CORPUS, &[10]);
    commit(&mut scenario, Command::EnableLifecycle);
    assert!(!may_have_returned(&scenario, 1));
    scenario.scan_next(&found(1, 1, &[]));

    // Its file is touched, and finding 2 returns.
    list(&mut scenario, &[(1, 0, 7, Replaced)]);
    assert!(may_have_returned(&scenario, 2));
    assert_eq!(endings(&scenario, 7), [(1, 0, false)]);
    let steps = vec![step(1, 1, Change::SameContent)];
    let due = scan(&mut scenario, Comparison { steps, returned: vec![2], ..Comparison::default() });
    assert!(matches!(due[..], [Due { finding: 2, transition: Transition::Reopened, alert, .. }] if alert != 2));
    assert_eq!(states(&scenario, [1, 2]), [Resolved, New]);
}

/// Quadratic work would exceed the test's time limit. Eviction runs last, so the tables reach their full size.
#[test]
fn commands_with_100_000_endings_or_steps_are_applied() {
    let (mut scenario, ..) = Scenario::with_segments(0);
    scenario.accept(Command::EnableLifecycle);
    scenario.list(CORPUS, &[4_000; 25]);
    (0..25).for_each(|_| scenario.scan_next(&found(1, 1, &[])));
    let ended: Vec<_> = (0..100_000_u32).map(|at| (at / 4_000, at % 4_000, u64::from(at), Deleted)).collect();
    let ended = ended_entries(&ended);
    let (listing, segments) = (scenario.start_listing(CORPUS), vec![scenario.segment(10)]);
    scenario.accept(Command::AppendTracked { lease: listing.lease, segments, gone: Vec::new(), ended });
    scenario.finish_listing(&listing);
    assert_eq!(endings(&scenario, 99_999), [(24, 3_999, true)]);

    let steps = (0..100_000).map(|id| step(id, id + 100_000, Other)).collect();
    let comparison = Some(Box::new(Comparison { steps, ..Comparison::default() }));
    scenario.scan_next(&AttemptResult::Done(ScanDone {
        matched: 1,
        findings: 100_000,
        comparison,
        ..ScanDone::default()
    }));
    assert_eq!(scenario.state.triage_owner(&Tenant::default(), 99_999), 199_999);
}

#[test]
fn arrivals_follow_touches_and_merges() {
    let mut scenario = start();
    set(&mut scenario, &[1], Some(Resolved));
    list(&mut scenario, &[]);
    scan(&mut scenario, Comparison::default());
    scenario.wait_ms(1);
    list(&mut scenario, &[(2, 0, 7, Replaced)]);
    scan(&mut scenario, Comparison { relisted: vec![(1, 1), (2, 0), (99, 0)], ..Comparison::default() });
    scenario.merge(CORPUS, &[2, 3]);
    let corpus = scenario.state.corpus(CORPUS).unwrap();
    let [old, touched, repaired, new] =
        [0, 11, 12, 13].map(|file| corpus.arrival(SegmentOrdinal(4), FileOrdinal(file)));
    assert!(old.is_some() && old < new);
    assert_eq!((touched, repaired), (old, None));
}

#[test]
fn confirmed_change_is_a_deletion_if_the_next_listing_lacks_the_file() {
    for (successor, was_deleted) in [(2, false), (3, true)] {
        let mut scenario = start();
        set(&mut scenario, &[1], Some(Resolved));
        confirm_change(&mut scenario);
        for is_due in [false, true] {
            assert_eq!(scenario.coverage(CORPUS, RULES).successor_due(7).is_some(), is_due);
            scenario.wait_ms(1);
            list(&mut scenario, &[]);
        }
        list(&mut scenario, &[(successor, 0, 7, Replaced)]);
        assert_eq!(endings(&scenario, 7), [(0, 5, was_deleted)]);
    }
}

#[test]
fn possible_return_is_left_to_a_worker_that_compares() {
    let mut scenario = start();
    set(&mut scenario, &[1], Some(Resolved));
    list(&mut scenario, &[]);
    let session = scenario.session("upgraded");
    scenario.planner.set_capabilities(session, Capabilities { compares: true, ..Capabilities::default() });
    assert!(scenario.grant_to("scanner").is_none());
    assert!(scenario.grant_to("upgraded").is_some());
}

#[test]
fn untriaged_version_of_a_pruned_item_returns_under_a_new_alert_id() {
    let mut scenario = start();
    replace(&mut scenario, 1, 2, Other);
    set(&mut scenario, &[2], Some(Resolved));
    set(&mut scenario, &[2], None);
    let due = bring_back(&mut scenario, 1).unwrap();
    assert_eq!((due.transition, [1, 2].contains(&due.alert)), (Transition::Reopened, false));
}

#[test]
fn edits_keep_the_time_of_a_resolution() {
    let mut scenario = start();
    let [first, second, third, open, again] = [Resolved, Resolved, Resolved, New, Resolved].map(|state| {
        scenario.wait_ms(1);
        let (tenant, findings, user) = (Tenant::default(), vec![1], "ada".to_owned());
        let (state, note) = (Some(state), Some(scenario.state.now().0.to_string()));
        let update = UpdateTriage { tenant, findings, state, note, assignee: None, forget: false, user };
        commit(&mut scenario, Command::UpdateTriage(update));
        triage(&scenario).get(1).unwrap().resolved_at()
    });
    assert_eq!([second, third, open], [first, first, None]);
    assert!(first.is_some() && again > first);
}
