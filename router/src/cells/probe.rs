//! Polls a cell's orchestrators in the background to find the leader, so that client calls never wait for a hung
//! orchestrator.

use std::{sync::Arc, time::Duration};

use futures::future::{join, join_all};
use protocol::v1;
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::{Cell, leader::DOWN_AFTER, profile::Profile};

const INTERVAL: Duration = Duration::from_millis(500);
/// Probe interval while the leader is not responding, or the cell has not joined the site.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum Raft log format that a cell must support. This excludes cells that run an old release. Such cells ignore the
/// caller identity that the router forwards, so they would not check the caller's permissions.
const MIN_LOG_FORMAT: u32 = 8;

/// Probes the cell forever.
pub(super) async fn run(cell: Arc<Cell>) {
    let members: Vec<_> = cell.addresses.iter().map(|address| poll_member(&cell, address)).collect();
    join(join_all(members), log_changes(&cell)).await;
}

async fn poll_member(cell: &Cell, address: &str) {
    loop {
        // Also probe the leader that a follower names, because the site file may not list it.
        if let Some(leader) = probe(cell, address).await
            && !cell.addresses.contains(&leader)
        {
            probe(cell, &leader).await;
        }
        let is_silent = cell.leader.last_contact().is_none_or(|contact| contact.elapsed() > INTERVAL);
        sleep(if is_silent || !cell.has_joined() { SEARCH_INTERVAL } else { INTERVAL }).await;
    }
}

/// Asks the orchestrator at `address` whether it is the leader, and records the answer. If the orchestrator is a
/// follower, returns the leader's address.
async fn probe(cell: &Cell, address: &str) -> Option<String> {
    let status = timeout(DOWN_AFTER, member_status(cell, address)).await;
    let problem = match status.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response"))) {
        Ok(status) if status.log_format < MIN_LOG_FORMAT => format!("{address} runs a release without cell support"),
        Ok(status) if !status.cell.is_empty() && status.cell != cell.name.as_str() => {
            format!("{address} belongs to cell {}; correct the site file", status.cell)
        }
        Ok(status) if status.leader_id == 0 => "it has no leader".to_owned(),
        Ok(status) if status.isolated => format!("{address} has lost contact with the majority of the cell"),
        Ok(status) if status.leader_id != status.node_id => return Some(status.leader_address),
        Ok(status) => {
            cell.profile.send_replace(Some(Profile { has_joined: !status.cell.is_empty(), access: status.access }));
            cell.leader.confirm(address, status.term);
            return None;
        }
        Err(status) => format!("{address}: {}", reason(&status)),
    };
    cell.leader.record_problem(problem);
    None
}

async fn member_status(cell: &Cell, address: &str) -> Result<v1::StatusResponse, Status> {
    let mut connection = cell.pool.take(address)?;
    let request = v1::StatusRequest { brief: true, ..Default::default() };
    let response = connection.channel.send(request).await?;
    connection.is_healthy = true;
    Ok(response.into_inner())
}

/// Returns the root cause of a transport error, or else the status's message.
pub(super) fn reason(status: &Status) -> String {
    let causes = std::iter::successors(std::error::Error::source(status), |cause| (*cause).source());
    causes.last().map_or_else(|| status.message().to_owned(), ToString::to_string)
}

async fn log_changes(cell: &Cell) {
    let mut was_down = false;
    loop {
        sleep(INTERVAL).await;
        let is_down = cell.leader.is_down();
        match (std::mem::replace(&mut was_down, is_down), is_down) {
            (false, true) => tracing::warn!(cell = %cell.name, problem = cell.leader.problem(), "cell is down"),
            (true, false) => tracing::info!(cell = %cell.name, "cell is up"),
            (false, false) | (true, true) => {}
        }
    }
}
