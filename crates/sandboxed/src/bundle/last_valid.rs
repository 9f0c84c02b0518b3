//! Adds the rules that an update broke back to it, as the running version has them.
//!
//! A rule returns to its old namespace with its old text, so it has the same unit: nothing is rescanned, and its
//! findings keep their IDs. The sources are the only record of this, so it needs no state in the cluster.

use std::collections::{BTreeMap, BTreeSet};

use rules::{LoadedSource, Statement, StatementKind};
use types::{Digest, Engine, RulesetArtifact, RulesetSource};

use super::damage::{Cause, Damage, Evidence};

/// The rules that an update broke, each as `NAMESPACE:RULE`.
#[derive(Default)]
pub(super) struct BrokenRules {
    /// The rules that run in their last valid form, if the update is applied.
    pub(super) kept: Vec<String>,
    /// The rules whose last valid form no longer compiles, or depends on rules that have changed.
    pub(super) lost: Vec<String>,
}

/// Returns `update` with the last valid form of each broken rule, as far as those compile.
pub(super) fn restore(
    mut update: RulesetArtifact,
    running: RulesetArtifact,
    damage: &Damage,
) -> (RulesetArtifact, BrokenRules) {
    let evidence = damage.since(&running.sources, &update.sources);
    let texts: BTreeMap<_, _> = update.sources.iter().map(|it| (&it.namespace, it.text.as_str())).collect();
    let (mut rules, mut restored) = (BrokenRules::default(), BTreeMap::new());
    for old in &running.sources {
        let valid = texts.get(&old.namespace).copied().unwrap_or_default();
        if old.text == valid {
            continue;
        }
        rules.lost.extend(displaced(old, valid, &evidence));
        let Some((broken, addition)) = missing_part(old, valid, &evidence) else { continue };
        let source = |text| RulesetSource { namespace: old.namespace.clone(), text };
        let context = excerpt(valid, &addition);
        let before = units(update.engine, source(excerpt(&old.text, &addition)));
        let addition = valid_tail(update.engine, &source(format!("{context}{addition}")), context.len());
        let after = units(update.engine, source(context + &addition));
        for rule in broken {
            let name = || format!("{}:{rule}", old.namespace);
            rules.kept.extend(after.contains_key(rule).then(name));
            rules.lost.extend((after.get(rule) != before.get(rule)).then(name));
        }
        restored.insert(&old.namespace, source(format!("{valid}\n{addition}")));
    }
    if restored.is_empty() {
        return (update, rules);
    }
    update.sources.retain(|source| !restored.contains_key(&source.namespace));
    update.sources.extend(restored.into_values());
    // Of a rule that several sources include, only the copies with a listed unit are reported.
    let broken: BTreeSet<_> = rules.kept.iter().collect();
    update.units.extend(running.units.into_iter().filter(|unit| {
        let namespace = &running.sources[unit.source as usize].namespace;
        unit.rules.iter().any(|rule| broken.contains(&format!("{namespace}:{rule}")))
    }));
    (rules::recompute_units(update), rules)
}

/// Returns the rules of `old` that are skipped because another rule of its new version, `valid`, took their names.
fn displaced(old: &RulesetSource, valid: &str, evidence: &Evidence<'_>) -> Vec<String> {
    let [before, after] = [old.text.as_str(), valid]
        .map(|text| BTreeMap::from_iter(rules::statements(text).iter().filter_map(|it| Some((name(it)?, it.text)))));
    let displaced = before.into_iter().filter(|(rule, text)| {
        after.get(rule).is_some_and(|new| new != text && evidence.is_displaced(&old.namespace, rule, text, new))
    });
    displaced.map(|(rule, _)| format!("{}:{rule}", old.namespace)).collect()
}

/// Returns the comment that precedes a restored rule. It is short, because a list may need 200,000.
fn comment(cause: Cause) -> &'static str {
    match cause {
        Cause::Invalid => "// last valid form\n",
        Cause::Unreadable => "// last readable form\n",
    }
}

/// Returns the names of the broken rules of `old`, and the text that adds them to its new version, `valid`. The text
/// also has the imports and private rules that they need. Returns `None` if no rule is broken.
fn missing_part<'a>(old: &'a RulesetSource, valid: &str, evidence: &Evidence<'_>) -> Option<(Vec<&'a str>, String)> {
    let present = rules::statements(valid);
    let has_rules = present.iter().any(|it| it.rule().is_some());
    let present: BTreeSet<_> = present.iter().filter_map(name).collect();
    let (mut broken, mut parts, mut needed) = (Vec::new(), Vec::new(), Dependencies::default());
    // A rule can refer only to earlier statements.
    for statement in rules::statements(&old.text).iter().rev() {
        let Some(name) = name(statement).filter(|name| !present.contains(name)) else { continue };
        let preceding = &old.text[..statement.range.start];
        let earlier = [Cause::Invalid, Cause::Unreadable].into_iter().find(|it| preceding.ends_with(comment(*it)));
        let cause = statement.rule().and_then(|_| evidence.cause(&old.namespace, name, statement.text, earlier));
        let is_needed = needed.contains(name) || (!has_rules && is_global(statement));
        let is_private = statement.text.split_whitespace().take(2).any(|word| word == "private");
        if cause.is_some() || (is_needed && (is_private || statement.rule().is_none())) {
            broken.extend(cause.map(|_| name));
            needed.add(statement);
            parts.push([cause.map_or("", comment), statement.text, "\n"]);
        }
    }
    broken.reverse();
    (!broken.is_empty()).then(|| (broken, parts.into_iter().rev().flatten().collect()))
}

/// The names that some rules refer to, directly or by a wildcard prefix.
#[derive(Default)]
struct Dependencies<'a> {
    names: BTreeSet<&'a str>,
    prefixes: BTreeSet<&'a str>,
}

impl<'a> Dependencies<'a> {
    fn add(&mut self, statement: &Statement<'a>) {
        self.names.extend(statement.names());
        self.prefixes.extend(statement.wildcards());
    }

    fn contains(&self, rule: &str) -> bool {
        self.names.contains(rule) || self.prefixes.iter().any(|prefix| rule.starts_with(prefix))
    }
}

/// Returns the name of a rule or of an imported module.
fn name<'a>(statement: &Statement<'a>) -> Option<&'a str> {
    match statement.kind {
        StatementKind::Import { module: name } | StatementKind::Rule { name, .. } => Some(name),
        StatementKind::Include | StatementKind::Other => None,
    }
}

fn is_global(statement: &Statement<'_>) -> bool {
    matches!(statement.kind, StatementKind::Rule { is_global: true, .. })
}

/// Returns the statements of `text` that `addition` has too, or that affect it. Checking only those keeps one broken
/// rule from doubling the time that a large file takes to compile.
fn excerpt(text: &str, addition: &str) -> String {
    let (added, mut needed) = (rules::statements(addition), Dependencies::default());
    added.iter().for_each(|statement| needed.add(statement));
    let (added, mut parts) = (added.iter().filter_map(name).collect::<BTreeSet<_>>(), Vec::new());
    for statement in rules::statements(text).iter().rev() {
        // No later rule may join a set that a rule has used.
        let has_set = statement.text.contains('*') && !statement.wildcards().is_empty();
        if has_set
            || is_global(statement)
            || name(statement).is_some_and(|it| added.contains(it) || needed.contains(it))
        {
            needed.add(statement);
            parts.push([statement.text, "\n"]);
        }
    }
    parts.into_iter().rev().flatten().collect()
}

/// Returns the text of `source` from the offset `start`, without the statements that do not compile. Returns none if
/// they would take earlier statements with them.
fn valid_tail(engine: Engine, source: &RulesetSource, start: usize) -> String {
    let loaded = [LoadedSource::from_source(source)];
    let dropped: Vec<_> = engine::skip_invalid(engine, &loaded, &[]).into_iter().flat_map(|it| it.dropped).collect();
    if dropped.iter().any(|it| it.range.start < start) {
        return String::new();
    }
    loaded[0].without(&dropped, str::to_owned).text.split_off(start)
}

/// Returns the unit of each rule. Equal units give equal findings.
fn units(engine: Engine, source: RulesetSource) -> BTreeMap<String, Digest> {
    let units = rules::split_for(engine, vec![source]).units.into_iter();
    units.flat_map(|unit| unit.rules.into_iter().map(move |rule| (rule, unit.digest))).collect()
}
