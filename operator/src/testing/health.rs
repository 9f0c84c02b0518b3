//! One table of typos, outages and analysts' tasks for all kinds.
//!
//! Each controller's tests turn a situation into conditions with the controller's own code. This module checks the
//! conditions, and what `kubectl get` and Argo CD make of them: at once, after the grace period, and after a fix.

use crd::{
    Condition,
    ConditionType::{Degraded, Interrupted, Ready},
    KINDS,
    Kind::{self, *},
};
use jiff::{SignedDuration, Timestamp};

use self::{Health::*, Start::*};
use super::argo;
use crate::runtime::{conditions::find, health::LONG_GRACE};

/// Generation of the resources in the table.
pub(crate) const GENERATION: Option<i64> = Some(4);

/// Returns the conditions of a resource in the named situation, given its previous conditions and the time. Every kind
/// has the situation `working`.
pub(crate) type Conditions = fn(&str, &[Condition], Timestamp) -> Vec<Condition>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    /// Ready, and not Degraded.
    Green,
    /// Ready and Degraded.
    Warning,
    /// Neither Ready nor Degraded.
    Waiting,
    /// Degraded, and not Ready.
    Broken,
}

#[derive(Clone, Copy)]
enum Start {
    /// The resource is created in this situation.
    New,
    /// The resource was working.
    Running,
}

/// The kind, situation and start; the health at once and after the grace period; the reason and a part of the message
/// that `kubectl get` shows.
type Row = (Kind, &'static str, Start, [Health; 2], &'static str, &'static str);

#[rustfmt::skip]
const TABLE: &[Row] = &[
    (Orchestrator, "first storage check", New, [Waiting, Waiting], "CheckingStorage", "spec.storage"),
    (Orchestrator, "missing bucket", New, [Broken, Broken], "StorageUnreachable", "spec.storage.url"),
    (Orchestrator, "wrong endpoint", New, [Broken, Broken], "StorageUnreachable", "spec.storage.endpoint"),
    (Orchestrator, "rejected key", New, [Broken, Broken], "StorageRefused", "spec.storage.credentialsSecret"),
    (Orchestrator, "rejected key", Running, [Warning, Broken], "StorageRefused", "spec.storage.credentialsSecret"),
    (Orchestrator, "read-only key", Running, [Warning, Warning], "JobFailing", "spec.storage.credentialsSecret"),
    (Orchestrator, "damaged objects", Running, [Warning, Warning], "StorageDamaged", "spec.storage"),
    (Orchestrator, "missing backup bucket", New, [Warning, Warning], "BackupFailed", "spec.backup"),
    (Orchestrator, "missing web secret", New, [Green, Warning], "SecretMissing", "spec.web"),
    (Orchestrator, "no leader", Running, [Green, Broken], "NoLeader", "leader"),
    (Orchestrator, "lost member", Running, [Green, Warning], "MemberUnhealthy", "x-orchestrator-2"),
    (Orchestrator, "scale-out", Running, [Green, Green], "WaitingForPods", "3 of 5 members"),
    (ScanWorker, "pod without a node", Running, [Green, Warning], "PodsNotStarting", "not scheduled"),
    (ScanWorker, "no connected worker", Running, [Green, Waiting], "WaitingForPods", "0 are connected"),
    (ScanWorker, "missing secret", New, [Waiting, Broken], "SecretMissing", "spec.storage.credentialsSecret"),
    (ScanWorker, "rejected key", Running, [Warning, Broken], "StorageRefused", "spec.storage"),
    (ScanWorker, "rejected key in one of two pools", Running, [Warning, Warning], "StorageRefused", "another"),
    (ScanWorker, "storage outage", Running, [Warning, Broken], "StorageUnreachable", "the Orchestrator cannot"),
    (ScanWorker, "no leader", Running, [Green, Broken], "OrchestratorUnreachable", "the Orchestrator"),
    (BatchDataset, "nothing announced", New, [Waiting, Waiting], "NoVersion", "dragnet dataset build"),
    (BatchDataset, "missing bucket", New, [Broken, Broken], "StorageUnreachable", "spec.versions"),
    (BatchDataset, "rejected key", Running, [Warning, Warning], "StorageRefused", "spec.versions"),
    (BatchDataset, "wrong column", Running, [Warning, Warning], "BuildFailed", "spec.source"),
    (BatchDataset, "stopped source", Running, [Green, Green], "Stale", "spec.maxAge"),
    (Site, "missing secret", New, [Waiting, Broken], "SecretMissing", "spec.storage.credentialsSecret"),
    (Site, "lost cell", Running, [Green, Warning], "CellUnreachable", "describe orchestrator b"),
    (Site, "all cells lost", Running, [Green, Broken], "CellUnreachable", "spec.cells"),
    (Site, "all cells restart", Running, [Green, Waiting], "OrchestratorNotReady", "spec.cells"),
    (Site, "lost router", Running, [Green, Broken], "RouterUnreachable", "timed out"),
    (Corpus, "first listing", New, [Waiting, Waiting], "Listing", "spec.url"),
    (Corpus, "missing bucket", New, [Broken, Broken], "ListingFailed", "spec.url"),
    (Corpus, "wrong prefix", New, [Warning, Warning], "NoFiles", "spec.url"),
    (Corpus, "rejected key", Running, [Warning, Broken], "ListingFailed", "credentialsSecret of the ScanWorkers"),
    (Corpus, "wrong queue", New, [Warning, Warning], "EventsFailing", "spec.events"),
    (Corpus, "missing gating ruleset", New, [Green, Broken], "GateHolding", "ruleset typo"),
    (Corpus, "unserved dataset", New, [Green, Broken], "WaitingForDataset", "spec.datasets"),
    (Corpus, "dataset outage", Running, [Green, Warning], "DatasetUnavailable", "spec.datasets"),
    (Corpus, "key loss", Running, [Warning, Warning], "DatasetKeyLoss", "dragnet dataset announce"),
    (Corpus, "no workers", Running, [Green, Broken], "NoWorkers", "ScanWorker"),
    (Corpus, "no leader", Running, [Green, Broken], "OrchestratorUnreachable", "Orchestrator main"),
    (YaraRuleset, "syntax error", Running, [Broken, Broken], "RulesBroken", "key web.yar, line 2"),
    (YaraRuleset, "wrong corpus", New, [Green, Broken], "ReferenceNotFound", "spec.corpora"),
    (YaraRuleset, "mistyped corpus", New, [Green, Green], "ListingFailed", "corpus a"),
    (YaraRuleset, "mistyped dataset", New, [Green, Green], "WaitingForDataset", "that Corpus"),
    (YaraRuleset, "no workers", Running, [Green, Broken], "NoWorkers", "ScanWorker"),
    (YaraRuleset, "old workers", New, [Green, Broken], "WorkersTooOld", "spec.image of the ScanWorkers"),
    (YaraRuleset, "feed outage", Running, [Warning, Warning], "FeedFailing", "spec.feed"),
    (YaraRuleset, "held feed", Running, [Green, Green], "UpdateHeld", "dragnet feeds accept"),
    (YaraRuleset, "held rules", Running, [Green, Green], "RulesHeld", "dragnet rules estimate"),
    (YaraRuleset, "unscanned files", Running, [Green, Green], "AsExpected", "is active"),
    (AlertDestination, "failing receiver", New, [Broken, Broken], "DeliveryFailing", "spec.url"),
    (AlertDestination, "failing receiver", Running, [Warning, Broken], "DeliveryFailing", "spec.url"),
    (AlertDestination, "not approved", New, [Broken, Broken], "NotApproved", "dragnet alerts approve"),
    (AlertDestination, "wrong filter", New, [Green, Warning], "ReferenceNotFound", "spec.filter"),
    (Credential, "wrong orchestrator", New, [Waiting, Broken], "ReferenceNotFound", "spec.orchestratorRef"),
    (Credential, "no leader", Running, [Green, Broken], "OrchestratorUnreachable", "does not respond"),
    (SuppressionList, "invalid entry", New, [Broken, Broken], "InvalidSpec", "spec.entries[0]"),
    (SuppressionList, "no leader", Running, [Green, Broken], "OrchestratorUnreachable", "does not respond"),
];

/// Defines the tests that check a kind's rows of the table.
macro_rules! health_tests {
    ($kind:ident, $conditions:expr) => {
        #[test]
        fn conditions_match_the_health_table() {
            $crate::testing::health::check(crd::Kind::$kind, $conditions);
        }

        #[test]
        #[ignore = "needs glua; run by `make e2e`"]
        fn argo_cd_matches_the_health_table() {
            $crate::testing::health::check_argo_cd(crd::Kind::$kind, $conditions);
        }
    };
}
pub(crate) use health_tests;

/// The expected and actual state of a resource at one point of a row.
struct Stage {
    name: String,
    health: Health,
    reason: &'static str,
    text: &'static str,
    conditions: Vec<Condition>,
}

fn stages(kind: Kind, conditions_in: Conditions) -> Vec<Stage> {
    let mut stages = Vec::new();
    for &(_, situation, start, [first, later], reason, text) in TABLE.iter().filter(|row| row.0 == kind) {
        let mut now = Timestamp::from_second(1_000_000).unwrap();
        let mut before = match start {
            New => Vec::new(),
            Running => conditions_in("working", &[], now),
        };
        let second = SignedDuration::from_secs(1);
        for (when, situation_now, elapsed, health, reason, text) in [
            ("at once", situation, second, first, reason, text),
            ("a second later", situation, second, first, reason, text),
            ("after the grace period", situation, LONG_GRACE, later, reason, text),
            ("after the fix", "working", second, Green, "AsExpected", ""),
        ] {
            now += elapsed;
            before = conditions_in(situation_now, &before, now);
            let name = format!("{kind}, {situation}, {when}");
            stages.push(Stage { name, health, reason, text, conditions: before.clone() });
        }
    }
    stages
}

pub(crate) fn check(kind: Kind, conditions_in: Conditions) {
    for Stage { name, health, reason, text, conditions } in stages(kind, conditions_in) {
        let (ready, degraded) = (find(&conditions, Ready).unwrap(), find(&conditions, Degraded).unwrap());
        let actual = match (ready.status.as_str(), degraded.status.as_str()) {
            ("True", "False") => Green,
            ("True", "True") => Warning,
            ("False", "False") => Waiting,
            ("False", "True") => Broken,
            _unknown => panic!("{name}: {conditions:#?}"),
        };
        assert_eq!((actual, ready.reason.as_str()), (health, reason), "{name}: {conditions:#?}");
        assert!(ready.message.contains(text), "{name}: {:?} lacks {text:?}", ready.message);
        assert!(degraded.status == "False" || degraded.reason == reason, "{name}: {degraded:?}");
        assert!(reason != "AsExpected" || find(&conditions, Interrupted).is_none(), "{name}: {conditions:#?}");
    }
}

pub(crate) fn check_argo_cd(kind: Kind, conditions_in: Conditions) {
    for Stage { health, mut conditions, .. } in stages(kind, conditions_in) {
        let expected = match health {
            Green => "Healthy",
            Waiting => "Progressing",
            Warning | Broken => "Degraded",
        };
        conditions.iter_mut().for_each(|condition| condition.observed_generation = GENERATION);
        argo::assert_conditions_health(kind, &conditions, expected);
    }
}

#[test]
fn table_has_a_typo_and_an_outage_for_every_kind() {
    for kind in KINDS {
        let starts: Vec<Start> = TABLE.iter().filter(|row| row.0 == kind).map(|row| row.2).collect();
        assert!(starts.iter().any(|it| matches!(it, New)) && starts.iter().any(|it| matches!(it, Running)), "{kind}");
    }
}
