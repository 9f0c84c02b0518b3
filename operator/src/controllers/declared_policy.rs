//! Puts a tenant's declared suppressions and overrides into effect ahead of a change that can cause alerts.
//!
//! Controllers run independently, and an alert cannot be taken back. The one that adds a corpus, rules or a destination
//! therefore stores the policy itself. It does not wait for the policy's controllers, because their status may describe
//! a cluster that has since been restored. The resources come from the API server, since a cache may lag.
//!
//! A policy that the cluster rejects holds up nothing here. Its own resource reports that.

use std::fmt::Debug;

use crd::{SuppressionList, YaraRuleset, reason};
use k8s_openapi::NamespaceResourceScope;
use kube::{Api, Resource, ResourceExt as _, api::ListParams};
use serde::de::DeserializeOwned;
use tracing::debug;

use super::{
    outbound::{Problem, is_temporary},
    ruleset::overrides,
    suppressions,
};
use crate::{
    runtime::{Context, Error, Watched},
    tenant_watch::{self, Reference, SiteKey, Target, TenantClient},
};

/// Stores the entries of the tenant's SuppressionLists, and the overrides and default severities of its YaraRulesets.
pub(super) async fn apply(client: &TenantClient, ctx: &Context) -> Result<(), Problem> {
    Box::pin(apply_suppressions(client, ctx)).await?;
    let namespace = &client.key().namespace;
    for ruleset in list::<YaraRuleset>(namespace, ctx).await? {
        let spec = &ruleset.spec;
        let reference = Reference {
            namespace,
            orchestrator: spec.orchestrator_ref.as_ref(),
            site: spec.site_ref.as_ref(),
            previous: ruleset.status.as_ref().and_then(|status| status.orchestrator.as_deref()),
            is_leaving_site: false,
        };
        let has_policy = !spec.overrides.is_empty() || spec.default_severity.is_some();
        if has_policy
            && refers_to(&reference, &client.key().target, ctx)
            && let Err(unapplied) = Box::pin(overrides::sync(&ruleset, &ruleset.name_any(), client, ctx)).await
        {
            fail_if_temporary(unapplied.problem)?;
        }
    }
    Ok(())
}

/// Like [`apply`], for a ruleset that has stored its own overrides. Those of other rulesets do not affect it.
pub(super) async fn apply_suppressions(client: &TenantClient, ctx: &Context) -> Result<(), Problem> {
    let namespace = &client.key().namespace;
    let target = &client.key().target;
    for list in list::<SuppressionList>(namespace, ctx).await? {
        if refers_to(&suppressions::reference(&list, namespace), target, ctx)
            && let Err(error) = Box::pin(store_entries(&list, client)).await
        {
            fail_if_temporary(Problem::of_call(&error, target, "suppressions"))?;
        }
    }
    Ok(())
}

async fn store_entries(list: &SuppressionList, client: &TenantClient) -> Result<(), tenant_watch::Error> {
    let name = list.name_any();
    let Ok(entries) = suppressions::plan::entries(&name, &list.spec.entries) else { return Ok(()) };
    let stored = client.suppressions(&client.key().namespace).await?;
    suppressions::put_entries(client, &suppressions::plan::apply(&name, &entries, &stored).put).await
}

/// Returns the resources in `namespace` that can be parsed and are not being deleted.
async fn list<K>(namespace: &str, ctx: &Context) -> Result<Vec<K>, Problem>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let api: Api<Watched<K>> = Api::namespaced(ctx.client.clone(), namespace);
    ctx.metrics.request("list");
    let listed = api.list(&ListParams::default()).await.map_err(Error::api(format!("list {}", K::plural(&()))));
    let listed = listed.map_err(|error| Problem::new(reason::API_REFUSED, error.message()))?;
    let parsed = listed.items.into_iter().filter_map(|resource| resource.0.ok());
    Ok(parsed.filter(|resource| resource.meta().deletion_timestamp.is_none()).collect())
}

fn refers_to(reference: &Reference<'_>, target: &Target, ctx: &Context) -> bool {
    let Reference { namespace, orchestrator, site, previous, .. } = *reference;
    if let Some(site) = site {
        return *target == Target::Site(SiteKey::new(site, namespace));
    }
    let resolved = ctx.orchestrators.resolve_or_previous(namespace, orchestrator, previous);
    resolved.is_ok_and(|resolved| *target == Target::Orchestrator(resolved.name_any()))
}

fn fail_if_temporary(problem: Problem) -> Result<(), Problem> {
    if is_temporary(problem.reason) {
        return Err(problem);
    }
    debug!(cause = problem.message, "continuing without a rejected policy");
    Ok(())
}
