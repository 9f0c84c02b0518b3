//! Benchmarks hunts on a bucket with simulated cloud delays, against the same bucket without delays and against a
//! parallel download followed by `yara` or `yr`. Dragnet's own storage is in that bucket too.

mod events;
mod hunts;
mod memory;
pub(crate) mod peer;
mod queries;
mod results;
mod setup;
mod tags;
pub(crate) mod workloads;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::ValueEnum;

use self::results::Results;
use self::setup::Setup;
use crate::machine;
use crate::measure::timed;
use crate::report::Row;

/// The median time to first byte of a typical cloud bucket.
pub(crate) const CLOUD_MS: u64 = 30;
/// The median times to first byte that are measured. 0 also lifts the rate limit, and comes first as the baseline.
const DELAYS_MS: [u64; 3] = [0, CLOUD_MS, 100];

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Rules of the first hunts, such as a public collection [default: 10,000 generated rules]
    #[arg(long, value_name = "FOLDER|FILE")]
    rules: Option<PathBuf>,
    /// Run only these parts [default: all]
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    only: Vec<Part>,
    /// Number of small files
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    files: u32,
    /// Number of files of 120 MB; 0 omits them
    #[arg(long, value_name = "N", default_value_t = 8)]
    large_files: u32,
    /// Directory to which the peer downloads
    #[arg(long, value_name = "FOLDER", default_value = "/dev/shm")]
    tmpfs: PathBuf,
}

/// A part that `--only` can select. They run in this order, so that later ones can be compared with the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// A parallel download with curl, followed by the faster of `yara` and `yr`
    Peer,
    /// First hunts and retrohunts
    Hunts,
    /// `dragnet scan s3://...`, without a cluster
    Scan,
    /// Time from an event to its alert
    Events,
    /// Time from an upload to its tag, on MinIO
    Tags,
    /// A search and a hunt with the content index, and reading findings
    Queries,
    /// Worker memory with the small files, and with 10 times as many
    Memory,
}

impl Args {
    fn selects(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let (setup, time) = timed(|| Setup::new(args))?;
    println!("prepared in {time:.0?}");
    let (mut results, mut failures) = (Results::default(), 0);
    for &part in Part::value_variants().iter().filter(|part| args.selects(**part)) {
        // The parts are independent, so a failure does not cost the other results.
        match timed(|| measure(part, args, &setup, &mut results)) {
            Ok(((), time)) => println!("{part:?} took {time:.0?}\n"),
            Err(error) => {
                eprintln!("bench: {error:#}");
                results.add(Row::skipped(&format!("{part:?} failed")));
                failures += 1;
            }
        }
    }
    let report = results.into_report();
    println!("{report}\nwritten to {}", report.save("bucket")?.display());
    ensure!(failures == 0, "{failures} of the parts failed");
    Ok(())
}

fn measure(part: Part, args: &Args, setup: &Setup, results: &mut Results) -> Result<()> {
    match part {
        Part::Peer => peer::measure(setup, &args.tmpfs, results),
        Part::Hunts => hunts::measure_cluster(setup, results),
        Part::Scan => hunts::measure_command(setup, results),
        Part::Events => events::measure(setup, results),
        Part::Tags => tags::measure(setup, results),
        Part::Queries => queries::measure(setup, results),
        Part::Memory => memory::measure(setup, results),
    }
}
