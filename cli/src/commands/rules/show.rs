//! `dragnet rules list` and `dragnet rules show`: print rulesets and their versions.

use anyhow::{Context as _, Result};
use client::{Cluster, effects::VersionEffects, names::has_name};
use protocol::v1;
use serde::Serialize;
use types::{Digest, Engine, FeedRevision, Name, SkippedSource};

use super::{Context, check::describe_skipped, effects};
use crate::{
    commands::feeds::short_revision,
    render::{Align, Table, bytes, count, one_line, utc},
};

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
    conventions: types::Conventions,
    versions: Vec<VersionRow>,
}

/// One ruleset as `rules show --json` prints it.
#[derive(Debug, Serialize)]
struct RulesetDetails<'a> {
    #[serde(flatten)]
    row: Row<'a>,
    default_severity: Option<types::Severity>,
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
    conventions: types::Conventions,
    /// The source and revision, if a feed added the version.
    #[serde(skip_serializing_if = "Option::is_none")]
    feed: Option<FeedRevision>,
    /// The rules and findings that the version changed. Only `rules show` has them, and only if the cluster does.
    #[serde(skip_serializing_if = "Option::is_none")]
    effects: Option<VersionEffects>,
}

pub(super) async fn list(ctx: &mut Context) -> Result<()> {
    let rulesets = ctx.cluster.rulesets().await?;
    if ctx.out.is_json() {
        return rulesets.iter().try_for_each(|ruleset| ctx.out.object(&row(ruleset)?));
    }
    if rulesets.is_empty() {
        return ctx.out.line("no rulesets yet; push one: dragnet rules push my-rules/");
    }
    let (left, right) = (Align::Left, Align::Right);
    let columns = [("name", left), ("version", right), ("digest", left), ("rules", right), ("sources", right)];
    let more = [("state", left), ("priority", left), ("pushed", left), ("engine", left), ("hunts in", left)];
    let mut table = Table::new(&[columns, more].concat());
    for ruleset in &rulesets {
        let row = row(ruleset)?;
        let Some(current) = row.versions.last() else { continue };
        table.row([
            row.name.to_owned(),
            current.version.to_string(),
            current.digest.short(),
            // The leader counts units. Each is one rule, except in a source that exceeds the limit on dependencies.
            count(u64::from(current.units_new) + u64::from(current.units_carried)),
            bytes(current.source_bytes),
            row.state.to_owned(),
            row.priority.to_owned(),
            utc(current.pushed_at_ms),
            row.engine.to_string(),
            format_corpora(row.corpora),
        ]);
    }
    ctx.out.styled(table)
}

/// Returns a ruleset without its skipped rules, which the leader would have to read from storage.
pub(super) async fn find(cluster: &Cluster, name: &Name) -> Result<v1::Ruleset> {
    let found = cluster.rulesets().await?.into_iter().find(|ruleset| has_name(ruleset.key.as_ref(), name.as_str()));
    Ok(found.ok_or_else(|| client::Error::NoSuchRuleset(name.clone()))?)
}

pub(super) async fn show(name: &Name, ctx: &mut Context) -> Result<()> {
    let found = ctx.cluster.ruleset(name).await?;
    let ruleset =
        found.with_context(|| format!("there is no ruleset {name}; `dragnet rules list` shows all rulesets"))?;
    let mut row = row(&ruleset)?;
    let effects = effects::read(&ctx.cluster, name).await;
    for version in &mut row.versions {
        version.effects = effects.iter().find(|effects| effects.version == version.version).cloned();
    }
    let skipped: Vec<_> = ruleset.left_out.iter().cloned().map(SkippedSource::from).collect();
    if ruleset.state() != v1::RulesetState::Retired {
        super::state::check_closed(&ctx.cluster, name).await;
    }
    let default_severity = super::default_severity::read(&ctx.cluster, name).await;
    if ctx.out.is_json() {
        return ctx.out.object(&RulesetDetails { row, default_severity, left_out: &skipped });
    }
    let corpora = format_corpora(row.corpora);
    let default = default_severity.map(|level| format!(", default severity {level}")).unwrap_or_default();
    ctx.out.line(format!("ruleset  {}/{}, {}{default}, hunts in {corpora}\n", row.tenant, row.name, row.state))?;
    ctx.out.line(version_table(&row.versions))?;
    let effects = effects::lines(&effects);
    if !effects.is_empty() {
        ctx.out.line(format!("\n{}", effects.join("\n")))?;
    }
    describe_skipped(&skipped).into_iter().try_for_each(|line| ctx.out.line(line))
}

/// Returns a table of versions. It has revision and feed columns only if a feed added any of the versions.
fn version_table(versions: &[VersionRow]) -> Table {
    let right = Align::Right;
    let mut columns = vec![
        ("version", right),
        ("pushed", Align::Left),
        ("new", right),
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
    let shown = columns.len();
    let has_conventions = versions.iter().any(|version| !version.conventions.is_default());
    if has_conventions {
        columns.push(("conventions", Align::Left));
    }
    let mut table = Table::new(&columns);
    for version in versions {
        let mut cells = vec![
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
        cells.truncate(shown);
        if has_conventions {
            cells.push(version.conventions.to_string());
        }
        table.cells(&cells);
    }
    table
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
        conventions: protocol::conventions(&ruleset.conventions)?,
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
        conventions: protocol::conventions(&version.conventions)?,
        feed: version.feed.clone().map(|v1::FeedRevision { source, revision }| FeedRevision { source, revision }),
        effects: None,
    })
}

pub(super) fn priority_name(priority: v1::RulesetPriority) -> &'static str {
    match priority {
        v1::RulesetPriority::Unspecified | v1::RulesetPriority::Sweep => "sweep",
        v1::RulesetPriority::Urgent => "urgent",
        v1::RulesetPriority::Background => "background",
    }
}

pub(super) fn state_name(state: v1::RulesetState) -> &'static str {
    match state {
        v1::RulesetState::Unspecified => "unknown",
        v1::RulesetState::Active => "active",
        v1::RulesetState::Paused => "paused",
        v1::RulesetState::Retired => "retired",
    }
}

pub(super) fn format_corpora(corpora: &[String]) -> String {
    if corpora.is_empty() { "all corpora".to_owned() } else { corpora.join(", ") }
}
