//! Checks consistency by replaying the log against an independent reference model.
//!
//! ```text
//! log from the start or the latest snapshot ─┬─► scheduling::State ─┐
//!                                            └─► scheduling::Model ─┴─► compare events and final state
//! ```
//! The check occupies a core at low priority, so it runs only on request, preferably on a follower.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use openraft::EntryPayload;
use protocol::v1;
use scheduling::{State, model::Model};
use tokio::{sync::Semaphore, time::Instant};
use tonic::Status;

use crate::{
    cluster::Replica,
    low_priority::spawn_low_priority,
    metrics::Metrics,
    raft::{LogEntry, log_store::LogStore, snapshot},
};

/// Maximum number of results that the model may hold, about 200 MB.
const MAX_RESULTS: u64 = 1_000_000;
const DEFAULT_TIME_LIMIT: Duration = Duration::from_secs(60);
const MAX_TIME_LIMIT: Duration = Duration::from_secs(3600);
/// Maximum number of differences to describe. All are counted.
const MAX_EXAMPLES: usize = 20;

/// The starting point of a replay: the empty state or the latest snapshot.
pub(crate) struct ReplayStart {
    pub(crate) next_index: u64,
    pub(crate) state: State,
}

/// Runs consistency checks on this member.
pub(crate) struct ConsistencyCheck {
    replica: Arc<Replica>,
    metrics: Arc<Metrics>,
    /// Allows one check at a time, because each check keeps a second copy of the state and the reference model in
    /// memory.
    permit: Arc<Semaphore>,
}

impl ConsistencyCheck {
    pub(crate) fn new(replica: Arc<Replica>, metrics: Arc<Metrics>) -> Self {
        Self { replica, metrics, permit: Arc::new(Semaphore::new(1)) }
    }

    /// Runs a consistency check for at most `time_limit` (zero means 60 s). Entries not replayed by then are not
    /// checked.
    pub(crate) async fn run(&self, time_limit: Duration) -> Result<v1::CheckResponse, Status> {
        let permit = Arc::clone(&self.permit).try_acquire_owned();
        let permit = permit.map_err(|_| {
            Status::resource_exhausted("a consistency check is already running on this member; try again later")
        })?;
        let failed = |error: &dyn std::fmt::Display| Status::internal(format!("the consistency check failed: {error}"));
        let start = self.replay_start().await.map_err(|error| failed(&error))?;
        let (applied_index, state) = self.replica.view.freeze();
        let results = Model::result_count(&state).max(Model::result_count(&start.state));
        if results > MAX_RESULTS {
            return Err(Status::failed_precondition(format!(
                "the state has {results} scan results, but the consistency check supports at most {MAX_RESULTS}"
            )));
        }
        let time_limit = if time_limit.is_zero() { DEFAULT_TIME_LIMIT } else { time_limit.min(MAX_TIME_LIMIT) };
        let (log, deadline) = (self.replica.log.clone(), Instant::now() + time_limit);
        let checked = spawn_low_priority(move || {
            let _permit = permit; // hold the permit even if the caller disconnects
            replay(&log, start, (applied_index, &state), deadline)
        });
        let checked = checked.await.map_err(|error| failed(&error))?;
        self.metrics.record_check(checked.commands, checked.disagreements);
        if checked.disagreements > 0 {
            let (disagreements, first) = (checked.disagreements, checked.examples.first());
            tracing::error!(disagreements, first, "the state differs from the reference model");
        }
        Ok(checked)
    }

    async fn replay_start(&self) -> io::Result<ReplayStart> {
        if !self.replica.log.is_purged()? {
            return Ok(ReplayStart { next_index: 0, state: State::default() });
        }
        let newest = self.replica.raft.get_snapshot().await.map_err(io::Error::other)?;
        let newest = newest.ok_or_else(|| io::Error::other("the log is purged and there is no snapshot"))?;
        let next_index = newest.meta.last_log_id.map_or(0, |id| id.index + 1);
        let state = spawn_low_priority(move || snapshot::unpack(&newest.snapshot)).await?;
        Ok(ReplayStart { next_index, state })
    }
}

/// Replays the log from `start` and compares the results. `applied` is this member's applied index and state.
pub(crate) fn replay(
    log: &LogStore,
    start: ReplayStart,
    applied: (u64, &State),
    deadline: Instant,
) -> io::Result<v1::CheckResponse> {
    let ReplayStart { next_index: mut next, mut state } = start;
    let mut response =
        v1::CheckResponse { first_index: next, applied_index: applied.0, ..v1::CheckResponse::default() };
    let mut model = Model::from_state(&state);
    response.record(next, model.differences(&state));
    'log: while next <= applied.0 {
        let entries = log.read_batch(next, applied.0 + 1)?;
        if entries.is_empty() {
            break; // the log was purged during the check
        }
        for entry in entries {
            if entry.log_id.index != next || Instant::now() > deadline {
                break 'log;
            }
            if let EntryPayload::Normal(entry) = entry.payload {
                response.commands += entry.commands.len() as u64;
                let compared = catch_unwind(AssertUnwindSafe(|| compare_entry(next, entry, &mut state, &mut model)));
                match compared {
                    Ok(differences) => response.record(next, differences),
                    Err(_) => {
                        response.record(next, vec!["the reference model panicked on this entry".to_owned()]);
                        return Ok(response);
                    }
                }
            }
            next += 1;
        }
    }
    response.last_index = next.checked_sub(1).filter(|last| *last >= response.first_index);
    response.record(next, model.differences(&state));
    if next > applied.0 && state != *applied.1 {
        response.record(applied.0, vec!["this member's state differs from the replay of its log".to_owned()]);
    }
    Ok(response)
}

/// Applies an entry to the state and the model, and describes each command whose events differ.
fn compare_entry(index: u64, entry: LogEntry, state: &mut State, model: &mut Model) -> Vec<String> {
    let mut expected = Vec::with_capacity(entry.commands.len());
    let events = entry.apply(index, state, |stamp, command| expected.push(model.apply(stamp, command.clone())));
    let pairs = events.into_iter().zip(expected).filter(|(events, expected)| events != expected);
    pairs.map(|(events, expected)| format!("{events:?} instead of {expected:?}")).collect()
}

trait RecordDifferences {
    /// Counts the differences, and keeps the first few as examples.
    fn record(&mut self, index: u64, differences: Vec<String>);
}

impl RecordDifferences for v1::CheckResponse {
    fn record(&mut self, index: u64, differences: Vec<String>) {
        self.disagreements += differences.len() as u64;
        let capacity = MAX_EXAMPLES.saturating_sub(self.examples.len());
        let examples = differences.into_iter().take(capacity);
        self.examples
            .extend(examples.map(|difference| {
                format!("log index {index}: {}", difference.chars().take(1_000).collect::<String>())
            }));
    }
}

#[cfg(test)]
mod tests {
    use openraft::storage::{IOFlushed, RaftLogStorage as _};
    use scheduling::Command;
    use types::Timestamp;

    use super::*;
    use crate::testing::fixtures;

    fn open_session(worker: &str) -> LogEntry {
        let commands = vec![Command::OpenSession { worker: worker.to_owned() }, Command::AllocateNode];
        LogEntry { at: Timestamp(7), commands, actions: Vec::new() }
    }

    #[tokio::test]
    async fn detects_state_that_differs_from_the_log() {
        let entries = ["ada", "bob", "eve"].map(open_session);
        let dir = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(dir.path()).unwrap();
        log.append(fixtures::log_with(&entries), IOFlushed::noop()).await.unwrap();
        let mut state = State::default();
        for (index, entry) in (0..).zip(entries) {
            entry.apply(index, &mut state, |_, _| {});
        }
        let check = |state: &State, deadline| {
            let start = ReplayStart { next_index: 0, state: State::default() };
            super::replay(&log, start, (2, state), deadline).unwrap()
        };
        let later = Instant::now() + Duration::from_secs(3600);
        let agreed = check(&state, later);
        assert_eq!((agreed.first_index, agreed.last_index, agreed.commands), (0, Some(2), 6));
        assert_eq!((agreed.disagreements, agreed.examples), (0, Vec::new()));

        let mut other = state.clone();
        open_session("mallory").apply(2, &mut other, |_, _| {});
        assert_eq!(check(&other, later).disagreements, 1);

        let too_late = check(&other, Instant::now() - Duration::from_secs(1));
        assert_eq!((too_late.last_index, too_late.commands, too_late.disagreements), (None, 0, 0));
    }
}
