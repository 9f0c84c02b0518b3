//! The replaced triage decisions of one tenant. As in the table of current decisions, each is stored once, under its
//! revision.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::Timestamp;

use super::{Decision, table::StoredDecision};
use crate::paged::PagedMap;

/// Maximum number of earlier decisions per finding. This crate's tests use small values for all three limits.
pub(crate) const MAX_HISTORY_PER_FINDING: usize = if cfg!(test) { 3 } else { 20 };
/// Maximum number of earlier decisions per tenant, counting a decision once for each of its findings.
pub(crate) const MAX_HISTORY_ENTRIES: usize = if cfg!(test) { 16 } else { 1_000_000 };
/// Maximum total size of the text in a tenant's earlier decisions.
pub(crate) const MAX_HISTORY_TEXT_BYTES: usize = if cfg!(test) { 160 } else { 64 << 20 };

/// The earlier decisions about each finding. The oldest ones are evicted at the limits, so a history never causes a
/// rejection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct History {
    /// The revisions of each finding's earlier decisions, oldest first. No list is empty.
    findings: PagedMap<u128, Vec<u64>>,
    decisions: PagedMap<u64, StoredDecision>,
    /// The total length of the lists in `findings`.
    entries: usize,
    /// The sum of [`Decision::text_bytes`].
    text_bytes: usize,
}

impl History {
    pub(super) fn is_empty(&self) -> bool {
        self.findings.is_empty()
    }

    /// Returns the earlier decisions about a finding, newest first.
    pub(super) fn of(&self, finding: u128) -> impl Iterator<Item = &Decision> {
        let revisions = self.findings.get(finding).into_iter().flatten().rev();
        revisions.filter_map(|revision| Some(&self.decisions.get(*revision)?.decision))
    }

    /// Returns the earlier decisions about `findings`, oldest first, each with the findings that had it.
    pub(super) fn of_all(&self, findings: impl Iterator<Item = u128>) -> Vec<(&Decision, Vec<u128>)> {
        let mut by_revision: BTreeMap<u64, Vec<u128>> = BTreeMap::new();
        for finding in findings {
            for revision in self.findings.get(finding).into_iter().flatten() {
                by_revision.entry(*revision).or_default().push(finding);
            }
        }
        let with_decision = |(revision, findings)| Some((&self.decisions.get(revision)?.decision, findings));
        by_revision.into_iter().filter_map(with_decision).collect()
    }

    /// Returns each `(finding, revision)` with its decision, in ascending order.
    pub(super) fn rows(&self) -> impl Iterator<Item = ((u128, u64), &Decision)> {
        let keys = self.findings.iter().flat_map(|(finding, revisions)| revisions.iter().map(move |at| (finding, *at)));
        keys.filter_map(|key| Some((key, &self.decisions.get(key.1)?.decision)))
    }

    /// Estimates the encoded size in bytes.
    pub(super) fn estimated_size(&self) -> usize {
        self.findings.len() * 19 + self.entries * 5 + self.decisions.len() * 80 + self.text_bytes
    }

    /// Adds an earlier decision about a finding, unless it is present. Call [`Self::evict`] after the last addition.
    pub(super) fn push(&mut self, finding: u128, revision: u64, decision: &Decision) {
        let known = self.findings.get(finding).map(Vec::as_slice).unwrap_or_default();
        let Err(position) = known.binary_search(&revision) else { return };
        if let Some(stored) = self.decisions.get_mut(revision) {
            stored.findings += 1;
        } else {
            self.text_bytes += decision.text_bytes();
            self.decisions.insert(revision, StoredDecision { decision: decision.clone(), findings: 1 });
        }
        self.entries += 1;
        let mut revisions = self.findings.remove(finding).unwrap_or_default();
        revisions.insert(position, revision);
        if revisions.len() > MAX_HISTORY_PER_FINDING {
            self.release(revisions.remove(0));
        }
        self.findings.insert(finding, revisions);
    }

    /// Moves the history of one finding into that of another.
    pub(super) fn transfer(&mut self, from: u128, to: u128) {
        let Some(revisions) = self.findings.get(from).filter(|_| from != to).cloned() else { return };
        for revision in revisions {
            if let Some(decision) = self.decisions.get(revision).map(|stored| stored.decision.clone()) {
                self.push(to, revision, &decision);
            }
        }
        self.forget(from);
    }

    /// Deletes the history of a finding.
    pub(super) fn forget(&mut self, finding: u128) {
        for revision in self.findings.remove(finding).unwrap_or_default() {
            self.release(revision);
        }
    }

    /// Deletes the oldest decisions if a tenant-wide limit is exceeded.
    ///
    /// That takes a pass over all findings, so it frees an eighth of both limits at once.
    pub(super) fn evict(&mut self) {
        if self.is_within_limits() {
            return;
        }
        let mut last = 0;
        while self.entries > MAX_HISTORY_ENTRIES / 8 * 7 || self.text_bytes > MAX_HISTORY_TEXT_BYTES / 8 * 7 {
            let oldest = self.decisions.iter().next().map(|(revision, _)| revision);
            let Some((revision, stored)) = oldest.and_then(|at| Some((at, self.decisions.remove(at)?))) else { break };
            self.entries -= stored.findings;
            self.text_bytes -= stored.decision.text_bytes();
            last = revision;
        }
        let affected = self.findings.iter().filter(|(_, revisions)| revisions.iter().any(|at| *at <= last));
        for finding in affected.map(|(finding, _)| finding).collect::<Vec<_>>() {
            let mut revisions = self.findings.remove(finding).unwrap_or_default();
            revisions.retain(|revision| *revision > last);
            if !revisions.is_empty() {
                self.findings.insert(finding, revisions);
            }
        }
    }

    /// Removes one reference to a decision, and deletes the decision if that was the last reference.
    fn release(&mut self, revision: u64) {
        let Some(stored) = self.decisions.get_mut(revision) else { return };
        stored.findings -= 1;
        self.entries -= 1;
        if stored.findings == 0 {
            self.text_bytes -= stored.decision.text_bytes();
            self.decisions.remove(revision);
        }
    }

    /// Replaces the times after `to` with `to`.
    pub(super) fn rewind(&mut self, to: Timestamp) {
        self.decisions.values_mut().flat_map(|stored| stored.decision.times()).for_each(|at| *at = to.min(*at));
    }

    fn is_within_limits(&self) -> bool {
        self.entries <= MAX_HISTORY_ENTRIES && self.text_bytes <= MAX_HISTORY_TEXT_BYTES
    }

    /// Returns whether the counts and references of a history from another cell are consistent.
    pub(super) fn is_valid(&self) -> bool {
        let lists = || self.findings.iter().map(|(_, revisions)| revisions);
        let mut references = BTreeMap::new();
        lists().flatten().for_each(|revision| *references.entry(*revision).or_insert(0) += 1);
        lists().all(|list| (1..=MAX_HISTORY_PER_FINDING).contains(&list.len()) && list.is_sorted_by(|a, b| a < b))
            && self.decisions.iter().map(|(revision, stored)| (revision, stored.findings)).eq(references)
            && self.entries == lists().map(Vec::len).sum::<usize>()
            && self.text_bytes == self.decisions.iter().map(|(_, stored)| stored.decision.text_bytes()).sum::<usize>()
            && self.is_within_limits()
    }
}
