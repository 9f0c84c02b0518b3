//! Finds the Orchestrator or Site that a resource refers to. Also provides a client for that Orchestrator or Site.

use std::sync::Arc;

use crd::{Access, Orchestrator, OrchestratorRef, Site, SiteRef, reason};
use kube::{Resource as _, ResourceExt as _};
use protocol::dialer::Dialer;
use tracing::warn;

use super::{Endpoints, SiteKey, Target, TenantClient, TenantClients, TenantKey};
use crate::{
    controllers::{orchestrator::access, web},
    pki::site::router_address,
    runtime::{
        Context, Error, Watched,
        health::Upstream,
        orchestrators::{Unresolved, stable_addresses},
    },
};

/// The parts of a resource that select its Orchestrator or Site.
pub(crate) struct Reference<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) orchestrator: Option<&'a OrchestratorRef>,
    pub(crate) site: Option<&'a SiteRef>,
    /// The Orchestrator named in the resource's status. It is used if the spec has no reference.
    pub(crate) previous: Option<&'a str>,
    /// Whether the resource is being deleted while still registered with a Site. In that case, the operator may
    /// unregister it even if the Site no longer lists its namespace.
    pub(crate) is_leaving_site: bool,
}

impl Reference<'_> {
    /// Returns the state of the Orchestrator or Site. If there is none, [`resolve`] reports that.
    pub(crate) fn upstream(&self, ctx: &Context) -> Upstream {
        let upstream = match self.site {
            Some(site) => {
                let key = SiteKey::new(site, self.namespace);
                let entry = ctx.sites.get(&key.namespace, &key.name);
                entry.and_then(|entry| entry.0.as_ref().ok().map(Upstream::of_site))
            }
            None => {
                let entry = ctx.orchestrators.resolve_or_previous(self.namespace, self.orchestrator, self.previous);
                entry.ok().and_then(|entry| entry.0.as_ref().ok().map(Upstream::of_orchestrator))
            }
        };
        upstream.unwrap_or(Upstream::Serving)
    }
}

/// The Orchestrator or Site that a resource refers to.
pub(crate) struct Resolved {
    pub(crate) target: Target,
    /// Whether the Orchestrator or Site is being deleted.
    pub(crate) is_terminating: bool,
    /// Whether the Orchestrator was restored from a backup, and so may hold another cluster's state.
    pub(crate) is_restored: bool,
    /// URL prefixes that the tenant's corpora may use. Only a Site sets this restriction.
    pub(crate) allowed_prefixes: Option<Vec<String>>,
    /// URL prefixes of the feeds that are approved automatically.
    pub(crate) allowed_feeds: Vec<String>,
    /// URL prefixes of the SQS queues that corpora may use.
    pub(crate) allowed_queues: Vec<String>,
    /// URL of the Orchestrator's or Site's web UI, if there is one.
    pub(crate) web_url: Option<String>,
    pub(crate) client: Arc<TenantClient>,
}

impl Resolved {
    /// Returns whether a resource whose `status.orchestrator` is `registered_with` might exist in this Orchestrator or
    /// Site.
    ///
    /// Returns `false` if the status names another Orchestrator, unless this one was restored from a backup and so may
    /// hold the other's state.
    pub(crate) fn may_hold(&self, registered_with: Option<&str>) -> bool {
        self.is_restored || registered_with.is_none_or(|name| self.target.orchestrator().as_deref() == Some(name))
    }
}

/// Finds the Orchestrator or Site that a resource refers to.
///
/// Returns `Err` for a transient failure. Returns `Ok(Err(_))` if the reference cannot be resolved. The caller should
/// report the latter in the resource's conditions.
pub(crate) async fn resolve(
    ctx: &Context,
    clients: &TenantClients,
    reference: &Reference<'_>,
) -> Result<Result<Resolved, Unresolved>, Error> {
    match reference.site {
        Some(site) => resolve_site(ctx, clients, reference, SiteKey::new(site, reference.namespace)).await,
        None => Ok(resolve_orchestrator(ctx, clients, reference).await),
    }
}

async fn resolve_orchestrator(
    ctx: &Context,
    clients: &TenantClients,
    reference: &Reference<'_>,
) -> Result<Resolved, Unresolved> {
    let Reference { namespace, orchestrator, previous, .. } = *reference;
    let key = |name: &str| TenantKey { namespace: namespace.to_owned(), target: Target::Orchestrator(name.to_owned()) };
    let entry = ctx.orchestrators.resolve_or_previous(namespace, orchestrator, previous).inspect_err(|_| {
        if let Some(deleted) = orchestrator.map(|named| named.name.as_str()).or(previous) {
            clients.remove(&key(deleted));
        }
    })?;
    let name = entry.name_any();
    let client = clients.get_or_create(&key(&name), endpoints(ctx, &entry).await);
    let is_terminating = entry.meta().deletion_timestamp.is_some();
    let spec = entry.0.as_ref().ok().map(|orchestrator| &orchestrator.spec);
    Ok(Resolved {
        target: Target::Orchestrator(name),
        is_terminating,
        is_restored: spec.is_some_and(|spec| spec.bootstrap.is_some()),
        allowed_prefixes: None,
        allowed_feeds: spec.map(|spec| spec.allowed_feeds.clone()).unwrap_or_default(),
        allowed_queues: spec.map(|spec| spec.allowed_queues.clone()).unwrap_or_default(),
        web_url: spec.and_then(|spec| spec.web.as_ref()).map(web::public_url),
        client,
    })
}

/// Returns a client of an Orchestrator without starting a watch. Reuses `previous` if its settings are still current.
pub(crate) async fn unwatched_client(
    ctx: &Context,
    entry: &Watched<Orchestrator>,
    previous: Option<TenantClient>,
) -> TenantClient {
    let endpoints = endpoints(ctx, entry).await;
    let key =
        TenantKey { namespace: entry.namespace().unwrap_or_default(), target: Target::Orchestrator(entry.name_any()) };
    previous.filter(|client| client.matches_endpoints(&endpoints)).unwrap_or_else(|| TenantClient::new(key, endpoints))
}

async fn endpoints(ctx: &Context, entry: &Watched<Orchestrator>) -> Endpoints {
    let (namespace, name) = (entry.namespace().unwrap_or_default(), entry.name_any());
    let access = entry.0.as_ref().map(|orchestrator| access::member_mode(ctx, orchestrator)).unwrap_or_default();
    let dialer = ctx.pki.dialer(&namespace, &name, access).await.unwrap_or_else(|error| {
        // Continue without a certificate. The Orchestrator's own status reports this error, and calls that need a
        // certificate fail with a clear message.
        warn!(%error, namespace, orchestrator = name, "no client certificate is available");
        Dialer::default()
    });
    // The addresses do not depend on the number of members, because changing them would discard the cached status.
    Endpoints { addresses: stable_addresses(&namespace, &name), access, dialer }
}

async fn resolve_site(
    ctx: &Context,
    clients: &TenantClients,
    reference: &Reference<'_>,
    site: SiteKey,
) -> Result<Result<Resolved, Unresolved>, Error> {
    let entry = ctx.sites.get(&site.namespace, &site.name);
    let key = TenantKey { namespace: reference.namespace.to_owned(), target: Target::Site(site.clone()) };
    let allowed_prefixes = match admit(reference, &site, entry.as_deref()) {
        Ok(prefixes) => Some(prefixes),
        Err(unresolved) => {
            clients.remove(&key);
            return Ok(Err(unresolved));
        }
    };
    // The certificate is limited to the tenant, so no resource can affect another tenant.
    let dialer = ctx.pki.site_dialer(&site.namespace, &site.name, Some(reference.namespace)).await?;
    let addresses = vec![router_address(&site.namespace, &site.name)];
    let client = clients.get_or_create(&key, Endpoints { addresses, access: Access::Strict, dialer });
    let spec = entry.as_ref().and_then(|entry| entry.0.as_ref().ok()).map(|site| &site.spec);
    Ok(Ok(Resolved {
        target: key.target,
        is_terminating: entry.as_ref().is_some_and(|entry| entry.meta().deletion_timestamp.is_some()),
        is_restored: false,
        allowed_prefixes,
        allowed_feeds: spec.map(|spec| spec.allowed_feeds.clone()).unwrap_or_default(),
        allowed_queues: spec.map(|spec| spec.allowed_queues.clone()).unwrap_or_default(),
        web_url: spec.and_then(|spec| spec.web.as_ref()).map(web::public_url),
        client,
    }))
}

/// Checks that the Site serves the resource's namespace, and returns the URL prefixes that the tenant's corpora may
/// use.
///
/// A missing Site and an unlisted namespace give the same error, so that users cannot discover Sites in other
/// namespaces.
fn admit(reference: &Reference<'_>, key: &SiteKey, site: Option<&Watched<Site>>) -> Result<Vec<String>, Unresolved> {
    let namespace = reference.namespace;
    match site.and_then(|site| site.0.as_ref().ok()?.spec.tenant(namespace)) {
        Some(tenant) => Ok(tenant.allowed_prefixes.clone()),
        None if site.is_some() && reference.is_leaving_site => Ok(Vec::new()),
        None => Err(Unresolved {
            reason: reason::REFERENCE_NOT_FOUND,
            message: format!(
                "spec.siteRef: there is no Site {key} that lists namespace {namespace}; correct the reference, or ask \
                 the Site's administrators to add the namespace to its spec.tenants"
            ),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::site::with_tenant_red;

    fn admitted(namespace: &str, site: Option<Site>, is_leaving_site: bool) -> Result<Vec<String>, Unresolved> {
        let reference = Reference { namespace, orchestrator: None, site: None, previous: None, is_leaving_site };
        let key = SiteKey { namespace: "shared".to_owned(), name: "main".to_owned() };
        admit(&reference, &key, site.map(|site| Watched(Ok(site))).as_ref())
    }

    #[test]
    fn site_serves_only_the_namespaces_that_it_lists() {
        assert_eq!(admitted("red", Some(with_tenant_red()), false).unwrap(), ["s3://samples/red/"]);
        let unlisted = admitted("blue", Some(with_tenant_red()), false).unwrap_err();
        assert!(unlisted.message.contains("add the namespace to its spec.tenants"), "{unlisted:?}");
        assert_eq!(admitted("blue", None, false), Err(unlisted));
    }

    #[test]
    fn former_tenant_can_clean_up_while_the_site_exists() {
        assert_eq!(admitted("blue", Some(with_tenant_red()), true), Ok(Vec::new()));
        assert!(admitted("blue", None, true).is_err());
    }
}
