//! Checks sources rule by rule, so that compilation can use all cores and skip previously checked rules.
//!
//! Whether a rule compiles, and with which warnings, depends only on its text and on the preceding imports and rule
//! names. Rules are therefore compiled in short excerpts of the source, with stubs for any referenced rules.
//!
//! Excerpts are used only to confirm that a source compiles. If an excerpt fails, the caller compiles the whole source
//! to get libyara's normal error messages.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use types::Digest;

use crate::{
    Analyzer, MAX_SET_MEMBERS, SyntaxProblem,
    analyzer::{Text, content_key, key_of_parts},
    index::{IndexedRule, SourceIndex},
};

/// Target size of an excerpt. Large enough to amortize starting a compiler, which costs about as much as compiling 2 KB
/// of rules.
const EXCERPT_BYTES: usize = 128 << 10;

const ALL_WARNINGS: &[u8] = b"all warnings";
const ALL_LINTS: &[u8] = b"all lints";

/// A compiler warning about a rule.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Warning {
    /// Line number, starting at 1.
    pub line: usize,
    pub rule: String,
    pub text: String,
}

/// The compiler's warnings for a source text, or `None` if the check could not confirm that the text compiles.
pub type Checked = Option<Vec<Warning>>;

/// Everything other than the rules that affects a compiler's results.
#[derive(Clone, Debug)]
pub struct CompilerSettings<'a> {
    /// A digest of the compiler's version and options.
    pub identity: Digest,
    /// The external variables, each with a text that identifies its type and value.
    pub variables: BTreeMap<&'a str, String>,
}

impl Analyzer<'_> {
    /// Confirms that each text compiles by compiling it in short excerpts, and returns its warnings. `None` means that
    /// the check was inconclusive, and the caller must compile that text as a whole.
    ///
    /// `compile` is called at most once, with all excerpts, and must return a result for each.
    pub fn check(
        &self,
        texts: &[&str],
        settings: &CompilerSettings<'_>,
        compile: impl FnOnce(Vec<String>) -> Vec<Checked>,
    ) -> Vec<Checked> {
        self.check_texts(&Text::all(texts.iter().copied()), settings, compile)
    }

    /// Like [`Self::check`], but also returns the [`lints`](crate::lints()) of each text. Both results are cached, and
    /// each text is hashed only once.
    pub fn check_and_lint(
        &self,
        texts: &[&str],
        settings: &CompilerSettings<'_>,
        compile: impl FnOnce(Vec<String>) -> Vec<Checked>,
    ) -> Vec<(Checked, Vec<SyntaxProblem>)> {
        let texts = Text::all(texts.iter().copied());
        let key = key_of_parts(texts.iter().map(|text| &text.digest.as_bytes()[..]));
        let cached = self.memo.get::<Vec<Vec<SyntaxProblem>>>(ALL_LINTS, &key);
        let lints = cached.filter(|all| all.len() == texts.len()).unwrap_or_else(|| {
            let lints = self.lints(&texts);
            self.memo.insert(ALL_LINTS, &key, &lints);
            lints
        });
        self.check_texts(&texts, settings, compile).into_iter().zip(lints).collect()
    }

    fn check_texts(
        &self,
        texts: &[Text<'_>],
        settings: &CompilerSettings<'_>,
        compile: impl FnOnce(Vec<String>) -> Vec<Checked>,
    ) -> Vec<Checked> {
        let variables = settings.variables.iter().flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]);
        let digests =
            [key_of_parts(variables), settings.identity].into_iter().chain(texts.iter().map(|text| text.digest));
        let key = key_of_parts(digests.collect::<Vec<_>>().iter().map(|digest| &digest.as_bytes()[..]));
        self.memo.get(ALL_WARNINGS, &key).filter(|all: &Vec<_>| all.len() == texts.len()).unwrap_or_else(|| {
            let checked = self.check_rules(texts, settings, compile);
            // Cache only successes, because a compiler failure may be transient.
            if checked.iter().all(Option::is_some) {
                self.memo.insert(ALL_WARNINGS, &key, &checked);
            }
            checked
        })
    }

    fn check_rules(
        &self,
        texts: &[Text<'_>],
        settings: &CompilerSettings<'_>,
        compile: impl FnOnce(Vec<String>) -> Vec<Checked>,
    ) -> Vec<Checked> {
        let (indexes, kind) = (self.index(self.memo.engine, texts), settings.identity.as_bytes());
        let mut sources: Vec<Option<Source<'_>>> = (texts.iter().zip(&indexes))
            .map(|(text, index)| {
                let index = index.as_deref().filter(|index| are_rules_independent(index, settings))?;
                let mut source = Source::new(text.text, index, settings);
                source.statements.iter_mut().for_each(|it| it.warnings = self.memo.get(kind, &it.key));
                Some(source)
            })
            .collect();

        let (mut excerpts, mut contents) = (Vec::new(), Vec::new());
        for (number, source) in sources.iter().enumerate() {
            for Excerpt { text, statements, .. } in source.iter().flat_map(Source::excerpts) {
                excerpts.push(text);
                contents.push((number, statements));
            }
        }
        let compiled = if excerpts.is_empty() { Vec::new() } else { compile(excerpts) };
        for ((number, statements), warnings) in contents.into_iter().zip(compiled) {
            let Some(source) = &mut sources[number] else { continue };
            for (statement, warnings) in
                warnings.and_then(|all| source.distribute(&statements, all)).into_iter().flatten()
            {
                self.memo.insert(kind, &source.statements[statement].key, &warnings);
                source.statements[statement].warnings = Some(warnings);
            }
        }
        sources.into_iter().map(|source| source?.into_warnings()).collect()
    }
}

/// Returns whether the source's rules can be checked separately. Returns `false` if an error might appear only when the
/// whole source is compiled.
fn are_rules_independent(index: &SourceIndex, settings: &CompilerSettings<'_>) -> bool {
    let mut members = 0;
    for (position, rule) in index.rules.iter().enumerate() {
        for member in rule.summary.wildcards.iter().flat_map(|prefix| index.members(prefix)) {
            members += 1;
            // libyara rejects a rule whose name matches a wildcard set in an earlier rule.
            if member > position || members > MAX_SET_MEMBERS {
                return false;
            }
        }
    }
    let mut reserved = index.modules.keys().map(String::as_str).chain(settings.variables.keys().copied());
    reserved.all(|name| index.position(name).is_none())
        && index.modules.keys().all(|module| !settings.variables.contains_key(module.as_str()))
}

/// A source and what is known about its statements.
struct Source<'a> {
    text: &'a str,
    index: &'a SourceIndex,
    statements: Vec<Statement>,
}

struct Statement {
    /// Position among the rules, or `None` for an import.
    rule: Option<usize>,
    key: Digest,
    /// The statement's warnings. Line numbers are relative to the statement and start at 1.
    warnings: Checked,
}

/// A short standalone source that is compiled to check some statements of a larger source.
#[derive(Default)]
struct Excerpt {
    text: String,
    /// The statements to check, as pairs of a statement index and a line offset in `text`.
    statements: Vec<(usize, usize)>,
    /// The statements that `text` contains, in full or as stubs.
    declared: BTreeSet<usize>,
    lines: usize,
}

impl<'a> Source<'a> {
    fn new(text: &'a str, index: &'a SourceIndex, settings: &CompilerSettings<'_>) -> Self {
        // A new value for a variable affects only the rules that use it.
        let key_of = |rule: &IndexedRule| {
            let used = rule.summary.mentions.iter().filter_map(|name| settings.variables.get_key_value(name.as_str()));
            let used = used.flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]);
            key_of_parts(used.chain([&rule.key.as_bytes()[..]]))
        };
        let mut rules = index.rules.iter().enumerate().peekable();
        let statement = |(number, range): (usize, &std::ops::Range<usize>)| {
            let rule = rules.next_if(|(_, rule)| rule.statement == number);
            let key = rule.map_or_else(|| content_key(text[range.clone()].as_bytes()), |(_, rule)| key_of(rule));
            Statement { rule: rule.map(|(position, _)| position), key, warnings: None }
        };
        Self { text, index, statements: index.statements.iter().enumerate().map(statement).collect() }
    }

    fn text_of(&self, statement: usize) -> &'a str {
        &self.text[self.index.statements[statement].clone()]
    }

    /// Packs the statements that still need checking into short standalone sources (excerpts).
    fn excerpts(&self) -> Vec<Excerpt> {
        let mut excerpts: Vec<Excerpt> = Vec::new();
        for (number, statement) in self.statements.iter().enumerate().filter(|(_, it)| it.warnings.is_none()) {
            let mut excerpt = excerpts.pop_if(|last| last.text.len() < EXCERPT_BYTES).unwrap_or_default();
            if let Some(rule) = statement.rule.map(|position| &self.index.rules[position]) {
                for import in rule.summary.mentions.iter().filter_map(|name| self.index.import_before(name, rule)) {
                    excerpt.declare(import, self.text_of(import));
                }
                for dependency in rule.dependencies.iter().map(|position| &self.index.rules[*position]) {
                    let stub = format!("rule {} {{ condition: true }}", dependency.summary.name);
                    excerpt.declare(dependency.statement, &stub);
                }
            }
            excerpt.statements.push((number, excerpt.lines));
            excerpt.declare(number, self.text_of(number));
            excerpts.push(excerpt);
        }
        excerpts
    }

    /// Groups an excerpt's compiler warnings by statement. Returns `None` if a warning belongs to none of `statements`.
    fn distribute(&self, statements: &[(usize, usize)], all: Vec<Warning>) -> Option<Vec<(usize, Vec<Warning>)>> {
        let mut each: Vec<_> = statements.iter().map(|(statement, _)| (*statement, Vec::new())).collect();
        for warning in all {
            let at = statements.partition_point(|(_, before)| *before < warning.line).checked_sub(1)?;
            let (statement, before) = statements[at];
            let (rule, line) = (&self.index.rules[self.statements[statement].rule?], warning.line - before);
            if rule.summary.name != warning.rule || line > count_newlines(self.text_of(statement)) + 1 {
                return None;
            }
            each[at].1.push(Warning { line, ..warning });
        }
        Some(each)
    }

    fn into_warnings(self) -> Checked {
        let (mut all, mut lines_before, mut counted) = (Vec::new(), 0, 0);
        for (statement, range) in self.statements.into_iter().zip(&self.index.statements) {
            for warning in statement.warnings? {
                lines_before += count_newlines(&self.text[counted..range.start]);
                counted = range.start;
                all.push(Warning { line: warning.line.saturating_add(lines_before), ..warning });
            }
        }
        Some(all)
    }
}

impl Excerpt {
    /// Appends a statement's `text` and a newline to the excerpt. Does nothing if the statement was already added.
    fn declare(&mut self, statement: usize, text: &str) {
        if self.declared.insert(statement) {
            self.text.push_str(text);
            self.text.push('\n');
            self.lines += count_newlines(text) + 1;
        }
    }
}

fn count_newlines(text: &str) -> usize {
    memchr::memchr_iter(b'\n', text.as_bytes()).count()
}
