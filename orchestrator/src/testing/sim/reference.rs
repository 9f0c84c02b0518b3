//! A reference state built by replaying the log. A member is compared with it after every step of its tasks.

use std::collections::{BTreeMap, BTreeSet};

use openraft::EntryPayload;
use scheduling::{
    Command, CompactionCommand, Event, Stamp, State,
    invariants::{Invariants, Step, are_identical},
};
use types::LeaseId;

use super::{disk::Disk, maintenance};
use crate::raft::{AuditedCommand, LogEntry, LogId, Payload, machine::StateView};

/// Number of past states kept for comparison with lagging members.
const MAX_HISTORY: usize = 2_000;

/// Receives each committed command.
pub(super) type Observer = Box<dyn FnMut(&Step<'_>) + Send>;

#[derive(Default)]
pub(super) struct Reference {
    pub(super) state: State,
    last: Option<LogId>,
    /// Recent states, by log index.
    states: BTreeMap<u64, (LogId, State)>,
    invariants: Invariants,
    pub(super) observer: Option<Observer>,
    /// Each member's last applied entry at its previous check.
    last_checked: BTreeMap<u64, Option<LogId>>,
    /// Leases whose result has been committed.
    settled: BTreeSet<LeaseId>,
    /// Number of committed scan results.
    pub(super) scans: usize,
    /// A running hash of the trace.
    pub(super) trace: u64,
}

impl Reference {
    /// Compares a member's state with the reference.
    ///
    /// # Panics
    /// If they differ, or an invariant does not hold.
    pub(super) fn check(&mut self, member: u64, disk: &Disk, view: &StateView) {
        let last = view.last_applied();
        if self.last_checked.get(&member) == Some(&last) {
            return;
        }
        self.last_checked.insert(member, last);
        let Some(last) = last else { return };
        while self.last.is_none_or(|own| own.index < last.index) {
            let next = self.last.map_or(0, |own| own.index + 1);
            let entry =
                disk.entry(next).unwrap_or_else(|| panic!("{member} has applied {last}, and has no entry {next}"));
            self.apply(entry.log_id, entry.payload);
        }
        self.mix(member ^ last.index << 8);
        // Skip a member that is too far behind. It is checked once it catches up.
        let Some((id, state)) = self.states.get(&last.index) else { return };
        assert_eq!(*id, last, "{member} has applied another entry at {}", last.index);
        view.read(|own| {
            assert!(are_identical(own, state), "{member} has another state at {last}: {own:#?} instead of {state:#?}");
        });
    }

    /// Resets a member's progress after its process restarts.
    pub(super) fn restarted(&mut self, member: u64) {
        self.last_checked.remove(&member);
    }

    fn apply(&mut self, id: LogId, payload: Payload) {
        if let EntryPayload::Normal(LogEntry { at, commands, actions }) = payload {
            let (mut first_slot, mut events) = (0, Vec::new());
            for command in commands {
                let stamp = Stamp { index: id.index, at, first_slot };
                first_slot += command.slots();
                events.push(self.command(stamp, &command));
            }
            for AuditedCommand { command, action } in actions {
                self.state.record(Stamp { index: id.index, at, first_slot: 0 }, action, &events[command]);
            }
        }
        self.last = Some(id);
        self.states.insert(id.index, (id, self.state.clone()));
        if self.states.len() > MAX_HISTORY {
            self.states.pop_first();
        }
    }

    fn command(&mut self, stamp: Stamp, command: &Command) -> Vec<Event> {
        let before = self.state.clone();
        let events = self.state.apply(stamp, command.clone());
        let (after, now) = (&self.state, self.state.now());
        let step = Step { before: &before, stamp, command, events: &events, after, grantable: None, now };
        self.invariants.check(&step);
        if let Some(observer) = &mut self.observer {
            observer(&step);
        }
        let is_refused = events.iter().any(|event| matches!(event, Event::Rejected { .. }));
        if let Command::SettleAttempt { lease, .. }
        | Command::SettleCompact { lease, .. }
        | Command::SettleIndex { lease, .. }
        | Command::Compaction(CompactionCommand::Settle { lease, .. })
        | Command::SettleListing { lease, .. } = command
            && !is_refused
        {
            assert!(self.settled.insert(*lease), "the result of {lease} was committed twice");
        }
        self.scans += events.iter().filter(|event| matches!(event, Event::SegmentDone { .. })).count();
        events.iter().for_each(maintenance::count);
        self.mix(events.len() as u64);
        events
    }

    /// Returns whether a lease's result has been committed.
    pub(super) fn is_settled(&self, lease: LeaseId) -> bool {
        self.settled.contains(&lease)
    }

    fn mix(&mut self, value: u64) {
        self.trace = (self.trace ^ value).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(7);
    }
}
