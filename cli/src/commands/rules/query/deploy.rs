//! `dragnet rules query deploy`: makes a query a live ruleset, or adds its rules to one.

use anyhow::Result;
use authoring::{
    addition::Sources,
    comparison::{compare_addition, compare_query},
    push::encode,
};
use client::{queries::Query, rules::Existing};
use serde_json::json;
use types::Name;

use crate::{
    commands::{
        Context,
        rules::{
            preview::{Change, PreviewOptions},
            unrouted,
        },
    },
    parse,
    render::{one_line, plural},
    report::notify,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The query becomes a ruleset of the same name, and its matches become findings. Only the files that it has not searched \
are read. Files that arrived after the query started always alert. In a terminal, the command first shows the same \
preview as a push.

With --into, the query's files become part of a new version of that ruleset, and the query is deleted. Its rules then run \
over the existing files again.

Examples:
  dragnet rules query deploy loaders --existing quiet                alert only on new files
  dragnet rules query deploy loaders --existing alert                also alert on the query's matches
  dragnet rules query deploy loaders --existing quiet --into team    add the rules to the ruleset team")]
pub(super) struct Args {
    /// Name of the query
    name: Name,
    /// Whether the query's matches alert, including those that it has yet to find in existing files. They become
    /// findings in both cases
    #[arg(long, value_parser = parse::existing())]
    existing: Existing,
    /// Add the rules to this existing ruleset, instead of creating one
    #[arg(long, value_name = "RULESET")]
    into: Option<Name>,
    #[command(flatten)]
    preview: PreviewOptions,
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let query = ctx.cluster.query(&args.name).await?;
    match &args.into {
        Some(ruleset) => Box::pin(add_to_ruleset(&args, &query, ruleset, ctx)).await,
        None => Box::pin(create_ruleset(&args, &query, ctx)).await,
    }
}

impl Args {
    fn change<'a>(&self, ruleset: &'a Name, question: String) -> Change<'a> {
        let existing = Some(self.existing);
        Change { ruleset, question, refusal: "the query was not deployed", existing, warnings: Vec::new() }
    }
}

async fn create_ruleset(args: &Args, query: &Query, ctx: &mut Context) -> Result<()> {
    let name = &query.name;
    let (_, artifact) = ctx.cluster.read_artifact(name, Some(query.version)).await?;
    let change = args.change(name, format!("Deploy {name}?"));
    let preview = Box::pin(compare_query(&ctx.cluster, name));
    let decision = change.review(args.preview.mode(&ctx.out), preview, &mut ctx.out).await?;

    let alert_existing = args.existing == Existing::Alert;
    ctx.cluster.deploy_query(name, query.digest, alert_existing).await?;
    let corpora = query.corpora.iter().map(Name::new).collect::<Result<Vec<_>, _>>()?;
    let unrouted = unrouted::check(&ctx.cluster, name, &corpora, &artifact).await;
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
            "comparison": decision.comparison,
        }));
    }
    if let Some(unrouted) = &unrouted {
        unrouted::print(name, unrouted, true);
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

async fn add_to_ruleset(args: &Args, query: &Query, ruleset: &Name, ctx: &mut Context) -> Result<()> {
    let addition = Sources::read(&ctx.cluster, query, ruleset).await?.combine()?;
    for note in &addition.notes {
        notify(format!("note: {}", one_line(note)));
    }
    let change = args.change(ruleset, format!("Add {} to {ruleset}?", query.name));
    let preview =
        Box::pin(async { compare_addition(&ctx.cluster, ruleset, encode(&addition.artifact), &query.name).await });
    let decision = change.review(args.preview.mode(&ctx.out), preview, &mut ctx.out).await?;

    let corpora = addition.corpora.iter().map(Name::new).collect::<Result<Vec<_>, _>>()?;
    let unrouted = unrouted::check(&ctx.cluster, ruleset, &corpora, &addition.artifact).await;
    let paths = addition.paths.clone();
    let added = addition.deploy(&ctx.cluster, args.existing, decision.accepted_losses.unwrap_or(0)).await?;
    if let Some(warning) = &added.warning {
        notify(format!("warning: {}", one_line(warning)));
    }
    if ctx.out.is_json() {
        return ctx.out.value(&json!({
            "name": ruleset,
            "query": query.name,
            "version": added.version,
            "digest": added.digest,
            "created": added.created,
            "paths": paths,
            "alert_existing": args.existing == Existing::Alert,
            "unrouted": unrouted,
            "comparison": decision.comparison,
        }));
    }
    if let Some(unrouted) = &unrouted {
        unrouted::print(ruleset, unrouted, added.created);
    }
    let paths = one_line(&paths.join(", "));
    if !added.created {
        return ctx.out.line(format!("{ruleset} version {} already has {paths}", added.version));
    }
    ctx.out.line(format!("added {paths} to {ruleset} as version {}", added.version))?;
    decision.lines().into_iter().try_for_each(|line| ctx.out.line(line))?;
    let export = format!("dragnet rules export {ruleset} {ruleset}-v{}", added.version);
    ctx.out.line(format!("a push replaces all rules of {ruleset}; to update your own copy first: {export}"))?;
    ctx.out.line(format!("hunting; to watch: dragnet hunt watch {ruleset}"))
}
