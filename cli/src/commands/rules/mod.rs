//! `dragnet rules`: checks, tests, pushes and manages rulesets.

mod catalog;
mod compile;
mod explain;
pub(super) mod overrides;
pub(super) mod reads;
mod selective;
mod stopped;
mod test;
mod unrouted;
mod weak;

use std::{
    fs,
    io::ErrorKind,
    panic::resume_unwind,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow};
use authoring::{Compiled, push::missing_corpora};
use clap::{Subcommand, ValueEnum};
use client::{Cluster, names};
use protocol::v1;
use serde::Serialize;
use types::{Digest, Engine, FeedRevision, Name, RuleRef, RulesetArtifact, SkippedSource};

pub use self::compile::Options;
use super::{Context, feeds::short_revision};
use crate::{
    examples,
    render::{Align, Out, Table, bytes, count, one_line, plural, shell_quote, utc},
    report::{AlreadyReported, UsageError, notify},
};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Compile rules and report errors and warnings, without pushing them
    #[command(
        after_help = "Examples:\n  dragnet rules check my-rules/\n  dragnet rules check webshells.yar && echo fine\n  \
                      dragnet rules check my-rules/ --define environment=production"
    )]
    Check {
        /// A .yar or .yara file, a directory of them, or a list of hashes
        path: PathBuf,
        #[command(flatten)]
        options: Options,
    },
    /// Run rules on a sample of the corpora and estimate the cost of a hunt, without pushing them
    Test(test::Test),
    /// Compile rules, push them as a new ruleset version, and start hunting
    Push(Push),
    /// Show how much of each corpus a ruleset's current version reads, and the rules that a read budget holds
    #[command(after_help = "Examples:\n  dragnet rules estimate public\n  dragnet rules estimate public --json")]
    Estimate {
        /// Name of the ruleset
        name: Name,
    },
    /// Let the rules that exceed a read budget run on existing files
    Approve(reads::Approve),
    /// Write the bundled example rules to a directory
    #[command(after_help = "Example:\n  dragnet rules examples my-rules      and then: dragnet rules push my-rules")]
    Examples {
        /// Output directory, which must be new or empty
        dir: PathBuf,
    },
    /// List rulesets
    #[command(after_help = "Examples:\n  dragnet rules list\n  dragnet rules list --json | jq .name")]
    List,
    /// Show a ruleset and its versions, or one rule with its source, findings and cost
    #[command(after_help = "Examples:\n  dragnet rules show webshells\n  dragnet rules show webshells php_eval")]
    Show {
        /// Name of the ruleset
        name: Name,
        /// Name of a rule. The rules of that name in all source files are shown
        #[arg(value_parser = crate::parse::rule)]
        rule: Option<RuleRef>,
    },
    /// Search rules by name
    Find(catalog::Find),
    /// Stop running some rules and suppress their findings, without editing the ruleset
    Disable(overrides::Disable),
    /// Enable disabled rules again
    Enable(overrides::Enable),
    /// Override a rule's severity, without editing the ruleset
    Severity(overrides::SetSeverity),
    /// List disabled rules and severity overrides
    #[command(
        after_help = "Examples:\n  dragnet rules overrides\n  dragnet rules overrides public --json | jq -r .rule"
    )]
    Overrides {
        /// Name of the ruleset [default: all rulesets]
        ruleset: Option<Name>,
    },
    /// Show each rule's prefilter requirements, run count and scan time
    Explain(explain::Explain),
    /// Pause a ruleset's hunts; its findings are kept
    #[command(after_help = "Example:\n  dragnet rules pause webshells      and later: dragnet rules resume webshells")]
    Pause {
        /// Name of the ruleset
        name: Name,
    },
    /// Resume a paused ruleset, which then scans the files it missed
    #[command(after_help = "Example:\n  dragnet rules resume webshells")]
    Resume {
        /// Name of the ruleset
        name: Name,
    },
    /// End a ruleset's hunts; push it again to reactivate it
    #[command(after_help = "Example:\n  dragnet rules retire webshells")]
    Retire {
        /// Name of the ruleset
        name: Name,
    },
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Creates a new version of the ruleset. Only new and changed rules run over files that the previous version scanned; \
the findings of unchanged rules are reused. Changing the engine rescans all files with all rules.

A list of up to 200,000 SHA-256, SHA-1 or MD5 hashes, as text or CSV, becomes one rule per hash. Give it its own \
ruleset, so that its hunt can skip the files whose stored hashes are not listed.

Examples:
  dragnet rules push my-rules/                          name the ruleset after the directory
  dragnet rules push webshells.yar --corpus incoming    hunt in one corpus only
  dragnet rules push iocs.csv                           hunt for a list of hashes
  dragnet rules push build/out --name webshells
  dragnet rules push outbreak.yar --priority urgent     scan before the tenant's other rulesets
  dragnet rules push feed/ --selective-first            start with the rules that the content index speeds up
  dragnet rules push livehunt/ --engine yara-x          run the rules with YARA-X
  dragnet rules push downloaded/ --skip-invalid         skip and list rules that do not compile")]
pub struct Push {
    /// A .yar or .yara file, a directory of them, or a list of hashes
    path: PathBuf,
    #[command(flatten)]
    options: Options,
    /// Name of the ruleset [default: the name of the file or directory]
    #[arg(long)]
    name: Option<Name>,
    /// Hunt only in this corpus. May be repeated [default: all current and future corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// Scheduling priority relative to the tenant's other rulesets
    #[arg(long, value_enum, default_value_t = Priority::Sweep)]
    priority: Priority,
    /// Get results from fast rules sooner by pushing them first. New rules that would read more than 1% of the indexed
    /// bytes follow in a second version, once the first version's hunts have caught up
    #[arg(long)]
    selective_first: bool,
    /// Push all rules after this time, even if the first version has not caught up
    #[arg(long, value_name = "DURATION", default_value = "1h", requires = "selective_first")]
    #[arg(value_parser = crate::parse::positive_duration)]
    selective_timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Priority {
    /// Scan before all other work, except small batches of new files
    Urgent,
    /// Scan new files first, then existing files
    Sweep,
    /// Scan only when no other work is pending
    Background,
}

impl From<Priority> for v1::RulesetPriority {
    fn from(priority: Priority) -> Self {
        match priority {
            Priority::Urgent => Self::Urgent,
            Priority::Sweep => Self::Sweep,
            Priority::Background => Self::Background,
        }
    }
}

/// A ruleset as `--json` prints it.
#[derive(Debug, Serialize)]
struct Row<'a> {
    tenant: &'a str,
    name: &'a str,
    id: u32,
    state: &'static str,
    /// The corpora in which the ruleset hunts. An empty list means all of the tenant's corpora.
    corpora: &'a [String],
    priority: &'static str,
    /// The engine of the latest version.
    engine: Engine,
    versions: Vec<VersionRow>,
}

/// One ruleset as `rules show --json` prints it.
#[derive(Debug, Serialize)]
struct RulesetDetails<'a> {
    #[serde(flatten)]
    row: Row<'a>,
    /// Rules and files that were skipped when the latest version was pushed.
    left_out: &'a [SkippedSource],
}

#[derive(Debug, Serialize)]
struct VersionRow {
    version: u32,
    digest: Digest,
    pushed_at_ms: u64,
    units_new: u32,
    units_carried: u32,
    /// Units of the previous version that this one removed or replaced. Null if that version is no longer stored.
    units_dropped: Option<u32>,
    /// Number of rule names that this version does not run.
    disabled_rules: u32,
    /// The user who pushed the version. Null if it is unknown, or if a feed added the version.
    author: Option<String>,
    source_bytes: u64,
    engine: Engine,
    /// The source and revision, if a feed added the version.
    #[serde(skip_serializing_if = "Option::is_none")]
    feed: Option<FeedRevision>,
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Check { path, options } => check(&path, &options, ctx),
        Command::Test(args) => test::run(args, ctx).await,
        Command::Push(args) => push(args, ctx).await,
        Command::Estimate { name } => reads::estimate(&name, ctx).await,
        Command::Approve(args) => reads::approve(args, ctx).await,
        Command::Examples { dir } => write_examples(&dir, &mut ctx.out),
        Command::List => list(ctx).await,
        Command::Show { name, rule: None } => show(&name, ctx).await,
        Command::Show { name, rule: Some(rule) } => Box::pin(catalog::show(&name, &rule.rule, ctx)).await,
        Command::Find(args) => catalog::find(args, ctx).await,
        Command::Disable(args) => overrides::disable(args, ctx).await,
        Command::Enable(args) => overrides::enable(args, ctx).await,
        Command::Severity(args) => overrides::set_severity(args, ctx).await,
        Command::Overrides { ruleset } => overrides::list(ruleset.as_ref(), ctx).await,
        Command::Explain(args) => explain::run(args, ctx).await,
        Command::Pause { name } => set_state(&name, v1::RulesetState::Paused, ctx).await,
        Command::Resume { name } => set_state(&name, v1::RulesetState::Active, ctx).await,
        Command::Retire { name } => set_state(&name, v1::RulesetState::Retired, ctx).await,
    }
}

fn check(path: &Path, options: &Options, ctx: &mut Context) -> Result<()> {
    let started = tokio::time::Instant::now();
    let compiled = compile::compile_with(path, options, ctx.out.is_json(), authoring::weak::names)?;
    let (rules, sources) = (compiled.rule_count(), compiled.source_count());
    let Compiled { artifact, program: weak_rules, skipped, unused, .. } = compiled;
    let quoted_path = shell_quote(&path.to_string_lossy()).unwrap_or_else(|| "PATH".to_owned());
    let explain_command = format!("dragnet rules explain --rules {quoted_path}{}", options.to_shell_args());
    weak::warn(&weak_rules, path, &explain_command, ctx.out.is_json())?;
    warn_unused(&unused);
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({
            "ok": true,
            "digest": artifact.digest(),
            "rules": rules,
            "units": artifact.units.len(),
            "sources": sources,
            "source_bytes": artifact.source_bytes(),
            "left_out": skipped,
            "unused_definitions": unused,
            "engine": artifact.engine,
        }));
    }
    for line in describe_skipped(&skipped) {
        ctx.out.line(line)?;
    }
    ctx.out.line(format!(
        "{} in {} compiled ({}, {})",
        plural(rules as u64, "rule"),
        plural(sources as u64, "source"),
        bytes(artifact.source_bytes() as u64),
        crate::render::elapsed(started.elapsed()),
    ))
}

/// Writes the example rules. Requires a new or empty directory, so that the user's edits are never overwritten.
fn write_examples(dir: &Path, out: &mut Out) -> Result<()> {
    let is_new = fs::read_dir(dir)
        .map_or_else(|error| error.kind() == ErrorKind::NotFound, |mut entries| entries.next().is_none());
    if !is_new {
        return Err(UsageError(format!(
            "{} already exists and is not an empty directory; choose another one",
            dir.display()
        ))
        .into());
    }
    examples::write_rules(dir)?;
    if out.is_json() {
        return out.value(&serde_json::json!({ "folder": dir.to_string_lossy() }));
    }
    out.line(format!(
        "wrote the examples to {}, one directory per ruleset; its README.md describes them",
        dir.display()
    ))
}

/// Compiles rules for local use, and reports skipped rules on standard error.
pub fn compile(path: &Path, options: &Options, json: bool) -> Result<RulesetArtifact> {
    Ok(compile_with_program(path, options, json)?.0)
}

/// Like [`compile()`], but also returns the units prepared for scanning.
pub(super) fn compile_with_program(
    path: &Path,
    options: &Options,
    json: bool,
) -> Result<(RulesetArtifact, rules::Program)> {
    let Compiled { artifact, program, skipped, unused, .. } = compile::compile(path, options, json)?;
    warn_unused(&unused);
    describe_skipped(&skipped).into_iter().for_each(notify);
    Ok((artifact, program))
}

/// Like [`compile_with_program`], but returns the units in the form that scanners load.
pub(super) fn compile_for_scanners(
    path: &Path,
    options: &Options,
    json: bool,
) -> Result<Compiled<rules::EncodedUnits>> {
    let compiled = compile::compile_with(path, options, json, rules::EncodedUnits::from_artifact)?;
    warn_unused(&compiled.unused);
    describe_skipped(&compiled.skipped).into_iter().for_each(notify);
    Ok(compiled)
}

fn warn_unused(unused: &[String]) {
    for name in unused {
        notify(format!("warning: --define {name}: no rule uses it"));
    }
}

/// Lists the files, rules and other statements that were skipped when a ruleset was compiled, one per line.
fn describe_skipped(skipped: &[SkippedSource]) -> Vec<String> {
    let files = skipped.iter().filter(|part| part.whole_file).count();
    let rules = skipped.iter().filter(|part| part.rule.is_some()).count();
    let counts = [(files, "file"), (rules, "rule"), (skipped.len().saturating_sub(files + rules), "other statement")];
    let counts: Vec<_> = counts
        .into_iter()
        .filter(|(number, _)| *number > 0)
        .map(|(number, noun)| plural(number as u64, noun))
        .collect();
    let head = (!counts.is_empty()).then(|| format!("skipped: {}", counts.join(", ")));
    head.into_iter().chain(skipped.iter().map(|part| compile::replace_control(&format!("  {part}")))).collect()
}

async fn push(args: Push, ctx: &mut Context) -> Result<()> {
    let Push { path, mut options, name, corpora, priority, selective_first, selective_timeout } = args;
    let name = match name {
        Some(name) => name,
        None => default_name(&path)?,
    };
    let allow_engine_change = options.engine.is_some();
    let lookup = match options.engine {
        Some(engine) => Ok(Some(engine)),
        None => current_engine(&ctx.cluster, &name).await,
    };
    options.engine = lookup.as_ref().ok().copied().flatten();
    let compiled = compile::compile_for_push(&path, &options, ctx.out.is_json());
    let (Compiled { artifact, skipped, unused, .. }, deferred) = compiled.inspect_err(|error| {
        if lookup.is_err() && error.is::<AlreadyReported>() && !ctx.out.is_json() {
            notify("note: failed to get the ruleset's engine from the cluster, so libyara checked the rules");
        }
    })?;
    // Checked only now, so that errors in the rules are reported even if the cluster is unreachable.
    lookup?;
    warn_unused(&unused);
    let rulesets = ctx.cluster.rulesets().await?;
    let before = rulesets.iter().find(|ruleset| names::has_name(ruleset.key.as_ref(), name.as_str()));
    let engine_before = before.map(|before| protocol::engine(&before.engine)).transpose()?;
    let stopped = stopped::find(&ctx.cluster, &name, before, &artifact, &skipped).await;
    let artifact = Arc::new(artifact);
    let analysis = deferred.start(Arc::clone(&artifact))?;
    let pushed = if selective_first {
        let push = selective::TwoStepPush {
            cluster: &ctx.cluster,
            name: &name,
            artifact: &artifact,
            corpora: &corpora,
            priority,
            allow_engine_change,
        };
        Box::pin(push.run(before.is_some(), selective_timeout)).await
    } else {
        put(&ctx.cluster, &name, &artifact, &corpora, priority, allow_engine_change).await
    };
    let weak_rules = analysis.join().unwrap_or_else(|panic| resume_unwind(panic));
    let pushed = pushed?;
    stopped::warn(&stopped);
    weak::warn(&weak_rules, &path, &format!("dragnet rules explain {name}"), ctx.out.is_json())?;
    let missing = missing_corpora(&ctx.cluster, &corpora).await?;
    for corpus in &missing {
        notify(format!("warning: there is no corpus {corpus} yet; the hunt starts when it is added"));
    }
    let version = pushed.version.clone().unwrap_or_default();
    let digest = version.digest().context("the leader sent an invalid response")?;
    let estimates = reads::brief(&ctx.cluster, &name).await;
    let unrouted = unrouted::check(&ctx.cluster, &name, &corpora, &artifact).await;
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({
            "name": name,
            "id": pushed.id,
            "version": version.number,
            "digest": digest,
            "created": pushed.created,
            "units_new": pushed.units_new,
            "units_carried": pushed.units_carried,
            "missing_corpora": missing,
            "state_before": before.map(|before| state_name(before.state())),
            "left_out": skipped,
            "unused_definitions": unused,
            "engine": artifact.engine,
            "engine_before": engine_before,
            "stopped_rules": stopped,
            "reads": estimates.map(|it| it.corpora),
            "unrouted": unrouted,
        }));
    }
    if let Some(unrouted) = &unrouted {
        unrouted::print(unrouted, pushed.created);
    }
    let version_ref = format!("version {} ({})", version.number, digest.short());
    let mut corpora: Vec<String> = corpora.iter().map(ToString::to_string).collect();
    corpora.sort();
    corpora.dedup();
    for line in describe_changes(&name, &version_ref, before, &pushed, &corpora, priority) {
        ctx.out.line(line)?;
    }
    if let Some(line) = describe_engine_change(engine_before, artifact.engine) {
        ctx.out.line(line)?;
    }
    for line in describe_skipped(&skipped) {
        ctx.out.line(line)?;
    }
    let estimates = estimates.filter(|it| pushed.created || it.corpora.iter().any(|corpus| corpus.needs_approval));
    estimates.iter().flat_map(|it| reads::lines(&name, it)).try_for_each(|line| ctx.out.line(line))?;
    let hunts_somewhere = corpora.is_empty() || missing.len() < corpora.len();
    if pushed.created && hunts_somewhere {
        ctx.out.line(format!("hunting; to watch: dragnet hunt watch {name}"))?;
    }
    Ok(())
}

/// Returns the engine of a ruleset's latest version, or `None` if there is no such ruleset.
pub(super) async fn current_engine(cluster: &Cluster, name: &Name) -> Result<Option<Engine>> {
    let rulesets = cluster.rulesets().await?;
    let ruleset = rulesets.iter().find(|ruleset| names::has_name(ruleset.key.as_ref(), name.as_str()));
    Ok(ruleset.map(|ruleset| protocol::engine(&ruleset.engine)).transpose()?)
}

/// Describes a change of a ruleset's engine. Returns `None` if the ruleset is new or keeps its engine.
pub(super) fn describe_engine_change(before: Option<Engine>, engine: Engine) -> Option<String> {
    let before = before.filter(|before| *before != engine)?;
    Some(format!("the engine changes from {before} to {engine}, which rescans all files with all rules"))
}

/// Describes what a push changed: sources, corpora, priority and state.
///
/// `corpora` must be sorted. An empty list means all corpora.
fn describe_changes(
    name: &Name,
    version: &str,
    before: Option<&v1::Ruleset>,
    pushed: &v1::PutRulesetResponse,
    corpora: &[String],
    priority: Priority,
) -> Vec<String> {
    let corpora_changed = before.filter(|before| {
        let mut previous = before.corpora.clone();
        previous.sort();
        previous != corpora
    });
    let corpora_note = corpora_changed.map_or(String::new(), |before| {
        format!("; now hunts in {} (was {})", format_corpora(corpora), format_corpora(&before.corpora))
    });
    let reactivated = before.filter(|before| before.state() != v1::RulesetState::Active);
    let priority_changed = before.filter(|before| priority_name(before.priority()) != priority_name(priority.into()));
    let mut lines = Vec::new();
    lines.push(if pushed.created {
        let (new, carried) = (plural(pushed.units_new.into(), "unit"), count(pushed.units_carried.into()));
        format!("{name} {version}: {new} new, {carried} reused{corpora_note}")
    } else if corpora_changed.is_none() && reactivated.is_none() && priority_changed.is_none() {
        format!("{name} already has these sources as {version}; nothing changed")
    } else {
        format!("{name}: same sources as {version}{corpora_note}")
    });
    lines.extend(priority_changed.map(|before| {
        format!("priority is now {} (was {})", priority_name(priority.into()), priority_name(before.priority()))
    }));
    lines.extend(
        reactivated.map(|before| format!("the ruleset was {} and is active again", state_name(before.state()))),
    );
    lines
}

fn format_corpora(corpora: &[String]) -> String {
    if corpora.is_empty() { "all corpora".to_owned() } else { corpora.join(", ") }
}

/// Pushes a compiled ruleset to the cluster. Unless `allow_engine_change` is set, the leader refuses to replace a
/// YARA-X version with a libyara one.
pub async fn put(
    cluster: &Cluster,
    name: &Name,
    artifact: &RulesetArtifact,
    corpora: &[Name],
    priority: Priority,
    allow_engine_change: bool,
) -> Result<v1::PutRulesetResponse> {
    let request = v1::PutRulesetRequest {
        key: Some(cluster.key(name)),
        artifact: authoring::push::encode(artifact),
        corpora: corpora.iter().map(ToString::to_string).collect(),
        priority: v1::RulesetPriority::from(priority).into(),
        allow_engine_change,
    };
    Ok(cluster.put_ruleset(request).await?)
}

/// Derives a ruleset name from a directory name or file stem.
pub fn default_name(path: &Path) -> Result<Name> {
    anyhow::ensure!(!rules::is_stream(path), "{} is a pipe; give the ruleset a name with --name", path.display());
    let absolute = fs::canonicalize(path).with_context(|| format!("failed to resolve {}", path.display()))?;
    let part = if absolute.is_dir() { absolute.file_name() } else { absolute.file_stem() };
    let part =
        part.with_context(|| format!("cannot derive a ruleset name from {}; set one with --name", path.display()))?;
    let name = sanitize_name(&part.to_string_lossy()).parse::<Name>();
    name.map_err(|error| anyhow!(error).context("the file name is not a valid ruleset name; set one with --name"))
}

/// Converts text to a valid name, for example `Yara_Rules (old)` to `yara-rules-old`.
fn sanitize_name(text: &str) -> String {
    let text = text.to_ascii_lowercase();
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '.' && letter != '-');
    let mut name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
    name.truncate(Name::MAX_LEN);
    name.trim_matches(['-', '.']).to_owned()
}

async fn list(ctx: &mut Context) -> Result<()> {
    let rulesets = ctx.cluster.rulesets().await?;
    if ctx.out.is_json() {
        return rulesets.iter().try_for_each(|ruleset| ctx.out.object(&row(ruleset)?));
    }
    if rulesets.is_empty() {
        return ctx.out.line("no rulesets yet; push one: dragnet rules push my-rules/");
    }
    let (left, right) = (Align::Left, Align::Right);
    let columns = [("name", left), ("version", right), ("digest", left), ("units", right), ("sources", right)];
    let more = [("state", left), ("priority", left), ("pushed", left), ("engine", left), ("hunts in", left)];
    let mut table = Table::new(&[columns, more].concat());
    for ruleset in &rulesets {
        let row = row(ruleset)?;
        let Some(current) = row.versions.last() else { continue };
        table.row([
            row.name.to_owned(),
            current.version.to_string(),
            current.digest.short(),
            count(u64::from(current.units_new) + u64::from(current.units_carried)),
            bytes(current.source_bytes),
            row.state.to_owned(),
            row.priority.to_owned(),
            utc(current.pushed_at_ms),
            row.engine.to_string(),
            format_corpora(row.corpora),
        ]);
    }
    ctx.out.line(table)
}

async fn show(name: &Name, ctx: &mut Context) -> Result<()> {
    let found = ctx.cluster.ruleset(name).await?;
    let ruleset =
        found.with_context(|| format!("there is no ruleset {name}; `dragnet rules list` shows all rulesets"))?;
    let row = row(&ruleset)?;
    let skipped: Vec<_> = ruleset.left_out.iter().cloned().map(SkippedSource::from).collect();
    if ctx.out.is_json() {
        return ctx.out.object(&RulesetDetails { row, left_out: &skipped });
    }
    let corpora = format_corpora(row.corpora);
    ctx.out.line(format!("ruleset  {}/{}, {}, hunts in {corpora}\n", row.tenant, row.name, row.state))?;
    ctx.out.line(version_table(&row.versions))?;
    describe_skipped(&skipped).into_iter().try_for_each(|line| ctx.out.line(line))
}

/// Returns a table of versions. It has revision and feed columns only if a feed added any of the versions.
fn version_table(versions: &[VersionRow]) -> Table {
    let right = Align::Right;
    let mut columns = vec![
        ("version", right),
        ("pushed", Align::Left),
        ("new units", right),
        ("reused", right),
        ("dropped", right),
        ("disabled", right),
        ("sources", right),
        ("digest", Align::Left),
        ("engine", Align::Left),
        ("author", Align::Left),
    ];
    if versions.iter().any(|version| version.feed.is_some()) {
        columns.extend([("revision", Align::Left), ("feed", Align::Left)]);
    }
    let mut table = Table::new(&columns);
    for version in versions {
        let cells = [
            version.version.to_string(),
            utc(version.pushed_at_ms),
            count(version.units_new.into()),
            count(version.units_carried.into()),
            version.units_dropped.map_or_else(|| "-".to_owned(), |units| count(units.into())),
            count(version.disabled_rules.into()),
            bytes(version.source_bytes),
            version.digest.to_string(),
            version.engine.to_string(),
            version.author.clone().unwrap_or_else(|| "-".to_owned()),
            version.feed.as_ref().map_or_else(|| "-".to_owned(), |feed| short_revision(&feed.revision)),
            version.feed.as_ref().map_or_else(|| "-".to_owned(), |feed| one_line(&feed.source)),
        ];
        table.cells(&cells[..columns.len()]);
    }
    table
}

async fn set_state(name: &Name, state: v1::RulesetState, ctx: &mut Context) -> Result<()> {
    ctx.cluster.set_ruleset_state(name, state).await?;
    let state = state_name(state);
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({ "name": name, "state": state }));
    }
    ctx.out.line(format!("{name} is now {state}"))
}

fn row(ruleset: &v1::Ruleset) -> Result<Row<'_>> {
    let key = ruleset.key.as_ref();
    let versions: Result<Vec<_>> = ruleset.versions.iter().map(version_row).collect();
    Ok(Row {
        tenant: key.map_or("", |key| &key.tenant),
        name: key.map_or("", |key| &key.name),
        id: ruleset.id,
        state: state_name(ruleset.state()),
        corpora: &ruleset.corpora,
        priority: priority_name(ruleset.priority()),
        engine: protocol::engine(&ruleset.engine)?,
        versions: versions?,
    })
}

fn version_row(version: &v1::RulesetVersion) -> Result<VersionRow> {
    let version_ref = version.version.as_ref().context("the leader's response has no version")?;
    Ok(VersionRow {
        version: version_ref.number,
        digest: version_ref.digest().context("the leader sent an invalid response")?,
        pushed_at_ms: version.put_at_ms,
        units_new: version.units_new,
        units_carried: version.units_carried,
        units_dropped: version.units_dropped,
        disabled_rules: version.disabled_rules,
        author: protocol::non_empty(version.author.clone()),
        source_bytes: version.source_bytes,
        engine: protocol::engine(&version.engine)?,
        feed: version.feed.clone().map(|v1::FeedRevision { source, revision }| FeedRevision { source, revision }),
    })
}

fn priority_name(priority: v1::RulesetPriority) -> &'static str {
    match priority {
        v1::RulesetPriority::Unspecified | v1::RulesetPriority::Sweep => "sweep",
        v1::RulesetPriority::Urgent => "urgent",
        v1::RulesetPriority::Background => "background",
    }
}

fn state_name(state: v1::RulesetState) -> &'static str {
    match state {
        v1::RulesetState::Unspecified => "unknown",
        v1::RulesetState::Active => "active",
        v1::RulesetState::Paused => "paused",
        v1::RulesetState::Retired => "retired",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn push_reports_what_changed() {
        let name: Name = "web".parse().unwrap();
        let describe = |before: Option<&v1::Ruleset>, created, corpora: &[&str]| {
            let pushed = v1::PutRulesetResponse { created, units_new: 1, ..v1::PutRulesetResponse::default() };
            let corpora: Vec<_> = corpora.iter().map(ToString::to_string).collect();
            describe_changes(&name, "version 2 (ab)", before, &pushed, &corpora, Priority::Sweep)
        };
        let ruleset = |state: v1::RulesetState, corpora: &[&str]| v1::Ruleset {
            state: state.into(),
            corpora: corpora.iter().map(ToString::to_string).collect(),
            ..v1::Ruleset::default()
        };
        let active = ruleset(v1::RulesetState::Active, &["b", "a"]);
        let retired = ruleset(v1::RulesetState::Retired, &[]);
        assert_eq!(describe(None, true, &[]), ["web version 2 (ab): 1 unit new, 0 reused"]);
        let unchanged = ["web already has these sources as version 2 (ab); nothing changed"];
        assert_eq!(describe(Some(&active), false, &["a", "b"]), unchanged);
        let corpora_note = ["web: same sources as version 2 (ab); now hunts in all corpora (was b, a)"];
        assert_eq!(describe(Some(&active), false, &[]), corpora_note);
        let reactivated = ["web: same sources as version 2 (ab)", "the ruleset was retired and is active again"];
        assert_eq!(describe(Some(&retired), false, &[]), reactivated);
        let urgent = v1::Ruleset { priority: v1::RulesetPriority::Urgent.into(), ..active };
        let lowered = ["web: same sources as version 2 (ab)", "priority is now sweep (was urgent)"];
        assert_eq!(describe(Some(&urgent), false, &["a", "b"]), lowered);
    }

    #[test]
    fn default_name_comes_from_directory_or_file() {
        let dir = tempfile::tempdir().unwrap();
        let rules_dir = dir.path().join("web-shells");
        fs::create_dir(&rules_dir).unwrap();
        let file = rules_dir.join("php.yar");
        fs::write(&file, "").unwrap();
        assert_eq!(default_name(&rules_dir).unwrap().as_str(), "web-shells");
        assert_eq!(default_name(&rules_dir.join(".")).unwrap().as_str(), "web-shells");
        assert_eq!(default_name(&file).unwrap().as_str(), "php");
        for (written, name) in
            [("Neo23x0+signature-base", "neo23x0-signature-base"), ("Yara_Rules (old)", "yara-rules-old")]
        {
            let rules_dir = dir.path().join(written);
            fs::create_dir(&rules_dir).unwrap();
            assert_eq!(default_name(&rules_dir).unwrap().as_str(), name);
        }
        let bad = dir.path().join("§§.yar");
        fs::write(&bad, "").unwrap();
        assert!(format!("{:#}", default_name(&bad).unwrap_err()).contains("--name"));
    }
}
