//! Creates the inputs of the whole-command benchmark.
//!
//! An input is one file, or one directory that holds only regular files. The programs treat symbolic links and
//! subdirectories differently, so the files are copied without them.

use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::ValueEnum;
use tempfile::TempDir;

use super::many::Options;
use super::samples::{is_pe, shuffled};
use super::{DEFAULT_SAMPLE_MB, SEED, SMALL_FILE_BYTES};
use crate::generate;

const SMALL_FOLDER_FILES: usize = 10;
const LINUX_FILES: usize = 10_000;
pub(super) const PROGRAM_DIR: &str = "/usr/bin";
const LIBRARY_DIRS: [&str; 2] = ["/usr/lib", "/usr/local/lib"];

/// Maximum total size of an input at the default `--sample`. The limits scale in proportion to `--sample`.
const MAX_PROGRAM_BYTES: u64 = 1_000_000_000;
const MAX_LIBRARY_BYTES: u64 = 1_000_000_000;
const MAX_PE_BYTES: u64 = 400_000_000;
const MAX_CAPABILITY_BYTES: u64 = 40_000_000;
const MAX_LOOP_BYTES: u64 = 10_000_000;
const MAX_MOST_MATCH_BYTES: u64 = 250_000_000;
/// Limits a single file to 1/`MAX_FILE_DIVISOR` of the input's size limit. Larger files are skipped, because the scan
/// of one file cannot be spread over several cores.
const MAX_FILE_DIVISOR: u64 = 4;

/// An input that `--inputs` can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum InputKind {
    /// One generated file of 4 KiB
    SmallFile,
    /// 10 generated files of 4 KiB
    SmallFolder,
    /// This machine's programs
    Programs,
    /// This machine's shared libraries
    Libraries,
    /// 10,000 of the files in `--files`
    Linux,
    /// PE files
    Pe,
    /// PE files, with the rules of `--capability-rules`
    Capability,
    /// PE files with appended bytes, so that most match one rule
    MostMatch,
    /// PE files, with a single rule that matches many of them
    OneRule,
    /// Linux files, with a single text rule
    OneRuleLinux,
    /// One generated file, with a single text rule
    OneRuleSmallFile,
    /// PE files, with a single regular expression
    OneRegex,
    /// Linux files, with a single regular expression
    OneRegexLinux,
    /// PE files, with rules for imports, crypto constants and digits
    Frequent,
    /// The same as `capability`, on YARA-X
    YaraX,
    /// The same as `frequent`, on YARA-X
    YaraXFrequent,
    /// PE files, with a loop over every byte, on YARA-X
    YaraXLoop,
}

impl InputKind {
    pub(super) fn uses_yara_x(self) -> bool {
        matches!(self, Self::YaraX | Self::YaraXFrequent | Self::YaraXLoop)
    }
}

/// The file or directory to scan. It is removed on drop.
pub(super) struct Input {
    /// The input's label in the report.
    pub(super) label: String,
    pub(super) path: PathBuf,
    _dir: TempDir,
}

impl Input {
    /// Creates an input under `parent`. Returns `None` if the machine has no files of the given `kind`.
    pub(super) fn create(kind: InputKind, options: &Options, parent: &Path) -> Result<Option<Self>> {
        let dir = tempfile::tempdir_in(parent).context("failed to create a directory for files")?;
        let folder = dir.path().join("files");
        let scaled = |bytes| scaled(bytes, options);
        let bytes = match kind {
            InputKind::SmallFile | InputKind::SmallFolder | InputKind::OneRuleSmallFile => {
                generate::files(&folder, SMALL_FOLDER_FILES, SMALL_FILE_BYTES, SEED)?;
                let (file, _) = shuffled(&[folder])?.pop().context("no file was generated")?;
                let folder = file.parent().context("a generated file has no parent directory")?.to_owned();
                let path = if kind == InputKind::SmallFolder { folder } else { file };
                return Ok(Some(Self { label: kind.to_string(), path, _dir: dir }));
            }
            InputKind::Programs => copy(&[PROGRAM_DIR.into()], |_| true, scaled(MAX_PROGRAM_BYTES), &folder)?,
            InputKind::Libraries => {
                copy(&LIBRARY_DIRS.map(PathBuf::from), is_shared_library, scaled(MAX_LIBRARY_BYTES), &folder)?
            }
            InputKind::Linux | InputKind::OneRuleLinux | InputKind::OneRegexLinux => {
                let files = shuffled(options.files)?.into_iter().take(LINUX_FILES);
                copy_files(files, |_| true, scaled(MAX_PROGRAM_BYTES), &folder)?
            }
            InputKind::YaraXLoop => copy(options.pe, is_pe, scaled(MAX_LOOP_BYTES), &folder)?,
            InputKind::Pe | InputKind::OneRule | InputKind::OneRegex => {
                copy(options.pe, is_pe, scaled(MAX_PE_BYTES), &folder)?
            }
            InputKind::Capability | InputKind::Frequent | InputKind::YaraX | InputKind::YaraXFrequent => {
                copy(options.pe, is_pe, scaled(MAX_CAPABILITY_BYTES), &folder)?
            }
            InputKind::MostMatch => copy(options.pe, is_pe, scaled(MAX_MOST_MATCH_BYTES), &folder)?,
        };
        let label = format!("{kind} ({} MB)", bytes.div_ceil(1_000_000));
        Ok((bytes > 0).then_some(Self { label, path: folder, _dir: dir }))
    }
}

/// Scales a size limit in proportion to `--sample`. `bytes` is the limit at the default sample size.
pub(super) fn scaled(bytes: u64, options: &Options) -> u64 {
    (bytes / DEFAULT_SAMPLE_MB).saturating_mul(options.sample_bytes / 1_000_000)
}

/// Copies up to `max_bytes` of the wanted regular files under `from` into the new directory `to`, and returns their
/// total size. Skips missing directories and unreadable files.
pub(super) fn copy(from: &[PathBuf], is_wanted: fn(&Path) -> bool, max_bytes: u64, to: &Path) -> Result<u64> {
    let from: Vec<_> = from.iter().filter(|dir| dir.is_dir()).cloned().collect();
    copy_files(shuffled(&from)?.into_iter(), is_wanted, max_bytes, to)
}

/// Like [`copy`], for the given paths and sizes.
fn copy_files(
    files: impl Iterator<Item = (PathBuf, u64)>,
    is_wanted: fn(&Path) -> bool,
    max_bytes: u64,
    to: &Path,
) -> Result<u64> {
    fs::create_dir(to).with_context(|| format!("failed to create {}", to.display()))?;
    let mut bytes = 0;
    for (number, (path, size)) in files.enumerate() {
        let fits = size <= (max_bytes - bytes).min(max_bytes / MAX_FILE_DIVISOR);
        if fits
            && is_wanted(&path)
            && let Ok(mut original) = File::open(&path)
        {
            // Names may repeat across directories.
            let copy = to.join(format!("{number}-{}", path.file_name().unwrap_or_default().display()));
            let copied = File::create(copy).and_then(|mut copy| std::io::copy(&mut original, &mut copy));
            copied.with_context(|| format!("failed to copy {}", path.display()))?;
            bytes += size;
        }
    }
    flush(to)?;
    Ok(bytes)
}

/// Flushes the file system of `dir`, so that writeback does not slow down the first rounds.
pub(super) fn flush(dir: &Path) -> Result<()> {
    let flushed = File::open(dir).and_then(|dir| Ok(rustix::fs::syncfs(dir)?));
    flushed.with_context(|| format!("failed to flush {}", dir.display()))
}

/// Returns whether the file is named like `libz.so` or `libz.so.1.2`.
fn is_shared_library(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.trim_end_matches(|character: char| character == '.' || character.is_ascii_digit()).ends_with(".so")
}

impl fmt::Display for InputKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SmallFile => "one small file",
            Self::SmallFolder => "a small folder",
            Self::Programs => PROGRAM_DIR,
            Self::Libraries => "shared libraries",
            Self::Pe => "PE files",
            Self::Capability => "capability rules",
            Self::MostMatch => "most files match one rule",
            Self::OneRule => "one string, PE files",
            Self::Linux => "Linux files",
            Self::OneRuleLinux => "one string, Linux files",
            Self::OneRuleSmallFile => "one string, one small file",
            Self::OneRegex => "one regular expression, PE files",
            Self::OneRegexLinux => "one regular expression, Linux files",
            Self::Frequent => "constants and digits",
            Self::YaraX => "capability rules on YARA-X",
            Self::YaraXFrequent => "constants and digits on YARA-X",
            Self::YaraXLoop => "a loop on YARA-X",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_libraries_without_links_or_subdirectories() {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::create_dir(from.path().join("below")).unwrap();
        for name in ["libz.so.1.2", "below/libz.so.1.2", "libz.a", "ld.so.conf"] {
            fs::write(from.path().join(name), "12345").unwrap();
        }
        std::os::unix::fs::symlink("libz.so.1.2", from.path().join("libz.so")).unwrap();
        let to = to.path().join("files");
        assert_eq!(copy(&[from.path().to_owned()], is_shared_library, 1_000, &to).unwrap(), 10);
        let is_file: Vec<_> = fs::read_dir(to).unwrap().map(|it| it.unwrap().file_type().unwrap().is_file()).collect();
        assert_eq!(is_file, [true, true]);
    }
}
