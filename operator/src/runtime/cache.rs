//! Watch caches of the Dragnet resources that other resources refer to.

use std::{fmt::Debug, sync::Arc};

use futures::StreamExt as _;
use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Client, Resource, ResourceExt as _,
    runtime::{
        WatchStreamExt as _, reflector,
        reflector::{ObjectRef, Store},
        watcher::{self, watcher},
    },
};
use serde::de::DeserializeOwned;
use tracing::warn;

use super::{Watched, children::CacheTask};

/// Cache of one kind of resource, in all watched namespaces.
pub struct ResourceCache<K: Resource<DynamicType = ()> + Clone + Debug + 'static> {
    stores: Vec<Store<Watched<K>>>,
}

impl<K> ResourceCache<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    pub(super) fn new(client: &Client, namespaces: &[String]) -> (Self, Vec<CacheTask>) {
        let apis: Vec<Api<Watched<K>>> = if namespaces.is_empty() {
            vec![Api::all(client.clone())]
        } else {
            namespaces.iter().map(|namespace| Api::namespaced(client.clone(), namespace)).collect()
        };
        let (mut stores, mut cache_tasks): (Vec<_>, Vec<CacheTask>) = (Vec::new(), Vec::new());
        for api in apis {
            let (store, writer) = reflector::store();
            stores.push(store);
            cache_tasks.push(Box::pin(async move {
                let events = watcher(api, watcher::Config::default()).default_backoff().reflect(writer);
                let mut events = Box::pin(events);
                while let Some(event) = events.next().await {
                    if let Err(error) = event {
                        warn!(kind = %K::kind(&()), %error, "watch interrupted");
                    }
                }
            }));
        }
        (Self { stores }, cache_tasks)
    }

    /// Waits for the initial sync. Returns `false` if a watch task ends first.
    pub async fn wait_for_sync(&self) -> bool {
        for store in &self.stores {
            if store.wait_until_ready().await.is_err() {
                return false;
            }
        }
        true
    }

    pub fn get(&self, namespace: &str, name: &str) -> Option<Arc<Watched<K>>> {
        let key = ObjectRef::new(name).within(namespace);
        self.stores.iter().find_map(|store| store.get(&key))
    }

    /// Returns the resources in `namespace`, sorted by name.
    pub fn in_namespace(&self, namespace: &str) -> Vec<Arc<Watched<K>>> {
        let is_in_namespace = |object: &Arc<Watched<K>>| object.namespace().as_deref() == Some(namespace);
        let mut found: Vec<_> = self.stores.iter().flat_map(Store::state).filter(is_in_namespace).collect();
        found.sort_by_key(|object| object.name_any());
        found
    }

    /// Returns all resources.
    pub fn all(&self) -> Vec<Arc<Watched<K>>> {
        self.stores.iter().flat_map(Store::state).collect()
    }
}
