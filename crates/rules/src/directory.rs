//! Selects the rule files in a directory, and reports skipped files that the user may have meant to load.
//!
//! The extensions `.yar` and `.yara` match case-insensitively. Hidden files and directories are skipped, such as `.git`
//! and the `..data` of a mounted ConfigMap. Symbolic links within the directory are followed, as ConfigMaps require,
//! and a file with several paths is loaded once.
//!
//! Links that point outside the directory are reported but not followed, unless the user opts in. Otherwise an
//! untrusted repository could expose any local file.

use std::{
    collections::{HashSet, VecDeque},
    ffi::OsStr,
    fs,
    io::Read as _,
    path::{Path, PathBuf},
};

use crate::{HashList, HashListError, LoadError, Problem, Severity, encoding, lexer::rule_names};

/// Extensions that other tools use for rules.
const OTHER_EXTENSIONS: [&str; 3] = ["yr", "rule", "rules"];
/// Extensions under which hash lists are published.
const LIST_EXTENSIONS: [&str; 9] = ["csv", "hdb", "hsb", "json", "md5", "sha1", "sha256", "tsv", "txt"];
/// The reason why a file with another extension is skipped.
pub(crate) const WRONG_EXTENSION: &str = "only files that end in .yar or .yara are loaded";
/// Maximum number of files to inspect when a directory has no `.yar` or `.yara` files. The inspection looks for rule
/// files with the wrong extension.
const MAX_INSPECTED_FILES: usize = 100;
/// Maximum number of files to inspect for hash lists beside rule files.
const MAX_INSPECTED_LISTS: usize = 1_000;
/// Number of bytes to read from a file to check whether the user may have meant to load it.
const INSPECTED_BYTES: u64 = 64 << 10;

/// How to handle symbolic links that point outside the directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SymlinkPolicy {
    Report,
    Follow,
}

#[derive(Default)]
pub(crate) struct Listing {
    /// Canonical paths of the directories that may be read. The root comes first. The rest are the targets of symbolic
    /// links that were followed.
    pub(crate) roots: Vec<PathBuf>,
    /// Rule files, sorted by path and without duplicates.
    pub(crate) files: Vec<RuleFile>,
    /// Skipped files that the user may have meant to load, with the reason.
    pub(crate) skipped: Vec<SkippedFile>,
}

pub(crate) struct RuleFile {
    /// The path shown to the user.
    pub(crate) path: PathBuf,
    pub(crate) canonical: PathBuf,
}

pub(crate) struct SkippedFile {
    pub(crate) path: PathBuf,
    pub(crate) reason: String,
    pub(crate) hint: &'static str,
}

impl SkippedFile {
    pub(crate) fn problem(&self) -> Problem {
        let path = display_path(&self.path);
        let message = format!("{path} is skipped: {}", self.reason);
        Problem::for_file(&path, Severity::Warning, message).with_hint(Some(self.hint.to_owned()))
    }
}

/// Walks a directory. `root` is its canonical path.
pub(crate) fn walk(dir: &Path, root: PathBuf, links: SymlinkPolicy) -> Result<Listing, LoadError> {
    let found = Listing { roots: vec![root.clone()], ..Listing::default() };
    let mut walk =
        Walk { policy: links, found, other_files: Vec::new(), links: VecDeque::new(), visited: HashSet::new() };
    walk.visit_dir(dir, &root)?;
    // Follow links last, so that a file is listed under its real name.
    while let Some(link) = walk.links.pop_front() {
        walk.visit_link(link)?;
    }
    let Walk { mut found, other_files, .. } = walk;
    if found.files.is_empty() {
        found.skipped.extend(other_files.iter().take(MAX_INSPECTED_FILES).filter_map(|path| inspect(path)));
    } else {
        let lists = other_files.iter().filter(|path| has_extension(path, &LIST_EXTENSIONS)).take(MAX_INSPECTED_LISTS);
        found.skipped.extend(lists.filter_map(|path| skipped_list(path, &read_start(path)?)));
        found
            .skipped
            .extend(other_files.into_iter().filter(|path| has_extension(path, &OTHER_EXTENSIONS)).map(wrong_extension));
    }
    found.files.sort_by(|a, b| a.path.cmp(&b.path));
    found.skipped.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}

struct Walk {
    policy: SymlinkPolicy,
    found: Listing,
    /// Files without a rule extension.
    other_files: Vec<PathBuf>,
    /// Links that have not been followed yet.
    links: VecDeque<PathBuf>,
    /// Canonical paths of visited files and directories.
    visited: HashSet<PathBuf>,
}

impl Walk {
    /// Visits a directory recursively. Symbolic links are queued instead of followed, so the recursion cannot go deeper
    /// than the directory tree.
    fn visit_dir(&mut self, dir: &Path, canonical: &Path) -> Result<(), LoadError> {
        if !self.visited.insert(canonical.to_owned()) {
            return Ok(());
        }
        let failed = |source| LoadError::Read { path: display_path(dir), source };
        let mut entries = fs::read_dir(dir).map_err(failed)?.collect::<Result<Vec<_>, _>>().map_err(failed)?;
        entries.sort_by_cached_key(fs::DirEntry::file_name);
        for entry in entries {
            let name = entry.file_name();
            if name.as_encoded_bytes().starts_with(b".") {
                continue;
            }
            let (path, kind) = (entry.path(), entry.file_type().map_err(failed)?);
            if kind.is_dir() {
                self.visit_dir(&path, &canonical.join(&name))?;
            } else if kind.is_symlink() {
                self.links.push_back(path);
            } else {
                self.visit_file(path, canonical.join(&name), kind.is_file());
            }
        }
        Ok(())
    }

    fn visit_file(&mut self, path: PathBuf, canonical: PathBuf, is_regular: bool) {
        match (is_rule_file(&path), is_regular) {
            (true, true) if self.visited.insert(canonical.clone()) => {
                self.found.files.push(RuleFile { path, canonical })
            }
            (true, false) => self.skip(path, "it is not a regular file", "copy its content to a regular file"),
            (false, true) => self.other_files.push(path),
            (true, true) | (false, false) => {}
        }
    }

    fn visit_link(&mut self, path: PathBuf) -> Result<(), LoadError> {
        let Some((target, metadata)) = path.canonicalize().ok().zip(fs::metadata(&path).ok()) else {
            self.skip(path, "it is a broken symbolic link", "fix or remove the link");
            return Ok(());
        };
        let is_relevant = metadata.is_dir() || is_rule_file(&path);
        let is_inside = self.found.roots.iter().any(|root| target.starts_with(root));
        if is_relevant && !is_inside && self.policy == SymlinkPolicy::Report {
            let reason = format!("it links to {}, outside the directory", display_path(&target));
            self.skip(path, &reason, "pass --follow-links to load it, or copy the target into the directory");
            return Ok(());
        }
        if is_relevant && !is_inside {
            // Allow the linked file's directory, where its includes are resolved.
            let dir = if metadata.is_dir() { Some(target.as_path()) } else { target.parent() };
            self.found.roots.extend(dir.map(Path::to_owned));
        }
        if metadata.is_dir() {
            return self.visit_dir(&path, &target);
        }
        self.visit_file(path, target, metadata.is_file());
        Ok(())
    }

    fn skip(&mut self, path: PathBuf, reason: &str, hint: &'static str) {
        self.found.skipped.push(SkippedFile { path, reason: reason.to_owned(), hint });
    }
}

/// Returns whether `path` counts as a rule file when a directory is loaded. The path must be relative to that directory
/// and use `/` as its separator.
pub fn is_rule_path(path: &str) -> bool {
    is_rule_file(Path::new(path)) && is_visible_path(path)
}

/// Like [`is_rule_path`], but for the extensions that other tools use for rules. Such files are reported, not loaded.
pub fn is_other_rule_path(path: &str) -> bool {
    has_extension(Path::new(path), &OTHER_EXTENSIONS) && is_visible_path(path)
}

/// Like [`is_rule_path`], but for the extensions of files that may be hash lists.
pub fn is_list_path(path: &str) -> bool {
    has_extension(Path::new(path), &["csv", "tsv", "txt", "json", "md5", "sha1", "sha256"]) && is_visible_path(path)
}

/// Returns whether no part of a relative path is hidden or empty.
pub fn is_visible_path(path: &str) -> bool {
    path.split('/').all(|name| !name.is_empty() && !name.starts_with('.'))
}

fn is_rule_file(path: &Path) -> bool {
    has_extension(path, &["yar", "yara"])
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension()
        .and_then(OsStr::to_str)
        .is_some_and(|actual| extensions.iter().any(|extension| actual.eq_ignore_ascii_case(extension)))
}

fn wrong_extension(path: PathBuf) -> SkippedFile {
    let reason = WRONG_EXTENSION.to_owned();
    SkippedFile { path, reason, hint: "rename it, or include it in a file that is loaded" }
}

/// Detects a file that the user probably meant to load, although it lacks a `.yar` or `.yara` extension. Returns an
/// explanation of why it was skipped.
///
/// Called only for directories without rule files.
fn inspect(path: &Path) -> Option<SkippedFile> {
    let start = read_start(path)?;
    if let Some(format) = encoding::detect_non_text(&start) {
        return Some(SkippedFile { path: path.to_owned(), reason: format.description.to_owned(), hint: format.hint });
    }
    let has_rules = || !rule_names(&String::from_utf8_lossy(&start)).is_empty();
    skipped_list(path, &start).or_else(|| has_rules().then(|| wrong_extension(path.to_owned())))
}

/// Explains how to load a file if `start`, its beginning, is that of a hash list.
fn skipped_list(path: &Path, start: &[u8]) -> Option<SkippedFile> {
    let is_list = match HashList::parse(start) {
        Ok(list) => list.is_some(),
        // The beginning of a long JSON file is not valid by itself.
        Err(error) => error == HashListError::Markup && has_extension(path, &["json"]),
    };
    let hint = "to load this hash list, pass its own path, or rename it";
    is_list.then(|| SkippedFile { hint, ..wrong_extension(path.to_owned()) })
}

fn read_start(path: &Path) -> Option<Vec<u8>> {
    let mut start = Vec::new();
    fs::File::open(path).ok()?.take(INSPECTED_BYTES).read_to_end(&mut start).ok()?;
    Some(types::text::to_utf8(&start))
}

pub(crate) fn display_path(path: &Path) -> String {
    path.display().to_string()
}
