//! Tells the rules that an update broke from those that it removed.
//!
//! A rule that the update lacks is broken only if a skipped part of the update accounts for it. Parts that the running
//! version skipped too account only for the rules that they broke then, so they never prevent a later removal.

use std::collections::{BTreeMap, BTreeSet};

use rules::{Dropped, HashFragments, LoadedSource, StatementKind};
use types::{RulesetSource, SkippedSource};

/// The reason why a rule of the running version is missing from an update.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The update has the rule, but it does not compile.
    Invalid,
    /// The rule may be in a part of the update that cannot be read.
    Unreadable,
}

/// The parts of an update that were skipped.
#[derive(Default)]
pub(super) struct Damage {
    statements: Vec<SkippedStatement>,
    /// The files that are neither rules nor usable lists.
    pub(super) other_files: BTreeSet<String>,
    pub(super) hashes: HashFragments,
}

struct SkippedStatement {
    namespace: String,
    record: SkippedSource,
    /// The names that the statement may have had, and its [`patterns`], by which a renamed rule is recognized.
    identities: Vec<String>,
    fingerprint: String,
    /// Whether the statement may stand for any rules: it is stray text, or its file is cut off in it.
    is_unreadable: bool,
}

impl Damage {
    pub(super) fn add(&mut self, source: &LoadedSource, dropped: &Dropped) {
        let (Dropped { range, rule, whole_file, problem }, namespace) = (dropped, source.namespace.clone());
        let text = &source.text[range.clone()];
        let file_at = |offset| source.origin(source.line_at(offset).0).file;
        let next = source.text.len() - source.text[range.end..].trim_start().len();
        let ends_file = next == source.text.len() || file_at(next) != file_at(range.start);
        let is_import = || rules::statements(text).iter().all(|it| matches!(it.kind, StatementKind::Import { .. }));
        // The last brace may be that of a hex string.
        let is_closed = text.ends_with('}')
            && (text.contains("condition") || text.matches('{').count() <= text.matches('}').count());
        let is_unreadable = if rule.is_some() { ends_file && !is_closed } else { ends_file || !is_import() };
        // A damaged header has the name among its words. An unclosed comment or string can swallow further rules.
        let header = words(text.split(['{', ':']).next().unwrap_or_default());
        let swallowed = text.split(['\n', '}']).filter_map(|part| {
            let mut words = words(part).skip_while(|it| matches!(*it, "private" | "global"));
            words.next().filter(|it| *it == "rule").and(words.next())
        });
        let identities = header.chain(swallowed).map(str::to_owned).chain(patterns(text)).collect();
        let record = problem.to_skipped_part(&problem.file, rule.as_deref(), *whole_file);
        self.statements.push(SkippedStatement {
            namespace,
            record,
            identities,
            fingerprint: fingerprint(text),
            is_unreadable,
        });
    }

    /// Indexes the damage of `update`, which replaces the `running` sources.
    pub(super) fn since<'a>(&'a self, running: &'a [RulesetSource], update: &'a [RulesetSource]) -> Evidence<'a> {
        let without_position = |it: SkippedSource| (it.file, it.rule, it.message);
        let known: BTreeSet<_> = SkippedSource::from_sources(running).into_iter().map(without_position).collect();
        let is_new = |record: &SkippedSource| !known.contains(&without_position(record.clone()));
        let (before, after) = (rules_of(running), rules_of(update));
        let invalid = self.statements.iter().filter(|it| it.record.rule.is_some()).map(|it| it.namespace.as_str());
        let with_rules: BTreeSet<_> = after.iter().map(|(namespace, _)| *namespace).chain(invalid).collect();
        let added = after.difference(&before).map(|(_, rule)| rule.clone()).collect();
        let mut evidence = Evidence { added, hashes: Some(&self.hashes), ..Evidence::default() };
        for SkippedStatement { namespace, record, identities, fingerprint, is_unreadable } in &self.statements {
            let has_run = record.rule.clone().is_some_and(|rule| before.contains(&(namespace.as_str(), rule)));
            let is_new = is_new(record);
            if let Some(rule) = record.rule.as_deref().filter(|_| has_run && is_new) {
                evidence.newly_skipped.insert((namespace, rule, fingerprint));
            }
            for identity in identities {
                if has_run {
                    evidence.in_place.insert((namespace, identity));
                } else {
                    *evidence.anywhere.entry(identity).or_default() |= is_new;
                }
            }
            if *is_unreadable {
                // An error page can cause the same error as stray text that the file always had.
                *evidence.unreadable.entry(namespace.clone()).or_default() |=
                    is_new || !with_rules.contains(namespace.as_str());
            }
        }
        for source in update {
            for file in SkippedSource::from_sources(std::slice::from_ref(source)).iter().filter(|it| it.whole_file) {
                let stem = file.file.rsplit_once('.').map_or("", |(stem, _)| stem);
                for namespace in [source.namespace.as_str(), stem] {
                    *evidence.unreadable.entry(namespace.to_owned()).or_default() |= is_new(file);
                }
            }
        }
        // The namespace of a list in an archive is its whole name.
        let loaded: BTreeSet<_> = update.iter().map(|source| &source.namespace).collect();
        let unloaded = self.other_files.iter().filter(|name| !loaded.contains(name));
        evidence.unreadable.extend(unloaded.map(|name| (name.clone(), true)));
        evidence
    }
}

/// An index of [`Damage`]. A value of `true` marks damage that the running version did not have.
#[derive(Default)]
pub(super) struct Evidence<'a> {
    /// The namespaces and identities of the skipped rules that the running version has.
    in_place: BTreeSet<(&'a str, &'a str)>,
    /// The namespace, name and [`fingerprint`] of those that the running version did not skip.
    newly_skipped: BTreeSet<(&'a str, &'a str, &'a str)>,
    /// The identities of the other skipped statements, which may be moved or renamed rules.
    anywhere: BTreeMap<&'a str, bool>,
    /// The namespaces that have an unreadable part.
    unreadable: BTreeMap<String, bool>,
    /// The names of the valid rules that are new in their namespaces.
    added: BTreeSet<String>,
    hashes: Option<&'a HashFragments>,
}

impl Evidence<'_> {
    /// Returns whether the update skips a rule's `old` text, and has a different rule, `new`, under its name.
    pub(super) fn is_displaced(&self, namespace: &str, rule: &str, old: &str, new: &str) -> bool {
        let old = fingerprint(old);
        self.newly_skipped.contains(&(namespace, rule, old.as_str())) && fingerprint(new) != old
    }

    /// Returns why the update lacks a rule, or `None` if the rule was removed or has moved. `earlier` is the result
    /// that the rule had when the running version was the update.
    pub(super) fn cause(&self, namespace: &str, rule: &str, text: &str, earlier: Option<Cause>) -> Option<Cause> {
        let is_skipped = |identity: &str| self.anywhere.get(identity).is_some_and(|new| *new || earlier.is_some());
        if self.in_place.contains(&(namespace, rule)) {
            Some(Cause::Invalid)
        } else if self.added.contains(rule) {
            None
        } else if is_skipped(rule)
            || patterns(text).is_some_and(|it| is_skipped(&it))
            || self.hashes.is_some_and(|it| it.resembles(rule))
        {
            Some(Cause::Invalid)
        } else {
            (*self.unreadable.get(namespace)? || earlier == Some(Cause::Unreadable)).then_some(Cause::Unreadable)
        }
    }
}

fn rules_of(sources: &[RulesetSource]) -> BTreeSet<(&str, String)> {
    let names = sources.iter().map(|source| (source.namespace.as_str(), rules::rule_names(&source.text)));
    names.flat_map(|(namespace, rules)| rules.into_iter().map(move |rule| (namespace, rule))).collect()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// Returns the part that tells a rule from others of its name: its [`patterns`], or else all of it.
fn fingerprint(rule: &str) -> String {
    patterns(rule).unwrap_or_else(|| rule.split_whitespace().collect())
}

/// Returns a rule's `strings` section without white space.
fn patterns(rule: &str) -> Option<String> {
    Some(rule.split_once("strings:")?.1.rsplit_once("condition")?.0.split_whitespace().collect())
}
