//! Measures verdicts under load: concurrent calls, bursts of uploads, and the leader's reads after small changes.

mod burst;
mod callers;
mod deployment;
mod minio;
mod reads;

use std::path::PathBuf;

use anyhow::Result;

use crate::machine;
use crate::programs::binary_dir;
use crate::report::Report;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The dragnet executable to measure, which may be of an earlier release [default: the one next to this program]
    #[arg(long, value_name = "FILE")]
    dragnet: Option<PathBuf>,
    /// Parts to run
    #[arg(long, value_name = "PART", value_delimiter = ',', default_value = "callers,burst,reads")]
    only: Vec<Part>,
    /// Number of concurrent calls, for `callers`
    #[arg(long, value_name = "N", default_value_t = 128)]
    callers: usize,
    /// Number of findings in the segment, for `callers`
    #[arg(long, value_name = "N", default_value_t = 40_000)]
    findings: usize,
    /// Numbers of segments with findings, for `reads`
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "100,1000")]
    segments: Vec<usize>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Part {
    Callers,
    Burst,
    Reads,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let program = match &args.dragnet {
        Some(program) => std::path::absolute(program)?,
        None => binary_dir()?.join("dragnet"),
    };
    println!("{}: {}", program.display(), machine::version_of(&program)?);
    let mut rows = Vec::new();
    for part in &args.only {
        match part {
            Part::Callers => rows.extend(callers::measure(&program, args.callers, args.findings)?),
            Part::Burst => rows.extend(burst::measure(&program)?),
            Part::Reads => {
                for &segments in &args.segments {
                    rows.extend(reads::measure(&program, segments)?);
                }
            }
        }
    }
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("verdicts")?.display());
    Ok(())
}
