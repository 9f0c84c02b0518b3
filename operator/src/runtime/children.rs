//! Watch caches of the objects that the operator creates, with change notifications.

use std::{collections::BTreeMap, fmt::Debug, sync::Arc, time::Duration};

use futures::{StreamExt as _, future::BoxFuture};
use k8s_openapi::{
    NamespaceResourceScope,
    api::{
        apps::v1::{Deployment, StatefulSet},
        batch::v1::Job,
        core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service, ServiceAccount},
        networking::v1::Ingress,
        policy::v1::PodDisruptionBudget,
    },
};
use kube::{
    Api, Client, Resource, ResourceExt as _,
    core::PartialObjectMeta,
    runtime::{
        WatchStreamExt as _, reflector,
        reflector::{ObjectRef, Store},
        watcher::{self, Event, watcher},
    },
};
use serde::de::DeserializeOwned;
use tokio::sync::broadcast;
use tracing::warn;

use super::{apply::ApplyCache, labels};

/// The kind, namespace and name of a resource that owns an object that has changed.
///
/// `None` means that any resource may be affected: a watch relisted, and so may have missed deletions.
pub type ChangeNotice = Option<(crd::Kind, String, String)>;

/// Capacity of the change notification channel. If a controller lags by more notifications than this, it reconciles all
/// its resources.
const NOTIFICATION_CAPACITY: usize = 1024;
/// Timeout for the initial cache sync, after which the process exits and is restarted.
const INITIAL_SYNC_TIMEOUT: Duration = Duration::from_secs(120);

/// Cache of the operator's objects of one kind, in all watched namespaces.
#[derive(Clone, Debug)]
pub struct ObjectCache<K: Resource<DynamicType = ()> + Clone + Debug + 'static> {
    stores: Vec<Store<K>>,
}

impl<K> ObjectCache<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Send + Sync + 'static,
{
    /// Returns the object, if it exists.
    pub fn get(&self, namespace: &str, name: &str) -> Option<Arc<K>> {
        let reference = ObjectRef::new(name).within(namespace);
        self.stores.iter().find_map(|store| store.get(&reference))
    }

    /// Returns the objects in `namespace` that have all of `labels`, sorted by name.
    pub fn with_labels(&self, namespace: &str, labels: &BTreeMap<String, String>) -> Vec<Arc<K>> {
        let matches = |object: &Arc<K>| {
            object.namespace().as_deref() == Some(namespace)
                && labels.iter().all(|(key, value)| object.labels().get(key) == Some(value))
        };
        let mut found: Vec<Arc<K>> = self.stores.iter().flat_map(Store::state).filter(matches).collect();
        found.sort_by_key(|object| object.name_any());
        found
    }

    /// Returns the objects in `namespace`, sorted by name.
    pub fn in_namespace(&self, namespace: &str) -> Vec<Arc<K>> {
        self.with_labels(namespace, &BTreeMap::new())
    }

    /// Returns all objects.
    pub fn all(&self) -> Vec<Arc<K>> {
        self.stores.iter().flat_map(Store::state).collect()
    }
}

/// Watch caches of the Kubernetes objects that the operator creates. They hold only objects with the operator's label,
/// and omit `managedFields`.
#[derive(Clone, Debug)]
pub struct Children {
    pub pods: ObjectCache<Pod>,
    pub stateful_sets: ObjectCache<StatefulSet>,
    pub deployments: ObjectCache<Deployment>,
    pub claims: ObjectCache<PersistentVolumeClaim>,
    pub jobs: ObjectCache<Job>,
    /// Cache of the web servers' Ingresses. Startup does not wait for this cache, because the operator needs permission
    /// to watch Ingresses only if a web server uses one.
    pub ingresses: ObjectCache<Ingress>,
    changes: broadcast::Sender<ChangeNotice>,
}

/// A task that keeps a cache up to date. It ends only on an internal error.
pub type CacheTask = BoxFuture<'static, ()>;

impl Children {
    /// Returns empty caches and the tasks that fill and update them.
    pub fn new(client: &Client, namespaces: &[String], applied: &Arc<ApplyCache>) -> (Self, Vec<CacheTask>) {
        let (changes, _) = broadcast::channel(NOTIFICATION_CAPACITY);
        let mut tasks = Vec::new();
        let mut builder = CacheBuilder { client, namespaces, applied, changes: &changes, tasks: &mut tasks };
        let children = Self {
            pods: builder.cache(),
            stateful_sets: builder.cache(),
            deployments: builder.cache(),
            claims: builder.cache(),
            jobs: builder.cache(),
            ingresses: builder.cache(),
            changes: changes.clone(),
        };
        // These kinds need change notifications but no cache.
        builder.watch::<Service>();
        builder.watch::<ServiceAccount>();
        builder.watch::<ConfigMap>();
        builder.watch::<PodDisruptionBudget>();
        (children, tasks)
    }

    /// Subscribes to change notifications.
    pub fn subscribe(&self) -> broadcast::Receiver<ChangeNotice> {
        self.changes.subscribe()
    }

    /// Waits for the initial sync, and returns whether it completed in time. Until then, an object may exist even
    /// though it is not in the cache.
    pub async fn wait_for_sync(&self) -> bool {
        let all = async {
            let Self { pods, stateful_sets, deployments, claims, jobs, ingresses: _, changes: _ } = self;
            synced(pods).await
                && synced(stateful_sets).await
                && synced(deployments).await
                && synced(claims).await
                && synced(jobs).await
        };
        tokio::time::timeout(INITIAL_SYNC_TIMEOUT, all).await.unwrap_or(false)
    }
}

async fn synced<K>(cached: &ObjectCache<K>) -> bool
where
    K: Resource<DynamicType = ()> + Clone + Debug + Send + Sync + 'static,
{
    for store in &cached.stores {
        if store.wait_until_ready().await.is_err() {
            return false;
        }
    }
    true
}

struct CacheBuilder<'a> {
    client: &'a Client,
    namespaces: &'a [String],
    applied: &'a Arc<ApplyCache>,
    changes: &'a broadcast::Sender<ChangeNotice>,
    tasks: &'a mut Vec<CacheTask>,
}

impl CacheBuilder<'_> {
    /// Watches and caches complete objects.
    fn cache<K>(&mut self) -> ObjectCache<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    {
        let mut stores = Vec::new();
        for api in apis::<K>(self.client, self.namespaces) {
            let (store, writer) = reflector::store();
            stores.push(store);
            let (applied, changes) = (Arc::clone(self.applied), self.changes.clone());
            self.tasks.push(Box::pin(async move {
                let strip = |object: &mut K| object.managed_fields_mut().clear();
                let mut events =
                    Box::pin(watcher(api, managed_objects()).default_backoff().modify(strip).reflect(writer));
                while let Some(event) = events.next().await {
                    handle_event::<K, K>(event, &applied, &changes);
                }
            }));
        }
        ObjectCache { stores }
    }

    /// Watches only metadata, for change notifications.
    fn watch<K>(&mut self)
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Send + Sync + 'static,
    {
        for api in apis::<PartialObjectMeta<K>>(self.client, self.namespaces) {
            let (applied, changes) = (Arc::clone(self.applied), self.changes.clone());
            self.tasks.push(Box::pin(async move {
                let mut events = Box::pin(watcher(api, managed_objects()).default_backoff());
                while let Some(event) = events.next().await {
                    handle_event::<K, _>(event, &applied, &changes);
                }
            }));
        }
    }
}

/// Handles a watch event for kind `K`. `O` is the complete object or its metadata.
fn handle_event<K: Resource<DynamicType = ()>, O: Resource<DynamicType = ()>>(
    event: Result<Event<O>, watcher::Error>,
    applied: &ApplyCache,
    changes: &broadcast::Sender<ChangeNotice>,
) {
    let (object, deleted) = match event {
        Ok(Event::Apply(object)) => (object, false),
        Ok(Event::Delete(object)) => (object, true),
        Ok(Event::Init | Event::InitApply(_)) => return,
        Ok(Event::InitDone) => {
            applied.invalidate_kind::<K>();
            let _ = changes.send(None);
            return;
        }
        Err(error) => {
            warn!(kind = %K::kind(&()), %error, "watch interrupted");
            return;
        }
    };
    let meta = object.meta();
    applied.observe::<K>(meta, deleted);
    if let Some((kind, name)) = meta.labels.as_ref().and_then(labels::owner) {
        // Sending fails if no controller has started yet. That is harmless, because controllers begin by reconciling
        // everything.
        let _ = changes.send(Some((kind, meta.namespace.clone().unwrap_or_default(), name.to_owned())));
    }
}

fn apis<K>(client: &Client, namespaces: &[String]) -> Vec<Api<K>>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    if namespaces.is_empty() {
        return vec![Api::all(client.clone())];
    }
    namespaces.iter().map(|namespace| Api::namespaced(client.clone(), namespace)).collect()
}

fn managed_objects() -> watcher::Config {
    watcher::Config::default().labels(&format!("{}={}", labels::MANAGED_BY, labels::MANAGER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relist_notifies_once_after_the_cache_is_filled() {
        let (applied, (changes, mut receiver)) = (ApplyCache::default(), broadcast::channel(8));
        let mut set = StatefulSet::default();
        set.metadata.labels = Some(labels::labels(labels::Component::Orchestrator, "x"));
        for event in [Event::Init, Event::InitApply(set.clone()), Event::InitDone, Event::Apply(set)] {
            handle_event::<StatefulSet, _>(Ok(event), &applied, &changes);
        }
        let notices: Vec<ChangeNotice> = std::iter::from_fn(|| receiver.try_recv().ok()).collect();
        assert_eq!(notices, [None, Some((crd::Kind::Orchestrator, String::new(), "x".to_owned()))]);
    }
}
