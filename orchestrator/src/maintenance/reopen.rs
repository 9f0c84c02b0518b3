//! Reopens the findings that were closed when their ruleset was retired, once the ruleset is active again.
//!
//! The CLI and the web server do that themselves, so that they can report it. This job covers every other way to
//! activate a ruleset: a feed, the operator, a client of an older release, and a client that failed halfway.

use std::collections::{BTreeMap, BTreeSet};

use findings::retirement;
use scheduling::{AuditAction, Command, Decision, RulesetState, State, Triage, TriageState, UpdateTriage};
use store::Store;
use tonic::Status;
use tracing::info;
use types::{RulesetKey, Tenant};

use super::pins::{current_objects, read_ids};
use crate::{
    cluster::Replica,
    jobs::{Failure, Pass},
    low_priority::run_blocking,
    proposer::Proposer,
};

/// Maximum number of findings in one command.
const BATCH_FINDINGS: usize = 5_000;

/// The progress of the job. Leader only.
#[derive(Default)]
pub(crate) struct Reopener {
    tenants: BTreeMap<Tenant, Closed>,
    /// The active rulesets that had closed findings in the last step.
    waiting: BTreeSet<RulesetKey>,
}

/// The findings that retirements have closed in a tenant. Some may have been triaged again since.
#[derive(Default)]
struct Closed {
    triage_revision: u64,
    by_ruleset: BTreeMap<String, Vec<u128>>,
}

impl Reopener {
    pub(crate) async fn step(
        &mut self,
        replica: &Replica,
        proposer: &Proposer,
        store: &Store,
        pass: &mut Pass,
    ) -> Result<(), Failure> {
        let (_, state) = replica.view.clone_state();
        self.refresh(&state);
        let was_waiting = std::mem::take(&mut self.waiting);
        for (_, ruleset) in state.rulesets().filter(|(_, ruleset)| ruleset.state == RulesetState::Active) {
            let key = &ruleset.key;
            let closed = self.tenants.get(&key.tenant).and_then(|closed| closed.by_ruleset.get(key.name.as_str()));
            let Some(closed) = closed else { continue };
            self.waiting.insert(key.clone());
            // The client that activated the ruleset has until the next step to reopen and report the findings.
            if was_waiting.contains(key) {
                pass.check(Box::pin(reopen(replica, proposer, store, &state, key, closed)).await);
            }
        }
        Ok(())
    }

    /// Reads a tenant's whole triage only if it has new closed findings, or some that are about to be reopened.
    fn refresh(&mut self, state: &State) {
        let mut before = std::mem::take(&mut self.tenants);
        for (tenant, triage) in state.all_triage().filter(|(tenant, _)| state.check_write(tenant).is_ok()) {
            let is_waiting = self.waiting.iter().any(|key| key.tenant == *tenant);
            let closed = run_blocking(|| match before.remove(tenant) {
                Some(closed) if !is_waiting && closed.is_complete(triage) => {
                    Closed { triage_revision: triage.revision(), ..closed }
                }
                Some(_) | None => Closed::read(triage),
            });
            self.tenants.insert(tenant.clone(), closed);
        }
    }
}

impl Closed {
    fn read(triage: &Triage) -> Self {
        let mut closed = Self { triage_revision: triage.revision(), by_ruleset: BTreeMap::new() };
        for (decision, findings) in triage.changes_after(0) {
            if let Some(ruleset) = retired_ruleset(decision) {
                closed.by_ruleset.entry(ruleset.to_owned()).or_default().extend(findings);
            }
        }
        closed
    }

    /// Returns whether no retirement has closed findings since these were read.
    fn is_complete(&self, triage: &Triage) -> bool {
        let changes = triage.changes_after(self.triage_revision);
        let has_closed_more = changes.iter().any(|(decision, _)| retired_ruleset(decision).is_some());
        self.triage_revision <= triage.revision() && !has_closed_more
    }
}

/// Returns the ruleset whose retirement made this decision, or `None` if the decision is an analyst's.
fn retired_ruleset(decision: &Decision) -> Option<&str> {
    if decision.state != TriageState::Resolved || !decision.assignee.is_empty() {
        return None;
    }
    retirement::ruleset_of(&decision.note)
}

/// Makes the findings `closed` untouched again.
async fn reopen(
    replica: &Replica,
    proposer: &Proposer,
    store: &Store,
    state: &State,
    key: &RulesetKey,
    closed: &[u128],
) -> Result<(), Status> {
    let ended = Box::pin(ended(store, state, key, closed)).await?;
    let (ended, existing): (Vec<u128>, Vec<u128>) = closed.iter().partition(|id| ended.contains(id));
    // A scan may find an ended finding again. Forgetting sends no event, so its ticket stays closed until then.
    for (ids, forget) in [(&existing, false), (&ended, true)] {
        for batch in ids.chunks(BATCH_FINDINGS) {
            let findings = replica.view.read(|state| still_due(state, key, batch));
            if findings.is_empty() {
                continue;
            }
            let action = AuditAction::automatic("Triage/UpdateTriage").about(&key.tenant, &key.name);
            let (state, note) = if forget { (None, None) } else { (Some(TriageState::New), Some(String::new())) };
            let (tenant, user) = (key.tenant.clone(), action.caller.clone());
            let update = UpdateTriage { tenant, findings, state, note, assignee: None, forget, user };
            proposer.propose(Command::UpdateTriage(update), Some(action)).await?;
        }
    }
    info!(ruleset = %key, findings = existing.len(), "reopened the findings of a reactivated ruleset");
    Ok(())
}

/// Returns those of `closed` that have left the results, or that a later version of their file has replaced.
async fn ended(store: &Store, state: &State, key: &RulesetKey, closed: &[u128]) -> Result<BTreeSet<u128>, Status> {
    let mut ended: BTreeSet<u128> = closed.iter().copied().collect();
    let mut objects = current_objects(state, &key.tenant, 0);
    objects.retain(|object| object.ruleset == key.name);
    for object in objects {
        for id in read_ids(store, &key.tenant, &object).await? {
            if state.chain(&key.tenant, id).is_none_or(|chain| chain.head() == id) {
                ended.remove(&id);
            }
        }
    }
    Ok(ended)
}

/// Returns those of `ids` that are still to be reopened. Reading findings takes time, in which an analyst may have
/// triaged them or retired the ruleset again.
fn still_due(state: &State, key: &RulesetKey, ids: &[u128]) -> Vec<u128> {
    let ruleset = state.ruleset_id(key).and_then(|id| state.ruleset(id));
    if ruleset.is_none_or(|ruleset| ruleset.state != RulesetState::Active) {
        return Vec::new();
    }
    let Some(triage) = state.triage(&key.tenant) else { return Vec::new() };
    let is_closed = |id: &u128| triage.get(*id).and_then(retired_ruleset) == Some(key.name.as_str());
    ids.iter().copied().filter(is_closed).collect()
}
