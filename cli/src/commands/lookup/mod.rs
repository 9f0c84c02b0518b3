//! `dragnet lookup`: finds stored files by hash or by path.

mod input;

use std::{collections::BTreeSet, path::PathBuf};

use anyhow::Result;
use clap::ArgGroup;
use client::{
    Cluster,
    answer::{FileAnswer, FileResult},
    coverage::{Coverage, GapKind, Verdict},
    hints::Term,
    look_up::{FilePlace, HashCoverage, HashReport, HashResult, LookUpOptions, PathReport},
};
use protocol::look_up::MAX_HASHES;
use serde_json::json;
use types::Name;

use self::input::Input;
use super::{
    Context,
    file::{
        answer::{self, Detail},
        datasets,
    },
    findings::describe_gone,
    hints,
};
use crate::{
    render::{
        Out, Styled, bytes, count,
        coverage::{EXIT_UNKNOWN, check_list, notify_skipped, warn},
        one_line, plural, utc,
    },
    report::{CheckFailed, notify},
};

#[derive(Debug, clap::Args)]
#[command(
    group(ArgGroup::new("query").required(true).multiple(true)),
    after_help = "\
Lists every place that has or had the content, including clean files, deleted files and archive members, with its \
result and findings as in `dragnet file show`. It uses the stored hashes, and reads no file.

Each answer is seen, not seen or unknown. It is unknown if the content may be in files that were not compared, as when \
a listing failed or files are not hashed yet; a warning then says what to do. Permanent gaps, such as damaged or \
encrypted archives, are counted beside \"not seen\".

Takes up to 1,500,000 hashes from text, CSV or JSON of up to 128 MiB, or from a PDF, XLSX, HTML, e-mail or compressed \
file of up to 64 MiB. A warning names what is left out; `dragnet report` also searches for domains and other indicators.

Exits with 4 if the answer for any hash is unknown, or if --path could not search some files, and otherwise \
with 0. Files that are not opened yet, and so may have matching members, only cause a warning.

Examples:
  dragnet lookup 44d88612fea8a8f36de82e1278abb02f
  dragnet lookup --file report.txt --max-places 3
  dragnet lookup --file - --json < iocs.csv | jq -r '.result | select(.seen) | .hash'
  dragnet lookup --path invoice --corpus incoming"
)]
pub struct Args {
    /// SHA-256, SHA-1 or MD5 hashes, or - to read text from standard input
    #[arg(value_name = "HASH", group = "query")]
    hashes: Vec<String>,
    /// Look up the hashes in this file, or in standard input with -
    #[arg(long, value_name = "FILE", group = "query")]
    file: Option<PathBuf>,
    /// Find the files and archive members whose path contains this text, ignoring ASCII case
    #[arg(long, value_name = "TEXT", group = "query", conflicts_with_all = ["hashes", "file"])]
    path: Option<String>,
    /// With --path, do not search the names of archive members, which is faster
    #[arg(long, requires = "path", conflicts_with_all = ["hashes", "file"])]
    no_members: bool,
    /// Search only this corpus. May be repeated [default: all corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// List at most this many places for each hash, or for the path. 0 lists all, which is slow for a common
    /// file in a large corpus [default: all, but only the newest places of such a file]
    #[arg(long, value_name = "N")]
    max_places: Option<usize>,
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { hashes, file, path, no_members, corpora, max_places } = args;
    let options = LookUpOptions { corpora, max_places: max_places.unwrap_or(usize::MAX), ..LookUpOptions::default() };
    if let Some(path) = path {
        let mut report = ctx.cluster.look_up_path(&path, !no_members, &options).await?;
        ctx.cluster.answer_places(&mut report.places, false).await;
        let absence = ctx.cluster.answer_absence(&path, &options.corpora, &report.places).await;
        if report.places.is_empty() {
            hints::print(&ctx.cluster, &[Term::Path(path)]).await;
        }
        return print_paths(&report, absence.as_ref(), no_members, &mut ctx.out);
    }
    let input = tokio::task::spawn_blocking(move || Input::read(&hashes, file.as_deref())).await??;
    let mut totals = Totals::default();
    // Printing each batch at once keeps only its results in memory.
    for batch in input.hashes.chunks(MAX_HASHES) {
        let mut report = ctx.cluster.answer_hashes(batch, &options).await?;
        if let [only] = report.results.as_mut_slice() {
            Box::pin(add_datasets(&ctx.cluster, only)).await;
        }
        print_results(&report, &mut ctx.out)?;
        totals.add(report);
    }
    if let [hash] = input.hashes.as_slice()
        && totals.seen == 0
    {
        ctx.out.flush()?;
        hints::print(&ctx.cluster, &[Term::Hash(hash.to_string())]).await;
    }
    print_summary(&totals, &input, &mut ctx.out)
}

/// Adds the current dataset values to the answer for a hash that only one content has.
async fn add_datasets(cluster: &Cluster, result: &mut HashResult) {
    let Some(sha256) = result.places.first().and_then(|place| place.sha256) else { return };
    if result.places.iter().all(|place| place.sha256 == Some(sha256)) {
        let values = datasets::look_up(cluster, sha256, result, true).await;
        if let Some(answer) = &mut result.answer {
            answer.set_datasets(values);
        }
    }
}

/// The totals of the batches of a look-up, each of which covers all files.
#[derive(Default)]
struct Totals {
    seen: u64,
    not_seen: u64,
    unknown: u64,
    /// That of the batch that could read the fewest files.
    coverage: HashCoverage,
    gaps: Coverage,
    errors: BTreeSet<String>,
}

impl Totals {
    fn add(&mut self, report: HashReport) {
        for result in &report.results {
            *match result.verdict {
                Verdict::Seen => &mut self.seen,
                Verdict::NotSeen => &mut self.not_seen,
                Verdict::Unknown => &mut self.unknown,
            } += 1;
        }
        if report.coverage.unreadable_files >= self.coverage.unreadable_files {
            self.coverage = report.coverage;
        }
        self.gaps.merge(report.gaps);
        self.errors.extend(report.errors);
    }
}

fn print_results(report: &HashReport, out: &mut Out) -> Result<()> {
    if out.is_json() {
        return report.results.iter().try_for_each(|result| out.value(&json!({ "result": result })));
    }
    report.results.iter().flat_map(|result| describe_result(result, report)).try_for_each(|line| out.styled(line))
}

fn print_summary(totals: &Totals, input: &Input, out: &mut Out) -> Result<()> {
    let Totals { seen, not_seen, unknown, coverage, gaps, errors } = totals;
    if out.is_json() {
        let summary = json!({
            "hashes": input.hashes.len(), "seen": seen, "not_seen": not_seen, "unknown": unknown, "coverage": coverage,
            "gaps": gaps, "skipped": gaps.skipped(), "errors": errors, "left_out": input.left_out, "warnings": input.warnings
        });
        out.value(&json!({ "summary": summary }))?;
    } else {
        out.flush()?;
        let (files, members) = (plural(coverage.files, "file"), plural(coverage.members, "archive member"));
        let [total, seen, not_seen, unknown] = [input.hashes.len() as u64, *seen, *not_seen, *unknown].map(count);
        notify(format!("{seen} of {total} seen in {files} and {members}; {not_seen} not seen, {unknown} unknown"));
        notify_skipped(gaps);
    }
    input.warn();
    warn(gaps);
    if *unknown == 0 {
        return Ok(());
    }
    let hashes = if *unknown == 1 { "hash" } else { "hashes" };
    let message = format!("the answer is unknown for {} {hashes}", count(*unknown));
    Err(CheckFailed { exit_code: EXIT_UNKNOWN, message }.into())
}

/// Formats a hash with its verdict or its result, followed by its answer and its places.
fn describe_result(result: &HashResult, report: &HashReport) -> Vec<Styled> {
    let HashResult { hash, kind, verdict, .. } = result;
    if *verdict != Verdict::Seen {
        return vec![format!("{hash}  {}", report.describe_absence(*kind)).into()];
    }
    let outcome = result.answer.as_ref().map_or_else(Styled::default, |answer| Styled::state(answer.result).then("; "));
    let places = format!("{}, first seen {}", count_places(result), first_seen(result));
    let mut lines = vec![Styled::from(format!("{hash}  ")).then(outcome).then(places)];
    if let Some(answer) = &result.answer {
        let detail = if report.results.len() == 1 { Detail::Full } else { Detail::Brief };
        lines.extend(answer::describe(answer, detail).into_iter().map(|line| Styled::from("    ").then(line)));
    }
    lines.extend(describe_places(result).into_iter().map(|line| Styled::from("    ").then(line)));
    lines
}

/// Formats the number of places, and of the copies that still exist.
pub(super) fn count_places(result: &HashResult) -> String {
    let copies = if result.copies == 1 { "1 copy".to_owned() } else { format!("{} copies", count(result.copies)) };
    let places = plural(result.place_count, "place");
    if result.copies_capped {
        format!("at least {places} and {copies} (capped)")
    } else {
        format!("{places}, {copies}")
    }
}

/// Formats the time at which a hash was first seen.
pub(super) fn first_seen(result: &HashResult) -> String {
    match (result.first_seen, result.first_seen_is_exact) {
        (Some(time), true) => utc(time.0),
        (Some(time), false) => format!("{} or earlier", utc(time.0)),
        (None, _) => "at an unknown time".to_owned(),
    }
}

/// Formats the places of a hash, one per line.
pub(super) fn describe_places(result: &HashResult) -> Vec<String> {
    let omitted = result.place_count.saturating_sub(result.places.len() as u64);
    result
        .places
        .iter()
        .map(describe_place)
        .chain((omitted > 0).then(|| format!("and {} more", count(omitted))))
        .collect()
}

pub(super) fn describe_place(place: &FilePlace) -> String {
    let path = place.full_path();
    let host = place.host.as_ref().map_or(String::new(), |host| format!("  host {host}"));
    let times = [("first seen", place.first_seen), ("modified", place.modified_at)];
    let times = times.map(|(label, time)| time.map_or(String::new(), |time| format!("  {label} {}", utc(time.0))));
    let deleted = place.deleted_at.map_or(String::new(), |time| format!(", noticed {}", utc(time.0)));
    let gone = if place.gone { format!("  ({}{deleted})", describe_gone(place.gone_reason)) } else { String::new() };
    one_line(&format!("{}  {path}  {}{host}{}{gone}", place.corpus, bytes(place.size), times.concat()))
}

/// Formats the result of a listed place, with its reason unless the place is clean.
fn summarize(answer: &FileAnswer) -> String {
    match (answer.result, &answer.unexplained) {
        (FileResult::Clean, _) => answer.result.to_string(),
        (_, Some(unexplained)) => one_line(&format!("{}: {unexplained}", answer.result)),
        (_, None) => one_line(&format!("{}: {}", answer.result, answer.reason)),
    }
}

/// Prints a look-up by path. `absence` is the answer for the text, if that is a whole path that is not listed.
fn print_paths(report: &PathReport, absence: Option<&FileAnswer>, no_members: bool, out: &mut Out) -> Result<()> {
    let PathReport { verdict, gaps, places, truncated, remaining_files, errors, .. } = report;
    if out.is_json() {
        places.iter().try_for_each(|place| out.value(&json!({ "place": place })))?;
        let summary = json!({
            "places": places.len(), "limited": truncated, "remaining_files": remaining_files, "errors": errors,
            "verdict": verdict, "gaps": gaps, "skipped": gaps.skipped(), "answer": absence
        });
        out.value(&json!({ "summary": summary }))?;
    } else {
        for place in places {
            let sha256 = place.sha256.map_or_else(|| "not hashed".to_owned(), |sha256| sha256.to_string());
            let result = place.answer.as_ref().map_or(String::new(), |answer| format!("  {}", summarize(answer)));
            out.line(format!("{sha256:<64}  {}{result}", describe_place(place)))?;
        }
        out.flush()?;
        // Scripts read one line for each file from standard output.
        if absence.is_some() && !places.is_empty() {
            notify("no listed file has exactly this path; for the path itself:");
        }
        let only = if let [place] = places.as_slice() { place.answer.as_deref() } else { None };
        if let Some(answer) = absence.or(only) {
            answer::describe(answer, Detail::Full).into_iter().for_each(notify);
        }
        let limit = if *truncated { "; stopped at --max-places" } else { "" };
        let headline = match verdict {
            Verdict::Seen => format!("{} found{limit}", plural(places.len() as u64, "file")),
            Verdict::NotSeen | Verdict::Unknown => {
                let members = if no_members { "; archive members are not searched" } else { "" };
                format!("{}; 0 files found{members}", verdict.text())
            }
        };
        notify(gaps.summarize(headline, None));
        notify_skipped(gaps);
    }
    warn(gaps);
    check_paths(*verdict, gaps)
}

/// Fails if a look-up by path may have missed a stored file.
///
/// Unknown members do not count. Any corpus that receives files has some, and scripts rely on the exit code of release
/// 0.4, which did not search members.
fn check_paths(verdict: Verdict, gaps: &Coverage) -> Result<()> {
    let hides_only_members =
        |kind| matches!(kind, GapKind::NotHashed | GapKind::NotUnpacked | GapKind::UnreadableFiles);
    if gaps.iter().all(|gap| gap.permanent || hides_only_members(gap.kind)) {
        return Ok(());
    }
    check_list(verdict, gaps)
}

#[cfg(test)]
mod tests {
    use types::{HashKind, Timestamp, lifecycle::EndReason};

    use super::*;

    #[test]
    fn seen_hash_lists_its_places() {
        let first_seen = Some(Timestamp(1_000));
        let place = FilePlace {
            corpus: "mail".to_owned(),
            host: Some("ws".to_owned()),
            path: "/in/a.zip".to_owned(),
            member: vec!["b.tar".to_owned(), "c".to_owned()],
            size: 5,
            sha256: None,
            sha1: None,
            md5: None,
            file_sha256: None,
            first_seen,
            modified_at: Some(Timestamp(0)),
            deleted_at: Some(Timestamp(2_000)),
            gone: true,
            gone_reason: Some(EndReason::Replaced),
            answer: None,
            segment: 0,
            file: None,
        };
        let result = HashResult {
            hash: "ab".to_owned(),
            kind: HashKind::Md5,
            verdict: Verdict::Seen,
            seen: Some(true),
            first_seen,
            first_seen_is_exact: false,
            place_count: 3,
            copies: 2,
            copies_capped: false,
            places: vec![place],
            files_without_kind: 0,
            answer: None,
        };
        let (coverage, gaps) = (HashCoverage::default(), Coverage::default());
        let report = HashReport {
            results: Vec::new(),
            coverage,
            gaps,
            skipped: Default::default(),
            errors: Vec::new(),
            cursor: None,
        };
        let expected = [
            "ab  3 places, 2 copies, first seen 1970-01-01 00:00:01Z or earlier",
            "    mail  /in/a.zip!/b.tar!/c  5 B  host ws  first seen 1970-01-01 00:00:01Z  \
             modified 1970-01-01 00:00:00Z  (replaced, noticed 1970-01-01 00:00:02Z)",
            "    and 2 more",
        ];
        assert_eq!(describe_result(&result, &report), expected);
        assert_eq!(
            count_places(&HashResult { copies_capped: true, ..result }),
            "at least 3 places and 2 copies (capped)"
        );
    }

    #[test]
    fn unknown_members_do_not_fail_a_look_up_by_path() {
        let passes = |kind| {
            let mut gaps = protocol::v1::AnswerCoverage::default();
            gaps.add(protocol::v1::CoverageGap::new(GapKind::NotHashed, "mail", 1));
            gaps.add(protocol::v1::CoverageGap::new(kind, "mail", 1));
            check_paths(Verdict::Unknown, &gaps.into()).is_ok()
        };
        let kinds = [GapKind::NotUnpacked, GapKind::TooLarge, GapKind::ListingFailed, GapKind::NotSearched];
        assert_eq!(kinds.map(passes), [true, true, false, false]);
    }
}
