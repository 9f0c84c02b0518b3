//! The state as the log says it, entry by entry, beside which each member is held after every step of any task.

use std::collections::{BTreeMap, BTreeSet};

use openraft::EntryPayload;
use scheduling::{
    Command, Event, Stamp, State,
    invariants::{Invariants, Step},
};
use types::LeaseId;

use super::{disk::Disk, upkeep};
use crate::raft::{LogEntry, LogId, machine::StateView};

/// States kept for members that are behind.
const KEPT: usize = 2_000;

#[derive(Default)]
pub(super) struct Reference {
    pub(super) state: State,
    last: Option<LogId>,
    /// The last ones, by index.
    states: BTreeMap<u64, (LogId, State)>,
    invariants: Invariants,
    /// What each member had applied when it was last looked at.
    seen: BTreeMap<u64, Option<LogId>>,
    /// Leases that were settled, in either way that counts.
    settled: BTreeSet<LeaseId>,
    /// Of everything that happened.
    pub(super) trace: u64,
}

impl Reference {
    /// Holds a member against what others have applied.
    ///
    /// # Panics
    /// Where they differ, or an invariant does not hold.
    pub(super) fn look(&mut self, member: u64, disk: &Disk, view: &StateView) {
        let last = view.last_applied();
        if self.seen.get(&member) == Some(&last) {
            return;
        }
        self.seen.insert(member, last);
        let Some(last) = last else { return };
        while self.last.is_none_or(|own| own.index < last.index) {
            let next = self.last.map_or(0, |own| own.index + 1);
            let entry =
                disk.entry(next).unwrap_or_else(|| panic!("{member} has applied {last}, and has no entry {next}"));
            self.apply(entry.log_id, entry.payload);
        }
        self.mix(member ^ last.index << 8);
        let Some((id, state)) = self.states.get(&last.index) else { return }; // it is far behind, and will be looked at again
        assert_eq!(*id, last, "{member} has applied another entry at {}", last.index);
        view.read(|own| assert!(own == state, "{member} has another state at {last}: {own:#?} instead of {state:#?}"));
    }

    /// Forgets what a member had applied: its process begins anew.
    pub(super) fn restarted(&mut self, member: u64) {
        self.seen.remove(&member);
    }

    fn apply(&mut self, id: LogId, payload: EntryPayload<LogEntry, u64, openraft::BasicNode>) {
        if let EntryPayload::Normal(LogEntry { at, commands, deeds: _ }) = payload {
            let mut first_slot = 0;
            for command in commands {
                let stamp = Stamp { index: id.index, at, first_slot };
                first_slot += command.slots();
                self.command(stamp, &command);
            }
        }
        self.last = Some(id);
        self.states.insert(id.index, (id, self.state.clone()));
        if self.states.len() > KEPT {
            self.states.pop_first();
        }
    }

    fn command(&mut self, stamp: Stamp, command: &Command) {
        let before = self.state.clone();
        let events = self.state.apply(stamp, command.clone());
        let (after, now) = (&self.state, self.state.now());
        self.invariants.check(&Step { before: &before, stamp, command, events: &events, after, grantable: None, now });
        let is_refused = events.iter().any(|event| matches!(event, Event::Refused { .. }));
        if let Command::SettleAttempt { lease, .. }
        | Command::SettleAlike { lease, .. }
        | Command::SettleListing { lease, .. } = command
            && !is_refused
        {
            assert!(self.settled.insert(*lease), "{lease} was settled twice");
        }
        events.iter().for_each(upkeep::count);
        self.mix(events.len() as u64);
    }

    /// Whether the log has taken the settlement of a lease.
    pub(super) fn is_settled(&self, lease: LeaseId) -> bool {
        self.settled.contains(&lease)
    }

    fn mix(&mut self, value: u64) {
        self.trace = (self.trace ^ value).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(7);
    }
}
