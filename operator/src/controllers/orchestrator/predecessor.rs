//! Decides how an Orchestrator without volumes starts, given the data of its predecessors. Does no I/O.
//!
//! A predecessor is an earlier cluster of an Orchestrator with the same namespace and name. A cluster's ID contains the
//! name. Its heartbeat and its backups contain a member's address, which has both. Releases up to 0.6 recorded no
//! address, so their clusters count as predecessors if they have the name and used the same storage.

use std::collections::BTreeSet;

use crd::{BootstrapPolicy, ConditionType, Orchestrator, RestoreStatus, reason};
use kube::ResourceExt as _;
use protocol::v1::StoredCluster;

use super::{
    member_client::StoredBackup,
    observed::{Observed, RECOVER_FROM},
    plan::Step,
    search::{Found, Search},
    status::storage_failure,
};
use crate::runtime::{conditions::ConditionUpdate, health, orchestrators::member_domain};

/// Number of heartbeats that a cluster must miss to count as stopped. At the default interval this is 4 minutes, which
/// outlasts the restart of a single member.
const MISSED_HEARTBEATS: u64 = 8;
/// Maximum time to wait beyond the first missed heartbeat. It limits the wait for the hourly heartbeats of 0.6.
const MAX_OVERDUE_MS: u64 = 600_000;
/// Time after an Orchestrator's creation in which the terminating pods of its predecessor may still write heartbeats.
const TERMINATION_MS: u64 = 60_000;
/// Number of hex digits that follow the Orchestrator's name in a cluster ID.
const ID_DIGITS: usize = 10;

const RESTORE_LINE: &str = "`bootstrap: {policy: RestoreOrEmpty}`";
const EMPTY_LINE: &str = "`bootstrap: {policy: Empty}`";

/// The way in which a new cluster starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// `warning` names the data that is abandoned, or that may have been overlooked.
    Empty {
        warning: Option<String>,
    },
    Restore {
        url: String,
        source_cluster: Option<String>,
    },
    /// A cluster already had the chosen ID, and lost its volume before the status recorded it.
    WithAnotherId,
    /// The cluster does not start yet.
    Hold(Step),
}

/// Returns the step of a plan that lacks the result of a search.
pub(super) fn searching() -> Step {
    Step::Wait { reason: reason::BOOTSTRAPPING, message: "looking for the data of a previous cluster".to_owned() }
}

/// Decides how the cluster with the ID `chosen` starts. The result depends only on the arguments.
pub(super) fn decide(observed: &Observed, chosen: &str) -> Start {
    let bootstrap = observed.resource.spec.bootstrap.clone().unwrap_or_default();
    if let Some(recovery) = bootstrap.recovery {
        return Start::Restore { url: recovery.url, source_cluster: recovery.cluster_id };
    }
    let policy = bootstrap.policy.unwrap_or_default();
    if policy == BootstrapPolicy::Empty {
        return Start::Empty { warning: None };
    }
    let unreadable = |reason, message: String| {
        stuck(reason, format!("{message}. The cluster starts once it can look there for the data of a previous one"))
    };
    match &observed.search {
        None => Start::Hold(searching()),
        Some(Search::StorageUnreadable(error)) => {
            let failure = storage_failure(error);
            unreadable(failure.reason, format!("spec.storage: {}", failure.message))
        }
        Some(Search::BackupsUnreadable(error)) => {
            unreadable(reason::BACKUP_FAILED, format!("spec.backup.url: {error}; check that URL and its credentials"))
        }
        Some(Search::Found(Found { backups, clusters: None })) => with_old_member(&observed.resource, backups),
        Some(Search::Found(Found { backups, clusters: Some(clusters) })) => {
            if clusters.iter().any(|cluster| cluster.cluster_id == chosen) {
                return Start::WithAnotherId;
            }
            with_predecessors(observed, policy, &predecessors(&observed.resource, clusters), backups)
        }
    }
}

/// Returns the clusters that are or may be predecessors of the Orchestrator.
fn predecessors<'a>(orchestrator: &Orchestrator, clusters: &'a [StoredCluster]) -> Vec<&'a StoredCluster> {
    let domain = member_domain(&orchestrator.namespace().unwrap_or_default(), &orchestrator.name_any());
    let is_ours = |cluster: &&StoredCluster| cluster.address.ends_with(&domain);
    let may_be_ours = |cluster: &&StoredCluster| {
        is_ours(cluster) || (cluster.address.is_empty() && has_name_of(orchestrator, &cluster.cluster_id))
    };
    let used_this_storage = |cluster: &&StoredCluster| cluster.in_storage || cluster.other_storage_url.is_empty();
    let here: Vec<_> = clusters.iter().filter(may_be_ours).filter(used_this_storage).collect();
    // A namesake with another storage is a predecessor if the storage URL is wrong, or else belongs to another
    // Kubernetes cluster. The URL is right if a predecessor has used it.
    if here.is_empty() { clusters.iter().filter(is_ours).collect() } else { here }
}

/// Returns whether the operator could have chosen `cluster_id` for an Orchestrator with this name.
fn has_name_of(orchestrator: &Orchestrator, cluster_id: &str) -> bool {
    cluster_id.rsplit_once('-').is_some_and(|(name, digits)| {
        name == orchestrator.name_any() && digits.len() == ID_DIGITS && digits.bytes().all(|it| it.is_ascii_hexdigit())
    })
}

fn with_predecessors(
    observed: &Observed,
    policy: BootstrapPolicy,
    predecessors: &[&StoredCluster],
    backups: &[StoredBackup],
) -> Start {
    let Some(latest) = predecessors.iter().min_by_key(|cluster| cluster.silent_ms) else {
        return Start::Empty { warning: None };
    };
    let with_cluster = |backup| Some((backup, cluster_of(backup, predecessors)?));
    let newest = backups.iter().find_map(with_cluster);
    let running = predecessors.iter().find(|cluster| is_running(cluster));
    if let Some(running) = running.filter(|_| policy == BootstrapPolicy::RestoreOrEmpty) {
        return Start::Hold(wait_until_stopped(observed, running, newest.map(|(backup, _)| backup)));
    }
    let Some((backup, cluster)) = newest else {
        let backed_up = predecessors.iter().find(|cluster| cluster.took_backups);
        return without_backup(policy, backed_up.unwrap_or(latest));
    };
    let found = format!("the previous cluster {} left the backup {}", cluster.cluster_id, backup.url);
    if let Some(doubt) = storage_doubt(cluster) {
        let line = recovery_line(&backup.url);
        let remedy = format!("To restore it once that cluster has stopped and its data is here, set {line}");
        return needs_choice(&format!("{found}, but {doubt}. {remedy}"));
    }
    if policy == BootstrapPolicy::RestoreOrEmpty {
        return Start::Restore { url: backup.url.clone(), source_cluster: None };
    }
    needs_choice(&format!("{found}. To restore it, set {RESTORE_LINE}"))
}

fn cluster_of<'a>(backup: &StoredBackup, clusters: &[&'a StoredCluster]) -> Option<&'a StoredCluster> {
    clusters.iter().copied().find(|cluster| cluster.cluster_id == backup.cluster_id)
}

/// Returns why this storage cannot show that `cluster` has stopped, if so.
fn storage_doubt(cluster: &StoredCluster) -> Option<String> {
    if !cluster.other_storage_url.is_empty() {
        return Some(format!("it used the storage {}, not spec.storage.url", cluster.other_storage_url));
    }
    (!cluster.in_storage).then(|| "spec.storage has none of its data".to_owned())
}

fn without_backup(policy: BootstrapPolicy, cluster: &StoredCluster) -> Start {
    let found = format!("the previous cluster {} left data in spec.storage", cluster.cluster_id);
    let line = recovery_line("URL");
    if cluster.took_backups {
        let remedy = format!("To restore one, correct spec.backup.url, or set {line}");
        return needs_choice(&format!("{found} and took backups, but none is at spec.backup.url. {remedy}"));
    }
    if policy == BootstrapPolicy::RestoreOrEmpty {
        return Start::Empty { warning: Some(format!("{found}, but no backup; starting empty")) };
    }
    needs_choice(&format!("{found}, but no backup was found. To recover it, bring back its volumes, or set {line}"))
}

/// Decides for a member of release 0.6 or earlier, which cannot tell whose backups it lists or whether their cluster
/// is running.
fn with_old_member(orchestrator: &Orchestrator, backups: &[StoredBackup]) -> Start {
    let Some(backup) = backups.iter().find(|backup| has_name_of(orchestrator, &backup.cluster_id)) else {
        let warning = "the members' image is older than 0.7, and cannot look for a previous cluster in spec.storage; \
                       no backup was found, so the cluster starts empty";
        return Start::Empty { warning: Some(warning.to_owned()) };
    };
    needs_choice(&format!(
        "the backup {} may be of a previous cluster. The members' image is older than 0.7, and cannot check that, or \
         that the cluster has stopped. To restore the backup, set {}",
        backup.url,
        recovery_line(&backup.url)
    ))
}

/// Returns the time without a heartbeat after which `cluster` counts as stopped.
fn silence_limit_ms(cluster: &StoredCluster) -> u64 {
    let interval = cluster.heartbeat_interval_ms;
    interval.saturating_mul(MISSED_HEARTBEATS).min(interval.saturating_add(MAX_OVERDUE_MS))
}

fn is_running(cluster: &StoredCluster) -> bool {
    cluster.in_storage && cluster.silent_ms < silence_limit_ms(cluster)
}

/// Waits for the heartbeat of `cluster` to expire. That needs a user if the cluster has outlived this Orchestrator's
/// creation. The message has no countdown, which would change the status on every reconcile.
fn wait_until_stopped(observed: &Observed, cluster: &StoredCluster, newest: Option<&StoredBackup>) -> Step {
    let limit = match silence_limit_ms(cluster) / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} minutes", seconds.div_ceil(60)),
    };
    let (next, line) = match newest {
        Some(backup) => (format!("the backup {} is restored", backup.url), recovery_line(&backup.url)),
        None => ("it has no backup to restore; this cluster continues".to_owned(), EMPTY_LINE.to_owned()),
    };
    let rest =
        format!("{next} once it has written no heartbeat for {limit}. If you know that it has stopped, set {line}");

    let created = observed.resource.creation_timestamp().map_or(observed.now, |time| time.0);
    let age_ms = u64::try_from(observed.now.duration_since(created).as_millis()).unwrap_or(0);
    let (reason, id) = (reason::PREDECESSOR_RUNNING, &cluster.cluster_id);
    if cluster.silent_ms.saturating_add(TERMINATION_MS) < age_ms {
        let message = format!("spec.storage: the previous cluster {id} is still running elsewhere, so stop it; {rest}");
        return Step::Stuck { reason, message };
    }
    Step::Wait { reason, message: format!("the previous cluster {id} may still be running; {rest}") }
}

fn recovery_line(url: &str) -> String {
    format!("`bootstrap: {{recovery: {{url: '{url}'}}}}`")
}

fn needs_choice(situation: &str) -> Start {
    stuck(reason::PREDECESSOR_FOUND, format!("spec.bootstrap: {situation}. To start empty, set {EMPTY_LINE}"))
}

fn stuck(reason: &'static str, message: String) -> Start {
    Start::Hold(Step::Stuck { reason, message })
}

/// Describes the restore of `backup`, including the newer backups in `found` that it passes over. Those are the
/// backups of the same cluster, of other clusters of its Orchestrator, and of this Orchestrator's predecessors.
pub(super) fn describe_restore(orchestrator: &Orchestrator, backup: &StoredBackup, found: &Found) -> RestoreStatus {
    fn domain(cluster: &StoredCluster) -> Option<&str> {
        Some(cluster.address.split_once('.')?.1)
    }
    let clusters = found.clusters.as_deref().unwrap_or_default();
    let source = clusters.iter().find(|cluster| cluster.cluster_id == backup.cluster_id).and_then(domain);
    let mut related = predecessors(orchestrator, clusters);
    related.extend(clusters.iter().filter(|cluster| source.is_some() && domain(cluster) == source));
    let is_newer = |other: &&StoredBackup| {
        if other.cluster_id == backup.cluster_id {
            return other.index > backup.index;
        }
        let is_related = match clusters.iter().find(|cluster| cluster.cluster_id == other.cluster_id) {
            Some(_known) => cluster_of(other, &related).is_some(),
            None => has_name_of(orchestrator, &other.cluster_id),
        };
        is_related && other.taken_at_ms > backup.taken_at_ms
    };
    let newer: Vec<&StoredBackup> = found.backups.iter().filter(is_newer).collect();
    // A backup may have been listed twice, or copied to another directory.
    let distinct: BTreeSet<_> = newer.iter().map(|other| (&other.cluster_id, other.index)).collect();
    RestoreStatus {
        backup: backup.url.clone(),
        newer_backups: i32::try_from(distinct.len()).unwrap_or(i32::MAX),
        newest_backup: newer.iter().max_by_key(|other| other.taken_at_ms).map(|other| other.url.clone()),
    }
}

/// Returns a message if the restore passed over newer backups.
pub(super) fn skipped_message(restore: &RestoreStatus) -> Option<String> {
    let newest = restore.newest_backup.as_ref()?;
    Some(format!("restoring {} passed over newer backups ({}), up to {newest}", restore.backup, restore.newer_backups))
}

/// Returns the conditions that follow from a search or a restore.
pub(super) fn conditions(observed: &Observed) -> Vec<ConditionUpdate> {
    let mut updates = Vec::new();
    match &observed.search {
        Some(Search::StorageUnreadable(error)) => updates.push(storage_failure(error)),
        Some(Search::Found(_) | Search::BackupsUnreadable(_)) => {
            let condition = ConditionType::StorageHealthy;
            let message = "the cluster is not bootstrapped yet".to_owned();
            updates.push(ConditionUpdate { condition, status: None, reason: reason::BOOTSTRAPPING, message });
        }
        None => {}
    }
    // Removing the request acknowledges the note. `status.restore` keeps the facts.
    let orchestrator = &observed.resource;
    let request = if orchestrator.annotations().contains_key(RECOVER_FROM) {
        Some(RECOVER_FROM)
    } else {
        orchestrator.spec.bootstrap.as_ref().and_then(|it| it.recovery.as_ref()).map(|_| "spec.bootstrap.recovery")
    };
    let skipped = orchestrator.status.as_ref().and_then(|status| skipped_message(status.restore.as_ref()?));
    if let Some((request, skipped)) = request.zip(skipped).filter(|_| observed.is_bootstrapped()) {
        let message = format!("{request}: {skipped}; if that was intended, remove {request}");
        updates.extend(health::note(reason::NEWER_BACKUPS_SKIPPED, message));
    }
    updates
}
