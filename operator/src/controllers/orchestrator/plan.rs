//! Decides the next step for an Orchestrator. Does no I/O.
//!
//! Each reconcile takes one step, chosen from the observed state alone. An interrupted step is therefore completed by
//! the next reconcile, even in another process.
//!
//! ```text
//! bootstrap:  replace outdated pods ─► choose an ID ─► look for a predecessor ─► bootstrap or restore ─► running
//! running:    lost volume: remove member ─► join ─► learner ─► voter      (also for scale-out)
//!             scale-in: transfer leadership ─► remove member ─► delete pod
//!             new template: followers one by one ─► transfer leadership ─► former leader
//! recovery:   find the backup ─► delete StatefulSet ─► delete volumes ─► restore ─► running
//!                            └─► cancelled if the lost cluster returns before its StatefulSet is deleted
//! ```

use std::collections::BTreeSet;

use crd::{RecoveryStatus, reason};
use kube::ResourceExt as _;

use super::{
    observed::{Claim, Member, MemberReport, Observed, Pod, RECOVER_FROM},
    predecessor::{self, Start},
    quorum::{Quorum, may_recover, quorum, waiting},
};
use crate::runtime::{
    orchestrators::member_address,
    pods::{digest_of, problem_reason},
    volumes,
};

/// Maximum lag, in log entries, at which a learner is promoted. The member receives the remaining entries after it
/// becomes a voter.
const MAX_PROMOTION_LAG: u64 = 1000;

/// One change to an orchestrator cluster. Every step is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The cluster matches the spec.
    Nothing,
    /// Nothing can be done yet, for the given reason.
    Wait {
        reason: &'static str,
        message: String,
    },
    /// A user must intervene.
    Stuck {
        reason: &'static str,
        message: String,
    },
    /// Record the new cluster's ID in the status before bootstrapping the cluster.
    ChooseClusterId {
        cluster_id: String,
    },
    /// Begin a recovery by having one of the pods in `ordinals` find the backup at `from`, and record it in the status.
    /// Nothing is deleted until this step succeeds.
    FindBackup {
        ordinals: Vec<i32>,
        from: String,
        lost_cluster_id: String,
        cluster_id: String,
    },
    /// Cancel the recovery and return to the cluster that was considered lost.
    CancelRecovery {
        lost_cluster_id: String,
        cause: &'static str,
    },
    /// Record in the status that the cluster exists. `adopted` means that the cluster was found on retained volumes.
    RecordCluster {
        cluster_id: String,
        adopted: bool,
    },
    /// Start an empty cluster, and publish `warning` as an Event.
    Bootstrap {
        ordinal: i32,
        cluster_id: String,
        warning: Option<String>,
    },
    /// Restore a backup. `source_cluster` limits the choice to one cluster's backups.
    Restore {
        ordinal: i32,
        url: String,
        source_cluster: Option<String>,
        cluster_id: String,
    },
    /// Delete the lost cluster's StatefulSet and pods. `cluster_id` is the ID of the new cluster.
    DeleteSet {
        cluster_id: String,
    },
    /// Delete a PVC that must not be reused.
    DeleteClaim {
        ordinal: i32,
        cluster_id: String,
    },
    Join {
        ordinal: i32,
        cluster_id: String,
    },
    AddLearner {
        ordinal: i32,
        node_id: u64,
        cluster_id: String,
    },
    Promote {
        ordinal: i32,
        node_id: u64,
    },
    /// Remove a member. `replaced` means that its volume was lost.
    RemoveMember {
        node_id: u64,
        name: String,
        replaced: bool,
    },
    TransferLeader {
        to: u64,
        name: String,
    },
    /// Delete a pod so that it is recreated.
    DeletePod {
        ordinal: i32,
        uid: String,
    },
}

/// The action on the StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SetPlan {
    /// Leave the StatefulSet unchanged, because it is being deleted or changes are not allowed yet.
    Leave,
    Apply {
        replicas: i32,
        recovery: Option<String>,
    },
    /// Change only the number of replicas. Used when an operator upgrade has changed the pod template but the rolling
    /// update is deferred.
    Scale {
        replicas: i32,
    },
    /// Delete the StatefulSet but keep its pods, so that the StatefulSet can be recreated with a new volume size.
    Orphan,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) set: SetPlan,
    /// Ordinals of the PVCs to resize to `spec.volume.size`.
    pub(crate) resize: Vec<i32>,
    pub(crate) step: Step,
    /// Progress of the rolling update, if any pod is outdated.
    pub(crate) roll: Option<RollProgress>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RollProgress {
    pub(crate) updated: i32,
    pub(crate) staged: bool,
    /// Whether this rolling update is exempt from the limit on how many clusters are updated at once.
    pub(crate) exempt: bool,
    /// Clusters that are updated first, if this update is queued.
    pub(crate) waiting_for: Vec<String>,
}

/// Computes the plan. The result depends only on the argument.
pub(crate) fn plan(observed: &Observed) -> Plan {
    let staged = is_staged(observed);
    let resize = claims_to_resize(observed);
    let set = set_plan(observed, staged);
    let updated = observed.pods.values().filter(|pod| pod.template == observed.template).count();
    let outdated = observed.pods.len() > updated;
    let updated = i32::try_from(updated).unwrap_or(i32::MAX);
    let roll = outdated.then(|| RollProgress { updated, staged, ..RollProgress::default() });
    Plan { set, resize, step: step(observed, staged), roll }
}

/// Returns whether a pod template update is deferred until it is this cluster's turn to upgrade. An update that a user
/// requested is never deferred.
fn is_staged(observed: &Observed) -> bool {
    let Some(set) = &observed.set else { return false };
    // A changed digest alone does not prove that a user edited the spec, because a newer operator may compute the
    // digest differently. The generation must have changed too.
    let restarted = observed.resource.status.as_ref().and_then(|status| status.restarted.clone()).unwrap_or_default();
    let restarted_at = observed.resource.status.as_ref().and_then(|status| status.restarted_at.as_ref());
    let user_requested = set.access != observed.stage.access.members
        || (set.requested != observed.requested && set.generation != observed.resource.metadata.generation)
        || set.restarted != restarted
        || set.restarted_at.as_ref() != restarted_at;
    set.template != observed.template && !user_requested && !observed.may_upgrade
}

/// Returns the value of the `dragnet.dev/recover-from` annotation, unless that recovery was already carried out.
fn recovery_request(observed: &Observed) -> Option<&String> {
    let wanted = observed.resource.annotations().get(RECOVER_FROM)?;
    let done = observed.resource.status.as_ref().and_then(|status| status.recovered_from.as_ref());
    (done != Some(wanted)).then_some(wanted)
}

/// Returns the ID of the cluster that a running recovery will create. The new cluster's PVCs are labelled with this ID.
fn recovering(observed: &Observed) -> Option<&str> {
    let status = observed.resource.status.as_ref()?;
    status.recovery.as_ref().filter(|_| !status.founded).and(status.cluster_id.as_deref())
}

/// Returns the ID for a new cluster.
///
/// In a recovery, the ID is derived from `lost`, the ID of the lost cluster. Each successive recovery therefore gets a
/// different ID, even if the request is the same.
fn new_cluster_id(observed: &Observed, lost: Option<&str>) -> String {
    let uid = observed.resource.uid().unwrap_or_default();
    let seed = lost.map_or_else(|| uid.clone(), |lost| format!("{uid} {lost}"));
    format!("{}-{}", observed.resource.name_any(), digest_of(&seed))
}

fn set_plan(observed: &Observed, staged: bool) -> SetPlan {
    let recovery = recovering(observed);
    let wanted = observed.resource.spec.replicas;
    let Some(set) = &observed.set else {
        // Wait until the lost cluster's PVCs are gone, because a new StatefulSet would reuse them.
        if recovery.is_some() && observed.claims.values().any(|claim| claim.recovery.as_deref() != recovery) {
            return SetPlan::Leave;
        }
        // Members may exist even without a StatefulSet, for example on retained volumes. Create a pod for each, even if
        // the spec asks for fewer. Take their number from the leader, or from the PVCs if there is no leader.
        let claimed = || observed.claims.keys().max().map(|highest| highest + 1);
        let members = members_by_leader(observed).or_else(claimed).unwrap_or(0);
        return SetPlan::Apply { replicas: wanted.max(members), recovery: recovery.map(str::to_owned) };
    };
    if set.terminating {
        return SetPlan::Leave;
    }
    if recovery.is_some() && set.recovery.as_deref() != recovery {
        return SetPlan::Leave;
    }
    let wanted_bytes = crd::bytes_of(&observed.resource.spec.volume.size).unwrap_or(0);
    // When volumes grow, update the claim template first, so that new PVCs are large enough even if existing ones
    // cannot be expanded. When an expansion is reverted, update the PVCs first, because they are recognized by having
    // the same size as the template.
    let is_reverted = 0 < wanted_bytes && wanted_bytes < set.claim_bytes && set.claim_bytes < u128::MAX;
    if !staged && (set.claim_bytes < wanted_bytes || (is_reverted && claims_to_resize(observed).is_empty())) {
        return SetPlan::Orphan;
    }
    // Keep each pod until its member has been removed from the Raft cluster. Without a leader, removals cannot be
    // confirmed, so run a pod for every known member to let it rejoin.
    let highest = highest_member(observed);
    let keep = match (observed.leader(), highest) {
        (Some(_), Some(highest)) => set.replicas.min(highest + 1),
        (None, Some(highest)) if observed.is_bootstrapped() => set.replicas.max(highest + 1),
        _unknown => set.replicas,
    };
    let replicas = wanted.max(keep);
    match staged {
        true if replicas == set.replicas => SetPlan::Leave,
        true => SetPlan::Scale { replicas },
        false => SetPlan::Apply { replicas, recovery: set.recovery.clone() },
    }
}

/// Returns the number of pods needed to run all current Raft members, according to the leader. Returns `None` if there
/// is no leader.
fn members_by_leader(observed: &Observed) -> Option<i32> {
    observed.leader().and_then(|_| highest_member(observed)).map(|highest| highest + 1)
}

fn highest_member(observed: &Observed) -> Option<i32> {
    observed.members().iter().filter_map(|member| ordinal_of(observed, member)).max()
}

/// Returns the PVCs to resize, ignoring those retained from removed members.
fn claims_to_resize(observed: &Observed) -> Vec<i32> {
    let Some(wanted) = crd::bytes_of(&observed.resource.spec.volume.size) else { return Vec::new() };
    let pods = observed.set.as_ref().map(|set| set.replicas).or_else(|| members_by_leader(observed));
    let may_have_pod = |ordinal: i32| pods.is_none_or(|pods| ordinal < pods);
    let requested = observed.set.as_ref().map(|set| set.claim_bytes);
    let differs = |claim: &Claim| {
        (claim.bound && volumes::needs_resize(wanted, claim.requested, claim.capacity, requested))
            || (claim.unbound && volumes::needs_recreation(wanted, claim.requested, requested))
    };
    let others = observed.claims.iter().filter(|(_, claim)| !claim.terminating && differs(claim));
    others.map(|(ordinal, _)| *ordinal).filter(|ordinal| may_have_pod(*ordinal)).collect()
}

fn step(observed: &Observed, staged: bool) -> Step {
    let status = observed.resource.status.clone().unwrap_or_default();
    if !status.founded {
        return match (&status.recovery, &status.cluster_id) {
            (Some(recovery), Some(cluster_id)) => recover(observed, recovery, cluster_id, staged),
            (_none, chosen) => bootstrap(observed, chosen.as_deref(), staged),
        };
    }
    let Some((leader_ordinal, leader)) = observed.leader() else {
        return without_leader(observed, staged);
    };
    let step = member_step(observed, leader)
        .or_else(|| scale_in(observed, leader_ordinal, leader))
        .unwrap_or_else(|| if staged { Step::Nothing } else { rolling_update(observed, leader_ordinal, leader) });
    // Report an ignored recovery request once all other work is done.
    match recovery_request(observed) {
        Some(_) if step == Step::Nothing => Step::Stuck {
            reason: reason::RECOVERY_FAILED,
            message: format!(
                "the annotation {RECOVER_FROM} is set, but the cluster has a leader and would lose its state; remove \
                 the annotation. To restore a backup anyway, create another Orchestrator with \
                 spec.bootstrap.recovery"
            ),
        },
        _followed => step,
    }
}

fn bootstrap(observed: &Observed, chosen: Option<&str>, staged: bool) -> Step {
    // Retained volumes may already hold a cluster, which is then adopted. Ignore terminating pods: they belong to a
    // just-deleted Orchestrator, whose volumes may be deleted too.
    let staying = observed.pods.values().filter(|pod| !pod.terminating);
    let confirmed = staying.filter_map(|pod| pod.report.as_ref()).find(|report| report.node_id != 0);
    if let Some(report) = confirmed {
        let adopted = chosen != Some(report.cluster_id.as_str());
        return Step::RecordCluster { cluster_id: report.cluster_id.clone(), adopted };
    }
    // A pod that has not responded may have a volume with a cluster on it.
    let pods = observed.set.as_ref().map_or(0, |set| set.replicas).max(observed.resource.spec.replicas);
    let is_unresponsive = |pod: &Pod| pod.terminating || pod.report.is_none();
    let unresponsive = (0..pods).find(|ordinal| observed.pods.get(ordinal).is_none_or(is_unresponsive));
    if let Some(ordinal) = unresponsive {
        return replace_or_wait_for(observed, ordinal, staged);
    }
    if recovery_request(observed).is_some() {
        return Step::Stuck {
            reason: reason::RECOVERY_FAILED,
            message: format!(
                "the annotation {RECOVER_FROM} applies only after a loss of quorum, but this cluster was never \
                 bootstrapped. To restore a backup or to start empty, remove the annotation and set spec.bootstrap"
            ),
        };
    }
    // An outdated pod may have the wrong storage URL or credentials, or an image that cannot search.
    if !staged && let Some((ordinal, pod)) = observed.pods.iter().find(|(_, pod)| is_outdated(observed, pod)) {
        return Step::DeletePod { ordinal: *ordinal, uid: pod.uid.clone() };
    }
    let Some(cluster_id) = chosen else { return Step::ChooseClusterId { cluster_id: new_cluster_id(observed, None) } };
    let cluster_id = cluster_id.to_owned();
    match predecessor::decide(observed, &cluster_id) {
        Start::Empty { warning } => Step::Bootstrap { ordinal: 0, cluster_id, warning },
        Start::Restore { url, source_cluster } => Step::Restore { ordinal: 0, url, source_cluster, cluster_id },
        Start::WithAnotherId => Step::ChooseClusterId { cluster_id: new_cluster_id(observed, Some(&cluster_id)) },
        Start::Hold(step) => step,
    }
}

/// Returns whether the pod has an old template and is not being deleted yet.
fn is_outdated(observed: &Observed, pod: &Pod) -> bool {
    pod.template != observed.template && !pod.terminating
}

/// Returns the next step when a pod is unresponsive and the cluster is not bootstrapped yet.
///
/// If the pod's template is outdated, the pod is replaced and keeps its volume. The StatefulSet does not replace pods
/// by itself, so a user's fix, such as a corrected image or Secret, would otherwise never take effect.
fn replace_or_wait_for(observed: &Observed, ordinal: i32, staged: bool) -> Step {
    if !staged && let Some(step) = replace_broken(observed) {
        return step;
    }
    let (reason, message) = waiting(observed, ordinal);
    Step::Wait { reason, message }
}

/// Returns the step for a cluster without a leader: replace broken outdated pods, wait, report the lost quorum, or
/// start a requested recovery.
fn without_leader(observed: &Observed, staged: bool) -> Step {
    if !staged && let Some(step) = replace_broken(observed) {
        return step;
    }
    match (quorum(observed), recovery_request(observed)) {
        (Quorum::Undecided { reason, message }, _) => Step::Wait { reason, message },
        (Quorum::Leaderless { message }, _) => Step::Wait { reason: reason::NO_LEADER, message },
        (Quorum::Lost { message, .. }, None) => Step::Stuck { reason: reason::QUORUM_LOST, message },
        (Quorum::Lost { confirmed, message }, Some(from)) => start_recovery(observed, from, confirmed, message),
    }
}

/// Starts a recovery from a backup.
///
/// Recovery is irreversible, so it has two preconditions. The backup must exist, and the status must show that the
/// quorum has been lost for long enough.
fn start_recovery(observed: &Observed, from: &str, confirmed: bool, lost: String) -> Step {
    if !may_recover(observed, confirmed) {
        let message =
            format!("{lost}. The annotation is set, and recovery starts if the quorum is still lost in a minute");
        return Step::Stuck { reason: reason::QUORUM_LOST, message };
    }
    let status = observed.resource.status.clone().unwrap_or_default();
    let lost_cluster_id = status.cluster_id.unwrap_or_default();
    find_backup(observed, from, &lost_cluster_id).unwrap_or_else(|| Step::Stuck {
        reason: reason::RECOVERY_FAILED,
        message: format!(
            "no pod responds, so the backup in {RECOVER_FROM} cannot be verified and nothing is deleted yet. \
             Delete the PVCs of lost volumes together with their pods: a pod with an empty volume can verify the backup"
        ),
    })
}

fn find_backup(observed: &Observed, from: &str, lost_cluster_id: &str) -> Option<Step> {
    let ordinals = Some(observed.responding()).filter(|pods| !pods.is_empty())?;
    let cluster_id = new_cluster_id(observed, Some(lost_cluster_id));
    Some(Step::FindBackup { ordinals, from: from.to_owned(), lost_cluster_id: lost_cluster_id.to_owned(), cluster_id })
}

/// Returns the next step of a running recovery. The recovery ends when the new cluster exists, or when the old cluster
/// turns out to be alive.
fn recover(observed: &Observed, recovery: &RecoveryStatus, cluster_id: &str, staged: bool) -> Step {
    let RecoveryStatus { from, backup, lost_cluster_id } = recovery;
    let requested = observed.resource.annotations().get(RECOVER_FROM);
    let old_set = observed.set.as_ref().filter(|set| set.recovery.as_deref() != Some(cluster_id));
    // A terminating pod may have restored a different backup.
    let first = observed.pods.get(&0).filter(|pod| !pod.terminating).and_then(|pod| pod.report.as_ref());
    if let Some(report) = first.filter(|report| report.node_id != 0)
        && report.cluster_id == cluster_id
    {
        return Step::RecordCluster { cluster_id: report.cluster_id.clone(), adopted: false };
    }
    // The new cluster has its own StatefulSet and PVCs. Until they exist, any sign of life comes from the old cluster.
    let is_new = |label: Option<&str>| label == Some(cluster_id);
    let started = observed.set.as_ref().is_some_and(|set| is_new(set.recovery.as_deref()))
        || observed.claims.values().any(|claim| is_new(claim.recovery.as_deref()));
    if !started && observed.shows_quorum() {
        let cause = "one of its members is in contact with a leader";
        return Step::CancelRecovery { lost_cluster_id: lost_cluster_id.clone(), cause };
    }
    if old_set.is_some_and(|set| !set.terminating) && requested.is_none() {
        let cause = "the annotation was removed before anything was deleted";
        return Step::CancelRecovery { lost_cluster_id: lost_cluster_id.clone(), cause };
    }
    if let Some(requested) = requested.filter(|requested| *requested != from)
        && let Some(step) = find_backup(observed, requested, lost_cluster_id)
    {
        return step;
    }
    if let Some(set) = old_set {
        let message = "waiting for the lost members' pods to terminate".to_owned();
        let cluster_id = cluster_id.to_owned();
        return if set.terminating {
            Step::Wait { reason: reason::RECOVERING, message }
        } else {
            Step::DeleteSet { cluster_id }
        };
    }
    let old_claim = observed.claims.iter().find(|(_, claim)| claim.recovery.as_deref() != Some(cluster_id));
    if let Some((ordinal, claim)) = old_claim {
        return if claim.terminating {
            let message = format!(
                "waiting for the lost members' volumes to be deleted, starting with data-{}-orchestrator-{ordinal}; \
                 a pod on a permanently lost node holds its volume until the Node has the taint \
                 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute",
                observed.resource.name_any()
            );
            Step::Wait { reason: reason::RECOVERING, message }
        } else {
            Step::DeleteClaim { ordinal: *ordinal, cluster_id: cluster_id.to_owned() }
        };
    }
    match observed.pods.get(&0).and_then(|pod| pod.report.as_ref()) {
        None => replace_or_wait_for(observed, 0, staged),
        Some(report) if report.node_id != 0 => Step::Wait {
            reason: reason::RECOVERING,
            message: format!("a member still belongs to the lost cluster {}", report.cluster_id),
        },
        Some(_awaiting) => {
            Step::Restore { ordinal: 0, url: backup.clone(), source_cluster: None, cluster_id: cluster_id.to_owned() }
        }
    }
}

/// Replaces an outdated pod that does not respond. Such a pod contributes nothing to the quorum, and the new template
/// may fix the pod.
fn replace_broken(observed: &Observed) -> Option<Step> {
    let is_broken = |pod: &Pod| is_outdated(observed, pod) && !pod.ready && pod.report.is_none();
    let (ordinal, pod) = observed.pods.iter().find(|(_, pod)| is_broken(pod))?;
    Some(Step::DeletePod { ordinal: *ordinal, uid: pod.uid.clone() })
}

/// Returns the next step in adding a pod to the Raft cluster. Pods are added one at a time.
///
/// A pod joins, becomes a learner, and is then promoted to voter. If the pod lost its volume, its old node ID is first
/// removed from the cluster.
fn member_step(observed: &Observed, leader: &MemberReport) -> Option<Step> {
    let (name, namespace) = (observed.resource.name_any(), observed.resource.namespace().unwrap_or_default());
    let wanted = observed.resource.spec.replicas;
    let learner = leader.members.iter().find(|member| !member.voter);
    for (ordinal, pod) in observed.pods.range(..wanted) {
        let Some(report) = pod.report.as_ref().filter(|_| !pod.terminating) else { continue };
        let address = member_address(&namespace, &name, *ordinal);
        // If a member with a different node ID has this address, the pod has lost its volume. Remove that member,
        // because a node ID must never be reused without its Raft log.
        let before = leader.members.iter().find(|member| member.address == address && member.node_id != report.node_id);
        if let Some(before) = before {
            let name = format!("{name}-orchestrator-{ordinal}");
            return Some(Step::RemoveMember { node_id: before.node_id, name, replaced: true });
        }
        let cluster_id = leader.cluster_id.clone();
        if report.node_id == 0 {
            if learner.is_some() {
                continue; // Add one member at a time.
            }
            return Some(Step::Join { ordinal: *ordinal, cluster_id });
        }
        if report.cluster_id != leader.cluster_id {
            return Some(Step::Stuck {
                reason: reason::MEMBER_UNHEALTHY,
                message: format!(
                    "the volume of {name}-orchestrator-{ordinal} belongs to another cluster ({}); if its data is not \
                     needed, delete the PVC data-{name}-orchestrator-{ordinal} and the pod",
                    report.cluster_id
                ),
            });
        }
        match leader.members.iter().find(|member| member.node_id == report.node_id) {
            None if learner.is_none() => {
                return Some(Step::AddLearner { ordinal: *ordinal, node_id: report.node_id, cluster_id });
            }
            Some(member) if !member.voter => {
                if member.lag.is_some_and(|lag| lag <= MAX_PROMOTION_LAG) {
                    return Some(Step::Promote { ordinal: *ordinal, node_id: member.node_id });
                }
            }
            None | Some(_) => {}
        }
    }
    None
}

/// Removes members beyond the desired number, highest ordinal first.
fn scale_in(observed: &Observed, leader_ordinal: i32, leader: &MemberReport) -> Option<Step> {
    let wanted = observed.resource.spec.replicas;
    let name = observed.resource.name_any();
    let ordinal = |member: &Member| ordinal_of(observed, member);
    let (out, member) = leader
        .members
        .iter()
        .filter_map(|member| Some((ordinal(member)?, member)))
        .filter(|(ordinal, _)| *ordinal >= wanted)
        .max_by_key(|(ordinal, _)| *ordinal)?;
    if out == leader_ordinal {
        return Some(transfer(observed, leader, leader_ordinal, |ordinal| ordinal < wanted));
    }
    Some(Step::RemoveMember { node_id: member.node_id, name: format!("{name}-orchestrator-{out}"), replaced: false })
}

/// Replaces outdated pods: unresponsive ones first, then followers, then the leader.
fn rolling_update(observed: &Observed, leader_ordinal: i32, leader: &MemberReport) -> Step {
    if let Some(step) = replace_broken(observed) {
        return step;
    }
    let outdated: Vec<i32> =
        observed.pods.iter().filter(|(_, pod)| is_outdated(observed, pod)).map(|(ordinal, _)| *ordinal).collect();
    let healthy: BTreeSet<i32> = healthy(observed, leader);
    let voters = leader.members.iter().filter(|member| member.voter).count();
    let followers = || outdated.iter().rev().filter(|ordinal| **ordinal != leader_ordinal);
    // Start with a follower that responds but never catches up. It may need the new template, and would otherwise block
    // the update.
    let lagging = followers().find(|ordinal| !healthy.contains(ordinal)).copied();
    let Some(candidate) = lagging.or(followers().next().copied()).or(outdated.first().copied()) else {
        return settled(observed, leader, &healthy);
    };
    if leader.members.iter().any(|member| !member.voter) {
        return Step::Wait {
            reason: reason::SCALING,
            message: "a learner is catching up; pods are replaced once it has caught up".to_owned(),
        };
    }
    let others = healthy.iter().filter(|ordinal| **ordinal != candidate).count();
    let is_single = voters == 1;
    if !is_single && others < voters / 2 + 1 {
        return Step::Wait {
            reason: reason::ROLLING,
            message: format!(
                "{others} of {} other members have caught up; the next pod is replaced once a majority has caught up",
                voters - 1
            ),
        };
    }
    // Wait while any other member is down, because taking down a second one would leave no fault tolerance. As an
    // exception, if the candidate is itself unhealthy, ignore other unhealthy pods that are also outdated. A missing
    // pod always blocks the update.
    let is_down = |ordinal: &i32| match observed.pods.get(ordinal) {
        Some(pod) => !healthy.contains(ordinal) && (lagging.is_none() || pod.template == observed.template),
        None => true,
    };
    let ordinals = (0..observed.resource.spec.replicas).chain(observed.pods.keys().copied());
    if let Some(down) = ordinals.filter(|ordinal| *ordinal != candidate).find(is_down) {
        return Step::Wait {
            reason: reason::ROLLING,
            message: format!("waiting for {}-orchestrator-{down} to catch up", observed.resource.name_any()),
        };
    }
    if candidate == leader_ordinal && !is_single {
        return transfer(observed, leader, leader_ordinal, |_| true);
    }
    match observed.pods.get(&candidate) {
        Some(pod) => Step::DeletePod { ordinal: candidate, uid: pod.uid.clone() },
        None => Step::Nothing,
    }
}

/// Returns the step to take once all pods are up to date. Waits until every pod has joined the cluster and caught up.
fn settled(observed: &Observed, leader: &MemberReport, healthy: &BTreeSet<i32>) -> Step {
    let missing = (0..observed.resource.spec.replicas).find(|ordinal| !healthy.contains(ordinal));
    let Some(ordinal) = missing else { return Step::Nothing };
    let name = format!("{}-orchestrator-{ordinal}", observed.resource.name_any());
    let learner = leader.members.iter().any(|member| !member.voter && ordinal_of(observed, member) == Some(ordinal));
    if learner {
        return Step::Wait { reason: reason::SCALING, message: format!("{name} is catching up") };
    }
    match &observed.problem {
        Some(problem) => Step::Wait { reason: problem_reason(problem), message: problem.clone() },
        None => {
            let was_voter =
                leader.members.iter().any(|member| member.voter && ordinal_of(observed, member) == Some(ordinal));
            let reason = if was_voter { reason::MEMBER_UNHEALTHY } else { reason::WAITING_FOR_PODS };
            Step::Wait { reason, message: format!("waiting for {name} to respond and catch up") }
        }
    }
}

/// Transfers leadership to the eligible healthy voter with the lowest ordinal.
fn transfer(
    observed: &Observed,
    leader: &MemberReport,
    leader_ordinal: i32,
    is_eligible: impl Fn(i32) -> bool,
) -> Step {
    let healthy = healthy(observed, leader);
    let target = healthy.into_iter().find(|ordinal| *ordinal != leader_ordinal && is_eligible(*ordinal));
    let node_id = |ordinal: i32| Some(observed.pods.get(&ordinal)?.report.as_ref()?.node_id);
    match target.and_then(|ordinal| Some((ordinal, node_id(ordinal)?))) {
        Some((ordinal, to)) => {
            Step::TransferLeader { to, name: format!("{}-orchestrator-{ordinal}", observed.resource.name_any()) }
        }
        None => Step::Wait {
            reason: reason::MEMBER_UNHEALTHY,
            message: "cannot transfer leadership: no other eligible member has caught up".to_owned(),
        },
    }
}

/// Returns whether all desired members have caught up.
pub(crate) fn is_fully_healthy(observed: &Observed) -> bool {
    let healthy = observed.leader().map_or(0, |(_, leader)| healthy(observed, leader).len());
    i32::try_from(healthy).is_ok_and(|healthy| healthy >= observed.resource.spec.replicas)
}

/// Returns the ordinals of the voters that respond, have caught up and are not terminating.
pub(crate) fn healthy(observed: &Observed, leader: &MemberReport) -> BTreeSet<i32> {
    let is_voter = |id: u64| leader.members.iter().any(|member| member.voter && member.node_id == id);
    let is_healthy = |pod: &Pod| {
        !pod.terminating
            && pod.report.as_ref().is_some_and(|report| {
                report.ready && report.cluster_id == leader.cluster_id && is_voter(report.node_id)
            })
    };
    observed.pods.iter().filter(|(_, pod)| is_healthy(pod)).map(|(ordinal, _)| *ordinal).collect()
}

/// Returns the pod ordinal in a member's address.
pub(crate) fn ordinal_of(observed: &Observed, member: &Member) -> Option<i32> {
    let name = observed.resource.name_any();
    let host = member.address.split('.').next()?;
    super::objects::ordinal(&format!("{name}-orchestrator"), host)
}
