//! The active configuration, shared between threads.
//!
//! To avoid taking a lock on every loop iteration, worker threads poll a version counter and reread the configuration
//! only when the counter changes.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::config::{Pack, Target};
use crate::filter::Policy;

#[derive(Clone, Debug)]
pub(crate) struct ActiveConfig {
    pub(crate) policy: Arc<Policy>,
    pub(crate) pack: Pack,
    pub(crate) target: Target,
    /// The resolved address of `target`, or `None` until a lookup succeeds.
    pub(crate) destination: Option<Destination>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    Udp(SocketAddr),
    Unix(PathBuf),
}

impl fmt::Display for Destination {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Udp(address) => address.fmt(formatter),
            Self::Unix(path) => path.display().fmt(formatter),
        }
    }
}

/// The reason to repeat the DNS lookup of the metrics agent ahead of schedule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ResolveTrigger {
    #[default]
    None,
    /// Sending failed.
    Failed,
    /// The address refused traffic or is unreachable. Another address of the same host may work.
    Refused,
}

#[derive(Debug)]
pub(crate) struct Shared {
    /// A counter that lets threads detect changes without locking. It is incremented on every change to `current`, and
    /// on shutdown.
    generation: AtomicU64,
    stopping: AtomicBool,
    current: Mutex<ActiveConfig>,
    /// The pending request for an early DNS lookup of the metrics agent.
    ///
    /// Shutdown takes this lock too, so that the resolver thread can wait for either event on one condition variable.
    trigger: Mutex<ResolveTrigger>,
    woken: Condvar,
}

impl Shared {
    pub(crate) fn new(current: ActiveConfig) -> Self {
        Self {
            generation: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
            current: Mutex::new(current),
            trigger: Mutex::default(),
            woken: Condvar::new(),
        }
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub(crate) fn current(&self) -> ActiveConfig {
        self.lock().clone()
    }

    /// Replaces the whole configuration after a reload.
    pub(crate) fn replace(&self, new: ActiveConfig) {
        *self.lock() = new;
        self.generation.fetch_add(1, Ordering::Release);
    }

    /// Stores `destination` as the resolved address of `target`. Does nothing if a reload has since configured a
    /// different target.
    pub(crate) fn redirect(&self, target: &Target, destination: Destination) {
        let mut current = self.lock();
        if current.target == *target {
            current.destination = Some(destination);
            self.generation.fetch_add(1, Ordering::Release);
        }
    }

    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        self.generation.fetch_add(1, Ordering::Release);
        self.wake(ResolveTrigger::Failed);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Requests an immediate DNS lookup after a send error.
    ///
    /// `generation` is the version of the configuration that the sender used. If it is outdated, the error concerns a
    /// previous address and the request is ignored.
    pub(crate) fn request_resolve(&self, generation: u64, trigger: ResolveTrigger) {
        if generation == self.generation() {
            self.wake(trigger);
        }
    }

    fn wake(&self, reason: ResolveTrigger) {
        let mut trigger = self.trigger.lock().unwrap_or_else(PoisonError::into_inner);
        *trigger = reason.max(*trigger);
        self.woken.notify_all();
    }

    /// Waits until a worker requests a lookup, for at most `timeout`.
    pub(crate) fn wait_for_trigger(&self, timeout: Duration) -> ResolveTrigger {
        let trigger = self.trigger.lock().unwrap_or_else(PoisonError::into_inner);
        let woken = self.woken.wait_timeout_while(trigger, timeout, |trigger| *trigger == ResolveTrigger::None);
        std::mem::take(&mut *woken.unwrap_or_else(PoisonError::into_inner).0)
    }

    /// Waits until shutdown, for at most `timeout`.
    pub(crate) fn wait_for_stop(&self, timeout: Duration) {
        let trigger = self.trigger.lock().unwrap_or_else(PoisonError::into_inner);
        drop(self.woken.wait_timeout_while(trigger, timeout, |_| !self.is_stopping()));
    }

    /// Locks `current`, ignoring poisoning. Every update is a single assignment, so a panic cannot leave the
    /// configuration inconsistent.
    fn lock(&self) -> MutexGuard<'_, ActiveConfig> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
