//! `dragnet findings`: prints findings with their files and matched bytes.

mod by_id;
mod filter;
mod follow;
mod interest;
mod lifecycle;
mod listing;
mod print;
mod since;
mod sort;
mod summary;
mod triage;
mod unscanned;

use std::{collections::BTreeSet, num::NonZeroU64, ops::ControlFlow, path::PathBuf};

use anyhow::Result;
use client::{
    Cluster,
    decisions::Decisions,
    findings::{Filter, Glob, ObjectReader, Pass, ReadSummary, RuleNames, incomplete, read_pass},
};
use findings::{Finding, FindingId, Presence};
use findings_index::RuleIndex;
use protocol::v1;
use types::FindingPolicy;

pub(super) use self::lifecycle::describe_gone;
use self::{
    filter::FilterArgs,
    follow::IncrementalPrinter,
    print::{Printer, Standing},
    since::Since,
    sort::{BySeverity, Order},
};
use super::{Context, hints};
use crate::{
    dirs, parse,
    render::{
        Out,
        export::{Export, Format},
        one_line, plural,
    },
    report::{UsageError, notify},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Shows the findings of current rulesets in files that still exist; --gone adds files that were deleted or changed \
after the scan. The leader reads them from object storage for you, unless that is a directory on this machine or you \
pass --read-bucket. With --json, each line is a file or archive member with its rules, in the format of `yr scan \
--output-format ndjson`.

Closed and suppressed findings are shown and marked; --open hides them. --open also adds the open findings of deleted \
files, and those that someone works on and that the scan results no longer have.

--follow prints each finding once, and again if it reopens, and waits for more. With --cursor, the next run continues \
where this one stopped, and keeps the --since of the first run.

Examples:
  dragnet findings
  dragnet findings --ruleset webshells --corpus incoming
  dragnet findings --rule 'php_*' --matches            show every match, not only the first
  dragnet findings --json | jq -r 'select(.rules[].identifier == \"eicar\") | .path'
  dragnet findings --since 24h                         findings of the last 24 hours
  dragnet findings --state new                         findings that have not been triaged
  dragnet findings --open --sort severity --limit 20   the 20 most severe open findings
  dragnet findings --note INC-42                       findings with this text in a note
  dragnet findings --tag apt --path /tmp/
  dragnet findings --suppressed true                   findings that do not alert
  dragnet findings --format csv > findings.csv
  dragnet findings --follow --cursor siem.cursor --format ocsf >> findings.ndjson
  dragnet findings | head")]
pub struct Args {
    /// Show only the finding with this ID or alert ID, even if its file is gone or its rule was changed or removed
    #[arg(long, value_name = "ID", value_parser = by_id::parse)]
    #[arg(conflicts_with_all = ["sort", "limit", "follow", "cursor"])]
    id: Option<FindingId>,
    /// Read all findings first, and print them in this order [default: by corpus and file]
    #[arg(long, value_name = "ORDER", conflicts_with_all = ["follow", "cursor"])]
    sort: Option<Order>,
    /// Stop after this many findings
    #[arg(long, value_name = "N", value_parser = parse::at_least_one)]
    limit: Option<NonZeroU64>,
    /// Output format [default: text]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    /// Keep running, and print new findings as they are committed
    #[arg(long, short)]
    follow: bool,
    /// Record the printed findings in this file, and skip findings that are already recorded there. The file is created
    /// if necessary
    #[arg(long, value_name = "FILE")]
    cursor: Option<PathBuf>,
    /// Show every match of a finding. In CSV, OCSF, ECS and SARIF, include the matched bytes
    #[arg(long)]
    matches: bool,
    /// Read findings through the leader even if the object storage is a local directory
    #[arg(long)]
    through_leader: bool,
    /// Do not read or update the local indexes that speed up filters
    #[arg(long)]
    no_cache: bool,
    #[command(flatten)]
    filter: FilterArgs,
}

impl Args {
    fn is_incremental(&self) -> bool {
        self.follow || self.cursor.is_some()
    }

    fn reader<'a>(&self, cluster: &'a Cluster) -> ObjectReader<'a> {
        if self.through_leader { ObjectReader::through_leader(cluster) } else { ObjectReader::new(cluster) }
    }

    /// Returns a note about the findings that were omitted because their files were deleted or changed. Returns `None`
    /// if there are no such findings.
    fn gone_note(&self, read: &ReadSummary) -> Option<String> {
        let findings = plural(read.gone, "finding");
        let any_state = match (self.filter.state.is_empty(), self.filter.assignee.is_empty()) {
            _ if self.filter.searches_notes() => ", which were not searched,",
            (true, true) => "",
            (false, true) => " of any state",
            (_, false) => " of any state and assignee",
        };
        (read.gone > 0)
            .then(|| format!("{findings}{any_state} in excluded, deleted or changed files; --gone shows them"))
    }

    /// Reports omitted findings on standard error.
    fn notify_omitted(&self, read: &ReadSummary) {
        notify_undated(read);
        if let Some(note) = self.gone_note(read) {
            notify(format!("note: omitted {note}"));
        }
    }
}

pub async fn run(mut args: Args, ctx: &mut Context) -> Result<()> {
    let Context { cluster, out } = ctx;
    let format = Format::resolve(args.format, out)?;
    let is_incremental = args.is_incremental();
    if is_incremental && format == Format::Sarif {
        let text = "a SARIF log is one complete document; with --follow or --cursor, use json, csv, ocsf or ecs";
        return Err(UsageError(text.to_owned()).into());
    }
    if let Some(id) = args.id {
        return Box::pin(by_id::print(id, &args, cluster, Printer::new(&args, format), out)).await;
    }
    args.filter.resolve(cluster, !is_incremental).await?;
    // Fetch the hunts before the findings, so that incomplete output never looks complete. If a job finishes in
    // between, its findings are shown although its files are still counted as pending.
    let hunts = args.filter.hunts(cluster).await?;
    let host_warnings = cluster.host_warnings(&args.filter.filter().hosts, false).await?;
    let mut printer = Printer::new(&args, format);
    let read = if is_incremental {
        Box::pin(IncrementalPrinter::new(&args, cluster, &mut printer, out)?.run()).await?
    } else {
        Box::pin(print_all(&args, cluster, &mut printer, out)).await?
    };
    let mut reasons = incomplete::reasons(&hunts);
    reasons.extend(disabled_note(&args.filter.rule, &hunts, printer.policy().matcher.policy()));
    reasons.extend(host_warnings);
    let unfinished = reasons.join("; ");
    if format == Format::Text && !is_incremental {
        notify_undated(&read);
        return summary::print(&args, &printer, &read, (!hunts.is_empty()).then_some(&*unfinished), out);
    }
    args.notify_omitted(&read);
    if !unfinished.is_empty() && !args.follow {
        notify(format!("note: the findings may be incomplete: {unfinished}"));
    }
    if let Some(mut export) = printer.export {
        if export.shows_problems() {
            Box::pin(unscanned::add(&mut export, &args, cluster)).await?;
            add_omissions(&mut export, &read, &unfinished);
        }
        export.finish(read.skipped.is_empty(), None, out)?;
    }
    Ok(read.skipped.check()?)
}

/// Returns a note if `rules` select disabled rules, which `hunts` do not run.
fn disabled_note(rules: &[Glob], hunts: &[v1::Hunt], policy: &FindingPolicy) -> Option<String> {
    let skipping = hunts.iter().filter(|hunt| hunt.version.as_ref().is_some_and(|it| it.disabled_rules > 0));
    let rulesets: BTreeSet<_> = skipping.filter_map(|hunt| hunt.ruleset.as_ref()).map(|it| it.name.as_str()).collect();
    let mut disabled = BTreeSet::new();
    for (ruleset, overrides) in policy.overrides.iter().filter(|(name, _)| rulesets.contains(name.as_str())) {
        let is_named = |name: &str| rules.iter().any(|rule| rule.matches(name));
        let selected = overrides.iter().filter(|(target, it)| it.spec.disabled && is_named(&target.rule));
        disabled.extend(selected.map(|(target, _)| (ruleset, &target.rule)));
    }
    let rules = plural(disabled.len() as u64, "disabled rule");
    (!disabled.is_empty()).then(|| format!("{rules} not run (dragnet rules overrides)"))
}

async fn print_all(args: &Args, cluster: &Cluster, printer: &mut Printer, out: &mut Out) -> Result<ReadSummary> {
    printer.refresh(cluster).await?;
    let filter = args.filter.for_reading(printer.policy());
    let objects = Box::pin(listing::list(cluster, &filter, printer)).await?;
    let filter = Filter {
        outlines: dirs::outlines(args.no_cache || !args.filter.uses_outlines()),
        interest: Some(printer.interest()),
        ..filter
    };
    let pass = Pass::over(objects, cluster.tenant().to_string(), &filter)?;
    let mut sorted = args.sort.map(|Order::Severity| BySeverity::new(args.limit));
    let cache_dir = dirs::cache_dir().ok().filter(|_| filter.rule.is_some() && !args.no_cache);
    let mut index = cache_dir.map(|dir| RuleIndex::open(&dir.join("findings"), cluster.addresses(), cluster.tenant()));
    let rule_names = index.as_mut().map(|index| index as &mut dyn RuleNames);
    let result = read_pass(args.reader(cluster), pass, rule_names, |rows, presence| {
        if let Some(sorted) = &mut sorted {
            rows.iter().filter(|row| printer.is_selected(row, presence)).for_each(|row| sorted.add(row, presence));
            return Ok(ControlFlow::Continue(()));
        }
        let rows = printer.select(rows, presence);
        printer.print(&rows, Standing { presence, ..Standing::default() }, out)?;
        anyhow::Ok(if printer.has_reached_limit() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })
    .await;
    if let Some(index) = index {
        let has_listed_all = filter.ruleset.is_none() && filter.corpus.is_none();
        save(index, has_listed_all && result.as_ref().is_ok_and(|summary| !summary.stopped_early));
    }
    let mut read = result?;
    if let Some(sorted) = sorted {
        read.stopped_early = sorted.is_truncated();
        for (rows, presence) in sorted.into_batches() {
            printer.print(&rows, Standing { presence, ..Standing::default() }, out)?;
        }
    }
    hints::print(cluster, &printer.suspect_terms()).await;
    Ok(read)
}

/// Calls `visit` for each finding that matches `filter`, so that other commands can count them. Prints a note if hunts
/// have not caught up, and fails if some findings cannot be read.
pub(super) async fn for_each_finding(
    cluster: &Cluster,
    filter: &Filter,
    mut visit: impl FnMut(&Finding),
) -> Result<()> {
    for_each_with_presence(cluster, filter, |finding, _, _| visit(finding)).await
}

/// Like [`for_each_finding`], for a filter that includes gone files. Triage is read only for such a filter.
pub(super) async fn for_each_with_presence(
    cluster: &Cluster,
    filter: &Filter,
    mut visit: impl FnMut(&Finding, Presence, &Decisions),
) -> Result<()> {
    let hunts =
        incomplete::relevant_hunts(cluster.hunts(false).await?, filter.ruleset.as_ref(), filter.corpus.as_ref());
    let (decisions, mut pass) = if filter.gone {
        Box::pin(Decisions::with_pass(cluster, filter)).await?
    } else {
        (Decisions::default(), Pass::start(cluster, filter).await?)
    };
    let mut reader = ObjectReader::new(cluster);
    while let Some(batch) = pass.next(&mut reader).await? {
        batch.findings.iter().for_each(|finding| visit(finding, batch.presence, &decisions));
    }
    let unfinished = incomplete::reasons(&hunts).join("; ");
    if !unfinished.is_empty() {
        notify(format!("note: the findings may be incomplete: {}", one_line(&unfinished)));
    }
    Ok(pass.finish(false).skipped.check()?)
}

/// Records in an exported report why findings may be missing. Files that could not be scanned are added separately.
fn add_omissions(export: &mut Export, read: &ReadSummary, unfinished: &str) {
    if !unfinished.is_empty() {
        export.error("pending", None, &format!("the findings may be incomplete: {unfinished}"));
    }
    if let Err(error) = read.skipped.check() {
        export.error("incomplete", None, &error.to_string());
    }
    if read.stopped_early {
        export.warning("limit", "the output stopped at --limit");
    }
}

fn notify_undated(read: &ReadSummary) {
    if read.undated > 0 {
        let findings = plural(read.undated, "finding");
        notify(format!("note: --since omits {findings} that an earlier release stored without a time"));
    }
}

fn save(mut index: RuleIndex, has_listed_all: bool) {
    if has_listed_all {
        index.remove_unlisted();
    }
    // The index only saves time, so the command works without a writable cache directory.
    _ = index.save();
}
