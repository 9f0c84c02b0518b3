//! Warns about the running rules that a push stops, because `--skip-invalid` skips them.

use std::collections::BTreeSet;

use types::{RulesetArtifact, SkippedSource};

use super::weak;
use crate::{render::plural, report::notify};

/// Returns the names of the rules of `current` that `pushed` lacks, and that are among or in its `skipped` parts.
pub(super) fn find(current: &RulesetArtifact, pushed: &RulesetArtifact, skipped: &[SkippedSource]) -> Vec<String> {
    if skipped.is_empty() {
        return Vec::new();
    }
    let named: BTreeSet<_> = skipped.iter().filter_map(|part| part.rule.as_deref()).collect();
    let files: BTreeSet<_> = skipped.iter().filter(|part| part.rule.is_none()).map(|part| &part.file).collect();
    let (running, remaining) = (rules::all_owners(current), rules::all_owners(pushed));
    let ended = running.iter().filter(|(namespace, rule, _)| remaining.get(namespace, rule).is_none());
    let stopped =
        ended.filter(|(namespace, rule, _)| named.contains(rule) || files.contains(&current.path_of(namespace)));
    stopped.map(|(_, rule, _)| rule.to_owned()).collect()
}

pub(super) fn warn(stopped: &[String]) {
    if !stopped.is_empty() {
        let names = weak::list(&Vec::from_iter(stopped.iter().map(String::as_str)));
        notify(format!("warning: skipping {} that ran until now: {names}", plural(stopped.len() as u64, "rule")));
        notify("the findings of skipped rules end, and their files may become clean; fix the rules and push again");
    }
}
