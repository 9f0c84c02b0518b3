//! Follows rules in a file or directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, mem,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use clamd::{Rules, Ruleset};
use local_scan::{ListedFile, Walk};

use super::UnknownNames;
use crate::{
    commands::rules::{Options, compile_for_scanners},
    report::{AlreadyReported, notify},
};

/// Number of checks after which unchanged rules that failed to load are tried again. The cause may have been
/// temporary, such as a lack of memory.
const RETRY_CHECKS: u32 = 60;

/// The inode, size and change time of each file.
type Snapshot = BTreeMap<PathBuf, (u64, u64, i64, i64)>;

pub(super) struct FileRules<'a> {
    path: &'a Path,
    options: &'a Options,
    unknown_names: UnknownNames,
    json: bool,
    rules: Rules,
    /// The paths that the rule files include, whether or not they exist.
    includes: BTreeSet<PathBuf>,
    /// The files at the last check, and before the last attempt to load them.
    seen: Snapshot,
    attempted: Snapshot,
    /// Number of checks since that attempt, if it failed.
    failed_checks: Option<u32>,
}

impl<'a> FileRules<'a> {
    pub(super) fn new(path: &'a Path, options: &'a Options, unknown_names: UnknownNames, json: bool) -> Self {
        let (rules, includes, seen, attempted) = Default::default();
        Self { path, options, unknown_names, json, rules, includes, seen, attempted, failed_checks: None }
    }

    /// Returns the current rules. Changed files are loaded once two calls in a row have seen the same, so that an
    /// update in progress is not.
    pub(super) fn current(&mut self) -> Result<Rules> {
        let snapshot = self.snapshot();
        let is_settled = mem::replace(&mut self.seen, snapshot) == self.seen;
        self.failed_checks = self.failed_checks.map(|checks| checks.saturating_add(1));
        if self.rules.rulesets.is_empty() {
            self.load()?;
        } else if is_settled && (self.seen != self.attempted || self.failed_checks >= Some(RETRY_CHECKS)) {
            let error = self.load().err();
            self.failed_checks = error.as_ref().map(|_| 0);
            error.filter(|it| !it.is::<AlreadyReported>()).inspect(|error| notify(format!("error: {error:#}")));
        }
        ensure!(self.failed_checks.is_none(), "fix {}; {} stays in use", self.path.display(), self.rules.version());
        Ok(self.rules.clone())
    }

    /// Makes [`Self::current`] load the files again, even if they look unchanged.
    pub(super) fn invalidate(&mut self) {
        self.attempted.clear();
    }

    fn load(&mut self) -> Result<()> {
        self.includes = includes_of(self.seen.keys().cloned().collect());
        self.attempted = self.snapshot();
        let compiled = compile_for_scanners(self.path, self.options, self.json)?;
        self.unknown_names.warn("rules", &compiled.artifact, &types::DisabledRules::default());
        super::warn_about_datasets("rules", &compiled.artifact);
        let units = self.unknown_names.apply(compiled.program);
        let old = self.rules.rulesets.first();
        if old.is_none_or(|old| old.units.bytes() != units.bytes()) {
            let (version, owners) = (old.map_or(0, |old| old.version) + 1, rules::all_owners(&compiled.artifact));
            let has_rules = rules::has_enabled_rules(&compiled.artifact, &types::DisabledRules::default());
            self.rules.rulesets = vec![Ruleset { name: "rules".to_owned(), version, units, owners, has_rules }.into()];
        }
        Ok(())
    }

    fn snapshot(&self) -> Snapshot {
        let (mut paths, mut links) = (Vec::new(), Vec::new());
        let mut add = |file: ListedFile| {
            paths.push(file.path);
            true
        };
        let walk = Walk { recursive: true, follow_links: self.options.follow_links };
        walk.visit(self.path, &mut add, &mut |skipped, _| links.push(skipped.to_owned()));
        let is_rule_file =
            |path: &PathBuf| rules::is_rule_path(&path.file_name().unwrap_or_default().to_string_lossy());
        let paths = paths.into_iter().chain(links).filter(is_rule_file).chain([self.path.to_owned()]);
        let identify = |path: PathBuf| {
            let file = fs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
            Some((path, (file.ino(), file.size(), file.ctime(), file.ctime_nsec())))
        };
        paths.chain(self.includes.iter().cloned()).filter_map(identify).collect()
    }
}

/// Returns the paths that `files` include, directly or indirectly.
fn includes_of(mut files: Vec<PathBuf>) -> BTreeSet<PathBuf> {
    let (mut includes, mut visited) = (BTreeSet::new(), BTreeSet::new());
    while let Some(file) = files.pop() {
        let is_readable =
            fs::metadata(&file).is_ok_and(|it| it.is_file() && it.len() <= types::MAX_RULESET_BYTES as u64);
        let Some(target) = file.canonicalize().ok().filter(|it| is_readable && visited.insert(it.clone())) else {
            continue;
        };
        let bytes = fs::read(&target).unwrap_or_default();
        let text = types::text::from_utf16(&bytes).unwrap_or_else(|| String::from_utf8_lossy(&bytes).into_owned());
        for name in rules::include_names(&text) {
            let paths = [&file, &target].map(|including| including.with_file_name(name.replace('\\', "/")));
            includes.extend(paths.clone());
            files.extend(paths);
        }
    }
    includes
}
