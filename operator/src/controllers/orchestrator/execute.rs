//! Executes a plan. Each step makes one change and is safe to repeat. Most steps publish a Kubernetes Event.

use crd::{Orchestrator, OrchestratorStatus, RecoveryStatus, RestoreStatus};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{PersistentVolumeClaim, Pod as KubePod},
};
use kube::{Api, ResourceExt as _};
use protocol::dialer::Dialer;
use tracing::info;

use super::{
    backups, held_tenants,
    member_client::MemberClient,
    objects,
    observe::host,
    observed::{Observed, RECOVER_FROM},
    plan::{Plan, SetPlan, Step},
    predecessor,
    search::{self, Found, Search},
};
use crate::{
    fail_point,
    runtime::{
        Context, Error, apply,
        labels::{self, Component},
        metadata::claims,
        network_policies,
        orchestrators::member_address,
        storage_class, upgrade_limit, volumes,
    },
};

/// Applies the Kubernetes objects that the plan calls for.
pub(crate) async fn objects(ctx: &Context, observed: &Observed, plan: &Plan) -> Result<(), Error> {
    let orchestrator = &observed.resource;
    let selector = labels::selector(Component::Orchestrator, &orchestrator.name_any());
    volumes::protect(ctx, &orchestrator.namespace().unwrap_or_default(), &selector).await?;
    let is_new = observed.set.is_none() && !observed.is_bootstrapped();
    network_policies::ensure(ctx, orchestrator, Component::Orchestrator, is_new).await?;
    let objects::SupportingObjects { account, peers, clients, budget } = objects::supporting_objects(orchestrator);
    apply::apply(ctx, &account).await?;
    apply::apply(ctx, &peers).await?;
    apply::apply(ctx, &clients).await?;
    apply::apply(ctx, &budget).await?;
    if matches!(plan.set, SetPlan::Apply { .. })
        && let Some(set) = stateful_set(ctx, orchestrator)
        && storage_class::correct(ctx, orchestrator, Component::Orchestrator, &orchestrator.spec.volume, &set).await?
    {
        return Ok(());
    }
    match &plan.set {
        SetPlan::Leave => {}
        SetPlan::Apply { replicas, recovery } => {
            let mut set = objects::stateful_set(&ctx.settings, orchestrator, *replicas, recovery.as_deref());
            if let Some(existing) =
                ctx.children.stateful_sets.get(&set.namespace().unwrap_or_default(), &set.name_any())
            {
                volumes::keep_template(&existing, &mut set);
            }
            apply::apply(ctx, &set).await?;
            let before = observed.set.as_ref().map(|set| set.replicas);
            report_scaling(ctx, orchestrator, before, *replicas).await;
            claims::unblock(ctx, orchestrator, &set.name_any()).await?;
        }
        SetPlan::Scale { replicas } => {
            if let Some(existing) = stateful_set(ctx, orchestrator) {
                let mut set = objects::stateful_set(&ctx.settings, orchestrator, *replicas, None);
                volumes::keep_template(&existing, &mut set);
                upgrade_limit::keep_pods(&existing, &mut set);
                apply::apply(ctx, &set).await?;
                report_scaling(ctx, orchestrator, observed.set.as_ref().map(|set| set.replicas), *replicas).await;
            }
        }
        SetPlan::Orphan => {
            if let Some(set) = stateful_set(ctx, orchestrator) {
                volumes::recreate(ctx, orchestrator, set.as_ref()).await?;
                fail_point::hit(fail_point::AFTER_SET_ORPHANED);
            }
        }
    }
    // Expand volumes last, because a storage class may reject that indefinitely and must not block the rest.
    let mut first = Ok(());
    for ordinal in &plan.resize {
        let claim = format!("data-{}", objects::pod_name(orchestrator, *ordinal));
        first = first.and(volumes::resize(ctx, orchestrator, &claim, &orchestrator.spec.volume.size).await);
        fail_point::hit(fail_point::AFTER_CLAIM_RESIZE);
    }
    first.and(claims::update(ctx, orchestrator, Component::Orchestrator).await)
}

async fn report_scaling(ctx: &Context, orchestrator: &Orchestrator, before: Option<i32>, replicas: i32) {
    match before {
        None => ctx.event(orchestrator, "Created", format!("created a StatefulSet with {replicas} pods")).await,
        Some(before) if before < replicas => {
            fail_point::hit(fail_point::AFTER_SCALE_OUT);
            ctx.event(orchestrator, "ScaledOut", format!("scaled from {before} to {replicas} pods")).await;
        }
        Some(before) if before > replicas => {
            fail_point::hit(fail_point::AFTER_SCALE_IN);
            ctx.event(orchestrator, "ScaledIn", format!("scaled from {before} to {replicas} pods")).await;
        }
        Some(_same) => {}
    }
}

/// Executes a step. Returns the resource's new status, if it changed, and whether any action was taken.
pub(crate) async fn step(
    ctx: &Context,
    dialer: &Dialer,
    observed: &Observed,
    step: &Step,
) -> Result<(Option<OrchestratorStatus>, bool), Error> {
    let orchestrator = &observed.resource;
    let status = orchestrator.status.clone().unwrap_or_default();
    let member_client = |ordinal: i32| {
        let host = host(ctx, orchestrator, ordinal)
            .ok_or_else(|| Error::Other(format!("pod {} has no IP", objects::pod_name(orchestrator, ordinal))))?;
        MemberClient::new(&host, dialer)
    };
    let leader = || {
        let (ordinal, _) = observed.leader().ok_or_else(|| Error::Other("no leader is known".to_owned()))?;
        member_client(ordinal)
    };
    let pod_name = |ordinal: &i32| objects::pod_name(orchestrator, *ordinal);
    let namespace = orchestrator.namespace().unwrap_or_default();
    match step {
        Step::Nothing | Step::Wait { .. } | Step::Stuck { .. } => return Ok((None, false)),
        Step::ChooseClusterId { cluster_id } => {
            let next = OrchestratorStatus { cluster_id: Some(cluster_id.clone()), founded: false, ..status };
            return Ok((Some(next), true));
        }
        Step::FindBackup { ordinals, from, lost_cluster_id, cluster_id } => {
            let backup = find_backup(ordinals, member_client, from, lost_cluster_id, orchestrator).await?;
            // Delete the first pod and its volume if this recovery created them. The pod may have started restoring the
            // backup from an earlier request.
            let started = ctx.children.claims.get(&namespace, &format!("data-{}", pod_name(&0)));
            let started = started.filter(|claim| claim.labels().get(objects::RECOVERY) == Some(cluster_id));
            if let Some(claim) = started {
                apply::delete::<PersistentVolumeClaim>(ctx, claim.as_ref(), false).await?;
                if let Some(pod) = ctx.children.pods.get(&namespace, &pod_name(&0)) {
                    apply::delete::<KubePod>(ctx, pod.as_ref(), false).await?;
                }
            }
            let message = format!(
                "abandoning cluster {lost_cluster_id} as requested; {cluster_id} will be restored from {backup}"
            );
            let recovery = RecoveryStatus { from: from.clone(), backup, lost_cluster_id: lost_cluster_id.clone() };
            ctx.warning(orchestrator, "Recovering", message).await;
            let cluster_id = Some(cluster_id.clone());
            let next =
                OrchestratorStatus { cluster_id, founded: false, adopted: false, recovery: Some(recovery), ..status };
            return Ok((Some(next), true));
        }
        Step::CancelRecovery { lost_cluster_id, cause } => {
            let message = format!("recovery of cluster {lost_cluster_id} was cancelled: {cause}");
            ctx.warning(orchestrator, crd::reason::RECOVERY_FAILED, message).await;
            let cluster_id = Some(lost_cluster_id.clone());
            return Ok((Some(OrchestratorStatus { cluster_id, founded: true, recovery: None, ..status }), true));
        }
        Step::RecordCluster { cluster_id, adopted } => {
            let message = format!("cluster {cluster_id} exists");
            if *adopted && orchestrator.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.recovery.is_some()) {
                let message =
                    format!("{message}: it was adopted from retained volumes, so spec.bootstrap.recovery was ignored");
                ctx.warning(orchestrator, "BootstrapIgnored", message).await;
            } else {
                ctx.event(orchestrator, "Founded", message).await;
            }
            let restore = if *adopted { None } else { status.restore };
            if let Some(message) = restore.as_ref().and_then(predecessor::skipped_message) {
                ctx.warning(orchestrator, crd::reason::NEWER_BACKUPS_SKIPPED, message).await;
            }
            let recovered_from = status.recovery.map(|recovery| recovery.from).or(status.recovered_from);
            let next = OrchestratorStatus {
                cluster_id: Some(cluster_id.clone()),
                founded: true,
                adopted: *adopted,
                recovery: None,
                recovered_from,
                restore,
                ..status
            };
            return Ok((Some(next), true));
        }
        Step::Bootstrap { ordinal, cluster_id, warning } => {
            if status.restore.is_some() {
                // A restore failed, and the spec has changed since.
                return Ok((Some(OrchestratorStatus { restore: None, ..status }), true));
            }
            ensure_not_bootstrapped(ctx, orchestrator, cluster_id).await?;
            if let Some(warning) = warning {
                ctx.warning(orchestrator, "StartingEmpty", warning.clone()).await;
            }
            member_client(*ordinal)?.bootstrap(cluster_id).await?;
            fail_point::hit(fail_point::AFTER_BOOTSTRAP);
            ctx.event(orchestrator, "Founding", format!("{} bootstrapped cluster {cluster_id}", pod_name(ordinal)))
                .await;
        }
        Step::Restore { ordinal, url, source_cluster, cluster_id } => {
            ensure_not_bootstrapped(ctx, orchestrator, cluster_id).await?;
            let mut first = member_client(*ordinal)?;
            let search = Box::pin(search::from_member(&mut first, orchestrator)).await;
            let warning = held_tenants::restore_warning(&status, search.as_ref());
            let restore =
                Box::pin(choose_backup(&mut first, orchestrator, url, source_cluster.as_deref(), search)).await?;
            // Record the choice first, because the restore may outlast this request and this process.
            if status.restore.as_ref() != Some(&restore) {
                return Ok((Some(OrchestratorStatus { restore: Some(restore), ..status }), true));
            }
            if let Some(warning) = warning {
                ctx.warning(orchestrator, "TenantsNotHeld", warning.to_owned()).await;
            }
            let url = restore.backup;
            first.restore(&url, cluster_id).await.map_err(|error| with_remedy(orchestrator, error))?;
            fail_point::hit(fail_point::AFTER_RESTORE);
            ctx.event(orchestrator, "Restored", format!("restored cluster {cluster_id} from the backup at {url}"))
                .await;
        }
        Step::DeleteSet { cluster_id } => {
            ensure_not_bootstrapped(ctx, orchestrator, cluster_id).await?;
            if let Some(set) = stateful_set(ctx, orchestrator) {
                apply::delete(ctx, set.as_ref(), false).await?;
                fail_point::hit(fail_point::AFTER_SET_DELETED);
                ctx.warning(orchestrator, "Recovering", "deleted the pods of the lost cluster as requested").await;
            }
        }
        Step::DeleteClaim { ordinal, cluster_id } => {
            ensure_not_bootstrapped(ctx, orchestrator, cluster_id).await?;
            let name = format!("data-{}", pod_name(ordinal));
            if let Some(claim) = ctx.children.claims.get(&namespace, &name) {
                apply::delete::<PersistentVolumeClaim>(ctx, claim.as_ref(), false).await?;
                fail_point::hit(fail_point::AFTER_CLAIM_DELETED);
                ctx.warning(
                    orchestrator,
                    "Recovering",
                    format!("deleted volume {name} of the lost cluster as requested"),
                )
                .await;
            }
        }
        Step::Join { ordinal, cluster_id } => {
            // Exclude the joining pod, which has no state.
            let members = observed.pods.iter().filter(|(other, pod)| {
                *other != ordinal && pod.report.as_ref().is_some_and(|response| response.node_id != 0)
            });
            let addresses =
                members.map(|(member, _)| member_address(&namespace, &orchestrator.name_any(), *member)).collect();
            member_client(*ordinal)?.join(addresses, cluster_id).await?;
            fail_point::hit(fail_point::AFTER_JOIN);
        }
        Step::AddLearner { ordinal, node_id, cluster_id } => {
            let address = member_address(&namespace, &orchestrator.name_any(), *ordinal);
            leader()?.add_learner(*node_id, address, cluster_id).await?;
            fail_point::hit(fail_point::AFTER_LEARNER);
            ctx.event(orchestrator, "LearnerAdded", format!("{} joined as a learner", pod_name(ordinal))).await;
        }
        Step::Promote { ordinal, node_id } => {
            leader()?.promote(*node_id).await?;
            fail_point::hit(fail_point::AFTER_PROMOTE);
            ctx.event(orchestrator, "MemberAdded", format!("{} is now a voter", pod_name(ordinal))).await;
        }
        Step::RemoveMember { node_id, name, replaced } => {
            leader()?.remove(*node_id).await?;
            if *replaced {
                fail_point::hit(fail_point::AFTER_REPLACED_REMOVED);
                let message = format!("{name} restarted with an empty volume; its old member ID was removed");
                ctx.warning(orchestrator, crd::reason::MEMBER_REPLACED, message).await;
            } else {
                fail_point::hit(fail_point::AFTER_REMOVE_MEMBER);
                ctx.event(orchestrator, "MemberRemoved", format!("{name} was removed from the cluster")).await;
            }
        }
        Step::TransferLeader { to, name } => {
            leader()?.transfer(*to).await?;
            fail_point::hit(fail_point::AFTER_TRANSFER);
            ctx.event(orchestrator, "LeaderMoved", format!("{name} is now the leader")).await;
        }
        Step::DeletePod { ordinal, uid } => {
            let pod: Option<std::sync::Arc<KubePod>> = ctx.children.pods.get(&namespace, &pod_name(ordinal));
            if let Some(pod) = pod.filter(|pod| pod.uid().as_ref() == Some(uid)) {
                apply::delete(ctx, pod.as_ref(), false).await?;
                fail_point::hit(fail_point::AFTER_POD_DELETE);
                ctx.event(
                    orchestrator,
                    "PodReplaced",
                    format!("deleted {} so that it is recreated", pod_name(ordinal)),
                )
                .await;
            }
        }
    }
    info!(?step, "executed step");
    Ok((None, true))
}

/// Resolves `from`, the value of the recovery annotation, to the URL of one backup. Tries the pods in `ordinals` until
/// one can list the backups.
///
/// If none can, or no backup matches, the error tells the user what to correct.
async fn find_backup(
    ordinals: &[i32],
    member_client: impl Fn(i32) -> Result<MemberClient, Error>,
    from: &str,
    lost_cluster_id: &str,
    orchestrator: &Orchestrator,
) -> Result<String, Error> {
    let remedy = |what: String| {
        Error::Other(format!(
            "{what}; nothing was deleted. Correct the annotation {RECOVER_FROM}, or {}; a backup of another cluster \
             must be specified by its full URL",
            credentials_hint(orchestrator)
        ))
    };
    let mut last = Error::Other("cannot list backups because no pod responds".to_owned());
    for ordinal in ordinals {
        let listed = match member_client(*ordinal) {
            Ok(mut member_client) => member_client.list_backups(backups::directory(from)).await,
            Err(error) => Err(error),
        };
        match listed {
            Ok(stored) => {
                let selected = backups::select(&stored, from, Some(lost_cluster_id));
                return selected.map(|backup| backup.url.clone()).map_err(remedy);
            }
            Err(error) => last = error,
        }
    }
    Err(remedy(last.message()))
}

/// Resolves `url` to one backup, and finds the newer backups that restoring it passes over.
async fn choose_backup(
    member: &mut MemberClient,
    orchestrator: &Orchestrator,
    url: &str,
    source_cluster: Option<&str>,
    search: Option<Search>,
) -> Result<RestoreStatus, Error> {
    let stored =
        member.list_backups(backups::directory(url)).await.map_err(|error| with_remedy(orchestrator, error))?;
    let backup = backups::select(&stored, url, source_cluster).cloned();
    let backup = backup.map_err(|message| with_remedy(orchestrator, Error::Other(message)))?;
    // The newer backups may be at another URL, whose loss must not prevent the restore.
    let mut found = match search {
        Some(Search::Found(found)) => found,
        Some(Search::StorageUnreadable(_) | Search::BackupsUnreadable(_)) | None => Found::default(),
    };
    found.backups.extend(stored);
    Ok(predecessor::describe_restore(orchestrator, &backup, &found))
}

/// Adds to the error of a restore what the user can do. A transient error is retried unchanged.
fn with_remedy(orchestrator: &Orchestrator, error: Error) -> Error {
    if error.is_transient() {
        return error;
    }
    let is_recovery = orchestrator.status.as_ref().is_some_and(|status| status.recovery.is_some());
    let place =
        if is_recovery { format!("the annotation {RECOVER_FROM}") } else { "spec.bootstrap.recovery".to_owned() };
    let hint = credentials_hint(orchestrator);
    Error::Other(format!("{}. Specify another backup in {place}, or correct {hint}", error.message()))
}

fn credentials_hint(orchestrator: &Orchestrator) -> &'static str {
    match objects::backup_credentials(orchestrator) {
        Some(_) => "spec.backup.credentials, which are used to read the backup",
        None => "the credentials of spec.storage, which are used to read the backup",
    }
}

/// Confirms with the API server that the cluster is not bootstrapped yet. Bootstrapping and deleting a cluster are
/// irreversible, so neither may rely on a possibly stale cache.
async fn ensure_not_bootstrapped(ctx: &Context, orchestrator: &Orchestrator, cluster_id: &str) -> Result<(), Error> {
    let (name, namespace) = (orchestrator.name_any(), orchestrator.namespace().unwrap_or_default());
    let api: Api<Orchestrator> = Api::namespaced(ctx.client.clone(), &namespace);
    ctx.metrics.request("get");
    let now = api.get(&name).await.map_err(Error::api(format!("read Orchestrator {name}")))?;
    let status = now.status.clone().unwrap_or_default();
    let same = now.uid() == orchestrator.uid() && status.cluster_id.as_deref() == Some(cluster_id) && !status.founded;
    if same { Ok(()) } else { Err(Error::Other("the status changed concurrently; retrying".to_owned())) }
}

fn stateful_set(ctx: &Context, orchestrator: &Orchestrator) -> Option<std::sync::Arc<StatefulSet>> {
    let namespace = orchestrator.namespace().unwrap_or_default();
    let selector = labels::selector(Component::Orchestrator, &orchestrator.name_any());
    ctx.children.stateful_sets.with_labels(&namespace, &selector).into_iter().next()
}
