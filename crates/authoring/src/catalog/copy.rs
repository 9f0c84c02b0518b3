//! Copies rules out of a ruleset, together with the imports and the rules that they need to compile.

use std::collections::BTreeSet;

use types::{RuleRef, RulesetArtifact, RulesetSource};

/// The selected rules of one source file. Files stay separate, because a global rule applies to its whole file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedFile {
    pub path: String,
    pub text: String,
    /// The rules in `text` that were not selected, but that the selected ones depend on.
    pub dependencies: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the current version has no rule {0}; search for the rule again")]
pub struct UnknownRule(pub RuleRef);

/// Returns the sources of the `selected` rules. A rule without a namespace is copied from every file that has it.
///
/// A file that could not be split into units is copied whole.
pub fn copy_rules(artifact: &RulesetArtifact, selected: &BTreeSet<RuleRef>) -> Result<Vec<CopiedFile>, UnknownRule> {
    let names: BTreeSet<&str> = selected.iter().map(|rule| rule.rule.as_str()).collect();
    let mut missing = selected.clone();
    let mut selections = vec![Selection::default(); artifact.sources.len()];
    for unit in &artifact.units {
        let RulesetSource { namespace, text } = &artifact.sources[unit.source as usize];
        for rule in unit.rules.iter().filter(|rule| names.contains(rule.as_str())) {
            let keys = [None, Some(namespace.clone())].map(|namespace| RuleRef { rule: rule.clone(), namespace });
            if !keys.iter().any(|key| selected.contains(key)) {
                continue;
            }
            for key in &keys {
                missing.remove(key);
            }
            let selection = &mut selections[unit.source as usize];
            selection.rules.insert(rule.as_str());
            selection.ranges.extend(unit.ranges.iter().map(|(start, end)| (*start as usize, *end as usize)));
            if unit.ranges.is_empty() {
                selection.ranges.insert((0, text.len()));
            }
        }
    }
    if let Some(rule) = missing.pop_first() {
        return Err(UnknownRule(rule));
    }
    let files = artifact.sources.iter().zip(selections).filter(|(_, selection)| !selection.rules.is_empty());
    Ok(files.map(|(source, selection)| selection.copy(&source.text, artifact.path_of(&source.namespace))).collect())
}

/// The selected rules of one source.
#[derive(Clone, Default)]
struct Selection<'a> {
    rules: BTreeSet<&'a str>,
    /// The byte ranges of their units, which overlap where units share a dependency.
    ranges: BTreeSet<(usize, usize)>,
}

impl Selection<'_> {
    fn copy(&self, source: &str, path: String) -> CopiedFile {
        let (mut text, mut copied_to) = (String::new(), 0);
        for &(start, end) in &self.ranges {
            if start >= copied_to && !text.is_empty() {
                text.push_str("\n\n");
            }
            if end > copied_to {
                text.push_str(&source[start.max(copied_to)..end]);
                copied_to = end;
            }
        }
        text.push('\n');
        let mut dependencies = rules::rule_names(&text);
        dependencies.retain(|rule| !self.rules.contains(rule.as_str()));
        CopiedFile { path, text, dependencies }
    }
}
