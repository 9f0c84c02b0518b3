//! The health of one job, derived from the results of its steps.

use std::{sync::Arc, time::Duration};

use protocol::v1;
use tokio::{sync::Notify, time::Instant};
use types::Timestamp;

use super::{Failure, Host, Spec};

/// Time for which transient failures do not count. It outlasts an election or the restart of a worker.
pub(super) const GRACE: Duration = Duration::from_secs(30);
/// Interval at which a lasting failure is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(300);
/// The least difference between cluster time and the local clock that counts as a jump.
const MIN_JUMP: Duration = Duration::from_secs(5);

pub(super) struct Record {
    spec: Spec,
    last_success: Timestamp,
    failures: u64,
    streak: Option<Streak>,
    /// Ends the pause before the next step.
    pub(super) wake: Arc<Notify>,
}

/// The failures since the last success, in one tenure.
struct Streak {
    tenure: u64,
    since: Timestamp,
    started: Instant,
    /// The last failure that counted.
    error: Option<String>,
    log_at: Instant,
}

impl Streak {
    /// Returns the cluster time at which the failures began.
    ///
    /// After a restart or a restore, cluster time starts at the log's last entry and then jumps forward. The jump is
    /// not part of the streak.
    fn began_at(&self, now: Timestamp) -> Timestamp {
        let lasted = self.started.elapsed();
        if Duration::from_millis(now.0.saturating_sub(self.since.0)) < lasted + MIN_JUMP {
            return self.since;
        }
        Timestamp(now.0.saturating_sub(u64::try_from(lasted.as_millis()).unwrap_or(u64::MAX)))
    }
}

impl Record {
    pub(super) fn new(spec: Spec) -> Self {
        Self { spec, last_success: Timestamp(0), failures: 0, streak: None, wake: Arc::default() }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.streak.is_some()
    }

    /// Adds a failure, or a success if there is none.
    pub(super) fn add(&mut self, tenure: u64, failure: Option<&Failure>, time: Timestamp, now: Instant) {
        let (job, streak) = (self.spec.name, self.streak.take().filter(|streak| streak.tenure == tenure));
        let Some(Failure { message, is_transient }) = failure else {
            self.last_success = time;
            if streak.is_some_and(|streak| streak.error.is_some()) {
                tracing::info!(job, "background job recovered");
            }
            return;
        };
        let streak = self.streak.insert(streak.unwrap_or(Streak {
            tenure,
            since: time,
            started: now,
            error: None,
            log_at: now,
        }));
        if *is_transient && now - streak.started < GRACE {
            return tracing::info!(job, error = message, "background job interrupted; retrying");
        }
        self.failures += 1;
        streak.error = Some(message.clone());
        if now >= streak.log_at {
            streak.log_at = now + LOG_INTERVAL;
            tracing::warn!(job, error = message, "background job failed");
        }
    }

    /// Returns `None` if the job does not run on this member now.
    pub(super) fn to_wire(&self, host: &dyn Host) -> Option<v1::BackgroundJob> {
        let tenure = host.tenure(self.spec.scope)?;
        let streak = self.streak.as_ref().filter(|streak| streak.tenure == tenure && streak.error.is_some());
        Some(v1::BackgroundJob {
            name: self.spec.name.to_owned(),
            cell: String::new(),
            last_success_ms: self.last_success.0,
            failures: self.failures,
            failing_since_ms: streak.map_or(0, |streak| streak.began_at(host.now()).0),
            error: streak.and_then(|streak| streak.error.clone()),
            cause: None,
        })
    }
}
