//! Selects sample files and copies them, so that all programs read the same files from the page cache.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use testkit::Rng;

use crate::generate;

const SMALL_FILES: u64 = 20_000;
const SMALL_FILE_BYTES: usize = 4 << 10;
const SEED: u64 = 20_240_301;
/// A file is skipped if it is larger than the sample's size divided by this number. Such a file would dominate the
/// sample.
const MAX_FILE_DIVISOR: u64 = 32;
const SUBSET_DIR: &str = "part";
const REST_DIR: &str = "rest";

pub(super) struct Sample {
    /// The sample's label in the report.
    pub(super) label: &'static str,
    pub(super) dir: PathBuf,
    pub(super) all: Amount,
    /// A subdirectory with a subset of the sample. The baseline programs scan only this subset, because the whole
    /// sample would take minutes.
    pub(super) subset: PathBuf,
    pub(super) subset_amount: Amount,
    /// A file that lists the subset's paths, one per line.
    pub(super) list: PathBuf,
    /// Target speedup over `yara` and `yr`.
    pub(super) target: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amount {
    files: u64,
    bytes: u64,
}

impl Sample {
    /// Creates a sample by copying up to `bytes` bytes of files from `from`. Files are chosen by a hash of their paths.
    /// One in `divisor` files goes into the subset that the baseline programs scan.
    pub(super) fn collect(
        label: &'static str,
        target: f64,
        from: &[PathBuf],
        (bytes, divisor): (u64, usize),
        is_wanted: fn(&Path) -> bool,
        to: &Path,
    ) -> Result<Option<Self>> {
        let files = shuffled(from)?;
        let dir = to.join(label.replace(' ', "-"));
        let (mut remaining, mut count) = (bytes, 0);
        for (path, size) in files {
            if size > remaining.min(bytes / MAX_FILE_DIVISOR) || !is_wanted(&path) {
                continue;
            }
            remaining -= size;
            let below = dir.join(if count % divisor == 0 { SUBSET_DIR } else { REST_DIR });
            count += 1;
            let copy = below.join(path.strip_prefix("/").unwrap_or(&path));
            fs::create_dir_all(copy.parent().context("the destination path has no parent directory")?)?;
            fs::copy(&path, &copy).with_context(|| format!("failed to copy {}", path.display()))?;
        }
        if !dir.is_dir() {
            return Ok(None);
        }
        Self::from_dir(label, target, dir).map(Some)
    }

    /// Generates a sample of 4 KiB files that are half text and half random bytes.
    pub(super) fn small(target: f64, (bytes, divisor): (u64, usize), to: &Path) -> Result<Self> {
        let dir = to.join("small");
        let count = usize::try_from((bytes / SMALL_FILE_BYTES as u64).clamp(1, SMALL_FILES))?;
        let subset_amount = count.div_ceil(divisor);
        generate::files(&dir.join(SUBSET_DIR), subset_amount, SMALL_FILE_BYTES, SEED)?;
        generate::files(&dir.join(REST_DIR), count - subset_amount, SMALL_FILE_BYTES, SEED + 1)?;
        Self::from_dir("files of 4 KiB", target, dir)
    }

    fn from_dir(label: &'static str, target: f64, dir: PathBuf) -> Result<Self> {
        let (mut all, mut files) = (Vec::new(), Vec::new());
        let subset = dir.join(SUBSET_DIR);
        self::list(&dir, &mut all)?;
        self::list(&subset, &mut files)?;
        ensure!(!files.is_empty(), "there are no files in {}", subset.display());
        let paths: Vec<_> = files.iter().map(|(path, _)| path.display().to_string()).collect();
        let list = dir.with_extension("list");
        fs::write(&list, paths.join("\n") + "\n").with_context(|| format!("failed to write {}", list.display()))?;
        let (all, subset_amount) = (Amount::from_files(&all), Amount::from_files(&files));
        println!("{label}: {} files, {} bytes; the peers scan {} of them", all.files, all.bytes, subset_amount.files);
        Ok(Self { label, dir, all, subset, subset_amount, list, target })
    }
}

impl Amount {
    fn from_files(files: &[(PathBuf, u64)]) -> Self {
        Self { files: files.len() as u64, bytes: files.iter().map(|(_, size)| size).sum() }
    }

    /// Returns the amount to divide by elapsed time, and the unit of the resulting throughput: files/s for a sample of
    /// 4 KiB files, and MB/s otherwise.
    #[expect(clippy::cast_precision_loss, reason = "byte counts stay far below 2^53")]
    pub(super) fn with_unit(self) -> (f64, &'static str) {
        if self.bytes == self.files * SMALL_FILE_BYTES as u64 {
            (self.files as f64, "files/s")
        } else {
            (self.bytes as f64 / 1e6, "MB/s")
        }
    }
}

/// Returns the files in these directories and their sizes, in a deterministic pseudorandom order.
pub(crate) fn shuffled(from: &[PathBuf]) -> Result<Vec<(PathBuf, u64)>> {
    let mut files = Vec::new();
    from.iter().try_for_each(|dir| list(dir, &mut files))?;
    files.sort_by_cached_key(|(path, _)| {
        let bytes = path.as_os_str().as_encoded_bytes();
        bytes.iter().fold(SEED, |hash, byte| Rng::new(hash ^ u64::from(*byte)).next_u64())
    });
    Ok(files)
}

/// Returns whether a file is readable, and starts like an ELF or PE file.
pub(super) fn is_program(path: &Path) -> bool {
    let mut start = [0; 4];
    let is_read = File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok();
    is_read && (&start == b"\x7fELF" || start.starts_with(b"MZ"))
}

pub(super) fn is_pe(path: &Path) -> bool {
    let mut start = [0; 2];
    File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok() && &start == b"MZ"
}

/// Lists regular files and their sizes recursively. Skips empty files, and paths that are not UTF-8 or contain a
/// newline.
fn list(dir: &Path, files: &mut Vec<(PathBuf, u64)>) -> Result<()> {
    for entry in fs::read_dir(dir).with_context(|| format!("failed to list {}", dir.display()))? {
        let entry = entry.with_context(|| format!("failed to list {}", dir.display()))?;
        let path = entry.path();
        let Ok(metadata) = fs::symlink_metadata(&path) else { continue }; // deleted since the listing
        if metadata.is_dir() {
            list(&path, files)?;
        } else if metadata.is_file() && metadata.len() > 0 && path.to_str().is_some_and(|path| !path.contains('\n')) {
            files.push((path, metadata.len()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_is_deterministic_and_within_its_size() {
        let (from, one, other) =
            (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        generate::files(from.path(), 80, 100, 7).unwrap();
        fs::write(from.path().join("large"), vec![0; 900]).unwrap();
        let sample = |to: &Path| {
            let (from, limits) = ([from.path().to_owned()], (4_000, 4));
            let sample = Sample::collect("some files", 1.0, &from, limits, |_| true, to).unwrap().unwrap();
            assert_eq!(sample.all, Amount { files: 40, bytes: 4_000 });
            assert_eq!(sample.subset_amount, Amount { files: 10, bytes: 1_000 });
            fs::read_to_string(sample.list).unwrap().replace(&to.display().to_string(), "")
        };
        assert_eq!(sample(one.path()), sample(other.path()));
        let pe = Sample::collect("PE files", 1.0, &[from.path().to_owned()], (4_000, 4), is_pe, one.path());
        assert!(pe.unwrap().is_none());
    }
}
