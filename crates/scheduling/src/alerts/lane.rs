//! The two queues of a tenant's alerts, which keep retrohunts from delaying live alerts.

use serde::{Deserialize, Serialize};

use super::{Cursor, Destination, Tallies};

/// The log format that introduced [`Lane::Live`].
pub const LIVE_LANE_FORMAT: u32 = 13;

/// A queue of alerts. Each lane has its own outbox and size limit, and each destination has a cursor and hourly caps
/// for each lane.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lane {
    /// Retrohunts, replays, triage changes and the files of a corpus's first listing. Before [`LIVE_LANE_FORMAT`], all
    /// results.
    #[default]
    Retroactive,
    /// The other [live](super::OutboxEntry::live) results.
    Live,
}

impl Lane {
    /// All lanes, in the order of their discriminants.
    pub const ALL: [Self; 2] = [Self::Retroactive, Self::Live];

    pub const fn other(self) -> Self {
        match self {
            Self::Retroactive => Self::Live,
            Self::Live => Self::Retroactive,
        }
    }
}

/// A destination's delivery state in [`Lane::Live`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LiveDelivery {
    pub(crate) cursor: Cursor,
    /// This lane's part of the destination's delivered, held-back and failed alerts.
    pub(crate) handled: u64,
    pub(crate) tallies: Tallies,
}

impl Destination {
    pub fn cursor_in(&self, lane: Lane) -> Cursor {
        match lane {
            Lane::Retroactive => self.cursor,
            Lane::Live => self.live.cursor,
        }
    }

    pub fn tallies_in(&self, lane: Lane) -> &Tallies {
        match lane {
            Lane::Retroactive => &self.tallies,
            Lane::Live => &self.live.tallies,
        }
    }

    /// Returns the number of a lane's alerts that were delivered, held back or failed.
    pub fn handled_in(&self, lane: Lane) -> u64 {
        let all = self.delivered.saturating_add(self.held_back).saturating_add(self.failed);
        match lane {
            Lane::Retroactive => all.saturating_sub(self.live.handled),
            Lane::Live => self.live.handled,
        }
    }

    /// Moves a lane's cursor past `handled` alerts. The caller must add those to the destination's totals.
    pub(super) fn move_cursor(&mut self, lane: Lane, to: Cursor, handled: u64) {
        match lane {
            Lane::Retroactive => self.cursor = to,
            Lane::Live => (self.live.cursor, self.live.handled) = (to, self.live.handled.saturating_add(handled)),
        }
    }

    pub(super) fn tallies_mut(&mut self, lane: Lane) -> &mut Tallies {
        match lane {
            Lane::Retroactive => &mut self.tallies,
            Lane::Live => &mut self.live.tallies,
        }
    }
}
