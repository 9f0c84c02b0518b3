//! Reconciles Credential resources with their Orchestrator or Site, and writes their status.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use crd::{
    Access,
    ConditionType::{Degraded, Paused, Progressing, Ready},
    Credential, CredentialRole, CredentialStatus, Kind, reason,
};
use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use kube::ResourceExt as _;
use protocol::{INGEST_ROLE, VERDICT_ROLE};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use types::Lock as _;

use super::{
    issuer::{Issuer, Signer},
    secret::{StoredSecret, local_problem},
    sync::{History, Syncer},
};
use crate::{
    controllers::{
        orchestrator::access,
        outbound::{POLL_INTERVAL, Problem, is_temporary},
    },
    runtime::{
        self, Context, Error, Key, Outcome,
        conditions::{self, ConditionUpdate},
    },
    tenant_watch::{self, Reference, Resolved, TenantClients, TenantKey},
};

/// Requeue delay after a transient problem.
const PENDING_REQUEUE_DELAY: Duration = Duration::from_secs(5);

struct Shared {
    clients: Arc<TenantClients>,
    collect: Arc<Notify>,
    histories: Mutex<BTreeMap<Key, History>>,
}

/// Runs the controller until `stop` is cancelled. Notifies `collect` when tokens may have lost their Credential.
pub(crate) async fn run(ctx: Arc<Context>, clients: Arc<TenantClients>, collect: Arc<Notify>, stop: CancellationToken) {
    let shared = Arc::new(Shared { clients, collect, histories: Mutex::default() });
    let on_delete = {
        let shared = Arc::clone(&shared);
        Arc::new(move |deleted: &Key| {
            shared.histories.locked().remove(deleted);
            shared.collect.notify_one();
        })
    };
    let reconcile = move |resource: Arc<Credential>, ctx: Arc<Context>| {
        let shared = Arc::clone(&shared);
        async move { Box::pin(reconcile(&resource, &ctx, &shared)).await }
    };
    runtime::run(ctx, Kind::Credential, stop, stream::pending().boxed(), reconcile, on_delete).await;
}

async fn reconcile(resource: &Credential, ctx: &Context, shared: &Shared) -> Result<Outcome, Error> {
    if resource.metadata.deletion_timestamp.is_some() {
        shared.collect.notify_one();
        return Ok(Outcome::Resync);
    }
    let key = (resource.namespace().unwrap_or_default(), resource.name_any());
    let before = resource.status.clone().unwrap_or_default();
    let mut status = before.clone();
    let mut history = shared.histories.locked().remove(&key).unwrap_or_default();
    let synced = Box::pin(sync(resource, ctx, &shared.clients, &mut history, &mut status)).await;
    shared.histories.locked().insert(key, history);

    let generation = resource.metadata.generation;
    let mut updates = Vec::from(condition_updates(synced.as_ref().err()));
    reference(resource, &resource.namespace().unwrap_or_default()).upstream(ctx).amend(&mut updates);
    status.warnings = runtime::ignored::report(resource, &mut updates);
    status.conditions = conditions::merge(Kind::Credential, &status.conditions, &updates, generation, Timestamp::now());
    status.observed_generation = generation;
    runtime::status::write(ctx, Kind::Credential, resource, resource.status.as_ref(), &status).await?;
    if let Some(id) = status.token_id.as_ref().filter(|_| status.token_id != before.token_id) {
        ctx.event(resource, "Issued", format!("the Secret holds token {id}")).await;
    }
    Ok(Outcome::After(match synced {
        Ok(delay) => delay,
        Err(problem) if is_transient(&problem) => PENDING_REQUEUE_DELAY,
        Err(_) => POLL_INTERVAL,
    }))
}

async fn sync(
    resource: &Credential,
    ctx: &Context,
    clients: &TenantClients,
    history: &mut History,
    status: &mut CredentialStatus,
) -> Result<Duration, Problem> {
    let mut secret = StoredSecret::read(&ctx.client, &ctx.metrics, resource).await?;
    // A rejected label is reported last, because it must not stop a rotation or a revocation.
    let labelled = Box::pin(secret.update_metadata()).await;
    let (namespace, previous) = (resource.namespace().unwrap_or_default(), status.orchestrator.clone());
    let reference = reference(resource, &namespace);
    let resolved = tenant_watch::resolve(ctx, clients, &reference).await.map_err(local_problem)?;
    let Resolved { target, client, .. } = match resolved {
        Ok(resolved) => resolved,
        Err(unresolved) => {
            secret.check_writable()?;
            return Err(Problem::new(unresolved.reason, unresolved.message));
        }
    };
    (status.orchestrator, status.site) = (target.orchestrator(), target.site());
    // The garbage collector would revoke a new token while the stored status names another Orchestrator.
    if previous.is_some() && previous != status.orchestrator {
        return Err(Problem::new(reason::ROTATION_PENDING, format!("moving to {target}")));
    }
    let issuer = issuer(ctx, resource.spec.role, client.key()).await.map_err(local_problem)?;
    let blocker = (matches!(issuer, Issuer::Certificates(_)) && is_open(ctx, &reference)).then(|| {
        let message = format!("{target} accepts no certificates; connect without one, or change its spec.access");
        Problem::new(reason::ACCESS_OPEN, message)
    });
    let syncer = Syncer { resource, client: &client, issuer: &issuer, blocker, secret, history, status };
    let delay = Box::pin(syncer.run()).await?;
    labelled.map(|()| delay)
}

/// Returns the fields that select the Orchestrator or Site of a Credential in `namespace`.
fn reference<'a>(resource: &'a Credential, namespace: &'a str) -> Reference<'a> {
    Reference {
        namespace,
        orchestrator: resource.spec.orchestrator_ref.as_ref(),
        site: resource.spec.site_ref.as_ref(),
        previous: resource.status.as_ref().and_then(|status| status.orchestrator.as_deref()),
        is_leaving_site: false,
    }
}

async fn issuer(ctx: &Context, role: CredentialRole, key: &TenantKey) -> Result<Issuer, Error> {
    Ok(match role {
        CredentialRole::Ingest => Issuer::Tokens { role: INGEST_ROLE },
        CredentialRole::Verdict => Issuer::Tokens { role: VERDICT_ROLE },
        CredentialRole::Rules => Issuer::Certificates(Signer::new(ctx.pki.authority().await?, key)?),
    })
}

/// Returns whether `reference` selects an Orchestrator whose members do not use mTLS.
fn is_open(ctx: &Context, reference: &Reference<'_>) -> bool {
    let entry = ctx.orchestrators.resolve_or_previous(reference.namespace, reference.orchestrator, reference.previous);
    reference.site.is_none()
        && entry.is_ok_and(|entry| entry.0.as_ref().is_ok_and(|it| access::member_mode(ctx, it) == Access::Open))
}

fn condition_updates(problem: Option<&Problem>) -> [ConditionUpdate; 4] {
    let true_if = |condition, problem: Option<&Problem>| match problem {
        Some(problem) => problem.condition(condition, true),
        None => ConditionUpdate::no(condition, reason::AS_EXPECTED, ""),
    };
    let ready = match problem {
        Some(problem) => problem.condition(Ready, false),
        None => ConditionUpdate::yes(Ready, reason::AS_EXPECTED, "the Secret is up to date"),
    };
    [
        ready,
        true_if(Progressing, problem.filter(|problem| is_transient(problem))),
        true_if(Degraded, problem.filter(|problem| problem.reason != reason::ROTATION_PENDING)),
        true_if(Paused, None),
    ]
}

fn is_transient(problem: &Problem) -> bool {
    is_temporary(problem.reason) || problem.reason == reason::ROTATION_PENDING
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conditions_in(situation: &str, before: &[crd::Condition], now: Timestamp) -> Vec<crd::Condition> {
        let problem = match situation {
            "working" => None,
            "wrong orchestrator" => Some(Problem::new(reason::REFERENCE_NOT_FOUND, "spec.orchestratorRef.name: typo")),
            "no leader" => Some(Problem::new(reason::ORCHESTRATOR_UNREACHABLE, "Orchestrator main does not respond")),
            other => panic!("unknown situation {other}"),
        };
        let mut updates = Vec::from(condition_updates(problem.as_ref()));
        runtime::health::Upstream::Serving.amend(&mut updates);
        conditions::merge(Kind::Credential, before, &updates, crate::testing::health::GENERATION, now)
    }

    crate::testing::health::health_tests!(Credential, conditions_in);
}
