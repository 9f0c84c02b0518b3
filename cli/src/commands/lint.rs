//! `dragnet lint`: validates Kubernetes manifests without a cluster.

use std::{
    fs,
    io::{Read as _, stdin},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use rules::{Definition, LoadedSource, Severity};
use serde::Deserialize as _;
use serde_json::{Value, json};
use types::{Engine, RulesetSource};

use super::{
    Context,
    lint_warnings::{self, ConfigMaps},
};
use crate::{
    render::{Styled, Tone, plural},
    report::AlreadyReported,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reports what the API server would reject: unknown fields, invalid values, and rules that do not compile. Objects of \
other API groups are ignored. It needs no cluster, so it can run in CI.

Also warns about input that has no effect, such as a misspelt key in `pods`, or a key of a ConfigMap that no rule source \
reads. Warnings do not change the exit code.

Examples:
  dragnet lint examples/quickstart/
  helm template my-chart | dragnet lint -")]
pub struct Args {
    /// YAML or JSON files, or directories of them; - reads standard input
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

/// An object in one of the inputs.
struct Manifest {
    file: String,
    object: Value,
}

pub fn run(args: &Args, ctx: &mut Context) -> Result<()> {
    let manifests = read_manifests(&args.files)?;
    let objects: Vec<&Value> = manifests.iter().map(|manifest| &manifest.object).collect();
    let config_maps = ConfigMaps::new(&objects);
    let mut checked = 0_u64;
    let mut invalid = 0_u64;
    let mut warned = 0_u64;
    for manifest in &manifests {
        let Some(errors) = validate(&manifest.object)? else { continue };
        checked += 1;
        invalid += u64::from(!errors.is_empty());
        for error in &errors {
            print(ctx, manifest, Severity::Error, error)?;
        }
        let mut warnings = lint_warnings::find(&manifest.object, &config_maps);
        warnings.extend(specs::datasets::manifest_warning(&manifest.object, &objects));
        for warning in &warnings {
            warned += 1;
            print(ctx, manifest, Severity::Warning, warning)?;
        }
    }
    if !ctx.out.is_json() {
        let warnings = if warned == 0 { String::new() } else { format!(", {}", plural(warned, "warning")) };
        ctx.out.line(match (checked, invalid) {
            (0, _) => "no Dragnet resources found; to check YARA rules, use `dragnet rules check`".to_owned(),
            (_, 0) => format!("checked {}, no errors{warnings}", plural(checked, "resource")),
            _ => format!("checked {}, {invalid} with errors{warnings}", plural(checked, "resource")),
        })?;
    }
    if invalid == 0 { Ok(()) } else { Err(AlreadyReported.into()) }
}

fn print(ctx: &mut Context, manifest: &Manifest, severity: Severity, message: &str) -> Result<()> {
    let Manifest { file, object } = manifest;
    let name = object["metadata"]["name"].as_str().unwrap_or("without a name");
    let kind = object["kind"].as_str().unwrap_or_default();
    let (key, label) = if severity == Severity::Error { ("mistake", "") } else { ("warning", "warning: ") };
    if ctx.out.is_json() {
        ctx.out.value(&json!({ "file": file, "kind": kind, "name": name, key: message }))?;
    } else {
        let problem = Styled::new(label, Tone::Warning).then(message);
        ctx.out.styled(Styled::from(format!("{file}: {kind} {name}: ")).then(problem))?;
    }
    Ok(())
}

fn read_manifests(files: &[PathBuf]) -> Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    for (file, text) in read_inputs(files)? {
        for document in yaml_serde::Deserializer::from_str(&text) {
            let mut document = Value::deserialize(document).with_context(|| format!("{file} is not valid YAML"))?;
            document.sort_all_objects();
            // `kubectl get` wraps several objects in a `List`.
            let objects = match document["items"].as_array() {
                Some(items) if document["kind"].as_str().is_some_and(|kind| kind.ends_with("List")) => items.clone(),
                _ => vec![document],
            };
            manifests.extend(objects.into_iter().map(|object| Manifest { file: file.clone(), object }));
        }
    }
    Ok(manifests)
}

/// Returns an object's validation errors, or `None` if it is not a Dragnet resource.
fn validate(object: &Value) -> Result<Option<Vec<String>>> {
    let Some(mut validation_errors) = crd::manifest::check(object) else { return Ok(None) };
    // As in the API server, the schema goes first. Some errors would otherwise be reported twice.
    if validation_errors.is_empty() {
        validation_errors = specs::check(object);
    }
    let mut validation_errors: Vec<String> = validation_errors.iter().map(ToString::to_string).collect();
    let spec = &object["spec"];
    let list = |field: &str| spec[field].as_array().map_or(&[][..], Vec::as_slice);
    let mut definitions = Vec::new();
    for variable in list("variables") {
        let (Some(name), Some(value)) = (variable["name"].as_str(), variable["value"].as_str()) else { continue };
        match Definition::new(name, value) {
            Ok(definition) => definitions.push(definition),
            Err(error) => validation_errors.push(format!("spec.variables: {error}")),
        }
    }
    if let Err(error) = engine::check_definitions(&definitions) {
        validation_errors.push(format!("spec.variables: {error}"));
        return Ok(Some(validation_errors));
    }
    // As in the operator, the namespace is the file name without its extension.
    let sources = list("sources").iter().filter_map(|source| {
        let name = source["name"].as_str()?;
        let namespace = name.strip_suffix(".yar").or(name.strip_suffix(".yara")).unwrap_or(name).to_owned();
        let text = rules::sanitize_metadata(source["inline"].as_str()?).into_owned();
        Some(LoadedSource::from_source(&RulesetSource { namespace, text }))
    });
    let sources: Vec<_> = sources.collect();
    let engine = match spec["engine"].as_str().map(str::parse::<Engine>) {
        None => Engine::default(),
        Some(Ok(engine)) => engine,
        // The schema check has already reported an unknown engine.
        Some(Err(_)) => return Ok(Some(validation_errors)),
    };
    if spec["skipInvalid"] == true {
        // Sources in ConfigMaps cannot be checked here, and may contain valid rules.
        let has_others = sources.len() < list("sources").len();
        let skipped = scanner::compiler::skip_invalid(engine, &sources, &definitions)?;
        if has_others || rules::keep_valid(&sources, &skipped, Vec::new(), str::to_owned).is_ok() {
            return Ok(Some(validation_errors));
        }
    }
    let check_each = |engine, sources: &[LoadedSource]| scanner::compiler::check_each(engine, sources, &definitions);
    let mut problems = check_each(engine, &sources)?;
    let offer = engine::YaraXOffer::find(engine, &sources, &mut problems, check_each)?;
    let problems = engine::summarize(problems).err().unwrap_or_default();
    let errors = problems.iter().filter(|problem| problem.severity == Severity::Error);
    validation_errors
        .extend(errors.map(|it| format!("spec.sources: {}:{}:{}: {}", it.file, it.line, it.column, it.message)));
    validation_errors.extend(offer.map(|offer| format!("spec.sources: {}", offer.describe("spec.engine: yara-x"))));
    Ok(Some(validation_errors))
}

/// Returns the name and content of each input.
fn read_inputs(files: &[PathBuf]) -> Result<Vec<(String, String)>> {
    let mut texts = Vec::new();
    for file in files {
        if file.as_os_str() == "-" {
            let mut bytes = Vec::new();
            let text = stdin().read_to_end(&mut bytes).and_then(|_| types::text::decode(bytes));
            let text = text.context("failed to read standard input")?;
            texts.push(("-".to_owned(), text));
            continue;
        }
        for file in if file.is_dir() { manifests_in(file)? } else { vec![file.clone()] } {
            let text = fs::read(&file)
                .and_then(types::text::decode)
                .with_context(|| format!("failed to read {}", file.display()))?;
            texts.push((file.display().to_string(), text));
        }
    }
    Ok(texts)
}

/// Returns the manifest files in `dir` that `kubectl apply -f` would select. Subdirectories are not searched.
fn manifests_in(dir: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir).with_context(|| format!("failed to list {}", dir.display()))?;
    let is_manifest = |path: &PathBuf| {
        path.extension().is_some_and(|extension| ["yaml", "yml", "json"].iter().any(|it| extension == *it))
    };
    let paths: Result<Vec<_>, _> = entries.map(|entry| entry.map(|entry| entry.path())).collect();
    let paths = paths.with_context(|| format!("failed to list {}", dir.display()))?;
    let mut paths: Vec<_> = paths.into_iter().filter(is_manifest).collect();
    paths.sort_unstable();
    Ok(paths)
}
