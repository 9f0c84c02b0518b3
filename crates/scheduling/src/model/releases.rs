//! Models the releases of files. No other part of the verdicts affects an event, so the model omits the rest.

use types::CorpusId;

use super::Model;
use crate::{Event, FileRelease, MAX_RELEASES, Rejection, VerdictCommand};

impl Model {
    pub(super) fn apply_verdicts(
        &mut self,
        corpus: CorpusId,
        command: VerdictCommand,
    ) -> Result<Vec<Event>, Rejection> {
        let row = self.corpora.get_mut(&corpus).ok_or(Rejection::UnknownCorpus)?;
        match command {
            VerdictCommand::Release { .. } if !row.spec.is_gated() => return Err(Rejection::NotGated),
            VerdictCommand::Release { sha256, by, reason } => {
                FileRelease::check(&by, &reason).map_err(|what| Rejection::Malformed { what })?;
                if row.releases.len() == MAX_RELEASES && !row.releases.contains(&sha256) {
                    return Err(Rejection::TooManyReleases);
                }
                row.releases.insert(sha256);
            }
            VerdictCommand::Withdraw { sha256 } => _ = row.releases.remove(&sha256),
            VerdictCommand::Decide { .. } | VerdictCommand::Delivered { .. } | VerdictCommand::Dataset { .. } => {}
        }
        Ok(Vec::new())
    }
}
