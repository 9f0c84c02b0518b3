//! Waits for a report's search, prints the answer, and turns it into an exit code.

use std::time::Duration;

use anyhow::Result;
use client::{Cluster, coverage::Verdict, reads::Reads};
use reports::{
    Extent, Grade, HitContext, HitKind, IndicatorResult, ReportAnswer, ReportCounts, ReportIndicator, ReportPlace,
};
use serde_json::json;
use tokio::time::{Instant, sleep};
use types::{Name, Timestamp};

use super::{
    excerpts::{self, Excerpts},
    full_path,
};
use crate::{
    commands::{Context, findings::describe_gone, rules::reads},
    render::{
        Align, Out, Styled, Table, bytes, count,
        coverage::{EXIT_UNKNOWN, describe_skipped},
        one_line, plural, utc,
    },
    report::{CheckFailed, notify},
};

/// Time after which a search that is still running gets a first answer from the look-ups.
const FIRST_ANSWER_DELAY: Duration = Duration::from_secs(1);
const FIRST_PROGRESS_DELAY: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of excluded indicators or hosts that a note names.
const MAX_NAMED: usize = 10;

#[derive(Clone, Copy, Debug, clap::Args)]
#[group(id = "output")]
pub struct Args {
    /// Print the answer so far, without waiting for the pass over the files
    #[arg(long)]
    no_wait: bool,
    /// List at most this many places for each indicator. 0 lists all
    #[arg(long, value_name = "N", default_value_t = 10)]
    max_places: usize,
    /// Print the text around up to 20 hits. This reads their files
    #[arg(long)]
    context: bool,
}

/// The pass over the files that a command waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    Current,
    Refresh,
}

impl Pass {
    /// Returns whether to print the estimate. It describes the first pass, so a refresh needs it only for held rules.
    fn shows_estimate(self, has_waited: bool, is_held: bool) -> bool {
        is_held || (has_waited && self == Self::Current)
    }
}

pub(super) async fn run(
    name: &Name,
    pass: Pass,
    Args { no_wait, max_places, context }: Args,
    ctx: &mut Context,
) -> Result<()> {
    if !no_wait {
        Box::pin(wait(&ctx.cluster, name, pass)).await?;
    }
    let answer = Box::pin(reports::answer(&ctx.cluster, name, Extent { max_places, is_bounded: false })).await?;
    let excerpts = if context { Box::pin(excerpts::read(&ctx.cluster, &answer)).await } else { Excerpts::new() };
    if ctx.out.is_json() {
        print_json(&answer, &excerpts, &mut ctx.out)?;
    } else {
        print_text(&answer, &excerpts, &mut ctx.out)?;
    }
    for gap in answer.gaps.iter().filter(|gap| !gap.permanent || gap.is_absent_corpus()) {
        notify(format!("warning: {}", one_line(&gap.message)));
        gap.action.iter().for_each(|action| notify(format!("   help: {}", one_line(action))));
    }
    if answer.counts.unknown == 0 {
        return Ok(());
    }
    let message = format!("the answer is unknown for {}", plural(answer.counts.unknown, "indicator"));
    Err(CheckFailed { exit_code: EXIT_UNKNOWN, message }.into())
}

/// Waits until the search has ended. Prints the estimate, a first answer and the progress on standard error.
async fn wait(cluster: &Cluster, name: &Name, pass: Pass) -> Result<()> {
    let started = Instant::now();
    let (mut has_waited, mut has_estimate, mut has_answered, mut next_line) =
        (false, false, false, FIRST_PROGRESS_DELAY);
    loop {
        let progress = reports::progress(cluster, name).await?;
        let is_due = started.elapsed() >= next_line;
        let is_estimated = progress.reads.iter().all(|reads| reads.estimate.is_some());
        let is_held = progress.reads.iter().any(|reads| reads.needs_approval);
        has_waited |= progress.searching;
        if !has_estimate && (is_estimated || is_due) && pass.shows_estimate(has_waited, is_held) {
            reads::lines(name, &Reads { version: 0, corpora: progress.reads }).into_iter().for_each(notify);
            has_estimate = true;
        }
        if !progress.searching {
            return Ok(());
        }
        if started.elapsed() >= FIRST_ANSWER_DELAY && !std::mem::replace(&mut has_answered, true) {
            notify_first_answer(cluster, name).await;
        }
        if is_due {
            let searched = count(progress.total_files.saturating_sub(progress.pending_files));
            let running = match progress.scanning_bytes {
                0 => String::new(),
                scanning => format!(", and {} of the next ones", bytes(scanning)),
            };
            notify(format!("searched {searched} of {}{running}", plural(progress.total_files, "file")));
            next_line = started.elapsed() + PROGRESS_INTERVAL;
        }
        sleep((started.elapsed() / 20).clamp(Duration::from_millis(20), Duration::from_secs(1))).await;
    }
}

/// Prints what is known so far. A failure is left to the final answer.
async fn notify_first_answer(cluster: &Cluster, name: &Name) {
    if let Ok(answer) = Box::pin(reports::answer(cluster, name, Extent { max_places: 1, is_bounded: true })).await {
        let best = answer.hosts.iter().filter(|host| Some(host.grade) == answer.grade);
        let hosts: Vec<_> = best.take(MAX_NAMED).map(|host| one_line(&host.name)).collect();
        let hosts = if hosts.is_empty() { String::new() } else { format!(" ({})", hosts.join(", ")) };
        notify(format!("so far: {}{hosts}", seen(&answer)));
    }
    notify(format!("the search continues if you stop waiting; to see the answer later: dragnet report show {name}"));
}

fn print_json(answer: &ReportAnswer, excerpts: &Excerpts, out: &mut Out) -> Result<()> {
    let mut summary = json!(answer);
    for (list, item) in [("indicators", "result"), ("hosts", "host")] {
        let items = summary.as_object_mut().and_then(|fields| fields.remove(list)).unwrap_or_default();
        items.as_array().into_iter().flatten().try_for_each(|value| out.value(&json!({ item: value })))?;
    }
    for ((indicator, place), HitContext { before, text, after }) in excerpts {
        let context = json!({ "indicator": indicator, "place": place, "before": before, "text": text, "after": after });
        out.value(&json!({ "context": context }))?;
    }
    out.value(&json!({ "summary": summary }))
}

fn print_text(answer: &ReportAnswer, excerpts: &Excerpts, out: &mut Out) -> Result<()> {
    answer.indicators.iter().flat_map(|result| describe(result, excerpts)).try_for_each(|line| out.line(line))?;
    if !answer.hosts.is_empty() {
        let (left, right) = (Align::Left, Align::Right);
        let mut table = Table::new(&[
            ("host", left),
            ("status", left),
            ("indicators", right),
            ("places", right),
            ("file first seen", left),
            ("file modified", left),
            ("values", left),
        ]);
        for host in &answer.hosts {
            let [seen, modified] = [host.first_seen, host.first_modified].map(|it| it.map_or("-".to_owned(), time));
            let status = if host.grade == Grade::Strong { "affected" } else { host.grade.name() };
            let [name, status, values] = [host.name.as_str(), status, &host.values.join(", ")].map(one_line);
            table.row([name, status, count(host.indicators), count(host.places), seen, modified, values]);
        }
        out.styled(Styled::from("\n").then(table))?;
    }
    print_unsearched(answer, out)?;
    out.flush()?;
    let ReportCounts { not_seen, unknown, .. } = answer.counts;
    let headline = format!("{}; {} not seen, {} unknown", seen(answer), count(not_seen), count(unknown));
    let permanent = answer.gaps.iter().filter(|gap| gap.permanent);
    notify(permanent.fold(headline, |line, gap| format!("{line}; {}", one_line(&gap.message))));
    notify_excluded(&answer.excluded);
    answer.notes.iter().for_each(|note| notify(format!("note: {}", one_line(note))));
    if answer.places_without_host > 0 {
        let places = plural(answer.places_without_host, "place");
        notify(format!("note: no host is known for {places}; set a pattern with `dragnet corpus set --host-pattern`"));
    }
    if !answer.report.active {
        notify(format!("to check new files and get alerts: dragnet report activate {}", answer.report.name));
    }
    Ok(())
}

fn print_unsearched(answer: &ReportAnswer, out: &mut Out) -> Result<()> {
    if !answer.unsearched_hosts.is_empty() {
        let mut table = Table::new(&["host", "status", "causes", "corpus", "file"].map(|name| (name, Align::Left)));
        for file in &answer.unsearched_hosts {
            let causes = file.causes.join(", ");
            table.row([file.host.as_str(), file.status(), &causes, &file.corpus, &file.path].map(one_line));
        }
        out.line(format!("\n{table}"))?;
    }
    if answer.unnamed_files > 0 {
        out.line(format!("not fully searched, on hosts that are not named: {}", plural(answer.unnamed_files, "file")))?;
    }
    if answer.skipped.files > 0 {
        out.line(format!("\n{}", describe_skipped(&answer.skipped).join("\n")))?;
    }
    Ok(())
}

/// Formats the number of indicators with the answer's grade, and of their hosts. Weaker ones are counted apart.
fn seen(answer: &ReportAnswer) -> String {
    let ReportCounts { seen, possible, dismissed, .. } = answer.counts;
    let (best, state) = match answer.grade {
        None | Some(Grade::Strong) => (seen - possible - dismissed, "seen"),
        Some(Grade::Possible) => (possible, "possibly seen"),
        Some(Grade::Dismissed) => (dismissed, "seen but dismissed"),
    };
    let hosts = answer.hosts.iter().filter(|host| Some(host.grade) == answer.grade).count() as u64;
    let hosts = if hosts == 0 { String::new() } else { format!(" on {}", plural(hosts, "host")) };
    let mut line = format!("{} of {} {state}{hosts}", count(best), plural(answer.indicators.len() as u64, "indicator"));
    for (grade, number) in [(Grade::Possible, possible), (Grade::Dismissed, dismissed)] {
        if number > 0 && Some(grade) != answer.grade {
            line += &format!(", {} more {}", count(number), grade.name());
        }
    }
    line
}

pub(super) fn notify_excluded(excluded: &[ReportIndicator]) {
    for indicator in excluded.iter().take(MAX_NAMED) {
        let reason = indicator.excluded.as_deref().unwrap_or_default();
        notify(one_line(&format!("left out {}: {reason}", indicator.name())));
    }
    if !excluded.is_empty() {
        let total = plural(excluded.len() as u64, "indicator");
        notify(format!("note: {total} left out; `dragnet report add` lists them with --dry-run, and takes --include"));
    }
}

fn time(time: Timestamp) -> String {
    utc(time.0)
}

/// Formats an indicator with its verdict, followed by its places.
fn describe(result: &IndicatorResult, excerpts: &Excerpts) -> Vec<String> {
    let mut headline = format!("{:<8}  {:<9}  {}", result.verdict.text(), result.kind.name(), one_line(result.name()));
    if !result.label.is_empty() && result.label != result.name() {
        headline += &format!("  ({})", one_line(&result.label));
    }
    headline += &weakness(result.grade);
    let mut details: Vec<_> = result.reason.as_deref().map(one_line).into_iter().collect();
    if !result.directories.is_empty() {
        details.push(format!("listed in {}", one_line(&result.directories.join(", "))));
    }
    if result.verdict == Verdict::Seen {
        let at_least = if result.place_count_capped { "at least " } else { "" };
        let hosts =
            if result.host_count == 0 { String::new() } else { format!(" on {}", plural(result.host_count, "host")) };
        let first_seen = result.first_seen.map_or("at an unknown time".to_owned(), time);
        details.push(format!("{at_least}{}{hosts}, first seen {first_seen}", plural(result.place_count, "place")));
        for (position, place) in result.places.iter().enumerate() {
            details.push(describe_place(place));
            if let Some(HitContext { before, text, after }) = excerpts.get(&(result.id, position)) {
                details.push(format!("    {before}»{text}«{after}"));
            }
        }
        let omitted = result.place_count.saturating_sub(result.places.len() as u64);
        details.extend((omitted > 0).then(|| format!("and {} more", count(omitted))));
    }
    [headline].into_iter().chain(details.into_iter().map(|line| format!("    {line}"))).collect()
}

fn describe_place(place: &ReportPlace) -> String {
    let evidence = match place.evidence {
        HitKind::RecordedHash => "recorded hash",
        HitKind::Fragment => "fragment",
        HitKind::FileHash | HitKind::FileName | HitKind::Rule | HitKind::Token => place.matched.name(),
    };
    let (path, weakness) = (full_path(place), weakness(Some(place.grade)));
    let host = place.host.as_ref().map_or(String::new(), |host| format!("{host}  "));
    let gone = if place.gone { format!(", {}", describe_gone(place.gone_reason)) } else { String::new() };
    one_line(&format!("{host}{}  {path}  (by {evidence}{gone}){weakness}", place.corpus))
}

/// Returns the mark of a grade other than `strong`.
fn weakness(grade: Option<Grade>) -> String {
    grade.filter(|it| *it != Grade::Strong).map(|it| format!("  [{}]", it.name())).unwrap_or_default()
}
