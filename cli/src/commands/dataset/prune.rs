//! `dragnet dataset prune`: deletes old versions and the leftovers of unfinished builds.

use std::time::Duration;

use anyhow::{Context as _, Result};
use dataset::{Removal, RemovalReason, RetentionPolicy, StaleBuild, VersionId};
use serde_json::json;

use super::{now, open};
use crate::{
    commands::Context,
    parse,
    render::{Align, Table, bytes, count, plural},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The announced version, the pinned version, the rollback target and running builds are always kept. A version's \
manifest is deleted first, so an incomplete version is never visible, and an interrupted prune is completed by the \
next prune. Servers keep their local copies. For a local dataset, directories left by killed builds are deleted too.

Examples:
  dragnet dataset prune s3://bucket/packages --keep 5 --dry-run
  dragnet dataset prune s3://bucket/packages --keep 5")]
pub struct Args {
    /// Dataset URL: file:///absolute/path or s3://bucket/path
    url: String,
    /// Number of newest versions to keep, in addition to the versions that are always kept
    #[arg(long, value_name = "N")]
    keep: usize,
    /// Additional version to keep. May be repeated
    #[arg(long = "keep-version", alias = "spare", value_name = "VERSION")]
    keep_versions: Vec<VersionId>,
    /// Show what would be deleted, without deleting anything
    #[arg(long)]
    dry_run: bool,
    /// Age after which files of an unfinished build are deleted; must exceed the longest build time
    #[arg(long, value_name = "DURATION", default_value = "168h", value_parser = parse::positive_duration)]
    unfinished_after: Duration,
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { url, keep, keep_versions, dry_run, unfinished_after } = args;
    let repository = open(&url)?;
    let keep = RetentionPolicy {
        newest: keep,
        build_grace_period: unfinished_after,
        protected: keep_versions.into_iter().collect(),
    };
    let now = now();
    let removals = repository.prunable(&keep, now).await?;
    let leftovers = repository.stale_builds(unfinished_after, now).await?;
    let columns =
        [("version", Align::Left), ("objects", Align::Right), ("size", Align::Right), ("reason", Align::Left)];
    let mut table = Table::new(&columns);
    let (mut versions, mut freed) = (0, 0);
    for removal in &removals {
        let removed = !dry_run
            && repository.remove(removal).await.with_context(|| {
                format!("failed to remove version {} (run the command again to continue)", removal.version)
            })?;
        if removed || dry_run {
            versions += 1;
            freed += removal.bytes;
        }
        let Removal { version, reason, objects, bytes: size } = removal;
        let (why, label) = describe((removed || dry_run).then_some(*reason));
        if ctx.out.is_json() {
            let object =
                json!({ "version": version, "removed": removed, "why": why, "objects": objects, "bytes": size });
            ctx.out.value(&object)?;
        } else {
            table.row([version.to_string(), count(*objects), bytes(*size), label.to_owned()]);
        }
    }
    for leftover in &leftovers {
        if !dry_run {
            repository.remove_stale_build(leftover).await?;
        }
        freed += leftover.bytes;
        let StaleBuild { dir, files, bytes: size } = leftover;
        let (why, label) = describe(Some(RemovalReason::Unfinished));
        if ctx.out.is_json() {
            let object = json!({ "folder": dir, "removed": !dry_run, "why": why, "objects": files, "bytes": size });
            ctx.out.value(&object)?;
        } else {
            table.row([dir.clone(), count(*files), bytes(*size), label.to_owned()]);
        }
    }
    if ctx.out.is_json() {
        return Ok(());
    }
    if removals.is_empty() && leftovers.is_empty() {
        return ctx.out.line(format!("nothing to remove at {url}"));
    }
    ctx.out.line(table)?;
    let verb = if dry_run { "would be removed" } else { "removed" };
    let dirs = match leftovers.len() as u64 {
        0 => String::new(),
        1 => " and 1 directory".to_owned(),
        many => format!(" and {} directories", count(many)),
    };
    ctx.out.line(format!("\n{}{dirs} ({}) {verb}", plural(versions, "version"), bytes(freed)))
}

/// Describes why a version was removed. Returns a stable value for JSON and a label for the table.
///
/// `reason` is `None` for a version that was kept after all, because it was announced or pinned during the prune.
fn describe(reason: Option<RemovalReason>) -> (&'static str, &'static str) {
    match reason {
        Some(RemovalReason::Old) => ("old", "old"),
        Some(RemovalReason::Interrupted) => ("its removal was begun before", "interrupted removal"),
        Some(RemovalReason::Unfinished) => ("left by a build that did not finish", "unfinished build"),
        None => ("stays: it was named meanwhile", "kept: announced or pinned in the meantime"),
    }
}
