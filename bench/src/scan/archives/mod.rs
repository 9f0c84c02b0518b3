//! Benchmarks scanning inside archives: speed, memory use, and the overhead for files that are not archives.

mod disks;
mod memory;
mod overhead;
mod packages;
mod pdfs;
mod speed;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::ValueEnum;

use self::speed::Comparison;
use super::many::Options;
use super::peers::Peer;
use super::whole_command::WholeCommand;
use crate::report::Row;

/// Default directories of archives. Relative ones are in the home directory.
const ARCHIVE_DIRS: [&str; 5] =
    [".cargo/registry/cache", ".m2", ".cache/pip", "/usr/share/java", "/usr/share/python-wheels"];

#[derive(Debug, clap::Args)]
#[group(id = "archive_args")]
pub(super) struct Args {
    /// Directories of JARs, wheels and tar.gz files [default: those of Cargo, Maven, pip and Debian]
    #[arg(long, value_name = "FOLDER", num_args = 1..)]
    archives: Vec<PathBuf>,
    /// Directories of PDF documents [default: skip PDFs]
    #[arg(long, value_name = "FOLDER", num_args = 1..)]
    pdfs: Vec<PathBuf>,
    /// Measure only these rows of `archives` [default: all]
    #[arg(long, value_name = "ROWS", value_delimiter = ',')]
    archive_rows: Vec<RowGroup>,
    /// Directory on a tmpfs into which the peers extract archives and download objects
    #[arg(long, value_name = "FOLDER", default_value = "/dev/shm")]
    pub(super) tmpfs: PathBuf,
}

/// The rows that one value of `--archive-rows` selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum RowGroup {
    /// JARs, wheels and tar.gz files, against `bsdtar` and `yara`
    Packages,
    /// The documents of `--pdfs`, against `qpdf` and `yara`
    Pdfs,
    /// FAT and NTFS in VHD and VHDX images, against `7z` and `yara`
    Disks,
    /// The slowdown on small files, programs and text that are not archives
    Overhead,
    /// Scanner memory for a large tar.gz file
    Memory,
}

pub(super) fn run(args: &Args, options: &Options) -> Result<Vec<Row>> {
    let temporary = tempfile::tempdir().context("failed to create a directory for files and rules")?;
    let dir = temporary.path();
    let commands = WholeCommand::prepare(options, dir, &[Peer::Yara])?;
    let comparison = Comparison { commands: &commands, options, tmpfs: &args.tmpfs, dir };
    let packages = if args.archives.is_empty() { default_dirs() } else { args.archives.clone() };
    let mut rows = Vec::new();
    for group in RowGroup::value_variants() {
        if !args.archive_rows.is_empty() && !args.archive_rows.contains(group) {
            continue;
        }
        rows.extend(match group {
            RowGroup::Packages => packages::run(&comparison, &packages)?,
            RowGroup::Pdfs => pdfs::run(&comparison, &args.pdfs)?,
            RowGroup::Disks => disks::run(&comparison)?,
            RowGroup::Overhead => overhead::run(&commands, options, dir)?,
            RowGroup::Memory => vec![memory::run(dir)?],
        });
    }
    Ok(rows)
}

fn default_dirs() -> Vec<PathBuf> {
    let home = std::env::var_os("HOME").unwrap_or_default();
    ARCHIVE_DIRS.iter().map(|dir| Path::new(&home).join(dir)).collect()
}
