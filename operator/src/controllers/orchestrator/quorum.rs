//! Decides, from the operator's observations, whether a cluster without a leader has lost its quorum.
//!
//! A restart, an election and a lost quorum look alike at first. A loss is reported immediately only if a majority of
//! the volumes came back empty. Otherwise, a loss is reported once the cluster has been without a leader for longer
//! than a restart or an election would take.

use crd::{ConditionType, reason};
use jiff::SignedDuration;
use kube::ResourceExt as _;

use super::{
    observed::{Member, MemberReport, Observed, RECOVER_FROM},
    plan::ordinal_of,
};
use crate::runtime::{conditions, pods::problem_reason};

/// How long a cluster may lack a leader before a problem is reported. An election or a pod restart takes only seconds.
const ELECTION_GRACE: SignedDuration = SignedDuration::from_secs(60);
/// Grace period for a starting pod, which may have to read a large Raft log. The period equals the time that the
/// startup probe allows.
const STARTUP_GRACE: SignedDuration = SignedDuration::from_secs(300);
/// Minimum delay between reporting a lost quorum and starting a requested recovery. Long enough for Kubernetes to mark
/// the pods of a lost node as unready, which takes 40 s.
const RECOVERY_DELAY: SignedDuration = SignedDuration::from_secs(60);

/// State of a cluster without a visible leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Quorum {
    /// It is not clear yet whether the quorum is lost. An election or restart may be in progress, or the operator may
    /// be unable to reach the leader.
    Undecided { reason: &'static str, message: String },
    /// A majority responds but elects no leader.
    Leaderless { message: String },
    /// Too few voters remain. `confirmed` means that a majority of the volumes is gone, so waiting cannot help.
    Lost { confirmed: bool, message: String },
}

/// Determines whether a cluster without a visible leader has lost its quorum. The result depends only on the argument.
pub(crate) fn quorum(observed: &Observed) -> Quorum {
    let Voters { count, alive, lost: gone, unresponsive } = voters(observed);
    let majority = count / 2 + 1;
    if observed.shows_quorum() {
        let message =
            "members are in contact with a leader that does not respond to the operator; if this persists, check the \
             NetworkPolicies"
                .to_owned();
        return Quorum::Undecided { reason: reason::NO_LEADER, message };
    }
    let lost = |confirmed| Quorum::Lost { confirmed, message: lost_message(observed, alive, count) };
    if count - gone < majority {
        return lost(true);
    }
    let no_quorum = observed.time_without_quorum();
    if alive >= majority {
        return if no_quorum < ELECTION_GRACE {
            Quorum::Undecided { reason: reason::NO_LEADER, message: "the members are electing a leader".to_owned() }
        } else {
            let message = format!(
                "{alive} of {count} voters respond but cannot elect a leader; check that they can reach each other \
                 on port 7601, and see their logs"
            );
            Quorum::Leaderless { message }
        };
    }
    if is_loss_reported(observed) || no_quorum >= grace_period(observed, &unresponsive) {
        return lost(false);
    }
    let (reason, message) = waiting(observed, unresponsive.first().copied().unwrap_or(0));
    Quorum::Undecided { reason, message }
}

/// Returns whether the status has reported a lost quorum for at least `RECOVERY_DELAY`, so that a requested recovery
/// may start.
///
/// `confirmed` means that a majority of the volumes is known to be gone.
pub(crate) fn may_recover(observed: &Observed, confirmed: bool) -> bool {
    let conditions = observed.resource.status.iter().flat_map(|status| &status.conditions);
    let mut reported = conditions.filter(|condition| condition.type_ == ConditionType::QuorumHealthy.as_str());
    let reported_long_enough = is_loss_reported(observed)
        && reported.any(|condition| observed.now.duration_since(condition.last_transition_time.0) >= RECOVERY_DELAY);
    // The condition may come from an earlier operator process, and the quorum may have returned since. Unless the loss
    // is confirmed, this process must also have observed it for `RECOVERY_DELAY`.
    reported_long_enough && (confirmed || observed.time_without_quorum() >= RECOVERY_DELAY)
}

/// Returns the reason and message for a pod that does not respond.
pub(crate) fn waiting(observed: &Observed, ordinal: i32) -> (&'static str, String) {
    match &observed.problem {
        Some(problem) => (problem_reason(problem), problem.clone()),
        None => (
            reason::WAITING_FOR_PODS,
            format!("waiting for pod {}-orchestrator-{ordinal} to respond", observed.resource.name_any()),
        ),
    }
}

struct Voters {
    count: usize,
    /// Number of voters that respond.
    alive: usize,
    /// Number of voters that lost their data: the pod reports an empty volume or a new member ID.
    lost: usize,
    /// Pod ordinals of the unresponsive voters. These voters are not counted in `alive` or `lost`.
    unresponsive: Vec<i32>,
}

fn voters(observed: &Observed) -> Voters {
    let report_at = |ordinal: i32| observed.pods.get(&ordinal).and_then(|pod| pod.report.as_ref());
    let confirmed: Vec<Member> = observed.members().into_iter().filter(|member| member.voter).collect();
    // If no responding pod knows the membership, use the last recorded number of voters.
    let before = observed.resource.status.as_ref().map_or(0, |status| status.voters);
    let count = if before > 0 { before } else { observed.resource.spec.replicas };
    let slots: Vec<(Option<i32>, Option<u64>)> = if confirmed.is_empty() {
        (0..count).map(|ordinal| (Some(ordinal), None)).collect()
    } else {
        confirmed.iter().map(|voter| (ordinal_of(observed, voter), Some(voter.node_id))).collect()
    };
    let mut voters = Voters { count: slots.len(), alive: 0, lost: 0, unresponsive: Vec::new() };
    for (ordinal, node_id) in slots {
        match (ordinal.and_then(report_at), node_id) {
            (Some(MemberReport { node_id, .. }), Some(voter)) if *node_id == voter => voters.alive += 1,
            (Some(_other), Some(_voter)) => voters.lost += 1,
            (Some(MemberReport { node_id: 0, .. }), None) => voters.lost += 1,
            // A pod that has just started can have a node ID but no membership yet. Count it as unresponsive.
            (Some(_) | None, _) => voters.unresponsive.extend(ordinal),
        }
    }
    voters
}

/// Returns whether the status already reports a lost quorum.
fn is_loss_reported(observed: &Observed) -> bool {
    let status = observed.resource.status.as_ref();
    let condition = status.and_then(|status| conditions::find(&status.conditions, ConditionType::QuorumHealthy));
    condition.is_some_and(|condition| condition.status == "False" && condition.reason == reason::QUORUM_LOST)
}

/// Returns how long to wait for unresponsive voters before reporting a problem. Allows more time if one of them is
/// still starting and no pod reports an error.
fn grace_period(observed: &Observed, unresponsive: &[i32]) -> SignedDuration {
    let is_starting = |ordinal: &i32| {
        let created = observed.pods.get(ordinal).and_then(|pod| pod.created);
        created.is_some_and(|created| observed.now.duration_since(created) < STARTUP_GRACE)
    };
    if observed.problem.is_none() && unresponsive.iter().any(is_starting) { STARTUP_GRACE } else { ELECTION_GRACE }
}

fn lost_message(observed: &Observed, alive: usize, count: usize) -> String {
    let problem = observed.problem.as_ref().map(|problem| format!("; {problem}")).unwrap_or_default();
    let done = observed.resource.status.as_ref().and_then(|status| status.recovered_from.as_ref());
    let remedy = if observed.resource.annotations().get(RECOVER_FROM).is_some_and(|wanted| done == Some(wanted)) {
        format!(
            "specify another backup in the annotation {RECOVER_FROM}, or remove it and set it again, because its \
             current value was already used for a recovery"
        )
    } else {
        format!("set the annotation {RECOVER_FROM} to the URL of a backup, or of a directory of backups")
    };
    format!(
        "{alive} of {count} voters respond, too few for a quorum. If the others return with their volumes, the \
         cluster recovers automatically. If they are lost, {remedy}: a new cluster is restored from the backup, and \
         changes after the backup are lost{problem}"
    )
}
