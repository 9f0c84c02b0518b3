use crd::ConditionType::Fresh;

use super::*;
use crate::controllers::dataset::observed::{ServerReport, VersionError};

const A: &str = "000001-aaaaaaaa";
const B: &str = "000002-bbbbbbbb";

fn server(ordinal: u16, serving: Option<&str>, ready: bool) -> Server {
    let report =
        ServerReport { serving: serving.map(Into::into), keys: 10, state: "serving".into(), ..ServerReport::default() };
    let (pod, shard) = (format!("kv-{ordinal}"), ordinal % 2);
    Server { pod, shard, ready, report: Some(report), ..Server::default() }
}

fn summarize(
    servers: &[Server],
    decision: &Decision,
    build: Option<BuildStatus>,
    problem: Option<&str>,
) -> (BatchDatasetStatus, String) {
    let problem = Problems { servers: problem, ..Problems::default() };
    let (status, updates) = evaluate(servers, decision, build, &problem);
    let formatted = |it: ConditionUpdate| {
        let is_true = it.status.map_or("?", |is_true| if is_true { "+" } else { "-" });
        format!("{}{is_true}{}", it.condition, it.reason)
    };
    (status, updates.into_iter().map(formatted).collect::<Vec<_>>().join(" "))
}

/// Errors from Kubernetes, the previous status, and the inputs that determine freshness.
#[derive(Default)]
struct Problems<'a> {
    inherited: Inherited,
    servers: Option<&'a str>,
    build: Option<&'a str>,
    resize_error: Option<&'a str>,
    in_progress: Option<(&'static str, &'static str)>,
    before: BatchDatasetStatus,
    schedule: Option<&'a str>,
    max_age: Option<&'a str>,
    now: Timestamp,
}

/// Computes the status and conditions, including the conditions' messages.
fn evaluate(
    servers: &[Server],
    decision: &Decision,
    build: Option<BuildStatus>,
    problem: &Problems<'_>,
) -> (BatchDatasetStatus, Vec<ConditionUpdate>) {
    let source = serde_json::json!({
        "storage": {"url": "s3://in/rows.csv", "credentialsSecret": {"name": "of-rows"}}, "format": "csv", "key": "k"
    });
    let build_spec = serde_json::json!({"schedule": problem.schedule});
    let versions = serde_json::json!({"url": "s3://facts/p", "credentialsSecret": {"name": "keys"}});
    let spec = serde_json::json!({
        "versions": versions, "source": source, "shards": 2, "build": build_spec, "maxAge": problem.max_age
    });
    let spec: BatchDatasetSpec = serde_json::from_value(spec).unwrap();
    let inputs = StatusInputs {
        spec: &spec,
        inherited: &problem.inherited,
        generation: Some(1),
        service: ("team", "p-kv"),
        servers,
        decision,
        build,
        topology_epoch: Some(1),
        problem: problem.servers,
        build_problem: problem.build,
        switch_errors: &BTreeMap::new(),
        resize_error: problem.resize_error,
        staged: false,
        in_progress: problem.in_progress,
        before: &problem.before,
        now: problem.now,
    };
    status(&inputs)
}

fn server_problem(cause: &str) -> Problems<'_> {
    Problems { servers: Some(cause), ..Problems::default() }
}

fn find(updates: &[ConditionUpdate], condition: crd::ConditionType) -> (Option<bool>, &'static str, &str) {
    let found = updates.iter().find(|it| it.condition == condition).unwrap();
    (found.status, found.reason, found.message.as_str())
}

fn serving(version: &str) -> Decision {
    Decision { serving: Some(version.into()), target: Some(version.into()), ..Decision::default() }
}

#[test]
fn serving_dataset_is_ready_and_counts_each_shard_once() {
    let servers: Vec<_> = (0..4).map(|ordinal| server(ordinal, Some(A), true)).collect();
    let (status, conditions) = summarize(&servers, &serving(A), None, None);
    assert_eq!((status.keys, status.servers.as_deref()), (Some(20), Some("4/4")));
    assert_eq!(status.address.as_deref(), Some("redis://p-kv.team.svc:6379"));
    let expected = "Ready+AsExpected Progressing-AsExpected Degraded-AsExpected Paused-AsExpected SourceBuilt+NotConfigured \
         Fresh+NotConfigured";
    assert_eq!(conditions, expected);
}

#[test]
#[ignore = "needs glua; run by `make e2e`"]
fn argo_cd_reports_dataset_health() {
    let assert_health = |servers: &[Server], decision: &Decision, problem: &Problems<'_>, health| {
        crate::testing::argo::assert_health(
            crd::Kind::BatchDataset,
            &evaluate(servers, decision, None, problem).1,
            health,
        );
    };
    assert_health(&[server(0, Some(A), true)], &serving(A), &Problems::default(), "Healthy");
    assert_health(&[server(0, None, false)], &Decision::default(), &Problems::default(), "Progressing");
    let cause = server_problem("pod kv-0: ErrImagePull: failed to pull image \"nobody/made-it\"");
    assert_health(&[server(0, None, false)], &Decision::default(), &cause, "Degraded");
}

#[test]
fn only_servers_with_an_expected_version_are_counted() {
    let servers = [server(0, Some(A), true), server(1, Some(B), true)];
    let (status, conditions) = summarize(&servers, &serving(A), None, None);
    assert_eq!(status.servers.as_deref(), Some("1/2"));
    assert!(conditions.starts_with("Ready-WaitingForPods"), "{conditions}");
    let rollout = RolloutStatus { version: B.into(), from: A.into(), phase: Phase::Canary, ..RolloutStatus::default() };
    let (status, _) = summarize(&servers, &Decision { rollout: Some(rollout), ..serving(A) }, None, None);
    assert_eq!(status.servers.as_deref(), Some("2/2"), "both versions count during a rollout");
    assert_eq!(summarize(&servers, &Decision::default(), None, None).0.servers.as_deref(), Some("2/2"));
}

#[test]
fn dataset_is_ready_with_one_server_for_each_shard() {
    let conditions = |ready: [bool; 4]| {
        let servers: Vec<_> = (0..).zip(ready).map(|(ordinal, ready)| server(ordinal, Some(A), ready)).collect();
        summarize(&servers, &serving(A), None, None).1
    };
    let halved = conditions([true, false, false, true]);
    assert!(halved.starts_with("Ready+WaitingForPods Progressing+WaitingForPods Degraded-AsExpected"), "{halved}");
    let without_shard = conditions([true, false, true, false]);
    assert!(without_shard.starts_with("Ready-WaitingForPods"), "{without_shard}");
    let (_, scaled_to_zero) = summarize(&[], &serving(A), None, None);
    assert!(scaled_to_zero.starts_with("Ready+NotConfigured"), "{scaled_to_zero}");
}

#[test]
fn dataset_without_a_version_is_not_ready() {
    let (_, conditions) = summarize(&[server(0, None, false)], &Decision::default(), None, None);
    assert!(conditions.starts_with("Ready-NoVersion Progressing+WaitingForPods"), "{conditions}");
}

#[test]
fn rejected_version_is_reported_until_a_newer_one_exists() {
    let bad = BadVersion { version: B.into(), reason: "TooFewKeys".into(), message: "1 of 10".into() };
    let decision = Decision { bad: vec![bad], ..serving(A) };
    let mut servers = [server(0, Some(A), true)];
    servers[0].report.as_mut().unwrap().announced = Some(B.into());
    let (_, conditions) = summarize(&servers, &decision, None, None);
    assert!(conditions.contains("Ready+AsExpected") && conditions.contains("Degraded+RolledBack"), "{conditions}");
    servers[0].report.as_mut().unwrap().announced = Some("000003-cccccccc".into());
    assert!(
        summarize(&servers, &decision, None, None).1.contains("Degraded-AsExpected"),
        "a newer version is announced"
    );
}

#[test]
fn failed_build_degrades_a_serving_dataset() {
    let build = BuildStatus { phase: FAILED.into(), error: Some("no column".into()), ..BuildStatus::default() };
    let (_, conditions) = summarize(&[server(0, Some(A), true)], &serving(A), Some(build), None);
    assert!(conditions.starts_with("Ready+AsExpected"), "{conditions}");
    assert!(
        conditions.contains("Degraded+BuildFailed") && conditions.contains("SourceBuilt-BuildFailed"),
        "{conditions}"
    );
}

#[test]
fn pods_that_do_not_start_name_the_field() {
    let cause = "pod kv-0: CreateContainerConfigError: secret \"keys\" not found";
    let (_, conditions) = summarize(&[server(0, None, false)], &Decision::default(), None, Some(cause));
    assert!(conditions.starts_with("Ready-SecretMissing"), "{conditions}");
    let (decision, servers) = (Decision::default(), [server(0, None, false)]);
    let (_, updates) = evaluate(&servers, &decision, None, &server_problem(cause));
    let (_, reason, message) = find(&updates, Degraded);
    assert!(reason == "SecretMissing" && message.contains("correct spec.versions.credentialsSecret"), "{message}");
    let cause = "pod kv-0: not scheduled: pod has unbound immediate PersistentVolumeClaims";
    let (_, updates) = evaluate(&servers, &decision, None, &server_problem(cause));
    let (_, reason, message) = find(&updates, Ready);
    assert!(reason == "PodsNotStarting" && message.contains("spec.volume.storageClassName"), "{message}");
}

#[test]
fn build_that_cannot_start_is_reported_while_serving() {
    let building = || Some(BuildStatus { phase: RUNNING.into(), ..BuildStatus::default() });
    let (servers, decision) = ([server(0, Some(A), true)], serving(A));
    let degraded_with = |cause: &'static str| {
        let (_, updates) =
            evaluate(&servers, &decision, building(), &Problems { build: Some(cause), ..Problems::default() });
        assert_eq!(find(&updates, Ready).0, Some(true), "the current version is still served");
        let (is_true, reason, message) = find(&updates, Degraded);
        (is_true, reason, message.to_owned())
    };
    let (is_true, reason, message) =
        degraded_with("pod p-build-0: CreateContainerConfigError: secret \"of-rows\" not found");
    assert_eq!((is_true, reason), (Some(true), "SecretMissing"));
    assert!(message.contains("correct spec.source.storage.credentialsSecret"), "{message}");
    let (is_true, reason, message) =
        degraded_with("pod p-build-0: ErrImagePull: failed to pull image \"nobody/made-it\"");
    assert_eq!((is_true, reason), (Some(true), "PodsNotStarting"));
    assert!(message.contains("correct spec.image"), "{message}");
}

#[test]
fn container_problems_are_ignored_while_all_servers_serve() {
    let (_, conditions) = summarize(&[server(0, Some(A), true)], &serving(A), None, Some("pod kv-0: whatever"));
    assert!(conditions.contains("Degraded-AsExpected"), "{conditions}");
}

#[test]
fn rollout_names_the_server_it_waits_for() {
    let rollout = RolloutStatus { version: B.into(), from: A.into(), phase: Phase::Canary, ..RolloutStatus::default() };
    let decision = Decision { rollout: Some(rollout), ..serving(A) };
    let mut servers = [server(0, Some(A), true), server(1, Some(A), true)];
    let message = |servers: &[Server]| {
        find(&evaluate(servers, &decision, None, &Problems::default()).1, Progressing).2.to_owned()
    };
    assert!(message(&servers).ends_with(A), "{}", message(&servers));
    (servers[1].ready, servers[1].report) = (false, None);
    assert!(message(&servers).ends_with("waiting for kv-1, which does not respond"), "{}", message(&servers));
    servers[1].terminating = true;
    assert!(message(&servers).ends_with("waiting for kv-1, which is being replaced"), "{}", message(&servers));
}

#[test]
fn change_is_progressing_until_servers_have_it() {
    let (servers, decision) = ([server(0, Some(A), true)], serving(A));
    let rolling = Problems { in_progress: Some((reason::ROLLING, "one by one")), ..Problems::default() };
    let (_, updates) = evaluate(&servers, &decision, None, &rolling);
    assert_eq!(find(&updates, Ready).0, Some(true), "the dataset keeps serving");
    assert_eq!(find(&updates, Progressing), (Some(true), "Rolling", "one by one"));

    let build = |phase: &str| Some(BuildStatus { phase: phase.into(), ..BuildStatus::default() });
    let progressing = |before: &str, now: &str| {
        let before = BatchDatasetStatus { build: build(before), ..BatchDatasetStatus::default() };
        let (_, updates) = evaluate(&servers, &decision, build(now), &Problems { before, ..Problems::default() });
        find(&updates, Progressing).0
    };
    assert_eq!(progressing(RUNNING, SUCCEEDED), Some(true), "servers have not seen the new version yet");
    assert_eq!(progressing(SUCCEEDED, SUCCEEDED), Some(false));
    assert_eq!(progressing(RUNNING, FAILED), Some(false));
}

#[test]
fn failed_resize_degrades_a_serving_dataset() {
    let cause = "failed to expand volume data-0 (spec.volume.size): only a storageclass that supports resize";
    let (servers, decision) = ([server(0, Some(A), true)], serving(A));
    let (_, updates) =
        evaluate(&servers, &decision, None, &Problems { resize_error: Some(cause), ..Problems::default() });
    assert_eq!((find(&updates, Ready).0, find(&updates, Degraded).1), (Some(true), "ResizeRefused"));
}

#[test]
fn storage_errors_name_the_credential_fields() {
    let mut failing = server(0, None, false);
    let error = VersionError { is_storage_error: true, text: "access denied".into(), ..VersionError::default() };
    failing.report.as_mut().unwrap().last_error = Some(error);
    let (_, updates) = evaluate(&[failing], &Decision::default(), None, &Problems::default());
    let (_, _, message) = find(&updates, Ready);
    assert!(
        message.contains("access denied; check spec.versions") && message.contains("credentialsSecret"),
        "{message}"
    );
    let build = BuildStatus { phase: FAILED.into(), error: Some("denied".into()), ..BuildStatus::default() };
    let message = source_condition(Some(&build)).message;
    assert!(message.contains("spec.source and spec.versions"), "{message}");
}

#[test]
fn server_errors_appear_in_the_status() {
    let mut failing = server(0, None, false);
    let text = "chunk 3 is wrong".to_owned();
    let error = VersionError { version: Some(B.into()), is_permanent: true, text, ..VersionError::default() };
    failing.report.as_mut().unwrap().last_error = Some(error);
    let (status, _) = summarize(&[failing], &Decision::default(), None, None);
    assert_eq!(status.replicas[0].error.as_deref(), Some("chunk 3 is wrong"));
}

/// Returns the given hour of a day in January 2027. The first day is a Friday.
fn january(day: u8, hour: u8) -> Timestamp {
    format!("2027-01-{day:02}T{hour:02}:00:00Z").parse().unwrap()
}

fn server_with_build_time(built_at: Timestamp) -> [Server; 1] {
    let mut server = server(0, Some(A), true);
    server.report.as_mut().unwrap().built_at = Some(built_at);
    [server]
}

#[test]
fn dataset_is_stale_after_max_age_or_two_scheduled_builds() {
    for (schedule, max_age, stale) in [
        (Some("0 3 * * *"), None, january(3, 15)),
        (Some("0 3 * * mon-fri"), None, january(5, 15)),
        (Some("@hourly"), Some("30h"), january(2, 10)),
        (None, Some("30h"), january(2, 10)),
    ] {
        let servers = server_with_build_time(january(1, 4));
        let at =
            |now| evaluate(&servers, &serving(A), None, &Problems { schedule, max_age, now, ..Problems::default() });
        let (status, updates) = at(stale - jiff::SignedDuration::from_secs(1));
        assert_eq!((status.stale_time, find(&updates, Fresh).0), (Some(stale.to_string()), Some(true)), "{schedule:?}");
        assert_eq!(find(&at(stale).1, Fresh).1, "Stale", "{schedule:?}");
    }
}

#[test]
fn stale_dataset_names_the_cause() {
    let late = Problems { schedule: Some("@daily"), now: january(9, 0), ..Problems::default() };
    let mut servers = server_with_build_time(january(1, 4));
    let cause = |servers: &[Server], decision: &Decision, phase: &str| {
        let build = BuildStatus { phase: phase.into(), unchanged: phase == SUCCEEDED, ..BuildStatus::default() };
        let (_, updates) = evaluate(servers, decision, Some(build), &late);
        assert_eq!((find(&updates, Fresh).0, find(&updates, Ready).0), (Some(false), Some(true)));
        find(&updates, Fresh).2.to_owned()
    };
    assert!(cause(&servers, &serving(A), SUCCEEDED).contains("the source has not changed"));
    assert!(cause(&servers, &serving(A), FAILED).contains("the last build failed"));
    let skipped = BuildStatus { unchanged: true, rolled_back: Some(B.into()), ..BuildStatus::default() };
    assert!(find(&evaluate(&servers, &serving(A), Some(skipped), &late).1, Fresh).2.contains("was rolled back"));
    servers[0].report.as_mut().unwrap().announced = Some(B.into());
    let rejected = Decision { bad: vec![BadVersion { version: B.into(), ..BadVersion::default() }], ..serving(A) };
    assert!(cause(&servers, &rejected, SUCCEEDED).contains("was rejected"));
    servers[0].report.as_mut().unwrap().pinned = Some(A.into());
    assert!(cause(&servers, &rejected, SUCCEEDED).contains("pinned in storage"));
}

#[test]
fn build_time_is_remembered_while_no_server_responds() {
    let mut problems = Problems { max_age: Some("1h"), now: january(9, 0), ..Problems::default() };
    let silent = [Server::default()];
    assert_eq!(find(&evaluate(&silent, &serving(A), None, &problems).1, Fresh).0, None);
    problems.before = evaluate(&server_with_build_time(january(1, 4)), &serving(A), None, &problems).0;
    assert_eq!(find(&evaluate(&silent, &serving(A), None, &problems).1, Fresh).0, Some(false));
    assert_eq!(find(&evaluate(&silent, &serving(B), None, &problems).1, Fresh).0, None);
}

#[test]
fn dataset_goes_stale_while_reconciles_fail() {
    let before = BatchDatasetStatus { stale_time: Some(january(3, 0).to_string()), ..BatchDatasetStatus::default() };
    let reasons = [january(2, 23), january(3, 0)].map(|now| stale_after_error(&before, now).map(|it| it.reason));
    assert_eq!(reasons, [None, Some("Stale")]);
}

#[test]
fn invalid_schedule_degrades_a_serving_dataset() {
    let problems = Problems { schedule: Some("0 24 * * *"), ..Problems::default() };
    let (_, updates) = evaluate(&server_with_build_time(january(1, 4)), &serving(A), None, &problems);
    let (_, reason, message) = find(&updates, Degraded);
    assert!(reason == "InvalidSpec" && message.contains("not a valid hour"), "{message}");
    assert_eq!((find(&updates, Ready).0, find(&updates, Fresh).0), (Some(true), Some(false)));
}

#[test]
fn dataset_without_a_version_reports_the_state_of_its_build() {
    let ready = |servers: &[Server], phase: &str| {
        let (version, error) = (Some(A.into()), Some("no column".into()));
        let build = BuildStatus { phase: phase.into(), version, error, ..BuildStatus::default() };
        let (_, updates) = evaluate(servers, &Decision::default(), Some(build), &Problems::default());
        let (_, reason, message) = find(&updates, Ready);
        format!("{reason}: {message}")
    };
    let empty = [server(0, None, false)];
    assert_eq!(ready(&empty, RUNNING), "NoVersion: there is no version yet; the first one is being built");
    assert_eq!(ready(&empty, SUCCEEDED), format!("NoVersion: version {A} was built; the servers are loading it"));
    let failed = "BuildFailed: there is no version: the build failed: no column. Check spec.source and spec.versions \
                  and the credentialsSecret of each, then change spec.source.revision or spec.build.resources to build \
                  again";
    assert_eq!([ready(&empty, FAILED), ready(&[Server::default()], FAILED)], [failed; 2]);
}

#[test]
fn blocked_build_names_its_own_resources() {
    for cause in ["cannot create pods: every pod of Job b is missing", "pod b-0: not scheduled: Insufficient cpu"] {
        let problems = Problems { build: Some(cause), ..Problems::default() };
        let (_, updates) = evaluate(&[server(0, Some(A), true)], &serving(A), None, &problems);
        assert!(find(&updates, Degraded).2.contains("or change spec.build.resources"), "{updates:?}");
    }
}

#[test]
fn problems_with_inherited_storage_name_the_orchestrator() {
    let inherited = Inherited { secret: None, problem: Some("there is no Orchestrator".into()) };
    let problems = Problems { inherited, ..Problems::default() };
    let (_, updates) = evaluate(&[server(0, Some(A), true)], &serving(A), None, &problems);
    assert_eq!(find(&updates, Degraded), (Some(true), "ReferenceNotFound", "there is no Orchestrator"));
    assert_eq!(find(&updates, Ready).0, Some(true), "running servers are unaffected");

    let inherited = Inherited { secret: Some("keys".into()), problem: None };
    let problems = Problems { inherited, ..server_problem("pod kv-0: secret \"keys\" not found") };
    let (_, updates) = evaluate(&[server(0, None, false)], &Decision::default(), None, &problems);
    let remedy = "correct spec.storage.credentialsSecret of the Orchestrator in spec.storageFrom";
    assert!(find(&updates, Degraded).2.ends_with(remedy), "{updates:?}");
}

fn conditions_in(situation: &str, before: &[crd::Condition], now: Timestamp) -> Vec<crd::Condition> {
    let (mut servers, mut decision) = (server_with_build_time(Timestamp::UNIX_EPOCH), serving(A));
    let (mut problems, mut build, mut error) = (Problems { now, ..Problems::default() }, None, None);
    match situation {
        "working" | "nothing announced" => {}
        "missing bucket" => error = Some("404 Not Found (NoSuchBucket)"),
        "rejected key" => error = Some("403 Forbidden (InvalidAccessKeyId)"),
        "wrong column" => build = Some(BuildStatus { phase: FAILED.into(), ..BuildStatus::default() }),
        "stopped source" => problems.max_age = Some("1h"),
        other => panic!("unknown situation {other}"),
    }
    if matches!(situation, "nothing announced" | "missing bucket") {
        (servers, decision) = ([server(0, None, false)], Decision::default());
    }
    servers[0].report.as_mut().unwrap().last_error =
        error.map(|text| VersionError { is_storage_error: true, text: text.into(), ..VersionError::default() });
    let (_, updates) = evaluate(&servers, &decision, build, &problems);
    crate::runtime::conditions::merge(
        crd::Kind::BatchDataset,
        before,
        &updates,
        crate::testing::health::GENERATION,
        now,
    )
}

crate::testing::health::health_tests!(BatchDataset, conditions_in);
