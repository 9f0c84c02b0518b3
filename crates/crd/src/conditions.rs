//! Defines the status conditions of each resource kind, their meanings and their `reason` values.
//!
//! Every kind has `Ready`, `Progressing`, `Degraded` and `Paused` from its first reconcile, so that
//! `kubectl wait --for=condition=Ready` always has a condition to wait for. A condition's message names the field at
//! fault and the remedy.

use std::fmt;

pub use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use ConditionType::{
    BackupHealthy, CellsHealthy, Complete, Degraded, Fresh, Interrupted, Listed, Paused, Progressing, QuorumHealthy,
    Ready, RulesValid, ScalingActive, Secured, SourceBuilt, StorageHealthy, WebReady,
};

/// A kind of Dragnet custom resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Orchestrator,
    ScanWorker,
    BatchDataset,
    Site,
    Corpus,
    YaraRuleset,
    AlertDestination,
    Credential,
    SuppressionList,
}

/// All kinds, in the order in which a user creates them.
pub const KINDS: [Kind; 9] = [
    Kind::Orchestrator,
    Kind::ScanWorker,
    Kind::BatchDataset,
    Kind::Site,
    Kind::Corpus,
    Kind::YaraRuleset,
    Kind::AlertDestination,
    Kind::Credential,
    Kind::SuppressionList,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConditionType {
    Ready,
    Progressing,
    Degraded,
    Paused,
    QuorumHealthy,
    BackupHealthy,
    StorageHealthy,
    Secured,
    ScalingActive,
    SourceBuilt,
    Fresh,
    CellsHealthy,
    WebReady,
    Listed,
    RulesValid,
    Complete,
    Interrupted,
}

impl ConditionType {
    pub fn as_str(self) -> &'static str {
        match self {
            Ready => "Ready",
            Progressing => "Progressing",
            Degraded => "Degraded",
            Paused => "Paused",
            QuorumHealthy => "QuorumHealthy",
            BackupHealthy => "BackupHealthy",
            StorageHealthy => "StorageHealthy",
            Secured => "Secured",
            ScalingActive => "ScalingActive",
            SourceBuilt => "SourceBuilt",
            Fresh => "Fresh",
            CellsHealthy => "CellsHealthy",
            WebReady => "WebReady",
            Listed => "Listed",
            RulesValid => "RulesValid",
            Complete => "Complete",
            Interrupted => "Interrupted",
        }
    }

    /// Describes what the status `True` means.
    pub fn meaning(self) -> &'static str {
        match self {
            Ready => {
                "the resource can do its job; if it is also Degraded, the reason and message are those of Degraded"
            }
            Progressing => "the operator is applying a change or waiting for it to take effect",
            Degraded => "the configuration or a dependency has a fault; the message gives the field and the remedy",
            Paused => "reconciliation is suspended by spec.paused; the status is still updated",
            QuorumHealthy => "a majority of members responds, agrees on a leader and has caught up",
            BackupHealthy => "the newest backup is not older than twice the backup interval",
            StorageHealthy => "the leader can access object storage; lastTransitionTime shows when that last changed",
            Secured => "members require a client certificate (mTLS)",
            ScalingActive => "the autoscaler adjusts the number of pods to the backlog",
            SourceBuilt => "the newest build of the source succeeded",
            Fresh => "the served version is no older than spec.maxAge or spec.build.schedule allows",
            CellsHealthy => "every cell has joined the site and responds to the router",
            WebReady => "every pod of spec.web is ready and up to date; the message is the server's URL",
            Listed => "at least one listing of the corpus completed, and the last listing did not fail",
            RulesValid => "all rules compile",
            Complete => "every file of every corpus has a result or a recorded exception for this version",
            Interrupted => "present only while work is held up; the grace period of Ready starts at lastTransitionTime",
        }
    }
}

impl fmt::Display for ConditionType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Kind {
    /// Returns the conditions that the status of this kind always has.
    pub fn conditions(self) -> &'static [ConditionType] {
        match self {
            Self::Orchestrator => {
                &[Ready, Progressing, Degraded, Paused, QuorumHealthy, BackupHealthy, StorageHealthy, Secured, WebReady]
            }
            Self::ScanWorker => &[Ready, Progressing, Degraded, Paused, ScalingActive],
            Self::BatchDataset => &[Ready, Progressing, Degraded, Paused, SourceBuilt, Fresh],
            Self::Site => &[Ready, Progressing, Degraded, Paused, CellsHealthy, WebReady],
            Self::Corpus => &[Ready, Progressing, Degraded, Paused, Listed],
            Self::YaraRuleset => &[Ready, Progressing, Degraded, Paused, RulesValid, Complete],
            Self::AlertDestination | Self::Credential | Self::SuppressionList => {
                &[Ready, Progressing, Degraded, Paused]
            }
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Orchestrator => "Orchestrator",
            Self::ScanWorker => "ScanWorker",
            Self::BatchDataset => "BatchDataset",
            Self::Site => "Site",
            Self::Corpus => "Corpus",
            Self::YaraRuleset => "YaraRuleset",
            Self::AlertDestination => "AlertDestination",
            Self::Credential => "Credential",
            Self::SuppressionList => "SuppressionList",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Machine-readable condition reasons. They are stable, unlike the messages that accompany them.
pub mod reason {
    /// No problem was found.
    pub const AS_EXPECTED: &str = "AsExpected";
    /// The feature is not configured.
    pub const NOT_CONFIGURED: &str = "NotConfigured";
    /// The operator has not checked yet, or the check failed.
    pub const UNKNOWN: &str = "Unknown";
    /// The members accept unauthenticated clients, and `spec.access` is not set.
    pub const ACCESS_NOT_CHOSEN: &str = "AccessNotChosen";
    /// The members accept unauthenticated clients, as `spec.access` specifies.
    pub const ACCESS_OPEN: &str = "AccessOpen";
    /// Members and workers are being switched to the mode in `spec.access`.
    pub const ACCESS_CHANGING: &str = "AccessChanging";
    /// `spec.paused` is true.
    pub const PAUSED_BY_SPEC: &str = "PausedBySpec";
    /// The stored object is invalid. The message names the field.
    pub const INVALID_SPEC: &str = "InvalidSpec";
    /// A referenced object does not exist.
    pub const REFERENCE_NOT_FOUND: &str = "ReferenceNotFound";
    /// No Orchestrator is specified, and the namespace has more than one.
    pub const ORCHESTRATOR_AMBIGUOUS: &str = "OrchestratorAmbiguous";
    /// The Orchestrator does not respond.
    pub const ORCHESTRATOR_UNREACHABLE: &str = "OrchestratorUnreachable";
    /// The Orchestrator is overloaded. The request is retried.
    pub const ORCHESTRATOR_BUSY: &str = "OrchestratorBusy";
    /// A Secret, or a key in it, is missing.
    pub const SECRET_MISSING: &str = "SecretMissing";
    /// Object storage denied access. Check the credentials and permissions.
    pub const STORAGE_REFUSED: &str = "StorageRefused";
    /// Object storage does not respond, or returns errors.
    pub const STORAGE_UNREACHABLE: &str = "StorageUnreachable";
    /// The operator cannot create an object because the name is taken. The existing object does not belong to this
    /// resource.
    pub const NAME_TAKEN: &str = "NameTaken";
    /// The API server rejected a write by the operator.
    pub const API_REFUSED: &str = "ApiRefused";
    /// Pods cannot be created or started, for example because of an image, volume, quota or node capacity. The message
    /// quotes Kubernetes.
    pub const PODS_NOT_STARTING: &str = "PodsNotStarting";
    /// Pods are being created or do not respond yet.
    pub const WAITING_FOR_PODS: &str = "WaitingForPods";
    /// A rolling update is in progress.
    pub const ROLLING: &str = "Rolling";
    /// Members or pods are being added or removed.
    pub const SCALING: &str = "Scaling";
    /// Volumes are being expanded.
    pub const RESIZING: &str = "Resizing";
    /// A volume cannot be expanded.
    pub const RESIZE_REFUSED: &str = "ResizeRefused";
    /// A Credential needs a new token, and the operator waits before issuing it.
    pub const ROTATION_PENDING: &str = "RotationPending";
    /// A new cluster is being bootstrapped.
    pub const BOOTSTRAPPING: &str = "Bootstrapping";
    /// A cluster is being restored from a backup.
    pub const RECOVERING: &str = "Recovering";
    /// A previous cluster of this Orchestrator has left data. `spec.bootstrap` must say whether to restore it.
    pub const PREDECESSOR_FOUND: &str = "PredecessorFound";
    /// A previous cluster of this Orchestrator has a recent heartbeat, so the new one does not start yet.
    pub const PREDECESSOR_RUNNING: &str = "PredecessorRunning";
    /// The cluster was restored from a backup that was not the newest.
    pub const NEWER_BACKUPS_SKIPPED: &str = "NewerBackupsSkipped";
    /// The requested recovery cannot be carried out.
    pub const RECOVERY_FAILED: &str = "RecoveryFailed";
    /// Too few members remain for a quorum. Recovery must be requested explicitly.
    pub const QUORUM_LOST: &str = "QuorumLost";
    /// Members respond, but no leader is known.
    pub const NO_LEADER: &str = "NoLeader";
    /// Some members are down or lag behind. QuorumHealthy shows whether a majority is healthy.
    pub const MEMBER_UNHEALTHY: &str = "MemberUnhealthy";
    /// A member returned with an empty volume and is being replaced.
    pub const MEMBER_REPLACED: &str = "MemberReplaced";
    /// The newest backup is too old.
    pub const BACKUP_OVERDUE: &str = "BackupOverdue";
    /// The last backup failed.
    pub const BACKUP_FAILED: &str = "BackupFailed";
    /// An operator upgrade changed the pod template. The rolling update waits until the rolling updates of other
    /// resources have finished.
    pub const UPGRADE_STAGED: &str = "UpgradeStaged";
    /// The pool has reached `autoscaling.minReplicas` or `maxReplicas`.
    pub const SCALING_LIMITED: &str = "ScalingLimited";
    /// The number of pods was recently set manually.
    pub const SCALED_BY_HAND: &str = "ScaledByHand";
    /// A build is running.
    pub const BUILDING: &str = "Building";
    /// A build failed.
    pub const BUILD_FAILED: &str = "BuildFailed";
    /// The served version is too old.
    pub const STALE: &str = "Stale";
    /// A version is being rolled out to the servers.
    pub const ROLLING_OUT: &str = "RollingOut";
    /// A rollout failed, and the previous version is served.
    pub const ROLLED_BACK: &str = "RolledBack";
    /// The requested version does not exist.
    pub const VERSION_NOT_FOUND: &str = "VersionNotFound";
    /// No version exists yet.
    pub const NO_VERSION: &str = "NoVersion";
    /// An Orchestrator is unsuitable as a cell of the Site. It accepts unauthenticated clients, shares the Site's
    /// storage, or belongs to another Site.
    pub const CELL_UNSUITABLE: &str = "CellUnsuitable";
    /// A cell has not joined the site yet, or does not respond.
    pub const CELL_UNREACHABLE: &str = "CellUnreachable";
    /// The router of a Site does not respond.
    pub const ROUTER_UNREACHABLE: &str = "RouterUnreachable";
    /// A tenant is moving to another cell.
    pub const MOVING: &str = "Moving";
    /// A tenant's move to another cell cannot continue, or a request to pin a tenant to a cell was rejected.
    pub const MOVE_BLOCKED: &str = "MoveBlocked";
    /// A listing is in progress.
    pub const LISTING: &str = "Listing";
    /// The last listing failed.
    pub const LISTING_FAILED: &str = "ListingFailed";
    /// A problem keeps the files of a corpus with gating rulesets pending.
    pub const GATE_HOLDING: &str = "GateHolding";
    /// A listing or scan of the corpus is due, and has not advanced.
    pub const WORK_STALLED: &str = "WorkStalled";
    /// The corpus was listed, but has no files.
    pub const NO_FILES: &str = "NoFiles";
    /// A worker ran out of memory, or its memory limit is below what its scanners may use.
    pub const INSUFFICIENT_MEMORY: &str = "InsufficientMemory";
    /// Scans of a corpus wait for a dataset that is not served yet, or its files wait to be checked against one.
    pub const WAITING_FOR_DATASET: &str = "WaitingForDataset";
    /// Some rules exceed a read budget, and wait for `dragnet rules approve`.
    pub const RULES_HELD: &str = "RulesHeld";
    /// The rules do not compile. The message shows the first error, with line and column.
    pub const RULES_BROKEN: &str = "RulesBroken";
    /// Some rules do not compile and were skipped because of `spec.skipInvalid`.
    pub const SOURCES_LEFT_OUT: &str = "SourcesLeftOut";
    /// The rules exceed the size limit of a ruleset version.
    pub const RULES_TOO_LARGE: &str = "RulesTooLarge";
    /// Files are being scanned.
    pub const SCANNING: &str = "Scanning";
    /// `spec.expires` has passed.
    pub const EXPIRED: &str = "Expired";
    /// The operator lacks permission to access a Secret. The Helm chart's value `rbac.userSecrets` lists the Secrets that
    /// the operator may read, and `rbac.credentials` lists the Credentials whose Secrets it may write.
    pub const SECRET_FORBIDDEN: &str = "SecretForbidden";
    /// The Orchestrator cannot accept a destination, feed, rule override or YARA-X ruleset yet, for example during an
    /// upgrade or without a keyring.
    pub const ORCHESTRATOR_NOT_READY: &str = "OrchestratorNotReady";
    /// The Orchestrator's release lacks a feature that the spec uses. Upgrade the Orchestrator.
    pub const ORCHESTRATOR_TOO_OLD: &str = "OrchestratorTooOld";
    /// The Orchestrator rejected the request. The message quotes its reason.
    pub const REQUEST_REFUSED: &str = "RequestRefused";
    /// The CRDs are older than the operator, which stops reconciling until they are upgraded. Only Events have this
    /// reason.
    pub const CRDS_OUTDATED: &str = "CrdsOutdated";
    /// A destination or feed is not contacted until an administrator approves it.
    pub const NOT_APPROVED: &str = "NotApproved";
    /// Alerts cannot be delivered. They stay pending and are retried.
    pub const DELIVERY_FAILING: &str = "DeliveryFailing";
    /// The receiver responded with 410 Gone, so delivery is paused. Alerts stay pending.
    pub const RECEIVER_GONE: &str = "ReceiverGone";
    /// A tenant was restored from another namespace, and is not in `spec.confirmedTenants`.
    pub const TENANT_ON_HOLD: &str = "TenantOnHold";
    /// A ScanWorker that can scan a corpus lacks one of the corpus's datasets.
    pub const DATASET_NOT_ON_WORKERS: &str = "DatasetNotOnWorkers";
    /// The cluster has objects that the operator created and no resource declares. `status.undeclared` lists them.
    pub const UNDECLARED: &str = "Undeclared";
    /// A misspelt field or a rule file is ignored. `status.warnings` lists everything that is ignored.
    pub const IGNORED_INPUT: &str = "IgnoredInput";
    /// Work is pending, but no worker is connected.
    pub const NO_WORKERS: &str = "NoWorkers";
    /// Every connected worker runs a release that lacks a feature which the pending scans need.
    pub const WORKERS_TOO_OLD: &str = "WorkersTooOld";
    /// A dataset has lost over half of its keys, and earlier results are not checked until that is confirmed.
    pub const DATASET_KEY_LOSS: &str = "DatasetKeyLoss";
    /// Workers cannot reach a dataset of the corpus.
    pub const DATASET_UNAVAILABLE: &str = "DatasetUnavailable";
    /// The queue or directory in a corpus's `spec.events` cannot be watched. Listings still find new files.
    pub const EVENTS_FAILING: &str = "EventsFailing";
    /// A member's background job has been failing for 30 seconds or more.
    pub const JOB_FAILING: &str = "JobFailing";
    /// Objects in the storage are missing or corrupt, and are not repaired yet.
    pub const STORAGE_DAMAGED: &str = "StorageDamaged";
    /// The leader has not finished its first check of the object storage.
    pub const CHECKING_STORAGE: &str = "CheckingStorage";
    /// The first revision of a feed is being fetched.
    pub const FETCHING: &str = "Fetching";
    /// The last poll of a feed failed. The poll is retried.
    pub const FEED_FAILING: &str = "FeedFailing";
    /// The newest revision of a feed removes too many rules or matches known-good files. The revision is not applied
    /// until a user accepts it.
    pub const UPDATE_HELD: &str = "UpdateHeld";
    /// The newest revision of a feed cannot be used, for example because it does not compile.
    pub const UPDATE_REJECTED: &str = "UpdateRejected";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_the_common_conditions() {
        for kind in KINDS {
            assert_eq!(kind.conditions()[..4], [Ready, Progressing, Degraded, Paused], "{kind}");
        }
    }
}
