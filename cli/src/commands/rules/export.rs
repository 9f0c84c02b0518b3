//! `dragnet rules export`: writes the sources of a version to a directory.

use std::{
    fs::{self, File},
    io::{ErrorKind, Write as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use authoring::{
    export::{self, Renamed},
    rollback::earlier_version,
};
use protocol::v1;
use rules::LoadedSource;
use serde_json::json;
use types::{Name, RulesetArtifact};

use super::{Context, changes::read_version, show};
use crate::{
    render::{one_line, plural, shell_quote},
    report::{UsageError, notify},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Writes the sources as they are stored: with includes expanded, variables replaced and hash lists converted to rules. \
A rule that several files include goes to a file in shared/. The command prints the push that gives the same version. \
Overrides and suppressions are not exported.

Examples:
  dragnet rules export team team-rules/
  dragnet rules export team old-rules/ --version 3")]
pub struct Export {
    /// Name of the ruleset
    name: Name,
    /// Output directory, which must be new or empty
    dir: PathBuf,
    /// The version to export [default: the current version]
    #[arg(long, value_name = "N")]
    version: Option<u32>,
}

pub(super) async fn run(args: Export, ctx: &mut Context) -> Result<()> {
    let Export { name, dir, version } = args;
    ensure_empty(&dir)?;
    let ruleset = show::find(&ctx.cluster, &name).await?;
    let version = version.map(|version| earlier_version(&name, &ruleset, Some(version))).transpose()?;
    let (version, artifact) = read_version(&ctx.cluster, &name, version).await?;
    let export::Export { files, renamed } = export::Export::new(&artifact);
    for (path, text) in &files {
        let path = dir.join(path);
        write_new(&path, text)
            .with_context(|| format!("failed to write {}; the export is incomplete", path.display()))?;
    }

    let is_same_version = loads_as(&dir, &artifact);
    let push = push_command(&dir, &name, &ruleset, &artifact)?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({
            "name": name,
            "version": version,
            "digest": artifact.digest(),
            "engine": artifact.engine,
            "conventions": artifact.conventions,
            "folder": dir.to_string_lossy(),
            "files": files.keys().collect::<Vec<_>>(),
            "renamed": renamed,
            "same_version": is_same_version,
            "push_command": push,
        }));
    }
    for Renamed { source, file } in &renamed {
        notify(one_line(&format!("warning: {source:?} cannot be a file in the directory, and was written as {file}")));
    }
    if !is_same_version {
        notify("warning: pushing this directory gives a new version; `dragnet rules diff` shows the differences");
    }
    let files = plural(files.len() as u64, "file");
    ctx.out.line(one_line(&format!("wrote {name} version {version} to {}, in {files}", dir.display())))?;
    ctx.out.line(format!("to push it: {push}"))
}

/// Requires a new or empty directory, so that the user's files are never overwritten.
pub(super) fn ensure_empty(dir: &Path) -> Result<()> {
    let is_new = fs::read_dir(dir)
        .map_or_else(|error| error.kind() == ErrorKind::NotFound, |mut entries| entries.next().is_none());
    if !is_new {
        return Err(UsageError(format!(
            "{} already exists and is not an empty directory; choose another one",
            dir.display()
        ))
        .into());
    }
    Ok(())
}

/// Creates a file and its directories. Fails if the file exists, even as a symbolic link.
fn write_new(path: &Path, text: &str) -> std::io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    File::create_new(path)?.write_all(text.as_bytes())
}

/// Returns whether pushing `dir` gives the sources of `artifact`. Both are sorted by namespace.
fn loads_as(dir: &Path, artifact: &RulesetArtifact) -> bool {
    let is_same = |loaded: Vec<LoadedSource>| {
        Vec::from_iter(loaded.into_iter().map(LoadedSource::into_source)) == artifact.sources
    };
    rules::load(dir).is_ok_and(is_same)
}

/// Returns the command that pushes `dir` with the artifact's engine and conventions, and with the ruleset's corpora and priority.
fn push_command(dir: &Path, name: &Name, ruleset: &v1::Ruleset, artifact: &RulesetArtifact) -> Result<String> {
    let (engine, conventions) = (artifact.engine, artifact.conventions);
    let dir = shell_quote(&dir.to_string_lossy()).unwrap_or_else(|| "DIR".to_owned());
    let mut words = vec![format!("dragnet rules push {dir} --name {name}")];
    if !engine.is_default() || engine != protocol::engine(&ruleset.engine)? {
        words.push(format!("--engine {engine}"));
    }
    if !conventions.is_default() || conventions != protocol::conventions(&ruleset.conventions)? {
        words.push(format!("--conventions {conventions}"));
    }
    words.extend(ruleset.corpora.iter().map(|corpus| format!("--corpus {corpus}")));
    if matches!(ruleset.priority(), v1::RulesetPriority::Urgent | v1::RulesetPriority::Background) {
        words.push(format!("--priority {}", show::priority_name(ruleset.priority())));
    }
    Ok(words.join(" "))
}
