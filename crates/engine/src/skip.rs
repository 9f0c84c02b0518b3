//! Selects the statements to drop from a source so that the rest compiles with unchanged meaning.
//!
//! libyara's errors for a whole source are too imprecise for this. They have no column, and after some errors libyara
//! stops or misparses the remaining text. Rules are therefore compiled in small batches, with stubs for the earlier
//! rules that they reference. A rule is invalid only if it also fails on its own.
//!
//! YARA-X's rules are selected in the same way, so that both engines drop the same dependent rules.
//!
//! The batch size shrinks after an error and grows after a success. The cost is linear in the size of the source.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use rules::{Definition, Dropped, LoadedSource, PLACEHOLDER, Problem, Severity, Skipped, Statement, StatementKind};
use types::{Engine, RulesetSource};

use crate::{
    check::{check_one, in_parallel, is_error, warnings_if_valid, with_lints},
    externals::not_redefined,
};

const MIN_BATCH: usize = 4;
const MAX_BATCH: usize = 512;

/// Returns the statements that must be removed from each source to make the source compile. Remove them with
/// [`LoadedSource::without`].
///
/// The result lists the invalid statements and the rules that depend on them. A rule is dependent if it references a
/// dropped rule, directly or through a wildcard set, or uses a module whose import failed. Dropping a global rule drops
/// all rules of the source.
pub fn skip_invalid(engine: Engine, sources: &[LoadedSource], definitions: &[Definition]) -> Vec<Skipped> {
    in_parallel(sources, |source| {
        if let Some(warnings) = warnings_if_valid(engine, source, definitions) {
            return Skipped { dropped: Vec::new(), warnings: with_lints(source, warnings) };
        }
        let dropped = Selection::new(engine, source, &rules::statements(&source.text), definitions).run();
        let rest = source.without(&dropped, str::to_owned);
        let warnings = check_one(engine, &rest, definitions);
        match warnings.iter().find(|problem| is_error(problem)) {
            Some(error) => Skipped::whole_source(source, error.clone()),
            None => Skipped { dropped, warnings: with_lints(&rest, warnings) },
        }
    })
}

/// The reason that a rule name cannot be referenced.
#[derive(Clone, Copy)]
enum Unusable {
    Dropped,
    /// Two different rules have this name, and a reference could mean either.
    Ambiguous,
}

/// Decides, in source order, which statements to keep.
struct Selection<'a> {
    engine: Engine,
    source: &'a LoadedSource,
    statements: &'a [Statement<'a>],
    definitions: &'a [Definition],
    /// The modules imported so far, each with its error if the import failed.
    modules: BTreeMap<&'a str, Option<String>>,
    kept: BTreeMap<&'a str, &'a Statement<'a>>,
    unusable: BTreeMap<&'a str, Unusable>,
    /// The prefixes of the wildcard sets, such as `(foo*)`, in the rules kept so far. libyara rejects any later rule
    /// whose name starts with one of these prefixes.
    closed_sets: BTreeSet<&'a str>,
    /// Built-in variables that are shadowed by a rule of the same name in this source.
    shadowed: BTreeSet<&'a str>,
    /// Errors for wildcard sets that exceed the size limit, keyed by offset in the text.
    oversized_sets: BTreeMap<usize, Problem>,
    /// The statements before this index are known to compile.
    valid_until: usize,
    /// The statements in `valid_until..suspect_until` are near an error, so each is compiled separately.
    suspect_until: usize,
    batch: usize,
}

impl<'a> Selection<'a> {
    fn new(
        engine: Engine,
        source: &'a LoadedSource,
        statements: &'a [Statement<'a>],
        definitions: &'a [Definition],
    ) -> Self {
        let is_built_in = |name: &&str| not_redefined(definitions).any(|external| external.name == *name);
        let oversized = rules::oversized_sets(&source.text)
            .into_iter()
            .map(|set| (set.span.start, Problem::at(source, Severity::Error, set.message, set.span)));
        Self {
            engine,
            source,
            statements,
            definitions,
            modules: BTreeMap::new(),
            kept: BTreeMap::new(),
            unusable: BTreeMap::new(),
            closed_sets: BTreeSet::new(),
            shadowed: statements.iter().filter_map(Statement::rule).filter(is_built_in).collect(),
            oversized_sets: oversized.collect(),
            valid_until: 0,
            suspect_until: 0,
            batch: MIN_BATCH,
        }
    }

    fn run(mut self) -> Vec<Dropped> {
        let (source, statements) = (self.source, self.statements);
        let mut decisions: Vec<_> = (0..statements.len()).map(|index| self.decide(index)).collect();
        // If a global rule is dropped, drop all other rules too, because they would match more files without it.
        let lost = statements.iter().zip(&decisions).find_map(|(statement, dropped)| match statement.kind {
            StatementKind::Rule { name, is_global: true } if dropped.is_some() && !self.is_kept(statement) => {
                Some(format!("it depends on the global rule {name:?}, which is skipped"))
            }
            StatementKind::Include => Some("it may depend on global rules in a skipped include".to_owned()),
            StatementKind::Rule { .. } | StatementKind::Import { .. } | StatementKind::Other => None,
        });
        if let Some(reason) = lost {
            for (statement, decision) in statements.iter().zip(&mut decisions) {
                if statement.rule().is_some() {
                    decision.get_or_insert_with(|| Dropped::with_reason(source, statement, &reason));
                }
            }
        }
        decisions.into_iter().flatten().collect()
    }

    /// Returns the reason to drop the statement at `index`, or `None` to keep it.
    fn decide(&mut self, index: usize) -> Option<Dropped> {
        let statement = &self.statements[index];
        if statement.is_commented_out {
            return Some(Dropped::with_reason(self.source, statement, "it is inside an unclosed comment"));
        }
        match statement.kind {
            StatementKind::Import { module } if self.modules.get(module) == Some(&None) => None,
            StatementKind::Import { module } => {
                let error = self.isolated_error(index);
                self.modules.insert(module, error.as_ref().map(|error| error.message.clone()));
                error.map(|error| Dropped::new(statement, error))
            }
            StatementKind::Rule { name, .. } => self.decide_rule(index, name),
            StatementKind::Include | StatementKind::Other => {
                self.isolated_error(index).map(|error| Dropped::new(statement, error))
            }
        }
    }

    fn decide_rule(&mut self, index: usize, name: &'a str) -> Option<Dropped> {
        let rule = &self.statements[index];
        let missing = self.missing_dependency(rule);
        if self.kept.contains_key(name) {
            if missing.is_some() || !self.is_kept(rule) {
                self.unusable.insert(name, Unusable::Ambiguous);
            }
            let reason = format!("the rule {name:?} is defined twice; the first definition is kept");
            return Some(Dropped::with_reason(self.source, rule, reason));
        }
        let dropped = match missing.or_else(|| self.closed_set(name)) {
            Some(reason) => Some(Dropped::with_reason(self.source, rule, reason)),
            None => self.error(index).map(|error| Dropped::new(rule, error)),
        };
        if dropped.is_none() {
            self.kept.insert(name, rule);
            self.unusable.remove(name);
            self.closed_sets.extend(rule.wildcards());
        } else if self.definitions.iter().all(|definition| definition.name() != name) {
            self.unusable.insert(name, Unusable::Dropped);
        }
        dropped
    }

    /// Returns whether `rule` duplicates a rule that has already been kept, in both name and meaning.
    fn is_kept(&self, rule: &Statement<'_>) -> bool {
        let kept = rule.rule().and_then(|name| self.kept.get(name));
        kept.is_some_and(|kept| kept.kind == rule.kind && kept.has_same_body(rule))
    }

    /// If the rule depends on something that is unavailable, returns a description of that dependency.
    fn missing_dependency(&self, rule: &Statement<'_>) -> Option<String> {
        let describe = |name: &str, unusable: Unusable| match unusable {
            Unusable::Dropped => format!("the rule {name:?}, which is skipped"),
            Unusable::Ambiguous => format!("the rule {name:?}, which has two different definitions"),
        };
        let of_name = |name: &str| match (self.modules.get(name), self.unusable.get(name)) {
            _ if name == PLACEHOLDER => Some("its file is skipped".to_owned()),
            (Some(error), _) => error.clone(),
            (None, Some(unusable)) => Some(format!("it uses {}", describe(name, *unusable))),
            (None, None) => {
                let is_later =
                    self.shadowed.contains(name) && !self.kept.contains_key(name) && rule.rule() != Some(name);
                is_later.then(|| format!("it uses {name:?}, which is the name of a rule further down"))
            }
        };
        let of_set = |prefix: &str| {
            let (name, unusable) = self.unusable.range(prefix..).next().filter(|(name, _)| name.starts_with(prefix))?;
            Some(format!("its set {prefix}* includes {}", describe(name, *unusable)))
        };
        rule.names().into_iter().find_map(of_name).or_else(|| rule.wildcards().into_iter().find_map(of_set))
    }

    fn closed_set(&self, name: &str) -> Option<String> {
        // libyara's identifiers have at most 128 bytes.
        let mut prefixes = (1..=name.len().min(128)).filter_map(|end| name.get(..end));
        let prefix = prefixes.find(|prefix| self.closed_sets.contains(prefix))?;
        Some(format!("it would join the set {prefix}*, which an earlier rule has already used"))
    }

    /// Returns the first error in the rule at `index`. All of the rule's dependencies must be available.
    fn error(&mut self, index: usize) -> Option<Problem> {
        if let Some((_, problem)) = self.oversized_sets.range(self.statements[index].range.clone()).next() {
            return Some(problem.clone());
        }
        if index >= self.valid_until.max(self.suspect_until) {
            self.compile_batch(index);
        }
        if index < self.valid_until { None } else { self.isolated_error(index) }
    }

    /// Compiles a batch of rules from statement `start`, to classify them as valid (`valid_until`) or as near an error
    /// and in need of a separate check (`suspect_until`). Always classifies at least the first rule.
    fn compile_batch(&mut self, start: usize) {
        let is_rule = |statement: &&Statement<'_>| statement.rule().is_some();
        let mut end = start + self.statements[start..].iter().take(self.batch).take_while(is_rule).count();
        let index_at = |starts: &[usize], at: usize| start + starts.partition_point(|it| *it <= at).saturating_sub(1);
        let (excerpt, starts) = loop {
            let (excerpt, starts) = self.excerpt(start..end);
            // End the batch before any unsafe text or unclosed comment. Either would hide errors in earlier rules: a
            // batch with unsafe text is not compiled at all, and an unclosed comment is detected only at the end.
            let rejected = rules::unsafe_syntax(&excerpt.text).into_iter().map(|problem| problem.span.start);
            let Some(at) = rejected.chain(rules::unclosed(&excerpt.text).map(|open| open.start)).min() else {
                break (excerpt, starts);
            };
            end = index_at(&starts, at);
            if end == start {
                (self.suspect_until, self.batch) = (start + 1, MIN_BATCH);
                return;
            }
        };
        let lines =
            check_one(self.engine, &excerpt, self.definitions).into_iter().filter(is_error).map(|error| error.line);
        match lines.min() {
            None => (self.valid_until, self.batch) = (end, (self.batch * 2).min(MAX_BATCH)),
            Some(line) => {
                let blamed = index_at(&starts, excerpt.line_start(line));
                // The previous rule is also suspect, because libyara reports a missing brace only in the rule that
                // follows.
                (self.valid_until, self.suspect_until) = (blamed.saturating_sub(1), blamed + 1);
                self.batch = MIN_BATCH;
            }
        }
    }

    /// Compiles one statement and returns its first error. The error's position refers to the original source.
    fn isolated_error(&self, index: usize) -> Option<Problem> {
        let (excerpt, starts) = self.excerpt(index..index + 1);
        let error = check_one(self.engine, &excerpt, self.definitions).into_iter().find(is_error)?;
        let line = excerpt.line(error.line);
        let Range { start, end } = self.statements[index].range;
        let offset = |column: usize| {
            let in_line = line.char_indices().nth(column - 1).map_or(line.len(), |(at, _)| at);
            (start + (excerpt.line_start(error.line) + in_line).saturating_sub(starts[0])).min(end)
        };
        let span = offset(error.column)..offset(error.column + error.length);
        Some(
            Problem::at(self.source, Severity::Error, error.message, span)
                .with_label(error.label)
                .with_hint(error.hint),
        )
    }

    /// Builds a standalone source from the statements at `indexes`. Returns the source and each statement's offset in
    /// it.
    ///
    /// The first line holds the imports, and stubs for the referenced rules. Each statement starts on a new line.
    fn excerpt(&self, indexes: Range<usize>) -> (LoadedSource, Vec<usize>) {
        let statements = &self.statements[indexes];
        let mut names: BTreeSet<_> = statements.iter().flat_map(Statement::names).collect();
        for prefix in statements.iter().flat_map(Statement::wildcards) {
            names.extend(
                self.kept.range(prefix..).next().map(|(name, _)| *name).filter(|name| name.starts_with(prefix)),
            );
        }
        let mut text = String::new();
        for name in names {
            if self.modules.get(name) == Some(&None) {
                text.push_str(&format!("import \"{name}\" "));
            }
            if self.kept.contains_key(name) {
                text.push_str(&format!("rule {name} {{ condition: true }} "));
            }
        }
        let mut starts = Vec::with_capacity(statements.len());
        for statement in statements {
            text.push('\n');
            starts.push(text.len());
            text.push_str(statement.text);
        }
        (LoadedSource::from_source(&RulesetSource { namespace: self.source.namespace.clone(), text }), starts)
    }
}
