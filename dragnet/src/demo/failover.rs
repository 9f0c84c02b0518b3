//! The failover step of the demo: kills the leader during a query.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use cli::render::{Out, elapsed};
use protocol::v1;
use tokio::time::{Instant, sleep};

use crate::up::cluster::{LocalCluster, member_status, orchestrator_name, wait_other_leader};

/// Timeout for electing a new leader, which normally takes 1 to 2 s.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for the killed member to restart and catch up with the log. Includes the restart backoff.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The record of a failover.
#[derive(Debug)]
pub(super) struct Failover {
    /// The number of the killed member, counting from 1.
    killed: u16,
    killed_at: Instant,
}

/// Kills the leader with SIGKILL and waits for a new one.
pub(super) async fn kill_leader(local: &LocalCluster, out: &mut Out) -> Result<Failover> {
    let killed = local.leader().await.context("there is no leader to kill")?;
    let pid = local.kill_member(killed)?;
    let killed_at = Instant::now();
    out.line(format!("  kill -9 {pid}: {}, the leader", orchestrator_name(killed)))?;
    out.flush()?;
    let addresses = local.config().settings.addresses();
    let (leader, election) = wait_other_leader(&addresses, killed, ELECTION_TIMEOUT).await?;
    local.restart_member(killed);
    out.line(format!(
        "  {} is the leader after {}; the worker continues",
        orchestrator_name(leader),
        elapsed(election)
    ))?;
    out.flush()?;
    Ok(Failover { killed, killed_at })
}

/// Waits until the killed member is ready again and has caught up with the log. Returns a description of its state.
pub(super) async fn wait_for_rejoin(local: &LocalCluster, failover: &Failover) -> Result<String> {
    let name = orchestrator_name(failover.killed);
    let address = local.config().settings.addresses().swap_remove(usize::from(failover.killed) - 1);
    let started = Instant::now();
    while started.elapsed() < REJOIN_TIMEOUT {
        let leader = crate::up::cluster::leader_status(&local.config().settings.addresses()).await;
        if let (Ok(own), Some(leader)) = (member_status(&address).await, leader)
            && has_rejoined(&own, &leader, &address)
        {
            let state = if own.applied_index == leader.applied_index {
                "with the same state as the leader"
            } else {
                "and has almost caught up"
            };
            let description =
                format!("{name} rejoined {} after it was killed, {state}", elapsed(failover.killed_at.elapsed()));
            // A member omits its digest if it computed one very recently.
            let have_digests = !own.state_digest.is_empty() && !leader.state_digest.is_empty();
            let is_same_index = own.applied_index == leader.applied_index;
            if have_digests && is_same_index && own.state_digest != leader.state_digest {
                bail!("the state of {name} differs from the leader's at log index {}", own.applied_index);
            }
            return Ok(description);
        }
        sleep(Duration::from_millis(100)).await;
    }
    bail!("{name} did not rejoin within {} s", REJOIN_TIMEOUT.as_secs());
}

fn has_rejoined(own: &v1::StatusResponse, leader: &v1::StatusResponse, address: &str) -> bool {
    let is_voter = |member: &v1::Member| member.voter && member.address == address && member.node_id == own.node_id;
    own.ready && leader.members.iter().any(is_voter) && own.applied_index + 8 >= leader.applied_index
}
