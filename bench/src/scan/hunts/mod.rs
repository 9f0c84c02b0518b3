//! Compares a first hunt and a rule update on `dragnet up` with one-shot scanners.

mod directory;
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

use self::directory::CorpusDir;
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
    /// Directories for the corpora `programs` and `many-programs`; missing ones are skipped
    #[arg(long, value_name = "FOLDER", num_args = 1.., default_values = PROGRAM_DIRS)]
    programs: Vec<PathBuf>,
    /// Directories to add to those of `--programs`
    #[arg(long, value_name = "FOLDER", num_args = 1..)]
    extra_programs: Vec<PathBuf>,
    /// Keep the corpora of `hunts` in this directory, and reuse those that it already has [default: remove them]
    #[arg(long, value_name = "FOLDER")]
    keep_files: Option<PathBuf>,
    /// Compare `hunts` only with these peers [default: all]
    #[arg(long, value_name = "PEER", value_delimiter = ',')]
    peers: Vec<PeerName>,
    /// Run `hunts` without peers
    #[arg(long, conflicts_with = "peers")]
    no_peers: bool,
}

/// A peer that `--peers` can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PeerName {
    Yr,
    Boreal,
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
    let peers = if args.no_peers { Vec::new() } else { installed_peers(or_all(&args.peers), &mut rows) };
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
    let programs = [args.programs.as_slice(), args.extra_programs.as_slice()].concat();
    for &kind in or_all(&args.corpora) {
        let source_dirs = kind.source_dirs(options, &programs);
        let corpus_dir = corpus_dir(kind, options, source_dirs, args.keep_files.as_deref())?;
        if !corpus_dir.is_filled()? {
            let selection = kind.select(options, source_dirs)?;
            if let Some(reason) = kind.skip_reason(&selection, kind.wanted_bytes(options)) {
                rows.push(Row::skipped(&format!("hunts: skipped {kind}, because {reason}")));
                continue;
            }
            corpus_dir.fill(|root| kind.copy(&selection.paths, root))?;
        }
        let corpus = Corpus::load(kind, corpus_dir, has_bucket)?;
        println!("\n{}: {} files", corpus.label, corpus.files);
        let results = machine::pinned_to(&cores, || bench.measure(&corpus))??;
        let table = Report(report::rows(&corpus.label, kind, variants, &results));
        print!("{table}");
        results.check_earlier_findings()?;
        rows.extend(table.0);
    }
    Ok(rows)
}

/// Returns the directory of a corpus. Its settings are `--sample` and `source_dirs`, one per line.
fn corpus_dir(kind: CorpusKind, options: &Options, source_dirs: &[PathBuf], kept: Option<&Path>) -> Result<CorpusDir> {
    let name = kind.to_possible_value().context("the corpus has no name")?;
    let mut settings = vec![format!("--sample {}", options.sample_bytes / 1_000_000)];
    settings.extend(source_dirs.iter().map(|dir| dir.display().to_string()));
    CorpusDir::new(kept, name.get_name(), settings.join("\n"))
}

/// Returns the selected peers that are installed, and adds a row for each other one.
fn installed_peers(selected: &[PeerName], rows: &mut Vec<Row>) -> Vec<Side> {
    let mut peers = Vec::new();
    for name in selected {
        let peer = match name {
            PeerName::Yr => Side::Yr,
            PeerName::Boreal => Side::Boreal,
        };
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
