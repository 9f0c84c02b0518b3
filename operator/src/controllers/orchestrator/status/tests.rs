//! Tests of the status and conditions for given observed states.

use std::collections::BTreeMap;

use crd::{Access, AccessStatus, Orchestrator, OrchestratorSpec, RecoveryStatus};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{
    super::{
        observed::{Member, Set},
        plan::{RollProgress, SetPlan},
    },
    *,
};

fn now() -> Timestamp {
    Timestamp::from_second(1_000_000).unwrap()
}

/// Returns a healthy cluster of three members, led by the second.
fn healthy_cluster() -> Observed {
    let spec = serde_json::json!({ "replicas": 3, "storage": { "url": "s3://bucket/x" } });
    let spec: OrchestratorSpec = serde_json::from_value(spec).unwrap();
    let mut resource = Orchestrator::new("x", spec);
    resource.metadata.namespace = Some("n".to_owned());
    resource.metadata.generation = Some(4);
    let status =
        OrchestratorStatus { cluster_id: Some("x-1".to_owned()), founded: true, ..OrchestratorStatus::default() };
    resource.status = Some(status);
    let member = |node_id: u64| Member {
        node_id,
        address: crate::runtime::orchestrators::member_address("n", "x", i32::try_from(node_id).unwrap() - 1),
        voter: true,
        lag: Some(0),
    };
    let pod = |node_id: u64| Pod {
        uid: node_id.to_string(),
        template: "t".to_owned(),
        ready: true,
        terminating: false,
        created: None,
        report: Some(MemberReport {
            node_id,
            cluster_id: "x-1".to_owned(),
            ready: true,
            leader_id: 2,
            term: 7,
            members: (1..=3).map(member).collect(),
            version: "0.1.0".to_owned(),
            ..MemberReport::default()
        }),
    };
    Observed {
        resource,
        set: Some(Set {
            access: Access::Open,
            restarted: String::new(),
            restarted_at: None,
            replicas: 3,
            template: "t".to_owned(),
            requested: "r".to_owned(),
            generation: Some(4),
            claim_bytes: u128::MAX,
            recovery: None,
            terminating: false,
        }),
        pods: (0..3).map(|ordinal| (ordinal, pod(u64::try_from(ordinal).unwrap() + 1))).collect(),
        claims: BTreeMap::new(),
        template: "t".to_owned(),
        requested: "r".to_owned(),
        stage: Stage::default(),
        may_upgrade: false,
        capacity: None,
        resize_error: None,
        problem: None,
        no_quorum_since: None,
        search: None,
        now: now(),
    }
}

fn report_mut(observed: &mut Observed, ordinal: i32) -> &mut MemberReport {
    observed.pods.get_mut(&ordinal).unwrap().report.as_mut().unwrap()
}

fn plan_with(step: Step) -> Plan {
    Plan { set: SetPlan::Leave, resize: Vec::new(), step, roll: None }
}

fn status_for(observed: &Observed, plan: &Plan, failed: Option<&Error>) -> OrchestratorStatus {
    status(observed, plan, None, failed)
}

/// Returns the status, reason and message of a condition.
fn condition(status: &OrchestratorStatus, name: ConditionType) -> (&str, &str, &str) {
    let condition = conditions::find(&status.conditions, name).unwrap();
    (&condition.status, &condition.reason, &condition.message)
}

fn assert_condition(status: &OrchestratorStatus, name: ConditionType, is_true: &str, reason: &str, text: &str) {
    let (status, summary, message) = condition(status, name);
    assert_eq!((status, summary), (is_true, reason), "{name}: {message}");
    assert!(message.contains(text), "{name}: {message:?} lacks {text:?}");
}

use ConditionType::{BackupHealthy, Degraded, Paused, Progressing, QuorumHealthy, Ready};

#[test]
fn healthy_cluster_has_healthy_conditions() {
    let actual = status_for(&healthy_cluster(), &plan_with(Step::Nothing), None);
    assert_condition(&actual, Ready, "True", reason::AS_EXPECTED, "3 of 3 members");
    assert_condition(&actual, QuorumHealthy, "True", reason::AS_EXPECTED, "3 of 3 voters");
    assert_condition(&actual, Progressing, "False", reason::AS_EXPECTED, "");
    assert_condition(&actual, Degraded, "False", reason::AS_EXPECTED, "");
    assert_condition(&actual, Paused, "False", reason::AS_EXPECTED, "");
    assert_condition(&actual, BackupHealthy, "True", reason::NOT_CONFIGURED, "spec.backup is not set");
    assert_eq!((actual.leader.as_deref(), actual.term), (Some("x-orchestrator-1"), Some(7)));
    assert_eq!((actual.voters, actual.ready_replicas, actual.observed_generation), (3, 3, Some(4)));
}

#[test]
fn members_report_role_and_lag() {
    let mut observed = healthy_cluster();
    let members = &mut report_mut(&mut observed, 1).members;
    (members[0].lag, members[2].voter, members[2].lag) = (Some(99), false, Some(12_345));
    observed.pods.get_mut(&0).unwrap().report.as_mut().unwrap().ready = false;
    observed.pods.insert(3, Pod { report: None, ready: false, ..observed.pods[&2].clone() });
    let actual = status_for(&observed, &plan_with(Step::Nothing), None);
    let summary = |member: &MemberStatus| (member.name.clone(), member.node_id, member.role, member.lag, member.ready);
    let name = |ordinal: i32| format!("x-orchestrator-{ordinal}");
    assert_eq!(
        actual.members.iter().map(summary).collect::<Vec<_>>(),
        [
            (name(0), Some(1), MemberRole::Voter, Some(0), false),
            (name(1), Some(2), MemberRole::Leader, Some(0), true),
            (name(2), Some(3), MemberRole::Learner, Some(12_000), true),
            (name(3), None, MemberRole::None, None, false),
        ]
    );
    assert_eq!(actual.members[1].version.as_deref(), Some("0.1.0"));
    assert_eq!(actual.voters, 2, "a learner has no vote");
}

#[test]
fn backlog_is_rounded_per_class() {
    let mut observed = healthy_cluster();
    report_mut(&mut observed, 1).backlog = vec![("fresh".to_owned(), 7), ("sweep".to_owned(), 12_345)];
    let actual = status_for(&observed, &plan_with(Step::Nothing), None);
    let classes: Vec<_> = actual.backlog.iter().map(|part| (part.class.as_str(), part.segments)).collect();
    assert_eq!(classes, [("fresh", 7), ("sweep", 12_000)]);
    assert_eq!(actual.backlog_segments, Some(12_000));
}

#[test]
fn last_known_membership_is_kept_without_a_leader() {
    let mut observed = healthy_cluster();
    let before = status_for(&observed, &plan_with(Step::Nothing), None);
    observed.resource.status = Some(before);
    observed.pods.values_mut().for_each(|pod| (pod.report, pod.ready) = (None, false));
    let wait = Step::Wait { reason: reason::WAITING_FOR_PODS, message: "waiting for pod x-orchestrator-0".to_owned() };
    let actual = status_for(&observed, &plan_with(wait), None);
    assert_eq!((actual.voters, actual.term, actual.leader.as_deref()), (3, Some(7), None));
    assert_eq!(actual.backlog_segments, None, "the backlog is unknown without a leader");
    assert_condition(&actual, QuorumHealthy, "Unknown", reason::WAITING_FOR_PODS, "waiting for pod x-orchestrator-0");
    assert_condition(&actual, Ready, "False", reason::WAITING_FOR_PODS, "waiting for pod x-orchestrator-0");
}

#[test]
fn cluster_with_a_quorum_is_ready() {
    let mut observed = healthy_cluster();
    observed.pods.get_mut(&2).unwrap().report = None;
    let wait = Step::Wait { reason: reason::MEMBER_UNHEALTHY, message: "waiting for x-orchestrator-2".to_owned() };
    let away = status_for(&observed, &plan_with(wait.clone()), None);
    assert_condition(&away, Degraded, "False", reason::AS_EXPECTED, "");
    assert_condition(&away, Ready, "True", reason::MEMBER_UNHEALTHY, "x-orchestrator-2");
    assert_condition(&away, QuorumHealthy, "True", reason::AS_EXPECTED, "2 of 3 voters");
    let rolling = Plan { roll: Some(RollProgress { updated: 1, ..RollProgress::default() }), ..plan_with(wait) };
    let rolled = status_for(&observed, &rolling, None);
    assert_condition(&rolled, Degraded, "False", reason::AS_EXPECTED, "");
    assert_condition(&rolled, Ready, "True", reason::WAITING_FOR_PODS, "2 of 3 members");
    assert_eq!(rolled.roll.map(|roll| (roll.template, roll.updated, roll.staged)), Some(("t".to_owned(), 1, false)));
    observed.pods.get_mut(&0).unwrap().report.as_mut().unwrap().ready = false;
    let few = status_for(&observed, &plan_with(Step::Nothing), None);
    assert_condition(&few, QuorumHealthy, "False", reason::MEMBER_UNHEALTHY, "1 of 3 voters");
    assert_condition(&few, Ready, "False", reason::NO_LEADER, "1 of 3 voters");
}

#[test]
fn backup_health_depends_on_age_and_errors() {
    let mut observed = healthy_cluster();
    observed.resource.metadata.annotations = Some([(BACKUP.to_owned(), "now".to_owned())].into());
    assert_condition(
        &status_for(&observed, &plan_with(Step::Nothing), None),
        BackupHealthy,
        "True",
        reason::NOT_CONFIGURED,
        "has no effect",
    );
    let spec = serde_json::json!({ "url": "s3://bucket/b", "interval": "1h" });
    observed.resource.spec.backup = Some(serde_json::from_value(spec).unwrap());
    let with_backup = |backup: Option<BackupStatus>| status(&observed, &plan_with(Step::Nothing), backup, None);
    let written = |minutes_ago: i64| BackupStatus {
        last_time: Some(Time(now() - SignedDuration::from_mins(minutes_ago))),
        kept: 4,
        ..BackupStatus::default()
    };
    assert_condition(&with_backup(None), BackupHealthy, "Unknown", reason::UNKNOWN, "waiting for the first backup");
    assert_condition(
        &with_backup(Some(BackupStatus::default())),
        BackupHealthy,
        "Unknown",
        reason::UNKNOWN,
        "there is no backup yet",
    );
    assert_condition(&with_backup(Some(written(119))), BackupHealthy, "True", reason::AS_EXPECTED, "stored backups: 4");
    assert_condition(
        &with_backup(Some(written(121))),
        BackupHealthy,
        "False",
        reason::BACKUP_OVERDUE,
        "older than twice spec.backup.interval (1h)",
    );
    let failed = BackupStatus { error: Some("no such bucket".to_owned()), ..written(1) };
    assert_condition(&with_backup(Some(failed)), BackupHealthy, "False", reason::BACKUP_FAILED, "no such bucket");
}

#[test]
fn errors_map_to_condition_reasons() {
    let api = |what: &str, code: u16| {
        let refused =
            kube::core::Status { code, message: "forbidden here".to_owned(), ..kube::core::Status::default() };
        Error::api(what.to_owned())(kube::Error::Api(Box::new(refused)))
    };
    let cluster = |code: tonic::Code| {
        let source = Box::new(tonic::Status::new(code, "server error"));
        Error::Cluster { operation: "restore the backup".to_owned(), source }
    };
    let taken = Error::NameTaken { kind: "Service".to_owned(), name: "x".to_owned(), by: "a person".to_owned() };
    let restore =
        || Step::Restore { ordinal: 0, url: "s3://b/x".to_owned(), source_cluster: None, cluster_id: "x-2".to_owned() };
    let seek = || Step::FindBackup {
        ordinals: vec![2],
        from: "yes".to_owned(),
        lost_cluster_id: "x-1".to_owned(),
        cluster_id: "x-2".to_owned(),
    };
    let table = [
        (Step::Nothing, api("expand volume data-x (spec.volume.size)", 403), reason::RESIZE_REFUSED, "forbidden"),
        (Step::Nothing, api("apply Service x", 422), reason::API_REFUSED, "forbidden here"),
        (Step::Nothing, taken, reason::NAME_TAKEN, "rename one of them"),
        (restore(), cluster(tonic::Code::NotFound), reason::RECOVERY_FAILED, "server error"),
        (seek(), Error::Other("there is no backup at yes".to_owned()), reason::RECOVERY_FAILED, "no backup at yes"),
    ];
    for (step, error, reason, text) in table {
        let actual = status_for(&healthy_cluster(), &plan_with(step), Some(&error));
        assert_condition(&actual, Degraded, "True", reason, text);
    }
    let actual = status_for(&healthy_cluster(), &plan_with(Step::Nothing), Some(&cluster(tonic::Code::Internal)));
    assert_condition(&actual, Ready, "True", reason::ORCHESTRATOR_UNREACHABLE, "server error");
    // A transient error appears in Progressing and does not make the cluster Degraded.
    let actual = status_for(&healthy_cluster(), &plan_with(restore()), Some(&cluster(tonic::Code::Unavailable)));
    assert_condition(&actual, Degraded, "False", reason::AS_EXPECTED, "");
    assert_condition(
        &actual,
        Progressing,
        "True",
        reason::RECOVERING,
        "last attempt: failed to restore the backup: server error",
    );
}

#[test]
fn recovery_reports_the_lost_cluster_and_the_backup() {
    let mut observed = healthy_cluster();
    observed.pods.clear();
    let state = observed.resource.status.as_mut().unwrap();
    (state.founded, state.cluster_id) = (false, Some("x-2".to_owned()));
    state.recovery = Some(RecoveryStatus {
        from: "s3://b/x".to_owned(),
        backup: "s3://b/x/1.backup".to_owned(),
        lost_cluster_id: "x-1".to_owned(),
    });
    let deleting = plan_with(Step::DeleteClaim { ordinal: 1, cluster_id: "x-2".to_owned() });
    let status = status_for(&observed, &deleting, None);
    assert_condition(
        &status,
        QuorumHealthy,
        "False",
        reason::RECOVERING,
        "cluster x-1 is lost; a new one is being restored from s3://b/x/1.backup",
    );
    assert_condition(
        &status,
        Progressing,
        "True",
        reason::RECOVERING,
        "deleting the pods and volumes of the lost cluster",
    );
    assert_condition(&status, Ready, "False", reason::RECOVERING, "");
    assert_eq!(
        status.recovery,
        observed.resource.status.as_ref().unwrap().recovery,
        "the recovery stays in the status"
    );
}

#[test]
fn completed_recovery_is_recorded_while_the_annotation_remains() {
    let mut observed = healthy_cluster();
    observed.resource.status.as_mut().unwrap().recovered_from = Some("s3://b/x".to_owned());
    let annotations = [(RECOVER_FROM.to_owned(), "s3://b/y".to_owned())];
    observed.resource.metadata.annotations = Some(annotations.into());
    let kept = status_for(&observed, &plan_with(Step::Nothing), None);
    assert_eq!(
        kept.recovered_from.as_deref(),
        Some("s3://b/x"),
        "a changed annotation does not repeat the first recovery"
    );
    observed.resource.metadata.annotations = None;
    assert_eq!(status_for(&observed, &plan_with(Step::Nothing), None).recovered_from, None);
}

#[test]
fn pause_is_reported() {
    let mut observed = healthy_cluster();
    observed.resource.spec.paused = true;
    assert_condition(
        &status_for(&observed, &plan_with(Step::Nothing), None),
        Paused,
        "True",
        reason::PAUSED_BY_SPEC,
        "reconciliation is suspended",
    );
}

#[test]
fn storage_is_unused_only_until_a_member_of_a_new_cluster_accesses_it() {
    let mut observed = healthy_cluster();
    let is_unused_after = |problem: &str, observed: &mut Observed| {
        report_mut(observed, 1).storage_error = Some(problem.to_owned());
        let status = status_for(observed, &plan_with(Step::Nothing), None);
        observed.resource.status.insert(OrchestratorStatus { founded: true, ..status }).storage_unused
    };
    assert!(!is_unused_after("NoSuchBucket", &mut observed), "the cluster may have used it earlier");
    observed.resource.status.as_mut().unwrap().founded = false;
    let results = ["NoSuchBucket", "NoSuchBucket", "", "NoSuchBucket"].map(|it| is_unused_after(it, &mut observed));
    assert_eq!(results, [true, true, false, false]);
}

#[test]
fn numbers_keep_two_digits() {
    assert_eq!([0, 99, 100, 12_345, 999_999].map(round_down), [0, 99, 100, 12_000, 990_000]);
}

#[test]
fn storage_errors_are_reported_with_their_start_time() {
    let mut observed = healthy_cluster();
    let summary = |observed: &Observed| status_for(observed, &plan_with(Step::Nothing), None);
    assert_condition(&summary(&observed), ConditionType::StorageHealthy, "Unknown", reason::UNKNOWN, "");
    let healthy = |problem: &str, observed: &mut Observed| {
        report_mut(observed, 1).storage_error = Some(problem.to_owned());
        observed.resource.status = Some(summary(observed));
        observed.now += SignedDuration::from_hours(1);
        let status = summary(observed);
        let condition = conditions::find(&status.conditions, ConditionType::StorageHealthy).unwrap();
        (
            condition.status.clone(),
            condition.reason.clone(),
            observed.now.duration_since(condition.last_transition_time.0),
        )
    };
    let hour = SignedDuration::from_hours(1);
    let expected = |status: &str, reason: &str| (status.to_owned(), reason.to_owned(), hour);
    assert_eq!(healthy("", &mut observed), expected("True", reason::AS_EXPECTED));
    let refused = "failed to read object conditional-writes: 403 (InvalidAccessKeyId)";
    assert_eq!(healthy(refused, &mut observed), expected("False", reason::STORAGE_REFUSED));
    let (status, reason, _) = healthy("s3://bucket/x does not answer", &mut observed);
    assert_eq!((status.as_str(), reason.as_str()), ("False", reason::STORAGE_UNREACHABLE));
}

#[test]
fn failed_resize_degrades_but_stays_ready() {
    let observed = Observed { resize_error: Some("volume data-x cannot have 100Ti".to_owned()), ..healthy_cluster() };
    let actual = status_for(&observed, &plan_with(Step::Nothing), None);
    assert_condition(&actual, Degraded, "True", reason::RESIZE_REFUSED, "100Ti");
    assert_condition(&actual, Ready, "True", reason::RESIZE_REFUSED, "100Ti");
}

#[test]
fn open_access_is_reported_until_a_mode_is_chosen() {
    let secured = |requested: Option<Access>, stage: Stage| {
        let mut observed = Observed { stage, ..healthy_cluster() };
        observed.resource.spec.access = requested;
        let update = secured(&observed);
        (update.status, update.reason, update.message)
    };
    let all = |access| Stage {
        access: AccessStatus { wanted: access, members: access, signer: None },
        reached: true,
        ..Stage::default()
    };
    let (is_true, cause, message) = secured(None, all(Access::Open));
    assert_eq!((is_true, cause), (Some(false), reason::ACCESS_NOT_CHOSEN));
    assert!(message.contains("spec.access to strict"), "{message}");
    assert_eq!(secured(Some(Access::Open), all(Access::Open)).1, reason::ACCESS_OPEN);
    assert_eq!(secured(None, all(Access::Strict)).0, Some(true));
    let access = AccessStatus { wanted: Access::Strict, members: Access::Both, signer: None };
    let waiting = Stage { access, awaited: Some("pool".to_owned()), ..Stage::default() };
    let (is_true, cause, message) = secured(Some(Access::Strict), waiting);
    assert_eq!((is_true, cause), (Some(false), reason::ACCESS_CHANGING));
    assert!(message.contains("ScanWorker pool"), "{message}");
}

#[test]
#[ignore = "needs glua; run by `make e2e`"]
fn argo_cd_reports_orchestrator_health() {
    let assert_health = |observed: &Observed, step: Step, health| {
        let actual = status_for(observed, &plan_with(step), None);
        crate::testing::argo::assert_conditions_health(crd::Kind::Orchestrator, &actual.conditions, health);
    };
    assert_health(&healthy_cluster(), Step::Nothing, "Healthy");
    let mut paused = healthy_cluster();
    paused.resource.spec.paused = true;
    assert_health(&paused, Step::Nothing, "Suspended");
    let lost = || Step::Stuck { reason: reason::QUORUM_LOST, message: "1 of 3".to_owned() };
    assert_health(&healthy_cluster(), lost(), "Degraded");
    let mut new = healthy_cluster();
    (new.pods, new.set, new.resource.status) = (BTreeMap::new(), None, None);
    assert_health(&new, Step::Wait { reason: reason::WAITING_FOR_PODS, message: "for x-0".to_owned() }, "Progressing");
}

fn conditions_in(situation: &str, before: &[crd::Condition], now: Timestamp) -> Vec<crd::Condition> {
    let mut observed = Observed { now, ..healthy_cluster() };
    let (mut step, mut backup) = (Step::Nothing, None);
    let mut web = ConditionUpdate::no(ConditionType::WebReady, reason::NOT_CONFIGURED, "");
    let leader = report_mut(&mut observed, 1);
    leader.storage_error = Some(String::new());
    match situation {
        "working" => {}
        "first storage check" => (leader.storage_error, leader.is_checking_storage) = (None, true),
        "missing bucket" => leader.storage_error = Some("failed to write 9e403a: 404 Not Found (NoSuchBucket)".into()),
        "wrong endpoint" => leader.storage_error = Some("timed out accessing s3://bucket/x".into()),
        "rejected key" => leader.storage_error = Some("failed to read: 403 Forbidden (InvalidAccessKeyId)".into()),
        "read-only key" => leader.failing_jobs = vec![("audit_archive".into(), "403 Forbidden (AccessDenied)".into())],
        "damaged objects" => leader.damaged_objects = 2,
        "missing backup bucket" => {
            observed.resource.spec.backup = serde_json::from_value(serde_json::json!({ "url": "s3://b/b" })).unwrap();
            backup = Some(BackupStatus { error: Some("NoSuchBucket".to_owned()), ..BackupStatus::default() });
        }
        "missing web secret" => (web.reason, web.message) = (reason::SECRET_MISSING, "spec.web: no Secret".to_owned()),
        "lost member" => {
            observed.pods.remove(&2);
            step = Step::Wait { reason: reason::MEMBER_UNHEALTHY, message: "waiting for x-orchestrator-2".to_owned() };
        }
        "scale-out" => {
            observed.resource.spec.replicas = 5;
            step = Step::Join { ordinal: 3, cluster_id: "x-1".to_owned() };
        }
        "no leader" => {
            leader.leader_id = 0;
            step = Step::Wait { reason: reason::NO_LEADER, message: "no leader is known".to_owned() };
        }
        other => panic!("unknown situation {other}"),
    }
    observed.resource.status.as_mut().unwrap().conditions =
        conditions::merge(Kind::Orchestrator, before, &[web], Some(4), now);
    status(&observed, &plan_with(step), backup, None).conditions
}

crate::testing::health::health_tests!(Orchestrator, conditions_in);
