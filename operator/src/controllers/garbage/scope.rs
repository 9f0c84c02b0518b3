//! Decides whether a resource's declarations apply to a cluster.

use std::sync::Arc;

use crd::Site;
use kube::{Resource, ResourceExt as _};

use crate::{
    runtime::Watched,
    tenant_watch::{Reference, SiteKey},
};

/// The relation of a resource to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binding {
    Bound,
    /// The resource is unparsable, or its reference does not resolve. It keeps what it has, so that recreating a Site
    /// or restoring an Orchestrator revokes nothing.
    Unknown,
    /// The resource is being deleted or belongs to another cluster, or its namespace has left the Site.
    Unbound,
}

/// One tenant of one Orchestrator.
pub(super) struct Scope<'a> {
    pub(super) tenant: &'a str,
    /// The Orchestrator's namespace.
    pub(super) namespace: &'a str,
    pub(super) orchestrator: &'a str,
    /// The Sites in that namespace.
    pub(super) sites: Vec<Arc<Watched<Site>>>,
}

impl Scope<'_> {
    /// Returns whether the Orchestrator is a cell of a Site that does not list the tenant. No resource then applies.
    pub(super) fn has_left_site(&self) -> bool {
        self.tenant != self.namespace
            && self.own_sites().next().is_some()
            && self.sites.iter().all(|site| site.0.is_ok())
            && self.own_sites().all(|site| site.spec.tenant(self.tenant).is_none())
    }

    /// Returns whether a resource could declare objects for this tenant. That is not so for a tenant that was restored
    /// from another namespace, unless the Orchestrator is a cell.
    pub(super) fn can_be_declared(&self) -> bool {
        self.tenant == self.namespace || self.own_sites().next().is_some()
    }

    /// Returns the binding of one of the tenant's resources. `resolve` returns the name of the Orchestrator that the
    /// resource's controller would use.
    pub(super) fn binding<K: Resource>(
        &self,
        resource: &Watched<K>,
        reference: for<'r> fn(&'r K, &'r str) -> Reference<'r>,
        resolve: impl Fn(&Reference<'_>) -> Option<String>,
    ) -> Binding {
        if resource.meta().deletion_timestamp.is_some() {
            return Binding::Unbound;
        }
        let Ok(resource) = &resource.0 else { return Binding::Unknown };
        let reference = reference(resource, self.tenant);
        let is_bound = match reference.site.map(|site| SiteKey::new(site, self.tenant)) {
            Some(key) if key.namespace == self.namespace => {
                let site = self.parsed_sites().find(|site| site.name_any() == key.name);
                site.map(|site| has_cell(site, self.orchestrator) && site.spec.tenant(self.tenant).is_some())
            }
            // If the resource's Orchestrator has joined a Site, the tenant may have moved to another cell.
            None if self.tenant == self.namespace => resolve(&reference)
                .map(|name| name == self.orchestrator || self.own_sites().any(|site| has_cell(site, &name))),
            Some(_) | None => Some(false),
        };
        match is_bound {
            Some(true) => Binding::Bound,
            Some(false) => Binding::Unbound,
            None => Binding::Unknown,
        }
    }

    fn parsed_sites(&self) -> impl Iterator<Item = &Site> {
        self.sites.iter().filter_map(|site| site.0.as_ref().ok())
    }

    fn own_sites(&self) -> impl Iterator<Item = &Site> {
        self.parsed_sites().filter(|site| has_cell(site, self.orchestrator))
    }
}

fn has_cell(site: &Site, orchestrator: &str) -> bool {
    site.spec.cells.iter().any(|cell| cell.name == orchestrator)
}

#[cfg(test)]
mod tests {
    use crd::SuppressionList;
    use kube::core::DeserializeGuard;
    use serde_json::{Value, json};

    use super::{
        Binding::{Bound, Unbound, Unknown},
        *,
    };
    use crate::{controllers::suppressions::reference, testing::site::with_tenant_red};

    /// Returns a scope beside the Site `shared/main`, which has the cells `a` and `b` and the tenant `red`.
    fn scope(tenant: &'static str, orchestrator: &'static str) -> Scope<'static> {
        let mut site = with_tenant_red();
        site.spec.cells.push(serde_json::from_value(json!({ "name": "b" })).unwrap());
        Scope { tenant, namespace: "shared", orchestrator, sites: vec![Arc::new(Watched(Ok(site)))] }
    }

    fn list(spec: Value, deleted_at: Option<&str>) -> Watched<SuppressionList> {
        let metadata = json!({ "name": "x", "deletionTimestamp": deleted_at });
        let object = json!({ "metadata": metadata, "spec": spec });
        Watched(serde_json::from_value::<DeserializeGuard<SuppressionList>>(object).unwrap().0)
    }

    #[test]
    fn site_resource_applies_to_the_cells_while_its_tenant_is_listed() {
        let list = list(json!({ "entries": [], "siteRef": { "namespace": "shared", "name": "main" } }), None);
        for (case, scope, expected) in [
            ("cell", scope("red", "b"), (Bound, false)),
            ("former tenant", scope("blue", "a"), (Unbound, true)),
            ("not a cell", scope("red", "copy"), (Unbound, false)),
            ("deleted Site", Scope { sites: Vec::new(), ..scope("red", "a") }, (Unknown, false)),
            ("another namespace", Scope { namespace: "other", ..scope("red", "a") }, (Unbound, false)),
        ] {
            assert_eq!((scope.binding(&list, reference, |_| None), scope.has_left_site()), expected, "{case}");
        }
    }

    #[test]
    fn orchestrator_resource_does_not_apply_to_copies() {
        let list = list(json!({ "entries": [] }), None);
        for (case, scope, resolved, expected) in [
            ("own", scope("shared", "solo"), Some("solo"), Bound),
            ("restored copy", scope("shared", "copy"), Some("solo"), Unbound),
            ("copy in another namespace", scope("red", "solo"), Some("solo"), Unbound),
            ("moved tenant", scope("shared", "b"), Some("a"), Bound),
            ("unresolved", scope("shared", "copy"), None, Unknown),
        ] {
            assert_eq!(scope.binding(&list, reference, |_| resolved.map(str::to_owned)), expected, "{case}");
            assert!(!scope.has_left_site(), "{case}");
        }
    }

    #[test]
    fn unparsable_resource_counts_until_it_is_deleted() {
        let lists = [None, Some("2027-01-01T00:00:00Z")].map(|at| list(json!({ "entries": 7 }), at));
        assert_eq!(lists.map(|list| scope("red", "a").binding(&list, reference, |_| None)), [Unknown, Unbound]);
    }
}
