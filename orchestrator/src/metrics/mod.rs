//! Prometheus metrics that are updated as events occur. `server` reads those of the replicated state and of Raft at
//! scrape time.

mod changing;
mod events;
mod progress;
mod sessions;
mod stalls;

use std::time::Duration;

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::{Registry, Unit},
};
use scheduling::Event;

pub(crate) use changing::ChangingFiles;
pub(crate) use events::{EventStatus, EventStatuses, Received};
pub(crate) use progress::ProgressSnapshot;
pub(crate) use sessions::{Sessions, WorkerFeature};
pub(crate) use stalls::Stalls;

/// Histogram buckets for proposal and grant latency. They cover everything from a commit on a fast disk to a commit
/// delayed by an election.
const LATENCY_BUCKETS: [f64; 14] =
    [0.000_5, 0.001, 0.002, 0.004, 0.008, 0.015, 0.03, 0.06, 0.125, 0.25, 0.5, 1.0, 2.5, 10.0];
const COMMAND_BUCKETS: [f64; 11] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct Outcome {
    outcome: &'static str,
}

/// The metrics that this process updates as events occur.
#[derive(Debug)]
pub(crate) struct Metrics {
    proposal_seconds: Histogram,
    grant_seconds: Histogram,
    entry_commands: Histogram,
    grants: Counter,
    settlements: Counter,
    refused_commands: Counter,
    failed_attempts: Counter,
    abandoned_segments: Counter,
    merged_segments: Counter,
    failed_compactions: Counter,
    sessions_opened: Counter,
    sessions_ended: Counter,
    checked_commands: Counter,
    disagreements: Counter,
    last_check: Gauge,
    check_interval: Gauge,
    backups: Family<Outcome, Counter>,
    last_backup: Gauge,
    last_backup_bytes: Gauge,
    pub(crate) listed_objects: Counter,
    /// Per-session throughput since this node became the leader.
    pub(crate) sessions: Sessions,
    pub(crate) events: EventStatuses,
    pub(crate) changing_files: ChangingFiles,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            proposal_seconds: Histogram::new(LATENCY_BUCKETS),
            grant_seconds: Histogram::new(LATENCY_BUCKETS),
            entry_commands: Histogram::new(COMMAND_BUCKETS),
            grants: Counter::default(),
            settlements: Counter::default(),
            refused_commands: Counter::default(),
            failed_attempts: Counter::default(),
            abandoned_segments: Counter::default(),
            merged_segments: Counter::default(),
            failed_compactions: Counter::default(),
            sessions_opened: Counter::default(),
            sessions_ended: Counter::default(),
            checked_commands: Counter::default(),
            disagreements: Counter::default(),
            last_check: Gauge::default(),
            check_interval: Gauge::default(),
            backups: Family::default(),
            last_backup: Gauge::default(),
            last_backup_bytes: Gauge::default(),
            listed_objects: Counter::default(),
            sessions: Sessions::default(),
            events: EventStatuses::default(),
            changing_files: ChangingFiles::default(),
        }
    }
}

impl Metrics {
    /// Registers the metrics. `registry` must already be configured with the component's metric name prefix.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let Self {
            proposal_seconds,
            grant_seconds,
            entry_commands,
            grants,
            settlements,
            refused_commands,
            failed_attempts,
            abandoned_segments,
            merged_segments,
            failed_compactions,
            sessions_opened,
            sessions_ended,
            checked_commands,
            disagreements,
            last_check,
            check_interval,
            backups,
            last_backup,
            last_backup_bytes,
            listed_objects,
            sessions: _,
            events: _,
            changing_files: _,
        } = self;
        let seconds = || Unit::Seconds;
        let help = "Time from proposing a log entry until it is applied on the leader";
        registry.register_with_unit("proposal", help, seconds(), proposal_seconds.clone());
        let help = "Time from planning grants until they are sent to workers";
        registry.register_with_unit("grant", help, seconds(), grant_seconds.clone());
        registry.register("entry_commands", "Commands per log entry", entry_commands.clone());
        registry.register("grants", "Jobs granted to workers", grants.clone());
        registry.register("settlements", "Segment results committed, counted once per ruleset", settlements.clone());
        registry.register("refused_commands", "Commands that the state machine rejected", refused_commands.clone());
        registry.register("failed_attempts", "Failed attempts to scan a segment", failed_attempts.clone());
        registry.register(
            "abandoned_segments",
            "Segments abandoned after repeated failures",
            abandoned_segments.clone(),
        );
        registry.register("merged_segments", "Segments that compaction merged into others", merged_segments.clone());
        registry.register("failed_compactions", "Compaction jobs that failed", failed_compactions.clone());
        let help = "Findings objects and their removals that were listed for clients";
        registry.register("findings_objects_listed", help, listed_objects.clone());
        registry.register("sessions_opened", "Worker sessions opened", sessions_opened.clone());
        registry.register("sessions_ended", "Worker sessions ended", sessions_ended.clone());
        let help = "Commands replayed by consistency checks";
        registry.register("checked_commands", help, checked_commands.clone());
        let help = "Differences from the reference model found by consistency checks";
        registry.register("disagreements", help, disagreements.clone());
        let help = "Unix time of this node's last consistency check of its whole state, or 0 if there is none";
        registry.register_with_unit("last_check_timestamp", help, seconds(), last_check.clone());
        let help = "Time between scheduled consistency checks, or 0 if they are disabled";
        registry.register_with_unit("check_interval", help, seconds(), check_interval.clone());
        registry.register("backups", "Backup attempts, by outcome", backups.clone());
        let help = "Unix time of this node's last successful backup, or 0 if there is none";
        registry.register_with_unit("last_backup_timestamp", help, seconds(), last_backup.clone());
        let help = "Size of this node's last successful backup";
        registry.register_with_unit("last_backup", help, Unit::Bytes, last_backup_bytes.clone());
        for outcome in ["succeeded", "failed"] {
            drop(backups.get_or_create(&Outcome { outcome })); // rate alerts need the series to start at 0
        }
    }

    pub(crate) fn record_proposal(&self, commands: usize) {
        self.entry_commands.observe(commands as f64);
    }

    pub(crate) fn record_applied(&self, after: Duration, grants: bool) {
        self.proposal_seconds.observe(after.as_secs_f64());
        if grants {
            self.grant_seconds.observe(after.as_secs_f64());
        }
    }

    pub(crate) fn record_event(&self, event: &Event) {
        match event {
            Event::LeaseGranted { .. } => self.grants.inc(),
            Event::SegmentDone { .. } => self.settlements.inc(),
            Event::Rejected { .. } => self.refused_commands.inc(),
            Event::AttemptFailed { .. } => self.failed_attempts.inc(),
            Event::SegmentAbandoned { .. } => self.abandoned_segments.inc(),
            Event::SessionOpened { .. } => self.sessions_opened.inc(),
            Event::SessionEnded { .. } => self.sessions_ended.inc(),
            Event::SegmentsMerged { sources, .. } => self.merged_segments.inc_by(u64::from(*sources)),
            Event::CompactionFailed { .. } => self.failed_compactions.inc(),
            Event::CorpusPut { .. }
            | Event::SegmentsDropped { .. }
            | Event::RulesetPut { .. }
            | Event::RulesetStateSet { .. }
            | Event::LeaseEnded { .. }
            | Event::SegmentsAppended { .. }
            | Event::SegmentsAdvanced { .. }
            | Event::ListingSettled { .. }
            | Event::CorpusDeleted { .. }
            | Event::CorpusSuspended { .. }
            | Event::CorpusResumed { .. }
            | Event::NodeAllocated { .. }
            | Event::RescanScheduled { .. }
            | Event::ShareSet { .. }
            | Event::TenancyChanged { .. }
            | Event::HuntDeleted { .. }
            | Event::DatasetsUpdated { .. }
            | Event::ReplayQueued { .. }
            | Event::VersionDeleted { .. } => 0,
        };
    }

    pub(crate) fn record_check(&self, commands: u64, disagreements: u64) {
        self.checked_commands.inc_by(commands);
        self.disagreements.inc_by(disagreements);
        self.last_check.set(jiff::Timestamp::now().as_second());
    }

    pub(crate) fn set_check_interval(&self, interval: Duration) {
        self.check_interval.set(i64::try_from(interval.as_secs()).unwrap_or(i64::MAX));
    }

    pub(crate) fn record_backup(&self, taken_at: jiff::Timestamp, bytes: u64) {
        self.backups.get_or_create(&Outcome { outcome: "succeeded" }).inc();
        self.last_backup.set(taken_at.as_second());
        self.last_backup_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }

    pub(crate) fn record_failed_backup(&self) {
        self.backups.get_or_create(&Outcome { outcome: "failed" }).inc();
    }
}
