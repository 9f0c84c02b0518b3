//! The triage table of one tenant. Each decision is stored once, under a revision number. Findings refer to their
//! decision by that number.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use types::{HostPattern, Name, Timestamp};

use super::{
    Decision, MAX_TRIAGE_TEXT_BYTES, MAX_TRIAGED_FINDINGS, Pin, TriageChange, TriageState, UpdateTriage,
    history::History, pins::Pins,
};
use crate::{Rejection, paged::PagedMap};

/// Maximum revision of an imported table. It leaves room to increment the revision without overflow.
const MAX_IMPORTED_REVISION: u64 = 1 << 62;

/// The current decision about each triaged finding of a tenant.
///
/// Resetting a finding to "new" keeps its entry, so that `changes_after` can report the reset. Such entries are purged
/// only when the table is full.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Triage {
    started_at: Timestamp,
    /// The revision of the latest decision. The first is 1.
    revision: u64,
    /// The revision of the last purge. A purge removes the entries of findings that were reset to "new".
    purged_at: u64,
    /// The revision of each finding's decision.
    findings: PagedMap<u128, u64>,
    decisions: PagedMap<u64, StoredDecision>,
    /// The sum of [`Decision::text_bytes`].
    text_bytes: usize,
    /// The replaced decisions that had a note, or that a scan replaced. Added in log format 12.
    #[serde(default, skip_serializing_if = "History::is_empty")]
    pub(super) history: History,
    /// The objects that hold started findings. Added in log format 13.
    #[serde(default, skip_serializing_if = "Pins::is_empty")]
    pins: Pins,
    /// The last host patterns of removed corpora, which name the hosts of their kept findings. Added in log format 13.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    removed_patterns: BTreeMap<Name, HostPattern>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct StoredDecision {
    pub(super) decision: Decision,
    /// The number of findings that refer to the decision. At least 1.
    pub(super) findings: usize,
}

/// Triage decisions to store. Each is paired with the IDs of the findings that it applies to.
type Changes = Vec<(Decision, BTreeSet<u128>)>;

impl Triage {
    pub(crate) fn new(started_at: Timestamp) -> Self {
        let (findings, decisions) = (PagedMap::new(), PagedMap::new());
        let (history, pins) = (History::default(), Pins::default());
        Self {
            started_at,
            revision: 0,
            purged_at: 0,
            findings,
            decisions,
            text_bytes: 0,
            history,
            pins,
            removed_patterns: BTreeMap::new(),
        }
    }

    /// Builds a table from its start time, latest and oldest revisions, and `(finding, revision, decision)` rows.
    pub(crate) fn from_rows<'a>(
        (started_at, revision, purged_at): (Timestamp, u64, u64),
        current: impl Iterator<Item = (u128, u64, &'a Decision)>,
        history: impl Iterator<Item = (u128, u64, &'a Decision)>,
    ) -> Self {
        let mut table = Self { revision, purged_at, ..Self::new(started_at) };
        current.for_each(|(finding, revision, decision)| table.put(finding, revision, decision.clone()));
        history.for_each(|(finding, revision, decision)| table.history.push(finding, revision, decision));
        table
    }

    /// Returns the time of the first decision.
    pub fn started_at(&self) -> Timestamp {
        self.started_at
    }

    /// Returns the revision of the latest decision.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the oldest revision that can be passed to [`Self::changes_after`] without missing a change. Earlier
    /// resets to "new" may have been purged.
    pub fn oldest_revision(&self) -> u64 {
        self.purged_at
    }

    /// Returns the current decision about a finding, or `None` if it has not been triaged.
    pub fn get(&self, finding: u128) -> Option<&Decision> {
        self.entry(finding).map(|(_, decision)| decision)
    }

    /// Returns the current decision about a finding with its revision.
    pub(super) fn entry(&self, finding: u128) -> Option<(u64, &Decision)> {
        let revision = *self.findings.get(finding)?;
        Some((revision, &self.decisions.get(revision)?.decision))
    }

    /// Returns whether a finding has a current or an earlier decision.
    pub(crate) fn knows(&self, finding: u128) -> bool {
        self.get(finding).is_some() || self.history(finding).next().is_some()
    }

    /// Returns the earlier decisions about a finding that had a note, newest first, without the current decision.
    pub fn history(&self, finding: u128) -> impl Iterator<Item = &Decision> {
        self.history.of(finding)
    }

    /// Returns the earlier decisions about `findings` that had a note, each with the findings that had it.
    pub fn history_of_all(&self, findings: impl Iterator<Item = u128>) -> Vec<(&Decision, Vec<u128>)> {
        self.history.of_all(findings)
    }

    /// Returns whether a finding's current decision is [started](Decision::is_started).
    pub fn is_started(&self, finding: u128) -> bool {
        self.get(finding).is_some_and(Decision::is_started)
    }

    /// Returns the IDs of the started findings. Takes one pass over the triaged findings.
    pub fn started(&self) -> impl Iterator<Item = u128> {
        self.rows().filter(|(.., decision)| decision.is_started()).map(|(finding, ..)| finding)
    }

    /// Returns each pinned object with its started findings, sorted by corpus and segment.
    pub fn pins(&self) -> impl Iterator<Item = (&Pin, &BTreeSet<u128>)> {
        self.pins.iter()
    }

    pub fn has_pin(&self, pin: &Pin) -> bool {
        self.pins.contains(pin)
    }

    pub fn is_pinned(&self, finding: u128) -> bool {
        self.pin_of(finding).is_some()
    }

    /// Returns the pinned object that holds a finding.
    pub fn pin_of(&self, finding: u128) -> Option<&Pin> {
        self.pins.of(finding)
    }

    /// Returns whether a started finding has no pin. Takes one pass over the decisions, but none over the findings.
    pub fn has_unpinned(&self) -> bool {
        let started = self.decisions.iter().filter(|(_, stored)| stored.decision.is_started());
        started.map(|(_, stored)| stored.findings).sum::<usize>() > self.pins.finding_count()
    }

    /// Returns whether some pinned object belongs to a corpus of this name.
    pub(crate) fn has_pins_in(&self, corpus: &Name) -> bool {
        self.pins().any(|(pin, _)| pin.corpus == *corpus)
    }

    /// Returns the stored host patterns of removed corpora. Some may no longer have a pin.
    pub(crate) fn removed_patterns(&self) -> &BTreeMap<Name, HostPattern> {
        &self.removed_patterns
    }

    /// Stores the host pattern of a corpus that is being removed, and drops the patterns that no pin needs.
    pub(crate) fn on_corpus_removed(&mut self, corpus: &Name, pattern: Option<HostPattern>) {
        let mut patterns = std::mem::take(&mut self.removed_patterns);
        patterns.retain(|name, _| name != corpus && self.has_pins_in(name));
        // A started finding may get its pin only after the removal.
        let needed = pattern.filter(|_| self.has_pins_in(corpus) || self.has_unpinned());
        patterns.extend(needed.map(|pattern| (corpus.clone(), pattern)));
        self.removed_patterns = patterns;
    }

    /// Pins those of `findings` that are started.
    pub(crate) fn pin(&mut self, findings: &[(u128, Pin)]) {
        for (finding, pin) in findings {
            if self.is_started(*finding) {
                self.pins.insert(*finding, pin);
            }
        }
    }

    /// Returns each earlier decision with its finding and revision, in ascending order.
    pub(crate) fn history_rows(&self) -> impl Iterator<Item = ((u128, u64), &Decision)> {
        self.history.rows()
    }

    /// Returns whether storing the table requires [`ASSIGNEES_FORMAT`](super::ASSIGNEES_FORMAT).
    pub(crate) fn needs_assignees_format(&self) -> bool {
        !self.history.is_empty() || self.decisions.iter().any(|(_, stored)| !stored.decision.assignee.is_empty())
    }

    /// Returns whether storing the table requires [`LIFECYCLE_FORMAT`](crate::LIFECYCLE_FORMAT).
    pub(crate) fn needs_lifecycle_format(&self) -> bool {
        self.decisions.iter().any(|(_, it)| it.decision.needs_lifecycle_format())
            || self.history.rows().any(|(_, it)| it.needs_lifecycle_format())
    }

    /// Returns the total size of the decisions made after `revision`: their texts, and the IDs of their findings.
    pub fn bytes_after(&self, revision: u64) -> usize {
        let decisions = self.decisions.iter_from(revision.saturating_add(1));
        decisions.map(|(_, it)| size_of::<Decision>() + it.decision.text_bytes() + 16 * it.findings).sum()
    }

    /// Returns the decisions made after `revision`, oldest first. Each comes with a sorted list of the findings that it
    /// still applies to.
    ///
    /// Iterates over the findings at most once. Skips the iteration if nothing has changed.
    pub fn changes_after(&self, revision: u64) -> Vec<(&Decision, Vec<u128>)> {
        let decisions = || self.decisions.iter_from(revision.saturating_add(1));
        let count = decisions().map(|(_, stored)| stored.findings).sum();
        let mut changes: BTreeMap<_, _> = decisions().map(|(at, it)| (at, (&it.decision, Vec::new()))).collect();
        for (finding, at) in self.findings.iter().filter(|(_, at)| **at > revision).take(count) {
            changes.entry(*at).and_modify(|(_, findings)| findings.push(finding));
        }
        changes.into_values().collect()
    }

    /// Returns the current decisions, oldest first. Omits resets, which include the findings that were forgotten.
    pub(crate) fn current_changes(&self) -> Vec<TriageChange> {
        let mut changes = BTreeMap::new();
        for (finding, revision, decision) in self.rows().filter(|(.., decision)| !decision.is_reset()) {
            let new =
                || TriageChange { revision, decision: decision.clone(), findings: Vec::new(), alerts: Vec::new() };
            changes.entry(revision).or_insert_with(new).findings.push(finding);
        }
        changes.into_values().collect()
    }

    /// Returns a `(finding, revision, decision)` tuple for each triaged finding, sorted by finding.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (u128, u64, &Decision)> {
        self.findings.iter().filter_map(|(finding, at)| Some((finding, *at, &self.decisions.get(*at)?.decision)))
    }

    /// Estimates the encoded size in bytes.
    pub(crate) fn estimated_size(&self) -> usize {
        let tables = self.history.estimated_size() + self.pins.estimated_size();
        self.findings.len() * 23 + self.decisions.len() * 80 + self.text_bytes + tables
    }

    /// Applies a valid command, or changes nothing if the result would exceed a limit.
    ///
    /// If destinations receive the changes (`is_reported`), returns them. A finding then keeps a decision that the
    /// command only repeats, so that a retried request causes no second event.
    pub(crate) fn set(
        &mut self,
        command: &UpdateTriage,
        now: Timestamp,
        keeps_history: bool,
        is_reported: bool,
        has_lifecycle: bool,
    ) -> Result<Vec<TriageChange>, Rejection> {
        let (mut changes, mut reported) = (self.plan(command, now, has_lifecycle), Vec::new());
        if is_reported {
            changes.retain_mut(|(decision, findings)| {
                findings.retain(|finding| !self.get(*finding).is_some_and(|old| old.is_repeated_by(decision)));
                !findings.is_empty()
            });
            reported.extend(changes.iter().zip(self.revision + 1..).map(|((decision, findings), revision)| {
                let findings = findings.iter().copied().collect();
                TriageChange { revision, decision: decision.clone(), findings, alerts: Vec::new() }
            }));
        }
        self.store_if_it_fits(changes, command, keeps_history).map(|()| reported)
    }

    fn store_if_it_fits(
        &mut self,
        changes: Changes,
        command: &UpdateTriage,
        keeps_history: bool,
    ) -> Result<(), Rejection> {
        let text_bytes: usize = changes.iter().map(|(decision, _)| decision.text_bytes()).sum();
        if fits(self.findings.len() + command.findings.len(), self.text_bytes + text_bytes) {
            self.store(changes, command, keeps_history);
            return Ok(());
        }
        // The changes may still fit, because they can replace existing decisions. Try them on a clone. This is the slow
        // path, because it copies every page that they touch.
        let mut next = self.clone();
        next.store(changes, command, keeps_history);
        if !next.is_within_limits() {
            next.purge_resets();
        }
        if !next.is_within_limits() {
            return Err(Rejection::TriageFull);
        }
        *self = next;
        Ok(())
    }

    /// Returns the decisions that `command` produces, sorted by note, state and assignee. There can be several, because
    /// findings keep the values that the command does not set.
    fn plan(&self, command: &UpdateTriage, at: Timestamp, has_lifecycle: bool) -> Changes {
        let mut groups: BTreeMap<_, BTreeSet<u128>> = BTreeMap::new();
        for &finding in &command.findings {
            let old = self.get(finding).filter(|_| !command.forget);
            let note = command.note.as_ref().or(old.map(|old| &old.note)).map_or("", String::as_str);
            let state = command.state.or(old.map(|old| old.state)).unwrap_or(TriageState::New);
            let assignee = command.assignee.as_ref().or(old.map(|old| &old.assignee)).map_or("", String::as_str);
            let is_exact = old.filter(|_| command.state.is_none()).map_or(has_lifecycle, |old| old.is_exact);
            let stays_resolved = has_lifecycle && state == TriageState::Resolved;
            let resolved_since = old.and_then(Decision::resolved_at).filter(|since| stays_resolved && *since < at);
            groups.entry((note, state, assignee, is_exact, resolved_since)).or_default().insert(finding);
        }
        let changes = groups.into_iter().map(|((note, state, assignee, is_exact, resolved_since), mut findings)| {
            let (note, assignee) = (note.to_owned(), assignee.to_owned());
            let decision = Decision { state, note, user: command.user.clone(), at, assignee, is_exact, resolved_since };
            findings.retain(|finding| !decision.is_reset() || self.findings.get(*finding).is_some());
            (decision, findings)
        });
        changes.filter(|(_, findings)| !findings.is_empty()).collect()
    }

    fn store(&mut self, changes: Changes, command: &UpdateTriage, keeps_history: bool) {
        let ended = changes.iter().filter(|(decision, _)| !decision.is_started());
        ended.flat_map(|(_, findings)| findings).for_each(|finding| self.pins.remove(*finding));
        for (decision, findings) in changes {
            self.revision += 1;
            for &finding in &findings {
                let Some(replaced) = self.findings.insert(finding, self.revision) else { continue };
                if keeps_history
                    && let Some(old) = self.decisions.get(replaced)
                    && old.decision.is_kept_before(&decision)
                {
                    self.history.push(finding, replaced, &old.decision);
                }
                self.release(replaced);
            }
            self.text_bytes += decision.text_bytes();
            self.decisions.insert(self.revision, StoredDecision { decision, findings: findings.len() });
        }
        if command.forget {
            command.findings.iter().for_each(|finding| self.history.forget(*finding));
        }
        self.history.evict();
    }

    /// Returns whether the limits allow an entry for `finding`, and `text_bytes` of further text.
    pub(super) fn has_room(&self, finding: u128, text_bytes: usize) -> bool {
        fits(self.findings.len() + usize::from(self.get(finding).is_none()), self.text_bytes + text_bytes)
    }

    /// Gives a finding the decision with this revision, and stores the decision if it is new. Checks no limit.
    pub(super) fn put(&mut self, finding: u128, revision: u64, decision: Decision) {
        self.revision = self.revision.max(revision);
        if !decision.is_started() {
            self.pins.remove(finding);
        }
        if let Some(stored) = self.decisions.get_mut(revision) {
            stored.findings += 1;
        } else {
            self.text_bytes += decision.text_bytes();
            self.decisions.insert(revision, StoredDecision { decision, findings: 1 });
        }
        if let Some(replaced) = self.findings.insert(finding, revision) {
            self.release(replaced);
        }
    }

    /// Gives an untriaged version the reset of its pruned `head` if it fits, so that its return gets a new alert ID.
    pub(crate) fn share_reset(&mut self, head: u128, version: u128) {
        let Some((revision, reset)) = self.entry(head).map(|(revision, it)| (revision, it.clone())) else { return };
        if self.get(version).is_none() && self.has_room(version, 0) {
            self.put(version, revision, reset);
        }
    }

    /// Copies the current decision about `from` into the history of `to`, unless it is a reset.
    pub(super) fn archive(&mut self, from: u128, to: u128) {
        if let Some(&revision) = self.findings.get(from)
            && let Some(stored) = self.decisions.get(revision).filter(|it| !it.decision.is_reset())
        {
            self.history.push(to, revision, &stored.decision);
        }
    }

    /// Removes one reference to a decision, and deletes the decision if that was the last reference.
    fn release(&mut self, revision: u64) {
        let Some(stored) = self.decisions.get_mut(revision) else { return };
        stored.findings -= 1;
        if stored.findings == 0 {
            self.text_bytes -= stored.decision.text_bytes();
            self.decisions.remove(revision);
        }
    }

    pub(super) fn purge_resets(&mut self) {
        let resets = self.decisions.iter().filter(|(_, stored)| stored.decision.is_reset());
        let resets: BTreeSet<_> = resets.map(|(revision, _)| revision).collect();
        let purged = self.findings.iter().filter(|(_, revision)| resets.contains(revision));
        for finding in purged.map(|(finding, _)| finding).collect::<Vec<_>>() {
            if let Some(revision) = self.findings.remove(finding) {
                self.release(revision);
            }
        }
        self.purged_at = self.revision;
    }

    /// Replaces the times after `to` with `to`. If any decision changes, clients must read a full copy.
    pub(crate) fn rewind(&mut self, to: Timestamp) {
        self.started_at = self.started_at.min(to);
        self.history.rewind(to);
        if self.decisions.iter().any(|(_, stored)| stored.decision.at > to) {
            self.decisions.values_mut().flat_map(|stored| stored.decision.times()).for_each(|at| *at = to.min(*at));
            self.revision += 1;
            self.purged_at = self.revision;
        }
    }

    fn is_within_limits(&self) -> bool {
        fits(self.findings.len(), self.text_bytes)
    }

    /// Validates a table from another cell.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let mut references = BTreeMap::new();
        self.findings.iter().for_each(|(_, revision)| *references.entry(*revision).or_insert(0) += 1);
        let text_bytes: usize = self.decisions.iter().map(|(_, stored)| stored.decision.text_bytes()).sum();
        let is_valid = (1..=MAX_IMPORTED_REVISION).contains(&self.revision)
            && self.purged_at <= self.revision
            && references.keys().all(|revision| (1..=self.revision).contains(revision))
            && self.decisions.iter().map(|(revision, stored)| (revision, stored.findings)).eq(references)
            && self.text_bytes == text_bytes
            && self.is_within_limits()
            && self.history.is_valid()
            && self.pins.is_valid(|finding| self.is_started(finding));
        if is_valid { Ok(()) } else { Err("the triage decisions do not match their findings") }
    }
}

fn fits(findings: usize, text_bytes: usize) -> bool {
    findings <= MAX_TRIAGED_FINDINGS && text_bytes <= MAX_TRIAGE_TEXT_BYTES
}
