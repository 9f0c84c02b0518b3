//! Measures the content index: its size, its build speed, and what it saves in hunts with one rule.

#![expect(clippy::cast_precision_loss, reason = "sizes and counts stay far below 2^53")]

pub(crate) mod bucket;
mod in_memory;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use testkit::Rng;

use crate::machine;
use crate::report::Report;

const MAX_FILE_BYTES: u64 = 16 << 20;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Rules to hunt with, one at a time
    #[arg(long, value_name = "FOLDER", default_value = "examples/rules")]
    rules: PathBuf,
    /// Directory to sample files from; repeatable
    #[arg(long, value_name = "FOLDER", default_values = ["/usr/bin", "/usr/lib"])]
    files: Vec<PathBuf>,
    /// Maximum size of the corpus, in MiB
    #[arg(long, default_value_t = 1024)]
    mib: u64,
    /// Number of random rules to hunt with on a bucket
    #[arg(long, default_value_t = 20)]
    hunts: usize,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let files = sample_files(&args.files, args.mib << 20)?;
    let units = Arc::new(load_units(&args.rules)?);

    let mut rows = in_memory::measure(&files, &units)?;
    if args.hunts > 0 {
        rows.extend(bucket::measure(&files, &units, args.hunts)?);
    }
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("index")?.display());
    Ok(())
}

/// Loads the rules in `dir`, and splits them into units.
pub(crate) fn load_units(dir: &Path) -> Result<rules::Units> {
    let sources = rules::load(dir).with_context(|| format!("failed to load {}", dir.display()))?;
    let artifact = rules::split(sources.into_iter().map(rules::LoadedSource::into_source).collect());
    let units = rules::program(&artifact, None).units;
    ensure!(units.iter().any(|unit| !unit.is_private), "there are no rules in {}", dir.display());
    Ok(units)
}

/// A file of the corpus.
pub(crate) struct Sample {
    pub(crate) path: PathBuf,
    pub(crate) size: u64,
}

/// Returns random files below `dirs` with a total size of at most `max_bytes`.
pub(crate) fn sample_files(dirs: &[PathBuf], max_bytes: u64) -> Result<Vec<Sample>> {
    let mut files = Vec::new();
    dirs.iter().for_each(|dir| walk(dir, &mut files));
    files.sort_by(|one, other| one.path.cmp(&other.path));
    let mut rng = Rng::new(1);
    files.sort_by_cached_key(|_| rng.next_u64());
    let mut bytes = 0;
    files.retain(|file| {
        bytes += file.size;
        bytes <= max_bytes
    });
    ensure!(!files.is_empty(), "no files were selected; check --files and --mib");
    println!("{} files, {} MB", files.len(), files.iter().map(|file| file.size).sum::<u64>() / 1_000_000);
    Ok(files)
}

fn walk(dir: &Path, files: &mut Vec<Sample>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => walk(&entry.path(), files),
            Ok(metadata) if metadata.is_file() && metadata.len() <= MAX_FILE_BYTES => {
                files.push(Sample { path: entry.path(), size: metadata.len() });
            }
            Ok(_) | Err(_) => {}
        }
    }
}
