//! Installs, scales, rolls, drains and restores the production example and all other kinds, and tests that no resource
//! raises a false alarm meanwhile.
//!
//! A watch records every condition and Event. Helm's `--wait` judges readiness with the kstatus library, as Flux does.

mod release;
mod watch;

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, bail, ensure};
use serde_json::json;
use testcluster::fixtures::CLUSTER;
use testcluster::{has_condition, is_ready};

use self::release::{Release, Revision};
use self::watch::Watch;
use super::lost_namespace::back_up;
use super::plugin::integrations::start_server;
use super::plugin::user::{Session, User};
use crate::context::{TestContext, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario =
    Scenario { name: "production_raises_no_false_alarm", timeout: secs(600), cluster: ClusterUse::ExclusiveLocal, run };

/// The pods of one component.
struct Workload {
    component: &'static str,
    is_in_site: bool,
    declared: usize,
    scaled_out: usize,
}

const WORKLOADS: [Workload; 6] = [
    Workload { component: "orchestrator", is_in_site: false, declared: 3, scaled_out: 5 },
    Workload { component: "web", is_in_site: false, declared: 2, scaled_out: 2 },
    Workload { component: "kv-server", is_in_site: false, declared: 2, scaled_out: 3 },
    Workload { component: "scan-worker", is_in_site: false, declared: 2, scaled_out: 3 },
    Workload { component: "router", is_in_site: true, declared: 2, scaled_out: 3 },
    Workload { component: "site-controller", is_in_site: true, declared: 2, scaled_out: 2 },
];

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let site_namespace = format!("{}-site", ctx.namespace());
    ctx.delete_on_close(&site_namespace);
    // The example changes the values of the operator's chart.
    ctx.reinstall_on_close();
    let user = User::without_plugin(ctx, &release::profile())?;
    let (receiver, origin) = start_server(ctx, &user)?;
    let release = Release { ctx, user: &user, site_namespace: &site_namespace, receiver: &origin };
    release.prepare_home()?;
    upload_files(ctx)?;

    let mut alarms = Vec::new();
    let outcome = run_steps(&release, &receiver, &mut alarms);
    if alarms.is_empty() {
        return outcome;
    }
    let report = format!("healthy resources raised {} alarms:\n{}", alarms.len(), alarms.join("\n"));
    outcome.with_context(|| format!("{report}\nand a step failed"))?;
    bail!(report)
}

/// Runs the steps until one fails. False alarms do not end the test, and are added to `alarms`.
fn run_steps(release: &Release<'_>, receiver: &Session<'_>, alarms: &mut Vec<String>) -> Result<()> {
    let ctx = release.ctx;
    let namespaces = [ctx.namespace(), release.site_namespace];
    let mut end_step = |name: &str, watch: &mut Watch<'_>, outcome: Result<()>| -> Result<()> {
        for alarm in watch.take_alarms()? {
            println!("false alarm in step {name}: {alarm}");
            alarms.push(format!("{name}: {alarm}"));
        }
        outcome.with_context(|| format!("step {name} failed"))
    };

    let mut watch = Watch::start(ctx, release.user, &namespaces)?;
    end_step("install", &mut watch, install(release, receiver))?;
    ensure!(watch.unseen_kinds().is_empty(), "the test creates no {:?}", watch.unseen_kinds());
    end_step("scale out", &mut watch, scale_out(release))?;
    end_step("scale in", &mut watch, scale_in(release))?;
    end_step("roll", &mut watch, roll(release))?;
    end_step("drain", &mut watch, drain(release))?;
    let backups = namespaces.iter().map(|namespace| back_up(&ctx.in_namespace(namespace), 0));
    let backups = backups.collect::<Result<Vec<_>>>();
    end_step("back up", &mut watch, Ok(()))?;
    let backups = backups?;

    // The loss is a real fault, so it is not watched.
    drop(watch);
    ctx.delete_namespaces(&namespaces)?;
    let mut watch = Watch::start(ctx, release.user, &namespaces)?;
    end_step("restore", &mut watch, restore(release, &backups))
}

/// Uploads the dataset's source, and a file that the example's rule matches.
fn upload_files(ctx: &TestContext<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::create_dir(dir.path().join("known"))?;
    fs::write(dir.path().join("known/known.csv"), format!("sha256,package\n{},coreutils\n", "ab".repeat(32)))?;
    fs::create_dir(dir.path().join("samples"))?;
    fs::write(dir.path().join("samples/note.txt"), "Your files have been encrypted. Pay in Bitcoin.")?;
    ctx.installation().upload(dir.path(), ctx.namespace())
}

fn install(release: &Release<'_>, receiver: &Session<'_>) -> Result<()> {
    release.install(Revision::First)?;
    settle(release, |workload| workload.declared)?;
    receiver.wait_for_output("note.txt")
}

fn scale_out(release: &Release<'_>) -> Result<()> {
    let kubectl = release.ctx.kubectl();
    kubectl.run(&["scale", "orchestrator/main", "--replicas=5"])?;
    kubectl.run(&["scale", "batchdataset/known", "scanworker/main", "--replicas=3"])?;
    let site = release.ctx.in_namespace(release.site_namespace).kubectl();
    site.patch("site", "front", &json!({ "spec": { "router": { "replicas": 3 } } }))?;
    settle(release, |workload| workload.scaled_out).map(drop)
}

fn scale_in(release: &Release<'_>) -> Result<()> {
    // The manifest leaves the size of the pool to autoscaling, so Helm does not reset it.
    release.ctx.kubectl().run(&["scale", "scanworker/main", "--replicas=2"])?;
    release.upgrade(Revision::First)?;
    settle(release, |workload| workload.declared).map(drop)
}

fn roll(release: &Release<'_>) -> Result<()> {
    let before = settle(release, |workload| workload.declared)?;
    release.upgrade(Revision::Second)?;
    let after = settle(release, |workload| workload.declared)?;
    ensure!(after.is_disjoint(&before), "the resources have settled, but a pod was not replaced");
    Ok(())
}

/// Drains each node in turn, except that of the cell, whose only member cannot move without an outage.
fn drain(release: &Release<'_>) -> Result<()> {
    let kubectl = release.ctx.kubectl();
    let site = release.ctx.in_namespace(release.site_namespace).kubectl();
    let cell = site.get("pod", &format!("{CLUSTER}-orchestrator-0"))?;
    for node in kubectl.list("nodes", None)? {
        let node = text(&node, "/metadata/name");
        if node == text(&cell, "/spec/nodeName") {
            continue;
        }
        // This evicts the operator too, but not the S3 server, which stands in for an outside service.
        let selector = "--pod-selector=app.kubernetes.io/part-of=dragnet";
        let drained = kubectl.run(&["drain", node, selector, "--delete-emptydir-data", "--timeout=5m"]);
        kubectl.run(&["uncordon", node])?;
        println!("{}", drained?);
        settle(release, |workload| workload.declared)?;
    }
    release.upgrade(Revision::Second)
}

/// Repeats the installation, and checks that the example's cluster and the cell return from `backups`.
fn restore(release: &Release<'_>, backups: &[String]) -> Result<()> {
    release.install(Revision::Second)?;
    settle(release, |workload| workload.declared)?;
    for (namespace, backup) in [release.ctx.namespace(), release.site_namespace].iter().zip(backups) {
        let status = release.ctx.in_namespace(namespace).kubectl().get("orchestrator", CLUSTER)?["status"].take();
        ensure!(text(&status, "/restore/backup") == backup, "{backup} was not restored: {status}");
    }
    Ok(())
}

/// Waits until each workload has `size` pods, all ready, and no resource is progressing. Returns the UIDs of the pods.
fn settle(release: &Release<'_>, size: fn(&Workload) -> usize) -> Result<BTreeSet<String>> {
    let example = release.ctx.kubectl();
    let site = release.ctx.in_namespace(release.site_namespace).kubectl();
    let ready_pods = || {
        let mut uids = BTreeSet::new();
        for workload in &WORKLOADS {
            let component = workload.component;
            let kubectl = if workload.is_in_site { &site } else { &example };
            let pods = kubectl.list("pods", Some(&format!("app.kubernetes.io/component={component}")))?;
            let ready = pods.iter().filter(|pod| is_ready(pod)).count();
            ensure!(
                ready == size(workload) && ready == pods.len(),
                "{ready} of {} {component} pods are ready",
                pods.len()
            );
            uids.extend(pods.iter().map(|pod| text(pod, "/metadata/uid").to_owned()));
        }
        Ok(uids)
    };
    release.ctx.wait_for("all resources have settled", 120, || {
        // Check the pods first, because listing the resources starts kubectl.
        ready_pods()?;
        for resource in [example.list("dragnet", None)?, site.list("dragnet", None)?].concat() {
            let name = format!("{} {}", text(&resource, "/kind"), text(&resource, "/metadata/name"));
            let is_settled = has_condition(&resource, "Progressing", "False");
            ensure!(is_settled, "{name} has the conditions {}", resource["status"]["conditions"]);
        }
        ready_pods().map(Some)
    })
}
