//! `dragnet rules diff`: compares two versions of a ruleset, or local files with a version.

use std::{fmt, path::PathBuf, str::FromStr};

use anyhow::Result;
use authoring::{
    changes::{ChangedRule, Changes, Edit},
    rollback::{current_version, earlier_version},
};
use client::feeds::SourceChange;
use protocol::v1;
use serde::Serialize;
use serde_json::json;
use types::{Conventions, Digest, Engine, Name, RulesetArtifact};

use super::{
    Context, Options,
    changes::{notes, read_version},
    check, show,
};
use crate::{
    render::{Align, Out, Table, count, one_line, plural, unified_diffs},
    report::UsageError,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Lists the added, changed, renamed, moved and removed rules, and then the changed lines. A rule also counts as changed if \
a rule that it depends on changes, but not if only its comments or white space do. A rule counts as renamed if it keeps \
its `id` metadata or its logic. Files are compared as they are stored: with includes expanded, variables replaced and \
hash lists converted to rules.

Examples:
  dragnet rules diff team                  the last change of the sources
  dragnet rules diff team my-rules/        the changes that a push would make
  dragnet rules diff team 3                from version 3 to the current version
  dragnet rules diff team 3 5 --summary
  dragnet rules diff team --json | jq -r '.rules[] | select(.change == \"removed\").name'")]
pub struct Diff {
    /// Name of the ruleset
    name: Name,
    /// A version number, or the path of local rules. One version is compared with the current version, and the current
    /// version with one path. Write ./3 for a directory named 3
    #[arg(value_name = "VERSION|PATH", num_args = 0..=2)]
    sides: Vec<Side>,
    /// List only the rules
    #[arg(long, conflicts_with = "unified")]
    summary: bool,
    /// Print only the unified diff
    #[arg(long, short)]
    unified: bool,
    #[command(flatten)]
    options: Options,
}

/// The origin of one side of the comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Side {
    Version(u32),
    Path(PathBuf),
}

impl FromStr for Side {
    type Err = !;

    fn from_str(text: &str) -> Result<Self, !> {
        Ok(text.parse().map_or_else(|_| Self::Path(text.into()), Self::Version))
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Version(number) => write!(f, "version {number}"),
            Self::Path(path) => f.write_str(&one_line(&path.to_string_lossy())),
        }
    }
}

/// One side as `--json` prints it.
#[derive(Debug, Serialize)]
struct SideRow {
    version: Option<u32>,
    path: Option<String>,
    digest: Digest,
    engine: Engine,
    conventions: Conventions,
}

impl SideRow {
    fn new(side: &Side, artifact: &RulesetArtifact) -> Self {
        let (version, path) = match side {
            Side::Version(number) => (Some(*number), None),
            Side::Path(path) => (None, Some(path.to_string_lossy().into_owned())),
        };
        Self { version, path, digest: artifact.digest(), engine: artifact.engine, conventions: artifact.conventions }
    }
}

pub(super) async fn run(args: Diff, ctx: &mut Context) -> Result<()> {
    let Diff { name, sides, summary, unified, mut options } = args;
    let ruleset = show::find(&ctx.cluster, &name).await?;
    let (from, to) = choose_sides(&name, &ruleset, &sides)?;
    if matches!((&from, &to), (Side::Version(_), Side::Version(_))) && options != Options::default() {
        let options = options.to_shell_args();
        return Err(UsageError(format!("two stored versions are not compiled; remove{options}")).into());
    }
    options.engine = Some(options.engine.unwrap_or(protocol::engine(&ruleset.engine)?));
    options.conventions = Some(options.conventions.unwrap_or(protocol::conventions(&ruleset.conventions)?));
    let before = load(&name, &ruleset, &from, &options, ctx).await?;
    let after = load(&name, &ruleset, &to, &options, ctx).await?;

    let changes = Changes::new(Some(&before), &after);
    let (from_row, to_row) = (SideRow::new(&from, &before), SideRow::new(&to, &after));
    let files = SourceChange::between(Some(before), after);
    let shown_files = if summary { &[] } else { files.as_slice() };
    if ctx.out.is_json() {
        let diffs: Vec<_> =
            unified_diffs(shown_files).map(|(file, diff)| json!({ "path": file.path, "diff": diff })).collect();
        let (rules, files) = ((!unified).then_some(&changes.rules), (!summary).then_some(diffs));
        let mut object = json!({ "name": name, "from": from_row, "to": to_row, "rules": rules, "files": files });
        object["ambiguous"] = json!(changes.ambiguous);
        return ctx.out.value(&object);
    }
    if !unified {
        ctx.out.line(format!("{name}, from {from} to {to}: {}", summarize(&changes, files.len())))?;
        if from_row.engine != to_row.engine {
            let (old, new) = (from_row.engine, to_row.engine);
            ctx.out.line(format!("the engine changes from {old} to {new}, so every rule counts as changed"))?;
        }
        if from_row.conventions != to_row.conventions {
            ctx.out.line(format!("the conventions change from {} to {}", from_row.conventions, to_row.conventions))?;
        }
        for line in notes(&changes) {
            ctx.out.line(line)?;
        }
        print_rules(&changes.rules, &mut ctx.out)?;
        if !shown_files.is_empty() {
            ctx.out.line("")?;
        }
    }
    unified_diffs(shown_files).try_for_each(|(_, diff)| ctx.out.line(diff.strip_suffix('\n').unwrap_or(&diff)))
}

/// Returns the old and the new side.
fn choose_sides(name: &Name, ruleset: &v1::Ruleset, given: &[Side]) -> Result<(Side, Side)> {
    let current = Side::Version(current_version(ruleset));
    Ok(match given {
        [] => (Side::Version(earlier_version(name, ruleset, None)?), current),
        [version @ Side::Version(_)] => (version.clone(), current),
        [path @ Side::Path(_)] => (current, path.clone()),
        [from, to] => (from.clone(), to.clone()),
        _ => return Err(UsageError("give at most two versions or paths".to_owned()).into()),
    })
}

async fn load(
    name: &Name,
    ruleset: &v1::Ruleset,
    side: &Side,
    options: &Options,
    ctx: &Context,
) -> Result<RulesetArtifact> {
    match side {
        Side::Version(number) => {
            let number = earlier_version(name, ruleset, Some(*number))?;
            Ok(read_version(&ctx.cluster, name, Some(number)).await?.1)
        }
        Side::Path(path) => check::compile(path, options, ctx.out.is_json()),
    }
}

/// Counts the changes, as in "2 rules added, 1 removed; 1 file differs".
fn summarize(changes: &Changes, files: usize) -> String {
    let mut parts = Vec::new();
    for edit in Edit::ALL {
        let rules = changes.with_edit(edit).count() as u64;
        if rules > 0 {
            let number = if parts.is_empty() { plural(rules, "rule") } else { count(rules) };
            parts.push(format!("{number} {}", participle(edit)));
        }
    }
    let rules = if parts.is_empty() { "no rule changed".to_owned() } else { parts.join(", ") };
    format!("{rules}; {} {}", plural(files as u64, "file"), if files == 1 { "differs" } else { "differ" })
}

fn participle(edit: Edit) -> &'static str {
    match edit {
        Edit::Renamed => "renamed",
        Edit::Metadata => "changed only in metadata",
        Edit::Added | Edit::Changed | Edit::Moved | Edit::Removed => edit.kind().name(),
    }
}

fn print_rules(rules: &[ChangedRule], out: &mut Out) -> Result<()> {
    if rules.is_empty() {
        return Ok(());
    }
    let mut sorted: Vec<_> = rules.iter().collect();
    sorted.sort_by_key(|rule| rule.edit());
    out.line("")?;
    let mut table = Table::new(&["change", "rule", "file"].map(|title| (title, Align::Left)));
    for rule in sorted {
        let file = match (&rule.file_before, &rule.file) {
            (Some(before), Some(after)) if before != after => format!("{after} (was {before})"),
            (before, after) => after.as_ref().or(before.as_ref()).cloned().unwrap_or_default(),
        };
        table.row([participle(rule.edit()).to_owned(), rule.label(), file]);
        table.print_full_page(out)?;
    }
    table.print_pending(out)
}
