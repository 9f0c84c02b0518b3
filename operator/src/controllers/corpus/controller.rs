//! Reconciles Corpus resources with their Orchestrator or Site, and writes their status.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use crd::{Corpus, Kind, reason};
use futures::{Stream, StreamExt as _, stream};
use jiff::Timestamp;
use kube::{ResourceExt as _, runtime::reflector::ObjectRef};
use protocol::v1;
use tokio_util::sync::CancellationToken;
use tracing::info;
use types::Lock as _;

use super::{
    dependencies,
    plan::{State, StatusInputs, check_location, status},
    rollout,
    settings::{check_queue, check_supported, is_same, is_url_corrected, request},
};
use crate::{
    controllers::{declared_policy, outbound::is_temporary},
    runtime::{
        self, Context, Error, Outcome,
        conditions::{self, ConditionUpdate},
        health,
    },
    tenant_watch::{
        self, Reference, Resolved, SiteKey, SiteUsers, TenantClient, TenantClients,
        finalizer::{self, Cleanup},
    },
};

/// Finalizer that removes a deleted corpus from the Orchestrator. Without it, the Orchestrator would keep listing the
/// corpus's files.
const FINALIZER: &str = "dragnet.dev/give-up";
/// Requeue delay while waiting for the first status of a corpus.
const PENDING_REQUEUE_DELAY: Duration = Duration::from_secs(5);
/// Requeue delay of a healthy corpus. Nothing else triggers a reconcile when a listing becomes overdue.
const IDLE_REQUEUE_DELAY: Duration = Duration::from_secs(60);
/// Requeue delay while waiting for a missing dependency that the operator does not watch.
const MISSING_REQUEUE_DELAY: Duration = Duration::from_secs(15);

/// The last request sent to the orchestrator for each corpus, kept to avoid resending it. Comparing with the
/// orchestrator's copy of the corpus is not enough, because the orchestrator does not report every field.
type SentRequests = Arc<Mutex<BTreeMap<(String, String), types::CorpusPatch>>>;

pub(crate) async fn run(
    ctx: Arc<Context>,
    clients: Arc<TenantClients>,
    triggers: impl Stream<Item = ObjectRef<Corpus>> + Send + 'static,
    stop: CancellationToken,
) {
    let sent = SentRequests::default();
    let site_users = Arc::new(SiteUsers::default());
    let triggers = stream::select(triggers, Arc::clone(&site_users).triggers(Arc::clone(&ctx)));
    let on_delete = {
        let (clients, sent, site_users) = (Arc::clone(&clients), Arc::clone(&sent), Arc::clone(&site_users));
        Arc::new(move |deleted: &runtime::Key| {
            clients.withdraw_corpus(&deleted.0, &deleted.1);
            site_users.remove(deleted);
            sent.locked().remove(deleted);
        })
    };
    let reconcile = move |corpus: Arc<Corpus>, ctx: Arc<Context>| {
        let key = (corpus.namespace().unwrap_or_default(), corpus.name_any());
        site_users.record(&ctx, &key, corpus.spec.site_ref.as_ref());
        let (clients, sent) = (Arc::clone(&clients), Arc::clone(&sent));
        async move { reconcile(&corpus, &ctx, &clients, &sent).await }
    };
    runtime::run(ctx, Kind::Corpus, stop, triggers.boxed(), reconcile, on_delete).await;
}

async fn reconcile(
    corpus: &Corpus,
    ctx: &Context,
    clients: &TenantClients,
    sent: &SentRequests,
) -> Result<Outcome, Error> {
    let key = (corpus.namespace().unwrap_or_default(), corpus.name_any());
    let before = corpus.status.clone().unwrap_or_default();
    let reference = Reference {
        namespace: &key.0,
        orchestrator: corpus.spec.orchestrator_ref.as_ref(),
        site: corpus.spec.site_ref.as_ref(),
        previous: before.orchestrator.as_deref(),
        is_leaving_site: corpus.metadata.deletion_timestamp.is_some() && before.site.is_some(),
    };
    let resolved = tenant_watch::resolve(ctx, clients, &reference).await?;
    if corpus.metadata.deletion_timestamp.is_some() {
        clients.withdraw_corpus(&key.0, &key.1);
        return finalize(corpus, &before, resolved.ok(), ctx).await;
    }
    finalizer::add(ctx, corpus, FINALIZER).await?;
    match &resolved {
        Ok(resolved) if !corpus.spec.paused => clients.declare_corpus(resolved.client.key(), &key.1),
        // Do not expect a paused or unresolved corpus in any Orchestrator, because it may never have been sent. If it
        // was sent earlier, it still appears in the cluster's own list of corpora.
        Ok(_) | Err(_) => clients.withdraw_corpus(&key.0, &key.1),
    }
    let missing = missing_datasets(corpus, &key.0, ctx);
    let inputs = |target, state| StatusInputs {
        spec: &corpus.spec,
        generation: corpus.metadata.generation,
        target,
        state,
        missing_datasets: &missing,
    };
    // Changes to BatchDatasets and ScanWorkers trigger no reconcile.
    let mut is_waiting = !corpus.spec.datasets.is_empty();
    let (mut status, mut updates) = match &resolved {
        Err(unresolved) => {
            is_waiting = true;
            let (status, mut updates) = status(&inputs(None, State::Unreachable));
            refine_reason(&mut updates, unresolved.reason, &unresolved.message);
            (status, updates)
        }
        Ok(Resolved { target, client, allowed_prefixes, allowed_queues, .. }) => {
            let checked = check_location(&corpus.spec.url, allowed_prefixes.as_deref());
            let synced = match checked.and_then(|()| check_queue(&corpus.spec, allowed_queues)) {
                Ok(()) => sync(corpus, &key, client, ctx, sent).await,
                Err(message) => Err(Failure::Rejected(message)),
            };
            let state = match &synced {
                Ok(Some(corpus)) => State::Present(corpus),
                Ok(None) if corpus.spec.paused => State::NeverSent,
                Ok(None) => State::Pending,
                Err(Failure::Rejected(message)) => State::Rejected(message),
                Err(Failure::Retryable { reason, message }) if !is_temporary(reason) => State::Rejected(message),
                Err(Failure::Retryable { message, .. }) => {
                    info!(corpus = key.1, error = message, "corpus is waiting for its orchestrator");
                    State::Unreachable
                }
            };
            is_waiting |= matches!(state, State::Unreachable | State::Rejected(_));
            let (status, mut updates) = status(&inputs(Some(target), state));
            if let Err(Failure::Retryable { reason, message }) = &synced {
                refine_reason(&mut updates, reason, message);
            }
            if let Ok(Some(stored)) = &synced {
                let lacks_workers =
                    dependencies::awaits_worker(stored, Timestamp::now()) && Box::pin(client.lacks_workers()).await;
                updates.extend(dependencies::condition_updates(stored, lacks_workers));
            }
            if matches!(synced, Ok(None)) && !corpus.spec.paused && rollout::awaits_workers(corpus, client.key(), ctx) {
                let message = "the corpus is added once a ScanWorker has a ready pod with all of its datasets";
                updates.extend(health::wait(reason::WAITING_FOR_DATASET, message));
            }
            let stored = synced.as_ref().ok().and_then(Option::as_ref);
            updates.extend(super::datasets::conditions(&corpus.spec, stored, client.key(), ctx));
            (status, updates)
        }
    };
    // Keep recording the Orchestrator that accepted the corpus, even if the spec now names a different one. If that
    // Orchestrator is gone, the corpus can exist only in a cluster that was restored from its backup.
    let previous = before.orchestrator.clone().filter(|previous| match &resolved {
        Ok(now) => now.may_hold(Some(previous)),
        Err(unresolved) => unresolved.reason != reason::ORCHESTRATOR_AMBIGUOUS,
    });
    let current_name = |previous| resolved.as_ref().ok().and_then(|now| now.target.orchestrator()).unwrap_or(previous);
    status.orchestrator = status.orchestrator.or_else(|| previous.map(current_name));
    status.site = status.site.or_else(|| before.site.clone());
    let is_unreachable = updates.iter().any(|it| it.condition == crd::ConditionType::Listed && it.status.is_none());
    if is_unreachable && before.observed_generation.is_some() {
        // Keep the last counts while the Orchestrator is unreachable.
        let crd::CorpusStatus { observed_generation, orchestrator, site, .. } = status;
        status = crd::CorpusStatus { observed_generation, orchestrator, site, ..before.clone() };
    }
    reference.upstream(ctx).amend(&mut updates);
    status.warnings = runtime::ignored::report(corpus, &mut updates);
    status.conditions =
        conditions::merge(Kind::Corpus, &before.conditions, &updates, corpus.metadata.generation, Timestamp::now());
    runtime::status::write(ctx, Kind::Corpus, corpus, corpus.status.as_ref(), &status).await?;
    Ok(match (is_waiting, is_unreachable) {
        (_, true) => Outcome::After(PENDING_REQUEUE_DELAY),
        (true, false) => Outcome::After(MISSING_REQUEUE_DELAY),
        (false, false) => Outcome::After(health::poll_interval(&status.conditions).unwrap_or(IDLE_REQUEUE_DELAY)),
    })
}

/// Replaces the generic reason for an unreachable cluster or a rejected spec with a more specific one.
fn refine_reason(updates: &mut [ConditionUpdate], reason: &'static str, message: &str) {
    for update in updates {
        if [reason::ORCHESTRATOR_UNREACHABLE, reason::INVALID_SPEC].contains(&update.reason) {
            (update.reason, update.message) = (reason, message.to_owned());
        }
    }
}

enum Failure {
    /// A failure that can end without a change to the spec.
    Retryable { reason: &'static str, message: String },
    /// The spec is invalid, or the cluster rejected it.
    Rejected(String),
}

impl Failure {
    fn new(client: &TenantClient, error: &tenant_watch::Error) -> Self {
        match error.transient_reason(&client.key().target) {
            Some((reason, message)) => Self::Retryable { reason, message },
            None => Self::Rejected(error.to_string()),
        }
    }
}

/// Creates or updates the corpus in the orchestrator if the corpus is missing there or differs from the spec. Returns
/// the orchestrator's copy.
async fn sync(
    corpus: &Corpus,
    key: &(String, String),
    client: &TenantClient,
    ctx: &Context,
    sent: &SentRequests,
) -> Result<Option<v1::Corpus>, Failure> {
    let failed = |error: tenant_watch::Error| Failure::new(client, &error);
    let wanted = specs::corpus::patch(&corpus.spec).map_err(Failure::Rejected)?;
    let was_sent = sent.locked().get(key) == Some(&wanted);
    let cached = client.cached_status().and_then(|cached| cached.corpora.get(&key.1).cloned());
    // Another URL can lead to a deletion, which must not rely on the cache.
    let mut existing = match cached.filter(|cached| cached.url == corpus.spec.url) {
        // The cache may not have a corpus that was just sent, or may not be filled yet.
        None => client.corpora().await.map_err(failed)?.remove(&key.1),
        cached => cached,
    };
    let is_changed = existing.as_ref().is_some_and(|existing| !is_same(&corpus.spec.url, &wanted, existing));
    // The copy can be outdated or missing although it was sent, if the cluster was recreated or restored.
    if corpus.spec.paused || (was_sent && existing.is_some() && !is_changed) {
        return Ok(existing);
    }
    if existing.as_ref().is_some_and(|existing| is_url_corrected(corpus, existing)) {
        client.delete_corpus(&key.1, Duration::ZERO).await.map_err(failed)?;
        ctx.event(corpus, "Changed", "no file was found at the previous spec.url, so the corpus is recreated").await;
        existing = None;
    }
    if existing.is_none() && rollout::awaits_workers(corpus, client.key(), ctx) {
        return Ok(None);
    }
    // A returning corpus keeps the settings that the spec omits, because the defaults could cause a rescan.
    let is_returning = existing.is_none() && client.keeps_results(&key.1, &corpus.spec.url).await.map_err(failed)?;
    if existing.is_none() || is_changed {
        let applied = Box::pin(declared_policy::apply(client, ctx)).await;
        applied.map_err(|problem| Failure::Retryable { reason: problem.reason, message: problem.message })?;
    }
    let mut request = request(&corpus.spec.url, &wanted, existing.is_none() && !is_returning);
    request.key = Some(v1::Key { tenant: key.0.clone(), name: key.1.clone() });
    let response = client.put_corpus(request.clone()).await.map_err(failed)?;
    let stored = request.stored(&response).map_err(|error| Failure::Rejected(error.to_string()))?;
    check_supported(&wanted, &stored)
        .map_err(|message| Failure::Retryable { reason: reason::ORCHESTRATOR_TOO_OLD, message })?;
    sent.locked().insert(key.clone(), wanted);
    if response.created && is_returning {
        ctx.event(corpus, "Created", "the corpus was added to the Orchestrator, with the results that were kept").await;
    } else if response.created {
        ctx.event(corpus, "Created", "the corpus was added to the Orchestrator").await;
    } else if is_changed {
        ctx.event(corpus, "Changed", "the corpus was updated in the Orchestrator").await;
    }
    Ok(client.corpora().await.map_err(failed)?.remove(&key.1))
}

/// Returns the names in `spec.datasets` for which no BatchDataset exists. If the corpus belongs to a Site, looks in the
/// Site's namespace, because the Site's workers use the datasets there.
fn missing_datasets(corpus: &Corpus, namespace: &str, ctx: &Context) -> Vec<String> {
    let site = corpus.spec.site_ref.as_ref().map(|site| SiteKey::new(site, namespace));
    let namespace = site.as_ref().map_or(namespace, |site| &site.namespace);
    corpus.spec.dataset_names().into_iter().filter(|name| ctx.datasets.get(namespace, name).is_none()).collect()
}

/// Removes a deleted corpus from the Orchestrator, which ends its hunts and keeps their results for a while. Then removes
/// the finalizer.
async fn finalize(
    corpus: &Corpus,
    before: &crd::CorpusStatus,
    resolved: Option<Resolved>,
    ctx: &Context,
) -> Result<Outcome, Error> {
    // No cleanup is needed if the Orchestrator is gone or being deleted, or is not the one that had the corpus.
    let resolved = resolved.filter(|resolved| resolved.may_hold(before.orchestrator.as_deref()));
    finalizer::warn_if_orphaned(ctx, corpus, before.site.as_deref(), resolved.as_ref()).await;
    if let Some(Resolved { target, is_terminating: false, client, .. }) = resolved {
        let was_registered = before.orchestrator.is_some() || before.site.is_some();
        let failure = "the corpus cannot be removed";
        let cleanup = Cleanup { failure, target: &target, finalizer: FINALIZER, was_registered };
        let deletion = client.delete_corpus(&corpus.name_any(), corpus.spec.keep_time()).await;
        if let Ok(response) = &deletion
            && response.deleted
        {
            ctx.event(corpus, "Deleted", describe_deletion(corpus, response)).await;
        }
        if let Some(blocked) = finalizer::check_cleanup(deletion.map(drop), &cleanup) {
            ctx.warning(corpus, blocked.reason, blocked.message).await;
            return Ok(Outcome::After(blocked.retry_after));
        }
    }
    finalizer::remove(ctx, corpus, FINALIZER).await?;
    Ok(Outcome::Resync)
}

/// Describes what became of a deleted corpus's results, for an Event.
fn describe_deletion(corpus: &Corpus, response: &v1::DeleteCorpusResponse) -> String {
    let kept_until = response.kept_until_ms.and_then(|ms| Timestamp::from_second(i64::try_from(ms / 1_000).ok()?).ok());
    let had_files = corpus.status.as_ref().is_some_and(|status| status.files > 0);
    match kept_until {
        Some(until) => format!("the results are kept until {until} for a Corpus with the same name and URL"),
        None if had_files && !corpus.spec.keep_time().is_zero() => {
            "the results were deleted, because keeping them needs a newer release of the Orchestrator".to_owned()
        }
        None => "the corpus was removed with its results".to_owned(),
    }
}
