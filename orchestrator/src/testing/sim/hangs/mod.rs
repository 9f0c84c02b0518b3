//! Checks that healthy corpora keep advancing beside hung storage, hung workers and very long jobs, that every stall is
//! reported, and that the work then resumes without abandoning a file.
//!
//! Each corpus has no events, and gains a file with every listing. It therefore advances only if it is both listed and
//! scanned.

mod worker;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use openraft::{Instant as _, async_runtime::AsyncRuntime as _};
use scheduling::{Command, Event, NEWEST_FORMAT, Priority, STALL_AFTER_MS, Stall, State};
use testkit::Rng;
use types::{CorpusId, CorpusKey, CorpusSelection, CorpusSpec, Digest, RulesetKey, SegmentOrdinal};

use super::{
    cluster::{Cluster, Process},
    disk::Flaw,
    network::Network,
    runtime::{self, Runtime, spawn_for},
    seeds::Repeat,
    world::{MEMBERS, WORKERS},
};
use crate::raft::Instant;
use worker::Worker;

/// The corpus whose storage hangs, or whose scans are long.
const SICK: &str = "sick";
/// The corpus whose listings are long.
const VAST: &str = "vast";
/// The tenant and name of each corpus.
const CORPORA: [(&str, &str); 4] = [("red", SICK), ("red", VAST), ("red", "well"), ("blue", "well")];
const LISTING_INTERVAL_MS: u64 = 8_000;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const FAULT_DURATION: Duration = Duration::from_secs(90);
/// Time without progress after which a corpus must be reported. Its last file may have arrived one listing earlier.
const REPORT_WITHIN: Duration = Duration::from_millis(STALL_AFTER_MS + LISTING_INTERVAL_MS + 7_000);
/// Timeout for the files that were stored during the fault. Covers the leader's limit for a worker of release 0.6.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(720);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The storage of [`SICK`] hangs on the only worker.
    DeadMount,
    /// The scans of [`SICK`] and the listings of [`VAST`] advance without ending. The leader changes meanwhile.
    LongJobs,
    /// The only worker keeps shutting down in order, before a scan of [`SICK`] ends.
    Restarts,
    /// One of two workers keeps its heartbeat, and does nothing else.
    HungWorker,
    DeadMountOnOneWorker,
    /// Like [`Self::DeadMountOnOneWorker`], on a worker of release 0.6, which never gives up a job.
    OldWorker,
}

impl Fault {
    const ALL: [Self; 6] = [
        Self::DeadMount,
        Self::LongJobs,
        Self::Restarts,
        Self::HungWorker,
        Self::DeadMountOnOneWorker,
        Self::OldWorker,
    ];

    /// Returns whether a second worker is healthy. The fault then never ends, so that worker must take over.
    fn spares_a_worker(self) -> bool {
        matches!(self, Self::HungWorker | Self::DeadMountOnOneWorker | Self::OldWorker)
    }

    /// Returns whether a corpus must keep advancing.
    fn spares(self, name: &str) -> bool {
        name != SICK && (self != Self::LongJobs || name != VAST)
    }

    /// Returns whether the fault also holds up some jobs of healthy corpora.
    fn hangs_all_corpora(self) -> bool {
        matches!(self, Self::HungWorker | Self::OldWorker)
    }

    /// Returns the maximum time in which a healthy corpus scans no new file.
    fn max_pause(self) -> Duration {
        Duration::from_secs(if self.hangs_all_corpora() { 80 } else { 30 })
    }
}

fn simulate(seed: u64) {
    let _repeat = Repeat::Test;
    let fault = Fault::ALL[usize::try_from(seed).unwrap() % Fault::ALL.len()];
    eprintln!("seed {seed}: {fault:?}");
    let mut rng = Rng::new(seed);
    let cluster = Cluster::new(MEMBERS, Network::new(rng.fork()), &mut rng, Flaw::None);
    cluster.observe(Box::new(|step| {
        assert!(!step.events.iter().any(|event| matches!(event, Event::SegmentAbandoned { .. })), "{:?}", step.command);
    }));
    let inspected = Arc::clone(&cluster);
    let is_faulty = Arc::new(AtomicBool::new(false));
    let main = async {
        set_up(&cluster).await;
        let faults = if fault.spares_a_worker() { vec![Some(fault), None] } else { vec![Some(fault)] };
        for (number, fault) in WORKERS.into_iter().zip(faults) {
            let worker =
                Worker::new(format!("w{number}"), Arc::clone(&cluster), fault, Arc::clone(&is_faulty), rng.fork());
            spawn_for(number, worker.run());
        }
        Runtime::sleep(rng.millis(2_000, 10_000)).await;
        is_faulty.store(true, Ordering::Relaxed);
        watch_fault(&cluster, fault).await;
        is_faulty.store(fault.spares_a_worker(), Ordering::Relaxed);
        wait_for_recovery(&cluster).await;
    };
    runtime::run(seed, main, move |owner| inspected.inspect(owner));
}

async fn set_up(cluster: &Arc<Cluster>) {
    MEMBERS.into_iter().for_each(|member| cluster.start(member, |process| process.format.set(NEWEST_FORMAT)));
    while cluster.with_state(State::format) < NEWEST_FORMAT {
        Runtime::sleep(POLL_INTERVAL).await;
        cluster.propose(Command::enabling(NEWEST_FORMAT).expect("a command enables the newest format")).await;
    }
    for (tenant, name) in CORPORA {
        let url = format!("file:///{tenant}/{name}");
        let listing_interval_ms = LISTING_INTERVAL_MS;
        let spec = CorpusSpec { url, listing_interval_ms, no_compaction: true, ..CorpusSpec::default() };
        let key = CorpusKey { tenant: tenant.parse().unwrap(), name: name.parse().unwrap() };
        cluster.propose(Command::PutCorpus { key, spec }).await;
        let digest = Digest::of(b"rules");
        let push = Command::PutRuleset {
            key: RulesetKey { tenant: tenant.parse().unwrap(), name: "rules".parse().unwrap() },
            digest,
            units: vec![digest],
            corpora: CorpusSelection::All,
            source_bytes: 1,
            priority: Priority::Sweep,
            engine: types::Engine::Libyara,
            conventions: types::Conventions::Dragnet,
            uses_known_bad: false,
            by: None,
        };
        cluster.propose(push).await;
    }
    assert_eq!(cluster.with_state(|state| state.hunts().count()), CORPORA.len());
}

/// Checks every second that each corpus has advanced or is reported, and that healthy ones advance.
async fn watch_fault(cluster: &Cluster, fault: Fault) {
    let started = Instant::now();
    let mut progress: BTreeMap<CorpusId, (u64, Instant)> = BTreeMap::new();
    let mut changes_leader = fault == Fault::LongJobs;
    while started.elapsed() < FAULT_DURATION {
        Runtime::sleep(POLL_INTERVAL).await;
        if changes_leader && started.elapsed() >= FAULT_DURATION / 2 {
            changes_leader = false;
            let follower = cluster.processes().into_iter().find(|(_, process)| !process.raft.is_leader());
            cluster.transfer_leadership(follower.unwrap().0);
        }
        let stalls = reported_stalls(cluster);
        for hunt in cluster.with_state(|state| state.hunts().collect::<Vec<_>>()) {
            let scanned = hunt.stored_files - hunt.pending_files;
            let (before, since) = progress.entry(hunt.corpus_id).or_insert((scanned, Instant::now()));
            if std::mem::replace(before, scanned) != scanned {
                *since = Instant::now();
            }
            let corpus = &hunt.corpus;
            let pause = since.elapsed();
            let stall = stalls.iter().find(|stall| stall.corpus == hunt.corpus_id);
            if fault.spares(corpus.name.as_str()) {
                assert!(pause < fault.max_pause(), "{corpus} has scanned nothing for {pause:?}");
                assert!(stall.is_none() || fault.hangs_all_corpora(), "{corpus} is healthy: {stall:?}");
            }
            // A long job advances without a result. An old worker's silent job may be such a one.
            if pause >= REPORT_WITHIN && !matches!(fault, Fault::LongJobs | Fault::OldWorker) {
                assert!(stall.is_some_and(|stall| stall.worker.is_some()), "{corpus} is not reported: {stalls:?}");
            }
        }
    }
    let sick = CorpusId(1);
    if matches!(fault, Fault::DeadMount | Fault::Restarts) {
        assert!(progress[&sick].1.elapsed() >= REPORT_WITHIN, "the fault has not stalled anything");
    }
    let is_outlived = cluster.with_state(|state| !state.outlived_scans(sick).is_empty());
    assert_eq!(is_outlived, fault == Fault::Restarts);
}

/// Waits until every file that is stored by now is scanned, and each corpus has been listed again.
async fn wait_for_recovery(cluster: &Cluster) {
    let started = Instant::now();
    let ends: Vec<_> = cluster.with_state(|state| state.corpora().map(|(id, it)| (id, it.next_ordinal())).collect());
    let has_recovered = |state: &State, (id, end): &(CorpusId, SegmentOrdinal)| {
        let (_, version, coverage) = state.active_hunts(*id).next().unwrap();
        // The segment `end` does not exist before another listing, and counts as pending.
        (0..=end.0).all(|segment| !coverage.is_pending(SegmentOrdinal(segment), version))
    };
    while !cluster.with_state(|state| ends.iter().all(|end| has_recovered(state, end))) {
        assert!(started.elapsed() < RECOVERY_TIMEOUT, "the work has not resumed: {:?}", reported_stalls(cluster));
        Runtime::sleep(POLL_INTERVAL).await;
    }
    eprintln!("recovered after {:?}", started.elapsed());
}

fn reported_stalls(cluster: &Cluster) -> Vec<Stall> {
    let leader = cluster.processes().into_values().find(|process| process.raft.is_leader());
    leader.map_or_else(Vec::new, |Process { metrics, .. }| metrics.sessions.stalls.all())
}

/// The small budget runs one fault, which depends on the commit. It leaves out the old worker, which takes longest.
#[test]
fn healthy_corpora_advance_and_stalls_are_reported() {
    let one = Rng::new(testkit::seed()).below(Fault::ALL.len() as u64 - 1);
    testkit::budget(one..one + 1, 0..11).for_each(simulate);
}
