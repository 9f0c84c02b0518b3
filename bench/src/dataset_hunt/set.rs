//! Writes the input files of the known-bad set, and builds its versions.

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use types::Digest;

use super::Args;
use crate::measure::timed;
use crate::programs::binary_dir;
use crate::synthetic::{self, Files, Wanted, in_parallel};

/// Name of the dataset.
pub(super) const NAME: &str = "bad";
const KEYS_PER_INPUT: u32 = 1_000_000;
/// Number of changed keys that no file has, for each that one has.
const ABSENT_PER_PRESENT: u64 = 9;
/// Number of groups of present hashes. Each version lists two of them.
const GROUPS: usize = 4;

/// A version of the set. Each one drops half of the previous one's present hashes, and lists as many others.
#[derive(Clone, Copy)]
pub(super) enum Version {
    First,
    FewChanges,
    /// It also adds more keys than the servers list as changes.
    ManyChanges,
}

impl Version {
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::First => "the first version",
            Self::FewChanges => "the version with few changes",
            Self::ManyChanges => "the version with many changes",
        }
    }

    fn groups(self) -> Range<usize> {
        match self {
            Self::First => 0..2,
            Self::FewChanges => 1..3,
            Self::ManyChanges => 2..4,
        }
    }
}

/// The set's inputs and versions, in a temporary directory.
pub(super) struct Set {
    dir: TempDir,
    /// The hashes of the files and members that any version lists.
    present: Vec<Wanted>,
    stable_keys: u64,
    changed_files: u64,
}

impl Set {
    /// Writes the keys that all versions share.
    pub(super) fn write(files: &Files, args: &Args) -> Result<Self> {
        println!("writing {} keys", args.keys);
        let set = Self {
            dir: tempfile::tempdir().context("failed to create a temporary directory")?,
            present: synthetic::wanted(files, args.files, 2 * args.changed_files, 0),
            stable_keys: args.keys.into(),
            changed_files: args.changed_files.into(),
        };
        fs::create_dir(set.path("stable"))?;
        in_parallel(args.keys.div_ceil(KEYS_PER_INPUT), |part| {
            let first = u64::from(part) * u64::from(KEYS_PER_INPUT);
            let numbers = first..set.stable_keys.min(first + u64::from(KEYS_PER_INPUT));
            write_input(&set.path(&format!("stable/{part:04}.csv")), numbers.map(absent_key))
        })?;
        Ok(set)
    }

    pub(super) fn url(&self) -> String {
        format!("file://{}", self.path(NAME).display())
    }

    /// Returns the path of a file in the set's directory.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the hashes of `version` that the corpus has, in the order of the files.
    pub(super) fn present(&self, version: Version) -> impl Iterator<Item = &Wanted> {
        let numbered = self.present.iter().enumerate();
        numbered.filter(move |(position, _)| version.groups().contains(&(position % GROUPS))).map(|(_, wanted)| wanted)
    }

    /// Builds and announces `version`.
    pub(super) fn publish(&self, version: Version) -> Result<()> {
        let added = match version {
            Version::First => 0,
            Version::FewChanges => self.changed_files * ABSENT_PER_PRESENT,
            Version::ManyChanges => self.changed_files * ABSENT_PER_PRESENT + enrichment::MAX_CHANGES as u64,
        };
        let absent = (self.stable_keys..self.stable_keys + added).map(absent_key);
        let present = self.present(version).map(|wanted| wanted.hash.to_string());
        write_input(&self.path("changing.csv"), present.chain(absent))?;

        let mut command = Command::new(binary_dir()?.join("dragnet"));
        command.args(["dataset", "build", "--from", "stable", "--from", "changing.csv"]).current_dir(self.dir.path());
        command.args(["--key", "hash", "--value", "family", "--to", &self.url()]);
        let (output, time) = timed(|| command.output().context("failed to start `dragnet dataset build`"))?;
        ensure!(output.status.success(), "`dragnet dataset build` failed: {}", String::from_utf8_lossy(&output.stderr));
        println!("built {} in {time:.1?}", version.label());
        Ok(())
    }
}

/// Returns a SHA-256 that no file has.
fn absent_key(number: u64) -> String {
    Digest::of(&number.to_le_bytes()).to_string()
}

fn write_input(path: &Path, keys: impl Iterator<Item = String>) -> Result<()> {
    let write = || {
        let mut file = BufWriter::new(File::create(path)?);
        writeln!(file, "hash,family")?;
        for key in keys {
            writeln!(file, "{key},bad")?;
        }
        file.flush()
    };
    write().with_context(|| format!("failed to write {}", path.display()))
}
