//! A simulated disk for the Raft log. Flushed writes are durable, and a crash keeps a random prefix of the rest.
//!
//! A crash keeps or drops whole records. A real disk may also tear the last one, but the real log truncates a torn
//! record when it opens, so Raft sees the same result. `raft::log_store` tests that in
//! `torn_last_entry_is_truncated`.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    io, mem,
    ops::{Bound, RangeBounds},
    sync::{Arc, Mutex},
    time::Duration,
};

use openraft::{
    LogState, RaftLogReader,
    async_runtime::AsyncRuntime as _,
    entry::RaftEntry as _,
    storage::{IOFlushed, RaftLogStorage},
    vote::RaftLeaderId as _,
};
use testkit::Rng;
use tokio::sync::{mpsc, oneshot};
use types::Lock as _;

use super::runtime::Runtime;
use crate::raft::{Entry, LogId, Term, TypeConfig, Vote};

/// The contents of the log.
#[derive(Clone, Debug, Default)]
struct Image {
    vote: Option<Vote>,
    entries: BTreeMap<u64, Entry>,
    purged: Option<LogId>,
    committed: Option<LogId>,
}

#[derive(Clone, Debug)]
enum Write {
    Vote(Vote),
    Entry(Box<Entry>),
    Truncate { first: u64 },
    Purge(LogId),
    Committed(Option<LogId>),
}

impl Image {
    fn apply(&mut self, write: Write) {
        match write {
            Write::Vote(vote) => self.vote = Some(vote),
            Write::Entry(entry) => drop(self.entries.insert(entry.log_id.index, *entry)),
            Write::Truncate { first } => drop(self.entries.split_off(&first)),
            Write::Purge(to) => {
                self.entries = self.entries.split_off(&(to.index + 1));
                self.purged = Some(to);
            }
            Write::Committed(to) => self.committed = to,
        }
    }
}

/// A deliberate durability bug, used to test that the simulation detects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    None,
    /// Acknowledges writes before flushing them.
    EarlyAck,
    /// Loses the member's vote in a crash.
    LosesVotes,
}

/// The recipient of a flush notification.
enum Waiter {
    Append(IOFlushed<TypeConfig>),
    Other(oneshot::Sender<()>),
}

impl Waiter {
    fn notify(self) {
        match self {
            Self::Append(callback) => callback.io_completed(Ok(())),
            Self::Other(waiter) => drop(waiter.send(())), // the receiver may have stopped waiting
        }
    }
}

struct Inner {
    visible: Image,
    flushed: Image,
    /// The writes that are not flushed yet.
    pending: Vec<Write>,
    is_full: bool,
    flaw: Flaw,
    rng: Rng,
}

/// A disk that persists across restarts of its process.
#[derive(Clone)]
pub(super) struct Disk(Arc<Mutex<Inner>>);

impl Disk {
    pub(super) fn new(rng: Rng, flaw: Flaw) -> Self {
        let (visible, flushed) = (Image::default(), Image::default());
        Self(Arc::new(Mutex::new(Inner { visible, flushed, pending: Vec::new(), is_full: false, flaw, rng })))
    }

    /// Simulates a crash, keeping a random prefix of the unflushed writes.
    pub(super) fn crash(&self) {
        let mut inner = self.0.locked();
        let pending = mem::take(&mut inner.pending);
        let kept = usize::try_from(inner.rng.below(pending.len() as u64 + 1)).unwrap_or(0);
        pending.into_iter().take(kept).for_each(|write| inner.flushed.apply(write));
        if inner.flaw == Flaw::LosesVotes {
            inner.flushed.vote = None;
        }
        inner.visible = inner.flushed.clone();
    }

    /// Returns the index of the first entry that a crash may lose.
    pub(super) fn first_unflushed(&self) -> Option<u64> {
        self.0.locked().pending.iter().find_map(|write| match write {
            Write::Entry(entry) => Some(entry.log_id.index),
            Write::Vote(_) | Write::Committed(_) | Write::Truncate { .. } | Write::Purge(_) => None,
        })
    }

    /// Sets whether the disk is full.
    pub(super) fn set_full(&self, is_full: bool) {
        self.0.locked().is_full = is_full;
    }

    /// Opens the log for a new simulated process. Spawns a task that flushes the log until the process ends.
    pub(super) fn open(&self) -> Log {
        let (waiters, mut waiting) = mpsc::unbounded_channel::<Waiter>();
        let disk = self.clone();
        drop(Runtime::spawn(async move {
            while let Some(first) = waiting.recv().await {
                let mut group = vec![first];
                while let Ok(next) = waiting.try_recv() {
                    group.push(next);
                }
                let (count, time, flaw) = {
                    let mut inner = disk.0.locked();
                    (inner.pending.len(), flush_time(&mut inner.rng), inner.flaw)
                };
                if flaw == Flaw::EarlyAck {
                    group.drain(..).for_each(Waiter::notify);
                }
                Runtime::sleep(time).await;
                {
                    let mut inner = disk.0.locked();
                    let written: Vec<_> = inner.pending.drain(..count).collect();
                    written.into_iter().for_each(|write| inner.flushed.apply(write));
                }
                group.into_iter().for_each(Waiter::notify);
            }
        }));
        Log { disk: self.clone(), waiters }
    }

    /// Returns an entry as the process sees it, flushed or not.
    pub(super) fn entry(&self, index: u64) -> Option<Entry> {
        self.0.locked().visible.entries.get(&index).cloned()
    }

    pub(super) fn last_term(&self) -> Option<Term> {
        self.0.locked().visible.vote.map(|vote| vote.leader_id.to_committed())
    }
}

/// Returns a flush latency: usually short, with occasional spikes as on a shared disk.
fn flush_time(rng: &mut Rng) -> Duration {
    if rng.one_in(50) { rng.millis(50, 400) } else { rng.millis(1, 8) }
}

#[derive(Clone)]
pub(super) struct Log {
    disk: Disk,
    waiters: mpsc::UnboundedSender<Waiter>,
}

impl Log {
    fn write(&self, write: Write) -> io::Result<()> {
        let mut inner = self.disk.0.locked();
        if inner.is_full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        inner.visible.apply(write.clone());
        inner.pending.push(write);
        Ok(())
    }

    async fn flush(&self) -> io::Result<()> {
        let (waiter, flushed) = oneshot::channel();
        self.waiters.send(Waiter::Other(waiter)).map_err(io::Error::other)?;
        flushed.await.map_err(io::Error::other)
    }
}

impl RaftLogReader<TypeConfig> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let range = (range.start_bound().cloned(), range.end_bound().cloned());
        let is_empty = match range {
            (Bound::Included(first), Bound::Excluded(end)) => first >= end,
            _ => false,
        };
        let inner = self.disk.0.locked();
        Ok(if is_empty {
            Vec::new()
        } else {
            inner.visible.entries.range(range).map(|(_, entry)| entry.clone()).collect()
        })
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.disk.0.locked().visible.vote)
    }
}

impl RaftLogStorage<TypeConfig> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let inner = self.disk.0.locked();
        let last = inner.visible.entries.values().next_back().map(|entry| entry.log_id());
        Ok(LogState { last_purged_log_id: inner.visible.purged, last_log_id: last.or(inner.visible.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.write(Write::Vote(*vote))?;
        self.flush().await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.write(Write::Committed(committed))
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.disk.0.locked().visible.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        entries.into_iter().try_for_each(|entry| self.write(Write::Entry(Box::new(entry))))?;
        self.waiters.send(Waiter::Append(callback)).map_err(|_| io::Error::other("the disk is gone"))
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        self.write(Write::Truncate { first: last_log_id.map_or(0, |id| id.index + 1) })?;
        self.flush().await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        self.write(Write::Purge(log_id))?;
        self.flush().await
    }
}
