//! Finds a tenant's undeclared corpora, rulesets, feeds, destinations and overrides, and removes the overrides that no
//! rules use.

use std::{collections::BTreeSet, time::Duration};

use crd::{AlertDestination, Corpus, UndeclaredKind as Kind, YaraRuleset};
use jiff::Timestamp;
use kube::{Resource, ResourceExt as _};
use tokio::time::Instant;
use tracing::info;

use super::{
    history::TenantHistory,
    scope::Binding,
    visit::{Failure, Visit},
};
use crate::{
    runtime::Watched,
    tenant_watch::{self, Inventory, Reference},
};

/// Shortest time between two checks of a tenant. A list of YaraRulesets can be large.
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(10);

type Objects = BTreeSet<(Kind, String)>;

impl Visit<'_> {
    /// Updates the undeclared objects in `history`, and removes the overdue overrides.
    pub(super) async fn collect_objects(&self, tenant: &str, history: &mut TenantHistory) -> Result<(), Failure> {
        if history.objects_checked_at.is_some_and(|time| time.elapsed() < MIN_CHECK_INTERVAL) {
            return Ok(());
        }
        let mut inventory = Inventory::default();
        if self.scope(tenant).can_be_declared() {
            inventory = Box::pin(self.undeclared(tenant)).await?;
        }
        let now = Timestamp::now();
        for ruleset in unused_overrides(&inventory, history, now) {
            Box::pin(self.remove_overrides(tenant, &ruleset)).await.map_err(|error| {
                Failure::Cleanup(format!("failed to remove the overrides of ruleset {tenant}/{ruleset}: {error}"))
            })?;
            info!(tenant, ruleset, "undeclared overrides removed");
            inventory.objects.remove(&(Kind::Overrides, ruleset));
        }
        history.set_objects(inventory.objects, now);
        history.objects_checked_at = Some(Instant::now());
        Ok(())
    }

    /// Returns the part of the tenant's inventory that no resource declares.
    async fn undeclared(&self, tenant: &str) -> Result<Inventory, Failure> {
        let created = self.client.inventory(tenant).await.map_err(Failure::Read)?.objects;
        let undeclared = &created - &Box::pin(self.declared(tenant, &created)).await?;
        if undeclared.is_empty() {
            return Ok(Inventory::default());
        }
        // A finalizer may have removed an object, and then its resource, between the two reads.
        let mut inventory = self.client.inventory(tenant).await.map_err(Failure::Read)?;
        inventory.objects.retain(|object| undeclared.contains(object));
        Ok(inventory)
    }

    /// Returns the objects that the tenant's resources declare. Lists only the kinds that `created` needs.
    async fn declared(&self, tenant: &str, created: &Objects) -> Result<Objects, Failure> {
        let has_any = |kinds: &[Kind]| created.iter().any(|(kind, _)| kinds.contains(kind));
        let mut declared = Objects::new();
        if has_any(&[Kind::Corpus]) {
            let corpora = self.responsible(tenant, self.list::<Corpus>(tenant).await?, corpus_reference);
            declared.extend(corpora.iter().map(|corpus| (Kind::Corpus, corpus.name_any())));
        }
        if has_any(&[Kind::Destination]) {
            let listed = self.list::<AlertDestination>(tenant).await?;
            let destinations = self.responsible(tenant, listed, destination_reference);
            declared.extend(destinations.iter().map(|destination| (Kind::Destination, destination.name_any())));
        }
        if has_any(&[Kind::Ruleset, Kind::Feed, Kind::Overrides]) {
            let rulesets = self.responsible(tenant, self.list::<YaraRuleset>(tenant).await?, ruleset_reference);
            declared.extend(rulesets.iter().flat_map(declared_by));
        }
        Ok(declared)
    }

    /// Returns the resources whose controllers look after their objects in this Orchestrator. A resource that is being
    /// deleted still does, through its finalizer.
    fn responsible<K: Resource>(
        &self,
        tenant: &str,
        mut resources: Vec<Watched<K>>,
        reference: for<'r> fn(&'r K, &'r str) -> Reference<'r>,
    ) -> Vec<Watched<K>> {
        let scope = self.scope(tenant);
        resources.retain(|resource| {
            resource.meta().deletion_timestamp.is_some()
                || self.binding(&scope, resource, reference) != Binding::Unbound
        });
        resources
    }

    /// Clears a ruleset's managed overrides and default severity, as the finalizer of its YaraRuleset would have.
    async fn remove_overrides(&self, tenant: &str, ruleset: &str) -> Result<(), tenant_watch::Error> {
        let client = Box::pin(tenant_watch::unwatched_client(self.ctx, self.orchestrator, None)).await;
        let client = client.for_tenant(tenant);
        client.set_managed_severity(ruleset, None).await?;
        client.set_managed_overrides(ruleset, Vec::new()).await.map(drop)
    }
}

/// Returns the rulesets whose undeclared overrides can be removed. Those of a ruleset that still runs must stay, because
/// its disabled rules would alert.
fn unused_overrides(undeclared: &Inventory, history: &TenantHistory, now: Timestamp) -> Vec<String> {
    let overdue =
        undeclared.objects.iter().filter(|object| object.0 == Kind::Overrides && history.is_overdue(object, now));
    overdue.map(|(_, name)| name.clone()).filter(|name| !undeclared.live_rulesets.contains(name)).collect()
}

/// Returns the objects that a YaraRuleset accounts for. Its controller removes a feed only if it knows of one.
fn declared_by(resource: &Watched<YaraRuleset>) -> Vec<(Kind, String)> {
    let mut kinds = vec![Kind::Ruleset, Kind::Overrides];
    let has_feed = |ruleset: &YaraRuleset| {
        ruleset.spec.feed.is_some() || ruleset.status.as_ref().is_some_and(|status| status.feed.is_some())
    };
    if resource.0.as_ref().map_or(true, has_feed) {
        kinds.push(Kind::Feed);
    }
    kinds.into_iter().map(|kind| (kind, resource.name_any())).collect()
}

/// Defines a function that returns the fields that select the Orchestrator or Site of a resource.
macro_rules! reference_of {
    ($function:ident, $kind:ty) => {
        fn $function<'a>(resource: &'a $kind, namespace: &'a str) -> Reference<'a> {
            Reference {
                namespace,
                orchestrator: resource.spec.orchestrator_ref.as_ref(),
                site: resource.spec.site_ref.as_ref(),
                previous: resource.status.as_ref().and_then(|status| status.orchestrator.as_deref()),
                is_leaving_site: false,
            }
        }
    };
}
pub(super) use reference_of;

reference_of!(corpus_reference, Corpus);
reference_of!(destination_reference, AlertDestination);
reference_of!(ruleset_reference, YaraRuleset);

#[cfg(test)]
mod tests {
    use kube::core::DeserializeGuard;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn overrides_are_removed_only_when_overdue_and_without_running_rules() {
        let objects: Objects = [(Kind::Overrides, "live"), (Kind::Overrides, "retired"), (Kind::Corpus, "files")]
            .map(|(kind, name)| (kind, name.to_owned()))
            .into();
        let mut history = TenantHistory::default();
        history.set_objects(objects.clone(), Timestamp::UNIX_EPOCH);
        let undeclared = Inventory { objects, live_rulesets: ["live".to_owned()].into() };
        let at = |minute: i64| unused_overrides(&undeclared, &history, Timestamp::from_second(60 * minute).unwrap());
        assert_eq!(at(29), [""; 0]);
        assert_eq!(at(30), ["retired"]);
    }

    #[test]
    fn ruleset_declares_a_feed_only_if_it_has_one_or_is_unparsable() {
        let declares_feed = |spec: Value| {
            let object = json!({ "metadata": { "name": "web" }, "spec": spec });
            let resource = Watched(serde_json::from_value::<DeserializeGuard<YaraRuleset>>(object).unwrap().0);
            declared_by(&resource).contains(&(Kind::Feed, "web".to_owned()))
        };
        let specs =
            [json!({ "sources": [] }), json!({ "feed": { "url": "https://a.test/r" } }), json!({ "sources": 7 })];
        assert_eq!(specs.map(declares_feed), [false, true, true]);
    }
}
