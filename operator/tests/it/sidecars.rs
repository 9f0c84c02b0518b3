//! Tests of dataset builds with injected sidecars. The API server has no controllers or nodes, so the test creates the
//! pods and reports their state. `e2e/` has a test with real ones.

use serde_json::{Value, json};
use testcluster::{ApiServer, Kubectl};
use testkit::eventually;

use crate::process::{Operator, install_crds};

const DATASET: &str = "
apiVersion: dragnet.dev/v1alpha1
kind: BatchDataset
metadata: {name: known, namespace: default}
spec:
  versions: {url: 's3://facts/known'}
  source: {storage: {url: 's3://rows/known.csv'}, format: csv, key: sha256}
  shards: 2
  replicas: 0
  pods: {annotations: {sidecar.istio.io/nativeSidecar: 'false'}}
";

fn wait_for_job(kubectl: &Kubectl, prefix: &str) -> Value {
    eventually(&format!("there is a Job {prefix}*"), || {
        let jobs = kubectl.list("jobs", None).ok()?;
        jobs.into_iter().find(|job| job["metadata"]["name"].as_str().unwrap().starts_with(prefix))
    })
}

/// Creates a pod of `job` whose first container is an injected one. The containers have the given states.
fn run_pod(kubectl: &Kubectl, job: &Value, name: &str, shard: Option<u32>, sidecar: &Value, builder: &Value) {
    let mut pod = job["spec"]["template"].clone();
    pod["apiVersion"] = "v1".into();
    pod["kind"] = "Pod".into();
    pod["metadata"]["name"] = name.into();
    if let Some(shard) = shard {
        pod["metadata"]["labels"]["batch.kubernetes.io/job-completion-index"] = shard.to_string().into();
    }
    pod["spec"]["containers"].as_array_mut().unwrap().insert(0, json!({ "name": "proxy", "image": "proxy" }));
    kubectl.apply(&pod.to_string()).unwrap();
    let containers = json!([{ "name": "proxy", "state": sidecar }, { "name": "build", "state": builder }]);
    let status = json!({ "status": { "phase": "Running", "containerStatuses": containers } }).to_string();
    kubectl.run(&["patch", "pod", name, "--subresource=status", "--type=merge", "--patch", &status]).unwrap();
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn build_ends_although_its_sidecars_keep_running() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let kubectl = server.kubectl();
    install_crds(&kubectl);
    kubectl.apply("{apiVersion: v1, kind: ServiceAccount, metadata: {name: default}}").unwrap();
    let _operator = Operator::start(&server, "one", &[]);
    kubectl.apply(DATASET).unwrap();
    let job = wait_for_job(&kubectl, "known-build-");
    let annotations = &job["spec"]["template"]["metadata"]["annotations"];
    assert_eq!(annotations["config.beta.linkerd.io/proxy-enable-native-sidecar"], "true");
    assert_eq!(annotations["sidecar.istio.io/nativeSidecar"], "false", "the user's choice is kept");
    let running = json!({ "running": {} });
    let exited = |code: i32, message: &str| json!({ "terminated": { "exitCode": code, "message": message } });
    let status = || kubectl.get("batchdataset", "known").unwrap()["status"].take();

    run_pod(&kubectl, &job, "stuck", Some(0), &json!({ "waiting": { "reason": "ErrImagePull" } }), &running);
    eventually("a condition blames the sidecar", || {
        let conditions = status()["conditions"].to_string();
        conditions.contains("pod stuck: injected container proxy: ErrImagePull").then_some(())
    });
    kubectl.run(&["delete", "pod", "stuck"]).unwrap();

    run_pod(&kubectl, &job, "failed", Some(0), &running, &exited(1, "timeout"));
    let failed = eventually("the failed pod is stopped", || {
        kubectl.try_get("pod", "failed").ok()?.filter(|pod| pod["spec"]["activeDeadlineSeconds"] == 1)
    });
    assert_eq!(failed["metadata"]["annotations"]["kubectl.kubernetes.io/default-container"], "build");

    run_pod(&kubectl, &job, "first", Some(0), &running, &exited(0, ""));
    eventually("the first shard's pod is deleted", || kubectl.try_get("pod", "first").ok()?.is_none().then_some(()));
    assert_eq!(status()["build"]["progress"], "1/2");

    run_pod(&kubectl, &job, "second", Some(1), &running, &exited(0, ""));
    let finish = wait_for_job(&kubectl, "known-finish-");
    run_pod(&kubectl, &finish, "finish", None, &running, &exited(0, r#"{"version":"000001-aaaaaaaa"}"#));
    eventually("both Jobs are deleted", || kubectl.list("jobs", None).ok()?.is_empty().then_some(()));
    let build = status()["build"].take();
    assert!(build["phase"] == "Succeeded" && build["version"] == "000001-aaaaaaaa", "{build}");
}
