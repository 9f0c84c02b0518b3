//! State that the alert engine shares with each destination's two tasks. The sender task delivers alerts, and the
//! counter task counts pending alerts.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use outbound::{Keyring, Proxy};
use scheduling::{Cursor, Destination, Outbox, State};
use tokio::sync::watch;
use types::DestinationKey;

use crate::{Failure, Host, alerted::Alerted, counter::Count, matchers::MatcherCache, reader::Reader};

/// The services that all destinations use.
pub(crate) struct Context {
    pub(crate) host: Arc<dyn Host>,
    /// Reads outbox entries for delivery. Pending alerts are counted with a separate reader, so that counting a backlog
    /// does not delay deliveries.
    pub(crate) sender_reader: Reader,
    pub(crate) counter_reader: Reader,
    pub(crate) keyring: Keyring,
    /// The default address of the web UI.
    pub(crate) web_url: Option<String>,
    pub(crate) proxy: Proxy,
}

/// State shared by the tasks that deliver and count one destination's alerts.
///
/// It exists only while this orchestrator is the leader and serves the tenant. A destination that is deleted and
/// recreated gets a new instance.
pub(crate) struct Shared {
    pub(crate) key: DestinationKey,
    pub(crate) generation: u64,
    /// Wakes the tasks that deliver and count the destination's alerts.
    pub(crate) signal: watch::Sender<Signal>,
    pub(crate) matcher: MatcherCache,
    observed: Mutex<Observed>,
    alerted: Mutex<Alerted>,
}

/// The values that a destination's tasks watch. A change in any of them may mean that there is new work.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Signal {
    pub(crate) revision: u64,
    pub(crate) end: Cursor,
    /// Whether the destination is approved and not paused.
    pub(crate) is_active: bool,
    /// The number of test alerts that the receiver has accepted. Each accepted test ends the current retry backoff,
    /// unless the receiver requested the delay with `Retry-After`.
    pub(crate) passed_tests: u64,
}

/// The part of a destination's status that is not replicated.
#[derive(Clone, Default)]
pub(crate) struct Observed {
    pub(crate) count: Option<Count>,
    /// The number of times that `count` was discarded.
    pub(crate) recounts: u64,
    pub(crate) failure: Option<Failure>,
    pub(crate) last_loss: Option<String>,
}

impl Shared {
    pub(crate) fn new(key: DestinationKey, generation: u64) -> Self {
        Self {
            key,
            generation,
            signal: watch::Sender::default(),
            matcher: MatcherCache::default(),
            observed: Mutex::default(),
            alerted: Mutex::default(),
        }
    }

    pub(crate) fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn alerted(&self) -> MutexGuard<'_, Alerted> {
        self.alerted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the destination and its outbox. Returns `None` if the destination was deleted or this cell does not
    /// serve the tenant.
    pub(crate) fn find<'a>(&self, state: &'a State) -> Option<(&'a Destination, &'a Outbox)> {
        state.check_write(&self.key.tenant).ok()?;
        let destination = state.destination(&self.key).filter(|found| found.generation == self.generation)?;
        Some((destination, state.outbox(&self.key.tenant)?))
    }

    /// Discards the count of pending alerts. Counting restarts at the destination's committed position in the outbox.
    pub(crate) fn recount(&self) {
        let mut observed = self.observed();
        (observed.count, observed.recounts) = (None, observed.recounts + 1);
        self.signal.send_modify(|_| {});
    }
}
