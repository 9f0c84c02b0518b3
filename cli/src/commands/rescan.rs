//! `dragnet hunt rescan`: scans files that already have a result.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use client::{
    RescanScope, RuleFailures,
    findings::incomplete::relevant_hunts,
    names::{self, key_name},
};
use serde_json::json;
use types::Name;

use super::Context;
use crate::render::plural;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Rescans every file with every rule. Existing findings are shown until the new ones replace them.

Examples:
  dragnet hunt rescan webshells                     in every corpus
  dragnet hunt rescan webshells --corpus uploads    in one corpus
  dragnet hunt rescan webshells --exceptions        only files without a result: timed out, unreadable, ...
  dragnet hunt rescan --datasets                    only files whose dataset values have changed")]
pub struct Rescan {
    /// Name of the ruleset; optional with --datasets
    #[arg(required_unless_present = "datasets")]
    ruleset: Option<Name>,
    /// Rescan only this corpus
    #[arg(long, value_name = "NAME")]
    corpus: Option<Name>,
    /// Rescan only files for which some or all rules have no result, and archives that were not fully scanned
    #[arg(long)]
    exceptions: bool,
    /// Rescan only files whose dataset values have changed. This is automatic unless the servers report no versions,
    /// like plain Redis
    #[arg(long, conflicts_with = "exceptions")]
    datasets: bool,
}

pub(super) async fn run(args: &Rescan, ctx: &mut Context) -> Result<()> {
    let ruleset = args.ruleset.as_ref();
    let corpus = args.corpus.as_ref();
    names::ensure_exists(&ctx.cluster, ruleset, corpus).await?;
    match ruleset {
        Some(ruleset) if !args.datasets => rescan(ruleset, corpus, args.exceptions, ctx).await,
        Some(_) | None => check_datasets(ruleset, corpus, ctx).await,
    }
}

async fn rescan(ruleset: &Name, corpus: Option<&Name>, exceptions: bool, ctx: &mut Context) -> Result<()> {
    let scope = if exceptions { RescanScope::Exceptions } else { RescanScope::All };
    let segments = ctx.cluster.rescan(ruleset, corpus, scope).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "ruleset": ruleset, "corpus": corpus, "segments": segments }));
    }
    if segments > 0 {
        let pending = plural(segments, "segment");
        return ctx.out.line(format!("{pending} queued for a rescan; to watch: dragnet hunt watch {ruleset}"));
    }
    // Check for remaining rule failures. With `--exceptions`, older releases do not rescan a file on which only some
    // rules failed.
    let hunts = if exceptions { ctx.cluster.hunts(false).await? } else { Vec::new() };
    let hunts = relevant_hunts(hunts, Some(ruleset), corpus);
    let reason = match hunts.iter().find_map(|hunt| RuleFailures::from_proto(hunt.gaps.as_ref())) {
        Some(failures) => format!("{}; to rescan with all rules: dragnet hunt rescan {ruleset}", failures.text()),
        None if exceptions => "every scanned file has a result".to_owned(),
        None => "all files are already pending".to_owned(),
    };
    ctx.out.line(format!("nothing to rescan: {reason}"))
}

async fn check_datasets(ruleset: Option<&Name>, corpus: Option<&Name>, ctx: &mut Context) -> Result<()> {
    let rulesets = match ruleset {
        Some(ruleset) => BTreeSet::from([ruleset.clone()]),
        None => rulesets_with_datasets(corpus, ctx).await?,
    };
    let mut segments = 0;
    for ruleset in &rulesets {
        segments += ctx.cluster.rescan(ruleset, corpus, RescanScope::Datasets).await?;
    }
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "ruleset": ruleset, "corpus": corpus, "segments": segments }));
    }
    if segments == 0 {
        return ctx.out.line("nothing to check: no result depends on a dataset");
    }
    let segments = plural(segments, "segment");
    ctx.out.line(format!("{segments} queued for a check against the current datasets; to watch: dragnet hunt watch"))
}

/// Returns the rulesets that hunt in a corpus with datasets. Fails if there are none.
async fn rulesets_with_datasets(corpus: Option<&Name>, ctx: &Context) -> Result<BTreeSet<Name>> {
    let corpora = ctx.cluster.corpora().await?;
    let mut rulesets = BTreeSet::new();
    for hunt in relevant_hunts(ctx.cluster.hunts(false).await?, None, corpus) {
        if corpora.iter().any(|corpus| corpus.key == hunt.corpus && !corpus.datasets.is_empty()) {
            rulesets.insert(key_name(hunt.ruleset.as_ref()).parse()?);
        }
    }
    if rulesets.is_empty() {
        bail!("no selected hunt is in a corpus with datasets; see `dragnet corpus list` and `dragnet hunt list`");
    }
    Ok(rulesets)
}
