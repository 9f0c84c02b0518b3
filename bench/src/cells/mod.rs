//! Measures a site of two cells: moves of tenants, their effect on clients and neighbours, and the router's latency.
//!
//! ```text
//! clients ──► router ──┬──► cell a (three orchestrators) ◄── simulated workers
//!         controller ──┴──► cell b (three orchestrators) ◄── simulated workers
//! ```
//!
//! The programs and the stored objects are real, but nothing is scanned. Each part starts its own site.

#![expect(clippy::disallowed_types, reason = "benchmarks measure real time")]

mod large_move;
mod neighbours;
mod repeated_moves;
mod router_latency;
mod site;
mod tenant;
mod workers;

use anyhow::{Context as _, Result};
use clap::ValueEnum;

use self::site::Site;
use crate::{machine, report::Report};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Run only these parts [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Number of segments in the moved tenant. Each has 4,000 files, or 16 in the `fence` benchmark
    #[arg(long, default_value_t = 2_500, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    segments: u32,
    /// Number of moves under load
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    moves: u32,
    /// Duration of each latency measurement, in seconds
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..=60))]
    seconds: u64,
    /// Rate limit of the throttled backfill, in KiB per second
    #[arg(long, default_value_t = 16_384, value_parser = clap::value_parser!(u64).range(1..=1 << 30))]
    backfill_kib: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Duration of an unthrottled move of a large tenant
    Move,
    /// How long writes are blocked, and how many calls fail, in repeated moves under load
    Fence,
    /// Job assignment latency of other tenants during a throttled backfill
    Neighbours,
    /// Latency that the router adds
    Router,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("failed to start the async runtime")?;
    let mut rows = Vec::new();
    for part in Part::value_variants().iter().filter(|part| args.only.is_empty() || args.only.contains(part)) {
        println!("{}", format!("{part:?}").to_lowercase());
        let site = Site::start()?;
        let measured = match part {
            Part::Move => runtime.block_on(large_move::measure(&site, args)),
            Part::Fence => runtime.block_on(repeated_moves::measure(&site, args)),
            Part::Neighbours => runtime.block_on(neighbours::measure(&site, args)),
            Part::Router => runtime.block_on(router_latency::measure(&site, args)),
        };
        rows.extend(measured.with_context(|| format!("the controller's log:\n{}", site.controller_log()))?);
    }
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("cells")?.display());
    Ok(())
}
