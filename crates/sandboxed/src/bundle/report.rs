//! Reports what was read from a bundle, and what was skipped.

use std::{collections::BTreeSet, ffi::OsStr, path::PathBuf};

use rules::{HashList, RuleLoader};
use types::{FeedReport, RulesetArtifact, SkippedSource};

use super::Contents;

/// Returns a message for each hash list among the files that only an `include` directive would load.
///
/// An unusable list counts only if it is named like a table, because a README may quote a hash too.
pub(super) fn unloaded_lists(includes: &Contents) -> Vec<String> {
    let describe = |(path, content): (&PathBuf, &Vec<u8>)| {
        let name = path.to_str().filter(|name| rules::is_visible_path(name))?;
        let is_table = |extension: &OsStr| ["csv", "tsv"].iter().any(|it| extension.eq_ignore_ascii_case(it));
        match HashList::parse(content) {
            Ok(Some(_)) => Some(format!("{name}: a hash list beside rule files is not loaded; give it its own feed")),
            Err(reason) if path.extension().is_some_and(is_table) => Some(format!("{name}: {reason}")),
            Ok(None) | Err(_) => None,
        }
    };
    includes.iter().filter_map(describe).collect()
}

/// Describes `artifact`, whose sources `loader` has loaded. `unloaded` is the result of [`unloaded_lists`].
pub(super) fn of(loader: &RuleLoader, artifact: &RulesetArtifact, unloaded: Vec<String>) -> FeedReport {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let files: BTreeSet<_> = artifact.units.iter().map(|unit| unit.source).collect();
    let rules: usize = artifact.units.iter().map(|unit| unit.rules.len()).sum();
    let of_lists = loader.skipped_files().map(|problem| problem.message);
    let of_rules = SkippedSource::from_sources(&artifact.sources).into_iter().map(|skipped| skipped.to_string());
    FeedReport {
        files: count(files.len()),
        hashes: count(loader.hash_count()),
        rules: count(rules.saturating_sub(loader.hash_count())),
        skipped: of_lists.chain(of_rules).chain(unloaded).collect(),
        skipped_omitted: 0,
    }
}
