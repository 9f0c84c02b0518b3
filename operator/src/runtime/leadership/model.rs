//! Simulates replicas on a network that loses and delays messages, and checks that two never lead at once.

use std::time::Duration;

use super::election::{Election, LeaseState, Step, Timeouts};

/// The replicas' lease durations in seconds. They differ, as they do while a new `leaseSeconds` is rolled out.
const TERMS: [u64; 3] = [30, 30, 12];

/// A small seeded random number generator. A failing test prints the seed, so that the failure can be reproduced.
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.wrapping_mul(0x2545_F491_4F6C_DD1D) % bound
    }
}

/// A model of the API server: compare-and-swap on a version.
#[derive(Default)]
struct Server {
    lease: Option<LeaseState>,
    writes: u64,
}

impl Server {
    fn create(&mut self, holder: &str, term: Duration) -> Option<LeaseState> {
        if self.lease.is_some() {
            return None;
        }
        Some(self.put(holder, term, 1))
    }

    fn write(&mut self, holder: &str, term: Duration, version: &str, transitions: i32) -> Option<LeaseState> {
        if self.lease.as_ref()?.version != version {
            return None;
        }
        Some(self.put(holder, term, transitions))
    }

    fn put(&mut self, holder: &str, term: Duration, transitions: i32) -> LeaseState {
        self.writes += 1;
        let lease =
            LeaseState { holder: holder.to_owned(), version: self.writes.to_string(), transitions, term: Some(term) };
        self.lease = Some(lease.clone());
        lease
    }
}

struct Replica {
    name: String,
    election: Election,
    /// Clock offset in milliseconds, and clock rate in thousandths.
    offset: u64,
    rate: u64,
    /// Time on the simulation's global clock until which the replica is suspended.
    asleep_until: u64,
    /// Time on the simulation's global clock at which the replica restarts after losing leadership.
    restart_at: Option<u64>,
    pending_write: Option<PendingWrite>,
    response: Option<Response>,
}

/// A write in flight.
struct PendingWrite {
    /// Send time on the sender's clock.
    sent: Duration,
    /// Identity of the sender, which may have exited since.
    holder: String,
    step: Step,
    /// Global simulation time at which the write reaches the server. The response follows at `responded_at`, unless it
    /// is `lost`.
    delivered: u64,
    responded_at: u64,
    lost: bool,
}

struct Response {
    responded_at: u64,
    sent: Duration,
    lease: Option<LeaseState>,
}

impl Replica {
    fn new(index: usize, rng: &mut Rng) -> Self {
        let name = format!("replica-{index}");
        Self {
            election: Election::new(name.clone(), Timeouts::from_term(Duration::from_secs(TERMS[index]))),
            name,
            offset: rng.below(10_000_000),
            rate: 970 + rng.below(61),
            asleep_until: 0,
            restart_at: None,
            pending_write: None,
            response: None,
        }
    }

    fn clock(&self, true_ms: u64) -> Duration {
        Duration::from_millis(self.offset + true_ms * self.rate / 1000)
    }
}

/// Simulates three replicas for 10 minutes in steps of 100 ms. Returns the number of steps that had a leader.
fn run(seed: u64) -> usize {
    let mut rng = Rng(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1);
    let mut server = Server::default();
    let mut replicas: Vec<Replica> = (0..TERMS.len()).map(|index| Replica::new(index, &mut rng)).collect();
    let mut leader_steps = 0;
    for tick in 0..6000_u64 {
        let now = tick * 100;
        for replica in &mut replicas {
            step_replica(replica, now, &mut server, &mut rng);
        }
        // Count suspended replicas too. One that still considers itself the leader would act as soon as it wakes.
        let leaders: Vec<&str> = replicas
            .iter()
            .filter(|replica| replica.restart_at.is_none() && replica.election.is_leader(replica.clock(now)))
            .map(|replica| replica.name.as_str())
            .collect();
        assert!(leaders.len() <= 1, "seed {seed}: at {now} ms {leaders:?} lead at once");
        leader_steps += leaders.len();
    }
    leader_steps
}

fn step_replica(replica: &mut Replica, now: u64, server: &mut Server, rng: &mut Rng) {
    deliver(replica, now, server);
    if now < replica.asleep_until {
        return;
    }
    if rng.below(2000) == 0 {
        replica.asleep_until = now + rng.below(60_000);
        return;
    }
    if let Some(at) = replica.restart_at {
        if now >= at {
            replica.restart_at = None;
            replica.election = Election::new(replica.name.clone(), replica.election.timeouts());
        }
        return;
    }
    let clock = replica.clock(now);
    if let Some(response) = replica.response.take_if(|response| now >= response.responded_at) {
        match response.lease {
            Some(lease) => replica.election.record_write(response.sent, lease),
            None => replica.election.record_read(clock, server.lease.clone()),
        }
    }
    // Standby replicas watch the Lease. The leader learns only from its own writes.
    if !replica.election.is_leader(clock) && rng.below(5) == 0 {
        replica.election.record_read(clock, server.lease.clone());
    }
    match replica.election.step(clock) {
        Step::Wait { .. } => {}
        Step::Lost => {
            // A new process has a new identity.
            replica.name = format!("{}-{now}", replica.name.split('@').next().unwrap_or_default());
            replica.restart_at = Some(now + 1000 + rng.below(5000));
            replica.response = None;
        }
        step @ (Step::Create | Step::Write { .. }) => {
            if replica.pending_write.is_none() && replica.response.is_none() {
                let delivered = now + delay(rng);
                let (responded_at, lost) = (delivered + delay(rng), rng.below(10) == 0);
                replica.pending_write = Some(PendingWrite {
                    sent: clock,
                    holder: replica.name.clone(),
                    step,
                    delivered,
                    responded_at,
                    lost,
                });
            }
        }
    }
}

/// Returns a delay that is usually short, but sometimes longer than all timeouts.
fn delay(rng: &mut Rng) -> u64 {
    let limit = if rng.below(10) == 0 { 25_000 } else { 300 };
    rng.below(limit)
}

/// Delivers a write to the server, even if its sender has exited.
fn deliver(replica: &mut Replica, now: u64, server: &mut Server) {
    let Some(pending_write) = replica.pending_write.take_if(|pending_write| now >= pending_write.delivered) else {
        return;
    };
    let term = replica.election.timeouts().term;
    let lease = match &pending_write.step {
        Step::Create => server.create(&pending_write.holder, term),
        Step::Write { version, transitions } => server.write(&pending_write.holder, term, version, *transitions),
        Step::Wait { .. } | Step::Lost => None,
    };
    if !pending_write.lost && pending_write.holder == replica.name {
        replica.response = Some(Response { responded_at: pending_write.responded_at, sent: pending_write.sent, lease });
    }
}

#[test]
fn two_replicas_never_lead_at_once() {
    let leader_steps: usize = (1..=400).map(run).sum();
    // At least half of all steps must have a leader, although replicas sleep for up to a minute.
    assert!(leader_steps > 400 * 6000 / 2, "only {leader_steps} of {} steps had a leader", 400 * 6000);
}
