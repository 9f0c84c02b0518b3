//! Prints the summary at the end of the text output of `dragnet findings`.

use anyhow::Result;
use client::findings::ReadSummary;

use super::{Args, FilterArgs, Printer, Since};
use crate::render::{Out, count, one_line, plural, utc};

/// Prints the table of rules, or the reason why there are no findings. Fails if some findings could not be read.
///
/// `unfinished` describes the hunts' remaining work. It is `None` if no hunt matches the filters.
pub(super) fn print(
    args: &Args,
    printer: &Printer,
    read: &ReadSummary,
    unfinished: Option<&str>,
    out: &mut Out,
) -> Result<()> {
    let summary = &printer.summary;
    let gone_line = args.gone_note(read).map(|note| format!("omitted: {note}"));
    if summary.is_empty() && !read.stopped_early {
        read.skipped.check()?;
        return gone_line
            .into_iter()
            .chain([no_findings(&args.filter, unfinished)])
            .try_for_each(|line| out.line(line));
    }
    let note = match args.limit.filter(|_| read.stopped_early) {
        Some(limit) => format!(", stopped at --limit {}", count(limit.get())),
        None => String::new(),
    };
    out.styled(summary.table_with_times())?;
    out.line(format!("\n{} by {}{note}", plural(summary.findings(), "finding"), plural(summary.rules(), "rule")))?;
    if printer.suppressed > 0 {
        out.line(format!("{} suppressed; --open hides closed and suppressed findings", count(printer.suppressed)))?;
    }
    gone_line.into_iter().chain(summary.dataset_notes()).try_for_each(|line| out.line(line))?;
    if let Some(unfinished) = unfinished.filter(|unfinished| !unfinished.is_empty()) {
        out.line(format!("results so far; {unfinished}"))?;
    }
    Ok(read.skipped.check()?)
}

fn no_findings(args: &FilterArgs, unfinished: Option<&str>) -> String {
    let pending = match unfinished {
        None => return "no findings, because no hunt matches; `dragnet hunt list` shows all hunts".to_owned(),
        Some("") => String::new(),
        Some(unfinished) => format!(" so far; {unfinished}"),
    };
    if args.is_search() || args.assignee.len() > 1 {
        format!("no matching findings{pending}")
    } else if let Some(name) = args.assignee.first().map(|name| name.trim()) {
        let assignee = if name.is_empty() { "without an assignee".to_owned() } else { format!("assigned to {name}") };
        format!("no matching findings {}{pending}", one_line(&assignee))
    } else if args.open {
        format!("no matching open findings{pending}")
    } else if let Some(suppressed) = args.suppressed {
        format!("no matching {} findings{pending}", if suppressed { "suppressed" } else { "unsuppressed" })
    } else if !args.state.is_empty() {
        let states: Vec<_> = args.state.iter().map(|state| state.as_str()).collect();
        format!("no matching findings in state {}{pending}", states.join(" or "))
    } else if let Some(level) = args.min_severity {
        format!("no matching findings of severity {level} or higher{pending}")
    } else if let Some(Since { at: since, .. }) = args.since {
        format!("no new findings since {}{pending}", utc(since.0))
    } else if pending.is_empty() {
        "no findings; `dragnet receipt` shows what was scanned".to_owned()
    } else {
        format!("no findings{pending}")
    }
}
