//! Moves triage from the head of a chain to its next finding. This causes no event, and never rejects a scan's result.

use std::collections::BTreeMap;

use types::Timestamp;

use super::{Decision, Pin, Triage, TriageState};

/// The user of the decisions that scans cause.
pub(crate) const SYSTEM_USER: &str = "dragnet";

/// The cause of a new decision. Findings with the same cause share it, so that a bulk note still counts once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// Continues or reopens the decision with this revision.
    Follows(u64),
    /// Copies the decision with this revision to a member with the same name.
    Copies(u64),
    /// Resets a finding whose decision has moved.
    Superseded,
    /// Reopens a finding in a full table.
    Full,
}

/// The triage changes of one scan result.
pub(crate) struct Handover<'a> {
    triage: &'a mut Triage,
    /// The object that holds the new findings.
    object: &'a Pin,
    now: Timestamp,
    revisions: BTreeMap<Cause, u64>,
    has_purged: bool,
}

impl<'a> Handover<'a> {
    pub(crate) fn new(triage: &'a mut Triage, object: &'a Pin, now: Timestamp) -> Self {
        Self { triage, object, now, revisions: BTreeMap::new(), has_purged: false }
    }

    pub(crate) fn triage(&self) -> &Triage {
        self.triage
    }

    /// Stores under `id` the inexact decision that it shows from its `shared` ID, unless the table is full.
    pub(crate) fn copy_shared(&mut self, shared: u128, id: u128) {
        let shown = self.triage.entry(shared).filter(|(_, it)| !it.is_exact && !it.is_reset());
        let Some((revision, decision)) = shown.map(|(revision, it)| (revision, it.clone())) else { return };
        if self.triage.get(id).is_none() && self.make_room(id, &decision) {
            self.store(id, Cause::Copies(revision), decision);
        }
    }

    /// Gives `id` the open work and the history of `head`, or reopens it if either is closed. The two may be equal.
    ///
    /// Returns `false` if the table is full. `id` is then open, but nothing has moved.
    pub(crate) fn move_triage(&mut self, head: u128, id: u128) -> bool {
        if let Some((cause, decision)) = self.next_decision(head, id) {
            if !self.make_room(id, &decision) {
                if self.closing(id).is_some() {
                    self.triage.archive(id, id);
                    self.store(id, Cause::Full, self.new_decision("", ""));
                }
                return false;
            }
            if self.triage.is_started(head) {
                self.store(head, Cause::Superseded, self.new_decision(SYSTEM_USER, ""));
            }
            self.triage.archive(head, id);
            self.triage.archive(id, id);
            self.store(id, cause, decision);
        }
        self.triage.history.transfer(head, id);
        if self.triage.is_started(id) {
            self.triage.pin(&[(id, self.object.clone())]);
        }
        true
    }

    /// Applies the limits of the history.
    pub(crate) fn finish(self) {
        self.triage.history.evict();
    }

    /// Returns the decision that `id` gets, or `None` if it keeps what it has.
    fn next_decision(&self, head: u128, id: u128) -> Option<(Cause, Decision)> {
        if let Some((revision, started)) = self.triage.entry(head).filter(|(_, it)| it.is_started()) {
            return (head != id).then(|| (Cause::Follows(revision), started.clone()));
        }
        let (revision, closing) = self.closing(head).or_else(|| self.closing(id))?;
        Some((Cause::Follows(revision), self.new_decision(SYSTEM_USER, &closing.assignee)))
    }

    fn closing(&self, finding: u128) -> Option<(u64, &Decision)> {
        self.triage.entry(finding).filter(|(_, decision)| decision.is_closed())
    }

    fn new_decision(&self, user: &str, assignee: &str) -> Decision {
        let (user, assignee) = (user.to_owned(), assignee.to_owned());
        Decision {
            state: TriageState::New,
            note: String::new(),
            user,
            at: self.now,
            assignee,
            is_exact: true,
            resolved_since: None,
        }
    }

    /// Returns whether the table has room for a decision and a reset. Purges it at most once per result.
    fn make_room(&mut self, id: u128, decision: &Decision) -> bool {
        let text_bytes = decision.text_bytes() + SYSTEM_USER.len();
        if !self.has_purged && !self.triage.has_room(id, text_bytes) {
            self.has_purged = true;
            self.triage.purge_resets();
        }
        self.triage.has_room(id, text_bytes)
    }

    fn store(&mut self, finding: u128, cause: Cause, decision: Decision) {
        let next = self.triage.revision() + 1;
        self.triage.put(finding, *self.revisions.entry(cause).or_insert(next), decision);
    }
}
