//! Benchmarks the worker's dataset lookups when dark reads go to a hung server.
//!
//! A dark read repeats a lookup on a second server (the candidate), only to compare the replies.

#![expect(clippy::disallowed_types, reason = "benchmarks measure real time")]

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use enrichment::{Datasets, Lookup, Options, Source};
use testkit::Rng;
use tokio::runtime;
use tokio::task::JoinSet;
use types::Name;

use super::data::{KEY_BYTES, write_key};
use super::{Bench, SEED};
use crate::machine::{client_cores, pinned_to};
use crate::report::Row;

const DATASET: &str = "facts";
/// Time for which one client sends lookups before the other client takes its turn.
const TURN: Duration = Duration::from_millis(50);

impl Bench<'_> {
    /// Measures how p99 lookup latency changes when a client mirrors every lookup to a second server that is hung.
    pub(super) fn hung_candidate(&self) -> Result<Vec<Row>> {
        let (current, candidate) = (self.small_redis("current")?, self.small_redis("candidate")?);
        candidate.suspend()?;
        let file = self.dir.join("hung-candidate.yaml");
        fs::write(&file, format!("{DATASET}: {{compare: 100, live: 0}}\n"))
            .context("failed to write the dark read settings")?;
        let mut rows = Vec::new();
        for batch in [1, Options::default().batch] {
            let lookups = Lookups {
                current: current.address,
                candidate: candidate.address,
                file: file.clone(),
                keys: self.small_keys(),
                batch,
                time: Duration::from_secs(self.args.seconds) * self.args.rounds * 2,
            };
            let [without, with] = pinned_to(&client_cores()?, || {
                // As in the worker, lookups and comparisons are tasks on 2 threads.
                let runtime = runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
                runtime.block_on(runtime.spawn(lookups.p99s()))?
            })??;
            let label = format!("worker lookup p99, batches of {batch}");
            rows.push(Row::standalone(&format!("{label}: no candidate"), "µs", without));
            rows.push(Row::standalone(&format!("{label}: hung candidate"), "µs", with));
            let increase = Row::standalone(&format!("{label}: increase"), "%", (with / without - 1.0) * 100.0);
            rows.push(increase.with_ours_below(10.0));
        }
        Ok(rows)
    }
}

/// A closed-loop benchmark in which two clients take turns looking up keys. One of them also sends each lookup to the
/// hung candidate server.
struct Lookups {
    current: SocketAddr,
    candidate: SocketAddr,
    /// The configuration file that sets the dark read percentages.
    file: PathBuf,
    /// Number of keys in the servers.
    keys: u64,
    /// Number of keys per lookup.
    batch: usize,
    time: Duration,
}

impl Lookups {
    /// Returns the p99 lookup latency in microseconds, without and with mirroring to the hung server.
    ///
    /// The percentile covers the whole run, because a median over rounds would hide the client's passing phases: its
    /// queue fills, requests time out, and the circuit breaker opens.
    async fn p99s(self) -> Result<[f64; 2]> {
        let Self { current, candidate, file, keys: key_count, batch, time } = self;
        let name: Name = DATASET.parse()?;
        let source = |server: SocketAddr| format!("{DATASET}=redis://{server}").parse::<Source>();
        let client = || anyhow::Ok(Datasets::new(vec![source(current)?], Options::default())?);
        let clients = [client()?, client()?.with_candidates(vec![source(candidate)?], file)?];
        let dark_reads = clients[1].dark_reads().context("dark reads are not enabled")?.clone();
        let background = dark_reads.clone();
        let mut comparisons = JoinSet::new();
        comparisons.spawn(async move { background.run().await });

        let (mut random, mut keys) = (Rng::at_step(SEED), vec![[0; KEY_BYTES]; batch]);
        let mut latencies = [Vec::new(), Vec::new()];
        let end = Instant::now() + time;
        while Instant::now() < end {
            for (client, latencies) in clients.iter().zip(&mut latencies) {
                let turn = Instant::now();
                while turn.elapsed() < TURN {
                    keys.iter_mut().for_each(|key| write_key(random.below(key_count), key));
                    let started = Instant::now();
                    let results = client.lookup(&name, &keys).await;
                    latencies.push(started.elapsed());
                    ensure!(results.iter().all(|result| matches!(result, Lookup::Found { .. })), "a lookup failed");
                }
            }
        }
        ensure!(comparisons.try_join_next().is_none(), "the comparison task panicked");

        let counts = dark_reads.metrics().counts(&name);
        println!("batches of {batch}: {} lookups with a hung candidate, {counts:?}", latencies[1].len());
        ensure!(counts.equal == 0, "the candidate server responded although it is suspended");
        ensure!(counts.unavailable + counts.dropped > 0, "no comparison has timed out yet; increase --rounds");
        Ok(latencies.map(|mut latencies| {
            latencies.sort_unstable();
            latencies[(latencies.len() * 99).div_ceil(100) - 1].as_secs_f64() * 1e6
        }))
    }
}
