//! Measures how long simulated workers wait for their next job from a cluster of 3 orchestrators. The baseline is a
//! job queue in PostgreSQL.
//!
//! ```text
//! control ──► a corpus of fake segments, rulesets           load ◄──► three orchestrators (the real binaries)
//!                                                             │ one connection per worker; nothing is scanned
//! postgres ──► `FOR UPDATE SKIP LOCKED`, driven by pgbench     └─► audit: no job lost or committed twice
//! ```
//!
//! The servers and the load generator share all cores. Both systems fsync before they respond: Dragnet on 2 of 3
//! members, and PostgreSQL on its single server.

mod audit;
mod connection;
pub(crate) mod control;
pub(crate) mod load;
pub(crate) mod members;
mod postgres;
mod tenants;
mod tls;
mod worker;

use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::runtime::Runtime;
use tokio_rustls::rustls::ClientConfig;

use self::control::LeaderTracker;
use self::load::{Fault, Outcome, Plan};
use self::postgres::Postgres;
use self::tls::Identities;
use crate::launcher::LocalCluster;
use crate::machine;
use crate::report::{Better, Report, Row, median};

/// Number of segments, enough for the fastest run. Corresponds to 4 million files, or 60 TiB.
const SEGMENTS: u32 = 250_000;
const WARM_UP: Duration = Duration::from_secs(2);
/// Number of workers in the comparison with PostgreSQL, each with its own connection.
const FEW_WORKERS: u32 = 200;
const STEADY_RATE: f64 = 500.0;
const MANY_RULESETS: u32 = 100;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Measurements per system; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Duration of the measurement for each load, in seconds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=30))]
    seconds: u64,
    /// Number of times to kill the leader under load
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=100))]
    kills: u32,
    /// Run each --load both with and without TLS; a run without --load always includes one such comparison
    #[arg(long)]
    tls: bool,
    /// Run only this load, without PostgreSQL: workers, jobs per second and rulesets, as in 2000:5000:1; repeatable
    #[arg(long, value_name = "WORKERS:JOBS:RULESETS")]
    load: Vec<LoadSpec>,
    /// Measure only fair sharing between 50 tenants
    #[arg(long, conflicts_with_all = ["load", "tls"])]
    tenants: bool,
    /// Orchestrator binary to measure [default: the one in this program's directory]
    #[arg(long, value_name = "PROGRAM")]
    orchestrator: Option<PathBuf>,
}

/// A load specified with `--load`.
#[derive(Clone, Copy, Debug, PartialEq)]
struct LoadSpec {
    sessions: usize,
    rate: f64,
    rulesets: u32,
}

impl FromStr for LoadSpec {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let parts: Vec<u32> =
            text.split(':').map(str::parse).collect::<Result<_, _>>().context("expected three integers")?;
        let [sessions, rate, rulesets] = parts[..] else { bail!("expected three integers, such as 2000:5000:1") };
        ensure!(sessions > 0 && rate > 0 && rulesets > 0, "all three integers must be greater than 0");
        Ok(Self { sessions: sessions as usize, rate: rate.into(), rulesets })
    }
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("failed to start the async runtime")?;
    let mut bench = Bench { args, runtime, pushes: 0, violations: 0, tls: None };
    if args.tenants {
        println!("\n{}", Report(bench.tenants()?));
        return Ok(());
    }
    if !args.load.is_empty() && args.tls {
        println!("\n{}", Report(tls::measure(&mut bench, &args.load)?));
        return Ok(());
    }
    if !args.load.is_empty() {
        let members = bench.members(None)?;
        for LoadSpec { sessions, rate, rulesets } in (0..args.rounds).flat_map(|_| args.load.iter().copied()) {
            bench.load(&members, sessions, rate, rulesets)?;
        }
        return Ok(());
    }
    let peer = Postgres::start()?;
    match &peer {
        Some(postgres) => println!("PostgreSQL {}", postgres.version),
        None => println!("PostgreSQL is not installed; Debian's package is `postgresql`"),
    }
    let mut rounds = Vec::new();
    for round in 1..=args.rounds {
        println!("round {round} of {}", args.rounds);
        rounds.push(bench.round(peer.as_ref())?);
    }
    drop(peer);
    let mut report = rows(&rounds);
    if args.kills > 0 {
        report.push(bench.kills()?);
    }
    report.extend(bench.tenants()?);
    report.extend(tls::measure(&mut bench, &[tls::FLEET])?);
    #[expect(clippy::cast_precision_loss, reason = "far below 2^53")]
    let violations = bench.violations as f64;
    report
        .push(Row::standalone("jobs lost, assigned twice or committed twice", "jobs", violations).with_ours_below(1.0));
    let report = Report(report);
    println!("\n{report}");
    println!("written to {}", report.save("scheduler")?.display());
    ensure!(bench.violations == 0, "jobs were lost, assigned twice or committed twice");
    Ok(())
}

struct Bench<'a> {
    args: &'a Args,
    runtime: Runtime,
    pushes: u32,
    violations: u64,
    /// The workers' TLS configuration for the next load.
    tls: Option<Arc<ClientConfig>>,
}

struct Round {
    few: Outcome,
    fleet: Outcome,
    large: Outcome,
    many_rulesets: Outcome,
    /// PostgreSQL's results at the [`STEADY_RATE`] rate and at its maximum rate.
    peer: Option<[postgres::Measurement; 2]>,
}

impl Bench<'_> {
    fn round(&mut self, peer: Option<&Postgres>) -> Result<Round> {
        let time = Duration::from_secs(self.args.seconds);
        let measurements = |postgres: &Postgres| {
            anyhow::Ok([
                postgres.measure(FEW_WORKERS, Some(STEADY_RATE), time)?,
                postgres.measure(FEW_WORKERS, None, time)?,
            ])
        };
        let peer = peer.map(measurements).transpose()?;
        let members = self.members(None)?;
        Ok(Round {
            few: self.load(&members, FEW_WORKERS as usize, STEADY_RATE, 1)?,
            fleet: self.load(&members, 2_000, 5_000.0, 1)?,
            large: self.load(&members, 10_000, 10_000.0, 1)?,
            many_rulesets: self.load(&members, 500, 1_000.0, MANY_RULESETS)?,
            peer,
        })
    }

    /// Starts a cluster with a listed corpus and no rulesets.
    fn members(&self, identities: Option<&Identities>) -> Result<LocalCluster> {
        let identity = identities.map(Identities::member);
        let members = members::start(self.args.orchestrator.clone(), identity)?;
        self.runtime.block_on(control::corpus(&members.addresses, control::key("files"), SEGMENTS))?;
        Ok(members)
    }

    fn load(&mut self, members: &LocalCluster, sessions: usize, rate: f64, rulesets: u32) -> Result<Outcome> {
        let before = members::cpu(members)?;
        let outcome = self.load_with_fault(&members.addresses, sessions, rate, rulesets, None)?;
        println!(
            "  {sessions} sessions, {rate} jobs/s, {rulesets} rulesets: {:.0}/s, p50 {:.1} ms, p95 {:.1} ms, p99 \
             {:.1} ms; connected in {:.1} s; {} broken streams; CPU time: orchestrators {:.1} s, \
             load generator {:.1} s",
            outcome.granted_per_second,
            outcome.latency(0.5),
            outcome.latency(0.95),
            outcome.latency(0.99),
            outcome.opened.as_secs_f64(),
            outcome.broken_streams,
            (members::cpu(members)? - before).seconds(),
            outcome.cpu.as_secs_f64(),
        );
        Ok(outcome)
    }

    /// Makes every segment pending again, runs the load, and compares the workers' records with the leader's receipt.
    fn load_with_fault(
        &mut self,
        addresses: &[String],
        sessions: usize,
        rate: f64,
        rulesets: u32,
        fault: Option<Fault<'_>>,
    ) -> Result<Outcome> {
        self.pushes += 1;
        self.runtime.block_on(control::rulesets(addresses, rulesets, &self.pushes.to_string()))?;
        let leader = self.runtime.block_on(control::leader(addresses)).context("the cluster has no leader")?;
        let plan = Plan { sessions, rate, warm_up: WARM_UP, measured: Duration::from_secs(self.args.seconds) };
        let outcome =
            load::run(plan, LeaderTracker::follow(addresses.to_vec(), leader).with_tls(self.tls.clone()), fault)?;
        let receipt = self.runtime.block_on(control::receipt(addresses))?;
        let violations = outcome.audit.violations(receipt);
        if violations > 0 {
            println!("  {violations} violations; {receipt} segments in the receipt: {:?}", outcome.audit);
        }
        self.violations += violations;
        Ok(outcome)
    }

    fn tenants(&self) -> Result<Vec<Row>> {
        let members = members::start(self.args.orchestrator.clone(), None)?;
        self.runtime.block_on(tenants::measure(&members.addresses))
    }

    /// Kills the leader under load with SIGKILL and measures how long no job is assigned.
    fn kills(&mut self) -> Result<Row> {
        let mut members = self.members(None)?;
        let addresses = members.addresses.clone();
        let mut gaps = Vec::new();
        for _ in 0..self.args.kills {
            let mut fault = |leader: &str| members.kill(leader);
            let outcome = self.load_with_fault(&addresses, 500, 1_000.0, 1, Some(&mut fault))?;
            gaps.push(outcome.gap.as_secs_f64());
            members.restart_killed()?;
        }
        println!("  leader killed: no assignments for {gaps:.1?} s");
        gaps.sort_by(f64::total_cmp);
        let label = format!("leader killed {} times: time without assignments, p95", self.args.kills);
        Ok(Row::standalone(&label, "s", load::quantile(&gaps, 0.95)).with_ours_below(2.0))
    }
}

fn rows(rounds: &[Round]) -> Vec<Row> {
    let median_of = |value: &dyn Fn(&Round) -> f64| median(&rounds.iter().map(value).collect::<Vec<_>>());
    let peer = |value: &dyn Fn(&[postgres::Measurement; 2]) -> f64| {
        let values: Vec<f64> = rounds.iter().filter_map(|round| round.peer.as_ref().map(value)).collect();
        (!values.is_empty()).then(|| median(&values))
    };
    let row = |label: &str, unit: &str, ours: f64, peer: Option<f64>, better| match peer {
        Some(peer) => Row::against_peer(label, unit, ours, peer, better),
        None => Row::standalone(label, unit, ours),
    };
    let few =
        |quantile| (median_of(&|round| round.few.latency(quantile)), peer(&|[steady, _]| steady.latency(quantile)));
    let ((p95, peer_p95), (p99, peer_p99)) = (few(0.95), few(0.99));
    let max_rate = (median_of(&|round| round.large.granted_per_second), peer(&|[_, fastest]| fastest.per_second));
    vec![
        row("200 workers, 500 jobs/s: p95", "ms", p95, peer_p95, Better::Lower),
        row("200 workers, 500 jobs/s: p99", "ms", p99, peer_p99, Better::Lower),
        row("maximum jobs/s: 10,000 workers against 200 connections", "1/s", max_rate.0, max_rate.1, Better::Higher),
        Row::standalone("2,000 workers, 5,000 jobs/s: p95", "ms", median_of(&|round| round.fleet.latency(0.95)))
            .with_ours_below(5.0),
        Row::standalone("10,000 workers, 10,000 jobs/s: p95", "ms", median_of(&|round| round.large.latency(0.95)))
            .with_ours_below(15.0),
        Row::standalone("10,000 workers, 10,000 jobs/s: p99", "ms", median_of(&|round| round.large.latency(0.99)))
            .with_ours_below(30.0),
        Row::standalone(
            "10,000 workers connect at once: time until all have a session",
            "s",
            median_of(&|round| round.large.opened.as_secs_f64()),
        )
        .with_ours_below(1.0),
        Row::standalone("100 rulesets, 1,000 jobs/s: p95", "ms", median_of(&|round| round.many_rulesets.latency(0.95)))
            .with_ours_below(20.0),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_load_spec() {
        assert_eq!(
            "2000:5000:1".parse::<LoadSpec>().unwrap(),
            LoadSpec { sessions: 2_000, rate: 5_000.0, rulesets: 1 }
        );
        for wrong in ["", "1:2", "0:1:1", "1:1:1:1", "a:b:c", "-1:2:3"] {
            assert!(wrong.parse::<LoadSpec>().is_err(), "{wrong}");
        }
    }
}
