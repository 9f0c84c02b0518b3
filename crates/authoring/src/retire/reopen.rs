//! Reopens the findings that were closed when their ruleset was retired.
//!
//! The leader does the same a few seconds after any activation. A client does it at once, in order to report it.

use std::collections::HashSet;

use client::{
    Cluster, Result,
    decisions::Decisions,
    findings::{Filter, ObjectReader},
    triage::{Decision, TriageState, TriageUpdate},
};
use findings::{FindingId, retirement};
use tokio::time::timeout;
use types::Name;

use super::COUNT_TIMEOUT;

/// The findings that a [`Closing`](super::Closing) closed, and whose triage has not changed since.
#[derive(Debug)]
pub struct ClosedFindings<'a> {
    cluster: &'a Cluster,
    ruleset: &'a Name,
    ids: HashSet<FindingId>,
}

impl<'a> ClosedFindings<'a> {
    /// Selects the findings from the tenant's triage. Reads no findings objects.
    pub async fn read(cluster: &'a Cluster, ruleset: &'a Name) -> Result<Self> {
        let note = retirement::note(ruleset);
        let is_closing = |decision: &Decision| {
            decision.state == TriageState::Resolved && decision.note == note && decision.assignee.is_empty()
        };
        let decisions = cluster.triage_changes("").await?.decisions.into_iter();
        let ids = decisions.filter(|(decision, _)| is_closing(decision)).flat_map(|(_, ids)| ids).collect();
        Ok(Self { cluster, ruleset, ids })
    }

    pub fn count(&self) -> u64 {
        self.ids.len() as u64
    }

    /// Makes the findings untouched again, and returns the number that still exist. Safe to repeat after a failure.
    pub async fn reopen(self) -> Result<u64> {
        if self.ids.is_empty() {
            return Ok(0);
        }
        // If the findings cannot be read in time, all are assumed to exist.
        let ended = timeout(COUNT_TIMEOUT, Box::pin(self.ended())).await.unwrap_or_else(|_| Ok(HashSet::new()))?;
        let unchanged = Self::read(self.cluster, self.ruleset).await?.ids;
        let (ended, existing): (Vec<_>, Vec<_>) = unchanged.into_iter().partition(|id| ended.contains(id));
        let reset = TriageUpdate { state: Some(TriageState::New), note: Some(""), ..TriageUpdate::default() };
        self.cluster.update_triage(&existing, reset).await?;
        // A scan may find an ended finding again. Forgetting sends no event, so its ticket stays closed until then.
        self.cluster.forget_triage(&ended).await?;
        Ok(existing.len() as u64)
    }

    /// Returns the findings that the inbox would not list even if they were open.
    async fn ended(&self) -> Result<HashSet<FindingId>> {
        let filter = Filter { ruleset: Some(self.ruleset.clone()), gone: true, ..Filter::default() };
        let (decisions, mut pass) = Box::pin(Decisions::with_pass(self.cluster, &filter)).await?;
        let mut reader = ObjectReader::new(self.cluster);
        let mut ended = self.ids.clone();
        while let Some(batch) = pass.next(&mut reader).await? {
            for finding in &batch.findings {
                let id = finding.id();
                if decisions.chains().in_inbox(id, batch.presence, true, false) {
                    ended.remove(&id);
                }
            }
        }
        Ok(ended)
    }
}
