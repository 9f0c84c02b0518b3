//! Wraps watched resources so that an unparsable one does not break the watch.

use std::borrow::Cow;

use crd::{Kind, revision};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{
    Resource,
    core::{DeserializeGuard, DynamicObject, error_boundary::InvalidObject},
};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error as _},
};
use serde_json::{Value, json};

use crate::crd_check;

/// A Dragnet resource `K`, or the reason why it cannot be parsed.
///
/// `managedFields`, which is about half of most objects' metadata, is dropped before caching. So is the API server's
/// default status, so that a new resource has none. Reading an object that was served under an outdated CRD stops the
/// operator; see [`revision`].
#[derive(Clone, Debug)]
pub struct Watched<K>(pub Result<K, InvalidObject>);

impl<'de, K: Resource + Deserialize<'de>> Deserialize<'de> for Watched<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut object = Value::deserialize(deserializer)?;
        if !revision::is_marked(&object) {
            crd_check::set_outdated();
        }
        if revision::has_default_status(&object) {
            object["status"] = Value::Null;
        }
        let warnings = specs::ignored::warnings(&object);
        let DeserializeGuard(read) = DeserializeGuard::<K>::deserialize(object).map_err(D::Error::custom)?;
        let mut watched = Self(read);
        watched.meta_mut().managed_fields = None;
        super::ignored::attach(watched.meta_mut(), &warnings);
        Ok(watched)
    }
}

impl<K: Resource> Resource for Watched<K> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::kind(dynamic)
    }

    fn group(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::group(dynamic)
    }

    fn version(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::version(dynamic)
    }

    fn plural(dynamic: &K::DynamicType) -> Cow<'_, str> {
        K::plural(dynamic)
    }

    fn meta(&self) -> &ObjectMeta {
        match &self.0 {
            Ok(object) => object.meta(),
            Err(invalid) => &invalid.metadata,
        }
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        match &mut self.0 {
            Ok(object) => object.meta_mut(),
            Err(invalid) => &mut invalid.metadata,
        }
    }
}

/// Builds a stub so that an unparsable object can still be cleaned up. The stub holds only the object's name and its
/// reference to an Orchestrator or Site.
///
/// Returns `None` if the object is not being deleted, or if its kind needs no cleanup.
pub(super) fn cleanup_stub<K: Resource<DynamicType = ()> + DeserializeOwned>(
    kind: Kind,
    stored: &DynamicObject,
) -> Option<K> {
    stored.metadata.deletion_timestamp.as_ref()?;
    // Placeholders for required fields, which cleanup does not read.
    let mut spec = match kind {
        Kind::Corpus => json!({ "url": "" }),
        Kind::YaraRuleset => json!({ "sources": [] }),
        Kind::AlertDestination => json!({ "format": "json" }),
        Kind::Orchestrator
        | Kind::ScanWorker
        | Kind::BatchDataset
        | Kind::Site
        | Kind::Credential
        | Kind::SuppressionList => return None,
    };
    let at = |path: &str| stored.data.pointer(path);
    if let Some(name) = at("/spec/orchestratorRef/name").and_then(Value::as_str) {
        spec["orchestratorRef"] = json!({ "name": name });
    }
    if let Some(name) = at("/spec/siteRef/name").and_then(Value::as_str) {
        spec["siteRef"] = json!({ "name": name, "namespace": at("/spec/siteRef/namespace").and_then(Value::as_str) });
    }
    let site = at("/status/site").and_then(Value::as_str);
    let orchestrator = at("/status/orchestrator").and_then(Value::as_str);
    let version = at("/status/version").and_then(Value::as_i64);
    let feed = at("/spec/feed").or(at("/status/feed")).map(|_| json!({}));
    let object = json!({
        "apiVersion": K::api_version(&()), "kind": K::kind(&()), "metadata": stored.metadata, "spec": spec,
        "status": { "orchestrator": orchestrator, "site": site, "version": version, "feed": feed },
    });
    serde_json::from_value(object).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_status_is_dropped() {
        let has_status = |status: Value| {
            let object = json!({
                "apiVersion": "dragnet.dev/v1alpha1", "kind": "Orchestrator", "metadata": { "name": "x" },
                "spec": { "storage": { "url": "s3://bucket/x" } }, "status": status,
            });
            let watched: Watched<crd::Orchestrator> = serde_json::from_value(revision::mark(object)).unwrap();
            watched.0.unwrap().status.is_some()
        };
        assert!(!has_status(json!({ "observedGeneration": -1, "conditions": [], "founded": false, "voters": 0 })));
        assert!(has_status(json!({ "observedGeneration": -1, "founded": true })));
        assert!(has_status(json!({ "observedGeneration": 1 })));
    }

    #[test]
    fn unparsable_object_keeps_its_name_and_error() {
        let object = json!({
            "apiVersion": "dragnet.dev/v1alpha1", "kind": "Orchestrator",
            "metadata": { "name": "x", "namespace": "n", "managedFields": [{ "manager": "kubectl" }] },
            "spec": { "replicas": "three" }
        });
        let watched: Watched<crd::Orchestrator> = serde_json::from_value(revision::mark(object)).unwrap();
        assert_eq!(watched.meta().name.as_deref(), Some("x"));
        assert_eq!(watched.meta().managed_fields, None);
        assert!(watched.0.unwrap_err().error.contains("three"));
    }

    #[test]
    fn unparsable_object_can_be_deleted() {
        let stored = |spec: Value, deleted: Option<&str>| -> DynamicObject {
            let metadata = json!({ "name": "x", "finalizers": ["dragnet.dev/retire"], "deletionTimestamp": deleted });
            let status = json!({ "orchestrator": "main", "version": 3, "state": "Dreaming" });
            serde_json::from_value(json!({ "metadata": metadata, "spec": spec, "status": status })).unwrap()
        };
        let at = Some("2027-01-01T00:00:00Z");
        let spec = json!({ "sources": "none", "priorityClass": "someday", "orchestratorRef": { "name": "main" } });
        let stub = cleanup_stub::<crd::YaraRuleset>(Kind::YaraRuleset, &stored(spec.clone(), at)).unwrap();
        assert_eq!(stub.metadata.finalizers, Some(vec!["dragnet.dev/retire".to_owned()]));
        assert_eq!(stub.spec.orchestrator_ref.unwrap().name, "main");
        let status = stub.status.unwrap();
        assert_eq!((status.orchestrator.as_deref(), status.version), (Some("main"), Some(3)));
        let fed = cleanup_stub::<crd::YaraRuleset>(Kind::YaraRuleset, &stored(json!({ "feed": 7 }), at)).unwrap();
        assert_eq!((status.feed, fed.status.unwrap().feed), (None, Some(crd::FeedStatus::default())));
        let unknown = stored(json!({ "format": "pigeon" }), at);
        let destination = cleanup_stub::<crd::AlertDestination>(Kind::AlertDestination, &unknown).unwrap();
        assert_eq!(destination.status.unwrap().orchestrator.as_deref(), Some("main"));
        let corpus = super::cleanup_stub::<crd::Corpus>(Kind::Corpus, &stored(json!({ "url": 7 }), at)).unwrap();
        assert_eq!(corpus.status.unwrap().orchestrator.as_deref(), Some("main"));
        assert!(
            super::cleanup_stub::<crd::YaraRuleset>(Kind::YaraRuleset, &stored(spec, None)).is_none(),
            "the object is not being deleted"
        );
    }
}
