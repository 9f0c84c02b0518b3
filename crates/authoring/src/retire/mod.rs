//! Counts and closes the open findings of a retired ruleset, and reopens them when it becomes active again.
//!
//! Retiring a ruleset does not change its findings. Closing them is an ordinary bulk triage, which the front end sends
//! with its usual undo. The note of that change is the only record of it, and [`ClosedFindings`] searches for the note.

mod open;
mod reopen;
mod scans;

use std::time::Duration;

use client::{
    Cluster, Error, Result,
    text::{count, plural},
    triage::{MAX_TRIAGED_FINDINGS, TriageState, TriageUpdate},
};
use findings::{FindingId, retirement};
use types::Name;

use self::open::Survey;
pub use self::{open::OpenFindings, reopen::ClosedFindings};

/// Maximum time to read findings only in order to count them.
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time to wait for running scans before findings are closed.
const SCANS_TIMEOUT: Duration = Duration::from_secs(10);

/// Counts a ruleset's open findings, for at most 3 s.
pub async fn count_open(cluster: &Cluster, ruleset: &Name) -> Result<OpenFindings> {
    let has_scans = scans::wait(cluster, ruleset, Duration::ZERO).await?;
    let survey = Box::pin(Survey::read(cluster, ruleset, Some(COUNT_TIMEOUT))).await?;
    Ok(survey.counts(has_scans))
}

/// The triage change that closes the untouched findings of a retired ruleset.
#[derive(Debug)]
pub struct Closing {
    /// The untouched findings, sorted. Suppressed ones are included, because they return to the inbox when their
    /// suppression ends.
    pub ids: Vec<FindingId>,
    /// The number of suppressed findings in `ids`.
    pub suppressed: u64,
    /// The findings that are open after the change.
    pub remaining: OpenFindings,
    note: String,
}

impl Closing {
    /// Selects the findings. Call this after retiring the ruleset, and send the change at once.
    ///
    /// First waits up to 10 s for running scans, which still commit their findings. Fails if the change would exceed
    /// the tenant's limit of triaged findings, because a partial change would leave no room for other triage.
    pub async fn plan(cluster: &Cluster, ruleset: &Name) -> Result<Self> {
        let has_scans = scans::wait(cluster, ruleset, SCANS_TIMEOUT).await?;
        let triaged = count_triaged(cluster).await?;
        let survey = Box::pin(Survey::read(cluster, ruleset, None)).await?;
        if survey.is_truncated {
            return Err(too_many(MAX_TRIAGED_FINDINGS, triaged));
        }
        let open = survey.counts(has_scans);
        let ids = survey.into_untouched();
        if triaged + ids.len() > MAX_TRIAGED_FINDINGS {
            return Err(too_many(ids.len(), triaged));
        }
        let suppressed = open.suppressed;
        let remaining = OpenFindings { untouched: 0, suppressed: 0, ..open };
        Ok(Self { ids, suppressed, remaining, note: retirement::note(ruleset) })
    }

    /// Returns the change to send for [`Self::ids`].
    pub fn update(&self) -> TriageUpdate<'_> {
        TriageUpdate { state: Some(TriageState::Resolved), note: Some(&self.note), ..TriageUpdate::default() }
    }
}

/// Returns the number of findings that count towards [`MAX_TRIAGED_FINDINGS`].
async fn count_triaged(cluster: &Cluster) -> Result<usize> {
    let decisions = cluster.triage_changes("").await?.decisions;
    Ok(decisions.iter().filter(|(decision, _)| !decision.is_reset()).map(|(_, ids)| ids.len()).sum())
}

fn too_many(findings: usize, triaged: usize) -> Error {
    Error::Conflict(format!(
        "closed no findings: there are at least {}, and the tenant has room to triage {} more; hide them with \
         `dragnet rules disable`, or make room with `dragnet triage prune`",
        plural(findings as u64, "open finding"),
        count(MAX_TRIAGED_FINDINGS.saturating_sub(triaged) as u64),
    ))
}
