//! Tests the sudden loss of pods during a sweep.

use anyhow::Result;

use super::hunt::{self, Size};
use crate::context::{TestContext, secs, text};
use crate::runner::{ClusterUse, Scenario};
use testcluster::fixtures::{CLUSTER, RULES};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "deleted_worker_and_leader_pods_lose_nothing",
    timeout: secs(300),
    cluster: ClusterUse::Exclusive,
    run,
};

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let hunt = hunt::start(ctx, &Size { members: 3, workers: 2, files: 2000, kilobytes: 8 })?;
    hunt.wait_until_complete(ctx, 120)?;
    for _ in 0..2 {
        let leader = leader(ctx)?;
        let workers = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=scan-worker"))?;
        let mut victims = vec![leader.as_str()];
        victims.extend(workers.first().map(|worker| text(worker, "/metadata/name")));
        hunt::start_sweep(ctx, RULES)?;
        ctx.kubectl().run(&[&["delete", "pods", "--grace-period=0", "--force"], &victims[..]].concat())?;
        ctx.wait_for("another member is the leader", 60, || {
            let now = self::leader(ctx)?;
            Ok((now != leader).then_some(()))
        })?;
        hunt.wait_until_complete(ctx, 120)?;
    }
    ctx.wait_until_ready("orchestrator", CLUSTER, 90).map(drop)
}

/// Returns the name of the leader's pod.
pub(super) fn leader(ctx: &TestContext<'_>) -> Result<String> {
    ctx.wait_for("a leader is elected", 60, || {
        let orchestrator = ctx.kubectl().get("orchestrator", CLUSTER)?;
        let leader = text(&orchestrator, "/status/leader");
        Ok((!leader.is_empty()).then(|| leader.to_owned()))
    })
}
