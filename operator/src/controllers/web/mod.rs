//! Reconciles `spec.web` for the controllers of Orchestrators and Sites.
//!
//! A problem with the web server clears `WebReady`, which makes the Orchestrator or Site `Degraded`. It never affects
//! their readiness, or blocks the rest of their reconcile.

mod objects;
#[cfg(test)]
mod tests;

use std::{fmt::Debug, sync::Arc};

use crd::{Condition, ConditionType::WebReady, Orchestrator, Proxy, Site, Web, reason};
use jiff::Timestamp;
use k8s_openapi::api::{
    apps::v1::Deployment,
    core::v1::{ConfigMap, Service, ServiceAccount},
    networking::v1::Ingress,
    policy::v1::PodDisruptionBudget,
};
use kube::ResourceExt as _;

use crate::{
    pki,
    runtime::{
        Context, Error, apply,
        conditions::{self, ConditionUpdate},
        labels::{self, Component},
        metadata::Owner,
        network_policies, orchestrators, pods,
        stateless::{self, Workload},
    },
};

pub(crate) use objects::public_url;

/// Returns the default web UI URL for the links in an Orchestrator's alerts. Prefers the Site's web server to the
/// Orchestrator's own.
///
/// Ignores a web server that is reachable only through port forwarding. Changing the URL restarts the orchestrator
/// pods, and links to such a server are not worth a restart.
pub(super) fn link_url<'a>(orchestrator: &'a Orchestrator, sites: impl Iterator<Item = &'a Site>) -> Option<String> {
    let name = orchestrator.name_any();
    let own_sites = sites.filter(|site| site.spec.cells.iter().any(|cell| cell.name == name));
    let mut servers = own_sites.filter_map(|site| site.spec.web.as_ref()).chain(&orchestrator.spec.web);
    servers.find(|web| web.public_url.is_some() || web.ingress.is_some()).map(public_url)
}

/// Describes the web server of an Orchestrator or Site. Also used when `spec.web` is not set, in order to remove the
/// server.
pub(super) struct Server<'a, K> {
    owner: &'a K,
    component: Component,
    spec: Option<&'a Web>,
    is_paused: bool,
    /// Addresses of the cluster or the router.
    addresses: Vec<String>,
    uses_certificate: bool,
    image: Option<&'a String>,
    /// The proxy to use unless `spec` has its own.
    default_proxy: Option<&'a Proxy>,
    restarted: Option<&'a String>,
    architecture: Option<&'a String>,
}

impl<'a> Server<'a, Orchestrator> {
    /// Describes an Orchestrator's web server. If the workers use client certificates (mTLS), the web server uses one
    /// too.
    pub(super) fn of_orchestrator(owner: &'a Orchestrator, workers_use_certificates: bool) -> Self {
        Self {
            owner,
            component: Component::Web,
            spec: owner.spec.web.as_ref(),
            is_paused: owner.spec.paused,
            addresses: orchestrators::stable_addresses(&owner.namespace().unwrap_or_default(), &owner.name_any()),
            uses_certificate: workers_use_certificates,
            default_proxy: owner.spec.proxy.as_ref(),
            image: owner.spec.image.as_ref(),
            restarted: owner.status.as_ref().and_then(|status| status.restarted.as_ref()),
            architecture: owner.status.as_ref().and_then(|status| status.architecture.as_ref()),
        }
    }
}

impl<'a> Server<'a, Site> {
    pub(super) fn of_site(owner: &'a Site) -> Self {
        Self {
            owner,
            component: Component::SiteWeb,
            spec: owner.spec.web.as_ref(),
            is_paused: owner.spec.paused,
            addresses: vec![pki::site::router_address(&owner.namespace().unwrap_or_default(), &owner.name_any())],
            uses_certificate: true,
            default_proxy: None,
            image: owner.spec.image.as_ref(),
            restarted: owner.status.as_ref().and_then(|status| status.restarted.as_ref()),
            architecture: owner.status.as_ref().and_then(|status| status.architecture.as_ref()),
        }
    }
}

impl<K: Owner + Debug> Server<'_, K> {
    /// Creates, updates or removes the web server. Then updates `WebReady` in `all`, the conditions of the owning
    /// resource.
    pub(super) async fn reconcile(&self, ctx: &Context, all: &mut Vec<Condition>) {
        // Use the previous `WebReady` condition to tell whether there is anything to clean up. Checking the Deployment
        // is not enough, because the other objects can exist without it.
        let is_recorded = conditions::find(all, WebReady)
            .is_some_and(|before| ![reason::NOT_CONFIGURED, reason::UNKNOWN].contains(&before.reason.as_str()));
        let result = match self.spec {
            Some(web) => self.ensure(ctx, web).await,
            None if !is_recorded && self.existing(ctx).is_none() => Ok(not_configured()),
            None if self.is_paused => Ok(paused()),
            None => self.remove(ctx).await.map(|()| not_configured()),
        };
        let update = match result {
            Ok(update) => update,
            // The next reconcile sees the concurrent write.
            Err(error) if error.is_conflict() => return,
            Err(error) => failed(&error),
        };
        let generation = self.owner.meta().generation;
        *all = conditions::merge(self.component.kind(), all, &[update], generation, Timestamp::now());
    }

    fn existing(&self, ctx: &Context) -> Option<Arc<Deployment>> {
        let found = ctx.children.deployments.get(&self.owner.namespace().unwrap_or_default(), &self.name());
        found.filter(|found| labels::owner(found.labels()) == Some((self.component.kind(), &self.owner.name_any())))
    }

    async fn ensure(&self, ctx: &Context, web: &Web) -> Result<ConditionUpdate, Error> {
        // Renew the certificate even while paused, because it could expire during a long pause.
        ctx.pki.ensure_web(self.owner, self.component.kind()).await?;
        if let Err(message) = objects::quota_flags(web) {
            return Ok(ConditionUpdate::no(WebReady, reason::INVALID_SPEC, message));
        }
        if !self.is_paused {
            self.apply_objects(ctx, web).await?;
        }
        Ok(ready(web, &self.observe(ctx, web)))
    }

    async fn apply_objects(&self, ctx: &Context, web: &Web) -> Result<(), Error> {
        let (owner, component) = (self.owner, self.component);
        let is_new = self.existing(ctx).is_none();
        apply::apply(ctx, &stateless::account(owner, component)).await?;
        apply::apply(ctx, &stateless::budget(owner, component)).await?;
        apply::apply(ctx, &self.service(web)).await?;
        apply::apply(ctx, &self.config_map(web)).await?;
        network_policies::ensure_with_clients(ctx, owner, component, is_new, &objects::more_clients(web)).await?;
        if apply::apply(ctx, &self.deployment(&ctx.settings, web)).await? && is_new {
            ctx.event(owner, "Created", format!("created Deployment {}", self.name())).await;
        }
        match &web.ingress {
            Some(ingress) => apply::apply(ctx, &self.ingress(ingress)).await.map(drop),
            None => self.remove_ingress(ctx).await,
        }
    }

    async fn remove_ingress(&self, ctx: &Context) -> Result<(), Error> {
        match ctx.children.ingresses.get(&self.owner.namespace().unwrap_or_default(), &self.name()) {
            Some(_) => apply::delete_owned::<Ingress>(ctx, &stateless::meta(self.owner, self.component)).await,
            None => Ok(()),
        }
    }

    async fn remove(&self, ctx: &Context) -> Result<(), Error> {
        let meta = stateless::meta(self.owner, self.component);
        apply::delete_owned::<Ingress>(ctx, &meta).await?;
        apply::delete_owned::<Service>(ctx, &meta).await?;
        apply::delete_owned::<Deployment>(ctx, &meta).await?;
        apply::delete_owned::<PodDisruptionBudget>(ctx, &meta).await?;
        apply::delete_owned::<ConfigMap>(ctx, &meta).await?;
        apply::delete_owned::<ServiceAccount>(ctx, &meta).await?;
        network_policies::remove(ctx, self.owner, self.component).await?;
        ctx.pki.remove_web(self.owner).await
    }

    fn observe(&self, ctx: &Context, web: &Web) -> Workload {
        let selector = labels::selector(self.component, &self.owner.name_any());
        let pods = ctx.children.pods.with_labels(&self.owner.namespace().unwrap_or_default(), &selector);
        let existing = self.existing(ctx);
        let problem = pods::startup_problem(pods.iter().map(Arc::as_ref))
            .or_else(|| pods::creation_error(existing.as_deref()?))
            .map(|problem| format!("{problem}{}", remedy(&problem)));
        Workload { problem, ..Workload::new(existing.as_deref(), &self.deployment(&ctx.settings, web)) }
    }
}

/// Returns a hint that names the field to check when a pod fails to start. Field paths in the hint are rewritten to
/// start with `spec.web`.
fn remedy(problem: &str) -> String {
    let fields = [("pods", "pods"), ("resources", "resources"), ("storage", "uploads")];
    fields.iter().fold(pods::remedy(problem, None, &[]), |hint, (general, own)| {
        hint.replace(&format!("spec.{general}"), &format!("spec.web.{own}"))
    })
}

fn ready(web: &Web, workload: &Workload) -> ConditionUpdate {
    let Workload { ready, is_settled, problem } = workload;
    match problem {
        Some(problem) => ConditionUpdate::no(WebReady, pods::problem_reason(problem), format!("spec.web: {problem}")),
        None if *is_settled => ConditionUpdate::yes(WebReady, reason::AS_EXPECTED, objects::public_url(web)),
        None => {
            let message = format!("pods are being created or replaced; {ready} ready, {} wanted", web.replicas);
            ConditionUpdate::no(WebReady, reason::WAITING_FOR_PODS, message)
        }
    }
}

fn not_configured() -> ConditionUpdate {
    ConditionUpdate::no(WebReady, reason::NOT_CONFIGURED, "spec.web is not set")
}

fn paused() -> ConditionUpdate {
    ConditionUpdate::no(WebReady, reason::PAUSED_BY_SPEC, "the web server is not removed while spec.paused is true")
}

fn failed(error: &Error) -> ConditionUpdate {
    let reason = if matches!(error, Error::NameTaken { .. }) { reason::NAME_TAKEN } else { reason::API_REFUSED };
    ConditionUpdate::no(WebReady, reason, error.message())
}
