//! Tests that data survives uninstalling and reinstalling Dragnet.

use anyhow::{Result, ensure};
use testcluster::SYSTEM_NAMESPACE;
use testcluster::fixtures::{CLUSTER, orchestrator, workers};

use super::{
    hunt::{self, Size},
    volume,
};
use crate::context::{TestContext, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario =
    Scenario { name: "reinstalling_keeps_the_data", timeout: secs(420), cluster: ClusterUse::Exclusive, run };

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let hunt = hunt::start(ctx, &Size { members: 3, workers: 1, files: 200, kilobytes: 4 })?;
    hunt.wait_until_complete(ctx, 90)?;
    let cluster_id = cluster_id(ctx)?;

    ctx.reinstall_on_close();
    let cluster = ctx.installation().cluster();
    cluster.helm(&["uninstall", "dragnet", "--namespace", SYSTEM_NAMESPACE, "--wait"])?;
    cluster.helm(&["uninstall", "dragnet-crds", "--namespace", SYSTEM_NAMESPACE, "--wait"])?;
    // The CRDs and resources remain, and pods keep running without the operator.
    ensure!(ctx.kubectl().try_get("orchestrator", CLUSTER)?.is_some(), "uninstalling deleted the Orchestrator");
    hunt.wait_until_complete(ctx, 30)?;

    ctx.installation().install(&ctx.installation().charts(), ctx.installation().image(), &[])?;
    ctx.wait_until_ready("orchestrator", CLUSTER, 90)?;
    ensure!(self::cluster_id(ctx)? == cluster_id, "the cluster was bootstrapped again");
    hunt.wait_until_complete(ctx, 60)?;

    // Deleting the Orchestrator keeps its volumes, and a new one with the same name reuses them.
    ctx.kubectl().run(&["delete", "scanworker", CLUSTER, "--wait", "--timeout=300s"])?;
    volume::delete_orchestrator(ctx)?;
    let claims = ctx.kubectl().list("persistentvolumeclaims", None)?;
    ensure!(claims.len() == 3, "{} of 3 volumes were kept", claims.len());
    ctx.apply(&orchestrator(ctx.namespace(), 3, ""))?;
    ctx.wait_until_ready("orchestrator", CLUSTER, 120)?;
    ctx.apply(&workers(1))?;
    ensure!(self::cluster_id(ctx)? == cluster_id, "the cluster was bootstrapped again despite its volumes");
    hunt.wait_until_complete(ctx, 90)
}

fn cluster_id(ctx: &TestContext<'_>) -> Result<String> {
    Ok(text(&ctx.kubectl().get("orchestrator", CLUSTER)?, "/status/clusterId").to_owned())
}
