//! Adds labels and annotations to the PVCs of StatefulSets.
//!
//! A new StatefulSet has them in its claim template, so that an admission policy accepts its PVCs. The template is
//! immutable, so later changes are made to each PVC instead. The StatefulSet is recreated only if it cannot create a
//! PVC from an outdated template.

use crd::CommonMetadata;
use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::PersistentVolumeClaim};
use kube::ResourceExt as _;

use super::{Additions, Owner};
use crate::runtime::{
    Context, Error,
    labels::{self, Component},
    volumes,
};

/// Returns `metadata` without the annotations that keep GitOps tools from pruning PVCs and orphaned pods. The operator
/// sets those itself.
pub(super) fn without_protection(metadata: &CommonMetadata) -> CommonMetadata {
    let protection = volumes::protection();
    let mut metadata = metadata.clone();
    metadata.annotations.retain(|key, _| !protection.contains_key(key));
    metadata
}

fn additions<K: Owner>(owner: &K) -> Additions {
    Additions::new(&without_protection(owner.common_metadata()))
}

/// Returns a claim template with the labels and annotations of `owner`.
pub(crate) fn template<K: Owner>(owner: &K, mut claim: PersistentVolumeClaim) -> PersistentVolumeClaim {
    claim.metadata = additions(owner).add_to(claim.metadata);
    claim
}

/// Updates the labels and annotations of the component's PVCs, including retained ones.
pub(crate) async fn update<K: Owner>(ctx: &Context, owner: &K, component: Component) -> Result<(), Error> {
    let selector = labels::selector(component, &owner.name_any());
    let claims = ctx.children.claims.with_labels(&owner.namespace().unwrap_or_default(), &selector);
    additions(owner).update_cached(ctx, owner, &claims).await
}

/// Recreates the StatefulSet `name` if its claim template may be the reason why a PVC is missing. Pods keep running.
pub(crate) async fn unblock<K: Owner>(ctx: &Context, owner: &K, name: &str) -> Result<(), Error> {
    let namespace = owner.namespace().unwrap_or_default();
    let Some(set) = ctx.children.stateful_sets.get(&namespace, name) else { return Ok(()) };
    let is_blocked = is_blocked(&set, &additions(owner), |claim| ctx.children.claims.get(&namespace, claim).is_some());
    if is_blocked { volumes::recreate(ctx, owner, &set).await } else { Ok(()) }
}

/// Returns whether Kubernetes has left a PVC of `set` uncreated, and the claim template lacks the `wanted` additions.
pub(super) fn is_blocked(set: &StatefulSet, wanted: &Additions, claim_exists: impl Fn(&str) -> bool) -> bool {
    let Some(template) = volumes::template(set) else { return false };
    let observed = set.status.as_ref().and_then(|status| status.observed_generation);
    let was_attempted = observed >= set.metadata.generation && set.metadata.deletion_timestamp.is_none();
    let replicas = set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(0);
    let is_missing = |ordinal: i32| !claim_exists(&format!("{}-{}-{ordinal}", template.name_any(), set.name_any()));
    was_attempted && !wanted.is_recorded_in(&template.metadata) && (0..replicas).any(is_missing)
}
