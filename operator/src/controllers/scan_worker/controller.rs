//! Reconciles a ScanWorker: applies its Deployment, autoscales it, and writes its status.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use crd::{Kind, Orchestrator, ScanWorker, reason};
use futures::{StreamExt as _, future::join_all};
use jiff::Timestamp;
use k8s_openapi::{
    api::{apps::v1::Deployment, core::v1::Pod},
    apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry,
};
use kube::{
    Api, Resource as _, ResourceExt as _,
    api::{Patch, PatchParams},
};
use serde_json::json;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::debug;
use types::Lock as _;

use super::{
    dark_reads::{self, Candidate},
    memory,
    objects::{self, Dependencies},
    scaling::{DELETION_COST, History, capacity, deletion_costs, recommend, share, work},
    status::{self, StatusInputs},
    storage_health::StorageErrors,
};
use crate::{
    controllers::orchestrator::{
        MemberClient,
        access::{self, Pool, pod_mode, template_mode},
        member_host, round_down,
    },
    runtime::{
        self, Context, Error, Outcome, affinity, apply,
        health::Upstream,
        labels::{self, Component},
        network_policies,
        orchestrators::{Unresolved, stable_addresses},
        pods,
        upgrade_limit::{self, UpgradeLimiter},
    },
};

/// Poll interval for the leader's sessions and backlog. Polling makes no requests to the API server.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(15);
/// Poll interval while pods are starting or stopping, and while requests may be waiting for the first pod.
const ACTIVE_POLL_INTERVAL: Duration = Duration::from_secs(3);

/// The client that set `spec.replicas`, identified by its field manager name. Cached until the resource's generation
/// changes.
#[derive(Clone)]
struct Scaler {
    generation: Option<i64>,
    name: Option<String>,
}

/// State cached between reconciles.
struct ControllerState {
    started_at: Instant,
    histories: Mutex<BTreeMap<Key, (Option<String>, History)>>,
    scalers: Mutex<BTreeMap<Key, Scaler>>,
    upgrade_limiter: UpgradeLimiter,
}

type Key = (String, String);

/// Runs the controller until `stop` is cancelled.
pub(crate) async fn run(ctx: Arc<Context>, stop: CancellationToken) {
    let state = Arc::new(ControllerState {
        started_at: Instant::now(),
        histories: Mutex::default(),
        scalers: Mutex::default(),
        upgrade_limiter: UpgradeLimiter::default(),
    });
    let on_delete = {
        let state = Arc::clone(&state);
        Arc::new(move |deleted: &Key| {
            state.histories.locked().remove(deleted);
            state.scalers.locked().remove(deleted);
        })
    };
    let reconcile = move |worker: Arc<ScanWorker>, ctx: Arc<Context>| {
        let state = Arc::clone(&state);
        async move { Box::pin(reconcile(&worker, &ctx, &state)).await }
    };
    runtime::run(ctx, Kind::ScanWorker, stop, futures::stream::pending().boxed(), reconcile, on_delete).await;
}

/// Returns the scaling history of the ScanWorker with this UID. Discards any history left by a deleted ScanWorker with
/// the same name.
pub(super) fn history_of<'a>(
    histories: &'a mut BTreeMap<Key, (Option<String>, History)>,
    key: &Key,
    uid: Option<String>,
) -> &'a mut History {
    let (stored_uid, history) = histories.entry(key.clone()).or_default();
    if *stored_uid != uid {
        (*stored_uid, *history) = (uid, History::default());
    }
    history
}

/// The pool's load, as the leader reports it.
struct PoolLoad {
    storage_errors: StorageErrors,
    sessions: i32,
    /// Number of running jobs, by pod name.
    leases: BTreeMap<String, u32>,
    files_per_second: i64,
    /// Number of pending segments.
    waiting: u64,
    /// Number of pending and running segments and listings.
    backlog: u64,
    /// Number of tenants that need a worker for on-demand requests or events.
    demand: u64,
}

async fn reconcile(worker: &ScanWorker, ctx: &Context, state: &ControllerState) -> Result<Outcome, Error> {
    let (name, namespace) = (worker.name_any(), worker.namespace().unwrap_or_default());
    let key = (namespace.clone(), name.clone());
    if worker.metadata.deletion_timestamp.is_some() {
        return Ok(Outcome::Resync);
    }
    let mut unresolved = Vec::new();
    let orchestrator = orchestrator(ctx, worker, &mut unresolved);
    let pool_load = match &orchestrator {
        Some(orchestrator) => fetch_load(ctx, orchestrator, worker).await,
        None => None,
    };

    let others =
        orchestrator.as_ref().map_or(0, |orchestrator| other_pools_capacity(ctx, worker, &orchestrator.name_any()));
    let (mut worker, stored) = (worker.clone(), worker.status.clone());
    if stored.is_none() {
        worker.status.get_or_insert_default().architecture = Some(affinity::own_architecture());
    }
    if let Some(value) =
        pods::restart_value(&worker, worker.status.as_ref().and_then(|status| status.restarted.as_ref()))
    {
        worker.status.get_or_insert_default().restarted = Some(value);
    }
    let now = state.started_at.elapsed();
    {
        let mut histories = state.histories.locked();
        // Restore the manual scaling state from the status even if the leader did not respond. This reconcile
        // overwrites the condition that records it.
        history_of(&mut histories, &key, worker.uid()).restore_manual(is_manually_scaled(&worker), now);
    }
    let recommendation = match (&worker.spec.autoscaling, &pool_load) {
        (Some(autoscaling), Some(pool_load)) if !worker.spec.paused => {
            let mut histories = state.histories.locked();
            let history = history_of(&mut histories, &key, worker.uid());
            let load = share(work(pool_load.backlog, pool_load.demand), capacity(&worker.spec), others);
            Some(recommend(autoscaling, worker.spec.cores, load, worker.spec.replicas, now, history))
        }
        _fixed => None,
    };
    let scaled_by = match recommendation {
        Some(it) if it.manual => scaler(ctx, state, &key, &worker).await,
        _follows => None,
    };
    let mut failed = None;
    if let Some(replicas) = recommendation.map(|it| it.replicas).filter(|replicas| *replicas != worker.spec.replicas) {
        if let Some(pool_load) = pool_load.as_ref().filter(|_| replicas < worker.spec.replicas) {
            set_deletion_costs(ctx, &key, &pool_load.leases).await;
        }
        let is_demand_only = pool_load.as_ref().is_some_and(|load| load.backlog == 0 && load.demand > 0);
        let cause = match is_demand_only && (worker.spec.replicas, replicas) == (0, 1) {
            true => "for on-demand requests or events",
            false => "to match the backlog",
        };
        match scale(ctx, &worker, replicas, cause).await {
            Ok(()) => worker.spec.replicas = replicas,
            Err(error) => {
                let mut histories = state.histories.locked();
                history_of(&mut histories, &key, worker.uid()).record_failed_write(worker.spec.replicas);
                failed = Some(error);
            }
        }
    }

    if failed.is_none()
        && let Some(orchestrator) = &orchestrator
    {
        // Renew the credentials even while paused, because certificates could expire during a long pause.
        failed = issue_credentials(ctx, &worker, orchestrator).await.err();
    }
    let (mut staged, mut outdated) = (false, false);
    if !worker.spec.paused
        && failed.is_none()
        && let Some(orchestrator) = &orchestrator
    {
        let dependencies = dependencies(ctx, orchestrator, &worker, &mut unresolved);
        staged = is_staged(ctx, state, &key, &worker, &dependencies);
        failed = execute(ctx, &worker, &dependencies, staged).await.err();
        outdated = is_outdated(ctx, &worker, &dependencies);
    }
    let should_announce = failed.is_none() && {
        let mut histories = state.histories.locked();
        history_of(&mut histories, &key, worker.uid()).should_announce(recommendation, now)
    };
    if should_announce && let Some(orchestrator) = &orchestrator {
        Box::pin(announce_autoscaler(ctx, orchestrator)).await;
    }

    let selector = labels::selector(Component::ScanWorker, &name);
    let kube_pods = ctx.children.pods.with_labels(&namespace, &selector);
    let deployment = ctx.children.deployments.get(&namespace, &objects::name(&worker));
    let storage = match &pool_load {
        Some(load) if worker.spec.replicas > 0 => load.storage_errors.condition_updates(others == 0),
        _idle => Vec::new(),
    };
    let inputs = StatusInputs {
        storage,
        worker: &worker,
        deployment: deployment.as_deref(),
        orchestrator: orchestrator.as_ref().and_then(|it| it.metadata.name.as_deref()),
        upstream: orchestrator.as_ref().map_or(Upstream::Serving, Upstream::of_orchestrator),
        sessions: pool_load.as_ref().map(|pool_load| (pool_load.sessions, pool_load.files_per_second)),
        backlog: pool_load.as_ref().map(|pool_load| round_down(pool_load.waiting)),
        recommendation,
        scaled_by: scaled_by.as_deref(),
        unresolved,
        problem: pods::startup_problem(kube_pods.iter().map(Arc::as_ref))
            .or_else(|| pods::creation_error(deployment.as_deref()?))
            .map(|problem| format!("{problem}{}", pods::remedy(&problem, None, &[]))),
        memory: memory::shortage(&worker.spec, &kube_pods, Timestamp::now()),
        staged,
        outdated,
        failed: failed.as_ref(),
        now: Timestamp::now(),
    };
    let status = status::status(&inputs);
    let settled = runtime::conditions::find(&status.conditions, crd::ConditionType::Progressing)
        .is_some_and(|condition| condition.status == "False")
        && status.sessions >= worker.spec.replicas;
    runtime::status::write(ctx, Kind::ScanWorker, &worker, stored.as_ref(), &status).await?;
    let awaits_demand = recommendation.is_some() && worker.spec.replicas == 0;
    match failed {
        Some(error) => Err(error),
        None if settled && !awaits_demand => Ok(Outcome::After(IDLE_POLL_INTERVAL)),
        None => Ok(Outcome::After(ACTIVE_POLL_INTERVAL)),
    }
}

fn orchestrator(ctx: &Context, worker: &ScanWorker, unresolved: &mut Vec<Unresolved>) -> Option<Orchestrator> {
    let namespace = worker.namespace().unwrap_or_default();
    let before = worker.status.as_ref().and_then(|status| status.orchestrator.as_deref());
    match ctx.orchestrators.resolve_or_previous(&namespace, worker.spec.orchestrator_ref.as_ref(), before) {
        Ok(found) => match &found.0 {
            Ok(orchestrator) => Some(orchestrator.clone()),
            Err(invalid) => {
                unresolved.push(Unresolved {
                    reason: reason::REFERENCE_NOT_FOUND,
                    message: format!("Orchestrator {} cannot be read: {}", found.name_any(), invalid.error),
                });
                None
            }
        },
        Err(error) => {
            unresolved.push(error);
            None
        }
    }
}

/// Returns whether `worker` belongs to the Orchestrator with the given name.
fn belongs_to(ctx: &Context, worker: &ScanWorker, orchestrator: &str) -> bool {
    let namespace = worker.namespace().unwrap_or_default();
    let before = worker.status.as_ref().and_then(|status| status.orchestrator.as_deref());
    let found = ctx.orchestrators.resolve_or_previous(&namespace, worker.spec.orchestrator_ref.as_ref(), before);
    found.is_ok_and(|found| found.name_any() == orchestrator)
}

/// Returns the certificate state of all ScanWorkers of an Orchestrator.
pub(crate) fn pools(ctx: &Context, namespace: &str, orchestrator: &str) -> Vec<Pool> {
    let pools = ctx.workers.in_namespace(namespace);
    let pools = pools.iter().filter_map(|pool| pool.0.as_ref().ok()).filter(|pool| belongs_to(ctx, pool, orchestrator));
    let certificate_state = |worker: &ScanWorker| {
        let selector = labels::selector(Component::ScanWorker, &worker.name_any());
        let pods = ctx.children.pods.with_labels(namespace, &selector);
        // Kubernetes keeps some terminated pods for inspection.
        let has_ended = |pod: &Pod| {
            let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
            matches!(phase, Some("Failed" | "Succeeded"))
        };
        let mut modes: Vec<_> = pods.iter().filter(|pod| !has_ended(pod)).map(|pod| pod_mode(&pod.metadata)).collect();
        let deployment = ctx.children.deployments.get(namespace, &objects::name(worker));
        modes.extend(deployment.and_then(|deployment| Some(template_mode(&deployment.spec.as_ref()?.template))));
        let is_uncertified = |access: &crd::Access| *access == crd::Access::Open;
        Pool {
            name: worker.name_any(),
            has_certified: modes.iter().any(|access| !is_uncertified(access)),
            has_uncertified: modes.iter().any(is_uncertified),
        }
    };
    pools.map(certificate_state).collect()
}

/// Returns the combined capacity of the Orchestrator's other pools, in cores. Each pool is counted at its maximum size.
fn other_pools_capacity(ctx: &Context, worker: &ScanWorker, orchestrator: &str) -> u64 {
    let namespace = worker.namespace().unwrap_or_default();
    let pools = ctx.workers.in_namespace(&namespace);
    let pools = pools.iter().filter_map(|pool| pool.0.as_ref().ok());
    let others =
        pools.filter(|pool| pool.metadata.deletion_timestamp.is_none() && pool.name_any() != worker.name_any());
    others
        .filter(|pool| belongs_to(ctx, pool, orchestrator))
        .map(|pool| capacity(&pool.spec))
        .fold(0, u64::saturating_add)
}

/// Fetches the pool's load from the leader. Returns `None` if there is no leader or it does not respond.
async fn fetch_load(ctx: &Context, orchestrator: &Orchestrator, worker: &ScanWorker) -> Option<PoolLoad> {
    let leader = orchestrator.status.as_ref()?.leader.clone()?;
    let ordinal = leader.rsplit('-').next()?.parse().ok()?;
    let (name, namespace) = (orchestrator.name_any(), orchestrator.namespace().unwrap_or_default());
    let dialer = ctx.pki.dialer(&namespace, &name, access::member_mode(ctx, orchestrator)).await.ok()?;
    let mut peer = MemberClient::new(&member_host(ctx, orchestrator, ordinal)?, &dialer).ok()?;
    let load = peer.load().await.ok()?;
    let set = objects::name(worker);
    let ours: Vec<_> = load.sessions.iter().filter(|session| objects::is_pod_of(&set, &session.worker)).collect();
    let rate: f64 = ours.iter().map(|session| session.files_per_second.max(0.0)).sum();
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the rate is clamped to between 0 and 10^12"
    )]
    let files_per_second = round_down(rate.min(1e12) as u64);
    Some(PoolLoad {
        sessions: i32::try_from(ours.len()).unwrap_or(i32::MAX),
        leases: ours.iter().map(|session| (session.worker.clone(), session.leases)).collect(),
        files_per_second,
        waiting: load.waiting,
        backlog: load.waiting.saturating_add(load.listings).saturating_add(load.working),
        demand: load.demand,
        storage_errors: StorageErrors { of_leader: load.storage_error, of_worker: load.worker_storage_error },
    })
}

/// Tells the members that requests can wait for a worker to start. Followers are told too, because one may become the
/// leader.
async fn announce_autoscaler(ctx: &Context, orchestrator: &Orchestrator) {
    let (name, namespace) = (orchestrator.name_any(), orchestrator.namespace().unwrap_or_default());
    let Ok(dialer) = ctx.pki.dialer(&namespace, &name, access::member_mode(ctx, orchestrator)).await else { return };
    let client = |pod: &str| {
        let ordinal = pod.rsplit('-').next()?.parse().ok()?;
        MemberClient::new(&member_host(ctx, orchestrator, ordinal)?, &dialer).ok()
    };
    let mut clients = Vec::new();
    if let Some(status) = &orchestrator.status {
        clients.extend(status.members.iter().filter_map(|member| client(&member.name)));
    }
    let calls: Vec<_> = clients.iter_mut().map(MemberClient::announce_autoscaler).collect();
    // A member that is down, or too old for this call, only fails requests instead of letting them wait.
    for error in join_all(calls).await.into_iter().filter_map(Result::err) {
        debug!(%error, "failed to announce the autoscaler to a member");
    }
}

/// Issues the credentials that worker pods need to connect to the orchestrator and to serve metrics.
async fn issue_credentials(ctx: &Context, worker: &ScanWorker, orchestrator: &Orchestrator) -> Result<(), Error> {
    ctx.pki.ensure_metrics(&ctx.settings, worker).await?;
    if access::stage(ctx, orchestrator).certified_workers {
        let certificate = objects::certificate(worker, &orchestrator.name_any())?;
        ctx.pki.ensure(worker, &[certificate]).await?;
    }
    Ok(())
}

fn dependencies(
    ctx: &Context,
    orchestrator: &Orchestrator,
    worker: &ScanWorker,
    unresolved: &mut Vec<Unresolved>,
) -> Dependencies {
    let namespace = worker.namespace().unwrap_or_default();
    let (mut datasets, mut dataset_access, mut generations) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    generations
        .insert(format!("Orchestrator {}", orchestrator.name_any()), orchestrator.metadata.generation.unwrap_or(0));
    let mut find = |field: &str, name: &str| {
        let Some(found) = ctx.datasets.get(&namespace, name) else {
            unresolved.push(Unresolved {
                reason: reason::REFERENCE_NOT_FOUND,
                message: format!("{field}: there is no BatchDataset {name} in namespace {namespace}"),
            });
            return None;
        };
        let dataset = found.0.as_ref().ok()?;
        generations.insert(format!("BatchDataset {name}"), dataset.metadata.generation.unwrap_or(0));
        Some((source(&namespace, dataset), dataset.spec.access.clone()))
    };
    let mut candidates = Vec::new();
    for name in &worker.spec.datasets {
        let Some((source, access)) = find("spec.datasets", name) else {
            datasets.extend(missing_source(&namespace, name));
            continue;
        };
        datasets.push(source);
        dataset_access.extend(access.map(|access| (name.clone(), access)));
        if let Some(entry) = worker.spec.dark_reads.iter().find(|entry| entry.dataset == *name)
            && let Some((source, access)) = find("spec.darkReads", &entry.candidate)
        {
            candidates.push(Candidate { dataset: name.clone(), name: entry.candidate.clone(), source, access });
        }
    }
    let certified = access::stage(ctx, orchestrator).certified_workers;
    if certified {
        // Track the use of certificates as a separate dependency. Access changes are applied in stages, so workers may
        // get certificates long after the Orchestrator's generation changed.
        generations.insert(format!("certificates of {}", orchestrator.name_any()), 1);
    }
    Dependencies {
        certified,
        orchestrators: stable_addresses(&namespace, &orchestrator.name_any()),
        storage: orchestrator.spec.storage.credentials(),
        datasets,
        access: dataset_access,
        candidates,
        generations,
    }
}

/// Formats a dataset as a value for the scan worker's `--kv` flag.
pub(super) fn source(namespace: &str, dataset: &crd::BatchDataset) -> String {
    let name = dataset.name_any();
    let mut options = Vec::new();
    if dataset.spec.shards > 1 {
        options.push("cluster=true".to_owned());
    }
    let prefix = dataset.spec.key_prefix();
    if !prefix.is_empty() {
        options.push(types::key_prefix::to_option(prefix));
    }
    let options = if options.is_empty() { String::new() } else { format!("?{}", options.join("&")) };
    format!("{name}=redis://{name}-kv.{namespace}.svc:6379{options}")
}

/// Returns the `--kv` value for a dataset without a BatchDataset, which makes workers wait for the dataset instead of
/// storing findings without it. Returns `None` for a name that workers would reject.
///
/// The address belongs to no Service. The real one could give wrong answers, because the key prefix is not known yet.
pub(super) fn missing_source(namespace: &str, name: &str) -> Option<String> {
    name.parse::<types::Name>().is_ok().then(|| format!("{name}=redis://{name}-kv-missing.{namespace}.svc:6379"))
}

/// Returns whether the pool was scaled manually and the autoscaler is keeping that size, according to the status.
fn is_manually_scaled(worker: &ScanWorker) -> bool {
    let conditions = worker.status.as_ref().map_or(&[][..], |status| &status.conditions);
    runtime::conditions::find(conditions, crd::ConditionType::ScalingActive)
        .is_some_and(|condition| condition.reason == reason::SCALED_BY_HAND)
}

/// Returns the field manager that set `spec.replicas`, if known. It is fetched once per generation.
async fn scaler(ctx: &Context, state: &ControllerState, key: &Key, worker: &ScanWorker) -> Option<String> {
    let generation = worker.metadata.generation;
    let cached = state.scalers.locked().get(key).cloned();
    if let Some(cached) = cached.filter(|cached| cached.generation == generation) {
        return cached.name;
    }
    let api: Api<ScanWorker> = Api::namespaced(ctx.client.clone(), &key.0);
    ctx.metrics.request("get");
    let metadata = api.get_metadata(&key.1).await.ok()?;
    let name = replicas_manager(metadata.managed_fields());
    let found = Scaler { generation, name: name.clone() };
    state.scalers.locked().insert(key.clone(), found);
    name
}

pub(super) fn replicas_manager(managed: &[ManagedFieldsEntry]) -> Option<String> {
    let writes = |entry: &&ManagedFieldsEntry| {
        entry.fields_v1.as_ref().is_some_and(|fields| fields.0.pointer("/f:spec/f:replicas").is_some())
    };
    managed.iter().filter(writes).max_by_key(|entry| entry.time.as_ref().map(|time| time.0))?.manager.clone()
}

/// Sets pod deletion costs, so that a scale-in removes idle pods first.
async fn set_deletion_costs(ctx: &Context, (namespace, name): &Key, leases: &BTreeMap<String, u32>) {
    let pods = ctx.children.pods.with_labels(namespace, &labels::selector(Component::ScanWorker, name));
    let api: Api<Pod> = Api::namespaced(ctx.client.clone(), namespace);
    for (pod, cost) in deletion_costs(pods.iter().map(Arc::as_ref), leases) {
        let body = json!({ "metadata": { "annotations": { DELETION_COST: cost.to_string() } } });
        ctx.metrics.request("patch");
        if let Err(error) = api.patch_metadata(&pod, &PatchParams::default(), &Patch::Merge(&body)).await {
            // A failure is harmless. At worst a busy pod is removed, and its jobs are reassigned.
            debug!(pod, %error, "failed to set the pod's deletion cost");
        }
    }
}

/// Sets `spec.replicas`, as an autoscaler would.
async fn scale(ctx: &Context, worker: &ScanWorker, replicas: i32, cause: &str) -> Result<(), Error> {
    let name = worker.name_any();
    let api: Api<ScanWorker> = Api::namespaced(ctx.client.clone(), &worker.namespace().unwrap_or_default());
    // The resource version prevents overwriting a concurrent manual change.
    let body =
        json!({ "metadata": { "resourceVersion": worker.resource_version() }, "spec": { "replicas": replicas } });
    let (body, params) = (crd::revision::mark(body), PatchParams::default().validation_strict());
    ctx.metrics.request("patch");
    let now = api.patch(&name, &params, &Patch::Merge(&body)).await;
    ctx.last_writes.record(now.map_err(Error::api(format!("scale ScanWorker {name}")))?.meta());
    let note = format!("scaled from {} to {replicas} pods {cause}", worker.spec.replicas);
    ctx.event(worker, "Scaled", note).await;
    Ok(())
}

/// Returns whether this pool must wait for its turn to be updated. After an operator upgrade, only a limited number of
/// resources are updated at a time.
fn is_staged(
    ctx: &Context,
    state: &ControllerState,
    key: &Key,
    worker: &ScanWorker,
    dependencies: &Dependencies,
) -> bool {
    let (namespace, _) = key;
    let Some(existing) = ctx.children.deployments.get(namespace, &objects::name(worker)) else { return false };
    let wanted = objects::deployment(&ctx.settings, worker, dependencies);
    let modes = (existing.annotations(), wanted.annotations());
    state.upgrade_limiter.must_wait(key, modes, is_settled(&existing), ctx.settings.max_concurrent_upgrades)
}

/// Returns whether the cached Deployment does not match the spec yet.
fn is_outdated(ctx: &Context, worker: &ScanWorker, dependencies: &Dependencies) -> bool {
    let existing = ctx.children.deployments.get(&worker.namespace().unwrap_or_default(), &objects::name(worker));
    let wanted = objects::deployment(&ctx.settings, worker, dependencies);
    existing.is_none_or(|existing| !upgrade_limit::is_same_template(existing.annotations(), wanted.annotations()))
}

fn is_settled(deployment: &Deployment) -> bool {
    let wanted = deployment.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1);
    deployment.status.as_ref().is_some_and(|status| {
        status.observed_generation >= deployment.metadata.generation
            && status.updated_replicas.unwrap_or(0) >= wanted
            && status.ready_replicas.unwrap_or(0) >= wanted
    })
}

async fn execute(ctx: &Context, worker: &ScanWorker, dependencies: &Dependencies, staged: bool) -> Result<(), Error> {
    apply::apply(ctx, &objects::account(worker)).await?;
    let mut deployment = objects::deployment(&ctx.settings, worker, dependencies);
    let namespace = worker.namespace().unwrap_or_default();
    let existing = ctx.children.deployments.get(&namespace, &objects::name(worker));
    let keeps_template = existing.is_some() && (staged || dark_reads::has_unresolved(worker, &dependencies.candidates));
    let template = existing.as_ref().and_then(|existing| existing.spec.as_ref()?.template.spec.as_ref());
    let pods = ctx.children.pods.with_labels(&namespace, &labels::selector(Component::ScanWorker, &worker.name_any()));
    let pods: Vec<_> = pods.iter().map(Arc::as_ref).collect();
    let mut config_maps = dark_reads::mounted_config_maps(worker, template.filter(|_| keeps_template), &pods);
    config_maps.extend(dark_reads::config_map(worker, &dependencies.candidates).filter(|_| !keeps_template));
    for config_map in &config_maps {
        apply::apply(ctx, config_map).await?;
    }
    network_policies::ensure(ctx, worker, Component::ScanWorker, existing.is_none()).await?;
    if keeps_template && let Some(existing) = &existing {
        // Keep the existing pod template, but still apply a change in the number of replicas.
        let replicas = existing.spec.as_ref().and_then(|spec| spec.replicas);
        if replicas == Some(worker.spec.replicas) {
            return Ok(());
        }
        keep_template(&mut deployment, existing);
    }
    apply::apply(ctx, &deployment).await?;
    if existing.is_none() {
        ctx.event(worker, "Created", format!("created a Deployment with {} pods", worker.spec.replicas)).await;
    }
    if !keeps_template {
        for config_map in dark_reads::unused_config_maps(worker, &dependencies.candidates, template, &pods) {
            apply::delete(ctx, &config_map, false).await?;
        }
    }
    Ok(())
}

fn keep_template(deployment: &mut Deployment, existing: &Deployment) {
    if let (Some(spec), Some(annotations), Some(old)) =
        (deployment.spec.as_mut(), deployment.metadata.annotations.as_mut(), existing.spec.as_ref())
    {
        upgrade_limit::keep_template((&mut spec.template, annotations), (&old.template, existing.annotations()));
    }
}
