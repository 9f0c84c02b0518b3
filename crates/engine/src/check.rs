//! Validates a ruleset and reports all its errors and warnings with source locations.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter,
    num::NonZeroUsize,
    ops::Range,
    panic,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use rules::{Definition, LoadedSource, MAX_PROBLEMS, Problem, Severity, SyntaxProblem, Warning};
use types::{Engine, RulesetSource};
use yara::{CompileErrorLevel, Compiler};

use crate::{
    EXTERNALS, Part,
    compile::{compile, finish, new_compiler},
    cross_file_refs,
    dialect::{Dialect, Explanation},
    externals::usable,
    messages::INJECTED_ERROR,
};

/// The built-in modules, listed in the hint for an unknown module.
const MODULES: &str = "pe, elf, macho, dex, dotnet, hash, math, time, string, console, magic, cuckoo";

/// Maximum number of lines to search backwards for the identifier that an error message names. The search is needed
/// because libyara often reports a line after the actual error.
const MAX_LOOKBACK_LINES: usize = 200;
/// Stack size of compiler threads, equal to that of a main thread.
const STACK_BYTES: usize = 8 << 20;
/// Maximum number of compiler threads. The limit bounds memory use, because each thread may need enough memory for the
/// largest source.
const MAX_THREADS: usize = 8;

/// Checks that the sources compile with libyara. Returns `Ok` with any warnings, or `Err` with at least one error and
/// any warnings.
///
/// Problems are ordered by source and line. If there are more than [`MAX_PROBLEMS`], errors are moved to the front and
/// the list is truncated.
///
/// See [`check_each`] for the cost.
pub fn check(sources: &[LoadedSource]) -> Result<Vec<Problem>, Vec<Problem>> {
    summarize(check_each(Engine::Libyara, sources, &[]))
}

/// Converts the result of [`check_each`] to the result of [`check`].
pub fn summarize(problems: Vec<Vec<Problem>>) -> Result<Vec<Problem>, Vec<Problem>> {
    let mut problems: Vec<_> = problems.into_iter().flatten().collect();
    let failed = problems.iter().any(is_error);
    if problems.len() > MAX_PROBLEMS {
        // Keep errors in preference to warnings. The sort is stable.
        problems.sort_by_key(|problem| problem.severity);
        problems.truncate(MAX_PROBLEMS);
    }
    if failed { Err(problems) } else { Ok(problems) }
}

/// Returns the problems of each source, sorted by line. Sources are compiled separately, so that an error in one source
/// cannot hide errors in another.
///
/// Costs one partial compilation per source, on up to 8 cores. A source with an error costs 3 more compilations and a
/// parse.
pub fn check_each(engine: Engine, sources: &[LoadedSource], definitions: &[Definition]) -> Vec<Vec<Problem>> {
    if let (Engine::YaraX, [source], []) = (engine, sources, definitions)
        && let Some(warnings) = crate::yara_x::check::warnings_in_parallel(source)
    {
        return vec![with_lints(source, warnings)];
    }
    let mut problems = in_parallel(sources, |source| with_lints(source, check_one(engine, source, definitions)));
    // Compile the sources together only if some of them share a namespace. Names in different namespaces cannot
    // conflict.
    let namespaces: BTreeSet<_> = sources.iter().map(|source| &source.namespace).collect();
    if namespaces.len() < sources.len()
        && !problems.iter().flatten().any(is_error)
        && let Some(last) = problems.last_mut()
    {
        last.extend(match engine {
            Engine::Libyara => check_together(sources),
            Engine::YaraX => check_concatenated(sources, definitions),
        });
    }
    cross_file_refs::add_include_hints(sources, &mut problems);
    problems
}

/// Converts libyara's warnings about a source to the problems that [`check_each`] would return for it. `lints`
/// are the source's [`rules::lints`].
pub fn describe_warnings(source: &LoadedSource, warnings: &[Warning], lints: Vec<SyntaxProblem>) -> Vec<Problem> {
    let describe = |Warning { line, rule: _, text }: &Warning| {
        let warning = yara::CompileError {
            level: CompileErrorLevel::Warning,
            filename: None,
            line: *line,
            message: text.clone(),
        };
        problem(source, &[], &[], &warning)
    };
    merge_lints(source, warnings.iter().map(describe).collect(), lints)
}

/// Adds Dragnet's own warnings to the problems of a valid source, and sorts the problems by line.
pub(crate) fn with_lints(source: &LoadedSource, problems: Vec<Problem>) -> Vec<Problem> {
    let lints = if problems.iter().any(is_error) { Vec::new() } else { rules::lints(&source.text) };
    merge_lints(source, problems, lints)
}

fn merge_lints(source: &LoadedSource, mut problems: Vec<Problem>, lints: Vec<SyntaxProblem>) -> Vec<Problem> {
    let warn = |SyntaxProblem { message, span, hint }: SyntaxProblem| {
        Problem::at(source, Severity::Warning, message, span).with_hint(hint)
    };
    let lints: Vec<_> = lints.into_iter().take(MAX_PROBLEMS).map(warn).collect();
    // YARA-X has a vaguer warning for some comparisons of hashes.
    problems.retain(|problem| {
        !problem.message.starts_with("unsatisfiable expression")
            || !lints.iter().any(|lint| (&lint.file, lint.line) == (&problem.file, problem.line))
    });
    problems.extend(lints);
    problems.sort_by_key(|problem| (problem.line, problem.column));
    problems
}

/// Runs the compilation task `work` for each source on up to [`MAX_THREADS`] threads. Returns the results in order.
pub(crate) fn in_parallel<S: Sync, R: Send>(sources: &[S], work: impl Fn(&S) -> R + Sync) -> Vec<R> {
    crate::keep_freed_memory();
    // Keep libyara initialised. It is set up with the first compiler and torn down with the last.
    let _first = Compiler::new();
    let next = AtomicUsize::new(0);
    let take = || {
        let index = next.fetch_add(1, Ordering::Relaxed);
        Some((index, work(sources.get(index)?)))
    };
    let drain = || iter::from_fn(take).collect::<Vec<_>>();
    let mut done = thread::scope(|scope| {
        let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        // The compilers recurse over expressions, which needs more than the default thread stack.
        let start = |_| thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, drain).ok();
        let threads: Vec<_> = (0..cores.min(MAX_THREADS).min(sources.len())).filter_map(start).collect();
        let mut done = if threads.is_empty() { drain() } else { Vec::new() };
        done.extend(
            threads.into_iter().flat_map(|thread| thread.join().unwrap_or_else(|error| panic::resume_unwind(error))),
        );
        done
    });
    done.sort_unstable_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, result)| result).collect()
}

pub(crate) fn is_error(problem: &Problem) -> bool {
    problem.severity == Severity::Error
}

fn check_together(sources: &[LoadedSource]) -> Option<Problem> {
    let all: Vec<_> = sources
        .iter()
        .map(|source| RulesetSource { namespace: source.namespace.clone(), text: source.text.clone() })
        .collect();
    let failure = compile(&[Part { name: "the ruleset", sources: &all }]).err()?;
    Some(Problem::at(sources.first()?, Severity::Error, failure.to_string(), 0..0))
}

/// Checks the sources of each namespace as one text, with YARA-X. Returns the first error.
fn check_concatenated(sources: &[LoadedSource], definitions: &[Definition]) -> Option<Problem> {
    let mut texts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for source in sources {
        texts.entry(&source.namespace).or_default().push(&source.text);
    }
    let concatenate = |(namespace, texts): (&str, Vec<&str>)| {
        LoadedSource::from_source(&RulesetSource { namespace: namespace.to_owned(), text: texts.join("\n") })
    };
    let shared: Vec<_> = texts.into_iter().filter(|(_, texts)| texts.len() > 1).map(concatenate).collect();
    let problems = in_parallel(&shared, |source| check_one(Engine::YaraX, source, definitions));
    let error = problems.into_iter().flatten().find(is_error)?;
    let message = format!("failed to compile the sources that share a namespace: {}", error.message);
    Some(Problem::at(sources.first()?, Severity::Error, message, 0..0))
}

/// Returns the compiler's errors and warnings for one source.
pub(crate) fn check_one(engine: Engine, source: &LoadedSource, definitions: &[Definition]) -> Vec<Problem> {
    match engine {
        Engine::Libyara => libyara_warnings(source, definitions).unwrap_or_else(|| errors(source, definitions)),
        Engine::YaraX => crate::yara_x::check::problems(source, definitions),
    }
}

/// Returns the compiler's warnings for a source that compiles, or `None` if it does not compile.
pub(crate) fn warnings_if_valid(
    engine: Engine,
    source: &LoadedSource,
    definitions: &[Definition],
) -> Option<Vec<Problem>> {
    match engine {
        Engine::Libyara => libyara_warnings(source, definitions),
        Engine::YaraX => Some(check_one(engine, source, definitions)).filter(|found| !found.iter().any(is_error)),
    }
}

/// Like [`warnings_if_valid`], for libyara. Compiles the source at most once.
pub(crate) fn libyara_warnings(source: &LoadedSource, definitions: &[Definition]) -> Option<Vec<Problem>> {
    if !unsafe_syntax(source).is_empty() {
        return None;
    }
    let InjectedErrorResult { warnings, compiles } = collect_warnings(source, compiler_for(source, definitions).ok()?)?;
    compiles.then_some(warnings)
}

/// Returns the problems that make a source unsafe to pass to a compiler.
pub(crate) fn unsafe_syntax(source: &LoadedSource) -> Vec<Problem> {
    if source.namespace.contains('\0') {
        return vec![Problem::at(source, Severity::Error, "the namespace contains a NUL byte", 0..0)];
    }
    let oversized = rules::oversized_sets(&source.text).into_iter().take(1);
    rules::unsafe_syntax(&source.text)
        .into_iter()
        .chain(oversized)
        .map(|problem| syntax_error(source, problem))
        .collect()
}

fn compiler_for(source: &LoadedSource, definitions: &[Definition]) -> Result<Compiler, String> {
    let built_in = usable(&source.text, definitions);
    new_compiler(built_in.into_iter().map(|variable| (variable.name, variable.kind)), definitions)
}

/// Describes libyara's errors and warnings for a source that is not valid.
fn errors(source: &LoadedSource, definitions: &[Definition]) -> Vec<Problem> {
    let rejected = unsafe_syntax(source);
    if !rejected.is_empty() {
        return rejected;
    }
    let added =
        compiler_for(source, definitions).map(|it| it.add_rules_str_with_namespace(&source.text, &source.namespace));
    match added {
        Ok(Ok(compiler)) => match finish(compiler) {
            Ok(_) => vec![unclosed(source)],
            Err(message) => vec![Problem::at(source, Severity::Error, message, 0..0)],
        },
        Ok(Err(yara::Error::Compile(errors))) => {
            let syntax = rules::syntax_problems(&source.text);
            // Report an unknown module once. libyara treats it as an empty module and also reports every field access.
            let named = |error: &yara::CompileError, what: &str| {
                quoted(&error.message).filter(|_| error.message.trim().starts_with(what)).map(str::to_owned)
            };
            let missing: Vec<_> = errors.iter().filter_map(|error| named(error, "unknown module")).collect();
            let is_field_of_missing = |error: &yara::CompileError| {
                named(error, "invalid field name").is_some_and(|field| {
                    missing.iter().any(|module| locate(source, error.line, &format!("{module}.{field}")).is_some())
                })
            };
            let errors = errors.iter().filter(|error| !is_field_of_missing(error));
            let (errors, warnings): (Vec<_>, Vec<_>) =
                errors.partition(|error| error.level == CompileErrorLevel::Error);
            // Describing an error may take a pass over the source, so describe only those that can be shown.
            let shown = errors.into_iter().take(MAX_PROBLEMS).chain(warnings.into_iter().take(MAX_PROBLEMS));
            let mut dialect = Dialect::new(source);
            let describe = |error: &yara::CompileError| {
                let explanation = match error.level {
                    CompileErrorLevel::Error => dialect.explain(error.line, error.message.trim()),
                    CompileErrorLevel::Warning => Explanation::None,
                };
                match explanation {
                    Explanation::YaraX(problem) => Some(problem),
                    Explanation::Repeated => None,
                    Explanation::None => Some(problem(source, definitions, &syntax, error)),
                }
            };
            shown.filter_map(describe).collect()
        }
        Ok(Err(other)) => vec![Problem::at(source, Severity::Error, other.to_string(), 0..0)],
        Err(message) => vec![Problem::at(source, Severity::Error, message, 0..0)],
    }
}

struct InjectedErrorResult {
    warnings: Vec<Problem>,
    /// Whether the source compiles. The error that `collect_warnings` injects does not count.
    compiles: bool,
}

/// Returns a source's warnings, and whether it compiles.
///
/// The `yara` crate returns warnings only if compilation fails, so this function appends the invalid statement
/// `import 1`. The source is valid if the expected error is the only one. An incomplete source, such as one with an
/// unclosed comment or a dangling keyword, causes a different error or none.
fn collect_warnings(source: &LoadedSource, compiler: Compiler) -> Option<InjectedErrorResult> {
    let injected = format!("{}\nimport 1", source.text);
    let Err(yara::Error::Compile(found)) = compiler.add_rules_str_with_namespace(&injected, &source.namespace) else {
        return None;
    };
    let (warnings, errors): (Vec<_>, Vec<_>) =
        found.iter().partition(|found| found.level == CompileErrorLevel::Warning);
    Some(InjectedErrorResult {
        warnings: warnings.into_iter().map(|warning| problem(source, &[], &[], warning)).collect(),
        compiles: matches!(errors.as_slice(), [error] if error.message.trim() == INJECTED_ERROR),
    })
}

/// Reports a source that ends inside an unclosed comment, string or regular expression. libyara accepts such a source
/// and silently ignores the rest of it.
fn unclosed(source: &LoadedSource) -> Problem {
    let end = source.text.len();
    let Some(span) = rules::unclosed(&source.text) else {
        let message = "the file ends inside an unclosed construct, whose content would be ignored";
        return Problem::at(source, Severity::Error, message, end..end);
    };
    let (what, closing) = match source.text.get(span.clone()) {
        Some("/*") => ("comment", "*/"),
        Some("\"") => ("string", "\""),
        Some(_) | None => ("regular expression", "/"),
    };
    let hint = format!("close it with {closing}; the text after it is not parsed as rules");
    let message = format!("this {what} is never closed, so the rest of the file would be ignored");
    Problem::at(source, Severity::Error, message, span).with_label("opened here").with_hint(Some(hint))
}

fn syntax_error(source: &LoadedSource, problem: SyntaxProblem) -> Problem {
    let SyntaxProblem { message, span, hint } = problem;
    Problem::at(source, Severity::Error, message, span).with_hint(hint)
}

fn problem(
    source: &LoadedSource,
    definitions: &[Definition],
    syntax: &[SyntaxProblem],
    error: &yara::CompileError,
) -> Problem {
    let severity = match error.level {
        CompileErrorLevel::Error => Severity::Error,
        CompileErrorLevel::Warning => Severity::Warning,
    };
    let text = error.message.trim();
    if let (true, Some(problem)) = (text == "non-ascii character", non_ascii_character(source, error.line)) {
        return problem;
    }
    let name = quoted(text);
    let parsed = syntax.iter().find(|problem| source.line_at(problem.span.start).0 == error.line);
    let is_syntax = text.starts_with("syntax error");
    if let (true, Some(parsed)) = (is_syntax, parsed) {
        let message = format!("syntax error: {}", parsed.message.trim_start_matches("syntax error: "));
        return Problem::at(source, severity, message, parsed.span.clone()).with_label("here");
    }
    let named = name.filter(|_| !is_syntax).and_then(|name| locate(source, error.line, name));
    let span = named
        .or_else(|| parsed.map(|problem| problem.span.clone()))
        .unwrap_or_else(|| trimmed_line_span(source, error.line));
    let rewritten = rewrite_message(source, definitions, text, name, &span);
    Problem::at(source, severity, rewritten.message, span).with_label(rewritten.label).with_hint(rewritten.hint)
}

/// Reports a non-ASCII character, such as a typographic quote or space copied from a web page or document.
fn non_ascii_character(source: &LoadedSource, line: usize) -> Option<Problem> {
    let mut is_quoted = false;
    let (at, found) = source.line(line).char_indices().find(|(_, c)| {
        is_quoted ^= *c == '"';
        !is_quoted && !c.is_ascii()
    })?;
    let hint = match found {
        '\u{201c}'..='\u{201f}' => "use a plain quotation mark: \"".to_owned(),
        c if c.is_whitespace() || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}') => {
            "it is invisible or looks like a space; remove it, or replace it with an ASCII space".to_owned()
        }
        _ => "non-ASCII characters are allowed only in strings, regular expressions and comments".to_owned(),
    };
    let start = source.line_start(line) + at;
    let message = format!("the character U+{:04X} is not allowed here", u32::from(found));
    let problem = Problem::at(source, Severity::Error, message, start..start + found.len_utf8());
    Some(problem.with_hint(Some(hint)))
}

/// Returns the first quoted text in a libyara message.
fn quoted(message: &str) -> Option<&str> {
    let (_, rest) = message.split_once('"')?;
    rest.split_once('"').map(|(name, _)| name).filter(|name| !name.is_empty())
}

/// Finds the nearest occurrence of `name`, searching backwards from `line`.
fn locate(source: &LoadedSource, line: usize, name: &str) -> Option<Range<usize>> {
    let first = line.saturating_sub(MAX_LOOKBACK_LINES).max(1);
    (first..=line).rev().find_map(|line| {
        let at = find_word(source.line(line), name)?;
        let start = source.line_start(line) + at;
        Some(start..start + name.len())
    })
}

fn find_word(line: &str, name: &str) -> Option<usize> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    line.match_indices(name).map(|(at, _)| at).find(|at| {
        let before = at.checked_sub(1).map(|before| line.as_bytes()[before]);
        let after = line.as_bytes().get(at + name.len()).copied();
        !before.is_some_and(is_word) && !after.is_some_and(is_word)
    })
}

/// Returns the span of a line without its leading and trailing whitespace.
fn trimmed_line_span(source: &LoadedSource, line: usize) -> Range<usize> {
    let text = source.line(line);
    let start = source.line_start(line) + text.len() - text.trim_start().len();
    start..start + text.trim().len()
}

struct Rewritten {
    message: String,
    label: String,
    hint: Option<String>,
}

/// Rewrites a libyara message and adds a hint on how to fix the problem.
fn rewrite_message(
    source: &LoadedSource,
    definitions: &[Definition],
    text: &str,
    name: Option<&str>,
    span: &Range<usize>,
) -> Rewritten {
    let rewrite =
        |message: String, label: &str, hint: Option<String>| Rewritten { message, label: label.to_owned(), hint };
    let hint = |hint: &str| Some(hint.to_owned());
    let Some(name) = name else { return rewrite(text.to_owned(), "", None) };
    if text.starts_with("duplicated identifier") && definitions.iter().any(|it| it.name() == name) {
        let message = format!("{name:?} is already defined as a variable");
        return rewrite(message, "cannot be a rule's name", hint("rename the rule or the variable"));
    }
    if text.starts_with("duplicated identifier") {
        let help = hint("rename one of them; rules in different files may share a name");
        return rewrite(format!("the rule {name:?} is defined twice"), "defined again here", help);
    }
    if text.starts_with("undefined identifier") {
        return rewrite(
            format!("{}{name:?}", cross_file_refs::UNDEFINED_PREFIX),
            "not found",
            undefined_hint(source, name, span),
        );
    }
    if text.starts_with("undefined string") {
        let help = hint("define it under strings: in this rule");
        return rewrite(format!("the rule has no pattern {name}"), "not defined in this rule", help);
    }
    if text.starts_with("unreferenced string") {
        let unused = format!("use it in the condition, remove it, or rename it to $_{}", name.trim_start_matches('$'));
        return rewrite(format!("the pattern {name} is never used"), "not used in the condition", Some(unused));
    }
    if text.contains("may slow down scanning") {
        let help = hint("include at least 4 consecutive fixed bytes; shorter sequences occur in most files");
        return rewrite(format!("the pattern {name} may slow down scanning"), "slow to search for", help);
    }
    if text.starts_with("unknown module") && MODULES.split(", ").any(|module| module == name) {
        // A system libyara may have been built without this module.
        let help = "to run the other rules, skip those that do not compile with --skip-invalid, or with skipInvalid in a \
                    YaraRuleset";
        return rewrite(format!("the module {name:?} is not built in"), "cannot be imported here", hint(help));
    }
    if text.starts_with("unknown module") {
        let help = format!("modules that can be imported: {MODULES}");
        return rewrite(format!("unknown module {name:?}"), "unknown", Some(help));
    }
    if text.contains("matches previously used wildcard rule set") {
        let message = format!("the rule name {name:?} matches a wildcard rule set used by an earlier rule");
        return rewrite(message, "defined too late", hint("move it above the rule that uses the set, or rename it"));
    }
    rewrite(text.to_owned(), "", None)
}

pub(crate) fn import_hint(module: &str) -> String {
    format!("add a line at the top of the file: import \"{module}\"")
}

pub(crate) fn undefined_hint(source: &LoadedSource, name: &str, span: &Range<usize>) -> Option<String> {
    if MODULES.split(", ").any(|module| module == name) {
        return Some(import_hint(name));
    }
    let rest = source.text.get(span.end..)?;
    if rest.match_indices("rule").any(|(at, _)| {
        let after = rest[at + 4..].trim_start();
        after.starts_with(name) && !after[name.len()..].starts_with(|c: char| c == '_' || c.is_alphanumeric())
    }) {
        return Some("it is defined further down; a rule can reference only earlier rules in its own file".to_owned());
    }
    let names: Vec<_> = EXTERNALS.iter().map(|external| external.name).collect();
    Some(format!("a rule can reference earlier rules in its own file, imported modules, and {}", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that `collect_warnings` recognises libyara's message for the injected error. Otherwise, every ruleset
    /// check would take the slow path.
    #[test]
    fn injected_error_message_is_unchanged() {
        let text = "rule r { condition: true }".to_owned();
        let source = LoadedSource::from_source(&RulesetSource { namespace: "n".to_owned(), text });
        assert!(collect_warnings(&source, new_compiler([], &[]).unwrap()).unwrap().compiles);
    }
}
