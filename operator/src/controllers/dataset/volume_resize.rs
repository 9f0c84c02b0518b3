//! Plans the next step in resizing the servers' volumes to `spec.volume.size`. Does no I/O.

use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::PersistentVolumeClaim};
use kube::ResourceExt as _;

use crate::runtime::volumes::{capacity, is_bound, is_unbound, needs_recreation, needs_resize, requested, template};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ResizeStep {
    /// Nothing to do. A missing StatefulSet will be created with the right size.
    Done,
    /// Recreate the StatefulSet, so that new servers get the new size.
    Template,
    /// Update these PVCs to request the new size.
    Claims(Vec<String>),
}

/// Returns the next step in resizing the volumes to `wanted` bytes. `claims` yields the PVCs of all the dataset's
/// servers.
pub(crate) fn plan_resize<'a>(
    wanted: u128,
    set: Option<&StatefulSet>,
    claims: impl Iterator<Item = &'a PersistentVolumeClaim>,
) -> ResizeStep {
    let template_size = set.and_then(template).map(requested);
    if template_size.is_some_and(|template_size| template_size < wanted) {
        return ResizeStep::Template;
    }
    let differs = |claim: &&PersistentVolumeClaim| {
        let differs = (is_bound(claim) && needs_resize(wanted, requested(claim), capacity(claim), template_size))
            || (is_unbound(claim) && needs_recreation(wanted, requested(claim), template_size));
        differs && claim.metadata.deletion_timestamp.is_none()
    };
    let to_resize: Vec<String> = claims.filter(differs).map(|claim| claim.name_any()).collect();
    // When an expansion is reverted, update the PVCs before the claim template. The PVCs to revert are recognized by
    // having the same size as the template.
    match to_resize.is_empty() {
        true if 0 < wanted
            && template_size.is_some_and(|template_size| wanted < template_size && template_size < u128::MAX) =>
        {
            ResizeStep::Template
        }
        true => ResizeStep::Done,
        false => ResizeStep::Claims(to_resize),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u128 = 1 << 30;

    fn claim(name: &str, size: &str) -> PersistentVolumeClaim {
        let json = serde_json::json!({
            "metadata": {"name": name}, "spec": {"resources": {"requests": {"storage": size}}},
            "status": {"phase": "Bound"},
        });
        serde_json::from_value(json).unwrap()
    }

    fn set(size: &str) -> StatefulSet {
        let json = serde_json::json!({"spec": {
            "selector": {}, "serviceName": "s", "template": {}, "volumeClaimTemplates": [claim("data", size)],
        }});
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn template_grows_before_claims_and_nothing_shrinks() {
        let (small, large) = (claim("data-0", "1Gi"), claim("data-1", "2Gi"));
        let next = |wanted, template: &str, claims: &[&PersistentVolumeClaim]| {
            plan_resize(wanted, Some(&set(template)), claims.iter().copied())
        };
        assert_eq!(next(2 * GIB, "1Gi", &[&small, &large]), ResizeStep::Template);
        assert_eq!(next(2 * GIB, "2Gi", &[&small, &large]), ResizeStep::Claims(vec!["data-0".to_owned()]));
        assert_eq!(next(2 * GIB, "2Gi", &[&large]), ResizeStep::Done);
        assert_eq!(next(GIB, "1Gi", &[&large]), ResizeStep::Done, "a user expanded the volume");
        assert_eq!(plan_resize(2 * GIB, None, [&large].into_iter()), ResizeStep::Done);
    }

    #[test]
    fn failed_expansion_is_reverted_on_claims_first() {
        let with = |requested: &str, capacity: &str| {
            let mut claim = claim("data-0", requested);
            let status = serde_json::json!({"phase": "Bound", "capacity": {"storage": capacity}});
            claim.status = serde_json::from_value(status).unwrap();
            claim
        };
        let next = |template: &str, claim: PersistentVolumeClaim| {
            plan_resize(2 * GIB, Some(&set(template)), [&claim].into_iter())
        };
        assert_eq!(next("100Ti", with("100Ti", "1Gi")), ResizeStep::Claims(vec!["data-0".to_owned()]));
        assert_eq!(next("100Ti", with("2Gi", "1Gi")), ResizeStep::Template);
        assert_eq!(next("2Gi", with("2Gi", "2Gi")), ResizeStep::Done);
    }

    #[test]
    fn unbound_claim_is_recreated_after_the_template_changes() {
        let with = |phase: &str, volume: Option<&str>| {
            let mut waiting = claim("data-0", "100Ti");
            waiting.status.as_mut().unwrap().phase = Some(phase.to_owned());
            waiting.spec.as_mut().unwrap().volume_name = volume.map(str::to_owned);
            waiting
        };
        let next = |template: &str, claim| plan_resize(2 * GIB, Some(&set(template)), [&claim].into_iter());
        assert_eq!(next("100Ti", with("Pending", None)), ResizeStep::Template);
        assert_eq!(next("2Gi", with("Pending", None)), ResizeStep::Claims(vec!["data-0".to_owned()]));
        assert_eq!(next("2Gi", with("Pending", Some("chosen-by-hand"))), ResizeStep::Done);
        assert_eq!(next("2Gi", with("Lost", None)), ResizeStep::Done, "a lost volume may hold data");
    }

    #[test]
    fn terminating_claim_is_ignored() {
        let mut terminating = claim("data-0", "1Gi");
        let when = serde_json::from_value(serde_json::json!("2026-01-01T00:00:00Z")).unwrap();
        terminating.metadata.deletion_timestamp = Some(when);
        assert_eq!(plan_resize(2 * GIB, Some(&set("2Gi")), [&terminating].into_iter()), ResizeStep::Done);
    }
}
