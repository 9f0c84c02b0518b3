//! Compiles a rule file or directory into a ruleset artifact, and reports errors.

use std::path::Path;

use anyhow::{Context as _, Result};
use local_scan::check;
use rules::{Analyzer, Definition, LoadError, LoadedSource, Problem, Program, RuleLoader, Severity, SymlinkPolicy};
use types::{RulesetArtifact, SkippedSource};

use crate::{
    dirs::rule_cache,
    render::{eprint_colored, eprint_json, plural, shell_quote, stderr_is_terminal},
    report::{AlreadyReported, UsageError, notify},
};

#[derive(Debug, Default, PartialEq, clap::Args)]
pub struct Options {
    /// Define an external variable, like `yara -d`. May be repeated
    #[arg(long = "define", value_name = "NAME=VALUE")]
    definitions: Vec<Definition>,
    /// Skip rules that do not compile and the rules that depend on them, and list what was skipped
    #[arg(long)]
    skip_invalid: bool,
    /// Follow symbolic links that point outside the rules directory
    #[arg(long)]
    follow_links: bool,
    /// Do not read or write the cache of analyzed rules
    #[arg(long)]
    no_cache: bool,
}

impl Options {
    /// Returns the options as shell words, each preceded by a space.
    pub fn to_shell_args(&self) -> String {
        let Self { definitions, skip_invalid, follow_links, no_cache } = self;
        let defined = |it: &Definition| shell_quote(&it.to_string()).unwrap_or_else(|| format!("{}=VALUE", it.name()));
        let switches =
            [(skip_invalid, " --skip-invalid"), (follow_links, " --follow-links"), (no_cache, " --no-cache")];
        let switches = switches.into_iter().filter(|(is_on, _)| **is_on).map(|(_, switch)| switch.to_owned());
        definitions.iter().map(|it| format!(" --define {}", defined(it))).chain(switches).collect()
    }
}

/// A successfully compiled ruleset.
pub(super) struct Compiled {
    pub(super) artifact: RulesetArtifact,
    /// The units of `artifact`, prepared for scanning.
    pub(super) program: Program,
    pub(super) skipped: Vec<SkippedSource>,
    /// Variables that were defined but that no rule uses.
    pub(super) unused: Vec<String>,
}

/// Loads and compiles rules and splits them into units. Prints problems to standard error, as one JSON object each if
/// `json` is set.
pub(super) fn compile(path: &Path, options: &Options, json: bool) -> Result<Compiled> {
    let Options { definitions, skip_invalid, follow_links, no_cache } = options;
    let links = if *follow_links { SymlinkPolicy::Follow } else { SymlinkPolicy::Report };
    engine::check_definitions(definitions).map_err(|error| UsageError(format!("--define: {error}")))?;
    engine::keep_freed_memory();
    let mut dir = RuleLoader::open(path, links)?;
    let cache = rule_cache(*no_cache);
    let analyzer = Analyzer::with_cache(&cache);
    let check = if *skip_invalid { check_skipping_invalid } else { check_all };
    let checked = check(&analyzer, &mut dir, definitions);
    print_problems(&dir.skipped_files().collect::<Vec<_>>(), json)?;
    let Checked { sources, warnings } = match checked? {
        Ok(checked) => checked,
        Err(compile_errors) => {
            cache.save();
            return report_errors(path, &compile_errors, json);
        }
    };
    print_problems(&warnings, json)?;
    let (artifact, unused) = analyzer.split_loaded(&sources, definitions);
    let unused = unused.into_iter().map(ToOwned::to_owned).collect();
    artifact.validate().with_context(|| format!("{} is not a valid ruleset", path.display()))?;
    let program = analyzer.program(&artifact, None);
    cache.save();
    Ok(Compiled { program, skipped: SkippedSource::from_sources(&artifact.sources), artifact, unused })
}

struct Checked {
    sources: Vec<LoadedSource>,
    warnings: Vec<Problem>,
}

struct CompileErrors {
    problems: Vec<Problem>,
    /// The number of sources without an error. `None` if `--skip-invalid` would not help.
    valid_sources: Option<usize>,
}

/// Checks that every file compiles.
fn check_all(
    analyzer: &Analyzer<'_>,
    dir: &mut RuleLoader,
    definitions: &[Definition],
) -> Result<Result<Checked, CompileErrors>> {
    let sources = match dir.sources() {
        Ok(sources) => sources,
        Err(error) => match error.problem() {
            Some(problem) => return Ok(Err(CompileErrors { problems: vec![problem], valid_sources: None })),
            None => return Err(error.into()),
        },
    };
    let problems = check::check_each(analyzer, &sources, definitions)?;
    let valid_sources = problems.iter().filter(|source_problems| !source_problems.iter().any(is_error)).count();
    let has_other_rules = valid_sources > 0 || sources.iter().flat_map(LoadedSource::rules).nth(1).is_some();
    let valid_sources = has_other_rules.then_some(valid_sources);
    Ok(match engine::summarize(problems) {
        Ok(warnings) => Ok(Checked { sources, warnings }),
        Err(problems) => Err(CompileErrors { problems, valid_sources }),
    })
}

/// Checks the rules, skipping files that cannot be loaded, rules that do not compile, and their dependents.
fn check_skipping_invalid(
    analyzer: &Analyzer<'_>,
    dir: &mut RuleLoader,
    definitions: &[Definition],
) -> Result<Result<Checked, CompileErrors>> {
    dir.tolerate_stray_bytes();
    let mut errors = Vec::new();
    let loaded = loop {
        match dir.sources() {
            Ok(sources) => break sources,
            Err(LoadError::Empty { .. }) if !errors.is_empty() => break Vec::new(),
            Err(error) => match error.problem().filter(|problem| dir.exclude(problem)) {
                Some(problem) => errors.push(problem),
                None => return Err(error.into()),
            },
        }
    };
    let (mut sources, mut warnings) = (Vec::new(), Vec::new());
    for (source, skipped) in loaded.iter().zip(check::skip_invalid(analyzer, &loaded, definitions)?) {
        sources.push(source.without(&skipped.dropped, |file| dir.relative(file)));
        errors.extend(skipped.dropped.into_iter().map(|dropped| dropped.problem));
        warnings.push(skipped.warnings);
    }
    if !errors.is_empty() && sources.iter().all(|source| source.rules().next().is_none()) {
        errors.truncate(rules::MAX_PROBLEMS);
        return Ok(Err(CompileErrors { problems: errors, valid_sources: None }));
    }
    Ok(Ok(Checked { sources, warnings: engine::summarize(warnings).unwrap_or_else(|problems| problems) }))
}

fn is_error(problem: &Problem) -> bool {
    problem.severity == Severity::Error
}

/// Prints the compile errors. Always returns an error.
fn report_errors<T>(path: &Path, compile_errors: &CompileErrors, json: bool) -> Result<T> {
    let CompileErrors { problems, valid_sources } = compile_errors;
    print_problems(problems, json)?;
    let errors = problems.iter().filter(|problem| is_error(problem)).count();
    if !json {
        notify(format!("error: {} in {}", plural(errors as u64, "error"), path.display()));
        match *valid_sources {
            None => {}
            Some(0) => notify("help: --skip-invalid continues with the rules that compile"),
            Some(valid_sources) => {
                let (others, verb) = (
                    plural(valid_sources as u64, "other file"),
                    if valid_sources == 1 { "compiles" } else { "compile" },
                );
                notify(format!("help: {others} {verb}; --skip-invalid continues with the rules that compile"));
            }
        }
    }
    Err(AlreadyReported.into())
}

fn print_problems(problems: &[Problem], json: bool) -> Result<()> {
    if json {
        for problem in problems {
            eprint_json(&serde_json::to_string(problem).context("failed to write problems as JSON")?);
        }
        return Ok(());
    }
    // Escape the texts first, because rendering adds color codes.
    let problems: Vec<_> = problems.iter().map(|problem| problem.clone().map_texts(replace_control)).collect();
    eprint_colored(&rules::render(&problems, stderr_is_terminal()))
}

/// Replaces each control or deceptive character with one U+FFFD, so that error markers stay aligned.
pub(super) fn replace_control(text: &str) -> String {
    text.replace(|c: char| c != '\t' && corpus::is_deceptive(c), "\u{fffd}")
}
