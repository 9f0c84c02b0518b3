//! Checks rules in the sandbox. Rules that are already known to be valid are not compiled again. See
//! [`Analyzer::check`] for libyara, and [`Analyzer::cached_warnings`] for YARA-X.
//!
//! The functions return the same results as their counterparts in [`scanner::compiler`].

use engine::{Message, Variable};
use rules::{Analyzer, Checked, CompilerSettings, Definition, LoadedSource, Problem, Severity, Skipped, Warning};
use scanner::compiler::{self, Error, Input};
use types::{Digest, Engine};

/// The options of the `yara` command that affect whether rules compile.
#[derive(Clone, Copy, Debug)]
pub struct Options<'a> {
    pub variables: &'a [(String, Variable)],
    pub patterns_per_rule: Option<u32>,
    pub strict_escape: bool,
}

impl Options<'_> {
    pub fn input(&self, texts: Vec<String>) -> Input {
        Input::new(texts, self.variables, self.patterns_per_rule)
    }

    fn settings(&self) -> CompilerSettings<'_> {
        let Self { variables, patterns_per_rule, strict_escape } = self;
        let patterns_per_rule = patterns_per_rule.map_or_else(|| "default".to_owned(), |limit| limit.to_string());
        let escapes = if *strict_escape { "strict" } else { "lenient" };
        let mut identity = vec![engine::engine_version(), patterns_per_rule.as_str(), escapes];
        identity.extend(engine::module_names());
        CompilerSettings {
            identity: Digest::of_parts(identity.into_iter().map(str::as_bytes)),
            // Variables are not part of the identity, so that a new value invalidates only the rules that use it.
            variables: variables.iter().map(|(name, value)| (name.as_str(), encode_variable(value))).collect(),
        }
    }

    /// Compiles excerpts with libyara, and returns the warnings of those that are valid.
    fn warnings(&self, excerpts: Vec<String>) -> Vec<Checked> {
        let warning =
            |Message { is_error, line, rule, text }| (!is_error).then_some(Warning { line, rule: rule?, text });
        // Ignore a compiler failure here. The caller then checks the whole sources, which reports the error.
        let messages = compiler::messages(&self.input(excerpts), self.strict_escape).unwrap_or_default();
        messages.into_iter().map(|messages| messages.into_iter().map(warning).collect()).collect()
    }
}

/// Returns the compiler's errors and warnings for each text. Like [`compiler::messages`], but reuses cached results.
pub fn messages(analyzer: &Analyzer<'_>, texts: &[&str], options: &Options<'_>) -> Result<Vec<Vec<Message>>, Error> {
    let message = |Warning { line, rule, text }| Message { is_error: false, line, rule: Some(rule), text };
    let known = analyzer.check(texts, &options.settings(), |excerpts| options.warnings(excerpts)).into_iter();
    complete(texts, known.map(|warnings| Some(warnings?.into_iter().map(message).collect())).collect(), |rest| {
        compiler::messages(&options.input(rest.into_iter().map(str::to_owned).collect()), options.strict_escape)
    })
}

/// Returns the errors and warnings of each source. Like [`compiler::check_each`], but reuses cached results. The
/// sources must have distinct namespaces.
pub fn check_each(
    analyzer: &Analyzer<'_>,
    engine: Engine,
    sources: &[LoadedSource],
    definitions: &[Definition],
) -> Result<Vec<Vec<Problem>>, Error> {
    let known = warnings_as_problems(analyzer, engine, sources, definitions);
    let mut problems = complete(sources, known, |rest| {
        let problems = compiler::check_each(engine, &rest, definitions)?;
        let valid = rest.iter().zip(&problems).filter(|(_, all)| all.iter().all(|it| it.severity != Severity::Error));
        cache_valid(analyzer, engine, valid, definitions);
        Ok(problems)
    })?;
    engine::add_include_hints(sources, &mut problems);
    Ok(problems)
}

/// Finds the invalid rules to skip in each source. Like [`compiler::skip_invalid`], but reuses cached results.
pub fn skip_invalid(
    analyzer: &Analyzer<'_>,
    engine: Engine,
    sources: &[LoadedSource],
    definitions: &[Definition],
) -> Result<Vec<Skipped>, Error> {
    let known = warnings_as_problems(analyzer, engine, sources, definitions).into_iter();
    let known = known.map(|warnings| Some(Skipped { dropped: Vec::new(), warnings: warnings? })).collect();
    complete(sources, known, |rest| {
        let skipped = compiler::skip_invalid(engine, &rest, definitions)?;
        let valid = rest.iter().zip(&skipped).filter(|(_, it)| it.dropped.is_empty());
        cache_valid(analyzer, engine, valid.map(|(source, it)| (source, &it.warnings)), definitions);
        Ok(skipped)
    })
}

/// Caches the warnings of sources that compile with YARA-X. [`Analyzer::check`] caches those of libyara itself.
fn cache_valid<'a>(
    analyzer: &Analyzer<'_>,
    engine: Engine,
    valid: impl Iterator<Item = (&'a LoadedSource, &'a Vec<Problem>)>,
    definitions: &[Definition],
) {
    if engine == Engine::YaraX {
        let identity = yara_x_identity(definitions);
        valid.for_each(|(source, warnings)| analyzer.cache_warnings(source, &identity, warnings));
    }
}

/// Returns a digest of everything other than a source that affects YARA-X's results for it.
fn yara_x_identity(definitions: &[Definition]) -> Digest {
    // Dragnet's own version selects the modules and the wording of the warnings.
    let mut parts = vec![Engine::YaraX.name(), engine::version_of(Engine::YaraX), env!("CARGO_PKG_VERSION")];
    let variables = engine::variables(definitions);
    let values: Vec<_> = variables.iter().map(|(_, value)| encode_variable(value)).collect();
    for ((name, _), value) in variables.iter().zip(&values) {
        parts.extend([name.as_str(), value.as_str()]);
    }
    Digest::of_parts(parts.into_iter().map(str::as_bytes))
}

/// Encodes the type and the value of a variable for a cache key.
fn encode_variable(variable: &Variable) -> String {
    match variable {
        Variable::Integer(number) => format!("integer {number}"),
        Variable::Float(number) => format!("float {number}"),
        Variable::Boolean(value) => format!("boolean {value}"),
        // The text need not be UTF-8, and a lossy conversion would give different values the same key.
        Variable::Text(text) => format!("text {}", text.as_bytes().escape_ascii()),
    }
}

/// Fills in missing results by calling `compile` with the sources that have no result yet.
fn complete<S: Clone, R>(
    sources: &[S],
    known: Vec<Option<R>>,
    compile: impl FnOnce(Vec<S>) -> Result<Vec<R>, Error>,
) -> Result<Vec<R>, Error> {
    let rest: Vec<S> = sources.iter().zip(&known).filter(|(_, it)| it.is_none()).map(|(it, _)| it.clone()).collect();
    let mut compiled = if rest.is_empty() { Vec::new() } else { compile(rest)? }.into_iter();
    let results: Option<_> = known.into_iter().map(|result| result.or_else(|| compiled.next())).collect();
    results.ok_or_else(|| Error::Refused { reason: "the compiler returned too few results".to_owned() })
}

/// Returns one entry per source. The entry holds the source's warnings if the source is known to compile, and is `None`
/// otherwise.
///
/// Rules may use the built-in variables and the variables in `definitions`.
fn warnings_as_problems(
    analyzer: &Analyzer<'_>,
    engine: Engine,
    sources: &[LoadedSource],
    definitions: &[Definition],
) -> Vec<Option<Vec<Problem>>> {
    if engine == Engine::YaraX {
        let identity = yara_x_identity(definitions);
        return sources.iter().map(|source| analyzer.cached_warnings(source, &identity)).collect();
    }
    let texts: Vec<_> = sources.iter().map(|source| source.text.as_str()).collect();
    let options = Options { variables: &engine::variables(definitions), patterns_per_rule: None, strict_escape: false };
    let checked = analyzer.check_and_lint(&texts, &options.settings(), |excerpts| options.warnings(excerpts));
    let checked = sources.iter().zip(checked);
    checked.map(|(source, (warnings, lints))| Some(engine::describe_warnings(source, &warnings?, lints))).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_option_changes_the_identity() {
        let plain = Options { variables: &[], patterns_per_rule: None, strict_escape: false };
        let all = [
            plain,
            Options { patterns_per_rule: Some(0), ..plain },
            Options { patterns_per_rule: Some(1), ..plain },
            Options { strict_escape: true, ..plain },
        ];
        let identities = BTreeSet::from(all.map(|options| options.settings().identity));
        assert_eq!(identities.len(), all.len());
    }

    #[test]
    fn variable_is_encoded_with_its_type_and_value() {
        for (value, expected) in [
            (Variable::Integer(1), "integer 1"),
            (Variable::Float(1.0), "float 1"),
            (Variable::Float(-0.25), "float -0.25"),
            (Variable::Boolean(true), "boolean true"),
            (Variable::Text(c"1".to_owned()), "text 1"),
            (Variable::Text(c"\xff".to_owned()), r"text \xff"),
            (Variable::Text(cr"\xff".to_owned()), r"text \\xff"),
        ] {
            let variables = [("level".to_owned(), value)];
            let options = Options { variables: &variables, patterns_per_rule: None, strict_escape: false };
            assert_eq!(options.settings().variables["level"], expected);
        }
    }

    #[test]
    fn each_definition_changes_the_identity_of_yara_x() {
        let all = ["", "a=1", "a=2", "b=1", "a=1.0", "a=true", "a=x", "a=1 b=1"];
        let identities = BTreeSet::from(all.map(|texts| {
            let definitions: Vec<Definition> = texts.split_whitespace().map(|text| text.parse().unwrap()).collect();
            yara_x_identity(&definitions)
        }));
        assert_eq!(identities.len(), all.len());
    }
}
