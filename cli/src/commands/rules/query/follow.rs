//! Prints a query's matches as they arrive, then its receipt, and turns its verdict into an exit code.

use std::{num::NonZeroU64, time::Duration};

use anyhow::{Result, ensure};
use authoring::query::{QueryExport, QueryMatch, describe_lost};
use client::{
    Cluster,
    coverage::{GapKind, Verdict},
    queries::{MatchReader, Query, QueryState},
    text::error_chain,
};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::{
    commands::{Context, search},
    render::{Out, bytes, count, coverage, escape_control_json, one_line, percent, plural, utc},
    report::{CheckFailed, UsageError, notify},
    signals::Interrupt,
};

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(25);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);
const FIRST_PROGRESS_DELAY: Duration = Duration::from_secs(3);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct Output {
    /// Stop printing after this many matches. The query continues
    #[arg(long, value_name = "N")]
    limit: Option<NonZeroU64>,
    /// Print one row for each match, and one with an `error` for everything that makes the result incomplete
    #[arg(long, value_name = "FORMAT")]
    format: Option<search::Format>,
}

struct Printer<'a> {
    out: &'a mut Out,
    export: Option<QueryExport>,
    /// Number of matches that `--limit` still allows.
    remaining: u64,
    /// Whether a match was omitted because of `--limit`.
    is_truncated: bool,
}

impl Output {
    pub(super) fn check(self, out: &Out) -> Result<()> {
        if self.format.is_some() && out.is_json() {
            return Err(UsageError("--json conflicts with --format; use only one".to_owned()).into());
        }
        Ok(())
    }
}

/// Prints the matches of `query`, until it ends if `waits` is set.
pub(super) async fn run(query: Query, output: Output, waits: bool, ctx: &mut Context) -> Result<()> {
    let name = query.name.clone();
    let export = output.format.map(|format| QueryExport(format.into()));
    let remaining = output.limit.map_or(u64::MAX, NonZeroU64::get);
    let mut printer = Printer { out: &mut ctx.out, export, remaining, is_truncated: false };
    let mut reader = MatchReader::new(&name);
    printer.export(QueryExport::header)?;
    let interrupt = Interrupt::listen()?;
    let followed = tokio::select! {
        followed = Box::pin(follow(&ctx.cluster, query, &mut reader, &mut printer, waits)) => followed,
        interrupted = interrupt.recv() => {
            notify(format!("query {name} is kept; to follow it: dragnet rules query show {name}"));
            notify(format!("to stop it: dragnet rules query cancel {name}"));
            Err(interrupted.into())
        }
    };
    match followed {
        Ok(query) => printer.finish(&query, reader.lost()),
        Err(error) => {
            printer.export(|export| export.error(error_chain(&*error)))?;
            Err(error)
        }
    }
}

/// Prints matches until the query ends or the limit is reached, and returns the query's last state.
async fn follow(
    cluster: &Cluster,
    mut query: Query,
    reader: &mut MatchReader,
    printer: &mut Printer<'_>,
    waits: bool,
) -> Result<Query> {
    let started = Instant::now();
    let mut next_progress = FIRST_PROGRESS_DELAY;
    let mut listed_matches = 0;
    loop {
        // The listing follows the state, so the last one has every match that the receipt counts.
        let is_last = !waits || query.state != QueryState::Running;
        if is_last || query.counts.matches != listed_matches {
            listed_matches = query.counts.matches;
            reader.list(cluster).await?;
            while !printer.is_truncated
                && let Some(matches) = reader.next(cluster).await?
            {
                printer.print(matches.into_iter().map(QueryMatch::from))?;
            }
        }
        if is_last {
            return Ok(query);
        }
        if started.elapsed() >= next_progress && !printer.out.is_json() {
            notify(describe_progress(&query));
            for gap in query.gaps.iter().filter(|gap| gap.kind == GapKind::NotSearched) {
                notify(format!("warning: {}", one_line(&gap.message)));
            }
            next_progress = started.elapsed() + PROGRESS_INTERVAL;
        }
        sleep((started.elapsed() / 20).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
        let latest = cluster.query(&query.name).await?;
        ensure!(latest.created_at_ms == query.created_at_ms, "another query has replaced {}", query.name);
        if printer.remaining == 0 {
            printer.is_truncated |= latest.counts.matches > listed_matches;
            return Ok(latest);
        }
        query = latest;
    }
}

fn describe_progress(Query { counts, .. }: &Query) -> String {
    let (searched, files) = (counts.searched_files(), plural(counts.files, "file"));
    let share = percent(searched, counts.files);
    format!("searched {} of {files} ({share}), {} matched", count(searched), count(counts.matched_files))
}

impl Printer<'_> {
    /// Prints a part of the export, if there is one.
    fn export(&mut self, text: impl FnOnce(QueryExport) -> String) -> Result<()> {
        let Some(export) = self.export else { return Ok(()) };
        self.out.raw(escape_control_json(&text(export)).as_bytes())
    }

    fn print(&mut self, matches: impl Iterator<Item = QueryMatch>) -> Result<()> {
        for found in matches {
            if self.remaining == 0 {
                self.is_truncated = true;
                break;
            }
            self.remaining -= 1;
            if self.export.is_some() {
                self.export(|export| export.row(&found))?;
            } else if self.out.is_json() {
                self.out.value(&json!({ "match": found }))?;
            } else {
                let gone = if found.gone { "  (deleted or changed)" } else { "" };
                self.out.line(format!("{}  {}{gone}", one_line(&found.rule), search::describe(&found.file)))?;
                if let Some(author) = &found.author {
                    self.out.line(format!("    rule author: {}", one_line(author)))?;
                }
            }
        }
        self.out.flush()
    }

    fn finish(mut self, query: &Query, lost: u64) -> Result<()> {
        let is_limited = self.is_truncated || (self.remaining == 0 && query.state == QueryState::Running);
        self.export(|export| export.gaps(query, lost))?;
        if self.out.is_json() {
            let mut summary = json!(query);
            summary["remaining_files"] = json!(query.counts.pending_files);
            summary["limited"] = json!(is_limited);
            summary["lost_matches"] = json!(lost);
            self.out.value(&json!({ "summary": summary }))?;
        } else {
            self.out.flush()?;
            notify(query.gaps.summarize(headline(query), None));
            if is_limited {
                let note = format!("stopped at the limit; for all matches: dragnet rules query show {}", query.name);
                notify(&note);
                self.export(|export| export.error(note))?;
            }
            notify(describe_next_steps(query));
        }
        coverage::warn(&query.gaps);
        // Those warnings leave out the files that a search has yet to reach.
        let unfinished = query.gaps.iter().find(|gap| gap.kind == GapKind::Unfinished && !is_limited);
        if let Some(action) = unfinished.and_then(|gap| gap.action.as_ref()) {
            notify(format!("help: for the files that are not searched yet, {action}"));
        }
        check(query, lost)
    }
}

fn headline(Query { verdict, counts, .. }: &Query) -> String {
    let absence = if *verdict == Verdict::Seen { String::new() } else { format!("{}; ", verdict.text()) };
    format!(
        "{absence}{} of {} matched: {} excluded by the index, {} read, {} not scanned",
        count(counts.matched_files),
        plural(counts.searched_files(), "file"),
        count(counts.excluded_files),
        bytes(counts.scanned_bytes),
        plural(counts.unscanned_files, "file"),
    )
}

fn describe_next_steps(Query { name, state, expires_at_ms, .. }: &Query) -> String {
    let kept = match state {
        QueryState::Running => "is still running".to_owned(),
        QueryState::Finished | QueryState::Cancelled => format!("expires at {}", utc(*expires_at_ms)),
    };
    format!(
        "query {name} {kept}, and is /queries/{name} in the web UI\n\
         to deploy it without alerts for these matches: dragnet rules query deploy {name} --existing quiet\n\
         to deploy it and send their alerts:            dragnet rules query deploy {name} --existing alert\n\
         to add its rules to an existing ruleset, append --into RULESET"
    )
}

/// Fails if it is unknown whether any file matches, or if the list may omit matches in stored files.
fn check(query: &Query, lost: u64) -> Result<()> {
    coverage::check_list(query.verdict, &query.gaps)?;
    let message = if lost > 0 {
        describe_lost(lost)
    } else if query.has_missed_files() {
        "the list is incomplete: some files could not be searched".to_owned()
    } else {
        return Ok(());
    };
    Err(CheckFailed { exit_code: coverage::EXIT_UNKNOWN, message }.into())
}
