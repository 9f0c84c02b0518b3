//! Adds the user's labels and annotations to the objects that the operator creates.
//!
//! ```text
//! operator's defaults ──inherit──► spec.commonMetadata ──inherit──► spec.pods ──► pod templates
//!                                          └──► Additions ──► all other objects
//! ```
//!
//! Server-side apply removes a key that is no longer wanted, but PVCs, Jobs and Secrets are not applied again. Each
//! object therefore has a record: an annotation that lists the added keys, from which `Additions::patch` computes an
//! update. An object without additions has no record.

pub(crate) mod claims;
mod inherit;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt::Debug, sync::Arc};

use crd::CommonMetadata;
use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Resource, ResourceExt as _,
    api::{ObjectMeta, Patch, PatchParams},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};
use tracing::warn;

use super::{Context, Error, pods::digest_of};

pub use inherit::{Inherit, Owner};

/// Annotation that holds the [`Record`]. On an object that several resources share, each adds its own suffix.
const RECORD: &str = "dragnet.dev/common-metadata";

type Entries = BTreeMap<String, String>;

/// The keys that one resource has added to an object.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    labels: Vec<String>,
    annotations: Vec<String>,
    /// Digest of the keys and values.
    digest: String,
    /// UID of the resource, if the record is valid only while the object has an owner reference to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
}

/// The labels and annotations that one resource, or the operator itself, adds to an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Additions {
    labels: Entries,
    /// Includes the record, unless there is nothing to add.
    annotations: Entries,
    record_key: String,
}

impl Additions {
    /// Returns the additions to an object that belongs to one resource.
    pub(crate) fn new(metadata: &CommonMetadata) -> Self {
        Self::with_record(metadata, RECORD.to_owned(), None)
    }

    /// Returns `owner`'s additions to an object that several resources share. If `is_owned`, other resources remove the
    /// additions once the object has no owner reference to `owner`.
    pub(crate) fn shared<K: Owner>(owner: &K, is_owned: bool) -> Self {
        let name = format!("{} {} {}", K::kind(&()), owner.namespace().unwrap_or_default(), owner.name_any());
        let uid = if is_owned { owner.uid() } else { None };
        Self::with_record(owner.common_metadata(), format!("{RECORD}-{}", digest_of(&name)), uid)
    }

    fn with_record(metadata: &CommonMetadata, record_key: String, owner: Option<String>) -> Self {
        let CommonMetadata { labels, mut annotations } = metadata.clone();
        if !metadata.is_empty() {
            let record = Record {
                labels: labels.keys().cloned().collect(),
                annotations: annotations.keys().cloned().collect(),
                digest: digest_of(&json!([labels, annotations]).to_string()),
                owner,
            };
            annotations.insert(record_key.clone(), json!(record).to_string());
        }
        Self { labels, annotations, record_key }
    }

    /// Returns the metadata of a new object with the additions. The keys that `meta` already has take precedence.
    pub(crate) fn add_to(&self, mut meta: ObjectMeta) -> ObjectMeta {
        for (all, added) in [(&mut meta.labels, &self.labels), (&mut meta.annotations, &self.annotations)] {
            if !added.is_empty() {
                add_missing(all.get_or_insert_default(), added);
            }
        }
        meta
    }

    /// Returns whether `existing` was last written with these additions.
    fn is_recorded_in(&self, existing: &ObjectMeta) -> bool {
        let recorded = existing.annotations.as_ref().and_then(|all| all.get(&self.record_key));
        recorded == self.annotations.get(&self.record_key)
    }

    /// Returns a merge patch that brings `existing` up to date, or `None` if it is. The patch fails with a conflict if
    /// the object has changed since it was read.
    ///
    /// A key that another resource has added too is not removed. Its value is replaced only when these additions
    /// change, so that two resources never keep overwriting each other.
    pub(crate) fn patch(&self, existing: &ObjectMeta) -> Option<Value> {
        let (replaced, others) = self.records(existing);
        let is_changed = !self.is_recorded_in(existing);
        let labels = Update {
            wanted: &self.labels,
            replaced: replaced.labels,
            shared: others.labels,
            overwrites_shared: is_changed,
        };
        let annotations = Update {
            wanted: &self.annotations,
            replaced: replaced.annotations,
            shared: others.annotations,
            overwrites_shared: is_changed,
        };
        let labels = labels.changes(existing.labels.as_ref());
        let annotations = annotations.changes(existing.annotations.as_ref());
        if labels.is_empty() && annotations.is_empty() {
            return None;
        }
        let version = &existing.resource_version;
        Some(json!({ "metadata": { "resourceVersion": version, "labels": labels, "annotations": annotations } }))
    }

    /// Returns the keys that these additions replace, and the keys that other resources have added. The first include
    /// the keys and records of deleted resources.
    fn records(&self, existing: &ObjectMeta) -> (Record, Record) {
        let is_owner = |uid: &String| existing.owner_references.iter().flatten().any(|owner| owner.uid == *uid);
        let (mut replaced, mut others) = (Record::default(), Record::default());
        for (key, text) in existing.annotations.iter().flatten().filter(|(key, _)| key.starts_with(RECORD)) {
            // A damaged record lists no keys.
            let record: Record = serde_json::from_str(text).unwrap_or_default();
            let is_replaced = *key == self.record_key || record.owner.as_ref().is_some_and(|uid| !is_owner(uid));
            let all = if is_replaced { &mut replaced } else { &mut others };
            all.labels.extend(record.labels.into_iter().filter(|key| !CommonMetadata::is_reserved(key)));
            all.annotations.extend(record.annotations.into_iter().filter(|key| !CommonMetadata::is_reserved(key)));
            all.annotations.push(key.clone());
        }
        (replaced, others)
    }

    /// Updates objects of `owner` from a watch cache. A rejection is only reported in an Event, because one old PVC or
    /// Job must not stop rollouts.
    pub(crate) async fn update_cached<K>(
        &self,
        ctx: &Context,
        owner: &impl Owner,
        objects: &[Arc<K>],
    ) -> Result<(), Error>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
    {
        for object in objects {
            let Some(patch) = self.patch(object.meta()) else { continue };
            let api: Api<K> = Api::namespaced(ctx.client.clone(), &object.namespace().unwrap_or_default());
            ctx.metrics.request("patch");
            match send(&api, &object.name_any(), &patch).await {
                Err(error) if error.rejection().is_some() => {
                    ctx.warning(owner, crd::reason::API_REFUSED, error.message()).await;
                }
                // The change that caused a conflict triggers another reconcile.
                Err(error) if !error.is_conflict() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Updates an object whose purpose must not depend on its labels. A failure is only logged.
    pub(crate) async fn update_or_warn<K>(&self, api: &Api<K>, object: &K)
    where
        K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
    {
        if let Some(patch) = self.patch(object.meta())
            && let Err(error) = send(api, &object.name_any(), &patch).await
            && !error.is_conflict()
        {
            warn!(error = error.message(), "failed to update labels and annotations");
        }
    }
}

/// An update of an object's labels, or of its annotations.
struct Update<'a> {
    wanted: &'a Entries,
    /// Keys that were added before.
    replaced: Vec<String>,
    /// Keys that other resources have added.
    shared: Vec<String>,
    overwrites_shared: bool,
}

impl Update<'_> {
    /// Returns the entries of a merge patch, in which null removes a key.
    fn changes(&self, existing: Option<&Entries>) -> Map<String, Value> {
        let current = |key: &String| existing.and_then(|all| all.get(key));
        let mut changes = Map::new();
        for key in &self.replaced {
            if current(key).is_some() && !self.wanted.contains_key(key) && !self.shared.contains(key) {
                changes.insert(key.clone(), Value::Null);
            }
        }
        for (key, value) in self.wanted {
            let keeps_value = self.shared.contains(key) && !self.overwrites_shared;
            if current(key).is_none_or(|current| current != value && !keeps_value) {
                changes.insert(key.clone(), json!(value));
            }
        }
        changes
    }
}

/// Sends a patch from [`Additions::patch`]. Returns the updated object, or `None` if it is gone.
pub(crate) async fn send<K>(api: &Api<K>, name: &str, patch: &Value) -> Result<Option<K>, Error>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    match api.patch(name, &PatchParams::default(), &Patch::Merge(patch)).await {
        Ok(updated) => Ok(Some(updated)),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        Err(error) => Err(Error::api(format!("add spec.commonMetadata to {} {name}", K::kind(&())))(error)),
    }
}

/// Adds annotations to an object, keeping the user's annotations that have other keys.
pub(crate) fn annotate(meta: &mut ObjectMeta, annotations: Entries) {
    if !annotations.is_empty() {
        meta.annotations.get_or_insert_default().extend(annotations);
    }
}

fn add_missing(all: &mut Entries, added: &Entries) {
    for (key, value) in added {
        all.entry(key.clone()).or_insert_with(|| value.clone());
    }
}
