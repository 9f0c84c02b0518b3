//! Crashes the operator at each point where it could leave work half done, and checks that its successor finishes the
//! work.
//!
//! One test makes spec changes and the other injects cluster failures. Together they cover every fail point.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use testcluster::fixtures::{CLUSTER, RULES};
use testcluster::{Kubectl, SYSTEM_NAMESPACE, has_condition, is_ready, run};

use super::hunt::{self, Hunt, Size};
use super::volume::{self, MEMBERS, pvc_sizes};
use crate::context::{TestContext, number, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SPEC_CHANGES: Scenario = Scenario {
    name: "spec_changes_survive_operator_crashes",
    timeout: secs(900),
    cluster: ClusterUse::Exclusive,
    run: run_spec_changes,
};
pub(crate) const REPAIRS: Scenario = Scenario {
    name: "repairs_survive_operator_crashes",
    timeout: secs(900),
    cluster: ClusterUse::Exclusive,
    run: run_repairs,
};

/// The fail points that each test arms.
const SPEC_CHANGE_POINTS: &[&str] = &[
    "after-cluster-id",
    "after-found",
    "after-scale-out",
    "after-join",
    "after-learner",
    "after-promote",
    "after-claim-resize",
    "after-set-orphaned",
    "after-pod-delete",
    "after-transfer",
    "after-remove-member",
    "after-scale-in",
];
const REPAIR_POINTS: &[&str] =
    &["after-replaced-removed", "after-backup", "after-set-deleted", "after-claim-deleted", "after-restore"];

const SIZE: Size = Size { members: 1, workers: 1, files: 200, kilobytes: 4 };

/// A pod annotation. Changing its value triggers a rolling update.
const ROUND: &str = "dragnet.test/round";

/// The operator's exit code at a fail point.
const FAIL_POINT_EXIT_CODE: u64 = 70;

fn run_spec_changes(ctx: &mut TestContext<'_>) -> Result<()> {
    ctx.require_volume_expansion()?;
    let mut tracker = CrashTracker::start(ctx, SPEC_CHANGE_POINTS)?;
    hunt::start_without_waiting(tracker.ctx, &SIZE, RULES)?;
    tracker.wait_until_converged("the cluster is bootstrapped", &["after-cluster-id", "after-found"])?;
    tracker.patch_spec(&json!({ "replicas": 3 }))?;
    tracker.wait_until_converged(
        "2 members are added",
        &["after-scale-out", "after-join", "after-learner", "after-promote"],
    )?;
    tracker.patch_spec(&json!({ "volume": { "size": "2Gi" }, "pods": { "annotations": { ROUND: "2" } } }))?;
    let reached = ["after-claim-resize", "after-set-orphaned", "after-pod-delete"];
    tracker.wait_until_converged("volumes are expanded and pods are replaced", &reached)?;
    tracker.wait_for("all volumes are expanded", |ctx| Ok((pvc_sizes(ctx, MEMBERS)? == ["2Gi"; 3]).then_some(())))?;
    tracker.patch_spec(&json!({ "replicas": 1 }))?;
    tracker.wait_until_converged("2 members are removed", &["after-remove-member", "after-scale-in"])?;
    Hunt::expected(&SIZE).wait_until_complete(tracker.ctx, 120)?;
    tracker.check_all_reached()
}

fn run_repairs(ctx: &mut TestContext<'_>) -> Result<()> {
    let mut tracker = CrashTracker::start(ctx, REPAIR_POINTS)?;
    let ctx = tracker.ctx;
    let size = Size { members: 3, ..SIZE };
    hunt::start_without_waiting(ctx, &size, RULES)?;
    tracker.wait_until_converged("the cluster is bootstrapped", &[])?;
    let victim = format!("{CLUSTER}-orchestrator-2");
    let before = volume::node_id(ctx, &victim)?;
    volume::delete_volume(ctx, &victim)?;
    tracker.wait_for("the member is replaced", |ctx| {
        let now = volume::node_id(ctx, &victim)?;
        Ok((now != 0 && now != before).then_some(()))
    })?;
    tracker.wait_until_converged("a member loses its volume", &["after-replaced-removed"])?;

    Hunt::expected(&size).wait_until_complete(ctx, 120)?;
    let url = format!("s3://dragnet/{}/backups", ctx.namespace());
    tracker.patch_spec(&json!({ "backup": { "url": url, "interval": "1h", "keep": 2 } }))?;
    tracker.wait_for("a backup exists", |ctx| {
        let orchestrator = ctx.kubectl().get("orchestrator", CLUSTER)?;
        Ok((!text(&orchestrator, "/status/backup/lastUrl").is_empty()).then_some(()))
    })?;
    tracker.wait_until_reached(&["after-backup"])?;
    tracker.patch_spec(&json!({ "backup": null }))?;
    volume::delete_all_volumes(ctx, size.members)?;
    tracker.wait_for("the loss of quorum is reported", |ctx| {
        let orchestrator = ctx.kubectl().get("orchestrator", CLUSTER)?;
        Ok(has_condition(&orchestrator, "QuorumHealthy", "False").then_some(()))
    })?;
    let annotation = json!({ "metadata": { "annotations": { "dragnet.dev/recover-from": url } } });
    ctx.kubectl().patch("orchestrator", CLUSTER, &annotation)?;
    tracker.wait_until_converged(
        "the backup is restored",
        &["after-set-deleted", "after-claim-deleted", "after-restore"],
    )?;
    Hunt::expected(&size).wait_until_complete(ctx, 120)?;
    tracker.check_all_reached()
}

/// Waits for changes to complete while recording the operator's crashes.
struct CrashTracker<'s, 'w> {
    ctx: &'s TestContext<'w>,
    armed: &'static [&'static str],
    /// Names of the fail points reached so far.
    reached: BTreeSet<String>,
    /// Operator containers that have exited.
    exited: BTreeSet<String>,
}

impl<'s, 'w> CrashTracker<'s, 'w> {
    /// Reinstalls the operator so that it exits at each fail point in `armed`.
    fn start(ctx: &'s mut TestContext<'w>, armed: &'static [&'static str]) -> Result<Self> {
        let mut command = std::process::Command::new(ctx.installation().program("operator"));
        command.arg("fail-points");
        let known = run(command, None)?;
        let known: BTreeSet<&str> = known.lines().filter_map(|line| line.split_whitespace().next()).collect();
        let tested: BTreeSet<&str> = SPEC_CHANGE_POINTS.iter().chain(REPAIR_POINTS).copied().collect();
        ensure!(known == tested, "the operator has the fail points {known:?}, but the tests cover {tested:?}");

        ctx.reinstall_on_close();
        // Escape commas, which Helm treats as separators between settings.
        let names = format!("extraEnv[0].value={}", armed.join("\\,"));
        let settings = ["extraEnv[0].name=DRAGNET_FAIL_POINTS", &names, "leaseSeconds=6"];
        ctx.installation().install(&ctx.installation().charts(), ctx.installation().image(), &settings)?;
        Ok(Self { ctx, armed, reached: BTreeSet::new(), exited: BTreeSet::new() })
    }

    fn patch_spec(&self, spec: &Value) -> Result<()> {
        self.ctx.kubectl().patch("orchestrator", CLUSTER, &json!({ "spec": spec })).map(drop)
    }

    /// Waits until the cluster matches its spec, and checks that the operator crashed at each of `points`.
    fn wait_until_converged(&mut self, description: &str, points: &[&str]) -> Result<()> {
        self.wait_for(description, is_converged)?;
        self.wait_until_reached(points).with_context(|| description.to_owned())
    }

    /// Waits until `points` have been reached. The kubelet may report a crash after the change has completed.
    fn wait_until_reached(&mut self, points: &[&str]) -> Result<()> {
        let (ctx, all_reached) =
            (self.ctx, |reached: &BTreeSet<String>| points.iter().all(|point| reached.contains(*point)));
        let result = ctx.wait_for("the crashes are reported", 30, || {
            self.record_crashes()?;
            Ok(all_reached(&self.reached).then_some(()))
        });
        if result.is_ok() {
            return Ok(());
        }
        let missed: Vec<_> = points.iter().filter(|point| !self.reached.contains(**point)).collect();
        let crashes = self.exited.len();
        bail!("the operator reported no crash at {missed:?}; its {crashes} crashes named {:?}", self.reached)
    }

    fn wait_for(&mut self, description: &str, poll: impl Fn(&TestContext<'_>) -> Result<Option<()>>) -> Result<()> {
        let ctx = self.ctx;
        ctx.wait_for(description, 300, || {
            self.record_crashes()?;
            poll(ctx)
        })
    }

    fn check_all_reached(&self) -> Result<()> {
        let missed: Vec<_> = self.armed.iter().filter(|point| !self.reached.contains(**point)).collect();
        ensure!(missed.is_empty(), "fail points were never reached: {missed:?}");
        Ok(())
    }

    /// Records the fail points at which operator containers exited, and bypasses the kubelet's restart backoff.
    fn record_crashes(&mut self) -> Result<()> {
        let kubectl = self.ctx.installation().kubectl().in_namespace(SYSTEM_NAMESPACE);
        for pod in kubectl.list("pods", Some("app.kubernetes.io/component=operator"))? {
            let (name, status) = (text(&pod, "/metadata/name"), pod.pointer("/status/containerStatuses/0"));
            let Some(status) = status else { continue };
            for ended in [&status["lastState"]["terminated"], &status["state"]["terminated"]] {
                if number(ended, "/exitCode") != FAIL_POINT_EXIT_CODE
                    || !self.exited.insert(text(ended, "/containerID").to_owned())
                {
                    continue;
                }
                let termination_log =
                    text(ended, "/message").lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
                self.reached.extend(termination_log.filter_map(|line| Some(line["point"].as_str()?.to_owned())));
                // Wait for the leader election Lease to expire only after the first crash. After later crashes, release
                // it to save time.
                if self.exited.len() > 1 {
                    release_lease(&kubectl, name, text(ended, "/finishedAt"))?;
                }
            }
            if !self.ctx.installation().cluster().is_local()
                && text(status, "/state/waiting/reason") == "CrashLoopBackOff"
            {
                kubectl.run(&["delete", "pod", name, "--wait=false"])?;
            }
        }
        Ok(())
    }
}

/// Releases the Lease on behalf of a crashed operator that still holds it.
fn release_lease(kubectl: &Kubectl, pod: &str, died: &str) -> Result<()> {
    let lease = kubectl.get("lease", "dragnet-operator")?;
    // The crashed operator still holds the Lease if the last renewal was no later than the crash. Compare whole
    // seconds, the precision of a container's finish time. This is safe because a restarted operator cannot become
    // leader within the same second.
    let second = |time: &str| time.get(..19).map(str::to_owned);
    let is_held = text(&lease, "/spec/holderIdentity").starts_with(&format!("{pod}_"))
        && second(text(&lease, "/spec/renewTime")) <= second(died);
    if is_held {
        let version = &lease["metadata"]["resourceVersion"];
        let patch = json!({ "metadata": { "resourceVersion": version }, "spec": { "holderIdentity": null } });
        // The patch fails if the Lease has changed in the meantime, which is fine.
        drop(kubectl.patch("lease", "dragnet-operator", &patch));
    }
    Ok(())
}

/// Checks that the voter and pod counts match the spec, all pods use the latest template, and no change is in progress.
fn is_converged(ctx: &TestContext<'_>) -> Result<Option<()>> {
    let orchestrator = ctx.kubectl().get("orchestrator", CLUSTER)?;
    let replicas = number(&orchestrator, "/spec/replicas");
    let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=orchestrator"))?;
    let round = &orchestrator["spec"]["pods"]["annotations"][ROUND];
    let is_new = |pod: &Value| &pod["metadata"]["annotations"][ROUND] == round;
    let is_converged = number(&orchestrator, "/status/voters") == replicas
        && pods.len() as u64 == replicas
        && pods.iter().all(|pod| is_ready(pod) && is_new(pod))
        && has_condition(&orchestrator, "Ready", "True")
        && has_condition(&orchestrator, "Progressing", "False");
    Ok(is_converged.then_some(()))
}
