//! Alert destinations, and the outbox that queues alerts for them.
//!
//! ```text
//! committed result ─► Outbox ─► the leader reads the findings and sends them ─► Progress ─► the cursor advances
//! ```
//!
//! The entry of a result only refers to findings in object storage, so the state does not grow with the number of findings.

mod command;
mod history;
mod lane;
mod outbox;
mod tallies;
mod tenant;
mod triage;

use serde::{Deserialize, Serialize};
use types::{DestinationSpec, Timestamp};

use crate::Approval;
pub use command::{AlertCommand, Progress};
pub(crate) use history::{MAX_REPLACED, SegmentHistory};
pub(crate) use lane::LiveDelivery;
pub use lane::{LIVE_LANE_FORMAT, Lane};
pub(crate) use outbox::MAX_OUTBOX_WEIGHT;
pub use outbox::{Outbox, OutboxEntry, Queued};
pub use tallies::{CapWindow, HuntKey, HuntTally, RuleKey, TALLY_AUTHORS_FORMAT, Tallies};
pub use tenant::Alerts;
pub(crate) use tenant::HuntHistory;
pub use triage::{TRIAGE_EVENTS_FORMAT, TriageEntry};

/// The Raft log format version that introduced alert destinations and feeds.
pub const ALERTS_FORMAT: u32 = 10;
/// The log format that introduced custom headers and [`Destination::gone_at`].
pub const DELIVERY_FORMAT: u32 = 12;
/// The log format in which a new destination can start at an earlier time.
pub const CATCH_UP_FORMAT: u32 = 16;
/// Maximum number of destinations per tenant. This crate's tests use a small value, so that random command sequences
/// reach the limit.
pub const MAX_DESTINATIONS: usize = if cfg!(test) { 2 } else { 100 };

/// A position in a tenant's [`Outbox`]: the next alert to handle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Cursor {
    pub sequence: u64,
    /// The position within an outbox entry, counting its findings in ID order and then its unscanned files.
    ///
    /// Every finding counts, including those that are filtered out or not new and so cause no alert.
    pub offset: u32,
}

impl Cursor {
    /// Returns a cursor at the first alert of the outbox entry with this sequence number.
    pub const fn at(sequence: u64) -> Self {
        Self { sequence, offset: 0 }
    }
}

/// A destination with its delivery state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    pub spec: DestinationSpec,
    /// An administrator's approval. The destination must not be contacted without one.
    pub approval: Option<Approval>,
    /// Distinguishes the destination from deleted ones of the same name. It never changes.
    pub generation: u64,
    /// Starts at 1, and increases with each change of `spec`, `approval` or `gone_at`.
    pub revision: u64,
    pub created_at: Timestamp,
    /// The caller that last changed `spec`.
    pub updated_by: String,
    pub updated_at: Timestamp,
    /// The position in [`Lane::Retroactive`].
    pub cursor: Cursor,
    pub delivered: u64,
    pub held_back: u64,
    /// Alerts that will never be delivered. Includes `overflowed`.
    pub failed: u64,
    /// Number of alerts that were dropped because the outbox was full. This is an upper bound: the dropped findings
    /// were never read, so it is unknown how many would have caused an alert.
    pub overflowed: u64,
    /// The time of the last [`Progress`] that delivered an alert.
    pub last_delivered_at: Option<Timestamp>,
    /// The counters of [`Lane::Retroactive`].
    pub tallies: Tallies,
    /// The outbox sequence number at which the latest replay starts. Used to ignore repeated requests until that replay
    /// has begun. Cleared when `spec` changes.
    pub(crate) replay_from: Option<u64>,
    /// The time at which the receiver responded with 410 Gone. Alerts stay pending until the next
    /// [`AlertCommand::Put`]. Added in log format 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gone_at: Option<Timestamp>,
    /// Added in log format 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) live: LiveDelivery,
}

impl Destination {
    fn new(spec: DestinationSpec, updated_by: String, updated_at: Timestamp, generation: u64) -> Self {
        Self {
            spec,
            approval: None,
            generation,
            revision: 1,
            created_at: updated_at,
            updated_by,
            updated_at,
            cursor: Cursor::default(),
            delivered: 0,
            held_back: 0,
            failed: 0,
            overflowed: 0,
            last_delivered_at: None,
            tallies: Tallies::default(),
            replay_from: None,
            gone_at: None,
            live: LiveDelivery::default(),
        }
    }

    pub fn is_approved(&self) -> bool {
        self.approval.is_some()
    }

    /// Returns whether alerts may be sent: the destination is approved, and neither paused nor gone.
    pub fn is_active(&self) -> bool {
        self.is_approved() && !self.spec.paused && self.gone_at.is_none()
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
