//! What a job costs its tenant: the time for which it keeps scanners from other jobs.
//!
//! A slot counts, not its scanner. So fetching files, compiling rules and a scanner that hangs count as well.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

/// The times of one job. Clones count together.
#[derive(Clone, Debug, Default)]
pub struct Meter(Arc<Mutex<Times>>);

#[derive(Debug, Default)]
struct Times {
    /// Of all scanners together.
    scanners: Duration,
    /// For which the job had a task in the pool, waiting or at work.
    in_pool: Duration,
}

impl Meter {
    pub fn add_scanner_time(&self, time: Duration) {
        let mut times = self.lock();
        times.scanners = times.scanners.saturating_add(time);
    }

    pub fn add_time_in_pool(&self, time: Duration) {
        self.lock().in_pool += time;
    }

    /// Of a job that took `elapsed`. Outside of the pool it counts as one scanner: a worker has about one job for each, so a job that waits
    /// for its storage keeps one idle.
    pub fn cost(&self, elapsed: Duration) -> Duration {
        let times = self.lock();
        times.scanners.saturating_add(elapsed.saturating_sub(times.in_pool))
    }

    fn lock(&self) -> MutexGuard<'_, Times> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whom one slot works for, and since when.
#[derive(Debug, Default)]
pub(super) struct Shift(Option<(Meter, Instant)>);

impl Shift {
    /// Charges the time up to `now`, and goes on for `next`.
    pub(super) fn turn_to(&mut self, next: Option<&Meter>, now: Instant) {
        if let Some((meter, since)) = std::mem::replace(&mut self.0, next.map(|next| (next.clone(), now))) {
            meter.add_scanner_time(now - since);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_pays_for_each_scanner_and_not_for_waiting_behind_another_job() {
        let (start, seconds) = (Instant::now(), Duration::from_secs);
        let (first, second) = (Meter::default(), Meter::default());
        for _slot in 0..2 {
            let mut shift = Shift::default();
            for (at, next) in [(1, Some(&first)), (4, Some(&first)), (9, Some(&second)), (10, None), (60, None)] {
                shift.turn_to(next, start + seconds(at));
            }
        }
        first.add_time_in_pool(seconds(8));
        second.add_time_in_pool(seconds(9));
        assert_eq!(first.cost(seconds(9)), seconds(2 * 8 + 1));
        assert_eq!(second.cost(seconds(10)), seconds(2 + 1));
    }
}
