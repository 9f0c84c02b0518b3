//! Corrects the storage class of a StatefulSet's claim template, and of the PVCs that were never bound.
//!
//! Both are immutable, so they are recreated. Bound PVCs keep their class.

use std::{collections::BTreeMap, sync::Arc};

use crd::Volume;
use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::PersistentVolumeClaim};
use kube::{Resource, ResourceExt as _};

use super::{
    Context, Error,
    labels::{self, Component},
    volumes,
};

/// Annotation of a PVC with the class that its template asked for, which is empty for the default class.
///
/// The PVC's own class does not show that, because admission fills in the default and may replace any other.
const REQUESTED_CLASS: &str = "dragnet.dev/storage-class";

#[derive(Debug, PartialEq)]
enum Correction<'a> {
    /// Recreate the StatefulSet. This comes first, because it would recreate the PVCs with its old class.
    Template,
    /// Recreate these PVCs, if any.
    Claims(Vec<&'a PersistentVolumeClaim>),
}

/// Returns the annotations of a claim template.
pub(crate) fn template_annotations(volume: &Volume) -> BTreeMap<String, String> {
    let mut annotations = volumes::protection();
    annotations.insert(REQUESTED_CLASS.to_owned(), volume.storage_class_name.clone().unwrap_or_default());
    annotations
}

/// Returns the class of the bound PVCs of `owner`. If they differ, the first PVC by name decides.
pub(crate) fn in_use<K: Resource>(ctx: &Context, owner: &K, component: Component) -> Option<String> {
    let claims = claims_of(ctx, owner, component);
    let first = claims.iter().filter(|claim| volumes::is_bound(claim)).min_by_key(|claim| claim.name_any())?;
    Some(class_of(first)).filter(|class| !class.is_empty()).map(str::to_owned)
}

/// Takes the next step in applying the class of `volume`. Returns whether it deleted the StatefulSet.
pub(crate) async fn correct<K>(
    ctx: &Context,
    owner: &K,
    component: Component,
    volume: &Volume,
    set: &StatefulSet,
) -> Result<bool, Error>
where
    K: Resource<DynamicType = ()>,
{
    let is_owned = set.owner_references().iter().any(|other| Some(&other.uid) == owner.meta().uid.as_ref());
    let Some(template) = volumes::template(set).filter(|_| is_owned) else { return Ok(false) };
    let claims = claims_of(ctx, owner, component);
    match plan(volume.storage_class_name.as_deref().unwrap_or_default(), template, &claims) {
        Correction::Template => volumes::recreate(ctx, owner, set).await.map(|()| true),
        Correction::Claims(outdated) => {
            for claim in outdated {
                volumes::recreate_claim(ctx, owner, claim).await?;
            }
            Ok(false)
        }
    }
}

/// Plans the next step. `wanted` is empty for the default class.
fn plan<'a>(
    wanted: &str,
    template: &PersistentVolumeClaim,
    claims: &'a [Arc<PersistentVolumeClaim>],
) -> Correction<'a> {
    if class_of(template) != wanted {
        return Correction::Template;
    }
    // The template of an older operator lacks the annotation, so a recreated PVC would look outdated again.
    let can_compare = template.annotations().contains_key(REQUESTED_CLASS);
    let is_outdated = |claim: &&PersistentVolumeClaim| {
        let requested = claim.annotations().get(REQUESTED_CLASS).map_or_else(|| class_of(claim), String::as_str);
        can_compare && requested != wanted && volumes::is_unbound(claim) && claim.metadata.deletion_timestamp.is_none()
    };
    Correction::Claims(claims.iter().map(Arc::as_ref).filter(is_outdated).collect())
}

fn claims_of<K: Resource>(ctx: &Context, owner: &K, component: Component) -> Vec<Arc<PersistentVolumeClaim>> {
    let selector = labels::selector(component, &owner.name_any());
    ctx.children.claims.with_labels(&owner.namespace().unwrap_or_default(), &selector)
}

fn class_of(claim: &PersistentVolumeClaim) -> &str {
    claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pending(class: &str, requested: Option<&str>) -> Value {
        let annotations = requested.map(|class| json!({ REQUESTED_CLASS: class }));
        json!({
            "metadata": { "annotations": annotations }, "spec": { "storageClassName": class },
            "status": { "phase": "Pending" },
        })
    }

    fn is_recreated(wanted: &str, template: Value, claim: Value) -> bool {
        let claims = [Arc::new(serde_json::from_value(claim).unwrap())];
        plan(wanted, &serde_json::from_value(template).unwrap(), &claims) == Correction::Claims(vec![&*claims[0]])
    }

    #[test]
    fn template_is_corrected_first() {
        for (wanted, existing) in [("fast", "fsat"), ("", "fsat"), ("fast", "")] {
            assert_eq!(
                plan(wanted, &serde_json::from_value(pending(existing, None)).unwrap(), &[]),
                Correction::Template
            );
        }
    }

    #[test]
    fn claim_is_recreated_only_if_it_came_from_another_class() {
        for (wanted, class, requested, expected) in [
            ("fast", "fsat", Some("fsat"), true),
            ("fast", "fsat", None, true),
            ("fast", "standard", Some(""), true),
            ("", "fsat", Some("fsat"), true),
            ("", "fsat", None, true),
            ("", "standard", Some(""), false),
            ("fast", "fast", None, false),
            ("fast", "set-by-a-policy", Some("fast"), false),
        ] {
            let recreated = is_recreated(wanted, pending(wanted, Some(wanted)), pending(class, requested));
            assert_eq!(recreated, expected, "{wanted:?} {class:?} {requested:?}");
        }
        assert!(!is_recreated("", pending("", None), pending("standard", None)), "an older operator created both");
    }

    #[test]
    fn claim_that_may_have_data_is_kept() {
        let snapshot = json!({ "kind": "VolumeSnapshot", "name": "backup" });
        for (part, field, value) in [
            ("status", "phase", json!("Bound")),
            ("status", "phase", json!("Lost")),
            ("spec", "volumeName", json!("being-bound")),
            ("spec", "dataSource", snapshot.clone()),
            ("spec", "dataSourceRef", snapshot),
            ("spec", "selector", json!({})),
            ("metadata", "annotations", json!({ "pv.kubernetes.io/bind-completed": "yes" })),
        ] {
            let mut claim = pending("slow", Some("slow"));
            claim[part][field] = value;
            assert!(!is_recreated("fast", pending("fast", Some("fast")), claim), "{field}");
        }
    }
}
