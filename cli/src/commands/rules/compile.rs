//! Compiles local rules with the command-line options, and prints its problems.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::Arc,
    thread::{self, JoinHandle},
};

use anyhow::{Context as _, Result, anyhow};
use authoring::{CompileErrors, Compiled, Error, Mode};
use engine::YaraXOffer;
use feeds::PublicFeed;
use local_scan::RuleCache;
use rules::{Analyzer, Definition, EncodedUnits, Problem, SymlinkPolicy};
use types::{Conventions, Engine, RulesetArtifact};

use super::input::{RuleFiles, RuleInput};
use crate::{
    commands::feeds::local::{self, UsedRevision},
    dirs::rule_cache,
    render::{eprint_colored, eprint_json, plural, shell_quote, stderr_has_color},
    report::{AlreadyReported, UsageError, notify},
    signals,
};

/// Stack size for analyzing rules, equal to that of a main thread.
const STACK_BYTES: usize = 8 << 20;
pub(super) const YARA_X_OPTION: &str = "--engine yara-x";

#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
pub struct Options {
    /// The YARA implementation that runs the rules [default: libyara; a push keeps the ruleset's engine]
    #[arg(long, value_parser = crate::parse::engine())]
    pub engine: Option<Engine>,
    /// The meaning of filepath and the other built-in variables. Rules for THOR and LOKI, such as Signature-Base, need
    /// thor [default: dragnet; a push keeps the ruleset's conventions]
    #[arg(long, value_parser = crate::parse::conventions())]
    pub conventions: Option<Conventions>,
    /// Define an external variable, like `yara -d`. May be repeated
    #[arg(long = "define", value_name = "NAME=VALUE")]
    definitions: Vec<Definition>,
    /// Skip rules that do not compile and the rules that depend on them, and list what was skipped
    #[arg(long)]
    skip_invalid: bool,
    /// Follow symbolic links that point outside the rules directory
    #[arg(long)]
    pub follow_links: bool,
    /// Do not read or write the caches of analyzed rules and of public feeds
    #[arg(long)]
    pub no_cache: bool,
}

impl Options {
    /// Returns the options as shell words, each preceded by a space.
    pub fn to_shell_args(&self) -> String {
        let Self { engine, conventions, definitions, skip_invalid, follow_links, no_cache } = self;
        let defined = |it: &Definition| shell_quote(&it.to_string()).unwrap_or_else(|| format!("{}=VALUE", it.name()));
        let switches =
            [(skip_invalid, " --skip-invalid"), (follow_links, " --follow-links"), (no_cache, " --no-cache")];
        let switches = switches.into_iter().filter(|(is_on, _)| **is_on).map(|(_, switch)| switch.to_owned());
        let definitions = definitions.iter().map(|it| format!(" --define {}", defined(it)));
        let engine = engine.iter().map(|engine| format!(" --engine {engine}"));
        let conventions = conventions.iter().map(|conventions| format!(" --conventions {conventions}"));
        engine.chain(conventions).chain(definitions).chain(switches).collect()
    }

    /// Returns these options, completed by the settings that `feed` needs.
    fn for_feed(&self, feed: &PublicFeed) -> Self {
        let conventions = self.conventions.or(Some(feed.conventions));
        Self { conventions, skip_invalid: self.skip_invalid || feed.skip_invalid, ..self.clone() }
    }

    fn check_definitions(&self) -> Result<()> {
        Ok(engine::check_definitions(&self.definitions).map_err(|error| UsageError(format!("--define: {error}")))?)
    }

    fn analyzer<'c>(&self, cache: &'c RuleCache) -> Analyzer<'c> {
        let analyzer = Analyzer::with_cache(cache).with_engine(self.engine.unwrap_or_default());
        analyzer.with_conventions(self.conventions.unwrap_or_default())
    }
}

/// Compiled rules whose warnings have not been printed yet.
pub(in crate::commands) struct Loaded<P> {
    pub(in crate::commands) compiled: Compiled<P>,
    /// Warnings about files and parts of hash lists that were not loaded.
    pub(in crate::commands) file_warnings: Vec<Problem>,
    /// `None` unless the rules come from a feed.
    pub(in crate::commands) revision: Option<UsedRevision>,
}

impl<P> Loaded<P> {
    /// Prints the warnings to standard error.
    pub(in crate::commands) fn report(self, json: bool) -> Result<Compiled<P>> {
        print_problems(&self.file_warnings, json)?;
        print_problems(&self.compiled.warnings, json)?;
        Ok(self.compiled)
    }
}

/// Loads and compiles the rules of a path or of `feed:NAME`, and splits them into units. Prints errors and warnings to
/// standard error. If `json` is set, each is printed as a JSON object.
pub(super) fn compile(path: &Path, options: &Options, json: bool) -> Result<Compiled> {
    let input = RuleInput::parse(path)?;
    compile_input(&input, options, json, |analyzer, artifact| analyzer.program(artifact, None))?.report(json)
}

/// Like [`compile`], but calls `prepare` to get [`Compiled::program`], and prints warnings only if it fails.
pub(in crate::commands) fn compile_input<P>(
    input: &RuleInput,
    options: &Options,
    json: bool,
    prepare: impl Fn(&Analyzer<'_>, &RulesetArtifact) -> P,
) -> Result<Loaded<P>> {
    let cache = rule_cache(options.no_cache);
    let loaded = match input {
        RuleInput::Path(path) => {
            let analyzer = options.analyzer(&cache);
            compile_path(&analyzer, path, options, json, |artifact| prepare(&analyzer, artifact))
        }
        RuleInput::Feed(feed) => {
            let options = options.for_feed(feed);
            let analyzer = options.analyzer(&cache);
            compile_feed(&analyzer, feed, &options, |artifact| prepare(&analyzer, artifact))
        }
    };
    cache.save();
    loaded
}

/// Prepares several rulesets for one scan. See [`EncodedUnits::from_artifacts`].
pub(in crate::commands) fn combine_for_scanners(
    artifacts: &BTreeMap<&str, &RulesetArtifact>,
    options: &Options,
) -> EncodedUnits {
    let cache = rule_cache(options.no_cache);
    let units = EncodedUnits::from_artifacts(&options.analyzer(&cache), artifacts);
    cache.save();
    units
}

/// Like [`compile`], but takes only a path, and calls `prepare` to get [`Compiled::program`].
pub(super) fn compile_with<P>(
    path: &Path,
    options: &Options,
    json: bool,
    prepare: impl FnOnce(&Analyzer<'_>, &RulesetArtifact) -> P,
) -> Result<Compiled<P>> {
    let cache = rule_cache(options.no_cache);
    let analyzer = options.analyzer(&cache);
    let compiled = compile_and_report(&analyzer, path, options, json, |artifact| prepare(&analyzer, artifact));
    cache.save();
    compiled
}

/// Like [`compile_with`], but defers the work that the cluster need not wait for.
pub(super) fn compile_for_push(path: &Path, options: &Options, json: bool) -> Result<(Compiled<()>, Deferred)> {
    // A scoped thread cannot borrow the cache across an `await`. The process exits after one push.
    let cache: &'static RuleCache = Box::leak(Box::new(rule_cache(options.no_cache)));
    let analyzer = options.analyzer(cache);
    let compiled = compile_and_report(&analyzer, path, options, json, |_| ()).inspect_err(|_| cache.save())?;
    Ok((compiled, Deferred { cache, analyzer }))
}

/// The work that remains after [`compile_for_push`].
pub(super) struct Deferred {
    cache: &'static RuleCache,
    analyzer: Analyzer<'static>,
}

impl Deferred {
    /// Starts a thread that saves the cache and returns the names of the weak rules.
    pub(super) fn start(self, artifact: Arc<RulesetArtifact>) -> Result<JoinHandle<Vec<String>>> {
        let work = move || {
            signals::block_in_current_thread();
            let names = authoring::weak::names(&self.analyzer, &artifact);
            self.cache.save();
            names
        };
        thread::Builder::new().stack_size(STACK_BYTES).spawn(work).context("failed to start a thread")
    }
}

fn compile_and_report<P>(
    analyzer: &Analyzer<'_>,
    path: &Path,
    options: &Options,
    json: bool,
    prepare: impl FnOnce(&RulesetArtifact) -> P,
) -> Result<Compiled<P>> {
    compile_path(analyzer, path, options, json, prepare)?.report(json)
}

fn compile_path<P>(
    analyzer: &Analyzer<'_>,
    path: &Path,
    options: &Options,
    json: bool,
    prepare: impl FnOnce(&RulesetArtifact) -> P,
) -> Result<Loaded<P>> {
    options.check_definitions()?;
    let links = if options.follow_links { SymlinkPolicy::Follow } else { SymlinkPolicy::Report };
    let (compiled, file_warnings) = compile_files(analyzer, RuleFiles::open(path, links)?, options, prepare);
    let error = match compiled {
        Ok(compiled) => return Ok(Loaded { compiled, file_warnings, revision: None }),
        Err(error) => error,
    };
    print_problems(&file_warnings, json)?;
    match error {
        Error::Rules(compile_errors) => report_errors(path, &compile_errors, json),
        Error::Invalid(error) => Err(error).with_context(|| format!("{} is not a valid ruleset", path.display())),
        Error::Load(error) => Err(error.into()),
        Error::Compiler(error) => Err(error.into()),
    }
}

fn compile_feed<P>(
    analyzer: &Analyzer<'_>,
    feed: &'static PublicFeed,
    options: &Options,
    prepare: impl Fn(&RulesetArtifact) -> P,
) -> Result<Loaded<P>> {
    options.check_definitions()?;
    let origin = RuleInput::Feed(feed).to_argument();
    let ((compiled, file_warnings), revision) = local::load(feed, options.no_cache, |files| {
        match compile_files(analyzer, RuleFiles::from_memory(&origin, files), options, &prepare) {
            (Ok(compiled), file_warnings) => Ok((compiled, file_warnings)),
            (Err(Error::Rules(errors)), _) => {
                let describe = |Problem { file, line, message, .. }: &Problem| format!("{file}:{line}: {message}");
                let first: String = errors.errors().take(1).map(describe).collect();
                Err(anyhow!("the rules do not compile: {}", replace_control(&first)))
            }
            (Err(error), _) => Err(error.into()),
        }
    })?;
    Ok(Loaded { compiled, file_warnings, revision: Some(revision) })
}

/// Compiles `files` without printing anything. Also returns the warnings about what was not loaded.
fn compile_files<P>(
    analyzer: &Analyzer<'_>,
    files: RuleFiles,
    options: &Options,
    prepare: impl FnOnce(&RulesetArtifact) -> P,
) -> (Result<Compiled<P>, Error>, Vec<Problem>) {
    engine::reserve_heap();
    let RuleFiles { mut loader, mut warnings } = files;
    let mode = if options.skip_invalid { Mode::SkipInvalid } else { Mode::Strict };
    let engine = options.engine.unwrap_or_default();
    let compiled = authoring::compile_with(analyzer, &mut loader, &options.definitions, mode, engine, prepare);
    warnings.extend(loader.skipped_files());
    (compiled, warnings)
}

/// Prints the compile errors. Always returns an error.
fn report_errors<T>(path: &Path, compile_errors: &CompileErrors, json: bool) -> Result<T> {
    let CompileErrors { problems, valid_sources, yara_x } = compile_errors;
    print_problems(problems, json)?;
    let errors = compile_errors.errors().count();
    if !json {
        notify(format!("error: {} in {}", plural(errors as u64, "error"), path.display()));
        if let Some(offer) = yara_x {
            notify(format!("help: {}", offer.describe(YARA_X_OPTION)));
        }
        match *valid_sources {
            None => {}
            Some(_) if *yara_x == Some(YaraXOffer::WithErrors) => {
                notify("help: with that engine, --skip-invalid continues with the rules that compile");
            }
            // Skipping would drop rules that are valid.
            Some(_) if yara_x.is_some() => {}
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
    eprint_colored(&rules::render(&problems, stderr_has_color()))
}

/// Replaces each control or deceptive character, except tab, with U+FFFD. The number of characters does not change, so
/// error markers stay aligned with the source line.
pub(super) fn replace_control(text: &str) -> String {
    text.replace(|c: char| c != '\t' && corpus::is_deceptive(c), "\u{fffd}")
}
