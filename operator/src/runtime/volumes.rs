//! Expands the volumes of StatefulSets: first the claim template, then the existing PVCs.
//!
//! A claim template is immutable. To change it, the operator deletes and recreates the StatefulSet while the pods keep
//! running.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    sync::{Arc, Mutex},
    time::Duration,
};

use k8s_openapi::{
    NamespaceResourceScope,
    api::{apps::v1::StatefulSet, core::v1::PersistentVolumeClaim},
    apimachinery::pkg::api::resource::Quantity,
};
use kube::{
    Api, Resource, ResourceExt as _,
    api::{Patch, PatchParams},
    core::Status,
};
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::Instant;
use types::Lock as _;

use super::{Context, Error, apply};

/// The spec field that sets the volume size.
const FIELD: &str = "spec.volume.size";

/// Annotations that stop GitOps tools from pruning an object.
///
/// While a StatefulSet is being recreated, its objects have no owner, so Argo CD may prune those that carry its label.
/// The Flux annotation is just a precaution, because Flux prunes only what it created.
const PROTECTION: [(&str, &str); 3] = [
    ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
    ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
    ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
];

/// Returns the pruning protection annotations.
pub(crate) fn protection() -> BTreeMap<String, String> {
    PROTECTION.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

/// Returns whether an object lacks any of the annotations that prevent pruning by GitOps tools. An annotation counts as
/// present even if a user has changed its value.
fn is_unprotected<K: Resource>(object: &K) -> bool {
    PROTECTION.iter().any(|(key, _)| !object.annotations().contains_key(*key))
}

/// Adds pruning protection to all PVCs with these labels, including those that an older operator created.
pub(crate) async fn protect(ctx: &Context, namespace: &str, labels: &BTreeMap<String, String>) -> Result<(), Error> {
    protect_all(ctx, namespace, &ctx.children.claims.with_labels(namespace, labels)).await
}

async fn protect_all<K>(ctx: &Context, namespace: &str, objects: &[Arc<K>]) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let api: Api<K> = Api::namespaced(ctx.client.clone(), namespace);
    for object in objects.iter().filter(|object| is_unprotected(object.as_ref())) {
        let name = object.name_any();
        let mut annotations = protection();
        annotations.retain(|key, _| !object.annotations().contains_key(key));
        let body = json!({ "metadata": { "annotations": annotations } });
        ctx.metrics.request("patch");
        match api.patch_metadata(&name, &PatchParams::default(), &Patch::Merge(&body)).await {
            Ok(_) => {}
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            Err(error) => return Err(Error::api(format!("annotate {} {name}", K::kind(&())))(error)),
        }
    }
    Ok(())
}

/// Delay before retrying a rejected volume expansion. A retry can succeed if the storage class or quota has changed.
const REJECTION_RETRY_DELAY: Duration = Duration::from_secs(300);

/// Rejected PVC expansions, by namespace and name.
#[derive(Debug, Default)]
pub(crate) struct ResizeRejections(Mutex<BTreeMap<(String, String), Rejection>>);

#[derive(Debug)]
struct Rejection {
    at: Instant,
    size: Quantity,
    status: Box<Status>,
}

impl ResizeRejections {
    /// Returns the cached error if the API server recently refused to expand the PVC to `size`.
    fn get(&self, claim: &(String, String), size: &Quantity, now: Instant) -> Option<Box<Status>> {
        let mut rejections = self.0.locked();
        rejections.retain(|_, rejection| now.duration_since(rejection.at) < REJECTION_RETRY_DELAY);
        rejections.get(claim).filter(|rejection| rejection.size == *size).map(|rejection| rejection.status.clone())
    }

    fn record(&self, claim: (String, String), size: &Quantity, status: Box<Status>, now: Instant) {
        let rejection = Rejection { at: now, size: size.clone(), status };
        self.0.locked().insert(claim, rejection);
    }
}

/// Returns whether the error is a rejected expansion, which an immediate retry cannot fix.
pub(crate) fn is_resize_rejection(error: &Error) -> bool {
    matches!(error, Error::Api { operation, .. } if operation.contains(FIELD)) && error.rejection_message().is_some()
}

/// Returns the bytes that the PVC requests, or `u128::MAX` if it has no request.
pub(crate) fn requested(claim: &PersistentVolumeClaim) -> u128 {
    let requests = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref()?.requests.as_ref());
    requests.and_then(|requests| crd::bytes_of(requests.get("storage")?)).unwrap_or(u128::MAX)
}

/// Returns the capacity of the PVC's volume in bytes, or 0 if it is unknown.
pub(crate) fn capacity(claim: &PersistentVolumeClaim) -> u128 {
    let capacity = claim.status.as_ref().and_then(|status| status.capacity.as_ref()?.get("storage"));
    capacity.and_then(crd::bytes_of).unwrap_or(0)
}

/// Returns the largest capacity among the PVCs. Volumes cannot shrink, so this is the lowest valid `spec.volume.size`.
pub(crate) fn largest<'c>(claims: impl Iterator<Item = &'c PersistentVolumeClaim>) -> Option<Quantity> {
    let largest = claims.max_by_key(|claim| capacity(claim))?;
    largest.status.as_ref()?.capacity.as_ref()?.get("storage").cloned()
}

/// Returns whether a PVC's request should change from `requested` to `wanted` bytes.
///
/// A request is lowered only to scale back a pending expansion, and never below `capacity`, because volumes cannot
/// shrink. It is not lowered if a user set it directly, that is, if it differs from the claim template's
/// `template_size`.
pub(crate) fn needs_resize(wanted: u128, requested: u128, capacity: u128, template_size: Option<u128>) -> bool {
    requested < wanted || (requested > wanted && template_size == Some(requested) && 0 < capacity && capacity <= wanted)
}

const MIB: u128 = 1 << 20;

/// Returns the size in bytes that a PVC should request, which is normally `wanted`.
///
/// Kubernetes allows lowering a request only if it stays above the volume's `capacity`. A lowered request is therefore
/// at least the next whole MiB above `capacity`.
pub(crate) fn size_to_request(wanted: u128, requested: u128, capacity: u128) -> u128 {
    if wanted < requested { wanted.max((capacity / MIB + 1) * MIB) } else { wanted }
}

/// Returns whether the PVC has never been bound to a volume, and does not wait for existing data. Such a PVC cannot be
/// changed, but can be recreated.
pub(crate) fn is_unbound(claim: &PersistentVolumeClaim) -> bool {
    let refers_to_data = claim.spec.as_ref().is_some_and(|spec| {
        spec.volume_name.as_ref().is_some_and(|name| !name.is_empty())
            || spec.data_source.is_some()
            || spec.data_source_ref.is_some()
            || spec.selector.is_some()
    });
    let is_pending = claim.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Pending");
    is_pending && !refers_to_data && !claim.annotations().contains_key("pv.kubernetes.io/bind-completed")
}

/// Returns whether recreating an unbound PVC would correct its size. That requires the claim template's size,
/// `template_size`, to equal `wanted` already.
pub(crate) fn needs_recreation(wanted: u128, requested: u128, template_size: Option<u128>) -> bool {
    requested != wanted && template_size == Some(wanted)
}

/// Returns the resizer's reason why the volume cannot be expanded.
pub(crate) fn resize_error(claim: &PersistentVolumeClaim) -> Option<String> {
    let conditions = claim.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let mut failed = conditions.filter(|condition| {
        ["ControllerResizeError", "NodeResizeError"].contains(&condition.type_.as_str()) && condition.status == "True"
    });
    let cause = failed.next()?.message.clone().unwrap_or_default();
    let target = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")?;
    Some(format!(
        "volume {} cannot be expanded to {}: {cause}. Its size is unchanged; to cancel, lower {FIELD} to \
         status.volumeCapacity",
        claim.name_any(),
        target.0
    ))
}

/// Returns whether the PVC is bound, which expansion requires.
pub(crate) fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    claim.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Bound")
}

/// Returns the StatefulSet's claim template.
pub(crate) fn template(set: &StatefulSet) -> Option<&PersistentVolumeClaim> {
    set.spec.as_ref()?.volume_claim_templates.as_ref()?.first()
}

/// Deletes the StatefulSet and orphans its pods. The next reconcile creates a new StatefulSet, which adopts the pods.
pub(crate) async fn recreate<K>(ctx: &Context, owner: &K, set: &StatefulSet) -> Result<(), Error>
where
    K: Resource<DynamicType = ()>,
{
    let namespace = owner.namespace().unwrap_or_default();
    let selector = set.spec.as_ref().and_then(|spec| spec.selector.match_labels.clone()).unwrap_or_default();
    protect_all(ctx, &namespace, &ctx.children.pods.with_labels(&namespace, &selector)).await?;
    apply::delete(ctx, set, true).await?;
    ctx.event(owner, "Resizing", "recreating the StatefulSet to change its claim template; pods keep running").await;
    Ok(())
}

/// Sets the PVC's request to `size`, or slightly more if Kubernetes requires that.
///
/// If the API server rejects the resize, later calls return the cached error for a while. A PVC that was never bound is
/// deleted rather than resized, and the StatefulSet recreates it.
pub(crate) async fn resize<K>(ctx: &Context, owner: &K, claim: &str, size: &Quantity) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    let failed = Error::api(format!("expand volume {claim} ({FIELD})"));
    let key = (owner.namespace().unwrap_or_default(), claim.to_owned());
    let wanted = crd::bytes_of(size).unwrap_or(0);
    let existing = ctx.children.claims.get(&key.0, claim);
    if let Some(existing) = existing.as_ref().filter(|existing| is_unbound(existing)) {
        return recreate_claim(ctx, owner, existing).await;
    }
    let target = existing.map(|claim| size_to_request(wanted, requested(&claim), capacity(&claim)));
    let rounded = target.filter(|target| *target != wanted).map(|target| Quantity(format!("{}Mi", target / MIB)));
    let size = rounded.as_ref().unwrap_or(size);
    if let Some(status) = ctx.resize_rejections.get(&key, size, Instant::now()) {
        return Err(failed(kube::Error::Api(status)));
    }
    let api: Api<PersistentVolumeClaim> = Api::namespaced(ctx.client.clone(), &key.0);
    let body = json!({ "spec": { "resources": { "requests": { "storage": size } } } });
    ctx.metrics.request("patch");
    if let Err(error) = api.patch(claim, &PatchParams::default(), &Patch::Merge(&body)).await {
        let error = failed(error);
        if let Some(status) = error.rejection() {
            ctx.resize_rejections.record(key, size, Box::new(status.clone()), Instant::now());
        }
        return Err(error);
    }
    ctx.event(owner, "Resizing", format!("requested expansion of volume {claim} to {}", size.0)).await;
    Ok(())
}

/// Deletes an unbound PVC and the unscheduled pod that waits for it. The StatefulSet recreates both.
pub(super) async fn recreate_claim<K>(ctx: &Context, owner: &K, claim: &PersistentVolumeClaim) -> Result<(), Error>
where
    K: Resource<DynamicType = ()>,
{
    let name = claim.name_any();
    // Delete the PVC only if it is unchanged, in case it was bound to a volume after it was read.
    if !apply::delete_unchanged(ctx, claim).await? {
        return Ok(());
    }
    let pod = name.strip_prefix("data-").and_then(|pod| ctx.children.pods.get(&claim.namespace()?, pod));
    if let Some(pod) = pod.filter(|pod| pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_none())) {
        apply::delete(ctx, pod.as_ref(), false).await?;
    }
    ctx.event(owner, "Resizing", format!("volume {name} was never provisioned and is recreated from spec.volume"))
        .await;
    Ok(())
}

/// Copies the existing claim templates exactly, because they are immutable.
pub(crate) fn keep_template(existing: &StatefulSet, set: &mut StatefulSet) {
    let claims = existing.spec.as_ref().and_then(|spec| spec.volume_claim_templates.clone());
    if let (Some(spec), Some(mut claims)) = (set.spec.as_mut(), claims) {
        for claim in &mut claims {
            claim.status = None;
        }
        spec.volume_claim_templates = Some(claims);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_resize_is_retried_after_a_delay_or_with_another_size() {
        let (rejections, start) = (ResizeRejections::default(), Instant::now());
        let (claim, size) = (("n".to_owned(), "data-0".to_owned()), |size: &str| Quantity(size.to_owned()));
        let status = Box::new(Status::failure("this class cannot do that", "Forbidden"));
        rejections.record(claim.clone(), &size("2Gi"), status.clone(), start);
        let after = |seconds, wanted: &str| rejections.get(&claim, &size(wanted), start + Duration::from_secs(seconds));
        assert_eq!(after(299, "2Gi"), Some(status));
        assert_eq!(after(299, "3Gi"), None);
        assert_eq!(after(300, "2Gi"), None);
    }
}
