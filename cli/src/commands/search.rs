//! `dragnet search`: lists the stored files that contain a string or a byte sequence.

use std::{collections::BTreeSet, num::NonZeroU64};

use anyhow::Result;
use authoring::search::{SearchCounts, SearchMatch, SearchPage};
use protocol::v1;
use serde_json::json;
use types::{Digest, MEMBER_SEPARATOR, Name};

use super::Context;
use crate::{
    render::{Out, bytes, count, one_line, plural},
    report::{CheckFailed, UsageError, notify},
};

const EXIT_INCOMPLETE: u8 = 4;
/// Maximum number of unreadable files to print. This limit does not apply to `--json`.
const MAX_UNREADABLE_LINES: usize = 20;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The content index rules out most files, and the workers read the others, including the members of archives. A corpus \
without an index is read completely. The index helps if the pattern has at least about 8 characters or 16 binary \
bytes.

Exits with 4 if a file that may contain the pattern could not be read.

Examples:
  dragnet search evil.example.com
  dragnet search 'Global\\MyMutex' --wide --nocase --corpus incoming
  dragnet search --hex '6a 40 68 00 30 00 00 ?? 14 8d 91' --limit 10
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
    /// Search only this corpus. May be repeated [default: all corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// Stop after this many matches
    #[arg(long, value_name = "NUMBER")]
    limit: Option<NonZeroU64>,
}

/// Prints search results, and tracks what has been printed so far.
#[derive(Default)]
struct Printer {
    counts: SearchCounts,
    /// Digests of the matches printed so far, used to skip duplicates. If segments are compacted during the search, a
    /// later page of results can repeat a match.
    matches: BTreeSet<Digest>,
    warnings: BTreeSet<String>,
    unreadable_lines: usize,
    /// Whether a match was omitted because of `--limit`.
    is_truncated: bool,
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { pattern: query, hex, wide, nocase, corpora, limit } = args;
    let pattern = v1::SearchPattern { query, hex, wide, nocase };
    pattern.to_rule().map_err(|error| UsageError(error.to_string()))?;
    let mut request = v1::SearchRequest {
        tenant: ctx.cluster.tenant().to_string(),
        pattern: Some(pattern),
        corpora: corpora.iter().map(ToString::to_string).collect(),
        cursor: String::new(),
    };
    let (limit, mut printer) = (limit.map_or(u64::MAX, NonZeroU64::get), Printer::default());
    loop {
        let page = SearchPage::from(ctx.cluster.search(request.clone()).await?);
        printer.print_page(&page, limit, &mut ctx.out)?;
        match page.next_cursor {
            Some(cursor) if (printer.matches.len() as u64) < limit => request.cursor = cursor,
            _ => return printer.finish(page.remaining_files, &mut ctx.out),
        }
    }
}

impl Printer {
    fn print_page(&mut self, page: &SearchPage, limit: u64, out: &mut Out) -> Result<()> {
        self.counts.include(&page.counts);
        let unindexed = page.unindexed_corpus.iter().map(|corpus| {
            format!("corpus {corpus} has no content index, so every file is read; see `dragnet corpus set --index`")
        });
        for warning in unindexed.chain(page.errors.iter().map(|error| one_line(error))) {
            if self.warnings.insert(warning.clone()) {
                notify(format!("warning: {warning}"));
            }
        }
        for found in &page.items {
            if self.matches.len() as u64 >= limit {
                self.is_truncated = true;
                break;
            }
            let SearchMatch { corpus, path, member, sha256, member_sha256, .. } = found;
            let identity = format!("{corpus} {sha256} {path:?} {member:?} {member_sha256:?}");
            if self.matches.insert(Digest::of(identity.as_bytes())) {
                if out.is_json() { out.value(&json!({ "match": found })) } else { out.line(describe(found)) }?;
                if found.omitted_members > 0 && !out.is_json() {
                    let members = plural(found.omitted_members, "more matching member");
                    notify(one_line(&format!("not listed: {members} of {path}; a rule finds all of them")));
                }
            }
        }
        out.flush()?;
        for file in &page.unreadable {
            if out.is_json() {
                out.value(&json!({ "unreadable": file }))?;
            } else if self.unreadable_lines < MAX_UNREADABLE_LINES {
                self.unreadable_lines += 1;
                let reason = file.reason.as_ref().map_or(String::new(), |reason| format!(" ({reason})"));
                notify(one_line(&format!("not fully read: {}  {}{reason}", file.outcome, file.path)));
            }
        }
        Ok(())
    }

    fn finish(self, remaining_files: u64, out: &mut Out) -> Result<()> {
        let (counts, is_limited) = (self.counts, self.is_truncated || remaining_files > 0);
        if out.is_json() {
            let summary = json!({ "counts": counts, "remaining_files": remaining_files, "limited": is_limited });
            out.value(&json!({ "summary": summary }))?;
        } else {
            notify(format!(
                "{} of {} matched: {} excluded by the index ({}), {} read ({}), {} unreadable",
                count(counts.matched_files),
                plural(counts.files(), "file"),
                count(counts.excluded_files),
                bytes(counts.excluded_bytes),
                count(counts.read_files),
                bytes(counts.read_bytes),
                count(counts.unreadable_files),
            ));
            if is_limited {
                notify(format!("stopped at the limit, with {} not searched", plural(remaining_files, "file")));
            }
        }
        if counts.unreadable_files > 0 {
            let message =
                format!("the search is incomplete: failed to read {}", plural(counts.unreadable_files, "file"));
            return Err(CheckFailed { exit_code: EXIT_INCOMPLETE, message }.into());
        }
        Ok(())
    }
}

/// Formats a match as its path, followed by the offset and the bytes of its first occurrence.
fn describe(found: &SearchMatch) -> String {
    let member = found.member.as_ref().map_or(String::new(), |member| format!("{MEMBER_SEPARATOR}{member}"));
    let first = found.occurrences.iter().min_by_key(|occurrence| occurrence.offset);
    let first = first.map_or(String::new(), |first| format!("  {:#x}  {}", first.offset, first.text));
    one_line(&format!("{}{member}{first}", found.path))
}
