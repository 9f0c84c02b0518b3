//! `dragnet rules query`: searches every stored file with rules, without alerts, and manages such queries.

mod deploy;
mod download;
mod follow;
mod list;

use std::{
    io::{IsTerminal as _, stdin},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;
use clap::Subcommand;
use client::queries::{Naming, Query, QueryState};
use serde_json::json;
use tokio::time::timeout;
use types::Name;

use self::follow::Output;
use super::{Context, Options, check, compile, default_name, reads};
use crate::{
    render::{bytes, plural},
    report::{UsageError, notify},
};

/// Time for which the first results wait for the estimate. The search itself does not wait.
const ESTIMATE_WAIT: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "\
Prints an estimate, then the matches as they are found, and then a receipt. The matches cause no alerts, and stay out \
of the findings. The query continues after Ctrl-C, and is kept for 7 days after it ends. Running the same rules again \
searches only the files that it has not covered.

Deploying a query makes it a ruleset of the same name, without reading the files again.

Exits with 4 if a file could not be searched, or if nothing was found and the search is incomplete.

Examples:
  dragnet rules query loader.yar
  dragnet rules query loader.yar --name loaders --replace     try an edit under the same name
  xclip -o | dragnet rules query - --corpus incoming --format csv > matches.csv
  dragnet rules query deploy loaders --existing quiet"
)]
pub struct Args {
    #[command(subcommand)]
    action: Option<Action>,
    /// A .yar or .yara file, a directory of them, a list of hashes, or - for standard input
    #[arg(required = true)]
    path: Option<PathBuf>,
    #[command(flatten)]
    options: Options,
    /// Name of the query, and of the ruleset that it can become [default: the name of the only rule, or of the file or
    /// directory, with a number if that is taken]
    #[arg(long)]
    name: Option<Name>,
    /// Delete another query of the same name first
    #[arg(long)]
    replace: bool,
    /// Search only this corpus. May be repeated [default: all corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// Start the query and print its name, without waiting for matches
    #[arg(long, alias = "detach", conflicts_with_all = ["limit", "format"])]
    no_wait: bool,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List queries, newest first
    #[command(after_help = "Examples:\n  dragnet rules query list\n  dragnet rules query list --json | jq -r .name")]
    List,
    /// Print a query's matches, and follow it until it ends
    #[command(after_help = "Examples:\n  dragnet rules query show loaders\n  \
                            dragnet rules query show loaders --no-wait --format csv")]
    Show {
        /// Name of the query
        name: Name,
        /// Print the matches so far, without waiting for the rest
        #[arg(long)]
        no_wait: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Stop a query; its matches so far are kept
    #[command(after_help = "Example:\n  dragnet rules query cancel loaders")]
    Cancel {
        /// Name of the query
        name: Name,
    },
    /// Search the files that a query has not covered or could not read, and print all of its matches
    #[command(after_help = "Example:\n  dragnet rules query refresh loaders")]
    Refresh {
        /// Name of the query
        name: Name,
        #[command(flatten)]
        output: Output,
    },
    /// Make a query a live ruleset, without reading the files again
    Deploy(deploy::Args),
    /// Save the matched files and archive members as one password-protected ZIP archive
    Download(download::Args),
    /// Remove a query and its matches
    #[command(alias = "delete", after_help = "Example:\n  dragnet rules query remove loaders")]
    Remove {
        /// Name of the query
        name: Name,
    },
}

pub(super) async fn run(mut args: Args, ctx: &mut Context) -> Result<()> {
    let Some(action) = args.action.take() else { return Box::pin(start(args, ctx)).await };
    match action {
        Action::List => list::run(ctx).await,
        Action::Show { name, no_wait, output } => {
            output.check(&ctx.out)?;
            let query = ctx.cluster.query(&name).await?;
            Box::pin(follow::run(query, output, !no_wait, ctx)).await
        }
        Action::Cancel { name } => cancel(&name, ctx).await,
        Action::Refresh { name, output } => {
            output.check(&ctx.out)?;
            let query = ctx.cluster.refresh_query(&name).await?;
            Box::pin(follow::run(query, output, true, ctx)).await
        }
        Action::Deploy(args) => Box::pin(deploy::run(args, ctx)).await,
        Action::Download(args) => Box::pin(download::run(args, ctx)).await,
        Action::Remove { name } => {
            ctx.cluster.delete_query(&name).await?;
            if ctx.out.is_json() {
                return ctx.out.value(&json!({ "name": name, "deleted": true }));
            }
            ctx.out.line(format!("deleted query {name}"))
        }
    }
}

async fn start(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { action: _, path, options, name, replace, corpora, no_wait, output } = args;
    output.check(&ctx.out)?;
    let file = path.filter(|path| path != Path::new("-"));
    if file.is_none() && stdin().is_terminal() {
        return Err(UsageError("standard input is a terminal; pipe the rules in, or name a file".to_owned()).into());
    }
    let path = file.as_deref().unwrap_or(Path::new("/dev/stdin"));
    let compiled = compile::compile_with(path, &options, ctx.out.is_json(), |_, _| ())?;
    check::warn_unused(&compiled.unused);
    check::describe_skipped(&compiled.skipped).into_iter().for_each(notify);
    // Without a suggestion, the cluster takes the name of the first rule.
    let suggested = if compiled.rule_count() > 1 { file.and_then(|file| default_name(&file).ok()) } else { None };
    let naming = match name {
        name if replace => Naming::Replacing(name.or(suggested)),
        Some(name) => Naming::Exact(name),
        None => Naming::Suggested(suggested),
    };
    let artifact = authoring::push::encode(&compiled.artifact);
    let query = ctx.cluster.start_query(naming, artifact, corpora.iter().map(ToString::to_string).collect()).await?;
    if no_wait {
        return if ctx.out.is_json() { ctx.out.object(&query) } else { ctx.out.line(&query.name) };
    }
    announce(&query, ctx).await?;
    Box::pin(follow::run(query, output, true, ctx)).await
}

/// Prints the name of a new query and its estimate. A missing estimate does not fail the command.
async fn announce(query: &Query, ctx: &mut Context) -> Result<()> {
    let Query { name, counts, .. } = query;
    let estimate = timeout(2 * ESTIMATE_WAIT, ctx.cluster.estimate_reads(name, ESTIMATE_WAIT)).await;
    let estimate = estimate.ok().and_then(Result::ok);
    if ctx.out.is_json() {
        let started = json!({ "name": name, "reads": estimate.map(|reads| reads.corpora) });
        ctx.out.value(&json!({ "started": started }))?;
        return ctx.out.flush();
    }
    let (rules, files) = (plural(query.rules.into(), "rule"), plural(counts.files, "file"));
    notify(format!("query {name}: {rules} on {files} ({}), without alerts", bytes(counts.bytes)));
    estimate.iter().flat_map(|estimate| reads::lines(name, estimate)).for_each(notify);
    Ok(())
}

async fn cancel(name: &Name, ctx: &mut Context) -> Result<()> {
    let query = ctx.cluster.cancel_query(name).await?;
    if ctx.out.is_json() {
        return ctx.out.object(&query);
    }
    if query.state != QueryState::Cancelled {
        return ctx.out.line(format!("query {name} had already finished"));
    }
    let files = plural(query.counts.pending_files, "file");
    ctx.out
        .line(format!("cancelled {name}, with {files} not searched; to continue: dragnet rules query refresh {name}"))
}
