//! Server-side apply of owned objects, skipping the request when nothing changed.

use std::{collections::BTreeMap, fmt::Debug, sync::Mutex};

use k8s_openapi::{
    NamespaceResourceScope, api::core::v1::ObjectReference, apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use kube::{
    Api, Resource, ResourceExt as _,
    api::{DeleteParams, ObjectMeta, Patch, PatchParams, Preconditions, PropagationPolicy},
};
use serde::{Serialize, de::DeserializeOwned};
use sha2::{Digest as _, Sha256};
use types::Lock as _;

use super::{
    Context, Error, labels,
    metadata::{Additions, Owner},
};

/// Field manager of everything that the operator applies.
pub const FIELD_MANAGER: &str = "dragnet-operator";

/// Remembers what was last applied to each Kubernetes object. Entries are keyed by kind, namespace and name.
///
/// An apply is skipped if the object's digest is unchanged and no watch event has reported a modification. The cache is
/// empty after a restart, so every object is then applied once.
#[derive(Debug, Default)]
pub struct ApplyCache {
    entries: Mutex<BTreeMap<Key, Entry>>,
}

type Key = (String, String, String);

#[derive(Debug)]
struct Entry {
    digest: [u8; 32],
    /// A value that changes when the object is modified. It is based on `metadata.generation`, so that status updates
    /// are ignored. Kinds without a generation use the resource version instead.
    token: String,
}

impl ApplyCache {
    /// Invalidates an object's cache entry if a watch event shows that the object was modified or deleted.
    pub fn observe<K: Resource<DynamicType = ()>>(&self, meta: &ObjectMeta, deleted: bool) {
        let key = key_of::<K>(meta);
        let mut entries = self.entries.locked();
        if entries.get(&key).is_some_and(|entry| deleted || entry.token != token(meta)) {
            entries.remove(&key);
        }
    }

    /// Invalidates the cache entries of all objects of kind `K`. This is needed after a watch relists, because a relist
    /// does not report deletions.
    pub fn invalidate_kind<K: Resource<DynamicType = ()>>(&self) {
        let mut entries = self.entries.locked();
        entries.retain(|(kind, ..), _| *kind != K::kind(&()));
    }

    fn is_current(&self, key: &Key, digest: &[u8; 32]) -> bool {
        let entries = self.entries.locked();
        entries.get(key).is_some_and(|entry| entry.digest == *digest)
    }

    fn record(&self, key: Key, digest: [u8; 32], meta: &ObjectMeta) {
        let mut entries = self.entries.locked();
        entries.insert(key, Entry { digest, token: token(meta) });
    }
}

/// Applies the object, taking ownership of the fields it sets and leaving other fields alone. Returns whether a request
/// was sent.
///
/// An existing object with another controller is not modified. An object with Dragnet's labels and no controller is
/// adopted, because restoring a backup or `kubectl delete --cascade=orphan` removes owner references.
///
/// Fails if the API request fails or the name is taken.
pub async fn apply<K>(ctx: &Context, object: &K) -> Result<bool, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned,
{
    let meta = object.meta();
    let operation = format!("apply {} {}", K::kind(&()), object.name_any());
    let mut value =
        serde_json::to_value(object).map_err(|error| Error::Other(format!("failed to {operation}: {error}")))?;
    value["apiVersion"] = K::api_version(&()).into();
    value["kind"] = K::kind(&()).into();
    let digest: [u8; 32] = Sha256::digest(value.to_string().as_bytes()).into();
    let key = key_of::<K>(meta);
    if ctx.applied.is_current(&key, &digest) {
        return Ok(false);
    }
    let api: Api<K> = Api::namespaced(ctx.client.clone(), &key.1);
    ctx.metrics.request("get");
    let existing = api.get_opt(&key.2).await.map_err(Error::api(operation.clone()))?;
    let owned_by = existing.map_or(Ownership::Ours, |existing| ownership(existing.meta(), meta));
    if let Ownership::Foreign(by) = owned_by {
        return Err(Error::NameTaken { kind: K::kind(&()).into_owned(), name: key.2, by });
    }
    ctx.metrics.request("apply");
    let params = PatchParams::apply(FIELD_MANAGER).force();
    let updated = api.patch(&key.2, &params, &Patch::Apply(&value)).await.map_err(Error::api(operation))?;
    if owned_by == Ownership::Orphaned
        && let Some(owner) = controller(meta)
    {
        let message = format!("{} {} had no owner and was adopted", K::kind(&()), key.2);
        ctx.event_for(&reference(owner, &key.1), "Adopted", message).await;
    }
    ctx.applied.record(key, digest, updated.meta());
    Ok(true)
}

/// Deletes the object if its UID still matches. Succeeds if it is already gone. If `orphan` is set, the object's
/// dependents are kept.
pub async fn delete<K>(ctx: &Context, object: &K, orphan: bool) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let propagation_policy = orphan.then_some(PropagationPolicy::Orphan);
    let preconditions = Some(Preconditions { uid: object.uid(), resource_version: None });
    // A missing object or a different UID means that the object is already gone.
    delete_if(ctx, object, DeleteParams { preconditions, propagation_policy, ..DeleteParams::default() })
        .await
        .map(drop)
}

/// Deletes the object that `meta` identifies. Like [`apply`], leaves the object alone if it belongs to another owner.
pub async fn delete_owned<K>(ctx: &Context, meta: &ObjectMeta) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let (kind, namespace, name) = key_of::<K>(meta);
    ctx.metrics.request("get");
    let existing = Api::<K>::namespaced(ctx.client.clone(), &namespace).get_opt(&name).await;
    let existing = existing.map_err(Error::api(format!("read {kind} {name}")))?;
    ctx.applied.observe::<K>(meta, true);
    match existing.filter(|existing| !matches!(ownership(existing.meta(), meta), Ownership::Foreign(_))) {
        Some(existing) => delete(ctx, &existing, false).await,
        None => Ok(()),
    }
}

/// Deletes the object if it is unchanged since it was read. Returns whether it was deleted.
pub async fn delete_unchanged<K>(ctx: &Context, object: &K) -> Result<bool, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let preconditions = Some(Preconditions { uid: object.uid(), resource_version: object.resource_version() });
    delete_if(ctx, object, DeleteParams { preconditions, ..DeleteParams::default() }).await
}

/// Deletes the object if it exists and meets the preconditions in `params`. Returns whether it was deleted.
pub(crate) async fn delete_if<K>(ctx: &Context, object: &K, params: DeleteParams) -> Result<bool, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
    let api: Api<K> = Api::namespaced(ctx.client.clone(), &namespace);
    ctx.metrics.request("delete");
    match api.delete(&name, &params).await {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(false),
        Err(error) => Err(Error::api(format!("delete {} {name}", K::kind(&())))(error)),
    }
}

/// Returns the metadata for an object that `owner` controls, including its `spec.commonMetadata`.
///
/// Use `metadata::annotate` to add annotations, because assigning them would drop the user's.
pub fn meta<K: Owner>(owner: &K, name: String, labels: BTreeMap<String, String>) -> ObjectMeta {
    Additions::new(owner.common_metadata()).add_to(ObjectMeta {
        name: Some(name),
        namespace: owner.namespace(),
        labels: Some(labels),
        owner_references: owner.controller_owner_ref(&()).map(|reference| vec![reference]),
        ..ObjectMeta::default()
    })
}

/// Ownership of an existing object.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Ownership {
    Ours,
    /// The operator created the object, but the owner reference is missing.
    Orphaned,
    /// The object belongs to another resource or to a user. Holds a description of that owner.
    Foreign(String),
}

fn ownership(existing: &ObjectMeta, ours: &ObjectMeta) -> Ownership {
    let Some(owner) = controller(ours) else { return Ownership::Ours };
    let label = |meta: &ObjectMeta, key: &str| meta.labels.as_ref().and_then(|labels| labels.get(key).cloned());
    let is_labelled = || {
        let all = [labels::MANAGED_BY, labels::NAME, labels::COMPONENT, labels::INSTANCE];
        all.iter().all(|key| label(existing, key).is_some_and(|value| Some(value) == label(ours, key)))
    };
    match controller(existing) {
        Some(theirs) if theirs.uid == owner.uid => Ownership::Ours,
        Some(theirs) => Ownership::Foreign(format!("{} {}", theirs.kind, theirs.name)),
        None if is_labelled() => Ownership::Orphaned,
        None => Ownership::Foreign("a user who created it manually".to_owned()),
    }
}

fn controller(meta: &ObjectMeta) -> Option<&OwnerReference> {
    meta.owner_references.iter().flatten().find(|owner| owner.controller == Some(true))
}

fn reference(owner: &OwnerReference, namespace: &str) -> ObjectReference {
    ObjectReference {
        api_version: Some(owner.api_version.clone()),
        kind: Some(owner.kind.clone()),
        name: Some(owner.name.clone()),
        namespace: Some(namespace.to_owned()),
        uid: Some(owner.uid.clone()),
        ..ObjectReference::default()
    }
}

fn key_of<K: Resource<DynamicType = ()>>(meta: &ObjectMeta) -> Key {
    (K::kind(&()).into_owned(), meta.namespace.clone().unwrap_or_default(), meta.name.clone().unwrap_or_default())
}

fn token(meta: &ObjectMeta) -> String {
    match meta.generation {
        Some(generation) => {
            // Include the owners, because changing them does not increase the generation.
            let owners: Vec<&str> = meta.owner_references.iter().flatten().map(|owner| owner.uid.as_str()).collect();
            format!("{}/{generation}/{}", meta.uid.as_deref().unwrap_or_default(), owners.join(","))
        }
        None => meta.resource_version.clone().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::{
        apps::v1::StatefulSet,
        core::v1::{ConfigMap, Service},
    };

    use super::*;

    fn object(version: &str) -> ObjectMeta {
        ObjectMeta {
            name: Some("a".to_owned()),
            namespace: Some("n".to_owned()),
            resource_version: Some(version.to_owned()),
            ..ObjectMeta::default()
        }
    }

    #[test]
    fn unchanged_object_is_not_applied_again() {
        let (applied, digest) = (ApplyCache::default(), [7; 32]);
        let key = key_of::<Service>(&object("1"));
        assert!(!applied.is_current(&key, &digest));
        applied.record(key.clone(), digest, &object("1"));
        applied.observe::<Service>(&object("1"), false);
        assert!(applied.is_current(&key, &digest));
        assert!(!applied.is_current(&key, &[8; 32]));
    }

    #[test]
    fn modified_or_deleted_object_is_applied_again() {
        let (applied, digest) = (ApplyCache::default(), [7; 32]);
        let key = key_of::<Service>(&object("1"));
        applied.record(key.clone(), digest, &object("1"));
        applied.observe::<Service>(&object("2"), false);
        assert!(!applied.is_current(&key, &digest));
        applied.record(key.clone(), digest, &object("2"));
        applied.observe::<Service>(&object("2"), true);
        assert!(!applied.is_current(&key, &digest));
        applied.record(key.clone(), digest, &object("3"));
        applied.invalidate_kind::<ConfigMap>();
        assert!(applied.is_current(&key, &digest));
        applied.invalidate_kind::<Service>();
        assert!(!applied.is_current(&key, &digest), "a relist does not report deletions");
    }

    fn owned(uid: &str) -> ObjectMeta {
        ObjectMeta {
            owner_references: Some(vec![OwnerReference {
                uid: uid.to_owned(),
                kind: "Orchestrator".to_owned(),
                name: uid.to_owned(),
                controller: Some(true),
                ..OwnerReference::default()
            }]),
            ..ObjectMeta::default()
        }
    }

    #[test]
    fn removing_the_owner_invalidates_the_entry() {
        let (applied, digest) = (ApplyCache::default(), [7; 32]);
        let set = |meta: ObjectMeta, version: &str| ObjectMeta {
            generation: Some(1),
            owner_references: meta.owner_references,
            ..object(version)
        };
        let key = key_of::<StatefulSet>(&object("1"));
        applied.record(key.clone(), digest, &set(owned("x"), "1"));
        applied.observe::<StatefulSet>(&set(owned("x"), "2"), false);
        assert!(applied.is_current(&key, &digest), "status changes are ignored");
        applied.observe::<StatefulSet>(&set(ObjectMeta::default(), "3"), false);
        assert!(!applied.is_current(&key, &digest));
    }

    #[test]
    fn ownership_follows_the_controller_reference() {
        assert_eq!(ownership(&owned("x"), &owned("x")), Ownership::Ours);
        assert_eq!(ownership(&owned("y"), &owned("x")), Ownership::Foreign("Orchestrator y".to_owned()));
        assert!(matches!(ownership(&object("1"), &owned("x")), Ownership::Foreign(by) if by.contains("manually")));

        let labelled = |instance: &str, meta: ObjectMeta| ObjectMeta {
            labels: Some(labels::labels(labels::Component::Orchestrator, instance)),
            ..meta
        };
        assert_eq!(ownership(&labelled("x", object("1")), &labelled("x", owned("x"))), Ownership::Orphaned);
        assert!(matches!(ownership(&labelled("y", object("1")), &labelled("x", owned("x"))), Ownership::Foreign(_)));
        assert!(matches!(ownership(&labelled("x", owned("y")), &labelled("x", owned("x"))), Ownership::Foreign(_)));
    }
}
