//! A member's clocks.
//!
//! *Cluster time* is the time that the cluster's machines agree on. The log is stamped with it, but the log's time
//! cannot go back by itself. If a wrong clock has advanced the log's time, it continues from there at normal speed until
//! the leader rewinds it. Waiting for cluster time to catch up would stall all scheduled listings and backoffs.

mod survey;
#[cfg(test)]
mod tests;
mod timekeeper;

use std::{fmt, sync::Mutex};

use protocol::v1;
use tokio::sync::watch;
use types::{Lock as _, Timestamp};

pub(crate) use survey::{Offset, Reading, Source, Survey, TOLERANCE_MS};
pub(crate) use timekeeper::Timekeeper;

/// The clocks of the machine that a member runs on.
pub(crate) trait Host: Send + Sync {
    /// Reads the wall clock, which may be wrong and may jump.
    fn wall(&self) -> v1::ClockReading;

    /// Reads a clock that cannot be set, in milliseconds.
    fn uptime_ms(&self) -> u64;
}

pub(crate) struct SystemHost;

impl Host for SystemHost {
    fn wall(&self) -> v1::ClockReading {
        v1::ClockReading { now_ms: service::clock::unix_millis(), machine: service::clock::machine_id() }
    }

    fn uptime_ms(&self) -> u64 {
        service::clock::uptime_millis()
    }
}

/// The source of cluster time and of the log's time.
pub(crate) struct Clock {
    pub(crate) host: Box<dyn Host>,
    timekeeper: Mutex<Timekeeper>,
    /// The log's time when it was last ahead of cluster time.
    log: Mutex<Option<Offset>>,
    is_known: watch::Sender<bool>,
}

impl Clock {
    pub(super) fn new(host: Box<dyn Host>) -> Self {
        Self { host, timekeeper: Mutex::default(), log: Mutex::default(), is_known: watch::Sender::new(false) }
    }

    /// Returns the cluster time, or `None` until this member has determined it or learned it from the leader.
    pub(crate) fn now(&self) -> Option<Timestamp> {
        let estimate = self.timekeeper().offset()?.time_at(self.host.uptime_ms());
        Some(Timestamp(service::clock::prefer_wall(self.host.wall().now_ms, estimate.0)))
    }

    /// Waits until [`Self::now`] returns a time.
    pub(crate) async fn wait_until_known(&self) {
        drop(self.is_known.subscribe().wait_for(|is_known| *is_known).await); // cannot fail while `self` exists
    }

    /// Returns the offset of a clock that shows `time` now.
    pub(crate) fn offset_of(&self, time: Timestamp) -> Offset {
        Offset::new(time, self.host.uptime_ms())
    }

    /// Returns how far a clock is ahead of cluster time, in milliseconds.
    pub(crate) fn skew_ms(&self, clock: Offset) -> Option<i64> {
        Some(clock.0 - self.timekeeper().offset()?.0)
    }

    /// Returns how far cluster time has jumped forward within the last hour, in milliseconds.
    pub(crate) fn recent_jump_ms(&self) -> u64 {
        self.timekeeper().recent_jump_ms(self.host.uptime_ms())
    }

    /// Returns a copy of the state that determines cluster time.
    pub(crate) fn timekeeper(&self) -> Timekeeper {
        *self.timekeeper.locked()
    }

    pub(crate) fn set(&self, timekeeper: Timekeeper) {
        *self.timekeeper.locked() = timekeeper;
        self.is_known.send_replace(timekeeper.offset().is_some());
    }

    /// Returns the time for the next log entry. The result is never earlier than `latest`, the log's latest timestamp.
    pub(super) fn log_time(&self, latest: Timestamp) -> Timestamp {
        let (uptime_ms, mut log) = (self.host.uptime_ms(), self.log.locked());
        let now = self.now().max(log.map(|log| log.time_at(uptime_ms))).unwrap_or_default();
        if latest > now {
            *log = Some(Offset::new(latest, uptime_ms));
        }
        now.max(latest)
    }

    /// Forgets the log's time, because the log may have been rewound.
    pub(super) fn reset_log_time(&self) {
        *self.log.locked() = None;
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clock").field("timekeeper", &self.timekeeper()).finish_non_exhaustive()
    }
}

/// Reads the system clock.
pub(crate) fn wall() -> Timestamp {
    Timestamp(service::clock::unix_millis())
}
