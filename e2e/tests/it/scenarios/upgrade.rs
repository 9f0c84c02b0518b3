//! Tests an upgrade from the last release's charts and image during a hunt.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use testcluster::fixtures::{CLUSTER, EDITED_RULES, RULES, credentials, orchestrator, restricted_namespace, ruleset};
use testcluster::{Checkout, has_condition};

use super::hunt::{self, Hunt, Size};
use crate::context::{TestContext, check_receipts, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "upgrade_from_the_last_release_keeps_all_data",
    timeout: secs(3600),
    cluster: ClusterUse::ExclusiveLocal,
    run,
};

/// Additional idle Orchestrators. The upgrade must restart them one at a time.
const OTHERS: [&str; 2] = ["second", "third"];

/// A zlib stream whose content matches [`RULES`], so that one finding is in an archive member.
const CONTAINER: &[u8] = b"\x78\xda\xcb\xc9\x2f\x4a\xcd\x55\xc8\x2c\x28\x2e\xcd\x55\x48\x29\x4a\x4c\xcf\x4b\x2d\xd1\
    \x4d\x35\x4a\xd5\xcd\x4d\x2c\xca\xe6\xca\x19\x95\x1c\x95\x24\x2c\x09\x00\xb6\xb4\xd1\xc5";

/// Builds the last release unless it is cached. Returns the directory with its programs and charts.
fn build_last_release(checkout: &Checkout) -> Result<PathBuf> {
    let releases = fs::read_to_string(checkout.repository().join("xtask/releases.txt"))?;
    let mut command = Command::new(checkout.repository().join("tools/build-release.sh"));
    command.arg(releases.split_whitespace().last().context("releases.txt is empty")?);
    Ok(testcluster::run(command, None)?.trim_end().into())
}

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let release = build_last_release(ctx.installation().checkout())?;
    let image = ctx.installation().cluster().load_dragnet(&release)?;

    ctx.reinstall_on_close();
    ctx.installation().install(&release.join("charts"), &image, &[])?;
    upload_container(ctx)?;
    let hunt = hunt::start(ctx, &Size { members: 3, workers: 2, files: 1000, kilobytes: 8 })?;
    let hunt = Hunt { files: hunt.files + 1, marked: hunt.marked + 1 };
    let others = create_others(ctx)?;
    hunt.wait_until_complete(ctx, 120)?;
    ensure!(images(ctx)? == [image.name()], "pods run {:?} instead of the previous image", images(ctx)?);
    let before = finding_ids(ctx)?;
    let mut pods = pod_uids(ctx)?;
    let pods_before = pods.len();

    hunt::start_sweep(ctx, RULES)?;
    ctx.installation().install(&ctx.installation().charts(), ctx.installation().image(), &[])?;
    let (new, mut max_concurrent) = (ctx.installation().image().name(), BTreeSet::new());
    let (mut is_under_load, mut has_agreed) = (false, false);
    ctx.wait_for("every pod runs the new image", 240, || {
        let has_pending_files = hunt::keep_sweeping(ctx, RULES).unwrap_or(false);
        let mut changing = changing(ctx, &[(CLUSTER, 3)], &new)?;
        changing.extend(self::changing(&others, &[(OTHERS[0], 1), (OTHERS[1], 1)], &new)?);
        is_under_load |= has_pending_files && changing.contains(CLUSTER);
        has_agreed |= members_agree(ctx, &new)?;
        pods.extend(pod_uids(ctx)?);
        if changing.len() > max_concurrent.len() {
            max_concurrent = changing;
        }
        let is_done = images(ctx)? == [new.clone()] && images(&others)? == [new.clone()];
        Ok((is_done || max_concurrent.len() > 1).then_some(()))
    })?;
    ensure!(max_concurrent.len() == 1, "clusters that were upgraded concurrently: {max_concurrent:?}");
    ensure!(is_under_load, "no hunt ran while members were replaced");
    ensure!(has_agreed, "an old and a new member were never observed at the same log index");
    for name in OTHERS {
        others.wait_until_ready("orchestrator", name, 60)?;
    }
    ctx.wait_until_ready("orchestrator", CLUSTER, 120)?;
    hunt.wait_until_complete(ctx, 300)?;
    let after = finding_ids(ctx)?;
    ensure!(after == before, "findings with other IDs: {:?}", after.symmetric_difference(&before));
    ctx.apply(&ruleset("marks", EDITED_RULES))?;
    ctx.wait_for_condition("yararuleset", "marks", "Complete", "True", 120)?;
    pods.extend(pod_uids(ctx)?);
    ensure!(pods.len() == 2 * pods_before, "{pods_before} pods were replaced by {}", pods.len() - pods_before);
    check_green(ctx)?;
    check_receipts(&ctx.dragnet(&["receipt", "marks"])?, hunt.files)
}

/// Returns the UIDs of all Dragnet pods in the namespace.
fn pod_uids(ctx: &TestContext<'_>) -> Result<BTreeSet<String>> {
    let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/part-of=dragnet"))?;
    Ok(pods.iter().map(|pod| text(pod, "/metadata/uid").to_owned()).collect())
}

/// Checks that every resource is ready, and that none is degraded.
fn check_green(ctx: &TestContext<'_>) -> Result<()> {
    ctx.wait_for("every resource is green", 60, || {
        for object in ctx.kubectl().list("orchestrator,scanworker,corpus,yararuleset", None)? {
            let is_green = has_condition(&object, "Ready", "True") && !has_condition(&object, "Degraded", "True");
            ensure!(is_green, "{} {} has {}", object["kind"], object["metadata"]["name"], object["status"]);
        }
        Ok(Some(()))
    })
}

/// Adds [`CONTAINER`] to the files of the first corpus.
fn upload_container(ctx: &TestContext<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::create_dir(dir.path().join("0"))?;
    fs::write(dir.path().join("0/packed.zlib"), CONTAINER)?;
    ctx.upload(dir.path())
}

/// Returns the IDs of the marked files' findings. Triage and the deduplication of alerts depend on them.
fn finding_ids(ctx: &TestContext<'_>) -> Result<BTreeSet<String>> {
    let findings = ctx.dragnet(&["findings", "--ruleset", "marks", "--rule", "marked"])?;
    let ids: BTreeSet<_> = findings.iter().map(|finding| text(finding, "/rules/0/id").to_owned()).collect();
    ensure!(ids.len() == findings.len(), "{} findings have {} distinct IDs", findings.len(), ids.len());
    Ok(ids)
}

/// Creates [`OTHERS`] in their own namespace and waits until they are ready.
fn create_others<'w>(ctx: &mut TestContext<'w>) -> Result<TestContext<'w>> {
    let namespace = format!("{}-others", ctx.namespace());
    ctx.delete_on_close(&namespace);
    let others = ctx.in_namespace(&namespace);
    ctx.installation().kubectl().apply(&restricted_namespace(&namespace))?;
    others.apply(&credentials())?;
    for name in OTHERS {
        let other = orchestrator(&namespace, 1, "").replace("name: main", &format!("name: {name}"));
        others.apply(&other.replace("/cell'", &format!("/cell-{name}'")))?;
    }
    for name in OTHERS {
        others.wait_until_ready("orchestrator", name, 90)?;
    }
    Ok(others)
}

/// Returns the Orchestrators that are mid-upgrade, meaning that a pod is missing or their images are mixed. Pod
/// readiness is ignored because the operator probes members directly and sees changes before the kubelet.
fn changing(ctx: &TestContext<'_>, clusters: &[(&str, usize)], new: &str) -> Result<BTreeSet<String>> {
    let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=orchestrator"))?;
    let upgraded_pods = |name: &str| -> Vec<bool> {
        let own_pods = pods.iter().filter(|pod| pod["metadata"]["labels"]["app.kubernetes.io/instance"] == name);
        own_pods.map(|pod| text(pod, "/spec/containers/0/image") == new).collect()
    };
    let is_changing = |(name, replicas): &(&str, usize)| {
        let upgraded = upgraded_pods(name);
        upgraded.len() < *replicas || (upgraded.contains(&true) && upgraded.contains(&false))
    };
    Ok(clusters.iter().filter(|one| is_changing(one)).map(|(name, _)| (*name).to_owned()).collect())
}

/// Checks that members at the same log index have the same state, which shows that both versions interpret the log
/// alike. Returns whether the check was able to compare an old member with a new one.
fn members_agree(ctx: &TestContext<'_>, new: &str) -> Result<bool> {
    let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=orchestrator"))?;
    let is_new = |address: &str| {
        let pod = pods.iter().find(|pod| address.split('.').next() == Some(text(pod, "/metadata/name")))?;
        Some(text(pod, "/spec/containers/0/image") == new)
    };
    // This fails briefly when there is no leader or the queried pod is terminating.
    let Ok(status) = ctx.installation().dragnet(ctx.namespace(), &["status", "--json"]) else { return Ok(false) };
    let mut by_index: BTreeMap<u64, Vec<(bool, &str)>> = BTreeMap::new();
    for member in status.iter().map(|line| &line["member"]) {
        let is_new = member["address"].as_str().and_then(is_new);
        let state = member["applied_index"].as_u64().zip(member["state_digest"].as_str());
        if let Some((is_new, (index, digest))) = is_new.zip(state) {
            by_index.entry(index).or_default().push((is_new, digest));
        }
    }
    for (index, members) in &by_index {
        let all_equal = members.iter().all(|(_, digest)| *digest == members[0].1);
        ensure!(all_equal, "members hold different states at log index {index}: {status:?}");
    }
    Ok(by_index.values().any(|members| members.iter().any(|(is_new, _)| *is_new != members[0].0)))
}

/// Returns the distinct images of all Dragnet pods in the namespace.
fn images(ctx: &TestContext<'_>) -> Result<Vec<String>> {
    let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/part-of=dragnet"))?;
    let mut images: Vec<String> = pods.iter().map(|pod| text(pod, "/spec/containers/0/image").to_owned()).collect();
    images.sort();
    images.dedup();
    Ok(images)
}
