//! Pauses inactive reports once their search is finished, so that they add nothing to the scans of new files.

use std::time::Duration;

use scheduling::{Command, ReportSearches};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::{cluster::Replica, proposer::Proposer};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Finishes searches while this node is the leader. Never returns.
pub(crate) async fn poll_loop(replica: &Replica, proposer: &Proposer) {
    let mut searches = ReportSearches::default();
    loop {
        sleep(POLL_INTERVAL).await;
        if !replica.raft.is_leader() {
            searches = ReportSearches::default();
            continue;
        }
        for command in replica.view.read(|state| searches.due(state)) {
            let report = command.key.clone();
            match proposer.propose(Command::Report(Box::new(command)), None).await {
                Ok(_) => info!(%report, "report search finished"),
                Err(status) => warn!(%report, error = status.message(), "failed to finish a report search"),
            }
        }
    }
}
