//! Leader election over a Kubernetes Lease, without I/O.
//!
//! Clocks of different machines are never compared. A standby takes over once it has seen no renewal for a full lease
//! duration (the term). The leader stops acting before then, because its timer starts earlier: just before it sends a
//! renewal, rather than when the renewal becomes visible. The term is the one that the holder wrote to the Lease, because
//! the replicas' settings differ while a change to them is rolled out.
//!
//! Writes are a compare-and-swap on the resource version, so only one of two concurrent writers wins.

use std::time::Duration;

/// Leader election timeouts, all derived from the lease duration (`term`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timeouts {
    /// Lease duration. Other replicas consider the Lease expired after seeing no renewal for this long on their clocks.
    pub(crate) term: Duration,
    /// Time without a successful renewal after which the leader stops acting. This is shorter than the lease duration,
    /// to allow for clock drift and shutdown.
    pub(crate) renew_deadline: Duration,
    /// Time between Lease renewals. With a lease duration of 30 s, an idle leader makes 6 requests per minute.
    pub(crate) renew: Duration,
    /// Timeout of one write to the Lease. It is short enough for a renewal to be attempted twice before
    /// `renew_deadline`.
    pub(crate) write: Duration,
    /// Delay after a failed renewal.
    pub(crate) retry: Duration,
}

impl Timeouts {
    pub(crate) fn from_term(term: Duration) -> Self {
        Self { term, renew_deadline: term * 2 / 3, renew: term / 3, write: term / 6, retry: term / 15 }
    }
}

/// The observed Lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LeaseState {
    /// Identity of the replica that holds the Lease, or empty if there is no holder.
    pub(crate) holder: String,
    /// Resource version of the Lease, which changes with every write.
    pub(crate) version: String,
    pub(crate) transitions: i32,
    /// The holder's lease duration, if the Lease states one.
    pub(crate) term: Option<Duration>,
}

/// Election state of one replica. Times are measured on the replica's own clock, from an arbitrary starting point.
#[derive(Clone, Debug)]
pub(crate) struct Election {
    identity: String,
    timeouts: Timeouts,
    /// The last observed Lease, and when it was first seen in that state.
    observed: Option<(LeaseState, Duration)>,
    /// Time at which the last successful renewal was sent.
    renewed: Option<Duration>,
}

/// A replica's next action in the leader election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Create the Lease with this replica as its holder.
    Create,
    /// Acquire or renew the Lease, if it still has this version.
    Write { version: String, transitions: i32 },
    /// Wait until this time or until the Lease changes.
    Wait { until: Duration },
    /// Leadership was lost; stop acting immediately.
    Lost,
}

impl Election {
    pub(crate) fn new(identity: String, timeouts: Timeouts) -> Self {
        Self { identity, timeouts, observed: None, renewed: None }
    }

    pub(crate) fn timeouts(&self) -> Timeouts {
        self.timeouts
    }

    /// Returns whether this replica may act at `now`.
    pub(crate) fn is_leader(&self, now: Duration) -> bool {
        self.renewed.is_some_and(|renewed| now < renewed + self.timeouts.renew_deadline)
    }

    /// Records a read of the Lease. `lease` is `None` if the Lease does not exist.
    pub(crate) fn record_read(&mut self, now: Duration, lease: Option<LeaseState>) {
        match (&self.observed, lease) {
            (Some((before, _)), Some(lease)) if *before == lease => {}
            (_, lease) => self.observed = lease.map(|lease| (lease, now)),
        }
    }

    /// Records a successful write. `sent` is the time at which it was sent, and `lease` is the resulting Lease.
    pub(crate) fn record_write(&mut self, sent: Duration, lease: LeaseState) {
        self.renewed = Some(sent);
        self.observed = Some((lease, sent));
    }

    /// Returns the action to take at `now`.
    pub(crate) fn step(&self, now: Duration) -> Step {
        if let Some(renewed) = self.renewed {
            return self.step_as_leader(now, renewed);
        }
        match &self.observed {
            None => Step::Create,
            Some((lease, since)) => {
                let expires_at = *since + lease.term.unwrap_or(self.timeouts.term);
                // A Lease that already has this replica's identity can be taken immediately, because no other replica
                // uses that identity.
                if lease.holder.is_empty() || lease.holder == self.identity || now >= expires_at {
                    Step::Write { version: lease.version.clone(), transitions: lease.transitions.saturating_add(1) }
                } else {
                    Step::Wait { until: expires_at }
                }
            }
        }
    }

    fn step_as_leader(&self, now: Duration, renewed: Duration) -> Step {
        if now >= renewed + self.timeouts.renew_deadline {
            return Step::Lost;
        }
        match &self.observed {
            Some((lease, _)) if lease.holder == self.identity => {
                if now >= renewed + self.timeouts.renew {
                    Step::Write { version: lease.version.clone(), transitions: lease.transitions }
                } else {
                    Step::Wait { until: renewed + self.timeouts.renew }
                }
            }
            // The Lease was taken over or deleted, so another replica may already be acting.
            Some(_) | None => Step::Lost,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "a";

    fn election_for_a() -> Election {
        Election::new(A.to_owned(), Timeouts::from_term(secs(30)))
    }

    fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn held_by(holder: &str, version: &str) -> LeaseState {
        LeaseState { holder: holder.to_owned(), version: version.to_owned(), transitions: 3, term: Some(secs(30)) }
    }

    #[test]
    fn first_replica_creates_the_lease() {
        let mut election = election_for_a();
        election.record_read(secs(0), None);
        assert_eq!(election.step(secs(0)), Step::Create);
        election.record_write(secs(0), held_by(A, "1"));
        assert!(election.is_leader(secs(1)));
        assert_eq!(election.step(secs(1)), Step::Wait { until: secs(10) });
    }

    #[test]
    fn lease_is_acquired_only_after_a_full_term_without_renewal() {
        let mut election = election_for_a();
        election.record_read(secs(100), Some(held_by("b", "1")));
        assert_eq!(election.step(secs(129)), Step::Wait { until: secs(130) });
        election.record_read(secs(129), Some(held_by("b", "2")));
        assert_eq!(election.step(secs(131)), Step::Wait { until: secs(159) });
        assert_eq!(election.step(secs(159)), Step::Write { version: "2".to_owned(), transitions: 4 });
    }

    #[test]
    fn lease_expires_after_the_term_of_its_holder() {
        for (term, until) in [(Some(60), 160), (Some(6), 106), (None, 130)] {
            let mut election = election_for_a();
            election.record_read(secs(100), Some(LeaseState { term: term.map(secs), ..held_by("b", "1") }));
            assert_eq!(election.step(secs(101)), Step::Wait { until: secs(until) });
        }
    }

    #[test]
    fn released_lease_is_acquired_at_once() {
        let mut election = election_for_a();
        election.record_read(secs(5), Some(held_by("", "7")));
        assert_eq!(election.step(secs(5)), Step::Write { version: "7".to_owned(), transitions: 4 });
    }

    #[test]
    fn leader_that_cannot_renew_stops_before_the_lease_expires() {
        let mut election = election_for_a();
        election.record_write(secs(0), held_by(A, "1"));
        assert_eq!(election.step(secs(10)), Step::Write { version: "1".to_owned(), transitions: 3 });
        assert_eq!(election.step(secs(20)), Step::Lost);
        assert!(!election.is_leader(secs(20)));
    }

    #[test]
    fn leader_stops_when_it_sees_another_holder() {
        let mut election = election_for_a();
        election.record_write(secs(0), held_by(A, "1"));
        election.record_read(secs(1), Some(held_by("b", "2")));
        assert_eq!(election.step(secs(1)), Step::Lost);
        let mut election = election_for_a();
        election.record_write(secs(0), held_by(A, "1"));
        election.record_read(secs(1), None);
        assert_eq!(election.step(secs(1)), Step::Lost);
    }
}
