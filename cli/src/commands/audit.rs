//! `dragnet audit`: prints the audit log, which records changes, denied calls, and who read findings.

use std::time::Duration;

use anyhow::{Result, bail};
use client::{next_message, text::error_chain};
use protocol::v1;
use serde::Serialize;
use tokio::time::{Instant, sleep};
use types::Digest;

use super::Context;
use crate::{
    render::{Align, Out, Table, count, one_line, utc},
    report::notify,
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long `--follow` retries failed requests, so that the command survives elections and restarts.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The audit log records changes, deletions, reads of findings and refused calls, each with its caller. The caller is \
`anyone` if the cluster does not authenticate callers, and `dragnet` for automatic deletions. Older records are read \
from the archive in the cluster's object storage. Missing records appear as a record of the call Audit/Gap, and as a \
warning. Records hold no rule text, file contents or secrets.

Examples:
  dragnet audit                                          all records
  dragnet audit --json | jq 'select(.refused)'           refused calls
  dragnet audit --json --after 1200 --follow >> audit    stream records to a SIEM")]
pub struct Args {
    /// Show only records after this log index
    #[arg(long, value_name = "INDEX", default_value_t = 0, hide_default_value = true)]
    after: u64,
    /// Keep printing new records as they arrive
    #[arg(long)]
    follow: bool,
}

#[derive(Serialize)]
struct Record<'a> {
    index: u64,
    at_ms: u64,
    caller: &'a str,
    tenant: Option<&'a str>,
    call: &'a str,
    about: &'a str,
    digest: Option<Digest>,
    /// The reason why the call was rejected.
    refused: Option<&'a str>,
    change: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    folded: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    gap: Option<Gap>,
}

#[derive(Serialize)]
struct Gap {
    after_index: u64,
    through_index: u64,
    records: Option<u64>,
    retryable: bool,
}

/// The outcome of one request for records.
enum BatchOutcome {
    Complete,
    /// The audit archive could not be read. The string is the reason.
    ArchiveUnreadable(String),
    /// The request failed. It can be retried without skipping a record or printing one twice.
    Failed(client::Error),
    /// The tenant has moved to a cell with another audit log. The string is the error message.
    Moved(String),
}

struct Printer {
    /// The log index up to which all records have been printed.
    after: u64,
    /// The cell whose log `after` refers to, if the records come through a router.
    cell: Option<String>,
    follow: bool,
    table: Table,
    has_rows: bool,
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { after, follow } = args;
    let mut printer = Printer::new(after, follow);
    let mut last_response: Option<Instant> = None;
    let (mut is_waiting, mut is_failing) = (false, false);
    loop {
        let outcome = printer.print_new_records(ctx).await?;
        printer.flush(matches!(outcome, BatchOutcome::Complete) && !follow, &mut ctx.out)?;
        let was_failing = std::mem::replace(&mut is_failing, matches!(outcome, BatchOutcome::Failed(_)));
        match outcome {
            BatchOutcome::Complete if !follow => return Ok(()),
            BatchOutcome::Complete => (last_response, is_waiting) = (Some(Instant::now()), false),
            BatchOutcome::ArchiveUnreadable(_) if !follow => {
                bail!("the output is incomplete; check the cluster's object storage and run the command again")
            }
            BatchOutcome::ArchiveUnreadable(reason) => {
                if !is_waiting {
                    notify(format!("warning: {reason}; waiting for the archive (raise --after to skip these records)"));
                }
                (last_response, is_waiting) = (Some(Instant::now()), true);
            }
            BatchOutcome::Moved(message) => bail!(message),
            BatchOutcome::Failed(error) if error.is_rejected() => return Err(error.into()),
            BatchOutcome::Failed(error) if last_response.is_some_and(|at| at.elapsed() < RECONNECT_TIMEOUT) => {
                if !was_failing {
                    notify(format!("note: retrying: {}", one_line(&error_chain(&error))));
                }
            }
            BatchOutcome::Failed(error) => return Err(error.into()),
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl Printer {
    fn new(after: u64, follow: bool) -> Self {
        let table = Table::new(&[
            ("INDEX", Align::Right),
            ("TIME", Align::Left),
            ("CALLER", Align::Left),
            ("CALL", Align::Left),
            ("TENANT", Align::Left),
            ("ABOUT", Align::Left),
            ("RESULT", Align::Left),
        ]);
        Self { after, cell: None, follow, table, has_rows: false }
    }

    /// Requests and prints new audit records. A failed request is returned as `BatchOutcome::Failed`, so an `Err`
    /// always means that printing failed.
    async fn print_new_records(&mut self, ctx: &mut Context) -> Result<BatchOutcome> {
        let (cell, mut stream) = match ctx.cluster.audit_with_cell(self.after).await {
            Ok(response) => response,
            Err(error) => return Ok(BatchOutcome::Failed(error)),
        };
        if let Some(moved) = moved_message(self.cell.as_deref(), cell.as_deref(), self.after) {
            return Ok(BatchOutcome::Moved(moved));
        }
        self.cell = cell.or(self.cell.take());
        let mut outcome = BatchOutcome::Complete;
        // A request can resume only after a whole log entry, so the records of one entry are printed together.
        let mut entry: Vec<v1::AuditRecord> = Vec::new();
        loop {
            let record = match next_message(&mut stream).await {
                Ok(Some(record)) => record,
                Ok(None) => return self.print(&entry, &mut ctx.out).map(|()| outcome),
                Err(error) => return Ok(BatchOutcome::Failed(error)),
            };
            if entry.last().is_some_and(|last| last.index != record.index) {
                self.print(&std::mem::take(&mut entry), &mut ctx.out)?;
            }
            if record.gap.is_some_and(|gap| gap.retryable) {
                outcome = BatchOutcome::ArchiveUnreadable(record.about.clone());
                if self.follow {
                    return Ok(outcome);
                }
            }
            entry.push(record);
        }
    }

    fn print(&mut self, records: &[v1::AuditRecord], out: &mut Out) -> Result<()> {
        for record in records {
            self.after = self.after.max(record.index);
            if record.gap.is_some() {
                let tenant =
                    if record.tenant.is_empty() { String::new() } else { format!("tenant {}: ", record.tenant) };
                notify(format!("warning: gap in the audit log: {tenant}{}", record.about));
            }
            if out.is_json() {
                out.object(&to_json(record))?;
            } else {
                self.table.row(table_row(record));
                self.table.print_full_page(out)?;
                self.has_rows = true;
            }
        }
        Ok(())
    }

    /// Prints pending rows. The header of an empty table is printed only if `is_final` is true.
    fn flush(&mut self, is_final: bool, out: &mut Out) -> Result<()> {
        if !out.is_json() && (self.has_rows || is_final) {
            self.table.print_pending(out)?;
        }
        out.flush()
    }
}

/// Returns an error message if records now come from another cell. Continuing at the same index would skip records.
fn moved_message(before: Option<&str>, now: Option<&str>, after: u64) -> Option<String> {
    let (before, now) = before.zip(now).filter(|(before, now)| before != now)?;
    Some(format!(
        "the tenant has moved from cell {before} to cell {now}, which has its own audit log; run the command again \
         without --after, and ask an admin for the records of cell {before} after index {after}"
    ))
}

fn table_row(record: &v1::AuditRecord) -> [String; 7] {
    let v1::AuditRecord { index, at_ms, caller, tenant, call, about, digest: _, refused, change, folded, gap } = record;
    let (about, result) = match (gap, refused.as_str(), change.as_str()) {
        (Some(_), ..) => (String::new(), format!("gap: {about}")),
        (None, "", "") => (about.clone(), "done".to_owned()),
        (None, "", _) => (about.clone(), format!("done: {change}")),
        (None, ..) if *folded > 1 => (about.clone(), format!("refused {} times: {refused}", count(*folded))),
        (None, _, "") => (about.clone(), format!("refused: {refused}")),
        (None, ..) => (about.clone(), format!("refused: {refused} (requested: {change})")),
    };
    [index.to_string(), utc(*at_ms), caller.clone(), call.clone(), tenant.clone(), about, result]
}

fn to_json(record: &v1::AuditRecord) -> Record<'_> {
    fn text(text: &str) -> Option<&str> {
        Some(text).filter(|text| !text.is_empty())
    }
    let number = |number: u64| Some(number).filter(|number| *number > 0);
    let gap = record.gap.map(|v1::AuditGap { after_index, through_index, records, retryable }| Gap {
        after_index,
        through_index,
        records: number(records),
        retryable,
    });
    Record {
        index: record.index,
        at_ms: record.at_ms,
        caller: &record.caller,
        tenant: text(&record.tenant),
        call: &record.call,
        about: &record.about,
        digest: record.digest.as_slice().try_into().ok().map(Digest::from_bytes),
        refused: text(&record.refused),
        change: text(&record.change),
        folded: number(record.folded),
        gap,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_column_shows_change_count_or_gap() {
        let result = |record: v1::AuditRecord| table_row(&record)[6].clone();
        let done = v1::AuditRecord { change: "state active -> paused".to_owned(), ..v1::AuditRecord::default() };
        assert_eq!(result(done), "done: state active -> paused");
        let denied = v1::AuditRecord { refused: "no".to_owned(), folded: 1_200, ..v1::AuditRecord::default() };
        assert_eq!(serde_json::to_value(to_json(&denied)).unwrap()["folded"], 1_200);
        assert_eq!(result(denied), "refused 1,200 times: no");
        let gap = Some(v1::AuditGap { after_index: 2, through_index: 9, records: 3, retryable: false });
        let gap = v1::AuditRecord { about: "3 records are missing".to_owned(), gap, ..v1::AuditRecord::default() };
        assert_eq!(serde_json::to_value(to_json(&gap)).unwrap()["gap"]["records"], 3);
        assert_eq!(result(gap), "gap: 3 records are missing");
    }

    #[test]
    fn following_stops_when_the_cell_changes() {
        for (before, now) in [(None, None), (None, Some("a")), (Some("a"), Some("a")), (Some("a"), None)] {
            assert_eq!(moved_message(before, now, 7), None);
        }
        assert!(moved_message(Some("a"), Some("b"), 7).unwrap().ends_with("cell a after index 7"));
    }
}
