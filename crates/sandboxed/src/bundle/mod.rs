//! Turns downloaded rule files into a ruleset artifact, as `dragnet rules push` does with a directory.
//!
//! Workers request this with [`scanner::compiler::compile_bundle`].

mod damage;
mod last_valid;
mod lists;
mod report;
mod steps;
#[cfg(test)]
mod tests;
mod zip;

use engine::YaraXOffer;
use rules::{Definition, LoadError, LoadedSource, Opened, Problem, RuleLoader, Severity};
use scanner::bundle::{Bundle, Compiled, Contents, Files};
use types::{Engine, RulesetArtifact};

use self::damage::Damage;
pub(crate) use self::steps::{serve_select_lists, serve_unpack_rules};

/// Maximum number of compile errors listed in a failure message.
const LISTED_ERRORS: usize = 3;
/// Maximum number of broken rules named in a message.
const LISTED_RULES: usize = 10;
/// Maximum number of files named in a message.
const LISTED_FILES: usize = 3;
/// The feed's setting that selects YARA-X. The CLI, the web UI and the operator all show a feed's messages.
const YARA_X_OPTION: &str = "the engine yara-x";
const NO_RULES: &str = "there are no rules; rule files must end in .yar or .yara";

/// Returns the rules, or the reason why they cannot be used.
pub(crate) fn compile(bundle: Bundle) -> Result<Compiled, String> {
    let definitions = parse_definitions(&bundle.definitions)?;
    let (mut rules, includes) = match bundle.files {
        Files::Plain { rules, includes } => (rules, includes),
        Files::Zip(bytes) => zip::unpack(&bytes)?,
    };
    let lists = lists::select(&includes, bundle.hash_lists);
    for (path, content) in lists.files {
        rules.entry(path).or_insert(content);
    }
    if let Some((path, _)) = rules.iter().find(|(_, content)| content.starts_with(b"version https://git-lfs.")) {
        return Err(format!("{} is a Git LFS pointer, which feeds do not follow", path.display()));
    }
    let mut damage = Damage::default();
    damage.other_files = includes.keys().map(|path| path.display().to_string()).chain(lists.unusable).collect();
    let mut loader = RuleLoader::from_memory(rules).with_includes(includes).with_opener(open_list);
    let sources = match bundle.skip_invalid {
        true => check_skipping_invalid(bundle.engine, &mut loader, &definitions, &mut damage)?,
        false => check_all(bundle.engine, &mut loader, &definitions)?,
    };
    damage.hashes = loader.hash_fragments();
    let (mut artifact, _unused) = rules::split_loaded(bundle.engine, &sources, &definitions);
    let (mut report, mut lost_rules) = (report::of(&loader, &artifact, lists.messages), None);
    drop((loader, sources));
    if let Some(running) =
        serde_json::from_str::<RulesetArtifact>(&bundle.running).ok().filter(|it| it.validate().is_ok())
    {
        let broken;
        // The leader applies the feed's conventions to the result.
        let running = rules::with_conventions(running, artifact.conventions);
        (artifact, broken) = last_valid::restore(artifact, running, &damage);
        if !broken.kept.is_empty() {
            report.set_last_valid(broken.kept.len(), &list(broken.kept.into_iter(), LISTED_RULES, ", "));
        }
        lost_rules = Some(list(broken.lost.into_iter(), LISTED_RULES, ", "));
    }
    artifact.validate().map_err(|error| error.to_string())?;
    let artifact = serde_json::to_string(&artifact).map_err(|error| error.to_string())?;
    Ok(Compiled { artifact, report: report.bounded(), lost_rules })
}

/// Opens a compressed file or a document in this process, which is sandboxed.
fn open_list(name: &str, bytes: &[u8]) -> Result<Option<Opened>, String> {
    documents::open_list(name, bytes).map_err(|error| error.to_string())
}

fn parse_definitions(texts: &[String]) -> Result<Vec<Definition>, String> {
    let definitions = texts.iter().map(|text| text.parse::<Definition>()).collect::<Result<Vec<_>, _>>();
    let definitions = definitions.map_err(|error| format!("invalid variable: {error}"))?;
    engine::check_definitions(&definitions).map_err(|error| format!("invalid variable: {error}"))?;
    Ok(definitions)
}

fn check_all(engine: Engine, loader: &mut RuleLoader, definitions: &[Definition]) -> Result<Vec<LoadedSource>, String> {
    let sources = loader.sources().map_err(describe_load_error)?;
    let mut problems = engine::check_each(engine, &sources, definitions);
    let Ok(offer) = YaraXOffer::find(engine, &sources, &mut problems, |engine, sources| {
        Ok::<_, !>(engine::check_each(engine, sources, definitions))
    });
    let errors: Vec<_> = problems.into_iter().flatten().filter(|problem| problem.severity == Severity::Error).collect();
    if errors.is_empty() { Ok(sources) } else { Err(describe_errors(&errors, offer)) }
}

fn check_skipping_invalid(
    engine: Engine,
    loader: &mut RuleLoader,
    definitions: &[Definition],
    damage: &mut Damage,
) -> Result<Vec<LoadedSource>, String> {
    let (loaded, load_errors) = loader.valid_sources().map_err(describe_load_error)?;
    let skipped = engine::skip_invalid(engine, &loaded, definitions);
    for (source, skipped) in loaded.iter().zip(&skipped) {
        for dropped in &skipped.dropped {
            damage.add(source, dropped);
        }
    }
    rules::keep_valid(&loaded, &skipped, load_errors, |file| loader.relative(file)).map_err(|errors| {
        describe_errors(&errors, YaraXOffer::from_messages(errors.iter().map(|error| error.message.as_str())))
    })
}

fn describe_load_error(error: LoadError) -> String {
    match error {
        LoadError::Empty { .. } => NO_RULES.to_owned(),
        LoadError::TooLarge { .. } => {
            format!("the rules and their includes exceed the size limit of {} MiB", types::MAX_RULESET_BYTES >> 20)
        }
        error => error.to_string(),
    }
}

fn describe_errors(errors: &[Problem], offer: Option<YaraXOffer>) -> String {
    let describe = |Problem { file, line, column, message, .. }: &Problem| format!("{file}:{line}:{column}: {message}");
    let listed = list(errors.iter().map(describe), LISTED_ERRORS, "; ");
    match offer {
        Some(offer) => format!("the rules do not compile: {listed}; {}", offer.describe(YARA_X_OPTION)),
        None => format!("the rules do not compile: {listed}"),
    }
}

/// Joins the first `limit` items, and counts the others.
fn list(items: impl ExactSizeIterator<Item = String>, limit: usize, separator: &str) -> String {
    let more = (items.len() > limit).then(|| format!("and {} more", items.len() - limit));
    items.take(limit).chain(more).collect::<Vec<_>>().join(separator)
}
