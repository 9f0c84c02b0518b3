//! Collects the garbage of one Orchestrator.
//!
//! The cluster is read first, and then the API server, without a cache. Every item that was read is therefore older
//! than the list of resources, and a missing resource proves a deletion.

use std::{collections::BTreeSet, fmt::Debug, time::Duration};

use crd::{Credential, Orchestrator, SuppressionList};
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::NamespaceResourceScope;
use kube::{Api, Resource, ResourceExt as _, api::ListParams};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout};
use tracing::{debug, info, warn};

use super::{
    Collector,
    history::{History, TenantHistory},
    objects::reference_of,
    scope::{Binding, Scope},
};
use crate::{
    controllers::{
        credential,
        suppressions::{
            self,
            plan::{self, Cleanup, Declared},
        },
    },
    crd_check,
    runtime::{Context, Error, Key, Watched},
    tenant_watch::{self, Reference, TenantClient},
};

const MAX_CONCURRENT_TENANTS: usize = 8;
const LIST_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) enum Failure {
    /// The cluster could not be read, so it may have no managed items at all.
    Read(tenant_watch::Error),
    /// Managed items could not be checked or removed.
    Cleanup(String),
}

/// One pass over the tenants of an Orchestrator.
pub(super) struct Visit<'a> {
    pub(super) ctx: &'a Context,
    pub(super) collector: &'a Collector,
    pub(super) orchestrator: &'a Watched<Orchestrator>,
    pub(super) key: &'a Key,
    pub(super) client: &'a TenantClient,
}

impl Visit<'_> {
    /// Visits all tenants, and returns whether every step succeeded.
    pub(super) async fn run(&self, history: &mut History) -> bool {
        let tenants = match self.client.writable_tenants().await {
            Ok(tenants) => tenants,
            Err(error) => {
                self.report(Failure::Read(error)).await;
                return false;
            }
        };
        history.retain(|tenant, _| tenants.contains(tenant));
        for tenant in tenants {
            history.entry(tenant).or_default();
        }
        let mut tenants = Vec::from_iter(history);
        let mut is_complete = true;
        for batch in tenants.chunks_mut(MAX_CONCURRENT_TENANTS) {
            let mut visits = Vec::new();
            for (tenant, history) in batch {
                visits.push(self.collect_tenant(tenant, history));
            }
            is_complete &= !join_all(visits).await.contains(&false);
        }
        is_complete
    }

    async fn collect_tenant(&self, tenant: &str, history: &mut TenantHistory) -> bool {
        let tokens = Box::pin(self.collect_tokens(tenant)).await;
        let suppressions = Box::pin(self.collect_suppressions(tenant, history)).await;
        let objects = Box::pin(self.collect_objects(tenant, history)).await;
        let Err(failure) = tokens.and(suppressions).and(objects) else { return true };
        self.report(failure).await;
        false
    }

    async fn collect_tokens(&self, tenant: &str) -> Result<(), Failure> {
        let mut tokens = self.client.managed_tokens_of(tenant).await.map_err(Failure::Read)?;
        tokens.retain(|token| ends_with_uid(&token.name));
        if tokens.is_empty() {
            return Ok(());
        }
        let credentials = self.list::<Credential>(tenant).await?;
        let credentials = self.applicable(tenant, credentials, credential_reference);
        let declared: BTreeSet<_> = credentials.iter().map(|(it, _)| credential::token_name(it.meta())).collect();
        tokens.retain(|token| !declared.contains(&token.name));
        // A revocation can take effect and still fail, if the storage is down. That must not delay the others.
        let mut result = Ok(());
        for token in tokens {
            match self.client.revoke_token_of(tenant, &token.id).await {
                Ok(()) => info!(tenant, id = token.id, "undeclared token revoked"),
                Err(error) => {
                    let message = format!("failed to revoke token {} of tenant {tenant}: {error}", token.id);
                    result = Err(Failure::Cleanup(message));
                }
            }
        }
        result
    }

    async fn collect_suppressions(&self, tenant: &str, history: &mut TenantHistory) -> Result<(), Failure> {
        let _guard = self.collector.lock_suppressions(&self.key.0, tenant).await;
        let stored = self.client.suppressions(tenant).await.map_err(Failure::Read)?;
        let mut lists = Vec::new();
        if stored.by_id.values().any(|suppression| plan::owner(suppression).is_some()) {
            lists = self.list::<SuppressionList>(tenant).await?;
        }
        let existing: BTreeSet<_> = lists.iter().map(Watched::name_any).collect();
        let created_at = self.orchestrator.creation_timestamp().map_or(Timestamp::UNIX_EPOCH, |time| time.0);
        let awaited = history.awaited_lists(&stored, &existing, created_at, Timestamp::now());
        let mut lists: Vec<_> =
            self.applicable(tenant, lists, suppressions::reference).into_iter().map(declared).collect();
        lists.extend(awaited.into_iter().map(|name| Declared { name, entries: None, may_adopt: false }));
        for change in plan::collect(&lists, &stored) {
            let result = match change {
                Cleanup::Delete(id) => self.client.delete_suppression(tenant, id).await,
                Cleanup::Replace(it) => {
                    self.client.put_suppression(tenant, &it.target, &it.reason, it.expires_at).await
                }
            };
            result.map_err(|error| {
                Failure::Cleanup(format!("failed to remove a suppression of tenant {tenant}: {error}"))
            })?;
        }
        Ok(())
    }

    /// Lists the tenant's resources. A namespace that the operator no longer serves has none.
    pub(super) async fn list<K>(&self, tenant: &str) -> Result<Vec<Watched<K>>, Failure>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
    {
        let namespaces = &self.ctx.settings.namespaces;
        // The name comes from the cluster, and becomes part of a URL.
        let is_name = !tenant.is_empty() && tenant.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-');
        let is_watched = is_name && (namespaces.is_empty() || namespaces.iter().any(|it| it == tenant));
        let operation = format!("list the {} of namespace {tenant}", K::plural(&()));
        let failed = |cause: &str| Failure::Cleanup(format!("failed to {operation}: {cause}"));
        let mut resources = Vec::new();
        if is_watched && !self.scope(tenant).has_left_site() {
            let api: Api<Watched<K>> = Api::namespaced(self.ctx.client.clone(), tenant);
            self.ctx.metrics.request("list");
            let listed =
                timeout(LIST_TIMEOUT, api.list(&ListParams::default())).await.map_err(|_| failed("timed out"))?;
            let is_forbidden = matches!(&listed, Err(kube::Error::Api(status)) if status.code == 403);
            // A ClusterRole outlasts the namespace, and the Orchestrator's own namespace exists.
            let may_be_deleted = !namespaces.is_empty() && tenant != self.key.0;
            if !(may_be_deleted && self.collector.refusals.record(api.resource_url(), is_forbidden, Instant::now())) {
                resources =
                    listed.map_err(|error| Failure::Cleanup(Error::api(operation.as_str())(error).message()))?.items;
            }
        }
        // Parsing the response may have revealed this.
        if crd_check::is_outdated() { Err(failed("the CRDs are outdated")) } else { Ok(resources) }
    }

    /// Returns the resources that keep their items in this Orchestrator.
    fn applicable<K: Resource>(
        &self,
        tenant: &str,
        resources: Vec<Watched<K>>,
        reference: for<'r> fn(&'r K, &'r str) -> Reference<'r>,
    ) -> Vec<(Watched<K>, Binding)> {
        let scope = self.scope(tenant);
        let applicable = resources.into_iter().filter_map(|resource| {
            let binding = self.binding(&scope, &resource, reference);
            (binding != Binding::Unbound).then_some((resource, binding))
        });
        applicable.collect()
    }

    pub(super) fn binding<K: Resource>(
        &self,
        scope: &Scope<'_>,
        resource: &Watched<K>,
        reference: for<'r> fn(&'r K, &'r str) -> Reference<'r>,
    ) -> Binding {
        scope.binding(resource, reference, |it| {
            let resolved = self.ctx.orchestrators.resolve_or_previous(scope.tenant, it.orchestrator, it.previous);
            resolved.ok().map(|orchestrator| orchestrator.name_any())
        })
    }

    pub(super) fn scope<'a>(&'a self, tenant: &'a str) -> Scope<'a> {
        let (namespace, orchestrator) = self.key;
        Scope { tenant, namespace, orchestrator, sites: self.ctx.sites.in_namespace(namespace) }
    }

    async fn report(&self, failure: Failure) {
        let orchestrator = self.client.key();
        match failure {
            // The Orchestrator's conditions report outages, and old releases have nothing to collect.
            Failure::Read(error @ tenant_watch::Error::Unreachable(_))
            | Failure::Read(error @ tenant_watch::Error::Rejected { code: tonic::Code::Unimplemented, .. }) => {
                debug!(%orchestrator, %error, "garbage collection postponed");
            }
            Failure::Read(error) => warn!(%orchestrator, %error, "garbage collection failed; retrying"),
            Failure::Cleanup(error) => {
                warn!(%orchestrator, %error, "garbage collection failed; retrying");
                let note = format!("undeclared objects may remain; retrying: {error}");
                Box::pin(self.ctx.warning(self.orchestrator, "CleanupFailed", note)).await;
            }
        }
    }
}

/// Returns whether a token's name ends as a Credential's does. In an open cluster, a user's token can have the mark.
fn ends_with_uid(name: &str) -> bool {
    name.split(':').nth(2).is_some_and(|uid| uid.split('-').map(str::len).eq([8, 4, 4, 4, 12]))
}

reference_of!(credential_reference, Credential);

fn declared((list, binding): (Watched<SuppressionList>, Binding)) -> Declared {
    let name = list.name_any();
    let entries = list.0.ok().and_then(|list| plan::entries(&name, &list.spec.entries).ok());
    Declared { name, entries, may_adopt: binding == Binding::Bound }
}

#[cfg(test)]
mod tests {
    use kube::api::ObjectMeta;

    use super::*;

    #[test]
    fn only_tokens_of_credentials_are_collected() {
        let (name, uid) = (Some("ingest".to_owned()), Some("0b0e1f0c-6f0a-4c57-9d1e-3a5b7c9d1e2f".to_owned()));
        assert!(ends_with_uid(&credential::token_name(&ObjectMeta { name, uid, ..ObjectMeta::default() })));
        assert_eq!(["kubernetes: uploads", "kubernetes:prod:ci"].map(ends_with_uid), [false, false]);
    }
}
