//! Compares the rules of two ruleset versions by name. Uses only the lexer, so servers may call it.

use std::collections::{BTreeMap, VecDeque};

use serde::Serialize;
use types::{Digest, RulesetArtifact, UnitSource};

use crate::{dedup_includes::content_digest, split::engine_digest};

/// A rule that differs between two versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RuleChange<'a> {
    pub name: &'a str,
    pub kind: ChangeKind,
    /// The rule's namespace in the old version, or `None` if it was added.
    pub before: Option<&'a str>,
    /// The rule's namespace in the new version, or `None` if it was removed.
    pub after: Option<&'a str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    Added,
    /// The rule, a rule that it depends on, or the engine changed. The rule may also be in another file.
    Changed,
    /// The rule is in another file, and otherwise the same.
    Moved,
    Removed,
}

impl ChangeKind {
    pub const ALL: [Self; 4] = [Self::Added, Self::Changed, Self::Moved, Self::Removed];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Added => "added",
            Self::Changed => "changed",
            Self::Moved => "moved",
            Self::Removed => "removed",
        }
    }
}

/// The units of the rules that have one name, by namespace.
type Definitions<'a> = BTreeMap<&'a str, &'a UnitSource>;

/// Returns the rules that differ between two valid artifacts, sorted by name. Comments and white space do not count.
///
/// A rule that leaves one file is removed only if no other file gains a rule of that name.
pub fn compare<'a>(before: Option<&'a RulesetArtifact>, after: &'a RulesetArtifact) -> Vec<RuleChange<'a>> {
    let mut by_name: BTreeMap<&str, (Definitions<'_>, Definitions<'_>)> = BTreeMap::new();
    for (name, namespace, unit) in before.into_iter().flat_map(rules_of) {
        by_name.entry(name).or_default().0.insert(namespace, unit);
    }
    for (name, namespace, unit) in rules_of(after) {
        by_name.entry(name).or_default().1.insert(namespace, unit);
    }

    let (mut old_contents, mut new_contents) = (Contents::new(before.unwrap_or(after)), Contents::new(after));
    let mut changes = Vec::new();
    for (name, (mut old, mut new)) in by_name {
        let mut add = |kind, before, after| changes.push(RuleChange { name, kind, before, after });
        old.retain(|&namespace, old_unit| {
            let Some(new_unit) = new.remove(namespace) else { return true };
            if new_unit.digest != old_unit.digest {
                add(ChangeKind::Changed, Some(namespace), Some(namespace));
            }
            false
        });
        if !old.is_empty() && !new.is_empty() {
            for (from, to) in take_moves(&mut old, &mut new, &mut old_contents, &mut new_contents) {
                add(ChangeKind::Moved, Some(from), Some(to));
            }
        }
        let mut gained = new.into_keys();
        for from in old.into_keys() {
            match gained.next() {
                Some(to) => add(ChangeKind::Changed, Some(from), Some(to)),
                None => add(ChangeKind::Removed, Some(from), None),
            }
        }
        gained.for_each(|to| add(ChangeKind::Added, None, Some(to)));
    }
    changes
}

/// Returns the name, namespace and unit of each rule.
fn rules_of(artifact: &RulesetArtifact) -> impl Iterator<Item = (&str, &str, &UnitSource)> {
    artifact.units.iter().flat_map(|unit| {
        let namespace = artifact.sources[unit.source as usize].namespace.as_str();
        unit.rules.iter().map(move |name| (name.as_str(), namespace, unit))
    })
}

/// Removes the pairs of definitions that have the same content, and returns their old and new namespaces.
fn take_moves<'a>(
    old: &mut Definitions<'a>,
    new: &mut Definitions<'a>,
    old_contents: &mut Contents<'_>,
    new_contents: &mut Contents<'_>,
) -> Vec<(&'a str, &'a str)> {
    let mut targets: BTreeMap<Digest, VecDeque<&str>> = BTreeMap::new();
    for (&namespace, unit) in &*new {
        targets.entry(new_contents.digest(unit)).or_default().push_back(namespace);
    }
    let mut moves = Vec::new();
    old.retain(|&from, unit| {
        let Some(to) = targets.get_mut(&old_contents.digest(unit)).and_then(VecDeque::pop_front) else { return true };
        new.remove(to);
        moves.push((from, to));
        false
    });
    moves
}

/// Computes digests of units that do not depend on their namespace. They are cached, because all rules of a source that
/// cannot be split share one unit.
struct Contents<'a> {
    artifact: &'a RulesetArtifact,
    cache: BTreeMap<Digest, Digest>,
}

impl<'a> Contents<'a> {
    fn new(artifact: &'a RulesetArtifact) -> Self {
        Self { artifact, cache: BTreeMap::new() }
    }

    fn digest(&mut self, unit: &UnitSource) -> Digest {
        let RulesetArtifact { engine, sources, .. } = self.artifact;
        let compute = || engine_digest(*engine, content_digest(&sources[unit.source as usize].text, unit));
        *self.cache.entry(unit.digest).or_insert_with(compute)
    }
}

#[cfg(test)]
mod tests {
    use types::{Engine, RulesetSource};

    use super::*;

    const A: &str = "rule a { condition: filesize > 1 }\n";
    const B: &str = "rule b { condition: filesize > 2 }\n";
    const EDITED_A: &str = "rule a { condition: filesize > 3 }\n";

    fn version(engine: Engine, files: &[(&str, &str)]) -> RulesetArtifact {
        let source =
            |&(namespace, text): &(&str, &str)| RulesetSource { namespace: namespace.into(), text: text.into() };
        crate::split_for(engine, files.iter().map(source).collect())
    }

    fn describe(changes: &[RuleChange<'_>]) -> Vec<String> {
        let line = |RuleChange { name, kind, before, after }: &RuleChange<'_>| {
            format!("{name} {} {}>{}", kind.name(), before.unwrap_or(""), after.unwrap_or(""))
        };
        changes.iter().map(line).collect()
    }

    fn changes(before: &[(&str, &str)], after: &[(&str, &str)]) -> Vec<String> {
        describe(&compare(Some(&version(Engine::Libyara, before)), &version(Engine::Libyara, after)))
    }

    #[test]
    fn rules_are_added_changed_and_removed() {
        assert_eq!(describe(&compare(None, &version(Engine::Libyara, &[("x", A)]))), ["a added >x"]);
        assert_eq!(changes(&[("x", A)], &[("x", B)]), ["a removed x>", "b added >x"]);
        assert_eq!(changes(&[("x", &[A, B].concat())], &[("x", &[B, EDITED_A].concat())]), ["a changed x>x"]);
        assert_eq!(changes(&[("x", A)], &[("x", &format!("// note\n\n{A}"))]), [""; 0]);
    }

    #[test]
    fn rule_in_another_file_is_not_removed() {
        assert_eq!(changes(&[("x", &[A, B].concat())], &[("x", B), ("y", A)]), ["a moved x>y"]);
        assert_eq!(changes(&[("x", A)], &[("y", EDITED_A)]), ["a changed x>y"]);
    }

    #[test]
    fn rules_of_one_name_are_paired_by_content() {
        assert_eq!(changes(&[("x", A), ("y", EDITED_A)], &[("z", EDITED_A)]), ["a moved y>z", "a removed x>"]);
        assert_eq!(changes(&[("x", A), ("y", EDITED_A)], &[("x", A)]), ["a removed y>"]);
    }

    #[test]
    fn dependencies_and_the_engine_change_a_rule() {
        let guarded = format!("global rule small {{ condition: filesize < 9 }}\n{A}");
        assert_eq!(changes(&[("x", A)], &[("x", &guarded)]), ["a changed x>x", "small added >x"]);
        let (before, after) = (version(Engine::Libyara, &[("x", A)]), version(Engine::YaraX, &[("y", A)]));
        assert_eq!(describe(&compare(Some(&before), &after)), ["a changed x>y"]);
    }
}
