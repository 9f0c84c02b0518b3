//! Reconciles AlertDestination resources with their Orchestrator or Site, and writes their status.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use crd::{AlertDestination, AlertDestinationSpec, AlertDestinationStatus, Kind, SecretKey};
use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use kube::ResourceExt as _;
use protocol::v1;
use tokio_util::sync::CancellationToken;

use super::{
    actions, references,
    request::{Secrets, pause_request, request},
    start,
    status::{self, Synced},
};
use crate::{
    controllers::{
        declared_policy,
        outbound::{POLL_INTERVAL, Problem, SentRequests, UserSecret, is_key_lost},
    },
    runtime::{self, Context, Error, Key, Outcome, conditions},
    tenant_watch::{
        self, Reference, Resolved, TenantClients,
        finalizer::{self, Cleanup},
    },
};

/// Finalizer that removes a deleted destination from the Orchestrator. Otherwise, the Orchestrator would keep sending
/// alerts to the destination.
const FINALIZER: &str = "dragnet.dev/stop-alerts";
/// Requeue delay while waiting for the Orchestrator.
const PENDING_REQUEUE_DELAY: Duration = Duration::from_secs(5);

/// A destination as reported by the cluster: `(settings, URL origin, is approved, header names)`.
type ReportedSettings = (Option<v1::DestinationSettings>, String, bool, Vec<String>);
type Sent = SentRequests<v1::PutDestinationRequest, ReportedSettings>;

pub(crate) async fn run(ctx: Arc<Context>, clients: Arc<TenantClients>, stop: CancellationToken) {
    let sent = Arc::new(Sent::new());
    let on_delete = {
        let sent = Arc::clone(&sent);
        Arc::new(move |deleted: &Key| sent.remove(deleted))
    };
    let reconcile = move |resource: Arc<AlertDestination>, ctx: Arc<Context>| {
        let (clients, sent) = (Arc::clone(&clients), Arc::clone(&sent));
        async move { Box::pin(reconcile(&resource, &ctx, &clients, &sent)).await }
    };
    runtime::run(ctx, Kind::AlertDestination, stop, stream::pending().boxed(), reconcile, on_delete).await;
}

async fn reconcile(
    resource: &AlertDestination,
    ctx: &Context,
    clients: &TenantClients,
    sent: &Sent,
) -> Result<Outcome, Error> {
    let key = (resource.namespace().unwrap_or_default(), resource.name_any());
    let mut status = resource.status.clone().unwrap_or_default();
    let is_deleted = resource.metadata.deletion_timestamp.is_some();
    let reference = Reference {
        namespace: &key.0,
        orchestrator: resource.spec.orchestrator_ref.as_ref(),
        site: resource.spec.site_ref.as_ref(),
        previous: status.orchestrator.as_deref(),
        is_leaving_site: is_deleted && status.site.is_some(),
    };
    let resolved = tenant_watch::resolve(ctx, clients, &reference).await?;
    if is_deleted {
        return finalize(resource, &status, resolved.ok(), ctx).await;
    }
    let upstream = reference.upstream(ctx);
    finalizer::add(ctx, resource, FINALIZER).await?;
    // The status keeps its last counts while the cluster is unreachable.
    let mut synced = Synced::default();
    match resolved {
        Err(unresolved) => synced.problem = Some(Problem::new(unresolved.reason, unresolved.message)),
        Ok(resolved) => {
            synced.problem = sync(resource, &key, &resolved, ctx, sent, &mut synced.destination).await.err();
            if let Some(destination) = &synced.destination {
                status::record(&mut status, destination, &resolved.target);
                status.cluster_id = start::cluster_id(resolved.client.key(), ctx);
            }
            if synced.problem.is_none() {
                actions::run(resource, &resolved.client, ctx, &mut status).await;
                match references::unknown(&resource.spec.filter, &resolved.client).await {
                    Ok(unknown) => synced.unknown = unknown,
                    Err(error) => synced.problem = Some(Problem::of_call(&error, &resolved.target, "alerts")),
                }
            }
        }
    }
    let generation = resource.metadata.generation;
    let mut updates = status::condition_updates(&synced, &key.1, resource.spec.paused);
    upstream.amend(&mut updates);
    status.warnings = runtime::ignored::report(resource, &mut updates);
    status.conditions =
        conditions::merge(Kind::AlertDestination, &status.conditions, &updates, generation, Timestamp::now());
    status.observed_generation = generation;
    runtime::status::write(ctx, Kind::AlertDestination, resource, resource.status.as_ref(), &status).await?;
    Ok(Outcome::After(if status::is_transient(&synced) { PENDING_REQUEUE_DELAY } else { POLL_INTERVAL }))
}

/// Applies the spec if it is not already in effect. Sets `existing` to the destination that the orchestrator reports,
/// even if the update fails.
async fn sync(
    resource: &AlertDestination,
    key: &Key,
    resolved: &Resolved,
    ctx: &Context,
    sent: &Sent,
    existing: &mut Option<v1::Destination>,
) -> Result<(), Problem> {
    let (Resolved { client, target, web_url, .. }, spec) = (resolved, &resource.spec);
    let failed = |error| Problem::of_call(&error, target, "alerts");
    let secrets = read_secrets(spec, &key.0, ctx).await;
    // If both the Secret and this call failed, report the Secret. The call may have failed only because the cluster is
    // still starting.
    *existing = client.destination(&key.1).await.map_err(|error| match &secrets {
        Ok(_) => failed(error),
        Err(problem) => problem.clone(),
    })?;
    let wanted = match secrets {
        Ok(secrets) => v1::PutDestinationRequest {
            approved_location: resource.status.as_ref().and_then(|before| status::approved_location(before, spec)),
            ..request(spec, secrets, web_url.as_deref())
        },
        Err(problem) => {
            // Apply `spec.paused` even though the Secret cannot be read, because the cluster keeps delivering alerts
            // with the secrets that it stored earlier.
            if let Some(request) = existing.as_ref().and_then(|existing| pause_request(existing, spec.paused)) {
                *existing = client.put_destination(&key.1, request).await.map_err(failed)?.destination;
            }
            return Err(problem);
        }
    };
    let since_ms = match existing.as_ref() {
        Some(stored) if sent.is_applied(key, &wanted, &reported_settings(stored)) && !lacks_key(stored) => {
            return Ok(());
        }
        Some(_) => None,
        None => {
            Box::pin(declared_policy::apply(client, ctx)).await?;
            Box::pin(start::since_ms(resource, resolved, ctx)).await?
        }
    };
    let request = v1::PutDestinationRequest { since_ms, ..wanted.clone() };
    let response = client.put_destination(&key.1, request).await.map_err(failed)?;
    let destination = existing.insert(response.destination.unwrap_or_default());
    status::check_headers(spec, destination, target)?;
    status::check_role(spec, destination, target)?;
    sent.record(key, wanted, reported_settings(destination));
    if response.created {
        let mut note = format!("the destination was added to {target}");
        if since_ms.is_some() && !response.has_applied_since {
            note.push_str(", whose release sends only later findings; set the annotation dragnet.dev/replay for all");
        }
        ctx.event(resource, "Created", note).await;
    } else if response.changed {
        ctx.event(resource, "Changed", format!("the destination was updated in {target}")).await;
    }
    Ok(())
}

fn lacks_key(destination: &v1::Destination) -> bool {
    destination.status.as_ref().is_some_and(|status| is_key_lost(&status.error))
}

fn reported_settings(destination: &v1::Destination) -> ReportedSettings {
    (
        destination.settings.clone(),
        destination.origin.clone(),
        destination.approval.is_some(),
        destination.header_names.clone(),
    )
}

async fn read_secrets(spec: &AlertDestinationSpec, namespace: &str, ctx: &Context) -> Result<Secrets, Problem> {
    let mut reader = SecretReader { ctx, namespace, secrets: BTreeMap::new() };
    let mut secrets = Secrets { url: None, secret: None, headers: Vec::new() };
    if let Some(reference) = &spec.url_from {
        secrets.url = Some(reader.read("spec.urlFrom", reference).await?);
    }
    if let Some(reference) = &spec.secret_from {
        secrets.secret = Some(reader.read("spec.secretFrom", reference).await?);
    }
    for header in &spec.headers {
        let value = reader.read("spec.headers", &header.value_from).await?;
        secrets.headers.push(v1::SecretHeader { name: header.name.clone(), value: Some(value) });
    }
    Ok(secrets)
}

/// Reads each Secret only once, so that a new URL is never paired with an old token from the same Secret.
struct SecretReader<'a> {
    ctx: &'a Context,
    namespace: &'a str,
    secrets: BTreeMap<String, UserSecret>,
}

impl SecretReader<'_> {
    async fn read(&mut self, field: &'static str, reference: &SecretKey) -> Result<v1::Secret, Problem> {
        let SecretKey { name, key } = reference;
        let secret = match self.secrets.remove(name) {
            Some(secret) => UserSecret { field, ..secret },
            None => UserSecret::read(self.ctx, self.namespace, field, name).await?,
        };
        let value = secret.get(key);
        self.secrets.insert(name.clone(), secret);
        value
    }
}

/// Removes a deleted destination from the Orchestrator, and then removes the finalizer.
async fn finalize(
    resource: &AlertDestination,
    before: &AlertDestinationStatus,
    resolved: Option<Resolved>,
    ctx: &Context,
) -> Result<Outcome, Error> {
    // No cleanup is needed if the Orchestrator is gone or being deleted, or is not the one that had the destination.
    let resolved = resolved.filter(|resolved| resolved.may_hold(before.orchestrator.as_deref()));
    finalizer::warn_if_orphaned(ctx, resource, before.site.as_deref(), resolved.as_ref()).await;
    if let Some(Resolved { target, is_terminating: false, client, .. }) = resolved {
        let was_registered = before.orchestrator.is_some() || before.site.is_some();
        let failure = "the destination cannot be removed";
        let cleanup = Cleanup { failure, target: &target, finalizer: FINALIZER, was_registered };
        let deleted = client.delete_destination(&resource.name_any()).await;
        if let Some(blocked) = finalizer::check_cleanup(deleted, &cleanup) {
            ctx.warning(resource, blocked.reason, blocked.message).await;
            return Ok(Outcome::After(blocked.retry_after));
        }
    }
    finalizer::remove(ctx, resource, FINALIZER).await?;
    Ok(Outcome::Resync)
}
