//! Checks a source with YARA-X's compiler, and converts its errors and warnings to [`Problem`]s.
//!
//! The rules are not built into a program, which would take most of the time and report nothing more.

use std::{
    collections::BTreeMap,
    ops::Range,
    panic::{self, AssertUnwindSafe},
};

use ::yara_x::{Compiler, errors::CompileError, mods::module_names, warnings::Warning};
use rules::{Definition, LoadedSource, MAX_PROBLEMS, Problem, Severity, StatementKind};
use serde::Serialize;
use types::RulesetSource;
use yara_x_parser::ast::AST;

use super::{new_compiler, shards};
use crate::{
    check::{import_hint, in_parallel, libyara_warnings, undefined_hint, unsafe_syntax},
    cross_file_refs::UNDEFINED_PREFIX,
    dialect::omitted_module,
    externals::usable,
};

/// An invalid import that is appended to a source. Its error shows that the parser reached the end.
const END_MARKER: &str = "\nimport \"dragnet_end_of_source\"";

const LIBYARA_HINT: &str = "this compiles with --engine libyara (engine: libyara in a YaraRuleset)";

const LOOP_HINT: &str = "Dragnet interprets YARA-X's conditions, so a loop over a whole file is far slower than in `yr`, \
                         and may time out; limit `filesize` or the range, or use --engine libyara";

/// Maximum number of characters of source text that a hint quotes.
const MAX_QUOTED_CHARS: usize = 40;

/// Returns the errors of a source in order of position, followed by its warnings.
///
/// Compiles a valid source once, or twice if it uses `definitions`. An invalid source is also compiled with libyara,
/// for a hint.
pub(crate) fn problems(source: &LoadedSource, definitions: &[Definition]) -> Vec<Problem> {
    let rejected = unsafe_syntax(source);
    if !rejected.is_empty() {
        return rejected;
    }
    let check = || -> Result<Vec<Problem>, String> {
        let compiler = compile_to_end(source, definitions)?;
        let mut problems = describe_errors(source, definitions, compiler.errors());
        if problems.is_empty() && !definitions.is_empty() {
            problems = substitution_errors(source, definitions)?;
        }
        problems.extend(compiler.warnings().iter().map(|warning| describe_warning(source, warning)));
        Ok(problems)
    };
    // A bug in YARA-X must fail only the source that triggers it.
    panic::catch_unwind(AssertUnwindSafe(check))
        .unwrap_or_else(|_| Err("YARA-X had an internal error while compiling these rules".to_owned()))
        .unwrap_or_else(|message| vec![Problem::at(source, Severity::Error, message, 0..0)])
}

/// Checks a large source on all cores, and returns its warnings. Returns `None` unless that shows it to be valid.
pub(crate) fn warnings_in_parallel(source: &LoadedSource) -> Option<Vec<Problem>> {
    let shards = unsafe_syntax(source).is_empty().then(|| shards::split(&source.text))??;
    let check = |shard: Option<&String>| {
        let Some(shard) = shard else { return parses_to_end(&source.text).then(Vec::new) };
        let compiler = compile(source, shard, &[]).ok().filter(|compiler| compiler.errors().is_empty())?;
        Some(compiler.warnings().iter().map(|warning| describe_warning(source, warning)).collect())
    };
    let tasks: Vec<_> = std::iter::once(None).chain(shards.iter().map(Some)).collect();
    let mut warnings = Vec::new();
    for of_shard in in_parallel(&tasks, |task| panic::catch_unwind(AssertUnwindSafe(|| check(*task))).ok()?) {
        // A rule is in every shard that depends on it.
        let new: Vec<_> = of_shard?.into_iter().filter(|warning| !warnings.contains(warning)).collect();
        warnings.extend(new);
    }
    warnings.truncate(MAX_PROBLEMS);
    Some(warnings)
}

/// Returns whether YARA-X's parser accepts all of `text`; see [`compile_to_end`].
fn parses_to_end(text: &str) -> bool {
    let marked = [text, END_MARKER].concat();
    let tree = AST::from(marked.as_str());
    tree.errors().is_empty()
        && tree.imports().last().is_some_and(|import| yara_x_parser::ast::WithSpan::span(import).start() > text.len())
}

/// Returns the errors that a valid source has once its variables are replaced with their values, as they are for scans.
///
/// YARA-X rejects some constants where it accepts a variable, such as the bounds of an empty range.
fn substitution_errors(source: &LoadedSource, definitions: &[Definition]) -> Result<Vec<Problem>, String> {
    let mut texts = [RulesetSource { namespace: source.namespace.clone(), text: source.text.clone() }];
    if rules::substitute_variables(&mut texts, definitions).len() == definitions.len() {
        return Ok(Vec::new());
    }
    let substituted = LoadedSource::from_source(&texts[0]);
    let compiler = compile(&substituted, &substituted.text, &[])?;
    let mut errors = compiler.errors().iter();
    let first = errors.next();
    // YARA-X forgets a rule that has an error, and then reports each use of its name.
    let errors = first.into_iter().chain(errors.filter(|error| !matches!(error, CompileError::UnknownIdentifier(_))));
    let problem = |error: &CompileError| {
        // Only the line is the same in both texts.
        let line = 1 + substituted.text.bytes().take(start_of(error)).filter(|byte| *byte == b'\n').count();
        let start = source.line_start(line);
        let message = format!("{} after replacing the variables with their values", error.title());
        let hint = matches!(error, CompileError::WrongArguments(_))
            .then(|| "a boolean variable becomes 0 or 1; write `NAME == 1` to pass it to a function".to_owned());
        Problem::at(source, Severity::Error, message, start..start + source.line(line).len()).with_hint(hint)
    };
    Ok(errors.take(MAX_PROBLEMS).map(problem).collect())
}

/// Compiles a source, and fails if YARA-X would ignore a part of it. Its parser has a limit on the number of steps, and
/// may stop there without an error.
///
/// The compiler's errors may include one for [`END_MARKER`], which starts after the end of the source.
fn compile_to_end(source: &LoadedSource, definitions: &[Definition]) -> Result<Compiler<'static>, String> {
    let marked = compile(source, &[&source.text, END_MARKER].concat(), definitions)?;
    let beyond: Vec<_> = marked.errors().iter().filter(|error| start_of(error) > source.text.len()).collect();
    if matches!(beyond[..], [CompileError::UnknownModule(_)]) {
        return Ok(marked);
    }
    // The marker may have become part of an incomplete statement, and would appear in its error.
    let plain = compile(source, &source.text, definitions)?;
    if plain.errors().is_empty() {
        return Err("the file is too complex for YARA-X's parser; split it, or nest its expressions less".to_owned());
    }
    Ok(plain)
}

/// Compiles `text`, a variant of `source`.
fn compile(source: &LoadedSource, text: &str, definitions: &[Definition]) -> Result<Compiler<'static>, String> {
    let built_in = usable(&source.text, definitions);
    let mut compiler = new_compiler(built_in.into_iter().map(|variable| (variable.name, variable.kind)), definitions)?;
    // `text_as_hex` is only about style, and is so common that it would crowd out the other warnings.
    compiler.switch_all_warnings(true).switch_warning("text_as_hex", false).map_err(|error| error.to_string())?;
    compiler.max_warnings(MAX_PROBLEMS);
    // The result has only the first error. The compiler keeps all of them.
    let _ = compiler.add_source(text);
    Ok(compiler)
}

fn start_of(error: &CompileError) -> usize {
    error.labels().next().map_or(0, |label| label.span().start())
}

/// Describes the first [`MAX_PROBLEMS`] errors, except those that follow from an earlier error.
fn describe_errors(source: &LoadedSource, definitions: &[Definition], errors: &[CompileError]) -> Vec<Problem> {
    let mut errors: Vec<_> = errors.iter().map(|error| (start_of(error), error)).collect();
    errors.retain(|(start, _)| *start <= source.text.len());
    errors.sort_by_key(|(start, _)| *start);
    let Some(&(first, _)) = errors.first() else { return Vec::new() };
    // YARA-X forgets a rule or import that has an error, and then reports each use of its name.
    let declared = declarations(&source.text);
    errors.retain(|(start, error)| match error {
        CompileError::UnknownIdentifier(unknown) => {
            declared.get(unknown.identifier()).is_none_or(|end| *end <= first || end > start)
        }
        _ => true,
    });
    let suits_libyara = libyara_warnings(source, definitions).is_some();
    errors.into_iter().take(MAX_PROBLEMS).map(|(_, error)| describe_error(source, error, suits_libyara)).collect()
}

/// Returns the end offset of the first statement that declares each rule or module.
fn declarations(text: &str) -> BTreeMap<&str, usize> {
    let mut ends = BTreeMap::new();
    for statement in rules::statements(text) {
        if let StatementKind::Rule { name, .. } | StatementKind::Import { module: name } = statement.kind {
            ends.entry(name).or_insert(statement.range.end);
        }
    }
    ends
}

fn describe_error(source: &LoadedSource, error: &CompileError, suits_libyara: bool) -> Problem {
    let labels = error.labels().map(|label| (label.span().range(), label.text().to_owned()));
    let mut problem = describe(source, Severity::Error, error.title().to_owned(), labels, error.footers());
    let name = error.title().split('`').nth(1).unwrap_or_default();
    match error {
        // The record of a skipped rule has no label, and these titles say too little without it.
        CompileError::SyntaxError(_) | CompileError::InvalidRegexp(_) => {
            problem.message = format!("{}: {}", problem.message, problem.label);
            "here".clone_into(&mut problem.label);
        }
        CompileError::UnknownIdentifier(_) => {
            problem.message = format!("{UNDEFINED_PREFIX}{name:?}");
            problem.hint = if module_names().any(|module| module == name) {
                Some(import_hint(name))
            } else {
                let start = start_of(error);
                undefined_hint(source, name, &(start..start + name.len()))
            };
        }
        CompileError::UnknownModule(_) => {
            if let Some((message, hint)) = omitted_module(name) {
                return Problem { message, ..problem }.with_label("cannot be imported").with_hint(Some(hint));
            }
            let modules: Vec<_> = module_names().collect();
            problem.hint = Some(format!("modules that can be imported: {}", modules.join(", ")));
        }
        CompileError::EntrypointUnsupported(_) => {
            problem.hint = Some("use pe.entry_point, elf.entry_point or macho.entry_point".to_owned());
        }
        CompileError::DuplicateRule(_) => {
            problem.hint = Some("rename one of them; rules in different files may share a name".to_owned());
        }
        _ => {}
    }
    if suits_libyara {
        let own = problem.hint.take().map(|hint| hint + "; ").unwrap_or_default();
        problem.hint = Some(own + LIBYARA_HINT);
    }
    problem
}

/// Describes a warning. The message ends with the warning's code, which a `// suppress: CODE` comment accepts.
fn describe_warning(source: &LoadedSource, warning: &Warning) -> Problem {
    let labels = warning.labels().map(|label| (label.span().range(), label.text().to_owned()));
    let message = format!("{} [{}]", warning.title(), warning.code());
    let problem = describe(source, Severity::Warning, message, labels, warning.footers());
    let is_loop = matches!(warning, Warning::PotentiallySlowLoop(_) | Warning::TooManyIterations(_));
    if is_loop { problem.with_hint(Some(LOOP_HINT.to_owned())) } else { problem }
}

/// Creates a problem at the first label. The other labels and the footers become the hint.
fn describe(
    source: &LoadedSource,
    severity: Severity,
    message: String,
    mut labels: impl Iterator<Item = (Range<usize>, String)>,
    footers: impl Iterator<Item = impl Serialize>,
) -> Problem {
    let (span, label) = labels.next().unwrap_or_default();
    let others = labels.map(|(span, text)| {
        let line = source.text.get(span).and_then(|marked| marked.lines().next()).unwrap_or_default();
        format!("`{}`: {text}", line.chars().take(MAX_QUOTED_CHARS).collect::<String>())
    });
    // Serializing is the only way to read a footer.
    let footers = footers.filter_map(|footer| {
        let footer = serde_json::to_value(footer).ok()?;
        footer.get("text")?.as_str().map(str::to_owned)
    });
    let notes: Vec<_> = others.chain(footers).collect();
    let hint = (!notes.is_empty()).then(|| notes.join("; "));
    Problem::at(source, severity, message, span).with_label(label).with_hint(hint)
}
