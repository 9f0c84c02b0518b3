//! Selects the directories that the demo scans. If the user names none, picks program and library directories on this
//! machine until there is enough data.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use anyhow::Result;
use cli::report::UsageError;

/// Target total size of the selected directories. Selection stops once they reach this size and hold at least
/// `TARGET_FILES` files.
const TARGET_BYTES: u64 = 3 << 29;
const TARGET_FILES: u64 = 5_000;
/// Maximum total size, so that the demo does not take too long.
const MAX_BYTES: u64 = 3 << 30;
/// Minimum size for a subdirectory to become a corpus of its own.
const MIN_CORPUS_BYTES: u64 = 32 << 20;

/// The source of the directories to scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DirSelection {
    /// Select directories automatically.
    Automatic,
    /// Use only the directories given by the user.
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
        Ok(if named.is_empty() { Self::Automatic } else { Self::Explicit(named) })
    }

    /// Returns the directories with their sizes. Blocks while it walks them.
    pub(super) fn resolve(&self) -> Vec<CorpusDir> {
        match self {
            Self::Automatic => choose(),
            Self::Explicit(dirs) => dirs.iter().map(|dir| measure(dir)).collect(),
        }
    }
}

/// A directory with its file count and size.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CorpusDir {
    pub(super) path: PathBuf,
    pub(super) files: u64,
    pub(super) bytes: u64,
}

/// Measures this machine's usual program directories and selects among them.
fn choose() -> Vec<CorpusDir> {
    let mut selector = Selector::default();
    for path in ["/usr/bin", "/usr/sbin", "/usr/libexec"] {
        selector.try_add(measure(Path::new(path)));
    }
    let libraries = ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib64"];
    for path in libraries.into_iter().chain(["/usr/share"]) {
        if !selector.has_enough() {
            selector.try_add(measure(Path::new(path)));
        }
    }
    // Other locations vary between machines, so take the largest that still fit.
    let mut parts: Vec<CorpusDir> = ["/usr/lib", "/opt", "/usr/local", "/usr"]
        .iter()
        .flat_map(|parent| subdirs(Path::new(parent)))
        .map(|path| measure(&path))
        .collect();
    parts.retain(|candidate| candidate.bytes >= MIN_CORPUS_BYTES);
    parts.sort_by(|a, b| b.bytes.cmp(&a.bytes).then_with(|| a.path.cmp(&b.path)));
    for candidate in parts {
        if selector.has_enough() {
            break;
        }
        selector.try_add(candidate);
    }
    selector.selected
}

#[derive(Debug, Default)]
struct Selector {
    selected: Vec<CorpusDir>,
}

impl Selector {
    fn has_enough(&self) -> bool {
        self.bytes() >= TARGET_BYTES
            && self.selected.iter().map(|candidate| candidate.files).sum::<u64>() >= TARGET_FILES
    }

    fn bytes(&self) -> u64 {
        self.selected.iter().map(|candidate| candidate.bytes).sum()
    }

    /// Adds a directory to the selection. Skips it if it is empty, overlaps a selected directory, or would exceed the
    /// total size limit.
    fn try_add(&mut self, candidate: CorpusDir) {
        let overlaps = |other: &CorpusDir| overlap(&other.path, &candidate.path);
        if candidate.files > 0 && self.bytes() + candidate.bytes <= MAX_BYTES && !self.selected.iter().any(overlaps) {
            self.selected.push(candidate);
        }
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
        let name = name(&candidate.path);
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

fn subdirs(parent: &Path) -> Vec<PathBuf> {
    entries(parent).filter(|(_, metadata)| metadata.is_dir()).map(|(path, _)| path).collect()
}

/// Returns the readable entries of a directory, without following links.
fn entries(dir: &Path) -> impl Iterator<Item = (PathBuf, fs::Metadata)> {
    let paths = corpus::atime::read_dir(dir).into_iter().flatten().flatten().map(|name| dir.join(name));
    paths.filter_map(|path| fs::symlink_metadata(&path).ok().map(|metadata| (path, metadata)))
}

/// Counts the files and bytes below a directory. Skips other file systems, symbolic links and unreadable entries.
fn measure(path: &Path) -> CorpusDir {
    let mut candidate = CorpusDir { path: path.to_owned(), files: 0, bytes: 0 };
    // Do not follow links: `/bin` is a link to `/usr/bin` on most systems, and `/usr/lib64` is a link on some.
    let Ok(metadata) = fs::symlink_metadata(path) else { return candidate };
    let device = metadata.dev();
    let mut seen = BTreeSet::new();
    let mut dirs = if metadata.is_dir() { vec![path.to_owned()] } else { Vec::new() };
    while let Some(dir) = dirs.pop() {
        for (path, metadata) in entries(&dir) {
            if metadata.is_dir() && metadata.dev() == device && seen.insert(metadata.ino()) {
                dirs.push(path);
            } else if metadata.is_file() {
                candidate.files += 1;
                candidate.bytes += metadata.len();
            }
        }
    }
    candidate
}

#[cfg(test)]
mod tests {
    use super::*;

    fn corpus_dir(path: &str, files: u64, bytes: u64) -> CorpusDir {
        CorpusDir { path: path.into(), files, bytes }
    }

    #[test]
    fn skips_oversized_overlapping_and_empty_directories() {
        let mut selector = Selector::default();
        selector.try_add(corpus_dir("/usr/bin", 1_000, 1 << 30));
        selector.try_add(corpus_dir("/usr/bin/sub", 10, 10));
        selector.try_add(corpus_dir("/usr", 10_000, 1 << 30));
        selector.try_add(corpus_dir("/usr/lib", 90_000, 4 << 30));
        selector.try_add(corpus_dir("/empty", 0, 0));
        assert!(!selector.has_enough());
        selector.try_add(corpus_dir("/usr/share", 9_000, 1 << 30));
        assert!(selector.has_enough());
        assert_eq!(selector.selected.len(), 2);
    }

    #[test]
    fn corpus_names_are_valid_and_distinct() {
        let long = format!("/srv/{}/sub", "x".repeat(80));
        let paths = ["/usr/bin", "/usr/lib/x86_64-linux-gnu", "/USR/bin", "/incoming", "/", &long, &format!("{long}-")];
        let dirs: Vec<_> = paths.iter().map(|path| corpus_dir(path, 1, 1)).collect();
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
        assert_eq!(DirSelection::new(&[]).unwrap(), DirSelection::Automatic);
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
