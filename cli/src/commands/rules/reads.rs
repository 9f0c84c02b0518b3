//! `dragnet rules estimate` and `approve`: shows what a ruleset version reads, and approves rules that exceed a budget.

use std::time::Duration;

use anyhow::Result;
use client::{
    Cluster, names,
    reads::{CorpusReads, ReadEstimate, Reads, WithheldRule, name_rules},
};
use tokio::time::timeout;
use types::Name;

use crate::{
    commands::Context,
    render::{Align, Table, bytes, one_line, plural},
};

/// Time for which a push or a feed's update waits for the estimate.
const BRIEF_WAIT: Duration = Duration::from_millis(1_500);
/// Time for which `rules estimate` waits.
const WAIT: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Adds a version with the same sources, which runs the held rules on the existing files. Needs the curator role.

Examples:
  dragnet rules approve public
  dragnet rules approve public --version 7 --corpus archive    fail if a newer version has arrived")]
pub struct Approve {
    /// Name of the ruleset
    name: Name,
    /// Approve only if this is still the current version
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    version: Option<u32>,
    /// Approve only in this corpus [default: all corpora]
    #[arg(long, value_name = "NAME")]
    corpus: Option<Name>,
}

pub(super) async fn approve(Approve { name, version, corpus }: Approve, ctx: &mut Context) -> Result<()> {
    names::ensure_exists_or_report(&ctx.cluster, Some(&name), corpus.as_ref()).await?;
    let mut reads = ctx.cluster.estimate_reads(&name, BRIEF_WAIT).await?;
    // Approve exactly what is reported below.
    let added = ctx.cluster.approve_reads(&name, version.or(Some(reads.version)), corpus.as_ref()).await?;
    reads.corpora.retain(|it| it.needs_approval && corpus.as_ref().is_none_or(|name| name.as_str() == it.corpus));
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({ "name": name, "version": added, "approved": reads.corpora }));
    }
    for approved in &reads.corpora {
        let what = match approved.estimate {
            Some(_) => format!("{}; {}", rules(&approved.held), cost(approved.held_estimate, approved)),
            None => "all rules, without an estimate".to_owned(),
        };
        ctx.out.line(format!("approved in {}: {what}", approved.corpus))?;
    }
    let watch = if ctx.cluster.report(&name).await.is_ok() {
        "report show"
    } else if ctx.cluster.query(&name).await.is_ok() {
        "rules query show"
    } else {
        "hunt watch"
    };
    ctx.out.line(format!("{name} version {added} runs them; to watch: dragnet {watch} {name}"))
}

pub(super) async fn estimate(name: &Name, ctx: &mut Context) -> Result<()> {
    names::ensure_exists_or_report(&ctx.cluster, Some(name), None).await?;
    let reads = ctx.cluster.estimate_reads(name, WAIT).await?;
    if ctx.out.is_json() {
        return ctx.out.object(&reads);
    }
    if reads.corpora.is_empty() {
        return ctx.out.line(format!("{name} is not active in any corpus, so it reads nothing"));
    }
    ctx.out.line(format!("{name} version {}", reads.version))?;
    lines(name, &reads).into_iter().try_for_each(|line| ctx.out.line(line))?;
    if reads.corpora.iter().all(|it| it.held.is_empty()) {
        return Ok(());
    }
    let left = Align::Left;
    let mut table = Table::new(&[("held rule", left), ("file", left), ("corpus", left), ("reads alone", Align::Right)]);
    for corpus in &reads.corpora {
        for held in &corpus.held {
            table.row([one_line(&held.rule), one_line(&held.namespace), corpus.corpus.clone(), bytes(held.bytes)]);
        }
    }
    ctx.out.line(format!("\n{table}"))
}

/// Returns a ruleset's estimates if the cluster provides them promptly. A failure must not fail or delay the command
/// that added the version.
pub(in crate::commands) async fn brief(cluster: &Cluster, name: &Name) -> Option<Reads> {
    timeout(2 * BRIEF_WAIT, cluster.estimate_reads(name, BRIEF_WAIT)).await.ok()?.ok()
}

/// Describes the estimate for each corpus, and the rules that wait.
pub(in crate::commands) fn lines(name: &Name, reads: &Reads) -> Vec<String> {
    let mut lines: Vec<_> = reads.corpora.iter().flat_map(|corpus| describe(name, corpus)).collect();
    if reads.corpora.iter().any(|it| !it.held.is_empty()) {
        lines.push(format!("held rules run only on new files until a curator runs: dragnet rules approve {name}"));
    }
    lines
}

fn describe(name: &Name, reads: &CorpusReads) -> Vec<String> {
    let corpus = &reads.corpus;
    let Some(estimate) = reads.estimate else {
        let reason = reads.error.as_deref().map(|error| format!(" ({})", one_line(error))).unwrap_or_default();
        let effect = if reads.needs_approval { "; existing files wait for it" } else { "" };
        return vec![format!("no estimate for {corpus} yet{reason}{effect}; see `dragnet rules estimate {name}`")];
    };
    let mut lines = Vec::new();
    if !reads.holds_version {
        lines.push(format!("estimate for {corpus}: {}", cost(estimate, reads)));
    }
    if !reads.deferred.is_empty() {
        lines.push(format!("deferred in {corpus} until the other rules have finished: {}", rules(&reads.deferred)));
    }
    if !reads.held.is_empty() {
        let budget =
            reads.budget_bytes.map(|it| format!(", over the read budget of {}", bytes(it))).unwrap_or_default();
        let whole = if reads.holds_version { "the whole version, for " } else { "" };
        let (rules, cost) = (rules(&reads.held), cost(reads.held_estimate, reads));
        lines.push(format!("held in {corpus}{budget}: {whole}{rules}; estimate: {cost}"));
    }
    lines
}

fn rules(rules: &[WithheldRule]) -> String {
    one_line(&name_rules(rules.iter().map(|it| it.rule.as_str()), rules.len() as u64))
}

fn cost(estimate: ReadEstimate, reads: &CorpusReads) -> String {
    let percent = (100.0 * estimate.bytes as f64 / reads.corpus_bytes.max(1) as f64).min(100.0);
    format!("reads {} ({percent:.1}%) in {}", bytes(estimate.bytes), plural(estimate.requests, "request"))
}
