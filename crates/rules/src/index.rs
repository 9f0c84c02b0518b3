//! Indexes the imports and rules in a YARA source file. Records which earlier statements each rule depends on.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use serde::{Deserialize, Serialize};
use types::{Digest, Engine, FileTypeConstraint};

use crate::{
    analyzer::{Memo, content_key, key_of_parts},
    file_type, parallel,
    split::MAX_STEPS,
    syntax::{self, Item, Rule},
};

/// An index of the imports and rules in one YARA source file. A file has no index if it cannot be analysed.
#[derive(Debug, Default)]
pub(crate) struct SourceIndex {
    /// The byte range of every import and rule, in order.
    pub(crate) statements: Vec<Range<usize>>,
    /// The position in `statements` of each module's first import.
    pub(crate) modules: BTreeMap<String, usize>,
    pub(crate) rules: Vec<IndexedRule>,
    /// The position in `rules` of each name.
    positions: BTreeMap<String, usize>,
}

#[derive(Debug)]
pub(crate) struct IndexedRule {
    pub(crate) summary: Summary,
    /// Position in [`SourceIndex::statements`].
    pub(crate) statement: usize,
    /// Positions of the earlier rules that the condition references, in ascending order.
    pub(crate) dependencies: Vec<usize>,
    /// The file types that the rule's own condition can match.
    pub(crate) constraint: FileTypeConstraint,
    /// The rule's cache key: a digest of the rule's exact text, the imports that it uses, and the cache keys of its
    /// dependencies.
    pub(crate) key: Digest,
}

/// The properties of a rule that depend only on its own text.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) name: String,
    pub(crate) is_global: bool,
    pub(crate) is_private: bool,
    /// A digest of the rule's tokens. Changes to comments and indentation do not affect the digest.
    pub(crate) tokens: Digest,
    /// The names used in the rule's condition, sorted. See [`Rule::mentions`].
    pub(crate) mentions: Vec<String>,
    /// The prefixes in the condition's wildcard rule sets.
    pub(crate) wildcards: Vec<String>,
    /// The file types that the rule can match, judging by its own text. Must be recomputed if the rule references
    /// another rule, or a module that is not imported.
    constraint: FileTypeConstraint,
}

#[derive(Serialize, Deserialize)]
enum Statement {
    Import(String),
    Rule(Summary),
}

impl SourceIndex {
    /// Indexes each text, parsing the statements of all texts in parallel. The result is `None` for a text that is
    /// invalid or unsupported, or has too many dependencies.
    pub(crate) fn build_all(texts: &[&str], memo: Memo<'_>) -> Vec<Option<Self>> {
        let ranges = parallel::map(texts, |text| syntax::statement_ranges(text));
        let statements: Vec<&str> = (texts.iter().zip(&ranges))
            .flat_map(|(text, ranges)| ranges.iter().flatten().map(|range| &text[range.clone()]))
            .collect();
        let parse = |statement: &&str| {
            let digest = content_key(statement.as_bytes());
            Some((digest, memo.get_or_compute(b"statement", &digest, || Statement::parse(statement, memo.engine))?))
        };
        let mut parsed = parallel::map(&statements, parse).into_iter();
        let build = |(text, ranges): (&&str, Option<Vec<_>>)| {
            let ranges = ranges?;
            let statements: Vec<_> = parsed.by_ref().take(ranges.len()).collect();
            Self::build(text, ranges, statements, memo)
        };
        texts.iter().zip(ranges).map(build).collect()
    }

    fn build(
        text: &str,
        statements: Vec<Range<usize>>,
        parsed: Vec<Option<(Digest, Statement)>>,
        memo: Memo<'_>,
    ) -> Option<Self> {
        let mut index = Self { statements, rules: Vec::with_capacity(parsed.len()), ..Self::default() };
        let mut steps = 0;
        for (statement, parsed) in parsed.into_iter().enumerate() {
            match parsed? {
                (_, Statement::Import(module)) => _ = index.modules.entry(module).or_insert(statement),
                (digest, Statement::Rule(summary)) => {
                    let dependencies = index.dependencies_of(&summary, &mut steps)?;
                    let key = index.key(&digest, &summary, &dependencies);
                    let constraint = if dependencies.is_empty() && index.imports_file_type_modules(&summary) {
                        summary.constraint
                    } else {
                        let text = &text[index.statements[statement].clone()];
                        memo.get_or_compute(b"file types", &key, || index.constraint(text, memo.engine))?
                    };
                    if index.positions.insert(summary.name.clone(), index.rules.len()).is_some() {
                        return None;
                    }
                    index.rules.push(IndexedRule { summary, statement, dependencies, constraint, key });
                }
            }
        }
        Some(index)
    }

    /// Returns the position of the rule with this name.
    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.positions.get(name).copied()
    }

    /// Returns the positions of the rules whose names start with `prefix`, sorted by name.
    pub(crate) fn members<'s>(&'s self, prefix: &'s str) -> impl Iterator<Item = usize> {
        let from_prefix = self.positions.range(prefix.to_owned()..);
        from_prefix.take_while(move |(name, _)| name.starts_with(prefix)).map(|(_, position)| *position)
    }

    /// Returns the statement that imports `module`, if it comes before `rule`.
    pub(crate) fn import_before(&self, module: &str, rule: &IndexedRule) -> Option<usize> {
        self.modules.get(module).copied().filter(|import| *import < rule.statement)
    }

    /// Returns the positions of the earlier rules that `rule` references, or `None` if the work counter `steps` exceeds
    /// its limit. A self-reference is legal but always false, so it is not a dependency.
    fn dependencies_of(&self, rule: &Summary, steps: &mut usize) -> Option<Vec<usize>> {
        let mut dependencies: BTreeSet<usize> = rule.mentions.iter().filter_map(|name| self.position(name)).collect();
        for prefix in &rule.wildcards {
            dependencies.extend(self.members(prefix));
            *steps += dependencies.len();
            if *steps > MAX_STEPS {
                return None;
            }
        }
        Some(dependencies.into_iter().collect())
    }

    fn key(&self, text: &Digest, rule: &Summary, dependencies: &[usize]) -> Digest {
        let modules = rule.mentions.iter().filter(|name| self.modules.contains_key(*name)).map(String::as_bytes);
        let keys = dependencies.iter().map(|position| &self.rules[*position].key.as_bytes()[..]);
        // The empty part separates the two lists.
        key_of_parts([&text.as_bytes()[..]].into_iter().chain(modules).chain([&[][..]]).chain(keys))
    }

    fn imports_file_type_modules(&self, rule: &Summary) -> bool {
        rule.mentions.iter().all(|name| !file_type::is_module(name) || self.modules.contains_key(name))
    }

    /// Returns the file types that `rule` can match. Resolves its references against the imports and rules indexed so
    /// far.
    fn constraint(&self, rule: &str, engine: Engine) -> Option<FileTypeConstraint> {
        let constraint = |position: usize| self.rules[position].constraint;
        let scope = file_type::Scope {
            engine,
            imported: &|module| self.modules.contains_key(module),
            rule: &|name| self.position(name).map_or(FileTypeConstraint::Any, constraint),
            // A wildcard may also match the rule itself. That member is always false, so it can be ignored.
            rules: &|prefix| self.members(prefix).map(constraint).collect(),
        };
        Some(file_type::analyze_condition(syntax::parse(rule)?.into_rule()?.condition(), &scope))
    }
}

impl Statement {
    fn parse(text: &str, engine: Engine) -> Option<Self> {
        Some(match syntax::parse(text)? {
            // Give up on a module name with an escape sequence, because it would not match the name used in conditions.
            Item::Import { module } if module.contains('\\') => return None,
            Item::Import { module } => Self::Import(module.to_owned()),
            Item::Rule(rule) => Self::Rule(Summary::new(&rule, engine)),
        })
    }
}

impl Summary {
    fn new(rule: &Rule<'_>, engine: Engine) -> Self {
        let scope = file_type::Scope {
            engine,
            imported: &|_| true,
            rule: &|_| FileTypeConstraint::Any,
            rules: &|_| Vec::new(),
        };
        Self {
            name: rule.name.to_owned(),
            is_global: rule.global,
            is_private: rule.private,
            tokens: Digest::of_parts(rule.words.iter().map(|word| word.text.as_bytes())),
            mentions: rule.mentions().into_iter().map(str::to_owned).collect(),
            wildcards: rule.wildcards.iter().map(|wildcard| wildcard.prefix.to_owned()).collect(),
            constraint: file_type::analyze_condition(rule.condition(), &scope),
        }
    }
}
