//! Checks that a cluster keeps scanning, and keeps the right time, while a fault lasts.
//!
//! Every fault spares a majority of the members and one worker, which can all talk to each other.

use std::{
    ops::RangeInclusive,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use openraft::{Instant as _, async_runtime::AsyncRuntime as _};
use scheduling::{Command, NEWEST_FORMAT, Priority};
use testkit::Rng;
use types::{CorpusKey, CorpusSelection, CorpusSpec, Digest, Name, RulesetKey, Tenant};

use super::{
    cluster::{Cluster, wall_clock},
    disk::Flaw,
    runtime::{self, Runtime, freeze, spawn_for},
    seeds::Repeat,
    world::{CLIENT, MEMBERS, WORKERS, World},
};
use crate::raft::{Instant, clock::TOLERANCE_MS};

/// Maximum time without a committed scan result.
const MAX_PAUSE: Duration = Duration::from_secs(10);
const FAULT_DURATION: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const YEAR_MS: i64 = 365 * 24 * 3_600_000;

/// Starts a cluster that always has files to scan, and runs `scenario` on it.
fn simulate(seed: u64, workers: &[u64], scenario: impl AsyncFnOnce(&Cluster, &mut Rng)) {
    let _repeat = Repeat::Test;
    eprintln!("seed {seed}");
    let mut world = World::new(seed, Flaw::None);
    let (cluster, inspected) = (Arc::clone(&world.cluster), Arc::clone(&world.cluster));
    let main = async {
        MEMBERS.into_iter().for_each(|member| world.start(member));
        workers.iter().for_each(|worker| world.start_worker(*worker));
        Runtime::sleep(Duration::from_secs(3)).await;
        cluster.processes().values().for_each(|process| process.format.set(NEWEST_FORMAT));
        for member in MEMBERS {
            spawn_for(CLIENT, create_work(Arc::clone(&cluster), member));
        }
        Runtime::sleep(Duration::from_secs(5)).await;
        scenario(&cluster, &mut Rng::new(seed)).await;
    };
    runtime::run(seed, main, move |owner| inspected.inspect(owner));
}

/// Keeps pushing new ruleset versions, whenever `member` accepts them.
async fn create_work(cluster: Arc<Cluster>, member: u64) {
    let (tenant, name) = (Tenant::default(), |name: String| Name::new(name).unwrap());
    for round in 0_u64.. {
        let Some(handle) = cluster.handle(member) else { return };
        let url = format!("file:///{}", round % 3);
        let spec = CorpusSpec { url, listing_interval_ms: 5_000, no_compaction: true, ..CorpusSpec::default() };
        let key = CorpusKey { tenant: tenant.clone(), name: name(format!("c{}", round % 3)) };
        drop(handle.propose(Command::PutCorpus { key, spec }, None).await); // fails on followers
        let digest = Digest::of(&round.to_le_bytes());
        let (key, corpora) = (RulesetKey { tenant: tenant.clone(), name: name("r".to_owned()) }, CorpusSelection::All);
        let (units, priority) = (vec![digest], Priority::Sweep);
        drop(
            handle
                .propose(
                    Command::PutRuleset {
                        key,
                        digest,
                        units,
                        corpora,
                        source_bytes: 1,
                        priority,
                        engine: types::Engine::Libyara,
                        conventions: types::Conventions::Dragnet,
                        uses_known_bad: false,
                        by: None,
                    },
                    None,
                )
                .await,
        );
        Runtime::sleep(Duration::from_secs(1)).await;
    }
}

fn leader(cluster: &Cluster) -> u64 {
    cluster.processes().into_iter().find(|(_, process)| process.raft.is_leader()).expect("there is a leader").0
}

fn inject_fault(cluster: &Cluster, seed: u64, rng: &mut Rng) {
    let cut =
        |one, other| [(one, other), (other, one)].into_iter().for_each(|(from, to)| cluster.network.cut(from, to));
    let victim = if seed > 6 && rng.one_in(3) { 1 + rng.below(3) } else { leader(cluster) };
    match seed % 6 {
        0 => MEMBERS.into_iter().for_each(|member| cut(victim, member)),
        1 => WORKERS.into_iter().for_each(|worker| cut(victim, worker)),
        2 => MEMBERS.into_iter().chain(WORKERS).for_each(|other| cut(victim, other)),
        3 => freeze(victim),
        4 => cluster.crash(victim),
        _ => {
            let links = MEMBERS.into_iter().chain(WORKERS).map(|other| (victim, other));
            let links =
                links.chain(MEMBERS.into_iter().flat_map(|member| [(member, WORKERS[1]), (member, WORKERS[2])]));
            links.filter(|_| rng.one_in(2)).for_each(|(one, other)| cut(one, other));
        }
    }
}

/// Returns how far the log's latest timestamp is from the true time, in milliseconds.
fn log_error_ms(cluster: &Cluster) -> u64 {
    cluster.with_state(|state| state.now().0.abs_diff(wall_clock().0))
}

/// Runs one fault per seed. Seeds 1 to 6 apply each kind of fault to the leader, and later ones may choose a follower.
///
/// The small budget runs one of the seeds, which depends on the commit.
fn assert_scanning_continues(seeds: RangeInclusive<u64>) {
    let seeds: Vec<_> = seeds.collect();
    let one = Rng::new(testkit::seed()).pick(&seeds);
    for seed in testkit::budget(vec![one], seeds) {
        simulate(seed, &WORKERS, async |cluster, rng| {
            let skew_ms = if rng.one_in(2) { YEAR_MS } else { -YEAR_MS };
            cluster.hosts[&(1 + rng.below(3))].skew.store(skew_ms, Ordering::Relaxed);
            inject_fault(cluster, seed, rng);
            let (end, mut scans, mut scanned_at) = (Instant::now() + FAULT_DURATION, cluster.scans(), Instant::now());
            while Instant::now() < end {
                Runtime::sleep(POLL_INTERVAL).await;
                if cluster.scans() > scans {
                    (scans, scanned_at) = (cluster.scans(), Instant::now());
                    assert!(log_error_ms(cluster) < TOLERANCE_MS, "one clock has changed the cluster's time");
                }
                assert!(scanned_at.elapsed() < MAX_PAUSE, "nothing was scanned for {MAX_PAUSE:?}");
            }
        });
    }
}

#[test]
fn scanning_continues_at_the_right_time_during_a_fault_of_the_leader() {
    assert_scanning_continues(1..=6);
}

#[test]
fn scanning_continues_at_the_right_time_during_a_fault_of_any_member() {
    assert_scanning_continues(7..=12);
}

#[test]
fn leader_without_workers_stays() {
    simulate(1, &[], async |cluster, _| {
        let term = || cluster.process(1).unwrap().view.last_applied().unwrap().leader_id;
        let before = term();
        Runtime::sleep(FAULT_DURATION).await;
        assert_eq!(term(), before);
    });
}

#[test]
fn shifted_log_is_rewound_and_scanning_continues() {
    simulate(1, &WORKERS, async |cluster, _| {
        for skew_ms in [YEAR_MS, 0] {
            cluster.hosts.values().for_each(|host| host.skew.store(skew_ms, Ordering::Relaxed));
            Runtime::sleep(MAX_PAUSE).await;
            assert!(log_error_ms(cluster).abs_diff(skew_ms.unsigned_abs()) < TOLERANCE_MS);
        }
        let (scans, rewound_at) = (cluster.scans(), wall_clock());
        Runtime::sleep(MAX_PAUSE).await;
        assert!(cluster.scans() > scans);
        cluster.with_state(|state| {
            assert_eq!(state.audit_after(0).filter(|record| record.action.call == "Cluster/Rewind").count(), 1);
            assert!(state.corpora().any(|(_, corpus)| corpus.listing.last_done_at > Some(rewound_at)));
        });
    });
}
