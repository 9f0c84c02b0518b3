//! Computes the status and conditions of a ScanWorker.

use crd::{ConditionType, Kind, ScanWorker, ScanWorkerStatus, reason};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::Deployment;
use kube::ResourceExt as _;

use super::{memory::Shortage, scaling::Recommendation};
use crate::runtime::{
    Error,
    conditions::{self, ConditionUpdate},
    health::{self, Availability, PodGroup, Upstream},
    labels::{self, Component},
    orchestrators::Unresolved,
    pods::problem_reason,
};

/// Observations and results of one reconcile.
pub(crate) struct StatusInputs<'a> {
    pub(crate) worker: &'a ScanWorker,
    pub(crate) deployment: Option<&'a Deployment>,
    /// Name of the Orchestrator, if it was resolved.
    pub(crate) orchestrator: Option<&'a str>,
    pub(crate) upstream: Upstream,
    /// The number of worker sessions and the scan rate in files per second, or `None` if the Orchestrator does not
    /// respond.
    pub(crate) sessions: Option<(i32, i64)>,
    pub(crate) backlog: Option<i64>,
    pub(crate) recommendation: Option<Recommendation>,
    /// The client that scaled the pool manually, identified by its field manager name. Set only while the autoscaler is
    /// honouring the manual size.
    pub(crate) scaled_by: Option<&'a str>,
    /// References that could not be resolved.
    pub(crate) unresolved: Vec<Unresolved>,
    pub(crate) problem: Option<String>,
    pub(crate) memory: Option<Shortage>,
    /// Reports about the object storage.
    pub(crate) storage: Vec<ConditionUpdate>,
    /// Whether an operator upgrade changed the pod template and the update is queued.
    pub(crate) staged: bool,
    /// Whether the cached Deployment is older than the last change. If so, its replica counts are stale.
    pub(crate) outdated: bool,
    pub(crate) failed: Option<&'a Error>,
    pub(crate) now: Timestamp,
}

pub(crate) fn status(inputs: &StatusInputs<'_>) -> ScanWorkerStatus {
    let worker = inputs.worker;
    let before = worker.status.clone().unwrap_or_default();
    let generation = worker.metadata.generation;
    let deployed = inputs.deployment.and_then(|deployment| deployment.status.clone()).unwrap_or_default();
    let mut updates = condition_updates(inputs);
    inputs.upstream.amend(&mut updates);
    let warnings = crate::runtime::ignored::report(worker, &mut updates);
    ScanWorkerStatus {
        observed_generation: generation,
        replicas: deployed.replicas.unwrap_or(0),
        ready_replicas: deployed.ready_replicas.unwrap_or(0),
        orchestrator: inputs.orchestrator.map(str::to_owned),
        selector: Some(labels::selector_text(Component::ScanWorker, &worker.name_any())),
        restarted: before.restarted,
        architecture: before.architecture,
        sessions: inputs.sessions.map_or(0, |(sessions, _)| sessions),
        files_per_second: inputs.sessions.map_or(0, |(_, files)| files),
        backlog_segments: inputs.backlog,
        recommended_replicas: inputs.recommendation.map(|recommendation| recommendation.wanted),
        warnings,
        conditions: conditions::merge(Kind::ScanWorker, &before.conditions, &updates, generation, inputs.now),
    }
}

fn condition_updates(inputs: &StatusInputs<'_>) -> Vec<ConditionUpdate> {
    let wanted = inputs.worker.spec.replicas;
    let deployed = inputs.deployment.and_then(|deployment| deployment.status.clone()).unwrap_or_default();
    let ready = deployed.ready_replicas.unwrap_or(0);
    let updated = if inputs.outdated { 0 } else { deployed.updated_replicas.unwrap_or(0) };
    let current = inputs
        .deployment
        .is_some_and(|deployment| deployed.observed_generation >= deployment.metadata.generation && updated >= wanted);
    let sessions = inputs.sessions.map_or(0, |(sessions, _)| sessions);
    let unresolved = inputs.unresolved.first();

    let ready_update = if let Some(unresolved) = unresolved {
        ConditionUpdate::no(ConditionType::Ready, unresolved.reason, unresolved.message.clone())
    } else if inputs.sessions.is_none() {
        let message = "the Orchestrator does not respond; see its conditions".to_owned();
        ConditionUpdate::no(ConditionType::Ready, reason::ORCHESTRATOR_UNREACHABLE, message)
    } else {
        readiness(ready, sessions, wanted)
    };

    let progressing = if inputs.staged {
        let message = "an operator upgrade changed the pod template; other resources are updated first".to_owned();
        ConditionUpdate::yes(ConditionType::Progressing, reason::UPGRADE_STAGED, message)
    } else if !current {
        ConditionUpdate::yes(
            ConditionType::Progressing,
            reason::ROLLING,
            format!("{updated} of {wanted} pods are up to date"),
        )
    } else if deployed.replicas.unwrap_or(0) != wanted {
        ConditionUpdate::yes(
            ConditionType::Progressing,
            reason::SCALING,
            format!("scaling from {} to {wanted} pods", deployed.replicas.unwrap_or(0)),
        )
    } else if ready < wanted {
        let message = format!("{ready} of {wanted} pods are ready");
        ConditionUpdate::yes(ConditionType::Progressing, reason::WAITING_FOR_PODS, message)
    } else {
        ConditionUpdate::no(ConditionType::Progressing, reason::AS_EXPECTED, "")
    };

    // A container that runs out of memory explains a crash loop better than Kubernetes does.
    let was_killed = inputs.memory.as_ref().is_some_and(|shortage| shortage.was_killed);
    let degraded = if let Some(error) = inputs.failed.filter(|error| !error.is_conflict()) {
        let reason = if matches!(error, Error::NameTaken { .. }) { reason::NAME_TAKEN } else { reason::API_REFUSED };
        ConditionUpdate::yes(ConditionType::Degraded, reason, error.message())
    } else if let Some(unresolved) = unresolved {
        ConditionUpdate::yes(ConditionType::Degraded, unresolved.reason, unresolved.message.clone())
    } else if let Some(problem) = inputs.problem.as_ref().filter(|_| !was_killed) {
        ConditionUpdate::yes(ConditionType::Degraded, problem_reason(problem), problem.clone())
    } else {
        ConditionUpdate::no(ConditionType::Degraded, reason::AS_EXPECTED, "")
    };

    let paused = if inputs.worker.spec.paused {
        ConditionUpdate::yes(
            ConditionType::Paused,
            reason::PAUSED_BY_SPEC,
            "spec.paused is true; reconciliation is suspended",
        )
    } else {
        ConditionUpdate::no(ConditionType::Paused, reason::AS_EXPECTED, "")
    };
    let mut updates = vec![ready_update, progressing, degraded, paused, scaling(inputs)];
    updates.extend(inputs.storage.iter().cloned());
    if let Some(shortage) = &inputs.memory {
        updates.extend(health::warning(reason::INSUFFICIENT_MEMORY, shortage.message.clone()));
    }
    updates
}

/// Returns the report for `Ready`, given the numbers of ready, connected and wanted pods.
fn readiness(ready: i32, sessions: i32, wanted: i32) -> ConditionUpdate {
    let count = |pods: i32| usize::try_from(pods).unwrap_or(0);
    let workers = PodGroup { serving: count(ready.min(sessions)), needed: 1, wanted: count(wanted) };
    let message = format!("{ready} of {wanted} pods are ready, {sessions} are connected");
    match Availability::of(&[workers]) {
        // Work only queues while workers reconnect to a new leader, or while the first pod starts.
        Availability::Unavailable => health::gap(reason::WAITING_FOR_PODS, message),
        Availability::Partial => Availability::Partial.report(message),
        Availability::Full => Availability::Full.report(format!("{ready} of {wanted} pods are ready and connected")),
    }
}

fn scaling(inputs: &StatusInputs<'_>) -> ConditionUpdate {
    let condition = ConditionType::ScalingActive;
    if inputs.worker.spec.autoscaling.is_none() {
        let message = "spec.autoscaling is not set; spec.replicas sets the size";
        return ConditionUpdate::no(condition, reason::NOT_CONFIGURED, message);
    }
    match inputs.recommendation {
        None if inputs.worker.spec.paused => ConditionUpdate::no(
            condition,
            reason::PAUSED_BY_SPEC,
            "spec.paused is true; the number of pods is unchanged",
        ),
        None => ConditionUpdate::no(
            condition,
            reason::ORCHESTRATOR_UNREACHABLE,
            "the backlog is unknown; the number of pods is unchanged",
        ),
        Some(Recommendation { manual: true, replicas, .. }) => {
            let by = inputs.scaled_by.map_or_else(String::new, |by| format!(" (by {by})"));
            let message = format!(
                "{replicas} pods were set manually{by} and are kept for the duration in autoscaling.stabilization. \
                 A tool that reapplies the manifest suspends autoscaling each time: omit spec.replicas from the \
                 manifest"
            );
            ConditionUpdate::yes(condition, reason::SCALED_BY_HAND, message)
        }
        Some(Recommendation { limited: true, wanted, .. }) => {
            let message = format!("the recommended size is clamped to {wanted} pods by minReplicas or maxReplicas");
            ConditionUpdate::yes(condition, reason::SCALING_LIMITED, message)
        }
        Some(Recommendation { wanted, .. }) => {
            ConditionUpdate::yes(condition, reason::AS_EXPECTED, format!("the backlog needs {wanted} pods"))
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::apps::v1::DeploymentStatus;
    use serde_json::json;

    use super::*;

    /// A pool whose pods are all ready and connected.
    struct Scenario {
        worker: ScanWorker,
        deployment: Option<Deployment>,
        sessions: Option<(i32, i64)>,
        recommendation: Option<Recommendation>,
        unresolved: Vec<Unresolved>,
        problem: Option<String>,
        memory: Option<Shortage>,
        storage: Vec<ConditionUpdate>,
        now: Timestamp,
        staged: bool,
        outdated: bool,
        failed: Option<Error>,
    }

    impl Scenario {
        fn new(spec: serde_json::Value) -> Self {
            let mut worker = ScanWorker::new("y", serde_json::from_value(spec).unwrap());
            worker.metadata.generation = Some(2);
            let pods = worker.spec.replicas;
            let status = DeploymentStatus {
                observed_generation: Some(5),
                replicas: Some(pods),
                updated_replicas: Some(pods),
                ready_replicas: Some(pods),
                ..DeploymentStatus::default()
            };
            let mut deployment = Deployment { status: Some(status), ..Deployment::default() };
            deployment.metadata.generation = Some(5);
            Self {
                worker,
                deployment: Some(deployment),
                sessions: Some((pods, 250)),
                recommendation: None,
                unresolved: Vec::new(),
                problem: None,
                memory: None,
                storage: Vec::new(),
                now: Timestamp::UNIX_EPOCH,
                staged: false,
                outdated: false,
                failed: None,
            }
        }

        fn autoscaled(recommendation: Option<Recommendation>) -> Self {
            let spec = json!({ "replicas": 4, "autoscaling": { "minReplicas": 1, "maxReplicas": 8 } });
            Self { recommendation, ..Self::new(spec) }
        }

        fn deployed(&mut self) -> &mut DeploymentStatus {
            self.deployment.as_mut().unwrap().status.as_mut().unwrap()
        }

        fn status(&self) -> ScanWorkerStatus {
            status(&StatusInputs {
                worker: &self.worker,
                deployment: self.deployment.as_ref(),
                orchestrator: Some("main"),
                upstream: Upstream::Serving,
                sessions: self.sessions,
                backlog: self.sessions.map(|_| 1_200),
                recommendation: self.recommendation,
                scaled_by: Some("argocd-controller"),
                unresolved: self.unresolved.clone(),
                problem: self.problem.clone(),
                memory: self.memory.clone(),
                staged: self.staged,
                outdated: self.outdated,
                failed: self.failed.as_ref(),
                storage: self.storage.clone(),
                now: self.now,
            })
        }

        fn conditions(&self) -> String {
            let formatted = |it: &crd::Condition| {
                let is_true = if it.status == "True" { "+" } else { "-" };
                format!("{}{is_true}{}", it.type_, it.reason)
            };
            self.status().conditions.iter().map(formatted).collect::<Vec<_>>().join(" ")
        }

        fn message(&self, condition: ConditionType) -> String {
            conditions::find(&self.status().conditions, condition).unwrap().message.clone()
        }
    }

    fn conditions_in(situation: &str, before: &[crd::Condition], now: Timestamp) -> Vec<crd::Condition> {
        let mut scenario = Scenario { now, ..Scenario::new(json!({ "replicas": 2 })) };
        scenario.worker.status = Some(ScanWorkerStatus { conditions: before.to_vec(), ..ScanWorkerStatus::default() });
        let mut errors = super::super::storage_health::StorageErrors::default();
        match situation {
            "working" => {}
            "missing secret" => {
                let problem = "pod y-0: CreateContainerConfigError: secret \"keys\" not found";
                scenario.problem = Some(format!("{problem}{}", crate::runtime::pods::remedy(problem, None, &[])));
                (scenario.deployed().ready_replicas, scenario.sessions) = (Some(0), Some((0, 0)));
            }
            "rejected key" | "rejected key in one of two pools" => errors.of_worker = "403 Forbidden".to_owned(),
            "storage outage" => (errors.of_leader, errors.of_worker) = ("timed out".to_owned(), "timed out".to_owned()),
            "no leader" => scenario.sessions = None,
            "pod without a node" => {
                scenario.problem = Some("pod y-1: not scheduled: 1 node(s) were unschedulable".to_owned());
                (scenario.deployed().ready_replicas, scenario.sessions) = (Some(1), Some((1, 0)));
            }
            "no connected worker" => scenario.sessions = Some((0, 0)),
            other => panic!("unknown situation {other}"),
        }
        scenario.storage = errors.condition_updates(!situation.ends_with("two pools"));
        scenario.status().conditions
    }

    crate::testing::health::health_tests!(ScanWorker, conditions_in);

    #[test]
    fn healthy_pool_reports_its_counts() {
        let scenario = Scenario::new(json!({ "replicas": 3 }));
        let expected =
            "Ready+AsExpected Progressing-AsExpected Degraded-AsExpected Paused-AsExpected ScalingActive-NotConfigured";
        assert_eq!(scenario.conditions(), expected);
        let status = scenario.status();
        assert_eq!((status.replicas, status.ready_replicas, status.sessions), (3, 3, 3));
        assert_eq!((status.files_per_second, status.backlog_segments), (250, Some(1_200)));
        assert_eq!((status.recommended_replicas, status.observed_generation), (None, Some(2)));
        assert_eq!((status.orchestrator.as_deref(), status.selector.is_some()), (Some("main"), true));
        let none = Scenario::new(json!({ "replicas": 0 }));
        assert_eq!(none.conditions(), expected, "an empty pool is healthy");
    }

    #[test]
    fn changes_in_progress_are_reported() {
        let mut rolling = Scenario::new(json!({ "replicas": 4 }));
        rolling.deployed().updated_replicas = Some(1);
        assert!(rolling.conditions().contains("Progressing+Rolling"), "{}", rolling.conditions());
        assert_eq!(rolling.message(ConditionType::Progressing), "1 of 4 pods are up to date");
        let mut scaling = Scenario::new(json!({ "replicas": 4 }));
        (scaling.deployed().replicas, scaling.deployed().ready_replicas) = (Some(6), Some(4));
        assert!(scaling.conditions().contains("Progressing+Scaling"), "{}", scaling.conditions());
        assert_eq!(scaling.message(ConditionType::Progressing), "scaling from 6 to 4 pods");
        (scaling.deployed().replicas, scaling.deployed().ready_replicas) = (Some(4), Some(3));
        assert_eq!(scaling.message(ConditionType::Progressing), "3 of 4 pods are ready");
        let staged = Scenario { staged: true, ..Scenario::new(json!({ "replicas": 4 })) };
        assert!(staged.conditions().contains("Progressing+UpgradeStaged"), "{}", staged.conditions());
        let changed = Scenario { outdated: true, ..Scenario::new(json!({ "replicas": 4 })) };
        assert!(changed.conditions().starts_with("Ready+AsExpected Progressing+Rolling"), "{}", changed.conditions());
        assert_eq!(changed.message(ConditionType::Progressing), "0 of 4 pods are up to date");
        let nothing = Scenario { deployment: None, ..Scenario::new(json!({ "replicas": 4 })) };
        assert!(
            nothing.conditions().starts_with("Ready-WaitingForPods Progressing+Rolling"),
            "{}",
            nothing.conditions()
        );
    }

    #[test]
    fn pool_is_ready_with_one_worker() {
        let ready = |pods| {
            let mut scenario = Scenario::new(json!({ "replicas": 4 }));
            scenario.deployed().ready_replicas = Some(pods);
            scenario.sessions = Some((pods, 1));
            scenario.conditions().split(' ').next().unwrap().to_owned()
        };
        assert_eq!(
            [ready(4), ready(1), ready(0)],
            ["Ready+AsExpected", "Ready+WaitingForPods", "Ready-WaitingForPods"]
        );
        let unconnected = Scenario { sessions: Some((0, 0)), ..Scenario::new(json!({ "replicas": 4 })) };
        assert!(unconnected.conditions().starts_with("Ready-WaitingForPods"), "{}", unconnected.conditions());
    }

    #[test]
    fn unreachable_orchestrator_suspends_autoscaling() {
        let mut unreachable = Scenario { sessions: None, ..Scenario::autoscaled(None) };
        assert!(
            unreachable.conditions().contains("ScalingActive-OrchestratorUnreachable"),
            "{}",
            unreachable.conditions()
        );
        assert_eq!(unreachable.status().backlog_segments, None);
        unreachable.deployed().ready_replicas = Some(0);
        assert!(unreachable.conditions().starts_with("Ready-OrchestratorUnreachable"), "{}", unreachable.conditions());
    }

    #[test]
    fn autoscaling_state_is_reported() {
        let recommended = Recommendation { wanted: 6, replicas: 4, limited: false, manual: false };
        let autoscaled_pool = Scenario::autoscaled(Some(recommended));
        assert!(autoscaled_pool.conditions().ends_with("ScalingActive+AsExpected"), "{}", autoscaled_pool.conditions());
        assert_eq!(autoscaled_pool.status().recommended_replicas, Some(6));
        let limited = Scenario::autoscaled(Some(Recommendation { wanted: 8, limited: true, ..recommended }));
        assert!(limited.conditions().ends_with("ScalingActive+ScalingLimited"), "{}", limited.conditions());
        assert!(limited.message(ConditionType::ScalingActive).contains("clamped to 8"));
        let manual = Scenario::autoscaled(Some(Recommendation { limited: true, manual: true, ..recommended }));
        assert!(manual.conditions().ends_with("ScalingActive+ScaledByHand"), "{}", manual.conditions());
        let reported = manual.message(ConditionType::ScalingActive);
        assert!(reported.starts_with("4 pods were set manually (by argocd-controller)"), "{reported}");
        assert!(reported.contains("omit spec.replicas"), "{reported}");
    }

    #[test]
    #[ignore = "needs glua; run by `make e2e`"]
    fn argo_cd_reports_pool_health() {
        let assert_health = |scenario: &Scenario, health| {
            let conditions = scenario.status().conditions;
            let with_generation_4 = |mut condition: crd::Condition| {
                condition.observed_generation = Some(4);
                condition
            };
            let conditions: Vec<_> = conditions.into_iter().map(with_generation_4).collect();
            crate::testing::argo::assert_conditions_health(crd::Kind::ScanWorker, &conditions, health);
        };
        assert_health(&Scenario::new(json!({ "replicas": 4 })), "Healthy");
        assert_health(&Scenario { deployment: None, ..Scenario::new(json!({ "replicas": 4 })) }, "Progressing");
        assert_health(&Scenario::new(json!({ "replicas": 4, "paused": true })), "Suspended");
    }

    #[test]
    fn problems_map_to_condition_reasons() {
        let good = || Scenario::new(json!({ "replicas": 1 }));
        let missing =
            Unresolved { reason: reason::REFERENCE_NOT_FOUND, message: "there is no BatchDataset".to_owned() };
        let unresolved = Scenario { unresolved: vec![missing], ..good() };
        let formatted = unresolved.conditions();
        assert!(formatted.starts_with("Ready-ReferenceNotFound"), "{formatted}");
        let problem = "pod y-0: CreateContainerConfigError: secret \"keys\" not found".to_owned();
        let keyless = Scenario { problem: Some(problem), ..good() };
        assert!(keyless.conditions().starts_with("Ready+SecretMissing"), "{}", keyless.conditions());
        let (kind, name, by) = ("Deployment".to_owned(), "y-scan-worker".to_owned(), "somebody".to_owned());
        let taken = Scenario { failed: Some(Error::NameTaken { kind, name, by }), ..good() };
        assert!(taken.conditions().contains("Degraded+NameTaken"), "{}", taken.conditions());
        let refused = Scenario { failed: Some(Error::Other("no".to_owned())), ..good() };
        assert!(refused.conditions().contains("Degraded+ApiRefused"), "{}", refused.conditions());
        let paused = Scenario::new(json!({ "replicas": 1, "paused": true }));
        assert!(paused.conditions().contains("Paused+PausedBySpec"), "{}", paused.conditions());
        let mut paused = Scenario::autoscaled(None);
        paused.worker.spec.paused = true;
        assert!(paused.conditions().ends_with("ScalingActive-PausedBySpec"), "{}", paused.conditions());
    }

    #[test]
    fn lack_of_memory_is_a_warning_that_explains_a_crash_loop() {
        let conditions = |was_killed, problem: Option<&str>| {
            let memory = Some(Shortage { was_killed, message: "too little".to_owned() });
            Scenario { memory, problem: problem.map(str::to_owned), ..Scenario::new(json!({ "replicas": 1 })) }
                .conditions()
        };
        let warning = "Ready+InsufficientMemory Progressing-AsExpected Degraded+InsufficientMemory ";
        assert!(conditions(false, None).starts_with(warning), "{}", conditions(false, None));
        assert!(conditions(true, Some("pod y-0: CrashLoopBackOff")).contains("Degraded+InsufficientMemory"));
        assert!(conditions(false, Some("pod y-0: CrashLoopBackOff")).contains("Degraded+PodsNotStarting"));
    }
}
