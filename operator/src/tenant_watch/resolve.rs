//! Finds the Orchestrator that a resource refers to, and its client.

use std::sync::Arc;

use crd::OrchestratorRef;
use kube::{Resource as _, ResourceExt as _};
use protocol::dialer::Dialer;
use tracing::warn;

use super::{Endpoints, TenantClient, TenantClients, TenantKey};
use crate::{
    controllers::orchestrator::access,
    runtime::{
        Context,
        orchestrators::{Unresolved, stable_addresses},
    },
};

/// The Orchestrator that a resource refers to.
pub(crate) struct Resolved {
    pub(crate) name: String,
    /// Whether the Orchestrator is being deleted, along with its state.
    pub(crate) is_terminating: bool,
    /// Whether the Orchestrator was restored from a backup, and so may hold another cluster's state.
    pub(crate) is_restored: bool,
    pub(crate) client: Arc<TenantClient>,
}

/// Finds the Orchestrator that the spec names in `reference`. If there is no reference, uses the Orchestrator recorded
/// in the status, whose name is passed as `before`.
pub(crate) async fn resolve(
    ctx: &Context,
    clients: &TenantClients,
    namespace: &str,
    reference: Option<&OrchestratorRef>,
    before: Option<&str>,
) -> Result<Resolved, Unresolved> {
    let previous = before.map(|name| OrchestratorRef { name: name.to_owned() });
    let entry = ctx.orchestrators.resolve_or_previous(namespace, reference, before);
    let named = reference.or(previous.as_ref());
    let key = |name: &str| TenantKey { namespace: namespace.to_owned(), orchestrator: name.to_owned() };
    let entry = entry.inspect_err(|_| {
        if let Some(deleted) = named {
            clients.remove(&key(&deleted.name));
        }
    })?;
    let name = entry.name_any();
    // The addresses do not depend on the number of members, because changing them would discard the cached status.
    let access = entry.0.as_ref().map(|orchestrator| access::member_mode(ctx, orchestrator)).unwrap_or_default();
    let dialer = ctx.pki.dialer(namespace, &name, access).await.unwrap_or_else(|error| {
        // The Orchestrator's own status reports this error. Calls without a certificate fail with a clear message.
        warn!(%error, namespace, orchestrator = name, "no client certificate is available");
        Dialer::default()
    });
    let client =
        clients.get_or_create(&key(&name), Endpoints { addresses: stable_addresses(namespace, &name), access, dialer });
    let is_terminating = entry.meta().deletion_timestamp.is_some();
    let is_restored = entry.0.as_ref().is_ok_and(|orchestrator| orchestrator.spec.bootstrap.is_some());
    Ok(Resolved { name, is_terminating, is_restored, client })
}
