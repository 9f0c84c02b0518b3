//! Runs one controller: its watches, concurrency limit and retries.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    sync::{Arc, Mutex},
    time::Duration,
};

use crd::Kind;
use futures::{Stream, StreamExt as _, TryStreamExt as _, future::join_all, stream, stream::BoxStream};
use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Resource, ResourceExt as _,
    core::error_boundary::InvalidObject,
    runtime::{
        Predicate as _, PredicateConfig, WatchStreamExt as _,
        controller::{self, Action, ReconcileReason, ReconcileRequest},
        predicates,
        reflector::{self, ObjectRef, Store},
        watcher::{self, watcher},
    },
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    sync::broadcast::{self, error::RecvError},
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, debug, info_span, warn};
use types::{Backoff, Lock as _};

use super::{Context, Error, Watched, metadata::Inherit, network_policies, sidecars, status, watched::cleanup_stub};
use crate::crd_check;

/// Maximum concurrent reconciles per kind. Reconciles wait for the network, not the CPU.
const MAX_CONCURRENT_RECONCILES: u16 = 8;
/// Delay before a reconcile. A pod reports several updates for one change, and the delay merges them into one
/// reconcile.
const DEBOUNCE: Duration = Duration::from_millis(300);
/// Requeue delay when the watch cache does not yet reflect the operator's last write.
const STALE_CACHE_DELAY: Duration = Duration::from_millis(200);
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// Interval of the periodic resync, which recovers from lost watch events.
const RESYNC_INTERVAL: Duration = Duration::from_secs(600);
/// Capacity of a channel of triggers. After an overflow, every resource is reconciled.
const TRIGGER_CAPACITY: usize = 1024;

/// Namespace and name of a resource.
pub type Key = (String, String);
/// Callback that drops cached state of a deleted resource.
pub type OnDelete = Arc<dyn Fn(&Key) + Send + Sync>;

/// When to reconcile a resource again if nothing changes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Resync,
    After(Duration),
}

/// Runs the controller of `K` until `stop` is cancelled.
///
/// Calls `reconcile` for a resource when the resource or an object that it owns changes, when `triggers` yields the
/// resource, or when the requeue delay ends. Two reconciles of the same resource never overlap.
pub async fn run<K, F, Fut>(
    ctx: Arc<Context>,
    kind: Kind,
    stop: CancellationToken,
    triggers: BoxStream<'static, ObjectRef<K>>,
    reconcile: F,
    on_delete: OnDelete,
) where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Inherit + Clone + Debug + Serialize + DeserializeOwned + Send + Sync + 'static,
    F: Fn(Arc<K>, Arc<Context>) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = Result<Outcome, Error>> + Send + 'static,
{
    let apis: Vec<Api<Watched<K>>> = if ctx.settings.namespaces.is_empty() {
        vec![Api::all(ctx.client.clone())]
    } else {
        ctx.settings.namespaces.iter().map(|namespace| Api::namespaced(ctx.client.clone(), namespace)).collect()
    };
    // Triggers go to the controllers of all namespaces. Those that do not have the resource ignore them.
    let (sender, _) = broadcast::channel::<ObjectRef<K>>(TRIGGER_CAPACITY);
    let relay = relay(triggers, sender.clone(), stop.clone());
    let controllers = apis.into_iter().map(|api| {
        let triggered = received(sender.subscribe());
        run_for_api(Arc::clone(&ctx), kind, api, stop.clone(), triggered, reconcile.clone(), Arc::clone(&on_delete))
    });
    let controllers: Vec<_> = controllers.collect();
    tokio::join!(relay, join_all(controllers));
}

async fn run_for_api<K, F, Fut>(
    ctx: Arc<Context>,
    kind: Kind,
    api: Api<Watched<K>>,
    stop: CancellationToken,
    triggered: BoxStream<'static, Option<ObjectRef<K>>>,
    reconcile: F,
    on_delete: OnDelete,
) where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Inherit + Clone + Debug + Serialize + DeserializeOwned + Send + Sync + 'static,
    F: Fn(Arc<K>, Arc<Context>) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = Result<Outcome, Error>> + Send + 'static,
{
    let retries = Arc::new(Retries::default());
    let on_delete: OnDelete = {
        let (ctx, retries) = (Arc::clone(&ctx), Arc::clone(&retries));
        Arc::new(move |deleted| {
            ctx.metrics.remove_resource(kind, &deleted.0, &deleted.1);
            network_policies::evict(&ctx, kind, deleted);
            retries.succeeded(deleted);
            on_delete(deleted);
        })
    };
    let (store, writer) = reflector::store();
    let child_changes = child_changes_of::<K>(&ctx, kind);
    let config = controller::Config::default().concurrency(MAX_CONCURRENT_RECONCILES).debounce(DEBOUNCE);
    let reconciled = {
        let (retries, store, on_delete) = (Arc::clone(&retries), store.clone(), Arc::clone(&on_delete));
        move |watched: Arc<Watched<K>>, ctx: Arc<Context>| {
            let (reconcile, retries) = (reconcile.clone(), Arc::clone(&retries));
            let (store, on_delete) = (store.clone(), Arc::clone(&on_delete));
            Box::pin(async move {
                let reconciled = reconcile_once(Arc::clone(&watched), ctx, kind, reconcile, &retries).await;
                // If the resource was deleted during the reconcile, clean up again, because the reconcile may have
                // cached new state for it.
                if store.get(&ObjectRef::from_obj(watched.as_ref())).is_none() {
                    on_delete(&key(watched.as_ref()));
                    return Ok(Action::await_change());
                }
                reconciled
            })
        }
    };
    let failed = {
        let retries = Arc::clone(&retries);
        move |watched: Arc<Watched<K>>, error: &Error, ctx: Arc<Context>| {
            let wait = retries.failed(&key(watched.as_ref()));
            let name = watched.name_any();
            if error.is_conflict() {
                debug!(%kind, name, "write conflict; reconciling again");
                return Action::requeue(MIN_BACKOFF);
            }
            ctx.metrics.record_error(kind);
            warn!(%kind, namespace = watched.namespace(), name, error = error.message(), ?wait, "reconcile failed; retrying");
            Action::requeue(wait)
        }
    };
    let triggered = triggered.map(|triggered| {
        triggered.map(|reference| ObjectRef::new(&reference.name).within(reference.namespace.as_deref().unwrap_or("")))
    });
    let mut tracker = DeletionTracker::default();
    let watched = watcher(api, watcher::Config::default()).default_backoff().reflect(writer);
    let watched = watched.inspect_ok(move |event| tracker.handle(event).iter().for_each(|deleted| on_delete(deleted)));
    // A former leader's last write of a status can arrive long after its exit, when a network partition ends.
    let (sender, foreign_writes) = broadcast::channel(TRIGGER_CAPACITY);
    let watched = once_cached(watched, store.clone()).inspect_ok({
        let ctx = Arc::clone(&ctx);
        move |object| {
            if ctx.last_writes.is_foreign(object.meta()) {
                _ = sender.send(ObjectRef::from_obj(object));
            }
        }
    });
    // Ignore this process's own status changes. Each reconcile would otherwise trigger the next one without its requeue
    // delay.
    let external_change = predicates::generation
        .combine(predicates::finalizers)
        .combine(predicates::labels)
        .combine(predicates::annotations);
    let changed = watched.predicate_filter(external_change, PredicateConfig::default());
    let changed = changed.map_ok(|object| ReconcileRequest {
        obj_ref: ObjectRef::from_obj(&object),
        reason: ReconcileReason::ObjectUpdated,
    });
    let triggered = stream::select(triggered, received(foreign_writes));
    let others = expand_lost(stream::select(child_changes, triggered), store.clone());
    let others = others.map(|reference| Ok(ReconcileRequest::from(reference)));
    let queue = stream::select(changed, others).take_until(stop.cancelled_owned());
    controller::applier(reconciled, failed, ctx, store, Box::pin(queue), config)
        .for_each(|result| {
            if let Err(controller::Error::QueueError(error)) = result {
                warn!(%kind, %error, "watch interrupted");
            }
            std::future::ready(())
        })
        .await;
}

async fn reconcile_once<K, F, Fut>(
    watched: Arc<Watched<K>>,
    ctx: Arc<Context>,
    kind: Kind,
    reconcile: F,
    retries: &Retries,
) -> Result<Action, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned,
    K: Inherit,
    F: Fn(Arc<K>, Arc<Context>) -> Fut,
    Fut: Future<Output = Result<Outcome, Error>>,
{
    if crd_check::is_outdated() {
        // The object may lack settings, and the process is about to exit.
        return Ok(Action::await_change());
    }
    if ctx.last_writes.is_ahead_of(watched.meta()) {
        return Ok(Action::requeue(STALE_CACHE_DELAY));
    }
    let (namespace, name) = (watched.namespace().unwrap_or_default(), watched.name_any());
    let span = info_span!("reconcile", %kind, namespace, name);
    let start = Instant::now();
    let reconciled = async {
        let mut object = match &watched.0 {
            Ok(object) => object.clone(),
            Err(invalid) => match deletion_stub::<K>(&ctx, kind, invalid).await? {
                Some(stub) => stub,
                None => return status::write_invalid::<K>(&ctx, kind, invalid).await.map(|()| Outcome::Resync),
            },
        };
        object.inherit(&ctx.settings.common_metadata);
        sidecars::set_default_containers(&ctx, kind, &namespace, &name).await;
        reconcile(Arc::new(object), Arc::clone(&ctx)).await
    };
    let outcome = reconciled.instrument(span).await;
    ctx.metrics.record_reconcile(kind, start.elapsed());
    let outcome = outcome?;
    retries.succeeded(&key(watched.as_ref()));
    Ok(match outcome {
        Outcome::Resync => Action::requeue(RESYNC_INTERVAL),
        Outcome::After(wait) => Action::requeue(wait.min(RESYNC_INTERVAL)),
    })
}

/// Returns a stand-in for an unparsable object, with only the fields needed for cleanup. Returns `None` unless the
/// object is being deleted and needs cleanup.
async fn deletion_stub<K>(ctx: &Context, kind: Kind, invalid: &InvalidObject) -> Result<Option<K>, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + DeserializeOwned,
{
    if invalid.metadata.deletion_timestamp.is_none() {
        return Ok(None);
    }
    let stub = cleanup_stub(kind, &status::stored::<K>(ctx, kind, invalid).await?);
    if stub.is_some() {
        warn!(error = invalid.error, "cannot parse the object; cleaning it up by name");
    }
    Ok(stub)
}

/// Yields objects from watch events, but only once they are in `store`, because a reconcile that cannot find its object
/// there is dropped.
///
/// This matters during a relist, which updates the store only after the last page.
fn once_cached<K>(
    events: impl Stream<Item = watcher::Result<watcher::Event<K>>>,
    store: Store<K>,
) -> impl Stream<Item = watcher::Result<K>>
where
    K: Resource<DynamicType = ()> + Clone + 'static,
{
    events.flat_map(move |event| {
        stream::iter(match event {
            Ok(watcher::Event::Apply(object)) => vec![Ok(object)],
            Ok(watcher::Event::InitDone) => store.state().iter().map(|object| Ok(object.as_ref().clone())).collect(),
            Ok(watcher::Event::Init | watcher::Event::InitApply(_) | watcher::Event::Delete(_)) => Vec::new(),
            Err(error) => vec![Err(error)],
        })
    })
}

/// Yields a resource whenever an object that it owns changes. Yields `None` if notifications were lost.
fn child_changes_of<K>(
    ctx: &Arc<Context>,
    kind: Kind,
) -> impl Stream<Item = Option<ObjectRef<Watched<K>>>> + Send + 'static
where
    K: Resource<DynamicType = ()> + Send + 'static,
{
    received(ctx.children.subscribe()).filter_map(move |child_changes| {
        std::future::ready(match child_changes.flatten() {
            Some((of, namespace, name)) => (of == kind).then(|| Some(ObjectRef::new(&name).within(&namespace))),
            None => Some(None),
        })
    })
}

/// Yields the items from a broadcast channel. Yields `None` whenever the receiver has lagged and lost items.
fn received<T: Clone + Send + 'static>(receiver: broadcast::Receiver<T>) -> BoxStream<'static, Option<T>> {
    stream::unfold(receiver, |mut receiver| async move {
        match receiver.recv().await {
            Ok(item) => Some((Some(item), receiver)),
            Err(RecvError::Lagged(missed)) => {
                warn!(missed, "change notifications were lost; reconciling everything");
                Some((None, receiver))
            }
            Err(RecvError::Closed) => None,
        }
    })
    .boxed()
}

/// Converts change notifications to resources to reconcile. When a `None` item signals lost notifications, yields every
/// resource in `store`.
fn expand_lost<K>(
    named: impl Stream<Item = Option<ObjectRef<K>>> + Send + 'static,
    store: Store<K>,
) -> impl Stream<Item = ObjectRef<K>> + Send + 'static
where
    K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
{
    named.flat_map(move |named| {
        stream::iter(match named {
            Some(one) => vec![one],
            None => store.state().iter().map(|object| ObjectRef::from_obj(object.as_ref())).collect(),
        })
    })
}

async fn relay<K: Resource<DynamicType = ()>>(
    mut triggers: BoxStream<'static, ObjectRef<K>>,
    sender: broadcast::Sender<ObjectRef<K>>,
    stop: CancellationToken,
) {
    let forward = async {
        while let Some(reference) = triggers.next().await {
            // Sending fails only after the controllers have stopped.
            let _ = sender.send(reference);
        }
        std::future::pending::<()>().await;
    };
    tokio::select! { () = forward => {}, () = stop.cancelled() => {} }
}

/// Tracks existing resources to detect deletions, including those that happen while the watch is down.
#[derive(Default)]
struct DeletionTracker {
    existing: BTreeSet<Key>,
    /// Resources seen so far in the current relist.
    listed: BTreeSet<Key>,
}

impl DeletionTracker {
    /// Processes a watch event and returns the keys of any newly deleted resources.
    fn handle<K: Resource<DynamicType = ()>>(&mut self, event: &watcher::Event<K>) -> Vec<Key> {
        let key = |object: &K| (object.namespace().unwrap_or_default(), object.name_any());
        match event {
            watcher::Event::Init => self.listed.clear(),
            watcher::Event::InitApply(object) => drop(self.listed.insert(key(object))),
            watcher::Event::InitDone => {
                let before = std::mem::replace(&mut self.existing, std::mem::take(&mut self.listed));
                return before.difference(&self.existing).cloned().collect();
            }
            watcher::Event::Apply(object) => drop(self.existing.insert(key(object))),
            watcher::Event::Delete(object) => {
                self.existing.remove(&key(object));
                return vec![key(object)];
            }
        }
        Vec::new()
    }
}

/// The backoff of each failing resource.
#[derive(Default)]
struct Retries(Mutex<BTreeMap<Key, Backoff>>);

impl Retries {
    /// Records a failure and returns the backoff, which doubles from 1 s to 1 minute.
    fn failed(&self, key: &Key) -> Duration {
        self.0.locked().entry(key.clone()).or_insert(Backoff::new(MIN_BACKOFF, MAX_BACKOFF)).next_delay()
    }

    fn succeeded(&self, key: &Key) {
        self.0.locked().remove(key);
    }
}

fn key<K: Resource<DynamicType = ()>>(watched: &Watched<K>) -> Key {
    (watched.namespace().unwrap_or_default(), watched.name_any())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;

    use super::*;

    #[tokio::test]
    async fn lagging_receiver_reconciles_everything() {
        let (sender, receiver) = tokio::sync::broadcast::channel(2);
        for name in ["a", "b", "c"] {
            sender.send(ObjectRef::<ConfigMap>::new(name)).unwrap();
        }
        drop(sender);
        let (store, mut writer) = reflector::store();
        for name in ["x", "y"] {
            let mut map = ConfigMap::default();
            map.metadata.name = Some(name.to_owned());
            writer.apply_watcher_event(&watcher::Event::Apply(map));
        }
        let mut names: Vec<String> = expand_lost(received(receiver), store).map(|it| it.name).collect().await;
        names.sort();
        assert_eq!(names, ["b", "c", "x", "y"], "a lost notification reconciles everything");
    }

    #[tokio::test]
    async fn relisted_objects_are_yielded_once_cached() {
        let named = |name: &str| {
            let mut map = ConfigMap::default();
            map.metadata.name = Some(name.to_owned());
            map
        };
        let (store, writer) = reflector::store();
        let (first, second) = (watcher::Event::InitApply(named("a")), watcher::Event::InitApply(named("b")));
        let events = [watcher::Event::Init, first, second, watcher::Event::InitDone, watcher::Event::Apply(named("c"))];
        let watched = stream::iter(events.map(Ok)).reflect(writer);
        let found = once_cached(watched, store.clone()).map(|object| {
            let object = object.unwrap();
            (object.name_any(), store.get(&ObjectRef::from_obj(&object)).is_some())
        });
        let mut found: Vec<_> = found.collect().await;
        found.sort();
        assert_eq!(found, ["a", "b", "c"].map(|name| (name.to_owned(), true)));
    }

    #[test]
    fn deletions_are_detected_across_watch_interruptions() {
        use watcher::Event::{Apply, Delete, Init, InitApply, InitDone};
        let named = |name: &str| {
            let mut map = ConfigMap::default();
            map.metadata.name = Some(name.to_owned());
            map
        };
        let mut tracker = DeletionTracker::default();
        let mut deleted = |event| tracker.handle(&event).into_iter().map(|(_, name)| name).collect::<Vec<_>>();
        for event in [Init, InitApply(named("a")), InitApply(named("b")), InitDone, Apply(named("c"))] {
            assert_eq!(deleted(event), [""; 0]);
        }
        assert_eq!(deleted(Delete(named("a"))), ["a"]);
        // The watch was interrupted.
        for event in [Init, InitApply(named("b")), Init, InitApply(named("d"))] {
            assert_eq!(deleted(event), [""; 0]);
        }
        assert_eq!(deleted(InitDone), ["b", "c"]);
    }

    #[test]
    fn backoff_doubles_up_to_a_minute() {
        let (retries, key) = (Retries::default(), ("n".to_owned(), "x".to_owned()));
        let waits: Vec<u64> = (0..8).map(|_| retries.failed(&key).as_secs()).collect();
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60]);
        retries.succeeded(&key);
        assert_eq!(retries.failed(&key), MIN_BACKOFF);
    }
}
