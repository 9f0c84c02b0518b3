//! Reports on the cluster's processes: their certificates in a status, and their parts of a diagnostic bundle.

use std::time::Duration;

use protocol::v1;
use service::diagnostics::{self, Diagnostics};
use tokio::time::timeout;
use tonic::Status;
use types::Tenant;

use crate::node::Node;

/// Time for a worker to respond. The request goes out with its next tick, within 1 s.
const WORKER_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns this node's certificates. The leader adds those of the other members and of the workers that `tenant` sees.
pub(super) fn certificates(node: &Node, is_leader: bool, tenant: Option<&Tenant>) -> Vec<v1::Certificate> {
    let mut certificates = v1::Certificate::in_use(&format!("node {}", node.replica.identity.node_id));
    if is_leader {
        let members: Vec<u64> = node.replica.members().into_iter().map(|member| member.id).collect();
        certificates.extend(node.observations.peers.certificates(&members, tenant));
    }
    v1::Certificate::deduplicate(&mut certificates);
    certificates
}

/// Returns the diagnostics of a worker, or of this node if `worker` is empty.
pub(super) async fn collect(node: &Node, worker: &str) -> Result<v1::Diagnostics, Status> {
    if worker.is_empty() {
        let Diagnostics { program_version, settings, metrics, log_lines } =
            service::task::blocking(diagnostics::collect).await;
        return Ok(v1::Diagnostics { program_version, settings, metrics, log_lines });
    }
    let Some(response) = node.observations.peers.request_diagnostics(worker) else {
        return Err(Status::not_found("the worker is not connected to this member"));
    };
    match timeout(WORKER_TIMEOUT, response).await {
        Ok(Ok(diagnostics)) => Ok(diagnostics),
        Ok(Err(_)) => Err(Status::not_found("the worker has disconnected")),
        Err(_) => {
            Err(Status::failed_precondition("the worker did not respond; it hangs, or runs release 0.6 or older"))
        }
    }
}
