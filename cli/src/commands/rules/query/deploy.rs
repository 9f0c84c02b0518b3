//! `dragnet rules query deploy`: makes a query a live ruleset.

use anyhow::Result;
use clap::ValueEnum;
use serde_json::json;
use types::Name;

use crate::{
    commands::{Context, rules::unrouted},
    render::plural,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The query becomes a ruleset of the same name, and its matches become findings. Only the files that it has not searched \
are read. Files that arrived after the query started, and that it has not searched, always alert.

Examples:
  dragnet rules query deploy loaders --existing quiet     alert only on new files
  dragnet rules query deploy loaders --existing alert     also alert on the query's matches")]
pub(super) struct Args {
    /// Name of the query
    name: Name,
    /// The treatment of the query's matches, including those that it has yet to find in existing files
    #[arg(long, value_enum)]
    existing: Existing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Existing {
    /// Add them to the findings, and send their alerts
    Alert,
    /// Add them to the findings without alerts
    Quiet,
}

pub(super) async fn run(Args { name, existing }: Args, ctx: &mut Context) -> Result<()> {
    let query = ctx.cluster.query(&name).await?;
    let (_, artifact) = ctx.cluster.read_artifact(&name, Some(query.version)).await?;
    let alert_existing = existing == Existing::Alert;
    ctx.cluster.deploy_query(&name, query.digest, alert_existing).await?;
    let corpora = query.corpora.iter().map(Name::new).collect::<Result<Vec<_>, _>>()?;
    let unrouted = unrouted::check(&ctx.cluster, &name, &corpora, &artifact).await;
    let counts = query.counts;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({
            "name": name,
            "version": query.version,
            "digest": query.digest,
            "alert_existing": alert_existing,
            "findings": counts.matches,
            "pending_files": counts.pending_files,
            "unrouted": unrouted,
        }));
    }
    if let Some(unrouted) = &unrouted {
        unrouted::print(&name, unrouted, true);
    }
    let findings = plural(counts.matches, "existing finding");
    let alerts = if alert_existing { "with" } else { "without" };
    ctx.out.line(format!("deployed {name} version {}: {findings} {alerts} alerts", query.version))?;
    let pending = match counts.pending_files {
        0 => String::new(),
        files => format!(" in {} that the query has not searched, and", plural(files, "file")),
    };
    ctx.out.line(format!("hunting{pending} in new files; to watch: dragnet hunt watch {name}"))
}
