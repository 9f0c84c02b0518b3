//! Measures how the cost of daily work grows with a corpus. Each part runs at two sizes, a factor of 10 apart.

#![expect(clippy::cast_precision_loss, reason = "sizes and counts stay far below 2^53")]

mod bucket;
mod hunts;
mod lookups;
mod memory;
mod samples;
mod state;
mod updates;

use std::path::PathBuf;

use anyhow::Result;

use crate::machine;
use crate::report::{Report, Row};

/// The larger size divided by the smaller.
const FACTOR: u32 = 10;
/// The growth that counts as none. Times vary by this much between runs.
const NO_GROWTH: f64 = 1.5;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Parts to run. Default: all
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Larger size of the updates, in segments
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(100..))]
    segments: u32,
    /// Larger size of the look-ups, in files
    #[arg(long, default_value_t = 20_000_000, value_parser = clap::value_parser!(u32).range(100_000..))]
    lookup_files: u32,
    /// Larger size of the hunts, in MB
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u32).range(100..))]
    mb: u32,
    /// Directory to sample the hunts' files and archives from; repeatable
    #[arg(long, value_name = "FOLDER", default_values = ["/usr/bin", "/usr/lib", "/usr/share"])]
    files: Vec<PathBuf>,
    /// Rules to hunt with, one at a time
    #[arg(long, value_name = "FOLDER", default_value = "examples/rules")]
    rules: PathBuf,
    /// Number of random rules to hunt with
    #[arg(long, default_value_t = 50)]
    hunts: usize,
    /// Larger size of the state, in segments
    #[arg(long, default_value_t = 3_700_000, value_parser = clap::value_parser!(u32).range(100..))]
    state_segments: u32,
    /// Number of updates after which the worker's memory is measured
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(10..))]
    updates: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// New versions of a ruleset: findings written, live alerts and the inbox
    Updates,
    /// Look-ups by hash
    Lookups,
    /// Hunts with one rule on real files
    Hunts,
    /// `dragnet status` with many segments
    State,
    /// Memory after many updates of a hash list
    Memory,
}

/// A result at one size.
struct Measure {
    row: Row,
    /// The target for the result at the larger size, divided by that at the smaller.
    max_growth: Option<f64>,
}

impl Measure {
    fn new(row: Row) -> Self {
        Self { row, max_growth: None }
    }

    fn with_growth_below(row: Row, limit: f64) -> Self {
        Self { row, max_growth: Some(limit) }
    }
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let mut rows = Vec::new();
    let mut run_part = |part, larger: u32, unit: &str, measure: &dyn Fn(u32) -> Result<Vec<Measure>>| {
        if args.only.is_empty() || args.only.contains(&part) {
            let [small, large] = [larger / FACTOR, larger].map(|size| format!("{size} {unit}"));
            let compared = compare((&small, measure(larger / FACTOR)?), (&large, measure(larger)?));
            println!("\n{}", Report(compared.clone()));
            rows.extend(compared);
        }
        anyhow::Ok(())
    };
    run_part(Part::Updates, args.segments, "segments", &updates::measure)?;
    run_part(Part::Lookups, args.lookup_files, "files", &lookups::measure)?;
    run_part(Part::Hunts, args.mb, "MB", &|mb| hunts::measure(args, mb))?;
    run_part(Part::State, args.state_segments, "segments", &state::measure)?;
    run_part(Part::Memory, args.updates, "updates", &memory::measure)?;
    println!("written to {}", Report(rows).save("scale")?.display());
    Ok(())
}

/// Returns the rows of both sizes, each pair followed by its growth if that has a target.
fn compare(small: (&str, Vec<Measure>), large: (&str, Vec<Measure>)) -> Vec<Row> {
    let label = |row: Row, size: &str| Row { what: format!("{}, {size}", row.what), ..row };
    let mut rows = Vec::new();
    for (before, after) in small.1.into_iter().zip(large.1) {
        let growth = after.max_growth.zip(before.row.ours.zip(after.row.ours)).map(|(limit, (before, value))| {
            let growth = if before == 0.0 && value == 0.0 { 1.0 } else { value / before };
            Row::standalone(&format!("{}, growth", after.row.what), "times", growth).with_ours_below(limit)
        });
        rows.extend([label(before.row, small.0), label(after.row, large.0)].into_iter().chain(growth));
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_is_the_ratio_of_the_two_sizes() {
        let measures = |values: [f64; 3]| {
            let measure = |value| Measure::with_growth_below(Row::standalone("reads", "requests", value), 2.0);
            values.map(measure).into()
        };
        let rows = compare(("1 GB", measures([4.0, 0.0, 0.0])), ("10 GB", measures([6.0, 0.0, 1.0])));
        let labels: Vec<_> = rows[..3].iter().map(|row| row.what.as_str()).collect();
        assert_eq!(labels, ["reads, 1 GB", "reads, 10 GB", "reads, growth"]);
        let growth: Vec<_> = rows.chunks(3).map(|rows| (rows[2].ours.unwrap(), rows[2].met.unwrap())).collect();
        assert_eq!(growth, [(1.5, true), (1.0, true), (f64::INFINITY, false)]);
    }
}
