//! Reconciles the servers and builds of BatchDatasets, and writes their status.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use crd::{BatchDataset, BatchDatasetStatus, Kind, RolloutStatus, reason};
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{ConfigMap, Pod, Secret},
    },
    apimachinery::pkg::api::resource::Quantity,
};
use kube::{Api, ResourceExt as _};
use kv_admin::{Assignment, DesiredFile};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};
use types::Lock as _;

use super::{
    admin::{self, AdminClient, Tokens},
    build::{self, sync_build},
    names::{self, DESIRED_FILE, TOKEN_FILE, TOPOLOGY_FILE},
    objects,
    observe::{address, is_terminating, observe_servers},
    push::push_versions,
    rollout::{ACTIVE_POLL_INTERVAL, IDLE_POLL_INTERVAL, RolloutInputs, decide, initial_assignment, next_assignment},
    scale,
    status::{StatusInputs, stale_after_error, status},
    storage_from::{self, Inherited},
    topology::{Topology, topology},
    volume_resize::{ResizeStep, plan_resize},
};
use crate::{
    pki::{self, EntryGroup, SecretEntry, Subject, random_token},
    runtime::{
        self, Context, Error, Outcome, affinity,
        apply::apply,
        conditions::{self, ConditionUpdate},
        labels::{Component, selector},
        metadata, network_policies, pods, storage_class,
        upgrade_limit::{self, UpgradeLimiter},
        volumes,
    },
};

/// Retry delay after the API server rejects a write. The cause, such as a name conflict or an exhausted quota, may
/// clear soon.
const REJECTION_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Interval at which the admin token is reread while servers are not ready.
const TOKEN_REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Requeue delay after a rollout or a build advances.
const NEXT_PHASE_DELAY: Duration = Duration::from_millis(500);

/// State cached between reconciles. All of it can be rebuilt.
#[derive(Default)]
struct ControllerState {
    entries: Mutex<BTreeMap<(String, String), DatasetState>>,
    upgrade_limiter: UpgradeLimiter,
}

#[derive(Clone, Default)]
struct DatasetState {
    /// UID of the BatchDataset, which distinguishes it from a deleted resource with the same name.
    uid: Option<String>,
    /// Admin tokens and the time at which they were read.
    token: Option<(Instant, Tokens)>,
    /// Whether `topology` and `assignment` have been restored from the ConfigMap.
    is_loaded: bool,
    topology: Option<Topology>,
    assignment: Option<Assignment>,
    /// Epoch of the last Redis Cluster topology sent to each pod, by pod UID.
    sent_epochs: BTreeMap<String, u64>,
    /// Tracks missing server pods and missing build pods.
    missing: (pods::MissingPod, pods::MissingPod),
}

impl ControllerState {
    fn get(&self, key: &(String, String)) -> DatasetState {
        self.entries.locked().get(key).cloned().unwrap_or_default()
    }

    fn insert(&self, key: &(String, String), cached: DatasetState) {
        self.entries.locked().insert(key.clone(), cached);
    }

    fn remove(&self, key: &(String, String)) {
        self.entries.locked().remove(key);
    }
}

pub(crate) async fn run(ctx: Arc<Context>, stop: CancellationToken) {
    let state = Arc::new(ControllerState::default());
    let client = admin::client();
    let on_delete = {
        let state = Arc::clone(&state);
        Arc::new(move |deleted: &runtime::Key| state.remove(deleted))
    };
    let reconcile = move |dataset: Arc<BatchDataset>, ctx: Arc<Context>| {
        let (state, client) = (Arc::clone(&state), client.clone());
        async move { Box::pin(reconcile(&dataset, &ctx, &state, client)).await }
    };
    runtime::run(ctx, Kind::BatchDataset, stop, Box::pin(futures::stream::empty()), reconcile, on_delete).await;
}

async fn reconcile(
    dataset: &BatchDataset,
    ctx: &Context,
    state: &ControllerState,
    client: reqwest::Client,
) -> Result<Outcome, Error> {
    let key = (dataset.namespace().unwrap_or_default(), dataset.name_any());
    if dataset.metadata.deletion_timestamp.is_some() {
        // Kubernetes deletes the owned objects, and volumes follow their retention policy.
        return Ok(Outcome::Resync);
    }
    let stored = dataset.status.clone();
    let mut dataset = dataset.clone();
    if stored.is_none() {
        dataset.status.get_or_insert_default().architecture = Some(affinity::own_architecture());
    }
    if let Some(value) = pods::restart_value(&dataset, stored.as_ref().and_then(|status| status.restarted.as_ref())) {
        dataset.status.get_or_insert_default().restarted = Some(value);
    }
    let inherited = storage_from::resolve(ctx, &key.0, &mut dataset.spec);
    let dataset = &dataset;
    let before = dataset.status.clone().unwrap_or_default();
    let mut cached = state.get(&key);
    if cached.uid != dataset.uid() {
        cached = DatasetState { uid: dataset.uid(), ..DatasetState::default() };
    }
    let result = sync(dataset, &inherited, &before, ctx, &mut cached, &state.upgrade_limiter, client).await;
    state.insert(&key, cached);
    let (mut status, mut updates, outcome) = match result {
        Ok((status, updates, outcome)) => (status, updates, Ok(outcome)),
        Err(error) if error.is_conflict() => return Err(error),
        Err(error) => {
            let (mut updates, is_rejected) = failure_conditions(&error);
            updates.extend(stale_after_error(&before, Timestamp::now()));
            let outcome = if is_rejected { Ok(Outcome::After(REJECTION_RETRY_DELAY)) } else { Err(error) };
            // Keep the old observed generation, because the spec change has not been applied.
            (before.clone(), updates, outcome)
        }
    };
    let generation = dataset.metadata.generation;
    status.volume_class = storage_class::in_use(ctx, dataset, Component::KvServer);
    status.warnings = runtime::ignored::report(dataset, &mut updates);
    status.conditions =
        conditions::merge(Kind::BatchDataset, &before.conditions, &updates, generation, Timestamp::now());
    runtime::status::write(ctx, Kind::BatchDataset, dataset, stored.as_ref(), &status).await?;
    outcome
}

/// Converts an error to status conditions. Also returns whether the error is a write that the API server rejected.
///
/// A rejected write sets `Ready` to false and should be retried soon. Other errors leave `Ready` unchanged.
fn failure_conditions(error: &Error) -> (Vec<ConditionUpdate>, bool) {
    let is_taken = matches!(error, Error::NameTaken { .. });
    let reason = if is_taken { reason::NAME_TAKEN } else { reason::API_REFUSED };
    let is_rejected = is_taken || error.rejection_message().is_some();
    let degraded = ConditionUpdate::yes(crd::ConditionType::Degraded, reason, error.message());
    let ready = is_rejected.then(|| ConditionUpdate::no(crd::ConditionType::Ready, reason, error.message()));
    (ready.into_iter().chain([degraded]).collect(), is_rejected)
}

async fn sync(
    dataset: &BatchDataset,
    inherited: &Inherited,
    before: &BatchDatasetStatus,
    ctx: &Context,
    cached: &mut DatasetState,
    limiter: &UpgradeLimiter,
    client: reqwest::Client,
) -> Result<(BatchDatasetStatus, Vec<ConditionUpdate>, Outcome), Error> {
    let key = &(dataset.namespace().unwrap_or_default(), dataset.name_any());
    let (namespace, name) = (key.0.as_str(), key.1.as_str());
    let (paused, has_storage) = (dataset.spec.paused, inherited.problem.is_none());
    let pods = ctx.children.pods.with_labels(namespace, &selector(Component::KvServer, name));
    let is_waiting = !pods.iter().all(|pod| pods::is_ready(pod));
    // While pods are not ready, periodically drop the cached token. They may be waiting for a Secret that was deleted,
    // and fetching the token again recreates it.
    cached.token.take_if(|(read_at, _)| is_waiting && read_at.elapsed() >= TOKEN_REFRESH_INTERVAL);
    let token = admin_tokens(dataset, key, ctx, &pods, cached).await?;
    load_config_map(key, ctx, cached).await?;
    let topology = current_topology(dataset, key, &pods, before, cached);
    let owner = dataset.uid().unwrap_or_default();
    issue_credentials(dataset, key, ctx).await?; // Also while paused, because a pause can outlast a certificate.
    let mut applied = ServerChanges::default();
    if !paused {
        cached.assignment = cached.assignment.take().or_else(|| initial_assignment(&owner, before, Timestamp::now()));
        apply_objects(dataset, ctx, &objects::config_map(dataset, topology.as_ref(), cached.assignment.as_ref()))
            .await?;
        if has_storage {
            applied = apply_servers(dataset, ctx, limiter).await?;
        }
    }
    let build = if has_storage { sync_build(dataset, key, before, ctx).await? } else { before.build.clone() };
    let admin = AdminClient::new(client, token, name.to_owned());
    let servers = observe_servers(dataset, name, &pods, &admin).await;
    let invalid = |field: &str, error: &crd::SpanError| Error::Other(format!("spec.rollout.{field}: {error}"));
    let rules = &dataset.spec.rollout;
    let decision = decide(&RolloutInputs {
        rules,
        wait: rules.wait.duration().map_err(|error| invalid("wait", &error))?,
        deadline: rules.deadline.duration().map_err(|error| invalid("deadline", &error))?,
        pin: dataset.spec.pin(),
        spec_changed: scale::is_edited(dataset, before),
        paused,
        servers: &servers,
        before,
        now: Timestamp::now(),
    });
    let mut switch_errors = BTreeMap::new();
    if !paused {
        // Write the assignment to the ConfigMap before sending it to servers or updating the status. New pods read the
        // ConfigMap, so it must never hold an older assignment.
        cached.assignment = next_assignment(&owner, &decision, &servers, cached.assignment.as_ref(), Timestamp::now());
        let assignment = cached.assignment.as_ref();
        apply(ctx, &objects::config_map(dataset, topology.as_ref(), assignment)).await?;
        switch_errors = push_versions(&admin, &pods, &servers, &decision, assignment).await;
        send_topology(&admin, &pods, topology.as_ref(), cached).await;
    }
    if let Some(failed) = &decision.failed {
        let note = format!("rollout of version {} failed ({}): {}", failed.version, failed.reason, failed.message);
        ctx.warning(dataset, "RolloutFailed", note).await;
    }
    if let Some(version) = &decision.finished {
        ctx.event(dataset, "RolledOut", format!("all servers serve version {version}")).await;
    }
    let builders = ctx.children.pods.with_labels(namespace, &selector(Component::DatasetBuild, name));
    let running = build.as_ref().is_some_and(|build| build.phase == build::RUNNING);
    let (now, (missing_servers, missing_builders)) = (Timestamp::now(), &mut cached.missing);
    let missing = missing_servers.startup_problem(missing_server(ctx, key, &pods), now);
    let problem = pods::startup_problem(pods.iter().map(AsRef::as_ref)).or(missing);
    let job = build.as_ref().and_then(|build| build::job_without_pods(name, build, &builders));
    let missing = missing_builders.startup_problem(job.map(|job| format!("every pod of Job {job}")), now);
    let build_problem =
        running.then(|| pods::startup_problem(builders.iter().map(AsRef::as_ref))).flatten().or(missing);
    let (mut status, updates) = status(&StatusInputs {
        spec: &dataset.spec,
        inherited,
        generation: dataset.metadata.generation,
        service: (namespace, &names::servers(name)),
        servers: &servers,
        decision: &decision,
        build,
        topology_epoch: topology.as_ref().map(|topology| topology.epoch),
        problem: problem.as_deref(),
        build_problem: build_problem.as_deref(),
        switch_errors: &switch_errors,
        resize_error: applied.resize_error.as_deref(),
        staged: applied.staged,
        in_progress: applied.in_progress,
        before,
        now,
    });
    status.selector = Some(scale::selector(name, dataset.spec.shards));
    status.volume_capacity = applied.capacity.or(status.volume_capacity);
    let phase = |rollout: &Option<RolloutStatus>| rollout.as_ref().map(|rollout| rollout.phase);
    let wait = match decision.requeue_after.unwrap_or(IDLE_POLL_INTERVAL) {
        wait if !has_storage => wait.min(ACTIVE_POLL_INTERVAL),
        wait if !switch_errors.is_empty() => wait.max(ACTIVE_POLL_INTERVAL),
        wait if phase(&status.rollout) != phase(&before.rollout) => wait.min(NEXT_PHASE_DELAY),
        // A build's pods are stopped only once their results are in the status.
        wait if status.build != before.build => wait.min(NEXT_PHASE_DELAY),
        wait => wait,
    };
    let next_build = status.build.as_ref().and_then(|build| build::next_build_time(&dataset.spec, build));
    let until_build = next_build.and_then(|due| Duration::try_from(due.duration_since(now)).ok());
    Ok((status, updates, Outcome::After(wait.min(until_build.unwrap_or(wait)))))
}

/// Returns the name of the StatefulSet's first missing pod.
fn missing_server(ctx: &Context, (namespace, name): &(String, String), pods: &[Arc<Pod>]) -> Option<String> {
    let set = ctx.children.stateful_sets.get(namespace, &names::servers(name))?;
    let wanted = set.spec.as_ref()?.replicas.filter(|_| set.metadata.deletion_timestamp.is_none())?;
    let mut servers = (0..u16::try_from(wanted).ok()?).map(|ordinal| names::pod(name, ordinal));
    servers.find(|server| pods.iter().all(|pod| pod.name_any() != *server))
}

/// Issues the certificates and passwords with which servers and scan workers authenticate.
async fn issue_credentials(dataset: &BatchDataset, key: &(String, String), ctx: &Context) -> Result<(), Error> {
    ctx.pki.ensure_metadata(dataset).await;
    ctx.pki.ensure_metrics(&ctx.settings, dataset).await?;
    let Some(access) = &dataset.spec.access else { return Ok(()) };
    if access.users_secret.is_some() {
        ctx.pki
            .ensure_token(EntryGroup::WorkerPassword, dataset, &names::worker_password(&key.1), random_token)
            .await?;
    }
    if access.tls.as_ref().is_some_and(|tls| tls.certificate_secret.is_none()) {
        let host = Subject::Host(names::hosts(&key.0, &key.1));
        let entries = SecretEntry { key: names::host_certificate(&key.1), subject: host };
        ctx.pki.ensure_in(pki::SECRET, EntryGroup::Host, dataset, &[entries]).await?;
    }
    Ok(())
}

/// Applies the dataset's NetworkPolicy, ServiceAccount, Services, ConfigMap and PodDisruptionBudget.
async fn apply_objects(dataset: &BatchDataset, ctx: &Context, config_map: &ConfigMap) -> Result<(), Error> {
    let set = names::servers(&dataset.name_any());
    let is_new = ctx.children.stateful_sets.get(&dataset.namespace().unwrap_or_default(), &set).is_none();
    network_policies::ensure(ctx, dataset, Component::KvServer, is_new && dataset.status.is_none()).await?;
    apply(ctx, &objects::service_account(dataset)).await?;
    for service in objects::services(dataset) {
        apply(ctx, &service).await?;
    }
    apply(ctx, config_map).await?;
    apply(ctx, &objects::disruption_budget(dataset)).await?;
    Ok(())
}

/// Pending changes to a dataset's servers. The servers stay available during these changes.
#[derive(Default)]
struct ServerChanges {
    /// Whether an operator upgrade changed the pod template and this dataset is waiting for its turn to restart.
    staged: bool,
    /// Reason why the volumes cannot be expanded.
    resize_error: Option<String>,
    /// Capacity of the largest volume.
    capacity: Option<Quantity>,
    /// Reason and message of the change in progress.
    in_progress: Option<(&'static str, &'static str)>,
}

const RESIZING: (&str, &str) = (reason::RESIZING, "volumes are being expanded");

/// Applies the StatefulSet and expands its volumes.
async fn apply_servers(
    dataset: &BatchDataset,
    ctx: &Context,
    limiter: &UpgradeLimiter,
) -> Result<ServerChanges, Error> {
    let (namespace, name) = (dataset.namespace().unwrap_or_default(), dataset.name_any());
    let existing = ctx.children.stateful_sets.get(&namespace, &names::servers(&name));
    let mut wanted = objects::stateful_set(&ctx.settings, dataset, existing.as_deref());
    if existing.as_ref().is_some_and(|set| set.metadata.deletion_timestamp.is_some()) {
        return Ok(ServerChanges { in_progress: Some(RESIZING), ..ServerChanges::default() });
    }
    if let Some(set) = &existing {
        if storage_class::correct(ctx, dataset, Component::KvServer, &dataset.spec.volume, set).await? {
            let in_progress = Some((reason::ROLLING, "the StatefulSet is recreated with the new storage class"));
            return Ok(ServerChanges { in_progress, ..ServerChanges::default() });
        }
        super::idle_servers::replace_outdated(ctx, dataset, set).await?;
    }
    let size = &dataset.spec.volume.size;
    let server_selector = selector(Component::KvServer, &name);
    volumes::protect(ctx, &namespace, &server_selector).await?;
    let claims = ctx.children.claims.with_labels(&namespace, &server_selector);
    let resize = plan_resize(crd::bytes_of(size).unwrap_or(0), existing.as_deref(), claims.iter().map(AsRef::as_ref));
    let capacity = volumes::largest(claims.iter().map(AsRef::as_ref));
    let mut rejection = claims.iter().find_map(|claim| volumes::resize_error(claim));
    if let (ResizeStep::Template, Some(set)) = (&resize, &existing) {
        volumes::recreate(ctx, dataset, set.as_ref()).await?;
        return Ok(ServerChanges { in_progress: Some(RESIZING), capacity, ..ServerChanges::default() });
    }
    let mut staged = false;
    if let Some(existing) = &existing {
        volumes::keep_template(existing, &mut wanted);
        let applied = (existing.annotations(), wanted.annotations());
        staged =
            limiter.must_wait(&(namespace, name), applied, is_settled(existing), ctx.settings.max_concurrent_upgrades);
        if staged {
            upgrade_limit::keep_pods(existing, &mut wanted);
        }
    }
    apply(ctx, &wanted).await?;
    if !staged {
        metadata::claims::unblock(ctx, dataset, &wanted.name_any()).await?;
    }
    update_metadata(dataset, ctx).await?;
    // Compare the templates too, because the cache may still hold the StatefulSet from before this update.
    let is_current = |set: &Arc<StatefulSet>| {
        is_settled(set) && upgrade_limit::is_same_template(set.annotations(), wanted.annotations())
    };
    let rolling = (reason::ROLLING, "a rolling update of the servers is in progress");
    let in_progress = (!existing.as_ref().is_some_and(is_current)).then_some(rolling);
    let ResizeStep::Claims(to_resize) = resize else {
        return Ok(ServerChanges { staged, resize_error: rejection, capacity, in_progress });
    };
    for claim in to_resize {
        match volumes::resize(ctx, dataset, &claim, size).await {
            Err(error) if volumes::is_resize_rejection(&error) => {
                rejection = rejection.or_else(|| Some(error.message()))
            }
            other => other?,
        }
    }
    let in_progress = in_progress.or_else(|| rejection.is_none().then_some(RESIZING));
    Ok(ServerChanges { staged, resize_error: rejection, capacity, in_progress })
}

/// Updates the labels and annotations of the PVCs and Jobs, which are not applied again.
async fn update_metadata(dataset: &BatchDataset, ctx: &Context) -> Result<(), Error> {
    metadata::claims::update(ctx, dataset, Component::KvServer).await?;
    let builds = selector(Component::DatasetBuild, &dataset.name_any());
    let jobs = ctx.children.jobs.with_labels(&dataset.namespace().unwrap_or_default(), &builds);
    metadata::Additions::new(&dataset.spec.common_metadata).update_cached(ctx, dataset, &jobs).await
}

/// Returns whether all pods are ready and use the current template.
fn is_settled(set: &StatefulSet) -> bool {
    let wanted = set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1);
    set.status.as_ref().is_some_and(|status| {
        status.observed_generation >= set.metadata.generation
            && status.updated_replicas.unwrap_or(0) >= wanted
            && status.ready_replicas.unwrap_or(0) >= wanted
    })
}

/// Returns the tokens for the admin API of a dataset's servers. Creates the current token if needed.
///
/// Older operator releases used a different Secret. If a pod still mounts that Secret, its token is included too.
async fn admin_tokens(
    dataset: &BatchDataset,
    key: &(String, String),
    ctx: &Context,
    pods: &[Arc<Pod>],
    cached: &mut DatasetState,
) -> Result<Tokens, Error> {
    if let Some((_, tokens)) = &cached.token {
        return Ok(tokens.clone());
    }
    let current = ctx.pki.ensure_token(EntryGroup::Own, dataset, &names::token(&key.1), random_token).await?;
    let legacy_secret = names::legacy_secret(&key.1);
    let legacy = match pods.iter().any(|pod| mounts_secret(pod, &legacy_secret)) {
        true => legacy_token(ctx, &key.0, &legacy_secret).await,
        false => None,
    };
    let tokens = Tokens { current, legacy };
    cached.token = Some((Instant::now(), tokens.clone()));
    Ok(tokens)
}

fn mounts_secret(pod: &Pod, secret: &str) -> bool {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let mut secrets = volumes.filter_map(|volume| volume.secret.as_ref()?.secret_name.as_deref());
    secrets.any(|name| name == secret)
}

/// Reads the admin token that servers started by an older operator require until their pods are replaced. The Helm
/// chart grants access to its Secret only if that Secret existed at upgrade time.
async fn legacy_token(ctx: &Context, namespace: &str, secret: &str) -> Option<String> {
    let secrets: Api<Secret> = Api::namespaced(ctx.client.clone(), namespace);
    ctx.metrics.request("get");
    match secrets.get_opt(secret).await {
        Ok(found) => String::from_utf8(found?.data?.remove(TOKEN_FILE)?.0).ok(),
        Err(error) => {
            info!(namespace, secret, %error, "failed to read the admin token of servers that an older operator started");
            None
        }
    }
}

/// Loads the dataset's ConfigMap into `cached`, once per BatchDataset. The ConfigMap holds the Redis Cluster topology
/// and the versions assigned to the servers.
async fn load_config_map(
    (namespace, name): &(String, String),
    ctx: &Context,
    cached: &mut DatasetState,
) -> Result<(), Error> {
    if cached.is_loaded {
        return Ok(());
    }
    let maps: Api<ConfigMap> = Api::namespaced(ctx.client.clone(), namespace);
    let map = names::topology(name);
    ctx.metrics.request("get");
    let found = maps.get_opt(&map).await.map_err(Error::api(format!("read ConfigMap {map}")))?;
    let files = found.and_then(|map| map.data).unwrap_or_default();
    cached.topology = files.get(TOPOLOGY_FILE).and_then(|text| serde_json::from_str(text).ok());
    cached.assignment =
        files.get(DESIRED_FILE).and_then(|text| serde_json::from_str::<DesiredFile>(text).ok()?.remove(name));
    cached.is_loaded = true;
    Ok(())
}

/// Computes the Redis Cluster topology from the ready pods, and caches it.
fn current_topology(
    dataset: &BatchDataset,
    key: &(String, String),
    pods: &[Arc<Pod>],
    before: &BatchDatasetStatus,
    cached: &mut DatasetState,
) -> Option<Topology> {
    let spec = &dataset.spec;
    let is_ready = |name: &str| pods.iter().any(|pod| pod.name_any() == name && pods::is_ready(pod));
    let count = |number: i32| u16::try_from(number.max(0)).unwrap_or(u16::MAX);
    let epoch = before.topology_epoch.and_then(|epoch| u64::try_from(epoch).ok()).unwrap_or(0);
    let location = (key.0.as_str(), key.1.as_str());
    let known = cached.topology.as_ref();
    let topology = topology(location, count(spec.shards), count(spec.replicas).max(1), is_ready, known, epoch);
    if topology.is_some() {
        cached.topology.clone_from(&topology);
    }
    topology
}

async fn send_topology(admin: &AdminClient, pods: &[Arc<Pod>], topology: Option<&Topology>, cached: &mut DatasetState) {
    let Some(topology) = topology else { return };
    // Send concurrently and skip terminating pods, because many may be on a failed node.
    let requests = pods.iter().filter_map(|pod| {
        let (address, uid) = (address(pod)?, pod.uid()?);
        let needs_update = !is_terminating(pod) && cached.sent_epochs.get(&uid) != Some(&topology.epoch);
        needs_update.then_some(async move {
            match admin.send_topology(&address, topology).await {
                Ok(()) => Some(uid),
                // A failure is harmless, because the server soon reads the same topology from its mounted ConfigMap.
                Err(error) => {
                    debug!(pod = pod.name_any(), %error, "failed to send the topology to a server");
                    None
                }
            }
        })
    });
    let sent = join_all(requests).await;
    cached.sent_epochs.extend(sent.into_iter().flatten().map(|uid| (uid, topology.epoch)));
    cached.sent_epochs.retain(|uid, _| pods.iter().any(|pod| pod.uid().as_ref() == Some(uid)));
}
