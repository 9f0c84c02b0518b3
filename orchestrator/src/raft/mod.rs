//! Integrates openraft: its type configuration, log storage, state machine and network.

pub(crate) mod clock;
pub(crate) mod codec;
pub mod log_store;
pub mod machine;
pub(crate) mod network;
pub(crate) mod quorum;
mod shared;
pub mod snapshot;
mod stored_payload;
pub(crate) mod wire;

use std::{fmt, sync::Arc, time::Duration};

use openraft::{BasicNode, SnapshotPolicy, alias};
use scheduling::{AuditAction, Command, Event, Stamp, State};
use serde::{Deserialize, Serialize};
use types::Timestamp;

use machine::Machine;
use shared::Shared;

#[cfg(not(test))]
openraft::declare_raft_types!(
    /// The type configuration for openraft.
    pub TypeConfig: D = LogEntry, R = Applied, Node = BasicNode
);

// Tests use the same types on virtual time. See `crate::testing::sim`.
#[cfg(test)]
openraft::declare_raft_types!(
    pub TypeConfig: D = LogEntry, R = Applied, Node = BasicNode, AsyncRuntime = crate::testing::sim::Runtime
);

/// The async runtime that provides time to Raft and the driver. Tests substitute a simulated one.
pub(crate) type Runtime = alias::AsyncRuntimeOf<TypeConfig>;
pub(crate) type Instant = alias::InstantOf<TypeConfig>;

pub type Raft = Shared<openraft::Raft<TypeConfig, Machine>>;
pub type LogId = alias::LogIdOf<TypeConfig>;
pub type Vote = alias::VoteOf<TypeConfig>;
pub type Entry = alias::EntryOf<TypeConfig>;
pub(crate) type Payload = alias::EntryPayloadOf<TypeConfig>;
pub type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
/// A term and its leader. Unique to each period of leadership.
pub(crate) type Term = alias::CommittedLeaderIdOf<TypeConfig>;
pub type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub type Snapshot = alias::SnapshotOf<TypeConfig, bytes::Bytes>;

/// The payload of a log entry: a batch of the commands that arrived during the previous flush.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LogEntry {
    /// Cluster time at which the leader proposed the entry.
    pub at: Timestamp,
    pub commands: Vec<Command>,
    /// The audit records of this entry's commands. Not every command has a record. Older releases ignore this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "deeds")]
    pub actions: Vec<AuditedCommand>,
}

/// The audit record of one command in an entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AuditedCommand {
    /// Index of the command in the entry.
    pub command: usize,
    #[serde(rename = "deed")]
    pub action: AuditAction,
}

impl LogEntry {
    /// Applies the commands in order, stores their audit records, and returns each command's events. Calls
    /// `before_each` before each command.
    pub(crate) fn apply(
        self,
        index: u64,
        state: &mut State,
        mut before_each: impl FnMut(Stamp, &Command),
    ) -> Vec<Vec<Event>> {
        let Self { at, commands, actions } = self;
        let mut first_slot = 0_u32;
        let mut events = Vec::with_capacity(commands.len());
        for command in commands {
            let (stamp, slots) = (Stamp { index, at, first_slot }, command.slots());
            before_each(stamp, &command);
            events.push(state.apply(stamp, command));
            first_slot = first_slot.saturating_add(slots);
        }
        for AuditedCommand { command, action } in actions {
            let events: &[Event] = events.get(command).map_or(&[], Vec::as_slice);
            state.record(Stamp { index, at, first_slot: 0 }, action, events);
        }
        events
    }
}

impl fmt::Display for LogEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commands at {}", self.commands.len(), self.at)
    }
}

/// The events from applying one log entry, grouped by command in the order of the commands.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Applied {
    pub index: u64,
    pub events: Vec<Vec<Event>>,
}

/// Time between a leader's heartbeats.
pub const HEARTBEAT: Duration = Duration::from_millis(200);
/// Minimum delay between replicating log entries and sending the next heartbeat. The entries already show followers
/// that the leader is alive.
const HEARTBEAT_AFTER_ENTRIES: Duration = Duration::from_millis(150);
/// Minimum and maximum election timeout.
///
/// A follower first waits for the leader lease to expire, which openraft sets to the maximum (700 ms), and then for the
/// timeout. An election therefore starts after 1.2 to 1.4 s without a leader. That tolerates CPU starvation when
/// scanners use every core, and still keeps failover short.
const ELECTION_TIMEOUT: (Duration, Duration) = (Duration::from_millis(500), Duration::from_millis(700));

/// Returns the openraft configuration.
pub fn config(cluster_id: &str, keep_log_entries: u64) -> Result<Arc<openraft::Config>, openraft::ConfigError> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let config = openraft::Config {
        cluster_name: cluster_id.to_owned(),
        heartbeat_interval: ms(HEARTBEAT),
        heartbeat_min_interval: Some(ms(HEARTBEAT_AFTER_ENTRIES)),
        election_timeout_min: ms(ELECTION_TIMEOUT.0),
        election_timeout_max: ms(ELECTION_TIMEOUT.1),
        // Snapshots are triggered by log bytes and time, see `crate::maintenance::snapshot_policy`.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: keep_log_entries,
        // A new learner counts as caught up within this many entries.
        replication_lag_threshold: keep_log_entries.max(5_000),
        install_snapshot_timeout: 60_000,
        max_payload_entries: 256,
        enable_pre_vote: Some(true),
        // Retry backoff for an unreachable member. The default of 200 ms would delay grants whenever both followers
        // were briefly slow.
        backoff: Some("20ms 40ms ...1s".to_owned()),
        // A restarted leader waits for an election timeout like any follower, instead of campaigning at once.
        enable_leader_restore: Some(false),
        ..openraft::Config::default()
    };
    config.validate().map(Arc::new)
}

#[cfg(test)]
mod tests {
    use types::{Name, Tenant};

    use super::*;

    /// A log entry as defined by releases without audit records (4b919ea and earlier).
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct LegacyEntry {
        at: Timestamp,
        commands: Vec<Command>,
    }

    #[test]
    fn audit_records_are_backward_and_forward_compatible() {
        let (at, commands) = (Timestamp(7), vec![Command::AllocateNode]);
        let name = Name::new("rules").unwrap();
        let action = AuditAction::new("ada".to_owned(), "Scan/PutRuleset").about(&Tenant::default(), &name);
        let now = LogEntry { at, commands: commands.clone(), actions: vec![AuditedCommand { command: 0, action }] };
        let legacy = LegacyEntry { at, commands };
        assert_eq!(codec::decode::<LegacyEntry>(&codec::encode(&now).unwrap()).unwrap(), legacy);
        assert_eq!(codec::decode::<LogEntry>(&codec::encode(&now).unwrap()).unwrap(), now);

        let without = LogEntry { actions: Vec::new(), ..now };
        assert_eq!(codec::encode(&without).unwrap(), codec::encode(&legacy).unwrap());
        assert_eq!(codec::decode::<LogEntry>(&codec::encode(&legacy).unwrap()).unwrap(), without);
    }
}
