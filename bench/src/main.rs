//! Measurements against peers, on one machine and in one run, so that what counts is the ratio.
//!
//! ```text
//! scan ──► cluster (the real programs, started here) ─┐
//!     └──► yara (the peer) ───────────────────────────┴──► measure ──► report ──► table, target/bench/scan.json
//! kv ───► kv-server, redis-server (the peer) ◄── load ───────────────► report ──► table, target/bench/kv.json
//! on-demand ──► cluster, yara (the peer) ──► measure ─────────────────► report ──► table, target/bench/on-demand.json
//! operator ──► testcluster (three nodes, kubectl, helm) ───────────────► report ──► table, target/bench/operator.json
//! scheduler ──► three orchestrators, PostgreSQL (the peer) ◄── load ───► report ──► table, target/bench/scheduler.json
//! sweep ──► three orchestrators, real workers with and without pieces ──► report ──► table, target/bench/sweep.json
//! statsd ──► one forwarder after the other, between a sender and a sink ──► report ──► table, target/bench/statsd.json
//! ```

mod cluster;
mod generate;
mod kv;
mod machine;
mod measure;
mod on_demand;
mod operator;
mod peer;
mod report;
mod scan;
mod scheduler;
mod statsd;
mod sweep;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "bench", about = "Measures Dragnet against its peers on this machine")]
struct Args {
    #[command(subcommand)]
    bench: Bench,
}

#[derive(Subcommand)]
enum Bench {
    /// Scan worker against the yara command: large files, small files, changed rules, overhead
    Scan(scan::Args),
    /// Key-value server against redis-server: rates, CPU, latency, memory, opening, switching
    Kv(kv::Args),
    /// One file that somebody waits for, while a sweep keeps all scanners busy, against the yara command
    OnDemand(on_demand::Args),
    /// The operator on a real cluster: to the first finding, its costs, a thousand rulesets, a crashed node
    Operator(operator::Args),
    /// Orchestrators under thousands of workers, against PostgreSQL as a queue: waits, rates, a killed leader
    Scheduler(scheduler::Args),
    /// Real workers under three orchestrators: the end of a sweep, and elections while all cores scan
    Sweep(sweep::Args),
    /// statsd-filter against a Node.js filter and statsdproxy: CPU time, speed without loss, memory, latency
    Statsd(statsd::Args),
    /// Part of `scan`: one turn of libyara with nothing around it
    #[command(hide = true)]
    Libyara(scan::BareArgs),
}

fn main() -> ExitCode {
    let outcome = match Args::parse().bench {
        Bench::Scan(args) => scan::run(&args),
        Bench::Kv(args) => kv::run(&args),
        Bench::OnDemand(args) => on_demand::run(&args),
        Bench::Operator(args) => operator::run(&args),
        Bench::Scheduler(args) => scheduler::run(&args),
        Bench::Sweep(args) => sweep::run(&args),
        Bench::Statsd(args) => statsd::run(&args),
        Bench::Libyara(args) => scan::run_bare(&args),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}
