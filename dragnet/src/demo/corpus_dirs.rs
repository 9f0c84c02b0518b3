//! Selects, measures and names the directories that the demo scans.

use std::{
    collections::BTreeSet,
    fs,
    iter::Sum,
    ops::Add,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use anyhow::Result;
use cli::report::UsageError;

use super::sample;

/// The source of the directories to scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DirSelection {
    /// Scan a sample of this machine's programs and libraries.
    Sample,
    /// Scan the directories given by the user, completely and in place.
    Explicit(Vec<PathBuf>),
}

impl DirSelection {
    /// Validates the `--corpus-dir` arguments. Rejects non-directories, overlapping directories and the root directory.
    pub(super) fn new(dirs: &[PathBuf]) -> Result<Self> {
        let mut named: Vec<PathBuf> = Vec::new();
        for dir in dirs {
            let invalid = |reason: &str| UsageError(format!("--corpus-dir {}: {reason}", dir.display()));
            let path = fs::canonicalize(dir).map_err(|error| invalid(&error.to_string()))?;
            if !path.is_dir() {
                return Err(invalid("not a directory").into());
            }
            if named.iter().any(|other| overlap(other, &path)) {
                return Err(invalid("overlaps another directory").into());
            }
            if path.parent().is_none() {
                return Err(invalid("the root directory is not allowed; use its subdirectories").into());
            }
            named.push(path);
        }
        Ok(if named.is_empty() { Self::Sample } else { Self::Explicit(named) })
    }

    /// Returns the directories with their sizes. A sample is copied to `sample_dir`. Blocks.
    pub(super) fn resolve(&self, sample_dir: &Path) -> Result<Vec<CorpusDir>> {
        match self {
            Self::Sample => sample::copy(&sample::SOURCES, sample_dir, sample::LIMIT),
            Self::Explicit(dirs) => Ok(dirs.iter().map(|dir| CorpusDir::whole(dir)).collect()),
        }
    }
}

/// A directory that becomes a corpus.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CorpusDir {
    /// The directory that the files come from.
    pub(super) source: PathBuf,
    /// The size of `source`.
    pub(super) total: Amount,
    /// The directory to scan: `source` itself, or a sample of it.
    pub(super) path: PathBuf,
    /// The size of `path`.
    pub(super) scanned: Amount,
    /// The original locations of the scanned files: `source` itself, or each file of the sample.
    pub(super) originals: Vec<PathBuf>,
}

impl CorpusDir {
    fn whole(dir: &Path) -> Self {
        let total = Amount::of(&files_below(dir));
        Self { source: dir.into(), total, path: dir.into(), scanned: total, originals: vec![dir.into()] }
    }
}

/// A number of files and their total size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Amount {
    pub(super) files: u64,
    pub(super) bytes: u64,
}

impl Amount {
    pub(super) fn of(files: &[(PathBuf, u64)]) -> Self {
        files.iter().map(|&(_, bytes)| Self { files: 1, bytes }).sum()
    }

    /// Returns whether this is at least `other`, in both files and bytes.
    pub(super) fn contains(self, other: Self) -> bool {
        self.files >= other.files && self.bytes >= other.bytes
    }
}

impl Add for Amount {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { files: self.files + other.files, bytes: self.bytes.saturating_add(other.bytes) }
    }
}

impl Sum for Amount {
    fn sum<I: Iterator<Item = Self>>(amounts: I) -> Self {
        amounts.fold(Self::default(), Add::add)
    }
}

fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// Returns a corpus name for each directory, such as `usr-lib-x86-64-linux-gnu` for `/usr/lib/x86_64-linux-gnu`.
/// Duplicates and names in `taken` get a numeric suffix.
pub(super) fn names(dirs: &[CorpusDir], taken: &[&str]) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for candidate in dirs {
        let name = name(&candidate.source);
        let numbered = (2..).map(|number| {
            let number = format!("-{number}");
            let prefix_len = name.len().min(types::Name::MAX_LEN - number.len());
            format!("{}{number}", name[..prefix_len].trim_end_matches('-'))
        });
        let mut candidates = std::iter::once(name.clone()).chain(numbered);
        let free = |name: &String| !names.contains(name) && !taken.contains(&name.as_str());
        names.extend(candidates.find(free));
    }
    names
}

/// Converts a path to a corpus name. A long path is truncated at the start, because the end is more specific.
fn name(path: &Path) -> String {
    let text: String = path
        .to_string_lossy()
        .to_lowercase()
        .chars()
        .map(|c| if c.is_ascii_lowercase() || c.is_ascii_digit() { c } else { '-' })
        .collect();
    let name = text[text.len().saturating_sub(types::Name::MAX_LEN)..].trim_matches('-');
    if name.is_empty() { "place".to_owned() } else { name.to_owned() }
}

/// Returns the readable entries of a directory, without following links.
fn entries(dir: &Path) -> impl Iterator<Item = (PathBuf, fs::Metadata)> {
    let paths = corpus::atime::read_dir(dir).into_iter().flatten().flatten().map(|name| dir.join(name));
    paths.filter_map(|path| fs::symlink_metadata(&path).ok().map(|metadata| (path, metadata)))
}

/// Returns the path and size of each file below a directory. Skips other file systems, symbolic links and unreadable
/// directories.
pub(super) fn files_below(path: &Path) -> Vec<(PathBuf, u64)> {
    let mut files = Vec::new();
    // Do not follow links: `/bin` is a link to `/usr/bin` on most systems, and `/usr/lib64` is a link on some.
    let Ok(metadata) = fs::symlink_metadata(path) else { return files };
    let device = metadata.dev();
    let mut seen = BTreeSet::new();
    let mut dirs = if metadata.is_dir() { vec![path.to_owned()] } else { Vec::new() };
    while let Some(dir) = dirs.pop() {
        for (path, metadata) in entries(&dir) {
            if metadata.is_dir() && metadata.dev() == device && seen.insert(metadata.ino()) {
                dirs.push(path);
            } else if metadata.is_file() {
                files.push((path, metadata.len()));
            }
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    fn corpus_dir(source: &str) -> CorpusDir {
        let (total, scanned) = (Amount::default(), Amount::default());
        CorpusDir { source: source.into(), total, path: "/copy".into(), scanned, originals: Vec::new() }
    }

    #[test]
    fn corpus_names_are_valid_and_distinct() {
        let long = format!("/srv/{}/sub", "x".repeat(80));
        let paths = ["/usr/bin", "/usr/lib/x86_64-linux-gnu", "/USR/bin", "/incoming", "/", &long, &format!("{long}-")];
        let dirs: Vec<_> = paths.iter().map(|path| corpus_dir(path)).collect();
        let names = names(&dirs, &["incoming"]);
        assert_eq!(names[..5], ["usr-bin", "usr-lib-x86-64-linux-gnu", "usr-bin-2", "incoming-2", "place"]);
        assert!(names[5].ends_with("x-sub"), "{names:?}");
        assert!(names.iter().all(|name| types::Name::new(name).is_ok()), "{names:?}");
        let distinct: BTreeSet<_> = names.iter().collect();
        assert_eq!(distinct.len(), paths.len(), "{names:?}");
    }

    #[test]
    fn explicit_paths_must_be_disjoint_directories() {
        let dir = tempfile::tempdir().unwrap();
        let (one, two, file) = (dir.path().join("one"), dir.path().join("two"), dir.path().join("file"));
        [&one, &two].into_iter().for_each(|path| fs::create_dir(path).unwrap());
        fs::write(&file, "x").unwrap();
        assert_eq!(DirSelection::new(&[]).unwrap(), DirSelection::Sample);
        let DirSelection::Explicit(named) = DirSelection::new(&[one.clone(), two.clone()]).unwrap() else {
            panic!("expected explicit directories")
        };
        assert_eq!(named.len(), 2);
        for (args, reason) in [
            (vec![file], "not a directory"),
            (vec![dir.path().join("nowhere")], "nowhere"),
            (vec![one.clone(), dir.path().to_owned()], "overlaps"),
            (vec![two.clone(), two], "overlaps"),
            (vec!["/".into()], "root directory"),
        ] {
            let text = DirSelection::new(&args).unwrap_err().to_string();
            assert!(text.contains("--corpus-dir") && text.contains(reason), "{text}");
        }
    }
}
