//! The observed state from which plans are made, as plain values.

use std::collections::BTreeMap;

use crd::{Access, Orchestrator};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::{access::Stage, search::Search};

/// Annotation that requests recovery from a backup after a lost quorum.
pub(crate) const RECOVER_FROM: &str = "dragnet.dev/recover-from";

/// A snapshot of one Orchestrator's state.
#[derive(Clone, Debug)]
pub(crate) struct Observed {
    pub(crate) resource: Orchestrator,
    pub(crate) set: Option<Set>,
    /// Pods by ordinal, including those beyond the desired number.
    pub(crate) pods: BTreeMap<i32, Pod>,
    pub(crate) claims: BTreeMap<i32, Claim>,
    /// Digest of the desired pod template.
    pub(crate) template: String,
    /// Digest of the Orchestrator's settings that affect the pod template.
    pub(crate) requested: String,
    /// Progress towards the authentication mode in `spec.access`.
    pub(crate) stage: Stage,
    /// Whether a rolling update caused by an operator upgrade may start or continue.
    pub(crate) may_upgrade: bool,
    /// Capacity of the largest volume.
    pub(crate) capacity: Option<Quantity>,
    /// Reason why a volume cannot be expanded.
    pub(crate) resize_error: Option<String>,
    /// The reason why pods cannot start, as reported by Kubernetes.
    pub(crate) problem: Option<String>,
    /// Time when this process first noticed that the cluster appears to have no quorum. `None` if the cluster appears
    /// to have a quorum now, or is not bootstrapped yet.
    pub(crate) no_quorum_since: Option<Timestamp>,
    /// The data of previous clusters. It is searched for only when a new cluster is about to start.
    pub(crate) search: Option<Search>,
    pub(crate) now: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Set {
    pub(crate) replicas: i32,
    /// Authentication mode of the StatefulSet's pod template.
    pub(crate) access: Access,
    /// Digest of the pod template that was last applied to the StatefulSet.
    pub(crate) template: String,
    /// Digest of the Orchestrator's settings from which that template was built.
    pub(crate) requested: String,
    /// Generation of the resource when the StatefulSet was applied.
    pub(crate) generation: Option<i64>,
    /// The restart annotation that the StatefulSet sets on its pods. Empty if there is none.
    pub(crate) restarted: String,
    /// Time of the last `kubectl rollout restart` that the operator has applied to the pod template.
    pub(crate) restarted_at: Option<String>,
    /// Size in the claim template, in bytes.
    pub(crate) claim_bytes: u128,
    /// Value of the `dragnet.dev/recovery` label in the StatefulSet's claim template.
    pub(crate) recovery: Option<String>,
    pub(crate) terminating: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pod {
    pub(crate) uid: String,
    pub(crate) template: String,
    /// Readiness as the kubelet reports it.
    pub(crate) ready: bool,
    /// Whether the pod is being deleted.
    pub(crate) terminating: bool,
    pub(crate) created: Option<Timestamp>,
    /// Status that the member reports, or `None` if it does not respond.
    pub(crate) report: Option<MemberReport>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) requested: u128,
    /// Capacity of the PVC's volume, in bytes.
    pub(crate) capacity: u128,
    pub(crate) recovery: Option<String>,
    /// Whether the PVC is bound to a volume.
    pub(crate) bound: bool,
    /// Whether the PVC has never been bound to a volume.
    pub(crate) unbound: bool,
    pub(crate) terminating: bool,
}

/// Status that a member reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberReport {
    pub(crate) node_id: u64,
    pub(crate) cluster_id: String,
    /// Whether the member is in contact with a leader and has caught up.
    pub(crate) ready: bool,
    pub(crate) leader_id: u64,
    pub(crate) term: u64,
    pub(crate) members: Vec<Member>,
    pub(crate) version: String,
    /// Bytes appended to the member's Raft log since its process started.
    pub(crate) log_bytes: u64,
    /// The member's object storage error. Empty if storage is healthy, and `None` if the member does not report storage
    /// health.
    pub(crate) storage_error: Option<String>,
    /// Whether the member probes the storage, but has no result yet.
    pub(crate) is_checking_storage: bool,
    /// The name and last error of each background job that keeps failing.
    pub(crate) failing_jobs: Vec<(String, String)>,
    /// Number of missing or corrupt objects. Only the leader's value is used.
    pub(crate) damaged_objects: u64,
    /// The restored tenants that wait for confirmation.
    pub(crate) held_tenants: Vec<String>,
    /// Number of pending segments per priority class. Only the leader's value is used.
    pub(crate) backlog: Vec<(String, u64)>,
}

/// One entry in the membership list that a member reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) node_id: u64,
    pub(crate) address: String,
    pub(crate) voter: bool,
    pub(crate) lag: Option<u64>,
}

impl Observed {
    /// Returns the ordinal and status of the leader. If two members claim to lead, the higher term wins.
    pub(crate) fn leader(&self) -> Option<(i32, &MemberReport)> {
        let cluster = self.resource.status.as_ref()?.cluster_id.as_deref()?;
        let reports = self.pods.iter().filter_map(|(ordinal, pod)| Some((*ordinal, pod.report.as_ref()?)));
        reports
            .filter(|(_, report)| {
                report.cluster_id == cluster
                    && report.node_id != 0
                    && report.leader_id == report.node_id
                    && report.ready
            })
            .max_by_key(|(_, report)| report.term)
    }

    /// Returns whether there is any sign of a quorum: a member is in contact with a leader, or a pod that the operator
    /// cannot reach is still marked ready.
    pub(crate) fn shows_quorum(&self) -> bool {
        let is_alive = |pod: &Pod| match &pod.report {
            Some(report) => report.node_id != 0 && report.ready,
            None => pod.ready,
        };
        self.leader().is_some() || self.pods.values().any(is_alive)
    }

    /// Returns how long the cluster has appeared to lack a quorum, as observed by this process.
    pub(crate) fn time_without_quorum(&self) -> SignedDuration {
        self.no_quorum_since.map_or(SignedDuration::ZERO, |since| self.now.duration_since(since))
    }

    /// Returns the ordinals of the pods that respond, whether or not they are members.
    pub(crate) fn responding(&self) -> Vec<i32> {
        self.pods.iter().filter(|(_, pod)| pod.report.is_some()).map(|(ordinal, _)| *ordinal).collect()
    }

    pub(crate) fn is_bootstrapped(&self) -> bool {
        self.resource.status.as_ref().is_some_and(|status| status.founded)
    }

    /// Returns the membership that the leader reports. Without a leader, uses the report of the member with the highest
    /// term.
    pub(crate) fn members(&self) -> Vec<Member> {
        if let Some((_, leader)) = self.leader() {
            return leader.members.clone();
        }
        let reports = self.pods.values().filter_map(|pod| pod.report.as_ref());
        reports.max_by_key(|report| report.term).map(|report| report.members.clone()).unwrap_or_default()
    }
}
