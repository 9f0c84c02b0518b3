//! Pauses inactive reports once their search is finished, so that they add nothing to the scans of new files.

use scheduling::{Command, ReportSearches};

use crate::{
    cluster::Replica,
    jobs::{Failure, Pass},
    proposer::Proposer,
};

/// Finishes the searches that are due. Leader only.
pub(crate) async fn step(
    replica: &Replica,
    proposer: &Proposer,
    searches: &mut ReportSearches,
    pass: &mut Pass,
) -> Result<(), Failure> {
    for command in replica.view.read(|state| searches.due(state)) {
        let report = command.key.clone();
        if pass.check(proposer.propose(Command::Report(Box::new(command)), None).await).is_some() {
            tracing::info!(%report, "report search finished");
        }
    }
    Ok(())
}
