//! Pauses queries and inactive reports once their search is finished, so that they add nothing to the scans of new files.

use scheduling::ReportSearches;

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
        let Some(ruleset) = command.searching_ruleset().cloned() else { continue };
        if pass.check(proposer.propose(command, None).await).is_some() {
            tracing::info!(%ruleset, "search finished");
        }
    }
    Ok(())
}
