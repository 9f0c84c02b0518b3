//! `dragnet findings`: prints findings with their files and matched bytes.

mod since;
mod triage;

use std::{borrow::Cow, num::NonZeroU64, ops::ControlFlow};

use anyhow::Result;
use client::{
    findings::{Filter, Glob, ObjectReader, ReadSummary, RuleNames, incomplete, read_indexed},
    names,
    triage::TriageState,
};
use findings::Finding;
use findings_index::{RuleIndex, Triage};
use types::Name;

use self::since::Since;
use super::Context;
use crate::{
    dirs, parse,
    render::{
        count,
        findings::{RuleSummary, format_finding, print_ndjson_with},
        plural, utc,
    },
    report::notify,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Shows the findings of current rulesets in files that still exist; --gone adds files that were deleted or changed \
after the scan. The leader reads them from object storage for you, unless that is a directory on this machine or you \
pass --read-bucket. With --json, each line is a file or archive member with its rules, in the format of `yr scan \
--output-format ndjson`.

Examples:
  dragnet findings
  dragnet findings --ruleset webshells --corpus incoming
  dragnet findings --rule 'php_*' --matches            show every match, not only the first
  dragnet findings --json | jq -r 'select(.rules[].identifier == \"eicar\") | .path'
  dragnet findings --since 24h                         findings of the last 24 hours
  dragnet findings --state new                         findings that have not been triaged
  dragnet findings | head")]
pub struct Args {
    /// Show only findings of this ruleset
    #[arg(long, value_name = "NAME")]
    ruleset: Option<Name>,
    /// Show only rules whose name matches; * matches any characters, ? matches one
    #[arg(long, value_name = "GLOB")]
    rule: Option<Glob>,
    /// Show only findings in this corpus
    #[arg(long, value_name = "NAME")]
    corpus: Option<Name>,
    /// Show only findings first seen at or after this time: an age such as 2h, or a time such as 2026-11-22T13:44:00Z
    /// (UTC unless it has an offset)
    #[arg(long, value_name = "TIME")]
    since: Option<Since>,
    /// Show only findings in these triage states: new, in_progress, resolved or false_positive
    #[arg(long, value_name = "STATE", value_delimiter = ',')]
    state: Vec<TriageState>,
    /// Stop after this many findings
    #[arg(long, value_name = "N", value_parser = parse::at_least_one)]
    limit: Option<NonZeroU64>,
    /// Show every match of a finding
    #[arg(long)]
    matches: bool,
    /// Include findings in files that have since been deleted or changed
    #[arg(long)]
    gone: bool,
    /// Read findings through the leader even if the object storage is a local directory
    #[arg(long)]
    through_leader: bool,
    /// Do not use or update the index that lets --rule skip objects
    #[arg(long)]
    no_cache: bool,
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { ruleset, rule, corpus, since, state: states, limit, matches, gone, through_leader, no_cache } = args;
    names::ensure_exists(&ctx.cluster, ruleset.as_ref(), corpus.as_ref()).await?;
    // Fetch hunts before findings. A job that finishes in between is then shown and still counted as pending.
    let hunts = incomplete::relevant_hunts(ctx.cluster.hunts(false).await?, ruleset.as_ref(), corpus.as_ref());
    let unfinished = incomplete::reasons(&hunts).join("; ");
    let filter = Filter { ruleset, corpus, rule, since: since.map(|since| since.0), gone };
    let mut decisions = Triage::default();
    decisions.apply(ctx.cluster.triage_changes("").await?);
    let cache_dir = dirs::cache_dir().ok().filter(|_| filter.rule.is_some() && !no_cache);
    let mut index =
        cache_dir.map(|dir| RuleIndex::open(&dir.join("findings"), ctx.cluster.addresses(), ctx.cluster.tenant()));
    let reader =
        if through_leader { ObjectReader::through_leader(&ctx.cluster) } else { ObjectReader::new(&ctx.cluster) };
    let mut remaining = limit.map_or(u64::MAX, NonZeroU64::get);
    let mut summary = RuleSummary::default();
    let json = ctx.out.is_json();
    let out = &mut ctx.out;
    let rule_names = index.as_mut().map(|index| index as &mut dyn RuleNames);
    let result = read_indexed(reader, &filter, rule_names, |rows| {
        let rows = in_states(rows, &states, &decisions);
        let shown = usize::try_from(remaining).unwrap_or(usize::MAX).min(rows.len());
        let rows = &rows[..shown];
        remaining -= shown as u64;
        if json {
            print_ndjson_with(rows, out, |row| triage::json_fields(row, &decisions))?;
        } else {
            rows.iter().for_each(|row| summary.add(row));
            for row in rows {
                out.line(format_finding(row, &summary.name(row), matches))?;
                out.line(triage::text_line(row, &decisions))?;
            }
        }
        anyhow::Ok(if remaining == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })
    .await;
    if let Some(index) = index {
        let has_listed_all = filter.ruleset.is_none() && filter.corpus.is_none();
        save(index, has_listed_all && result.as_ref().is_ok_and(|summary| !summary.stopped_early));
    }
    let ReadSummary { stopped_early, gone, skipped, undated } = result?;
    if undated > 0 {
        notify(format!(
            "note: --since omits {} that an earlier release stored without a time",
            plural(undated, "finding")
        ));
    }
    let gone_note = match gone {
        0 => String::new(),
        gone => {
            let any_state = if states.is_empty() { "" } else { " of any state" };
            format!("{}{any_state} in deleted or changed files; --gone shows them", plural(gone, "finding"))
        }
    };
    if json {
        if !gone_note.is_empty() {
            notify(format!("note: omitted {gone_note}"));
        }
        if !unfinished.is_empty() {
            notify(format!("note: the findings may be incomplete: {unfinished}"));
        }
        return Ok(skipped.check()?);
    }
    if summary.is_empty() && !stopped_early {
        skipped.check()?;
        if !gone_note.is_empty() {
            out.line(format!("omitted: {gone_note}"))?;
        }
        let pending = if unfinished.is_empty() { String::new() } else { format!(" so far; {unfinished}") };
        if !states.is_empty() && !hunts.is_empty() {
            let states: Vec<_> = states.iter().map(|state| state.as_str()).collect();
            return out.line(format!("no matching findings in state {}{pending}", states.join(" or ")));
        }
        if let Some(Since(since)) = since.filter(|_| !hunts.is_empty()) {
            return out.line(format!("no new findings since {}{pending}", utc(since.0)));
        }
        return match (hunts.is_empty(), unfinished.is_empty()) {
            (true, _) => out.line("no findings, because no hunt matches; `dragnet hunt list` shows all hunts"),
            (false, true) => out.line("no findings; `dragnet receipt` shows what was scanned"),
            (false, false) => out.line(format!("no findings so far; {unfinished}")),
        };
    }
    let note = match limit.filter(|_| stopped_early) {
        Some(limit) => format!(", stopped at --limit {}", count(limit.get())),
        None => String::new(),
    };
    out.line(summary.table_with_times())?;
    out.line(format!("\n{} by {}{note}", plural(summary.findings(), "finding"), plural(summary.rules(), "rule")))?;
    if !gone_note.is_empty() {
        out.line(format!("omitted: {gone_note}"))?;
    }
    summary.dataset_notes().try_for_each(|note| out.line(note))?;
    if !unfinished.is_empty() {
        out.line(format!("results so far; {unfinished}"))?;
    }
    Ok(skipped.check()?)
}

/// Returns the findings that have one of `states`, or all if it is empty.
fn in_states<'a>(rows: &'a [Finding], states: &[TriageState], decisions: &Triage) -> Cow<'a, [Finding]> {
    if states.is_empty() {
        return rows.into();
    }
    rows.iter().filter(|row| states.contains(&decisions.state(&row.id()))).cloned().collect()
}

fn save(mut index: RuleIndex, has_listed_all: bool) {
    if has_listed_all {
        index.remove_unlisted();
    }
    // The index only saves time, so the command works without a writable cache directory.
    _ = index.save();
}
