//! Ends the leases of jobs that are returned without a result. That counts as no failure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{CorpusId, LeaseId, SegmentOrdinal, SessionId};

use super::State;
use crate::{Event, Lease, Work};

/// The log format that has [`Command::ReturnJobs`](crate::Command::ReturnJobs), and counts returned attempts.
pub const RETURNS_FORMAT: u32 = 15;

/// Number of returned attempts from which a scan is assumed to take longer than its workers live.
const MIN_RETURNS: u32 = 3;
/// Minimum length of the longest of those attempts. A worker that is shutting down also returns jobs that it never
/// started.
const MIN_ATTEMPT_MS: u64 = 1_000;

/// The jobs that [`Command::ReturnJobs`](crate::Command::ReturnJobs) makes pending again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReturnedJobs {
    /// All jobs of a worker that shuts down. Its session ends.
    Session(SessionId),
    /// One job that the leader takes back, or whose grant was lost.
    Lease(LeaseId),
}

/// A pending scan whose workers keep shutting down before it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutlivedScan {
    pub segment: SegmentOrdinal,
    /// Number of workers that have returned it.
    pub returned: u32,
    /// The longest time for which one of them held it.
    pub longest_ms: u64,
}

impl State {
    /// Does nothing if the session or the lease has already ended.
    pub(super) fn return_jobs(&mut self, jobs: ReturnedJobs, events: &mut Vec<Event>) {
        match jobs {
            ReturnedJobs::Lease(lease) => drop(self.take_lease(lease, events)),
            ReturnedJobs::Session(id) => {
                let Some(session) = self.sessions.remove(&id) else { return };
                for lease in session.leases {
                    if let Some(lease) = self.take_lease(lease, events) {
                        self.count_return(lease);
                    }
                }
                events.push(Event::SessionEnded { session: id });
            }
        }
    }

    fn count_return(&mut self, lease: Lease) {
        let Work::Scan { corpus, segment, targets } = lease.work else { return };
        let held_ms = self.now.0.saturating_sub(lease.granted_at.0);
        for target in targets {
            let Some(coverage) = self.coverage_mut(corpus, target.ruleset) else { continue };
            coverage.attempts.update(segment, |attempts| {
                attempts.returned = attempts.returned.saturating_add(1);
                attempts.longest_returned_ms = attempts.longest_returned_ms.max(held_ms);
            });
        }
    }

    /// Returns the corpus's pending scans that at least 3 workers have returned, sorted by segment.
    ///
    /// Runs in O(segments with a failed or repeated attempt).
    pub fn outlived_scans(&self, corpus: CorpusId) -> Vec<OutlivedScan> {
        let mut scans = BTreeMap::new();
        for (_, version, coverage) in self.active_hunts(corpus) {
            for (segment, attempts) in coverage.attempts.returned() {
                let returned = attempts.returned;
                let longest_ms = attempts.longest_returned_ms;
                if returned < MIN_RETURNS || longest_ms < MIN_ATTEMPT_MS || !coverage.is_pending(segment, version) {
                    continue;
                }
                let scan = scans.entry(segment).or_insert(OutlivedScan { segment, returned, longest_ms });
                scan.returned = scan.returned.max(returned);
                scan.longest_ms = scan.longest_ms.max(longest_ms);
            }
        }
        scans.into_values().collect()
    }
}
