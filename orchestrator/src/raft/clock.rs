//! Cluster time, which tolerates clock skew between members.

use std::fmt;

use openraft::Instant as _;
use types::Timestamp;

use super::Instant;

/// A node's wall clock, which may be wrong and may jump.
pub(crate) type WallClock = Box<dyn Fn() -> Timestamp + Send + Sync>;

/// The source of cluster time. It follows the leader's wall clock, but is never earlier than a previous leader's
/// timestamps.
///
/// If a previous leader's clock was wrong, cluster time may be years in the future. It then continues from that point
/// at normal speed. Waiting for the wall clock to catch up would stall all scheduled listings and backoffs.
pub(super) struct Clock {
    wall: WallClock,
    from: Timestamp,
    since: Instant,
}

impl Clock {
    pub(super) fn new(wall: WallClock) -> Self {
        Self { wall, from: Timestamp(0), since: Instant::now() }
    }

    /// Returns the current cluster time. `latest` is the latest timestamp from any leader.
    pub(super) fn now(&mut self, latest: Timestamp) -> Timestamp {
        self.read((self.wall)(), Instant::now(), latest)
    }

    /// Computes the cluster time from simultaneous readings of the wall clock (`wall`) and the monotonic clock (`at`).
    /// The result is never earlier than `latest`.
    fn read(&mut self, wall: Timestamp, at: Instant, latest: Timestamp) -> Timestamp {
        let elapsed = u64::try_from(at.saturating_duration_since(self.since).as_millis()).unwrap_or(u64::MAX);
        let now = wall.max(self.from.plus_ms(elapsed));
        if latest > now {
            (self.from, self.since) = (latest, at);
        }
        now.max(latest)
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clock").field("from", &self.from).finish_non_exhaustive()
    }
}

/// Reads the system clock.
pub(crate) fn wall() -> Timestamp {
    Timestamp(service::clock::unix_millis())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn time_advances_from_a_previous_leaders_fast_clock() {
        const HOUR: u64 = 3_600_000;
        let (wall, mut clock) = (Timestamp(1_000 * HOUR), Clock::new(Box::new(super::wall)));
        let started = clock.since;
        assert_eq!(clock.read(wall, started, Timestamp(0)), wall);
        let ahead = Timestamp(2_000 * HOUR);
        assert_eq!(clock.read(wall, started, ahead), ahead);
        let minute = started + Duration::from_secs(60);
        let later = clock.read(wall.plus_ms(60_000), minute, ahead);
        assert_eq!(later, ahead.plus_ms(60_000), "time advances at normal speed");
        assert_eq!(clock.read(wall.plus_ms(60_000), minute, later), later, "its own timestamps do not move the clock");
        let caught_up = Timestamp(3_000 * HOUR);
        assert_eq!(clock.read(caught_up, minute, later), caught_up, "the wall clock takes over once it catches up");
    }
}
