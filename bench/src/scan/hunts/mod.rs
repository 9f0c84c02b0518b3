//! Compares a first hunt and a rule update on `dragnet up` with one-shot scanners.

mod files;
mod report;
mod rounds;
mod sources;
mod up;

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::ValueEnum;
use testcluster::Checkout;

use self::files::{Corpus, CorpusKind};
use self::rounds::Bench;
use self::sources::Sources;
use super::many::Options;
use super::peers::Peer;
use super::whole_command::Side;
use crate::bucket::CLOUD_MS;
use crate::machine;
use crate::report::{Report, Row};

const PROGRAM_DIRS: [&str; 5] = ["/usr/bin", "/usr/sbin", "/usr/lib", "/usr/libexec", "/usr/local"];

#[derive(Debug, clap::Args)]
#[group(id = "hunt_args")]
pub(super) struct Args {
    /// The `dragnet` executable that `hunts` measures [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    dragnet: Option<PathBuf>,
    /// Measure only these corpora in `hunts` [default: all]
    #[arg(long, value_name = "CORPUS", value_delimiter = ',')]
    corpora: Vec<CorpusKind>,
    /// Measure only these variants in `hunts` [default: all]
    #[arg(long, value_name = "VARIANT", value_delimiter = ',')]
    variants: Vec<Variant>,
    /// Directories for the corpus `programs`; missing ones are skipped
    #[arg(long, value_name = "FOLDER", num_args = 1.., default_values = PROGRAM_DIRS)]
    programs: Vec<PathBuf>,
}

/// The location and settings of a corpus.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Variant {
    /// A local directory, without opening archives
    Plain,
    /// A local directory with default settings
    Defaults,
    /// A bucket with 30 ms of delay, without opening archives
    Bucket,
}

/// One of the two pushes of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    First,
    Update,
}

impl Phase {
    const ALL: [Self; 2] = [Self::First, Self::Update];
}

/// Measures the selected corpora. `earlier` is another build of `dragnet`, and the peers download objects to `tmpfs`.
pub(super) fn run(args: &Args, options: &Options, earlier: Option<&Path>, tmpfs: &Path) -> Result<Vec<Row>> {
    let dragnet = match &args.dragnet {
        Some(program) => program.clone(),
        None => std::env::current_exe().context("failed to locate the current executable")?.with_file_name("dragnet"),
    };
    for program in std::iter::once(dragnet.as_path()).chain(earlier) {
        println!("{}: {}", program.display(), machine::version_of(program)?);
    }
    let mut rows = Vec::new();
    let peers = installed_peers(&mut rows);
    let variants = or_all(&args.variants);
    let has_bucket = variants.contains(&Variant::Bucket);
    if has_bucket {
        Checkout::find()?.s3_server()?;
    }

    let dir = tempfile::tempdir().context("failed to create a directory for rules")?;
    let compilers: &[Peer] = if peers.contains(&Side::Yr) { &[Peer::Yr] } else { &[] };
    let sources = Sources::prepare(&dragnet, options.rules, dir.path(), compilers)?;
    let bench = Bench { options, dragnet: &dragnet, earlier, peers: &peers, variants, sources: &sources, tmpfs };
    let cores = machine::first_cores(options.cores)?;
    for &kind in or_all(&args.corpora) {
        let originals = kind.select(options, &args.programs)?;
        if originals.is_empty() {
            rows.push(Row::skipped(&format!("hunts: skipped {kind}, because no files were found")));
            continue;
        }
        let corpus = Corpus::create(kind, &originals, has_bucket)?;
        println!("\n{}: {} files", corpus.label, corpus.files);
        let results = machine::pinned_to(&cores, || bench.measure(&corpus))??;
        let table = Report(report::rows(&corpus.label, kind, variants, &results));
        print!("{table}");
        results.check_earlier_findings()?;
        rows.extend(table.0);
    }
    Ok(rows)
}

/// Returns the peers that are installed, and adds a row for each other one.
fn installed_peers(rows: &mut Vec<Row>) -> Vec<Side> {
    let mut peers = Vec::new();
    for peer in [Side::Yr, Side::Boreal] {
        match machine::version_of(peer.to_string()) {
            Ok(version) => {
                println!("{peer}: {version}");
                peers.push(peer);
            }
            Err(_) => rows.push(Row::skipped(&format!("hunts: skipped {peer}, which is not installed"))),
        }
    }
    peers
}

fn or_all<T: ValueEnum>(selected: &[T]) -> &[T] {
    if selected.is_empty() { T::value_variants() } else { selected }
}

impl fmt::Display for Variant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain => f.write_str("plain"),
            Self::Defaults => f.write_str("default settings"),
            Self::Bucket => write!(f, "bucket at {CLOUD_MS} ms"),
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::First => "first hunt",
            Self::Update => "update",
        })
    }
}
