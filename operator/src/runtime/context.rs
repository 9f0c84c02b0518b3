//! Shared state of the controllers.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use crd::{BatchDataset, ScanWorker, Site};
use k8s_openapi::api::core::v1::ObjectReference;
use kube::{
    Client, Resource,
    runtime::events::{Event, EventType, Reporter},
};
use tracing::warn;

use super::{
    apply::ApplyCache,
    cache::ResourceCache,
    children::{CacheTask, Children},
    events::Recorders,
    labels,
    last_write::LastWrites,
    network_policies,
    orchestrators::Orchestrators,
    volumes::ResizeRejections,
};
use crate::{config::Settings, metrics::Metrics, pki::Pki};

/// State shared by all controllers of this process.
pub struct Context {
    pub client: Client,
    pub settings: Settings,
    pub metrics: Metrics,
    pub children: Children,
    pub orchestrators: Orchestrators,
    pub datasets: ResourceCache<BatchDataset>,
    pub workers: ResourceCache<ScanWorker>,
    pub sites: ResourceCache<Site>,
    pub applied: Arc<ApplyCache>,
    pub pki: Pki,
    pub(super) network_policies: network_policies::PolicyCache,
    pub(crate) resize_rejections: ResizeRejections,
    pub(crate) last_writes: LastWrites,
    /// The garbage collector's latest result for each Orchestrator that it has visited, by UID.
    pub(crate) undeclared: Mutex<BTreeMap<String, Option<crd::Undeclared>>>,
    recorders: Recorders,
}

impl Context {
    /// Creates the context. The caller must run the returned cache tasks.
    pub fn new(client: Client, settings: Settings, metrics: Metrics, pod: &str) -> (Arc<Self>, Vec<CacheTask>) {
        let applied = Arc::new(ApplyCache::default());
        let (children, mut cache_tasks) = Children::new(&client, &settings.namespaces, &applied);
        let (orchestrators, more) = Orchestrators::new(&client, &settings.namespaces);
        cache_tasks.extend(more);
        let (datasets, more) = ResourceCache::new(&client, &settings.namespaces);
        cache_tasks.extend(more);
        let (workers, more) = ResourceCache::new(&client, &settings.namespaces);
        cache_tasks.extend(more);
        let (sites, more) = ResourceCache::new(&client, &settings.namespaces);
        cache_tasks.extend(more);
        let pki = Pki::new(client.clone(), metrics.clone(), settings.ca.clone());
        let reporter = Reporter { controller: labels::MANAGER.to_owned(), instance: Some(pod.to_owned()) };
        let recorders = Recorders::new(client.clone(), reporter);
        (
            Arc::new(Self {
                client,
                settings,
                metrics,
                children,
                orchestrators,
                datasets,
                workers,
                sites,
                applied,
                pki,
                network_policies: network_policies::PolicyCache::default(),
                resize_rejections: ResizeRejections::default(),
                last_writes: LastWrites::default(),
                undeclared: Mutex::default(),
                recorders,
            }),
            cache_tasks,
        )
    }

    /// Publishes a Normal Event about an action that the operator took. To report a state, set a condition instead:
    /// condition changes produce Events automatically.
    pub async fn event<K: Resource<DynamicType = ()>>(&self, object: &K, reason: &str, note: impl Into<String>) {
        self.event_for(&object.object_ref(&()), reason, note).await;
    }

    /// Like [`Self::event`], for an object reference.
    pub async fn event_for(&self, object: &ObjectReference, reason: &str, note: impl Into<String>) {
        self.publish(object, EventType::Normal, reason, note.into()).await;
    }

    /// Publishes a Warning Event.
    pub async fn warning<K: Resource<DynamicType = ()>>(&self, object: &K, reason: &str, note: impl Into<String>) {
        self.publish(&object.object_ref(&()), EventType::Warning, reason, note.into()).await;
    }

    async fn publish(&self, object: &ObjectReference, type_: EventType, reason: &str, note: String) {
        /// Maximum length of an Event's note, in bytes.
        const MAX_NOTE_BYTES: usize = 1024;
        let end = (0..=note.len().min(MAX_NOTE_BYTES)).rev().find(|end| note.is_char_boundary(*end)).unwrap_or(0);
        let event = Event {
            type_,
            reason: reason.to_owned(),
            note: Some(note[..end].to_owned()),
            action: "Reconcile".to_owned(),
            secondary: None,
        };
        self.metrics.request("event");
        let recorder = self.recorders.for_note(&note[..end]);
        if let Err(error) = recorder.publish(&event, object).await {
            // A lost Event does not justify repeating the reconcile.
            warn!(%error, reason, "failed to publish an event");
        }
    }
}
