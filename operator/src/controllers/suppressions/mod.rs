//! The SuppressionList controller. It adds and updates suppressions, and leaves their removal to the garbage collector.

pub(super) mod plan;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use crd::{
    ConditionType::{Degraded, Paused, Progressing, Ready},
    Kind, SuppressionList, SuppressionListStatus, reason,
};
use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use kube::ResourceExt as _;
use tokio_util::sync::CancellationToken;

use super::{
    garbage::Collector,
    outbound::{Problem, is_temporary},
};
use crate::{
    runtime::{
        self, Context, Error, Key, Outcome,
        conditions::{self, ConditionUpdate},
    },
    tenant_watch::{self, Reference, Resolved, Target, TenantClient, TenantClients},
};

/// Interval for detecting users' changes and expired entries.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Requeue delay while waiting for the Orchestrator.
const PENDING_REQUEUE_DELAY: Duration = Duration::from_secs(5);

/// Runs the controller until `stop` is cancelled.
pub(super) async fn run(
    ctx: Arc<Context>,
    clients: Arc<TenantClients>,
    collector: Arc<Collector>,
    stop: CancellationToken,
) {
    let wake = Arc::clone(&collector.wake);
    let on_delete = Arc::new(move |_: &Key| wake.notify_one());
    let reconcile = move |list: Arc<SuppressionList>, ctx: Arc<Context>| {
        let (clients, collector) = (Arc::clone(&clients), Arc::clone(&collector));
        async move { Box::pin(reconcile(&list, &ctx, &clients, &collector)).await }
    };
    runtime::run(ctx, Kind::SuppressionList, stop, stream::pending().boxed(), reconcile, on_delete).await;
}

async fn reconcile(
    list: &SuppressionList,
    ctx: &Context,
    clients: &TenantClients,
    collector: &Collector,
) -> Result<Outcome, Error> {
    if list.metadata.deletion_timestamp.is_some() {
        collector.wake.notify_one();
        return Ok(Outcome::Resync);
    }
    let (namespace, generation) = (list.namespace().unwrap_or_default(), list.metadata.generation);
    let mut status = list.status.clone().unwrap_or_default();
    if status.observed_generation != generation {
        collector.wake.notify_one();
    }
    let problem = match tenant_watch::resolve(ctx, clients, &reference(list, &namespace)).await? {
        Ok(resolved) => Box::pin(sync(list, &resolved, collector, &mut status)).await.err(),
        Err(unresolved) => Some(Problem::new(unresolved.reason, unresolved.message)),
    };
    let mut updates = Vec::from(condition_updates(problem.as_ref(), &status));
    reference(list, &namespace).upstream(ctx).amend(&mut updates);
    status.warnings = runtime::ignored::report(list, &mut updates);
    status.conditions =
        conditions::merge(Kind::SuppressionList, &status.conditions, &updates, generation, Timestamp::now());
    status.observed_generation = generation;
    runtime::status::write(ctx, Kind::SuppressionList, list, list.status.as_ref(), &status).await?;
    let is_waiting = problem.is_some_and(|it| is_temporary(it.reason) || it.reason == reason::REFERENCE_NOT_FOUND);
    Ok(Outcome::After(if is_waiting { PENDING_REQUEUE_DELAY } else { POLL_INTERVAL }))
}

/// Returns the fields that select the Orchestrator or Site of a list in `namespace`.
pub(super) fn reference<'a>(list: &'a SuppressionList, namespace: &'a str) -> Reference<'a> {
    Reference {
        namespace,
        orchestrator: list.spec.orchestrator_ref.as_ref(),
        site: list.spec.site_ref.as_ref(),
        previous: list.status.as_ref().and_then(|status| status.orchestrator.as_deref()),
        is_leaving_site: false,
    }
}

/// Stores the entries that are not in effect yet. After a failure, `status` keeps its last counts.
async fn sync(
    list: &SuppressionList,
    resolved: &Resolved,
    collector: &Collector,
    status: &mut SuppressionListStatus,
) -> Result<(), Problem> {
    let Resolved { client, target, .. } = resolved;
    let (tenant, name) = (&client.key().namespace, list.name_any());
    let failed = |error| Problem::of_call(&error, target, "suppressions");
    let entries =
        plan::entries(&name, &list.spec.entries).map_err(|message| Problem::new(reason::INVALID_SPEC, message))?;
    let cluster_namespace = match target {
        Target::Orchestrator(_) => tenant,
        Target::Site(site) => &site.namespace,
    };
    let _guard = collector.lock_suppressions(cluster_namespace, tenant).await;
    let stored = client.suppressions(tenant).await.map_err(failed)?;
    (status.orchestrator, status.site) = (target.orchestrator(), target.site());
    let plan = plan::apply(&name, &entries, &stored);
    put_entries(client, &plan.put).await.map_err(failed)?;
    (status.active, status.expired, status.held_by_users) = (plan.active, plan.expired, plan.held_by_users);
    Ok(())
}

pub(super) async fn put_entries(client: &TenantClient, entries: &[&plan::Entry]) -> Result<(), tenant_watch::Error> {
    for entry in entries {
        client.put_suppression(&client.key().namespace, &entry.target, &entry.reason, entry.expires_at).await?;
    }
    Ok(())
}

fn condition_updates(problem: Option<&Problem>, status: &SuppressionListStatus) -> [ConditionUpdate; 4] {
    let no = |condition| ConditionUpdate::no(condition, reason::AS_EXPECTED, "");
    let Some(problem) = problem else {
        let SuppressionListStatus { active, expired, held_by_users, .. } = status;
        let message = format!("{active} active, {expired} expired, {held_by_users} held by users");
        return [ConditionUpdate::yes(Ready, reason::AS_EXPECTED, message), no(Progressing), no(Degraded), no(Paused)];
    };
    let progressing = if is_temporary(problem.reason) { problem.condition(Progressing, true) } else { no(Progressing) };
    [problem.condition(Ready, false), progressing, problem.condition(Degraded, true), no(Paused)]
}
