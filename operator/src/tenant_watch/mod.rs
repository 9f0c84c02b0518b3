//! Watches Orchestrators for the status of hunts and corpora, on behalf of the YaraRuleset and Corpus controllers.
//!
//! ```text
//! orchestrator ──watch and periodic poll──► watcher ──► cached status
//!                                            └────────► rate-limited reconcile triggers
//! ```
//!
//! Each tenant (namespace) of an Orchestrator or Site has one connection and one watch, however many rulesets it has.
//! This module makes no decisions about resources.

mod client;
mod effects;
mod eta;
pub(crate) mod finalizer;
mod inventory;
mod outbound;
mod overrides;
mod resolve;
mod site_users;
mod suppressions;
mod target;
mod tenancies;
mod tokens;
mod watcher;
mod workers;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use kube::runtime::reflector::ObjectRef;
use tokio::sync::mpsc;
use types::Lock as _;

pub(crate) use client::{Endpoints, Error, HuntStatus, TenantClient, TenantKey};
pub(crate) use eta::format_eta;
pub(crate) use inventory::Inventory;
pub(crate) use resolve::{Reference, Resolved, resolve, unwatched_client};
pub(crate) use site_users::SiteUsers;
pub(crate) use suppressions::StoredSuppressions;
pub(crate) use target::{SiteKey, Target};

/// Resources to reconcile because their status in the cluster changed.
pub(crate) struct ReconcileTriggers {
    pub(crate) rulesets: mpsc::Receiver<ObjectRef<crd::YaraRuleset>>,
    pub(crate) corpora: mpsc::Receiver<ObjectRef<crd::Corpus>>,
}

/// Capacity of each channel of reconcile triggers. A watcher waits while the channel is full. Waiting loses no status
/// updates, because a trigger holds only the resource's name.
const TRIGGER_CAPACITY: usize = 64;
/// Maximum number of new clients whose watch has not started yet.
const MAX_PENDING_CLIENTS: usize = 256;

/// All tenant clients that controllers have requested.
pub(crate) struct TenantClients {
    clients: Mutex<BTreeMap<TenantKey, Arc<TenantClient>>>,
    /// Names of each tenant's unpaused Corpus resources, including those that the orchestrator does not know yet.
    declared: Mutex<BTreeMap<TenantKey, BTreeSet<String>>>,
    new_clients: mpsc::Sender<Arc<TenantClient>>,
}

/// The task that runs all watches. It must run beside the controllers.
pub(crate) struct Watchers {
    new_clients: mpsc::Receiver<Arc<TenantClient>>,
    senders: watcher::TriggerSenders,
}

/// Creates the client registry, its watch task and the trigger channels.
pub(crate) fn tenant_clients() -> (Arc<TenantClients>, Watchers, ReconcileTriggers) {
    let (sender, receiver) = mpsc::channel(MAX_PENDING_CLIENTS);
    let (ruleset, rulesets) = mpsc::channel(TRIGGER_CAPACITY);
    let (corpus, corpora) = mpsc::channel(TRIGGER_CAPACITY);
    let clients =
        Arc::new(TenantClients { clients: Mutex::default(), declared: Mutex::default(), new_clients: sender });
    (
        clients,
        Watchers { new_clients: receiver, senders: watcher::TriggerSenders { ruleset, corpus } },
        ReconcileTriggers { rulesets, corpora },
    )
}

impl TenantClients {
    /// Returns the client for a tenant, creating it and starting its watch if needed.
    pub(crate) fn get_or_create(&self, key: &TenantKey, endpoints: Endpoints) -> Arc<TenantClient> {
        let mut clients = self.clients.locked();
        if let Some(client) = clients.get(key).filter(|client| client.matches_endpoints(&endpoints)) {
            return Arc::clone(client);
        }
        let client = Arc::new(TenantClient::new(key.clone(), endpoints));
        // If the channel is full, the next reconcile retries.
        if self.new_clients.try_send(Arc::clone(&client)).is_ok()
            && let Some(replaced) = clients.insert(key.clone(), Arc::clone(&client))
        {
            replaced.close();
        }
        client
    }

    /// Records that a Corpus resource exists for the tenant `client`, so that rulesets wait for it to be scanned.
    /// Removes any record of it under another Orchestrator or Site.
    pub(crate) fn declare_corpus(&self, client: &TenantKey, name: &str) {
        self.withdraw_corpus(&client.namespace, name);
        let mut declared = self.declared.locked();
        declared.entry(client.clone()).or_default().insert(name.to_owned());
    }

    pub(crate) fn withdraw_corpus(&self, namespace: &str, name: &str) {
        let mut declared = self.declared.locked();
        for (_, names) in declared.iter_mut().filter(|(client, _)| client.namespace == namespace) {
            names.remove(name);
        }
        declared.retain(|_, names| !names.is_empty());
    }

    /// Returns the names of the tenant's unpaused Corpus resources, including those that the orchestrator does not know
    /// yet. A ruleset is not complete until it has also scanned these corpora.
    pub(crate) fn declared_corpora(&self, client: &TenantKey) -> BTreeSet<String> {
        let declared = self.declared.locked();
        declared.get(client).cloned().unwrap_or_default()
    }

    /// Stops watching an Orchestrator or Site that was deleted, or no longer serves the tenant.
    pub(crate) fn remove(&self, key: &TenantKey) {
        if let Some(client) = self.clients.locked().remove(key) {
            client.close();
        }
    }
}

impl Watchers {
    /// Runs all watches until the client registry is dropped.
    pub(crate) async fn run(mut self) {
        let mut watchers = FuturesUnordered::new();
        loop {
            tokio::select! {
                client = self.new_clients.recv() => match client {
                    Some(client) => watchers.push(watcher::watch_tenant(client, self.senders.clone(), watcher::WATCH_IDLE_TIMEOUT)),
                    None => return,
                },
                Some(()) = watchers.next(), if !watchers.is_empty() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests;
