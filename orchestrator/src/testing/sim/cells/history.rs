//! Follows each tenant through the logs of both cells, and checks the invariants after every command.

use std::collections::{BTreeMap, BTreeSet};

use scheduling::{CellCommand, Command, Event, HuntView, MoveStep, Phase, State, Work, invariants::Step};
use types::{CorpusId, CorpusKey, LeaseId, RulesetId, RulesetKey, RulesetVersion, SegmentOrdinal, Tenant};

use super::summary::{Summary, receipts};
use crate::testing::sim::tally;

const COMMITTED: &str = "a move committed";
const REVERSED: &str = "a tenant returned to a cell that it had left";
const ABORTED: &str = "a move was aborted before the write fence";
const THAWED: &str = "a move was aborted behind the write fence";
const REVOKED: &str = "a scan was revoked";
const SCANNED_DURING_MOVE: &str = "a segment was scanned while its tenant was copied";
const FENCED: &str = "the write fence rejected a write";
const STALE_COPY: &str = "an outdated copy reached the target";
const REPEATED_STEP: &str = "a step was repeated";
pub(super) const EVENTS: &[&str] =
    &[COMMITTED, REVERSED, ABORTED, THAWED, REVOKED, SCANNED_DURING_MOVE, FENCED, STALE_COPY, REPEATED_STEP];

pub(super) struct History {
    tenants: BTreeMap<Tenant, TenantHistory>,
    /// The committed results that are currently valid, for each hunt.
    results: BTreeMap<(CorpusKey, RulesetKey), BTreeSet<(RulesetVersion, SegmentOrdinal)>>,
}

#[derive(Default)]
struct TenantHistory {
    owner: Option<usize>,
    /// The tenant's state and receipts when it was last handed off to the other cell.
    handed_off: Option<(Summary, Vec<HuntView>)>,
    last_lease: Option<LeaseId>,
}

/// Returns a tenant's ownership phase in this cell. Before the cluster joins the site, all of its tenants count as
/// `Serving`.
pub(super) fn phase(state: &State, tenant: &Tenant) -> Phase {
    if state.site().is_none() && state.tenants().contains(tenant) {
        return Phase::Serving;
    }
    state.tenancy(tenant).map_or(Phase::Absent, |tenancy| tenancy.phase)
}

/// Returns the tenant that a command moves.
fn moved_tenant(command: &Command) -> Option<&Tenant> {
    match command {
        Command::Cell(CellCommand::Advance { tenant, .. } | CellCommand::Stage { tenant, .. }) => Some(tenant),
        _ => None,
    }
}

fn hunt_key(state: &State, corpus: CorpusId, ruleset: RulesetId) -> (CorpusKey, RulesetKey) {
    (state.corpus(corpus).unwrap().key.clone(), state.ruleset(ruleset).unwrap().key.clone())
}

impl History {
    pub(super) fn new(tenants: impl IntoIterator<Item = Tenant>) -> Self {
        let tenants = tenants.into_iter().map(|tenant| (tenant, TenantHistory::default())).collect();
        Self { tenants, results: BTreeMap::new() }
    }

    /// Checks the next command of a cell's log.
    ///
    /// # Panics
    /// If an invariant does not hold.
    pub(super) fn check(&mut self, cell: usize, step: &Step<'_>) {
        for (tenant, history) in &mut self.tenants {
            history.check(cell, tenant, step);
        }
        for event in step.events {
            self.check_event(event, step);
        }
        check_staging(step);
        count_events(step);
    }

    fn check_event(&mut self, event: &Event, step: &Step<'_>) {
        match *event {
            Event::LeaseGranted { lease, .. } => self.check_grant(lease, step.after),
            Event::SegmentDone { corpus, segment, ruleset, version } => {
                let hunt = hunt_key(step.after, corpus, ruleset);
                if phase(step.after, &hunt.0.tenant) == Phase::Exporting {
                    tally::count(SCANNED_DURING_MOVE);
                }
                let is_first = self.results.entry(hunt.clone()).or_default().insert((version, segment));
                assert!(is_first, "invariant 3: segment {segment} of {hunt:?} counts twice at version {version}");
            }
            Event::RescanScheduled { corpus, ruleset, .. } | Event::HuntDeleted { corpus, ruleset } => {
                self.results.remove(&hunt_key(step.before, corpus, ruleset));
            }
            Event::CorpusDeleted { corpus } if moved_tenant(step.command).is_none() => {
                self.results.retain(|(key, _), _| *key != step.before.corpus(corpus).unwrap().key);
            }
            _ => {}
        }
    }

    fn check_grant(&mut self, lease: LeaseId, state: &State) {
        let work = &state.lease(lease).unwrap().work;
        let corpus = work.corpus();
        let tenant = &state.corpus(corpus).unwrap().key.tenant;
        let phase = phase(state, tenant);
        assert!(matches!(phase, Phase::Serving | Phase::Exporting), "invariant 1: {tenant} got a job while {phase}");
        let previous = self.tenants.get_mut(tenant).unwrap().last_lease.replace(lease);
        assert!(previous < Some(lease), "invariant 4: {tenant} got {lease} after {previous:?}");
        let Work::Scan { segment, targets, .. } = work else { return };
        for target in targets {
            let hunt = hunt_key(state, corpus, target.ruleset);
            let is_done = self.results.get(&hunt).is_some_and(|results| results.contains(&(target.to, *segment)));
            assert!(!is_done, "invariant 3: segment {segment} of {hunt:?} is scanned again");
        }
    }
}

impl TenantHistory {
    fn check(&mut self, cell: usize, tenant: &Tenant, step: &Step<'_>) {
        let (from, to, command) = (phase(step.before, tenant), phase(step.after, tenant), step.command);
        let is_writable = matches!(from, Phase::Serving | Phase::Exporting | Phase::Draining);
        if is_writable && to.is_owner() && moved_tenant(command).is_none() {
            return; // any change is allowed, and summaries are expensive
        }
        let (before, after) = (Summary::of(step.before, tenant), &Summary::of(step.after, tenant));
        if moved_tenant(command).is_some_and(|moved| moved != tenant) {
            let has_same_tenancy = step.before.tenancy(tenant) == step.after.tenancy(tenant);
            assert!(has_same_tenancy && before == *after, "invariant 7: {command:?} changed {tenant}");
        }
        match (from.is_owner(), to.is_owner()) {
            (false, true) => {
                assert_eq!(self.owner.replace(cell), None, "invariant 1: both cells own {tenant} after {command:?}");
                if let Some((summary, sent)) = self.handed_off.take() {
                    assert_eq!(summary, *after, "invariant 2: the state of {tenant} changed in a move");
                    assert_eq!(sent, receipts(step.after, tenant), "invariant 2: receipts changed in a move");
                }
            }
            (true, false) => {
                assert_eq!(*after, Summary::default(), "the source kept some state of {tenant}");
                self.owner = None;
                self.handed_off = Some((before, receipts(step.before, tenant)));
            }
            _ if before == *after => {}
            _ => {
                assert!(is_writable, "invariant 1: {command:?} changed {tenant} while {from}");
                let counts_failure = moved_tenant(command).is_some() && after.failures() > before.failures();
                assert!(!counts_failure, "invariant 3: {command:?} counted a failure");
            }
        }
    }
}

/// Checks that staged tenant state is never replaced by older state. Staged state is the copy that the target cell
/// receives during a move.
fn check_staging(step: &Step<'_>) {
    let Command::Cell(CellCommand::Stage { tenant, manifest, .. }) = step.command else { return };
    let staged = |state: &State| Some(state.staging(tenant)?.manifest()?.source_index);
    let (before, after) = (staged(step.before), staged(step.after));
    assert!(before <= after, "invariant 6: the copy of {tenant} went back from index {before:?} to {after:?}");
    if manifest.as_ref().is_some_and(|manifest| Some(manifest.source_index) < before) {
        tally::count(STALE_COPY);
    }
}

fn count_events(step: &Step<'_>) {
    let event = match step.command {
        Command::Cell(CellCommand::Advance { .. }) if step.events.is_empty() => REPEATED_STEP,
        Command::Cell(CellCommand::Advance { tenant, step: kind, .. }) => {
            match (kind, phase(step.before, tenant), phase(step.after, tenant)) {
                (_, Phase::Frozen, Phase::Moved) => COMMITTED,
                (_, Phase::Prepared, Phase::Serving) if step.before.tenancy(tenant).unwrap().epoch > 0 => REVERSED,
                (_, Phase::Exporting | Phase::Draining, Phase::Serving) => ABORTED,
                (_, Phase::Frozen, Phase::Serving) => THAWED,
                (MoveStep::Revoke, ..) if step.after.jobs_of(tenant) < step.before.jobs_of(tenant) => REVOKED,
                _ => return,
            }
        }
        Command::PutRuleset { key, .. } if phase(step.before, &key.tenant) == Phase::Frozen => FENCED,
        _ => return,
    };
    tally::count(event);
}
