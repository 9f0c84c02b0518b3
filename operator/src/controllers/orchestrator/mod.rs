//! The Orchestrator controller, which runs a Raft cluster as a StatefulSet. The controller, not Kubernetes, replaces
//! outdated pods.
//!
//! ```text
//! caches, members ──observe──► Observed ──plan──► Plan ──execute──► objects, one step
//!                                            └──status──► conditions, members, backlog
//! ```

pub(crate) mod access;
mod backups;
mod execute;
mod held_tenants;
mod member_client;
mod objects;
mod observe;
mod observed;
mod plan;
mod predecessor;
mod quorum;
mod rollout_restart;
mod search;
mod status;
mod storage_use;
#[cfg(test)]
mod tests;
mod upgrade_limit;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use crd::{Kind, Orchestrator};
use futures::StreamExt as _;
use jiff::Timestamp;
use kube::ResourceExt as _;
use protocol::dialer::Dialer;
use tokio_util::sync::CancellationToken;

use super::web;
use crate::{
    fail_point,
    pki::{EntryGroup, user_certs},
    runtime::{self, Context, Error, Outcome, affinity, orchestrators::member_address, pods, volumes},
};
use plan::{SetPlan, Step};
use types::Lock as _;
use upgrade_limit::UpgradeLimiter;

pub(crate) use member_client::MemberClient;
pub(crate) use observe::host as member_host;
pub(crate) use status::{round_down, storage_reason};

/// Poll interval of an idle cluster. Polling members makes no requests to the API server.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Poll interval while a change is in progress.
const ACTIVE_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Requeue delay after executing one step of a plan. The delay is short, because another step is likely to follow.
const NEXT_STEP_DELAY: Duration = Duration::from_millis(500);

/// Minimum interval between backlog requests.
const BACKLOG_CACHE_TTL: jiff::SignedDuration = jiff::SignedDuration::from_secs(10);

/// The leader's full report, which has the backlog and the number of damaged objects, and the time of that report.
type CachedBacklog = (Timestamp, observed::MemberReport);

/// State cached between reconciles.
#[derive(Default)]
struct ControllerState {
    upgrade_limiter: UpgradeLimiter,
    /// Cached backlogs, which are expensive for the leader to compute.
    backlogs: Mutex<BTreeMap<(String, String), CachedBacklog>>,
    backups: backups::RunningBackups,
    /// The time at which each bootstrapped cluster first appeared to have lost its quorum.
    no_quorum_since: Mutex<BTreeMap<(String, String), Timestamp>>,
    missing: Mutex<BTreeMap<(String, String), pods::MissingPod>>,
}

impl ControllerState {
    fn remove(&self, key: &runtime::Key) {
        self.backlogs.locked().remove(key);
        self.backups.remove(key);
        self.no_quorum_since.locked().remove(key);
        self.missing.locked().remove(key);
    }
}

/// Runs the controller until `stop` is cancelled.
pub(crate) async fn run(ctx: Arc<Context>, stop: CancellationToken) {
    let state = Arc::new(ControllerState::default());
    let on_delete = {
        let state = Arc::clone(&state);
        Arc::new(move |deleted: &runtime::Key| state.remove(deleted))
    };
    let reconcile = move |orchestrator: Arc<Orchestrator>, ctx: Arc<Context>| {
        let state = Arc::clone(&state);
        // Boxed, because this future is too large for the stack.
        async move { Box::pin(reconcile(&orchestrator, &ctx, &state)).await }
    };
    runtime::run(ctx, Kind::Orchestrator, stop, futures::stream::pending().boxed(), reconcile, on_delete).await;
}

async fn reconcile(orchestrator: &Orchestrator, ctx: &Context, state: &ControllerState) -> Result<Outcome, Error> {
    if orchestrator.metadata.deletion_timestamp.is_some() {
        // Kubernetes deletes the owned objects, and volumes follow their retention policy.
        return Ok(Outcome::Resync);
    }
    let key = (orchestrator.namespace().unwrap_or_default(), orchestrator.name_any());
    let mut resource = orchestrator.clone();
    if orchestrator.status.is_none() {
        resource.status.get_or_insert_default().architecture = Some(affinity::own_architecture());
    }
    let restarted = resource.status.as_ref().and_then(|status| status.restarted.as_ref());
    if let Some(value) = pods::restart_value(orchestrator, restarted) {
        resource.status.get_or_insert_default().restarted = Some(value);
    }
    // The status keeps the request, because a resize or a recovery recreates the StatefulSet.
    if let Some(time) = rollout_restart::requested_at(ctx, orchestrator) {
        resource.status.get_or_insert_default().restarted_at = Some(time);
    }
    let sites = ctx.sites.in_namespace(&key.0);
    let sites = sites.iter().filter_map(|site| site.0.as_ref().ok());
    resource.status.get_or_insert_default().web_url = web::link_url(orchestrator, sites);
    resource.status.get_or_insert_default().undeclared = super::garbage::report::current(ctx, orchestrator);
    resource.status.get_or_insert_default().volume_class =
        runtime::storage_class::in_use(ctx, orchestrator, runtime::labels::Component::Orchestrator);
    let stage = access::stage(ctx, orchestrator);
    resource.status.get_or_insert_default().access = Some(stage.access.clone());
    let web = web::Server::of_orchestrator(&resource, stage.certified_workers);
    let (dialer, certificate_error) = match issue_certificates(ctx, &resource).await {
        Ok(dialer) => (dialer, None),
        Err(error) => (Dialer::default(), Some(error)),
    };
    // Scanning works without a keyring, so a failure does not stop the reconcile.
    if let Err(error) = Box::pin(ctx.pki.ensure_keyring(orchestrator)).await
        && !error.is_conflict()
    {
        let note = format!("alert destinations and feed credentials need a keyring: {}", error.message());
        ctx.warning(orchestrator, "KeyringUnavailable", note).await;
    }
    let mut observed = observe::observe(ctx, &resource, stage, &dialer, false).await;
    track_missing_pods(state, &key, &mut observed);
    track_quorum(state, &key, &mut observed);
    add_backlog(ctx, state, &dialer, &key, &mut observed).await;
    Box::pin(held_tenants::confirm(ctx, &dialer, &mut observed)).await;
    let may_start = !observed.is_bootstrapped() && !orchestrator.spec.paused;
    if may_start && plan::plan(&observed).step == predecessor::searching() {
        observed.search = Box::pin(search::run(ctx, &dialer, &observed)).await;
    }
    state.upgrade_limiter.retain(|(namespace, name)| ctx.orchestrators.exists(namespace, name));
    let mut planned = state.upgrade_limiter.plan(&key, &mut observed, ctx.settings.max_concurrent_upgrades);
    if orchestrator.spec.paused {
        planned =
            plan::Plan { set: SetPlan::Leave, resize: Vec::new(), step: paused(planned.step), roll: planned.roll };
    }

    let (done, failed) = match certificate_error {
        // Skip the plan if the certificates could not be issued, because new pods would wait for them indefinitely.
        Some(error) => ((None, false), Some(error)),
        None => execute_plan(ctx, &dialer, &observed, &planned).await,
    };
    // Backups continue while paused, because a pause may last for weeks and they change no Kubernetes object.
    let (backup, backup_running) = state.backups.poll(ctx, &dialer, &key, &observed);

    let (next, progressed) = done;
    let chosen = next.is_some() && matches!(planned.step, Step::ChooseClusterId { .. } | Step::FindBackup { .. });
    if let Some(next) = next {
        observed.resource.status = Some(next);
    }
    Box::pin(web.reconcile(ctx, &mut observed.resource.status.get_or_insert_default().conditions)).await;
    let status = status::status(&observed, &planned, backup, failed.as_ref());
    runtime::status::write(ctx, Kind::Orchestrator, orchestrator, orchestrator.status.as_ref(), &status).await?;
    if chosen {
        fail_point::hit(fail_point::AFTER_CLUSTER_ID);
    }
    // A rejected volume expansion is reported in the status and does not trigger backoff.
    let is_rejected = failed.as_ref().is_some_and(volumes::is_resize_rejection);
    let grows = !planned.resize.is_empty() && !is_rejected;
    match failed.filter(|_| !is_rejected) {
        Some(error) => Err(error),
        None if progressed => Ok(Outcome::After(NEXT_STEP_DELAY)),
        // Each search costs storage requests, and a user may take days to act on its result.
        None if observed.search.is_some() && matches!(planned.step, Step::Stuck { .. }) => {
            Ok(Outcome::After(IDLE_POLL_INTERVAL))
        }
        None if backup_running || status::is_checking_storage(&observed) => Ok(Outcome::After(ACTIVE_POLL_INTERVAL)),
        None if planned.step == Step::Nothing && planned.roll.is_none() && !grows => {
            Ok(Outcome::After(IDLE_POLL_INTERVAL))
        }
        None => Ok(Outcome::After(ACTIVE_POLL_INTERVAL)),
    }
}

/// Issues the certificates that the pods need, and returns a dialer for the members.
async fn issue_certificates(ctx: &Context, orchestrator: &Orchestrator) -> Result<Dialer, Error> {
    let (name, namespace) = (orchestrator.name_any(), orchestrator.namespace().unwrap_or_default());
    ctx.pki.ensure_metrics(&ctx.settings, orchestrator).await?;
    let reached = access::member_mode(ctx, orchestrator);
    let wanted = orchestrator.status.as_ref().and_then(|status| status.access.as_ref()).map(|access| access.members);
    if reached.max(wanted.unwrap_or_default()) != crd::Access::Open {
        ctx.pki.ensure(orchestrator, &objects::certificates(orchestrator)?).await?;
        if !ctx.settings.signs_user_certs() {
            for (secret, entries) in user_certs::secrets(orchestrator)? {
                ctx.pki.ensure_in(secret, EntryGroup::Own, orchestrator, &[entries]).await?;
            }
        }
    }
    ctx.pki.dialer(&namespace, &name, reached).await
}

/// Reports a problem if an expected pod remains missing, unless another problem is already reported.
fn track_missing_pods(state: &ControllerState, key: &(String, String), observed: &mut observed::Observed) {
    let wanted = observed.set.as_ref().filter(|set| !set.terminating).map_or(0, |set| set.replicas);
    let missing = (0..wanted).find(|ordinal| !observed.pods.contains_key(ordinal));
    let missing = missing.map(|ordinal| objects::pod_name(&observed.resource, ordinal));
    let mut state = state.missing.locked();
    let problem = state.entry(key.clone()).or_default().startup_problem(missing, observed.now);
    let problem = problem.map(|problem| format!("{problem}{}", pods::remedy(&problem, None, &[])));
    observed.problem = observed.problem.take().or(problem);
}

/// Records when the cluster first appeared to have lost its quorum. Clears the record when the quorum returns.
fn track_quorum(state: &ControllerState, key: &(String, String), observed: &mut observed::Observed) {
    let mut no_quorum = state.no_quorum_since.locked();
    if observed.shows_quorum() || !observed.is_bootstrapped() {
        no_quorum.remove(key);
    } else {
        observed.no_quorum_since = Some(*no_quorum.entry(key.clone()).or_insert(observed.now));
    }
}

/// Adds the number of pending segments to the observed state. Asks the leader only if the cached numbers are stale.
async fn add_backlog(
    ctx: &Context,
    state: &ControllerState,
    dialer: &Dialer,
    key: &(String, String),
    observed: &mut observed::Observed,
) {
    let Some((leader_ordinal, _)) = observed.leader() else { return };
    let cached = state.backlogs.locked().get(key).cloned();
    let fresh = cached.filter(|(at, _)| observed.now.duration_since(*at) < BACKLOG_CACHE_TTL).map(|(_, full)| full);
    let full = match fresh {
        Some(full) => full,
        None => {
            let Some(host) = member_host(ctx, &observed.resource, leader_ordinal) else { return };
            let Ok(mut peer) = MemberClient::new(&host, dialer) else { return };
            let Ok(response) = peer.status(&member_address(&key.0, &key.1, leader_ordinal), false).await else {
                return;
            };
            let mut backlogs = state.backlogs.locked();
            backlogs.insert(key.clone(), (observed.now, response.clone()));
            response
        }
    };
    if let Some(response) = observed.pods.get_mut(&leader_ordinal).and_then(|pod| pod.report.as_mut()) {
        (response.backlog, response.damaged_objects) = (full.backlog, full.damaged_objects);
    }
}

type StepResult = (Option<crd::OrchestratorStatus>, bool);

/// Applies the Kubernetes objects and then executes the plan's step. The objects come first, because the step may need
/// the StatefulSet's new pods.
async fn execute_plan(
    ctx: &Context,
    dialer: &Dialer,
    observed: &observed::Observed,
    planned: &plan::Plan,
) -> (StepResult, Option<Error>) {
    let nothing = (None, false);
    if observed.resource.spec.paused {
        return (nothing, None);
    }
    // Members can be managed even if a volume cannot be expanded.
    let objects = execute::objects(ctx, observed, planned).await.err();
    if objects.as_ref().is_some_and(|error| must_wait(&planned.step, error)) {
        return (nothing, objects);
    }
    match execute::step(ctx, dialer, observed, &planned.step).await {
        Ok(done) => (done, objects),
        Err(error) => (nothing, Some(objects.unwrap_or(error))),
    }
}

/// Returns whether the planned step must be postponed after a failure to apply the Kubernetes objects.
///
/// Every step waits if the objects belong to another owner. Deleting a pod also waits, because the pod would be
/// recreated from the old template. A rejected volume resize postpones nothing.
fn must_wait(step: &Step, error: &Error) -> bool {
    let is_pointless = matches!(step, Step::DeletePod { .. }) && !volumes::is_resize_rejection(error);
    is_pointless || matches!(error, Error::NameTaken { .. })
}

/// Adjusts the planned step for a paused Orchestrator. A step that would change something becomes `Step::Wait`. A step
/// that reports a problem is kept.
fn paused(step: Step) -> Step {
    match step {
        step @ (Step::Nothing | Step::Stuck { .. } | Step::Wait { .. }) => step,
        _change => Step::Wait {
            reason: crd::reason::PAUSED_BY_SPEC,
            message: "a change is pending, but spec.paused is true".to_owned(),
        },
    }
}
