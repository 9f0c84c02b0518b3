//! Collects an Orchestrator's current state by reading the watch caches and querying the cluster's members. Makes no
//! requests to the API server.

use std::sync::Arc;

use crd::Orchestrator;
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{PersistentVolumeClaim, Pod as KubePod},
};
use kube::ResourceExt as _;
use protocol::dialer::Dialer;
use tracing::debug;

use super::{
    access::{self, Stage},
    member_client::MemberClient,
    objects::{self, RECOVERY},
    observed::{Claim, Observed, Pod, Set},
};
use crate::runtime::{
    Context,
    labels::{self, Component},
    orchestrators::member_address,
    pods::{self, RESTART},
    upgrade_limit::{GENERATION, REQUESTED, TEMPLATE},
    volumes,
};

/// Returns the cluster's current state. If `may_upgrade` is set, an operator upgrade may be rolled out to this cluster.
pub(crate) async fn observe(
    ctx: &Context,
    orchestrator: &Orchestrator,
    stage: Stage,
    dialer: &Dialer,
    may_upgrade: bool,
) -> Observed {
    let (name, namespace) = (orchestrator.name_any(), orchestrator.namespace().unwrap_or_default());
    let set_name = objects::set_name(orchestrator);
    let selector = labels::selector(Component::Orchestrator, &name);
    let kube_pods = ctx.children.pods.with_labels(&namespace, &selector);
    let backup_secret = objects::backup_credentials(orchestrator).and_then(|own| own.credentials_secret.as_ref());
    let backup_secret = backup_secret.map(|secret| ("spec.backup.credentials.credentialsSecret", secret.name.as_str()));
    let storage_secret = orchestrator.spec.storage.credentials_secret.as_ref().map(|secret| secret.name.as_str());
    let backup_secret = Vec::from_iter(backup_secret.filter(|(_field, name)| Some(*name) != storage_secret));
    let class = orchestrator.spec.volume.storage_class_name.as_deref();
    let problem = pods::startup_problem(kube_pods.iter().map(Arc::as_ref))
        .map(|problem| format!("{problem}{}", pods::remedy(&problem, class, &backup_secret)));
    let set = ctx.children.stateful_sets.get(&namespace, &set_name);
    // Ignore a StatefulSet that belongs to a deleted Orchestrator with the same name. Kubernetes is about to delete it
    // and its pods.
    let is_ours = |set: &&StatefulSet| {
        let owner = set.owner_references().iter().find(|owner| owner.controller == Some(true));
        owner.is_none_or(|owner| Some(&owner.uid) == orchestrator.metadata.uid.as_ref())
    };
    let ours = set.as_deref().filter(is_ours);
    let requests = kube_pods.iter().filter_map(|pod| {
        let ordinal = objects::ordinal(&set_name, &pod.name_any())?;
        let address = member_address(&namespace, &name, ordinal);
        let is_left_over = has_stale_owner(pod, ours);
        Some(async move {
            let pod = observe_pod(pod, &address, dialer).await;
            (ordinal, Pod { terminating: pod.terminating || is_left_over, ..pod })
        })
    });
    let pods = join_all(requests).await.into_iter().collect();
    let kube_claims = ctx.children.claims.with_labels(&namespace, &selector);
    let claims = kube_claims.iter().filter_map(|claim| {
        let ordinal = objects::ordinal(&format!("data-{set_name}"), &claim.name_any())?;
        Some((ordinal, observe_claim(claim)))
    });
    Observed {
        set: set.as_deref().map(|set| Set {
            terminating: set.metadata.deletion_timestamp.is_some() || ours.is_none(),
            ..observe_set(set)
        }),
        pods,
        claims: claims.collect(),
        capacity: volumes::largest(kube_claims.iter().map(Arc::as_ref)),
        resize_error: kube_claims.iter().find_map(|claim| volumes::resize_error(claim)),
        template: pods::digest(&objects::template(&ctx.settings, orchestrator)),
        requested: objects::requested(orchestrator),
        stage,
        may_upgrade,
        problem,
        no_quorum_since: None,
        search: None,
        now: Timestamp::now(),
        resource: orchestrator.clone(),
    }
}

/// Returns whether the StatefulSet that owns the pod is gone. Kubernetes is about to delete such a pod. Returns `false`
/// for a pod without an owner, which the current StatefulSet will adopt.
fn has_stale_owner(pod: &KubePod, set: Option<&StatefulSet>) -> bool {
    let owner = pod.owner_references().iter().find(|owner| owner.controller == Some(true));
    owner.is_some_and(|owner| set.and_then(|set| set.metadata.uid.as_ref()) != Some(&owner.uid))
}

/// Collects a pod's state and fetches the status of its member. `address` is the address that the member should
/// advertise.
async fn observe_pod(pod: &KubePod, address: &str, dialer: &Dialer) -> Pod {
    let annotations = pod.metadata.annotations.as_ref();
    let mut observed = Pod {
        uid: pod.uid().unwrap_or_default(),
        template: annotations.and_then(|all| all.get(TEMPLATE)).cloned().unwrap_or_default(),
        ready: pods::is_ready(pod),
        terminating: pod.metadata.deletion_timestamp.is_some(),
        created: pod.metadata.creation_timestamp.as_ref().map(|time| time.0),
        report: None,
    };
    let Some(host) = pod.status.as_ref().and_then(|status| status.pod_ip.as_deref()) else { return observed };
    let response = match MemberClient::new(host, dialer) {
        Ok(mut peer) => peer.status(address, true).await,
        Err(error) => {
            debug!(pod = pod.name_any(), %error, "failed to connect to member");
            return observed;
        }
    };
    match response {
        Ok(response) => observed.report = Some(response),
        Err(status) => debug!(pod = pod.name_any(), %status, "member did not respond"),
    }
    observed
}

/// Returns a pod's IP address.
pub(crate) fn host(ctx: &Context, orchestrator: &Orchestrator, ordinal: i32) -> Option<String> {
    let namespace = orchestrator.namespace().unwrap_or_default();
    let pod = ctx.children.pods.get(&namespace, &objects::pod_name(orchestrator, ordinal))?;
    pod.status.as_ref()?.pod_ip.clone()
}

fn observe_set(set: &StatefulSet) -> Set {
    let annotation = |key: &str| set.annotations().get(key).cloned().unwrap_or_default();
    let claim = volumes::template(set);
    Set {
        replicas: set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1),
        access: access::set_mode(set),
        template: annotation(TEMPLATE),
        requested: annotation(REQUESTED),
        generation: annotation(GENERATION).parse().ok(),
        restarted: annotation(RESTART),
        restarted_at: pods::template_annotation(set, pods::RESTARTED_AT),
        claim_bytes: claim.map_or(u128::MAX, volumes::requested),
        recovery: claim.and_then(|claim| claim.labels().get(RECOVERY).cloned()),
        terminating: set.metadata.deletion_timestamp.is_some(),
    }
}

fn observe_claim(claim: &PersistentVolumeClaim) -> Claim {
    Claim {
        requested: volumes::requested(claim),
        capacity: volumes::capacity(claim),
        recovery: claim.labels().get(RECOVERY).cloned(),
        bound: volumes::is_bound(claim),
        unbound: volumes::is_unbound(claim),
        terminating: claim.metadata.deletion_timestamp.is_some(),
    }
}
