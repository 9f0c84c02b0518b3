//! Tests the replay with logs on disk.

use std::time::Duration;

use openraft::storage::{IOFlushed, RaftLogStorage as _};
use protocol::v1;
use scheduling::{
    AttemptResult, Command, CompactionCommand, CompactionResult, Grant, MergedResult, ScanDone, SegmentGrant, State,
    Work,
};
use tokio::time::Instant;
use types::{CorpusId, LeaseId, RulesetId, SegmentDescriptor, SegmentOrdinal, Timestamp};

use super::replay::{Limits, ReplayStart, replay_within};
use crate::{
    raft::{LogEntry, log_store::LogStore},
    testing::fixtures,
};

/// Index of the first replayed entry. It is above the indexes that the fixture's state has used.
const FIRST: u64 = 20;
const SEGMENTS: u8 = 50;
const LAST: u64 = FIRST + 2 * SEGMENTS as u64 + 1;
const UNLIMITED: Limits = Limits { rows: u64::MAX, window_bytes: usize::MAX };
const SMALL: Limits = Limits { rows: 10, window_bytes: 2_000 };

fn entry(commands: Vec<Command>) -> LogEntry {
    LogEntry { at: Timestamp(7), commands, actions: Vec::new() }
}

/// Returns the entries that merge the first two segments under `lease`.
fn merge(lease: LeaseId) -> [LogEntry; 2] {
    let work = Work::Compact { corpus: CorpusId(1), sources: vec![SegmentOrdinal(0), SegmentOrdinal(1)] };
    let grant = Command::GrantLeases { grants: vec![Grant { session: fixtures::SESSION, work }] };
    let segment = SegmentDescriptor { manifest: fixtures::manifest("blue", SEGMENTS), files: 2, bytes: 2 };
    let results = vec![MergedResult {
        ruleset: RulesetId(1),
        matched: 2,
        findings: 4,
        rule_failures: 0,
        values: Default::default(),
    }];
    let result = CompactionResult::Done { segment, index_format: 0, identity_level: None, results };
    let settle = CompactionCommand::Settle { lease, result };
    [grant, Command::Compaction(settle)].map(|command| entry(vec![command]))
}

/// A log in which each segment of one corpus is granted and settled, and two of them are merged.
struct Sweep {
    log: LogStore,
    start: State,
    end: State,
    _dir: tempfile::TempDir,
}

impl Sweep {
    async fn new() -> Self {
        let mut entries: Vec<_> = (0..FIRST).map(|_| entry(Vec::new())).collect();
        for segment in (0..SEGMENTS.into()).map(SegmentOrdinal) {
            let grant =
                SegmentGrant { session: fixtures::SESSION, corpus: CorpusId(1), segment, rulesets: vec![RulesetId(1)] };
            let lease = LeaseId { index: entries.len() as u64, slot: 0 };
            let outcome = AttemptResult::Done(ScanDone { matched: 1, findings: 2, ..ScanDone::default() });
            entries.push(entry(vec![Command::GrantSegments { grants: vec![grant] }]));
            entries.push(entry(vec![Command::SettleCompact { lease, outcome, others: Vec::new() }]));
        }
        entries.extend(merge(LeaseId { index: entries.len() as u64, slot: 0 }));
        let dir = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(dir.path()).unwrap();
        log.append(fixtures::log_with(&entries), IOFlushed::noop()).await.unwrap();
        let start = fixtures::state_with(&[("blue", SEGMENTS)]);
        let mut end = start.clone();
        for (index, entry) in (0..).zip(entries) {
            entry.apply(index, &mut end, |_, _| {});
        }
        assert_eq!(end.hunts().map(|hunt| hunt.outcomes.matched).sum::<u64>(), u64::from(SEGMENTS));
        assert_eq!(end.corpus(CorpusId(1)).unwrap().compaction.merges, 1);
        Self { log, start, end, _dir: dir }
    }

    fn check(&self, limits: Limits, applied: &State, time_limit: Duration) -> v1::CheckResponse {
        let start = ReplayStart { next_index: FIRST, state: self.start.clone() };
        replay_within(limits, &self.log, start, (LAST, applied), Instant::now() + time_limit).unwrap()
    }
}

const AMPLE: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn windows_and_slices_cover_the_whole_log() {
    let sweep = Sweep::new().await;
    for (limits, commands) in [(UNLIMITED, 102), (SMALL, 100)] {
        let checked = sweep.check(limits, &sweep.end, AMPLE);
        assert_eq!((checked.first_index, checked.last_index, checked.commands), (FIRST, Some(LAST), commands));
        assert_eq!((checked.disagreements, checked.examples), (0, Vec::new()));
    }
}

#[tokio::test]
async fn detects_state_that_differs_from_the_log() {
    let sweep = Sweep::new().await;
    let mut other = sweep.end.clone();
    entry(vec![Command::AllocateNode]).apply(LAST, &mut other, |_, _| {});
    for limits in [UNLIMITED, SMALL] {
        assert_eq!(sweep.check(limits, &other, AMPLE).disagreements, 1);
    }
}

#[tokio::test]
async fn entries_after_the_deadline_are_not_checked() {
    let sweep = Sweep::new().await;
    let checked = sweep.check(SMALL, &State::default(), Duration::ZERO);
    assert_eq!((checked.last_index, checked.commands, checked.disagreements), (None, 0, 0));
}
