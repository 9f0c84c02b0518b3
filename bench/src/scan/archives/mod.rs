//! Benchmarks scanning inside archives: speed, memory use, and the overhead for files that are not archives.

mod memory;
mod overhead;
mod speed;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::many::Options;
use super::peers::Peer;
use super::whole_command::WholeCommand;
use crate::machine;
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
    /// Directory on a tmpfs into which bsdtar extracts archives
    #[arg(long, value_name = "FOLDER", default_value = "/dev/shm")]
    tmpfs: PathBuf,
}

pub(super) fn run(args: &Args, options: &Options) -> Result<Vec<Row>> {
    let temporary = tempfile::tempdir().context("failed to create a directory for files and rules")?;
    let dir = temporary.path();
    let commands = WholeCommand::prepare(options, dir, &[Peer::Yara])?;
    let mut rows = match machine::version_of("bsdtar") {
        Ok(version) => {
            println!("{version}");
            let from = if args.archives.is_empty() { default_dirs() } else { args.archives.clone() };
            speed::run(&commands, options, &from, &args.tmpfs, dir)?
        }
        Err(_) => vec![Row::skipped("archives: skipped the comparison, because bsdtar is not installed")],
    };
    rows.extend(overhead::run(&commands, options, dir)?);
    rows.push(memory::run(dir)?);
    Ok(rows)
}

fn default_dirs() -> Vec<PathBuf> {
    let home = std::env::var_os("HOME").unwrap_or_default();
    ARCHIVE_DIRS.iter().map(|dir| Path::new(&home).join(dir)).collect()
}
