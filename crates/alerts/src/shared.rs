//! State that the alert engine shares with the two tasks of each destination and lane. The sender task delivers alerts,
//! and the counter task counts pending alerts.

use std::sync::{Arc, Mutex, MutexGuard};

use outbound::{Keyring, Proxy};
use scheduling::{Cursor, Destination, Lane, Outbox, State};
use store::Store;
use tokio::sync::watch;
use types::{DestinationKey, Lock as _};

use crate::{
    Failure, Host, alerted::Alerted, counter::Count, matchers::MatcherCache, reader::Reader, traffic::Traffic,
};

/// The services that all destinations use.
pub(crate) struct Context {
    pub(crate) host: Arc<dyn Host>,
    /// Read outbox entries for delivery, indexed by [`Lane`]. Each reader has its own budget, so that neither a
    /// retrohunt nor counting a backlog delays live alerts.
    pub(crate) sender_readers: [Reader; 2],
    pub(crate) counter_readers: [Reader; 2],
    pub(crate) store: Store,
    pub(crate) keyring: Keyring,
    /// The default address of the web UI.
    pub(crate) web_url: Option<String>,
    pub(crate) proxy: Proxy,
    pub(crate) cluster_id: String,
    /// Objects per second whose tags each idle destination verifies continuously, or 0. `None` verifies each tag once.
    pub(crate) verify_tags_per_s: Option<u32>,
}

/// State shared by the tasks that deliver and count one destination's alerts in one lane.
///
/// It exists only while this orchestrator is the leader and serves the tenant. A destination that is deleted and
/// recreated gets a new instance.
pub(crate) struct Shared {
    pub(crate) key: DestinationKey,
    pub(crate) generation: u64,
    pub(crate) lane: Lane,
    /// Wakes the tasks that deliver and count the lane's alerts.
    pub(crate) signal: watch::Sender<Signal>,
    pub(crate) common: Arc<Common>,
    observed: Mutex<Observed>,
}

/// State shared by both lanes of a destination.
#[derive(Default)]
pub(crate) struct Common {
    pub(crate) matcher: MatcherCache,
    pub(crate) traffic: Traffic,
    alerted: Mutex<Alerted>,
    last_loss: Mutex<Option<String>>,
}

/// The values that a destination's tasks watch. A change in any of them may mean that there is new work.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Signal {
    pub(crate) revision: u64,
    pub(crate) end: Cursor,
    /// The alerts that either lane has dropped. A change invalidates the count of pending alerts.
    pub(crate) overflowed: u64,
    /// Whether the destination is approved and not paused.
    pub(crate) is_active: bool,
    /// The number of test alerts that the receiver has accepted. Each accepted test ends the current retry backoff,
    /// unless the receiver requested the delay with `Retry-After`.
    pub(crate) passed_tests: u64,
}

/// The part of a lane's status that is not replicated.
#[derive(Clone, Default)]
pub(crate) struct Observed {
    pub(crate) count: Option<Count>,
    /// The number of times that `count` was discarded.
    pub(crate) recounts: u64,
    /// The error of the last attempt to count pending alerts.
    pub(crate) count_error: Option<String>,
    pub(crate) failure: Option<Failure>,
    /// The failure of the destination's sender of verdicts, which shares the state of [`Lane::Live`].
    pub(crate) verdict_failure: Option<Failure>,
    /// That sender's problem with the tags of single objects.
    pub(crate) warning: Option<String>,
}

impl Shared {
    /// Returns the state of each of a destination's lanes, indexed by [`Lane`].
    pub(crate) fn of_lanes(key: &DestinationKey, generation: u64) -> [Self; 2] {
        let common = Arc::<Common>::default();
        Lane::ALL.map(|lane| Self {
            key: key.clone(),
            generation,
            lane,
            signal: watch::Sender::default(),
            common: Arc::clone(&common),
            observed: Mutex::default(),
        })
    }

    pub(crate) fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.locked()
    }

    pub(crate) fn alerted(&self) -> MutexGuard<'_, Alerted> {
        self.common.alerted.locked()
    }

    /// Returns the reason for the destination's most recent permanent failure of an alert.
    pub(crate) fn last_loss(&self) -> MutexGuard<'_, Option<String>> {
        self.common.last_loss.locked()
    }

    /// Returns the destination and the lane's outbox. Returns `None` if the destination was deleted or this cell does
    /// not serve the tenant.
    pub(crate) fn find<'a>(&self, state: &'a State) -> Option<(&'a Destination, &'a Outbox)> {
        state.check_write(&self.key.tenant).ok()?;
        let destination = state.destination(&self.key).filter(|found| found.generation == self.generation)?;
        Some((destination, state.outbox(&self.key.tenant, self.lane)?))
    }

    /// Discards the count of pending alerts. Counting restarts at the destination's committed position in the outbox.
    pub(crate) fn recount(&self) {
        let mut observed = self.observed();
        (observed.count, observed.recounts) = (None, observed.recounts + 1);
        self.signal.send_modify(|_| {});
    }
}
