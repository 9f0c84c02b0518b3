//! Replays the log against the reference model. To bound memory use, it loads only one batch of entries (a window) and
//! models only one part of the state (a slice) at a time.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
};

use openraft::EntryPayload;
use protocol::v1;
use scheduling::{
    Command, State,
    model::{Slice, SliceCheck, SliceTotals},
};
use tokio::time::Instant;

use crate::raft::{LogEntry, log_store::LogStore};

/// Maximum number of differences to describe in the report. Further differences are only counted.
const MAX_EXAMPLES: usize = 20;

/// Memory limits for replaying the log. They do not cover the replay's copies of the state.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Maximum number of rows in the reference model.
    pub(super) rows: u64,
    /// Limit on the estimated memory of the log commands that are loaded at once (a window).
    pub(super) window_bytes: usize,
}

/// The default memory limits, about 60 MB in total. This covers the loaded log entries and 100,000 rows of the
/// reference model, at 300 bytes each.
const LIMITS: Limits = Limits { rows: 100_000, window_bytes: 32 << 20 };

/// The starting point of a replay: the empty state, the latest snapshot, or the end of the previous check.
pub(crate) struct ReplayStart {
    pub(crate) next_index: u64,
    pub(crate) state: State,
}

/// Replays the Raft log from `start`. Checks the results against both the reference model and this member's state.
/// `applied` holds the index of the member's last applied entry, and the resulting state.
pub(crate) fn replay(
    log: &LogStore,
    start: ReplayStart,
    applied: (u64, &State),
    deadline: Instant,
) -> io::Result<v1::CheckResponse> {
    replay_within(LIMITS, log, start, applied, deadline)
}

pub(super) fn replay_within(
    limits: Limits,
    log: &LogStore,
    start: ReplayStart,
    (applied_index, applied): (u64, &State),
    deadline: Instant,
) -> io::Result<v1::CheckResponse> {
    let ReplayStart { next_index: next, state } = start;
    let response = v1::CheckResponse { first_index: next, applied_index, ..v1::CheckResponse::default() };
    let mut replay = Replay { limits, deadline, next, state, response };
    match catch_unwind(AssertUnwindSafe(|| replay.run(log))) {
        Ok(result) => result?,
        Err(_) => {
            replay.response.record(replay.next, ["the reference model panicked on this or a later entry".to_owned()]);
            return Ok(replay.response);
        }
    }
    let Replay { next, state, mut response, .. } = replay;
    response.last_index = next.checked_sub(1).filter(|last| *last >= response.first_index);
    if next > applied_index && state != *applied {
        response.record(applied_index, ["this member's state differs from the replay of its log".to_owned()]);
    }
    Ok(response)
}

struct Replay {
    limits: Limits,
    deadline: Instant,
    /// Index of the first entry that `state` does not include.
    next: u64,
    state: State,
    response: v1::CheckResponse,
}

/// Consecutive log entries. Entries without commands are `None`.
#[derive(Default)]
struct Window {
    entries: Vec<Option<LogEntry>>,
    /// The log entry that ended this window early, if any. The entry is applied separately, because it needs the whole
    /// state and not just one slice.
    barrier: Option<LogEntry>,
}

impl Replay {
    fn run(&mut self, log: &LogStore) -> io::Result<()> {
        loop {
            let Window { entries, barrier } = self.read_window(log)?;
            let end = self.next + entries.len() as u64;
            self.check_window(&entries);
            if self.next < end || Instant::now() > self.deadline {
                return Ok(());
            }
            match barrier {
                Some(entry) => {
                    entry.apply(end, &mut self.state, |_, _| {}); // the next window checks the resulting state
                    self.next += 1;
                }
                None if entries.is_empty() || end > self.response.applied_index => return Ok(()),
                None => {}
            }
        }
    }

    /// Reads the next window of log entries. It is empty if the log was purged during the check.
    fn read_window(&self, log: &LogStore) -> io::Result<Window> {
        let (mut window, mut next, mut bytes) = (Window::default(), self.next, 0);
        let mut rows = Slice::rows_in(&self.state);
        let mut needs_whole_state = false;
        while next <= self.response.applied_index {
            let batch = log.read_batch(next, self.response.applied_index + 1)?;
            if batch.is_empty() {
                break;
            }
            for entry in batch {
                if entry.log_id.index != next || bytes >= self.limits.window_bytes {
                    return Ok(window);
                }
                let entry = if let EntryPayload::Normal(entry) = entry.payload { Some(entry) } else { None };
                let commands = || entry.iter().flat_map(|entry| &entry.commands);
                rows += commands().map(Slice::rows_added_by).sum::<u64>();
                let is_sliced = rows > self.limits.rows;
                if is_sliced && needs_whole_state {
                    return Ok(window); // this window must fit into one slice
                }
                needs_whole_state |= commands().any(SliceCheck::needs_whole_state);
                let can_follow = commands().all(|command| SliceCheck::can_follow(&self.state, command));
                if (is_sliced && needs_whole_state) || !can_follow {
                    return Ok(Window { barrier: entry, ..window });
                }
                // A small command takes several times its encoded size in memory, so its own size counts too.
                let sizes = commands().map(|command| size_of::<Command>() + command.encoded_size());
                bytes += size_of::<LogEntry>() + sizes.sum::<usize>();
                window.entries.push(entry);
                next += 1;
            }
        }
        Ok(window)
    }

    /// Replays `entries` against each part (slice) of the state in turn. Checks as many entries as the deadline allows,
    /// and advances the replay past the checked entries.
    fn check_window(&mut self, mut entries: &[Option<LogEntry>]) {
        let added: u64 = entries.iter().flatten().flat_map(|entry| &entry.commands).map(Slice::rows_added_by).sum();
        let slices = Slice::divide(Slice::rows_in(&self.state) + added, self.limits.rows);
        // Limit the first slice to an equal share of the remaining time. The other slices then replay the same number
        // of entries as the first.
        let share = u32::try_from(slices.len()).unwrap_or(u32::MAX);
        let mut time_limit = Some(self.deadline.saturating_duration_since(Instant::now()) / share);
        let (mut totals, mut whole) = (SliceTotals::default(), State::default());
        for slice in slices {
            whole = self.state.clone();
            let (mut check, differences) = SliceCheck::start(&whole, slice);
            self.response.record(self.next, differences);
            let (deadline, mut replayed) = (time_limit.take().map(|limit| Instant::now() + limit), 0);
            for (index, entry) in (self.next..).zip(entries) {
                if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                    break;
                }
                if let Some(entry) = entry {
                    self.response.record(index, follow(index, entry, &mut whole, &mut check));
                }
                replayed += 1;
            }
            entries = &entries[..replayed];
            self.response.record(self.next + replayed as u64, check.finish(&whole, &mut totals));
        }
        self.next += entries.len() as u64;
        self.response.record(self.next, totals.differences(&whole));
        self.response.commands += entries.iter().flatten().map(|entry| entry.commands.len() as u64).sum::<u64>();
        self.state = whole;
    }
}

/// Applies a log entry to the real state (`whole`) and to the reference model of one slice of it (`check`). Returns the
/// differences between the events that they produce.
fn follow(index: u64, entry: &LogEntry, whole: &mut State, check: &mut SliceCheck) -> Vec<String> {
    let mut stamps = Vec::with_capacity(entry.commands.len());
    let events = entry.clone().apply(index, whole, |stamp, _| stamps.push(stamp));
    let steps = stamps.into_iter().zip(&entry.commands).zip(&events);
    steps.filter_map(|((stamp, command), events)| check.apply(stamp, command, events, whole)).collect()
}

trait RecordDifferences {
    /// Counts the differences, and keeps the first few as examples.
    fn record(&mut self, index: u64, differences: impl IntoIterator<Item = String>);
}

impl RecordDifferences for v1::CheckResponse {
    fn record(&mut self, index: u64, differences: impl IntoIterator<Item = String>) {
        for difference in differences {
            self.disagreements += 1;
            if self.examples.len() < MAX_EXAMPLES {
                let difference: String = difference.chars().take(1_000).collect();
                self.examples.push(format!("log index {index}: {difference}"));
            }
        }
    }
}
