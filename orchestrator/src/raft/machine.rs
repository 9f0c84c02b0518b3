//! The replicated state machine. Applies Raft log entries to the scheduling state, and makes copies of the state for
//! snapshots.

use std::{
    io,
    sync::{Arc, RwLock},
};

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use openraft::{EntryPayload, RaftSnapshotBuilder, storage::EntryResponder, storage::RaftStateMachine};
use scheduling::{Command, State};
use tokio::sync::watch;
use types::Timestamp;

use super::{
    Applied, LogId, Payload, Snapshot, SnapshotMeta, StoredMembership, TypeConfig,
    clock::{Clock, Host, SystemHost, TOLERANCE_MS},
    shared::Shared,
    snapshot::{self, SnapshotDir},
};
use crate::low_priority::{blocking, spawn_low_priority};

/// A shared handle to the applied state.
#[derive(Clone, Debug)]
pub struct StateView {
    inner: Shared<RwLock<Inner>>,
    applied: watch::Sender<u64>,
    clock: Arc<Clock>,
}

#[derive(Debug, Default)]
struct Inner {
    state: State,
    last_applied: Option<LogId>,
    membership: StoredMembership,
}

impl StateView {
    fn new(host: Box<dyn Host>) -> Self {
        Self {
            inner: Shared::new(RwLock::default()),
            applied: watch::Sender::new(0),
            clock: Arc::new(Clock::new(host)),
        }
    }

    /// Calls `read` with the state. The closure must be quick, because no entries can be applied while it runs.
    pub fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.lock_for_reading().state)
    }

    /// Returns the log's current time, for comparison with the times in the state. It equals the cluster time unless
    /// the log needs to be rewound. Must not be called from within [`Self::read`].
    pub(crate) fn time(&self) -> Timestamp {
        self.read(|state| self.clock.log_time(state.now()))
    }

    /// Returns the cluster time, or the log's time until the cluster time is known. Must not be called from within
    /// [`Self::read`].
    pub(crate) fn cluster_time(&self) -> Timestamp {
        self.clock.now().unwrap_or_else(|| self.time())
    }

    /// Returns how far the log's time is ahead of cluster time, in milliseconds. Returns 0 for a difference that clocks
    /// within the tolerance can cause.
    pub(crate) fn log_ahead_ms(&self) -> u64 {
        let ahead_ms = self.time().0.saturating_sub(self.cluster_time().0);
        if ahead_ms > 2 * TOLERANCE_MS { ahead_ms } else { 0 }
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Returns the last applied index and a copy of the state. The copy is cheap because it shares its large data
    /// structures with the original.
    pub fn clone_state(&self) -> (u64, State) {
        let inner = self.lock_for_reading();
        (inner.last_applied.map_or(0, |id| id.index), inner.state.clone())
    }

    /// Like [`Self::clone_state`], but returns the full log ID.
    pub(crate) fn clone_state_with_id(&self) -> (Option<LogId>, State) {
        let inner = self.lock_for_reading();
        (inner.last_applied, inner.state.clone())
    }

    /// Returns the log ID of the last applied entry.
    pub(crate) fn last_applied(&self) -> Option<LogId> {
        self.lock_for_reading().last_applied
    }

    /// Returns a receiver that watches the applied index.
    pub fn watch_applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    fn lock_for_reading(&self) -> std::sync::RwLockReadGuard<'_, Inner> {
        self.inner.read().expect("applying an entry never panics")
    }

    fn lock_for_writing(&self) -> std::sync::RwLockWriteGuard<'_, Inner> {
        self.inner.write().expect("applying an entry never panics")
    }

    fn apply(&self, log_id: LogId, payload: Payload) -> Applied {
        let mut inner = self.lock_for_writing();
        inner.last_applied = Some(log_id);
        match payload {
            EntryPayload::Blank => Applied { index: log_id.index, events: Vec::new() },
            EntryPayload::Membership(membership) => {
                inner.membership = StoredMembership::new(Some(log_id), membership);
                Applied { index: log_id.index, events: Vec::new() }
            }
            EntryPayload::Normal(entry) => {
                let events = entry.apply(log_id.index, &mut inner.state, |_, command| {
                    if matches!(command, Command::Rewind { .. }) {
                        self.clock.reset_log_time();
                    }
                });
                Applied { index: log_id.index, events }
            }
        }
    }

    fn replace(&self, meta: &SnapshotMeta, state: State) {
        let mut inner = self.lock_for_writing();
        *inner = Inner { state, last_applied: meta.last_log_id, membership: meta.last_membership.clone() };
        self.clock.reset_log_time();
        drop(inner);
        self.applied.send_replace(meta.last_log_id.map_or(0, |id| id.index));
    }
}

/// The openraft state machine. Applies entries to a [`StateView`] and stores snapshots on disk.
#[derive(Clone, Debug)]
pub struct Machine {
    view: StateView,
    snapshots: SnapshotDir,
}

impl Machine {
    /// Loads the newest intact snapshot. openraft replays the log from there.
    pub fn open(snapshots: SnapshotDir) -> io::Result<Self> {
        Self::open_with(snapshots, Box::new(SystemHost))
    }

    pub(crate) fn open_with(snapshots: SnapshotDir, host: Box<dyn Host>) -> io::Result<Self> {
        let view = StateView::new(host);
        if let Some(Snapshot { meta, snapshot }) = snapshots.newest()? {
            view.replace(&meta, snapshot::unpack(&snapshot)?);
        }
        Ok(Self { view, snapshots })
    }

    pub fn view(&self) -> StateView {
        self.view.clone()
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let inner = self.view.lock_for_reading();
        Ok((inner.last_applied, inner.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let applied = self.view.apply(entry.log_id, entry.payload);
            if let Some(responder) = responder {
                responder.send(applied);
            }
            self.view.applied.send_replace(entry.log_id.index);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, body: Bytes) -> Result<(), io::Error> {
        let (snapshots, meta) = (self.snapshots.clone(), meta.clone());
        let save = move || -> io::Result<_> {
            let state = snapshot::unpack(&body)?;
            snapshots.save(&meta, &body)?;
            Ok((meta, state))
        };
        let (meta, state) = blocking(save).await.map_err(io::Error::other)??;
        self.view.replace(&meta, state);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let snapshots = self.snapshots.clone();
        blocking(move || snapshots.newest()).await.map_err(io::Error::other)?
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Machine {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let (meta, state) = {
            let inner = self.view.lock_for_reading();
            let meta = SnapshotMeta { last_log_id: inner.last_applied, last_membership: inner.membership.clone() };
            (meta, inner.state.clone())
        };
        let snapshots = self.snapshots.clone();
        spawn_low_priority(move || {
            let body = snapshot::pack(&state)?;
            snapshots.save(&meta, &body)?;
            Ok(Snapshot { meta, snapshot: body })
        })
        .await
    }
}
