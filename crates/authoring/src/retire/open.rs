//! Reads the open findings of a ruleset, and tells the untouched ones from those on which work has started.

use std::time::Duration;

use client::{
    Cluster, Result,
    decisions::{Decisions, ids_of},
    findings::{Filter, ObjectReader},
    text::plural,
    triage::{Decision, MAX_TRIAGED_FINDINGS},
};
use findings::{FindingId, Presence};
use serde::Serialize;
use tokio::time::timeout;
use types::Name;
use utoipa::ToSchema;

/// The numbers of a ruleset's open findings. They include the findings of deleted files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct OpenFindings {
    /// The findings in the inbox that are new, and have no assignee and no note.
    pub untouched: u64,
    /// The findings in the inbox that are in progress, or have an assignee or a note.
    pub started: u64,
    /// The findings that would count as `untouched` if they were not suppressed.
    pub suppressed: u64,
    /// The reasons why there may be more. Empty if the numbers are exact.
    pub warnings: Vec<String>,
}

/// A finding that was open when it was read, ignoring suppressions.
struct Row {
    id: FindingId,
    shared_id: FindingId,
    presence: Presence,
    is_suppressed: bool,
}

/// A ruleset's open findings, with the tenant's triage from after they were read.
pub(super) struct Survey {
    /// Sorted by ID, without duplicates.
    rows: Vec<Row>,
    decisions: Decisions,
    unreadable: u64,
    /// Whether reading stopped early, at the time limit or at more open findings than a tenant can triage.
    pub(super) is_truncated: bool,
}

impl Survey {
    pub(super) async fn read(cluster: &Cluster, ruleset: &Name, time_limit: Option<Duration>) -> Result<Self> {
        let policy = cluster.policy().await?;
        let filter = Filter { ruleset: Some(ruleset.clone()), gone: true, kept: true, ..Filter::default() };
        let (mut decisions, mut pass) = Box::pin(Decisions::with_pass(cluster, &filter)).await?;
        let mut reader = ObjectReader::new(cluster);
        let mut rows = Vec::new();
        let read_all = async {
            while let Some(batch) = pass.next(&mut reader).await? {
                for finding in &batch.findings {
                    let (id, shared_id) = ids_of(finding);
                    if decisions.in_inbox(id, shared_id, batch.presence) {
                        let is_suppressed = policy.matcher.verdict(finding).suppression.is_some();
                        rows.push(Row { id, shared_id, presence: batch.presence, is_suppressed });
                    }
                }
                if rows.len() > MAX_TRIAGED_FINDINGS {
                    return Ok(false);
                }
            }
            Ok::<_, client::Error>(true)
        };
        let is_complete = match time_limit {
            Some(limit) => timeout(limit, read_all).await.unwrap_or(Ok(false))?,
            None => read_all.await?,
        };
        let unreadable = pass.finish(!is_complete).skipped.findings();

        // Reading can take long, and an analyst may have started work on a finding meanwhile.
        let changes = cluster.triage_changes(decisions.cursor()).await?;
        decisions.apply_after_listing(changes);
        rows.retain(|row| decisions.in_inbox(row.id, row.shared_id, row.presence));
        rows.sort_unstable_by_key(|row| row.id);
        rows.dedup_by_key(|row| row.id);
        Ok(Self { rows, decisions, unreadable, is_truncated: !is_complete })
    }

    /// Counts the findings. `has_scans` is whether running scans may add more.
    pub(super) fn counts(&self, has_scans: bool) -> OpenFindings {
        let mut open = OpenFindings::default();
        for row in &self.rows {
            match (self.is_started(row), row.is_suppressed) {
                (false, false) => open.untouched += 1,
                (false, true) => open.suppressed += 1,
                (true, false) => open.started += 1,
                (true, true) => {}
            }
        }
        if self.is_truncated {
            open.warnings.push("counting stopped before the last finding".to_owned());
        }
        if self.unreadable > 0 {
            open.warnings.push(format!("{} could not be read from object storage", plural(self.unreadable, "finding")));
        }
        if has_scans {
            open.warnings.push("scans that are still running may add findings".to_owned());
        }
        open
    }

    /// Returns the sorted IDs of the untouched findings, including the suppressed ones.
    pub(super) fn into_untouched(self) -> Vec<FindingId> {
        self.rows.iter().filter(|row| !self.is_started(row)).map(|row| row.id).collect()
    }

    fn is_started(&self, row: &Row) -> bool {
        self.decisions.get(row.id, row.shared_id).is_some_and(Decision::is_started)
    }
}
