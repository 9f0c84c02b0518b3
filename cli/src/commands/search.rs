//! `dragnet search`: lists the stored files that contain a string or a byte sequence.

use std::{collections::BTreeSet, num::NonZeroU64};

use anyhow::Result;
use authoring::{
    search::{SearchCounts, SearchMatch, SearchPage},
    search_export::{SearchExportFormat, SeenMatches},
};
use client::{
    coverage::Verdict,
    hints::Term,
    text::{error_chain, quote_wide},
};
use protocol::v1;
use serde_json::json;
use types::{MEMBER_SEPARATOR, Name};

use super::{Context, hints};
use crate::{
    render::{Out, bytes, count, coverage, escape_control_json, one_line, plural},
    report::{UsageError, notify},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The content index rules out most files, and the workers read the others, including the members of archives. A corpus \
without an index is read completely. The index helps if the pattern has at least about 8 characters or 16 binary \
bytes.

Exits with 4 if a file that may contain the pattern could not be read, or if nothing was found and a corpus is not \
fully listed. Incomplete archives are counted, but do not change the exit code.

Examples:
  dragnet search evil.example.com
  dragnet search 'Global\\MyMutex' --wide --nocase --corpus incoming
  dragnet search --hex '6a 40 68 00 30 00 00 ?? 14 8d 91' --limit 10
  dragnet search evil.example.com --format csv > matches.csv
  dragnet search evil.example.com --json | jq -r '.match.path // empty'")]
pub struct Args {
    /// The text to find, from 2 to 512 bytes
    pattern: String,
    /// Read the pattern as hexadecimal bytes, in which ? matches any digit
    #[arg(long, conflicts_with_all = ["wide", "nocase"])]
    hex: bool,
    /// Also find the text in UTF-16LE
    #[arg(long)]
    wide: bool,
    /// Ignore the case of ASCII letters
    #[arg(long, short = 'i')]
    nocase: bool,
    /// Do not also find the plain form of a defanged text, such as a.example for a[.]example
    #[arg(long)]
    exact: bool,
    /// Search only this corpus. May be repeated [default: all corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// Stop after this many matches
    #[arg(long, value_name = "N")]
    limit: Option<NonZeroU64>,
    /// Print one row for each match, and one with an `error` for everything that makes the result incomplete
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Format {
    /// A table for spreadsheets
    Csv,
    /// The same rows as JSON objects
    Ndjson,
}

impl From<Format> for SearchExportFormat {
    fn from(format: Format) -> Self {
        match format {
            Format::Csv => Self::Csv,
            Format::Ndjson => Self::Ndjson,
        }
    }
}

/// Prints search results, and tracks what has been printed so far.
#[derive(Default)]
struct Printer {
    counts: SearchCounts,
    export: Option<SearchExportFormat>,
    seen: SeenMatches,
    /// Number of matches that `--limit` still allows.
    remaining: usize,
    /// The corpora for which the missing content index has been reported.
    unindexed: BTreeSet<String>,
    unreadable_lines: usize,
    /// Whether a match was omitted because of `--limit`.
    is_truncated: bool,
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { pattern: query, hex, wide, nocase, exact, corpora, limit, format } = args;
    if format.is_some() && ctx.out.is_json() {
        return Err(UsageError("--json conflicts with --format; use only one".to_owned()).into());
    }
    let terms = if hex { Vec::new() } else { vec![Term::Content(query.clone())] };
    let pattern = client::search::pattern(query, [hex, wide, nocase, exact]);
    pattern.to_rule().map_err(|error| UsageError(error.to_string()))?;
    let mut request = v1::SearchRequest {
        tenant: ctx.cluster.tenant().to_string(),
        pattern: Some(pattern),
        corpora: corpora.iter().map(ToString::to_string).collect(),
        ..v1::SearchRequest::default()
    };
    let remaining = limit.and_then(|limit| usize::try_from(limit.get()).ok()).unwrap_or(usize::MAX);
    let mut printer = Printer { export: format.map(Into::into), remaining, ..Printer::default() };
    printer.export(SearchExportFormat::header, &mut ctx.out)?;
    loop {
        let mut page = match ctx.cluster.search(request.clone()).await {
            Ok(response) => SearchPage::from(response),
            Err(error) => {
                printer.export(|format| format.error(error_chain(&error)), &mut ctx.out)?;
                return Err(error.into());
            }
        };
        if let Some(plain) = page.refanged.as_ref().filter(|_| request.cursor.is_empty()) {
            notify(format!("note: the text looks defanged, so this also finds {}; --exact does not", one_line(plain)));
        }
        printer.print_page(&mut page, &mut ctx.out)?;
        match page.next_cursor.take() {
            Some(cursor) if printer.remaining > 0 => request.cursor = cursor,
            _ => {
                if page.verdict != Verdict::Seen {
                    hints::print(&ctx.cluster, &terms).await;
                }
                return printer.finish(&page, &mut ctx.out);
            }
        }
    }
}

impl Printer {
    /// Prints a part of the export, if there is one.
    fn export(&self, text: impl FnOnce(SearchExportFormat) -> String, out: &mut Out) -> Result<()> {
        self.export.map_or(Ok(()), |format| out.raw(escape_control_json(&text(format)).as_bytes()))
    }

    fn print_page(&mut self, page: &mut SearchPage, out: &mut Out) -> Result<()> {
        self.seen.remove_repeats(page);
        self.is_truncated |= page.items.len() > self.remaining;
        page.items.truncate(self.remaining);
        self.remaining -= page.items.len();
        self.counts.include(&page.counts);
        if let Some(corpus) = &page.unindexed_corpus
            && self.unindexed.insert(corpus.clone())
        {
            notify(format!(
                "warning: corpus {corpus} has no content index, so every file is read; see `dragnet corpus set --index`"
            ));
        }
        if self.export.is_some() {
            self.export(|format| format.page(page), out)?;
            return out.flush();
        }
        for found in &page.items {
            if out.is_json() { out.value(&json!({ "match": found })) } else { out.line(describe(found)) }?;
            if found.omitted_members > 0 && !out.is_json() {
                let members = plural(found.omitted_members, "more matching member");
                notify(one_line(&format!("not listed: {members} of {}; a rule finds all of them", found.path)));
            }
        }
        out.flush()?;
        for file in &page.unreadable {
            if out.is_json() {
                out.value(&json!({ "unreadable": file }))?;
            } else if self.unreadable_lines < coverage::MAX_UNREADABLE_LINES {
                self.unreadable_lines += 1;
                coverage::notify_unreadable(file);
            }
        }
        Ok(())
    }

    fn finish(self, last: &SearchPage, out: &mut Out) -> Result<()> {
        let (verdict, gaps, remaining_files) = (last.verdict, &last.gaps, last.remaining_files);
        let (counts, is_limited) = (self.counts, self.is_truncated || remaining_files > 0);
        if out.is_json() {
            let summary = json!({
                "counts": counts, "remaining_files": remaining_files, "limited": is_limited, "verdict": verdict,
                "gaps": gaps, "skipped": gaps.skipped(), "refanged": last.refanged
            });
            out.value(&json!({ "summary": summary }))?;
        } else {
            let absence = if verdict == Verdict::Seen { String::new() } else { format!("{}; ", verdict.text()) };
            let headline = format!(
                "{absence}{} of {} matched: {} excluded by the index ({}), {} read ({}), {} unreadable",
                count(counts.matched_files),
                plural(counts.files(), "file"),
                count(counts.excluded_files),
                bytes(counts.excluded_bytes),
                count(counts.read_files),
                bytes(counts.read_bytes),
                count(counts.unreadable_files),
            );
            notify(gaps.summarize(headline, None));
            coverage::notify_skipped(gaps);
            if is_limited {
                let note = format!("stopped at the limit, with {} not searched", plural(remaining_files, "file"));
                notify(&note);
                self.export(|format| format.error(note), out)?;
            }
        }
        coverage::warn(gaps);
        coverage::check_list(verdict, gaps)
    }
}

/// Formats a match as its path, followed by the offset and the bytes of its first occurrence.
pub(super) fn describe(found: &SearchMatch) -> String {
    let member = found.member.as_ref().map_or(String::new(), |member| format!("{MEMBER_SEPARATOR}{member}"));
    let first = found.occurrences.iter().min_by_key(|occurrence| occurrence.offset);
    let first = first.map_or(String::new(), |first| {
        let wide = first.wide_text.as_deref().map(|text| quote_wide(text, usize::MAX));
        format!("  {:#x}  {}", first.offset, wide.as_ref().unwrap_or(&first.text))
    });
    let host = found.host.as_ref().map_or(String::new(), |host| format!("  host {host}"));
    one_line(&format!("{}{member}{host}{first}", found.path))
}
