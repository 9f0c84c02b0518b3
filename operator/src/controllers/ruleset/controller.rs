//! Reconciles YaraRuleset resources with their Orchestrator or Site, and writes their status.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use crd::{Kind, YaraRuleset, YaraRulesetStatus, reason};
use futures::{Stream, StreamExt as _, stream};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    Api, ResourceExt as _,
    core::PartialObjectMeta,
    runtime::{
        WatchStreamExt as _,
        reflector::ObjectRef,
        watcher::{self, Event, watcher},
    },
};
use protocol::v1;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{
    CompileOptions, Compiler, SentFeeds, WebhookProbe,
    compile_cache::{Checked, CompileCache, CompiledEntry},
    compiler::{CompileReport, remove_dropped},
    effects, feed, overrides,
    plan::{Desired, Intent, Step, plan},
    rescan,
    sources::{Gathered, Rejection, config_maps, gather},
    status::{Rules, StatusInputs, Unreachable, stalls, status},
    webhook_probe,
};
use crate::{
    controllers::{declared_policy, outbound},
    runtime::{self, Context, Error, Outcome, conditions, health},
    tenant_watch::{
        self, HuntStatus, Reference, Resolved, SiteUsers, TenantClient, TenantClients,
        finalizer::{self, Cleanup},
    },
};

/// Finalizer that retires a deleted ruleset. Otherwise, the Orchestrator would keep scanning with the ruleset.
const FINALIZER: &str = "dragnet.dev/retire";
/// The schema's limit on `status.warnings`.
const MAX_WARNINGS: usize = 100;
/// Requeue delay while files are pending. A hunt that stops triggers no reconcile.
const STALL_CHECK_DELAY: Duration = Duration::from_secs(60);
/// Requeue delay while waiting for the first status of a pushed ruleset.
const PENDING_REQUEUE_DELAY: Duration = Duration::from_secs(2);
/// Requeue delay while waiting for a missing dependency that the operator does not watch.
const MISSING_REQUEUE_DELAY: Duration = Duration::from_secs(15);
/// Requeue delay while another ruleset in the namespace is being compiled.
const BUSY_REQUEUE_DELAY: Duration = Duration::from_secs(10);

/// State shared by all reconciles.
pub(crate) struct Shared {
    pub(crate) clients: Arc<TenantClients>,
    pub(crate) compiler: Arc<Compiler>,
    pub(crate) cache: CompileCache,
    pub(crate) webhook_probe: WebhookProbe,
    pub(crate) feeds: SentFeeds,
}

pub(crate) async fn run(
    ctx: Arc<Context>,
    shared: Arc<Shared>,
    triggers: impl Stream<Item = ObjectRef<YaraRuleset>> + Send + 'static,
    stop: CancellationToken,
) {
    let triggers = stream::select(triggers.boxed(), changed_maps(&ctx, Arc::clone(&shared)).boxed());
    let site_users = Arc::new(SiteUsers::default());
    let triggers = stream::select(triggers, Arc::clone(&site_users).triggers(Arc::clone(&ctx))).boxed();
    let on_delete = {
        let (shared, site_users) = (Arc::clone(&shared), Arc::clone(&site_users));
        Arc::new(move |deleted: &runtime::Key| {
            shared.cache.remove(deleted);
            shared.feeds.remove(deleted);
            site_users.remove(deleted);
        })
    };
    let reconcile = move |ruleset: Arc<YaraRuleset>, ctx: Arc<Context>| {
        let key = (ruleset.namespace().unwrap_or_default(), ruleset.name_any());
        site_users.record(&ctx, &key, ruleset.spec.site_ref.as_ref());
        let shared = Arc::clone(&shared);
        async move { reconcile(&ruleset, &ctx, &shared).await }
    };
    runtime::run(ctx, Kind::YaraRuleset, stop, triggers, reconcile, on_delete).await;
}

/// Yields the rulesets whose ConfigMaps changed. It watches only metadata, because most ConfigMaps are unrelated.
fn changed_maps(ctx: &Context, shared: Arc<Shared>) -> impl Stream<Item = ObjectRef<YaraRuleset>> + Send + 'static {
    let namespaces = &ctx.settings.namespaces;
    let apis: Vec<Api<PartialObjectMeta<ConfigMap>>> = match namespaces.is_empty() {
        true => vec![Api::all(ctx.client.clone())],
        false => namespaces.iter().map(|namespace| Api::namespaced(ctx.client.clone(), namespace)).collect(),
    };
    let events = apis.into_iter().map(|api| watcher(api, watcher::Config::default()).default_backoff().boxed());
    stream::select_all(events).flat_map(move |event| {
        let triggered = match event {
            Ok(Event::Apply(map) | Event::InitApply(map) | Event::Delete(map)) => {
                let namespace = map.namespace().unwrap_or_default();
                let readers = shared.cache.invalidate(&(namespace.clone(), map.name_any()));
                readers.into_iter().map(|name| ObjectRef::new(&name).within(&namespace)).collect()
            }
            // A relist does not report ConfigMaps that were deleted while the watch was down.
            Ok(Event::InitDone) => {
                let readers = shared.cache.invalidate_all();
                readers.iter().map(|(namespace, name)| ObjectRef::new(name).within(namespace)).collect()
            }
            Ok(Event::Init) => Vec::new(),
            Err(error) => {
                warn!(%error, "ConfigMap watch was interrupted");
                Vec::new()
            }
        };
        stream::iter(triggered)
    })
}

async fn reconcile(ruleset: &YaraRuleset, ctx: &Context, shared: &Shared) -> Result<Outcome, Error> {
    let key = (ruleset.namespace().unwrap_or_default(), ruleset.name_any());
    let before = ruleset.status.clone().unwrap_or_default();
    let reference = Reference {
        namespace: &key.0,
        orchestrator: ruleset.spec.orchestrator_ref.as_ref(),
        site: ruleset.spec.site_ref.as_ref(),
        previous: before.orchestrator.as_deref(),
        is_leaving_site: ruleset.metadata.deletion_timestamp.is_some() && before.site.is_some(),
    };
    let resolved = tenant_watch::resolve(ctx, &shared.clients, &reference).await?;
    if ruleset.metadata.deletion_timestamp.is_some() {
        return retire(ruleset, &before, resolved.ok(), ctx).await;
    }
    finalizer::add(ctx, ruleset, FINALIZER).await?;
    let Some(mut checked) = check(ruleset, &key, ctx, shared).await? else {
        return apply_pause_or_expiry(ruleset, &key, resolved.ok(), ctx, shared).await;
    };
    let now = Timestamp::now();
    let report = checked.rules.as_ref().map(|entry| Arc::clone(&entry.report)).unwrap_or_default();
    let mut desired = Desired::new(&ruleset.spec, report.digest, now);
    let unapplied = match &resolved {
        Ok(resolved) => Box::pin(overrides::sync(ruleset, &key.1, &resolved.client, ctx)).await.err(),
        Err(_) => None,
    };
    let is_held = unapplied.as_ref().is_some_and(|unapplied| unapplied.holds_rules);
    let feed =
        Box::pin(feed::sync(ruleset, &key, desired.intent, is_held, resolved.as_ref().ok(), ctx, &shared.feeds)).await;
    // Do not push rules while the cluster may still have a feed for this ruleset, because the feed would overwrite
    // them.
    desired.digest = desired.digest.filter(|_| feed.status.is_none() && !is_held);
    let mut requeue_after = None;
    let (mut existing, mut unreachable) = (None, None);
    match &resolved {
        Err(unresolved) => {
            unreachable = Some(Unreachable { reason: unresolved.reason, message: unresolved.message.clone() })
        }
        Ok(Resolved { target, client, .. }) => {
            match sync(ruleset, &key, &desired, &report, client, ctx, shared).await {
                Ok(synced) => {
                    requeue_after = synced.requeue_after;
                    existing = synced.existing;
                }
                Err(Failure::Cluster(error)) => match error.transient_reason(target) {
                    Some((reason, message)) => {
                        info!(ruleset = key.1, %error, "ruleset is waiting for its orchestrator");
                        unreachable = Some(Unreachable { reason, message });
                    }
                    None => {
                        let message = format!("{target} rejected the ruleset: {error}");
                        checked.rules = Err(Rejection { reason: reason::INVALID_SPEC, message });
                    }
                },
                Err(Failure::Rejected(rejection)) => checked.rules = Err(rejection),
                Err(Failure::Policy(outbound::Problem { reason, message })) => {
                    unreachable = Some(Unreachable { reason, message });
                }
                Err(Failure::CompilerBusy) => return Ok(Outcome::After(BUSY_REQUEUE_DELAY)),
                Err(Failure::Runtime(error)) => return Err(error),
            }
        }
    }
    let cached = resolved.as_ref().ok().and_then(|resolved| resolved.client.cached_status());
    let hunts: Option<Vec<HuntStatus>> =
        cached.as_ref().map(|cached| cached.hunts.get(&key.1).cloned().unwrap_or_default());
    if let (Some(hunts), Ok(resolved), Intent::Hunt) = (&hunts, &resolved, desired.intent) {
        let then = rescan::rescan_if_due(ruleset, hunts, &resolved.client, ctx, now).await;
        requeue_after = [requeue_after, then].into_iter().flatten().min();
    }
    let corpora =
        cached.as_ref().filter(|cached| cached.has_corpora).map(|cached| cached.corpora.keys().cloned().collect());
    let declared = resolved.as_ref().map(|resolved| shared.clients.declared_corpora(resolved.client.key()));
    let declared = declared.unwrap_or_default();
    let inputs = StatusInputs {
        spec: &ruleset.spec,
        generation: ruleset.metadata.generation,
        target: resolved.as_ref().ok().map(|resolved| &resolved.target),
        rules: match &checked.rules {
            Ok(_) if ruleset.spec.feed.is_some() => Rules::Feed,
            Ok(entry) => {
                Rules::Checked { report: &entry.report, locations: &entry.locations, warnings: &entry.warnings }
            }
            Err(rejection) => Rules::Rejected(rejection),
        },
        intent: desired.intent,
        ruleset: existing.as_ref(),
        hunts: hunts.as_deref(),
        corpora: corpora.as_ref(),
        declared_corpora: &declared,
        unreachable: unreachable.as_ref(),
        before: &before,
    };
    let (mut status, mut updates) = status(&inputs);
    feed::amend(&feed, &key.1, &mut status, &mut updates);
    let client = resolved.as_ref().ok().filter(|_| unreachable.is_none()).map(|resolved| &*resolved.client);
    let lacks_workers = match client {
        Some(client) if stalls::is_idle(&before, &status) => Box::pin(client.lacks_workers()).await,
        _busy => false,
    };
    updates.extend(stalls::condition_updates(&inputs, &status, lacks_workers));
    let effects_due = Box::pin(effects::report(&key.1, client, &before, &mut status)).await;
    if let (Some(unapplied), None) = (&unapplied, &unreachable) {
        unapplied.amend(desired.intent, &mut updates);
    }
    if shared.webhook_probe.is_bypassed() {
        let valid = updates.iter_mut().filter(|it| it.condition == crd::ConditionType::RulesValid);
        valid.for_each(|update| update.message.push_str(webhook_probe::NOT_CALLED_HINT));
    }
    reference.upstream(ctx).amend(&mut updates);
    let mut ignored = runtime::ignored::report(ruleset, &mut updates);
    if let Ok(entry) = &checked.rules {
        ignored.extend(runtime::ignored::report_all(&entry.ignored, &mut updates));
    }
    status.warnings = ignored.into_iter().chain(status.warnings).take(MAX_WARNINGS).collect();
    status.conditions =
        conditions::merge(Kind::YaraRuleset, &before.conditions, &updates, ruleset.metadata.generation, now);
    runtime::status::write(ctx, Kind::YaraRuleset, ruleset, ruleset.status.as_ref(), &status).await?;
    let waits = unreachable.is_some() || unapplied.is_some() || status.state == Some(crd::RulesetState::NoCorpus);
    let is_unreported = unreachable.is_none() && hunts.is_none();
    let pending = is_unreported || status.state == Some(crd::RulesetState::Pending) && !feed.is_stalled() && !is_held;
    let has_feed = ruleset.spec.feed.is_some() || status.feed.is_some();
    let probe_changed = shared.webhook_probe.probe(ruleset, ctx).await;
    let then = [
        shared.webhook_probe.is_bypassed().then_some(webhook_probe::PROBE_INTERVAL),
        probe_changed.then_some(Duration::ZERO),
        has_feed.then_some(outbound::POLL_INTERVAL),
        effects_due,
        health::poll_interval(&status.conditions),
        (status.files_owed > 0).then_some(STALL_CHECK_DELAY),
    ];
    let soonest = [requeue_after, waits.then_some(MISSING_REQUEUE_DELAY), pending.then_some(PENDING_REQUEUE_DELAY)];
    let soonest = soonest.into_iter().chain(then).flatten().min();
    Ok(soonest.map_or(Outcome::Resync, Outcome::After))
}

/// Applies a pause or expiry without waiting for the rules to be compiled.
async fn apply_pause_or_expiry(
    ruleset: &YaraRuleset,
    key: &(String, String),
    resolved: Option<Resolved>,
    ctx: &Context,
    shared: &Shared,
) -> Result<Outcome, Error> {
    let desired = Desired::new(&ruleset.spec, None, Timestamp::now());
    if let Some(Resolved { client, .. }) = resolved.filter(|_| desired.intent != Intent::Hunt)
        && let Err(Failure::Cluster(error)) =
            sync(ruleset, key, &desired, &CompileReport::default(), &client, ctx, shared).await
    {
        info!(ruleset = key.1, %error, "ruleset stays active until its orchestrator responds");
    }
    Ok(Outcome::After(BUSY_REQUEUE_DELAY))
}

/// Compiles the rules unless the result is cached. Returns `None` if another ruleset of the namespace is still being
/// compiled.
async fn check(
    ruleset: &YaraRuleset,
    key: &(String, String),
    ctx: &Context,
    shared: &Shared,
) -> Result<Option<Checked>, Error> {
    let spec_version = (ruleset.uid(), ruleset.metadata.generation);
    if let Some(checked) = shared.cache.checked(key, &spec_version) {
        return Ok(Some(checked));
    }
    let since = shared.cache.change_count();
    let options = CompileOptions::from_spec(&ruleset.spec);
    let gathered = match options {
        Ok(options) => load_sources(ruleset, key, ctx, shared).await?.map(|texts| (texts, options)),
        Err(rejection) => Err(rejection),
    };
    let (Gathered { sources, locations, mut warnings, ignored, .. }, options) = match gathered {
        Ok(gathered) => gathered,
        Err(rejection) => {
            let checked = Checked { spec_version: Some(spec_version), rules: Err(rejection) };
            shared.cache.insert(key, since, checked.clone());
            return Ok(Some(checked));
        }
    };
    warnings.extend(specs::ignored::unmatched_overrides(&ruleset.spec.overrides, &sources));
    let cache_key = options.cache_key(&sources);
    let report = match shared.cache.report(key, cache_key) {
        _ if ruleset.spec.feed.is_some() => Ok(Arc::default()),
        Some(report) => Ok(report),
        None => {
            let Some(_guard) = shared.compiler.lock_namespace(&key.0).await else { return Ok(None) };
            shared.compiler.check(&sources, &options).await.map(Arc::new)
        }
    };
    let rules = match report {
        Ok(report) => {
            warnings.extend(report.conventions_warning());
            let locations = Arc::new(locations);
            Ok(CompiledEntry { cache_key, report, locations, warnings: warnings.into(), ignored: ignored.into() })
        }
        Err(error) if error.is_caused_by_rules() => {
            Err(Rejection { reason: reason::RULES_BROKEN, message: error.to_string() })
        }
        Err(error) => {
            let cause = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
            return Err(Error::Other(format!("failed to check rules: {error}: {cause}")));
        }
    };
    let checked = Checked { spec_version: Some(spec_version), rules };
    shared.cache.insert(key, since, checked.clone());
    Ok(Some(checked))
}

async fn load_sources(
    ruleset: &YaraRuleset,
    key: &(String, String),
    ctx: &Context,
    shared: &Shared,
) -> Result<Result<Gathered, Rejection>, Error> {
    let names = config_maps(&ruleset.spec.sources);
    shared.cache.set_config_maps(key, &names);
    let maps: Api<ConfigMap> = Api::namespaced(ctx.client.clone(), &key.0);
    let mut found = BTreeMap::new();
    for name in names {
        ctx.metrics.request("get");
        let map = maps.get_opt(name).await.map_err(Error::api(format!("read ConfigMap {name}")))?;
        found.extend(map.map(|map| (name.to_owned(), map)));
    }
    Ok(gather(&ruleset.spec.sources, &found, ruleset.spec.skip_invalid))
}

struct Synced {
    existing: Option<v1::Ruleset>,
    requeue_after: Option<Duration>,
}

enum Failure {
    Cluster(tenant_watch::Error),
    Rejected(Rejection),
    /// The tenant's suppressions cannot be put into effect yet.
    Policy(outbound::Problem),
    /// Another ruleset of the namespace is being compiled.
    CompilerBusy,
    Runtime(Error),
}

impl From<tenant_watch::Error> for Failure {
    fn from(error: tenant_watch::Error) -> Self {
        Self::Cluster(error)
    }
}

/// Executes the planned step, and returns the cluster's copy of the ruleset afterwards. `report` is the compiler's
/// result.
async fn sync(
    ruleset: &YaraRuleset,
    key: &(String, String),
    desired: &Desired,
    report: &CompileReport,
    client: &TenantClient,
    ctx: &Context,
    shared: &Shared,
) -> Result<Synced, Failure> {
    let existing = client.ruleset(&key.1).await?;
    let plan = plan(desired, existing.as_ref());
    if plan.deletes_feed {
        client.delete_feed(&key.1).await?;
    }
    let existing = match plan.step {
        None => existing,
        Some(Step::SetState(state)) => {
            if state == v1::RulesetState::Active {
                Box::pin(declared_policy::apply_suppressions(client, ctx)).await.map_err(Failure::Policy)?;
            }
            client.set_ruleset_state(&key.1, state).await?;
            let (event_reason, note) = match state {
                v1::RulesetState::Paused => ("Paused", "scanning is paused until spec.paused is false"),
                v1::RulesetState::Retired => ("Expired", "spec.expires has passed; the ruleset is retired"),
                v1::RulesetState::Active | v1::RulesetState::Unspecified => ("Resumed", "scanning has resumed"),
            };
            ctx.event(ruleset, event_reason, note).await;
            client.ruleset(&key.1).await?
        }
        Some(Step::Push) => {
            let pushed = push(ruleset, key, report, client, ctx, shared).await?;
            let number = pushed.version.as_ref().map_or(0, |version| version.number);
            let v1::PutRulesetResponse { created, units_carried, .. } = pushed;
            let note = match created {
                true => format!("version {number} is active; only new and changed rules run again"),
                false => format!("version {number} now applies to the corpora in the spec"),
            };
            ctx.event(ruleset, "Pushed", note).await;
            let units_before =
                existing.iter().flat_map(|it| it.versions.last()).map(|it| it.units_new + it.units_carried);
            if created && !report.skipped.is_empty() && units_carried < units_before.sum::<u32>() {
                let note = format!(
                    "version {number} skips the rules in status.leftOut; if they ran before, their findings end"
                );
                ctx.warning(ruleset, crd::reason::SOURCES_LEFT_OUT, note).await;
            }
            client.ruleset(&key.1).await?
        }
    };
    Ok(Synced { existing, requeue_after: plan.requeue_after })
}

async fn push(
    ruleset: &YaraRuleset,
    key: &(String, String),
    report: &CompileReport,
    client: &TenantClient,
    ctx: &Context,
    shared: &Shared,
) -> Result<v1::PutRulesetResponse, Failure> {
    let _guard = shared.compiler.lock_namespace(&key.0).await.ok_or(Failure::CompilerBusy)?;
    // Read the sources again. They are not cached, because there may be thousands.
    let texts = load_sources(ruleset, key, ctx, shared).await.map_err(Failure::Runtime)?;
    let mut sources = texts.map_err(Failure::Rejected)?.sources;
    let options = CompileOptions::from_spec(&ruleset.spec).map_err(Failure::Rejected)?;
    remove_dropped(&mut sources, &report.dropped);
    let mut split =
        shared.compiler.split(&sources, &options).await.map_err(|error| match error.is_caused_by_rules() {
            true => Failure::Rejected(Rejection { reason: reason::RULES_BROKEN, message: error.to_string() }),
            false => Failure::Runtime(Error::Other(format!("failed to split rules: {error}"))),
        })?;
    Box::pin(declared_policy::apply_suppressions(client, ctx)).await.map_err(Failure::Policy)?;
    let (artifact, corpora) = (std::mem::take(&mut split.bytes), ruleset.spec.corpora.clone());
    Ok(client.put_ruleset(&key.1, artifact, corpora, ruleset.spec.priority_class, ruleset.spec.existing).await?)
}

/// Retires a deleted ruleset, clears the overrides and the default severity of its spec, and then removes the
/// finalizer. The ruleset's findings are kept.
async fn retire(
    ruleset: &YaraRuleset,
    before: &YaraRulesetStatus,
    resolved: Option<Resolved>,
    ctx: &Context,
) -> Result<Outcome, Error> {
    // No cleanup is needed if the Orchestrator is gone or being deleted, or is not the one that had the ruleset.
    let resolved = resolved.filter(|resolved| resolved.may_hold(before.orchestrator.as_deref()));
    finalizer::warn_if_orphaned(ctx, ruleset, before.site.as_deref(), resolved.as_ref()).await;
    if let Some(Resolved { target, is_terminating: false, client, .. }) = resolved {
        let failure = "the ruleset cannot be retired";
        let was_registered = before.version.is_some() || before.feed.is_some();
        let cleanup = Cleanup { failure, target: &target, finalizer: FINALIZER, was_registered };
        let name = ruleset.name_any();
        let retired = async {
            if ruleset.spec.feed.is_some() || before.feed.is_some() {
                client.delete_feed(&name).await?;
            }
            client.set_ruleset_state(&name, v1::RulesetState::Retired).await?;
            client.set_managed_severity(&name, None).await?;
            client.set_managed_overrides(&name, Vec::new()).await.map(drop)
        };
        if let Some(blocked) = finalizer::check_cleanup(Box::pin(retired).await, &cleanup) {
            ctx.warning(ruleset, blocked.reason, blocked.message).await;
            return Ok(Outcome::After(blocked.retry_after));
        }
    }
    finalizer::remove(ctx, ruleset, FINALIZER).await?;
    Ok(Outcome::Resync)
}
