//! Triage changes that await delivery. They share the outbox of [`Lane::Retroactive`](super::Lane) with scan results.

use serde::{Deserialize, Serialize};
use types::{DestinationSpec, Name, Timestamp};

use super::outbox::BYTES_PER_WEIGHT;
use crate::{EventOrigin, TriageChange, triage::MAX_TRIAGE_BATCH};

/// The log format that introduced [`DestinationSpec::triage`].
pub const TRIAGE_EVENTS_FORMAT: u32 = 13;

/// The changes of one triage command, a part of a replay, or findings that ended or returned together.
///
/// It yields one event for each finding of each change, in that order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriageEntry {
    /// The time at which the entry was queued.
    pub at: Timestamp,
    /// Oldest first.
    pub changes: Vec<TriageChange>,
    /// The only destination of a replayed entry. `None` unless this is a replay.
    pub replay_for: Option<Name>,
    /// Set if the findings ended or returned. Their stored triage has not changed then. Added in log format 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<EventOrigin>,
}

impl TriageEntry {
    /// Packs the changes that a replay sends to `destination` into entries no larger than those of commands.
    pub(crate) fn replay(changes: Vec<TriageChange>, at: Timestamp, destination: &Name) -> Vec<Self> {
        let (mut entries, mut room) = (Vec::<Self>::new(), 0);
        for change in changes {
            let findings = change.findings.len();
            match entries.last_mut().filter(|_| findings <= room) {
                Some(last) => last.changes.push(change),
                None => {
                    let replay_for = Some(destination.clone());
                    entries.push(Self { at, changes: vec![change], replay_for, origin: None });
                    room = MAX_TRIAGE_BATCH;
                }
            }
            room = room.saturating_sub(findings);
        }
        entries
    }

    /// Returns whether this entry may produce events for the given destination.
    pub fn is_for(&self, name: &Name, spec: &DestinationSpec) -> bool {
        let object = self.origin.as_ref().map(|origin| &origin.object);
        spec.triage
            && self.replay_for.as_ref().is_none_or(|only| only == name)
            && object.is_none_or(|object| spec.selects_hunt(&object.ruleset, &object.corpus))
    }

    /// Returns the number of events before a destination's filter is applied.
    pub fn max_alerts(&self) -> u64 {
        self.changes.iter().map(|change| change.findings.len() as u64).sum()
    }

    /// Returns the entry's relative size in memory, in the unit of [`OutboxEntry`](super::OutboxEntry).
    ///
    /// The weight is stored, and decides which entries a full outbox drops. It uses a fixed formula instead of the
    /// encoded size, which a new field would change: members on different releases must drop the same entries.
    pub(crate) fn weight(&self) -> u64 {
        let changes = self.changes.iter().map(TriageChange::estimated_size).sum::<usize>() as u64;
        let origin = self.origin.as_ref().map_or(0, |origin| 150 + origin.files.len() * 2);
        1 + (changes + origin) / BYTES_PER_WEIGHT as u64
    }

    /// Returns every stored time.
    pub(crate) fn times(&mut self) -> impl Iterator<Item = &mut Timestamp> {
        [&mut self.at].into_iter().chain(self.changes.iter_mut().flat_map(|change| change.decision.times()))
    }
}
