//! Computes an Orchestrator's status from its observed state and plan.

mod members;

use crd::{
    Access, AccessStatus, BackupStatus, ClassBacklog, ConditionType, Kind, MemberRole, MemberStatus,
    OrchestratorStatus, RollStatus, reason,
};
use kube::ResourceExt as _;

use super::{
    access::Stage,
    backups::BACKUP,
    objects,
    observed::{MemberReport, Observed, Pod, RECOVER_FROM},
    plan::{Plan, Step, healthy},
    quorum::{self, Quorum},
};
use crate::runtime::{
    Error,
    conditions::{self, ConditionUpdate},
    health::{self, Availability, PodGroup},
    labels::{Component, selector_text},
    pods::problem_reason,
    volumes,
};

pub(crate) use members::storage_reason;
pub(super) use members::{is_checking_storage, storage_failure};

/// Returns the status. `failed` is the error from executing the plan, if any.
pub(crate) fn status(
    observed: &Observed,
    plan: &Plan,
    backup: Option<BackupStatus>,
    failed: Option<&Error>,
) -> OrchestratorStatus {
    let before = observed.resource.status.clone().unwrap_or_default();
    let leader = observed.leader();
    let generation = observed.resource.metadata.generation;
    let backlog = leader.map(|(_, leader)| leader.backlog.clone());
    let voters = leader.map_or(before.voters, |(_, leader)| {
        let voters = leader.members.iter().filter(|member| member.voter).count();
        i32::try_from(voters).unwrap_or(i32::MAX)
    });
    let roll = plan.roll.as_ref().map(|roll| RollStatus {
        template: observed.template.clone(),
        updated: roll.updated,
        staged: roll.staged,
        aside: roll.exempt,
    });
    let mut updates = condition_updates(observed, plan, backup.as_ref(), failed);
    let warnings = crate::runtime::ignored::report(&observed.resource, &mut updates);
    // Removing the annotation and setting it again is a new request.
    let recovered_from = before.recovered_from.filter(|_| observed.resource.annotations().contains_key(RECOVER_FROM));
    OrchestratorStatus {
        observed_generation: generation,
        leader: leader.map(|(ordinal, _)| objects::pod_name(&observed.resource, ordinal)),
        term: leader.map(|(_, leader)| i64::try_from(leader.term).unwrap_or(i64::MAX)).or(before.term),
        voters,
        replicas: i32::try_from(observed.pods.len()).unwrap_or(i32::MAX),
        selector: Some(selector_text(Component::Orchestrator, &observed.resource.name_any())),
        ready_replicas: i32::try_from(observed.pods.values().filter(|pod| pod.ready).count()).unwrap_or(i32::MAX),
        members: members(observed, leader.map(|(_, leader)| leader)),
        backlog_segments: backlog
            .as_ref()
            .map(|backlog| round_down(backlog.iter().map(|(_, segments)| segments).sum())),
        backlog: backlog
            .unwrap_or_default()
            .into_iter()
            .map(|(class, segments)| ClassBacklog { class, segments: round_down(segments) })
            .collect(),
        roll,
        backup,
        recovered_from,
        volume_capacity: observed.capacity.clone(),
        storage_unused: super::storage_use::is_unused(observed),
        warnings,
        conditions: conditions::merge(Kind::Orchestrator, &before.conditions, &updates, generation, observed.now),
        ..before
    }
}

/// Rounds down to two significant digits, so that small changes in a count do not cause a status write.
pub(crate) fn round_down(number: u64) -> i64 {
    let mut scale = 1;
    while number / scale >= 100 {
        scale *= 10;
    }
    i64::try_from(number / scale * scale).unwrap_or(i64::MAX)
}

fn members(observed: &Observed, leader: Option<&MemberReport>) -> Vec<MemberStatus> {
    let member = |(ordinal, pod): (&i32, &Pod)| {
        let report = pod.report.as_ref().filter(|report| report.node_id != 0);
        let known = leader.zip(report).and_then(|(leader, report)| {
            let member = leader.members.iter().find(|member| member.node_id == report.node_id)?;
            Some((leader, member))
        });
        let role = match known {
            Some((leader, member)) if leader.node_id == member.node_id => MemberRole::Leader,
            Some((_, member)) if member.voter => MemberRole::Voter,
            Some(_) => MemberRole::Learner,
            None => MemberRole::None,
        };
        MemberStatus {
            name: objects::pod_name(&observed.resource, *ordinal),
            node_id: report.and_then(|report| i64::try_from(report.node_id).ok()),
            role,
            // Report a lag below 100 entries as 0. Such a lag is momentary and would change the status on every
            // reconcile.
            lag: known.and_then(|(_, member)| member.lag).map(|lag| if lag < 100 { 0 } else { round_down(lag) }),
            ready: report.is_some_and(|report| report.ready),
            version: report.map(|report| report.version.clone()),
        }
    };
    observed.pods.iter().map(member).collect()
}

fn condition_updates(
    observed: &Observed,
    plan: &Plan,
    backup: Option<&BackupStatus>,
    failed: Option<&Error>,
) -> Vec<ConditionUpdate> {
    let leader = observed.leader();
    let healthy = leader.map(|(_, leader)| healthy(observed, leader).len()).unwrap_or(0);
    let mut updates = vec![quorum(observed, healthy)];

    let (progressing, progress_reason, mut message) = progress(observed, plan);
    if let Some(error) = failed.filter(|error| error.is_transient()) {
        message = format!("{message}; last attempt: {}", error.message());
    }
    updates.push(match progressing {
        true => ConditionUpdate::yes(ConditionType::Progressing, progress_reason, message.clone()),
        false => ConditionUpdate::no(ConditionType::Progressing, progress_reason, message.clone()),
    });
    updates.push(match (&plan.step, leader) {
        (_, Some((_, leader))) if observed.is_bootstrapped() => readiness(observed, leader, healthy),
        (Step::Stuck { reason, message } | Step::Wait { reason, message }, _) => {
            ConditionUpdate::no(ConditionType::Ready, reason, message.clone())
        }
        (_other, _) => ConditionUpdate::no(ConditionType::Ready, progress_reason, message),
    });
    updates.push(degraded(observed, plan, failed));
    updates.push(if observed.resource.spec.paused {
        ConditionUpdate::yes(
            ConditionType::Paused,
            reason::PAUSED_BY_SPEC,
            "spec.paused is true; reconciliation is suspended",
        )
    } else {
        ConditionUpdate::no(ConditionType::Paused, reason::AS_EXPECTED, "")
    });
    updates.push(backups(observed, backup));
    updates.extend(members::condition_updates(observed));
    updates.extend(super::held_tenants::conditions(observed));
    updates.extend(super::predecessor::conditions(observed));
    updates.extend(crate::controllers::garbage::report::conditions(observed.resource.status.as_ref()));
    updates.push(secured(observed));
    updates
}

/// Returns the Secured condition: whether members require a client certificate.
fn secured(observed: &Observed) -> ConditionUpdate {
    let condition = ConditionType::Secured;
    let Stage { access: AccessStatus { wanted, members, .. }, awaited, reached, .. } = &observed.stage;
    let is_chosen = observed.resource.spec.access.is_some();
    match (wanted, awaited) {
        (_, Some(pool)) => ConditionUpdate::no(
            condition,
            reason::ACCESS_CHANGING,
            format!("{wanted} mode starts once all pods of ScanWorker {pool} are replaced; see its conditions"),
        ),
        (_, None) if !reached => ConditionUpdate::no(
            condition,
            reason::ACCESS_CHANGING,
            format!("changing spec.access to {wanted}: members are restarting in mode {members}"),
        ),
        (Access::Strict, None) => ConditionUpdate::yes(condition, reason::AS_EXPECTED, "clients need a certificate"),
        (Access::Both, None) => ConditionUpdate::no(
            condition,
            reason::ACCESS_OPEN,
            "spec.access is both: clients without a certificate have full access",
        ),
        (Access::Open, None) if is_chosen => ConditionUpdate::no(
            condition,
            reason::ACCESS_OPEN,
            "spec.access is open: any client that reaches port 7601 of a member has full access",
        ),
        (Access::Open, None) => ConditionUpdate::no(
            condition,
            reason::ACCESS_NOT_CHOSEN,
            "any client that reaches port 7601 of a member has full access, and spec.access is not set; set \
             spec.access to strict, which causes no downtime, or to open",
        ),
    }
}

/// Returns a note if `spec.bootstrap.recovery` was ignored because a cluster already existed.
fn adoption_note(observed: &Observed) -> &'static str {
    let adopted = observed.resource.status.as_ref().is_some_and(|status| status.adopted);
    if adopted && observed.resource.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.recovery.is_some()) {
        "; this cluster was adopted from retained volumes, so spec.bootstrap.recovery was ignored"
    } else {
        ""
    }
}

/// Returns the report for `Ready` of a cluster with a leader and `healthy` voters that have caught up.
fn readiness(observed: &Observed, leader: &MemberReport, healthy: usize) -> ConditionUpdate {
    let voters = leader.members.iter().filter(|member| member.voter).count();
    let wanted = usize::try_from(observed.resource.spec.replicas).unwrap_or(0);
    match Availability::of(&[PodGroup { serving: healthy, needed: voters / 2 + 1, wanted }]) {
        Availability::Full => {
            let note = adoption_note(observed);
            Availability::Full.report(format!("{wanted} of {wanted} members are healthy and have caught up{note}"))
        }
        Availability::Partial => Availability::Partial.report(format!("{healthy} of {wanted} members have caught up")),
        Availability::Unavailable => {
            let message = format!("{healthy} of {voters} voters have caught up, too few to keep a leader");
            ConditionUpdate::no(ConditionType::Ready, reason::NO_LEADER, message)
        }
    }
}

fn quorum(observed: &Observed, healthy: usize) -> ConditionUpdate {
    let condition = ConditionType::QuorumHealthy;
    if !observed.is_bootstrapped() {
        return match observed.resource.status.as_ref().and_then(|status| status.recovery.as_ref()) {
            Some(recovery) => ConditionUpdate::no(
                condition,
                reason::RECOVERING,
                format!(
                    "cluster {} is lost; a new one is being restored from {}",
                    recovery.lost_cluster_id, recovery.backup
                ),
            ),
            None => {
                let message = "the cluster is not bootstrapped yet".to_owned();
                ConditionUpdate { condition, status: None, reason: reason::BOOTSTRAPPING, message }
            }
        };
    }
    if let Some((_, leader)) = observed.leader() {
        let voters = leader.members.iter().filter(|member| member.voter).count();
        let message = format!("{healthy} of {voters} voters have caught up");
        return if healthy > voters / 2 {
            ConditionUpdate::yes(condition, reason::AS_EXPECTED, message)
        } else {
            ConditionUpdate::no(condition, reason::MEMBER_UNHEALTHY, message)
        };
    }
    match quorum::quorum(observed) {
        Quorum::Undecided { reason, message } => ConditionUpdate { condition, status: None, reason, message },
        Quorum::Leaderless { message } => ConditionUpdate::no(condition, reason::NO_LEADER, message),
        Quorum::Lost { message, .. } => ConditionUpdate::no(condition, reason::QUORUM_LOST, message),
    }
}

/// Returns whether a change is in progress, with its reason and message.
fn progress(observed: &Observed, plan: &Plan) -> (bool, &'static str, String) {
    let name = observed.resource.name_any();
    if let Some(roll) = plan.roll.as_ref().filter(|roll| roll.staged) {
        let (progress_reason, cause) = if observed.resource.spec.paused {
            (reason::PAUSED_BY_SPEC, "spec.paused is true".to_owned())
        } else if roll.waiting_for.is_empty() {
            (reason::UPGRADE_STAGED, "the update starts when all members are healthy, or in a minute".to_owned())
        } else {
            (reason::UPGRADE_STAGED, format!("the update waits for Orchestrator {}", roll.waiting_for.join(", ")))
        };
        let message = format!(
            "an operator upgrade changed the pod template; {} of {} pods are up to date; {cause}",
            roll.updated,
            observed.pods.len()
        );
        return (true, progress_reason, message);
    }
    let rolled =
        plan.roll.as_ref().map(|roll| format!("{} of {} pods are up to date", roll.updated, observed.pods.len()));
    match &plan.step {
        Step::Nothing if !plan.resize.is_empty() => (true, reason::RESIZING, "volumes are being expanded".to_owned()),
        Step::Nothing => (false, reason::AS_EXPECTED, String::new()),
        Step::Wait { reason, message } => (true, reason, message.clone()),
        Step::Stuck { reason, message } => (false, reason, message.clone()),
        Step::ChooseClusterId { .. } | Step::RecordCluster { .. } | Step::Bootstrap { .. } => {
            (true, reason::BOOTSTRAPPING, format!("cluster {name} is being bootstrapped"))
        }
        Step::Restore { url, .. } => (true, reason::RECOVERING, format!("restoring the backup at {url}")),
        Step::FindBackup { from, .. } => (true, reason::RECOVERING, format!("looking for the backup at {from}")),
        Step::CancelRecovery { lost_cluster_id, cause } => {
            (true, reason::RECOVERING, format!("recovery of cluster {lost_cluster_id} was cancelled: {cause}"))
        }
        Step::DeleteSet { .. } | Step::DeleteClaim { .. } => {
            (true, reason::RECOVERING, "deleting the pods and volumes of the lost cluster".to_owned())
        }
        Step::Join { ordinal, .. } | Step::AddLearner { ordinal, .. } | Step::Promote { ordinal, .. } => {
            (true, reason::SCALING, format!("{name}-orchestrator-{ordinal} is joining the cluster"))
        }
        Step::RemoveMember { name, .. } => (true, reason::SCALING, format!("{name} is being removed")),
        Step::TransferLeader { name, .. } => (true, reason::ROLLING, format!("transferring leadership to {name}")),
        Step::DeletePod { ordinal, .. } => {
            (true, reason::ROLLING, format!("replacing {name}-orchestrator-{ordinal}; {}", rolled.unwrap_or_default()))
        }
    }
}

fn degraded(observed: &Observed, plan: &Plan, failed: Option<&Error>) -> ConditionUpdate {
    let condition = ConditionType::Degraded;
    if let Some(error) = failed.filter(|error| !error.is_transient() && !error.is_conflict()) {
        let recovers = matches!(plan.step, Step::FindBackup { .. } | Step::Restore { .. });
        let reason = match error {
            Error::NameTaken { .. } => reason::NAME_TAKEN,
            error if volumes::is_resize_rejection(error) => reason::RESIZE_REFUSED,
            Error::Api { .. } => reason::API_REFUSED,
            Error::Cluster { .. } | Error::Other(_) if recovers => reason::RECOVERY_FAILED,
            // A call to a member that is stopping can fail with any code.
            Error::Cluster { .. } => return health::delay(reason::ORCHESTRATOR_UNREACHABLE, error.message()),
            Error::Other(_) => reason::ORCHESTRATOR_UNREACHABLE,
        };
        return ConditionUpdate::yes(condition, reason, error.message());
    }
    match &plan.step {
        Step::Stuck { reason, message } => ConditionUpdate::yes(condition, reason, message.clone()),
        Step::Wait { reason: reason::PODS_NOT_STARTING | reason::SECRET_MISSING, message } => {
            let reason = problem_reason(message);
            ConditionUpdate::yes(condition, reason, message.clone())
        }
        // A pod that is being replaced is expected to be down.
        Step::Wait { reason, message } if *reason == reason::MEMBER_UNHEALTHY && plan.roll.is_none() => {
            health::delay(reason, message.clone())
        }
        _fine => match (&observed.problem, observed.pods.is_empty()) {
            (Some(problem), false) => ConditionUpdate::yes(condition, problem_reason(problem), problem.clone()),
            _ => match &observed.resize_error {
                Some(cause) => ConditionUpdate::yes(condition, reason::RESIZE_REFUSED, cause.clone()),
                None => ConditionUpdate::no(condition, reason::AS_EXPECTED, ""),
            },
        },
    }
}

fn backups(observed: &Observed, backup: Option<&BackupStatus>) -> ConditionUpdate {
    let condition = ConditionType::BackupHealthy;
    let Some(spec) = &observed.resource.spec.backup else {
        let annotation_note = match observed.resource.annotations().contains_key(BACKUP) {
            true => format!(", and the annotation {BACKUP} has no effect"),
            false => String::new(),
        };
        let message = format!("spec.backup is not set; there are no backups{annotation_note}");
        return ConditionUpdate::yes(condition, reason::NOT_CONFIGURED, message);
    };
    let Some(backup) = backup else {
        let message = "waiting for the first backup".to_owned();
        return ConditionUpdate { condition, status: None, reason: reason::UNKNOWN, message };
    };
    if let Some(error) = &backup.error {
        return ConditionUpdate::no(condition, reason::BACKUP_FAILED, format!("spec.backup: {error}"));
    }
    let interval = spec.interval.duration().unwrap_or_default();
    let since = backup.last_time.as_ref().map(|time| observed.now.duration_since(time.0));
    let limit = jiff::SignedDuration::try_from(interval.saturating_mul(2)).unwrap_or(jiff::SignedDuration::MAX);
    match since {
        Some(since) if since > limit => ConditionUpdate::no(
            condition,
            reason::BACKUP_OVERDUE,
            format!("the newest backup is older than twice spec.backup.interval ({})", spec.interval),
        ),
        Some(_) => ConditionUpdate::yes(condition, reason::AS_EXPECTED, format!("stored backups: {}", backup.kept)),
        None => ConditionUpdate {
            condition,
            status: None,
            reason: reason::UNKNOWN,
            message: "there is no backup yet".to_owned(),
        },
    }
}

#[cfg(test)]
mod tests;
