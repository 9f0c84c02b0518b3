//! `dragnet lookup`: finds stored files by hash or by path.

use std::{
    collections::HashSet,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use clap::ArgGroup;
use client::{
    coverage::Verdict,
    look_up::{
        ExtractedHashes, FilePlace, HashReport, HashResult, LookUpOptions, MAX_TEXT_BYTES, PathReport, extract_hashes,
    },
};
use serde_json::json;
use types::{FileHash, MEMBER_SEPARATOR, Name};

use super::Context;
use crate::{
    render::{
        Out, bytes, count,
        coverage::{EXIT_UNKNOWN, check_list, warn},
        one_line, plural, utc,
    },
    report::{CheckFailed, UsageError, notify},
};

#[derive(Debug, clap::Args)]
#[command(
    group(ArgGroup::new("query").required(true).multiple(true)),
    after_help = "\
Lists every place that has or had the content, including clean files, deleted files and archive members. It uses the \
stored hashes, and reads no file.

Each answer is seen, not seen or unknown. It is unknown if the content may be in files that were not compared, as when \
a listing failed or files are not hashed yet; a warning then says what to do. Permanent gaps, such as damaged or \
encrypted archives, are counted beside \"not seen\".

Takes up to 10,000 hashes from any text of up to 4 MiB, such as a report or a CSV file. Exits with 4 if any answer is \
unknown, or if --path could not search some stored files, and otherwise with 0.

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
    /// Find the stored files whose path contains this text, ignoring ASCII case. Archive members are not searched
    #[arg(long, value_name = "TEXT", group = "query", conflicts_with_all = ["hashes", "file"])]
    path: Option<String>,
    /// Search only this corpus. May be repeated [default: all corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// List at most this many places for each hash, or for the path. 0 lists all, which is slow for a common
    /// file in a large corpus [default: all, but only the newest places of such a file]
    #[arg(long, value_name = "N")]
    max_places: Option<usize>,
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { hashes, file, path, corpora, max_places } = args;
    let options = LookUpOptions { corpora, max_places: max_places.unwrap_or(usize::MAX), ..LookUpOptions::default() };
    if let Some(path) = path {
        let report = ctx.cluster.look_up_path(&path, &options).await?;
        if report.places.is_empty() && looks_like_pattern(&path) {
            notify("note: --path takes literal text without wildcards, and directories are separated by /");
        }
        return print_paths(&report, &mut ctx.out);
    }
    let hashes = tokio::task::spawn_blocking(move || collect_hashes(&hashes, file.as_deref())).await??;
    print_hashes(&ctx.cluster.look_up_hashes(&hashes, &options).await?, &mut ctx.out)
}

/// Returns whether `text` has a wildcard or a backslash, which a search by path takes literally.
fn looks_like_pattern(text: &str) -> bool {
    text.contains(['*', '?', '\\'])
}

/// Returns the distinct hashes in the arguments and in the file. Fails if one of them has none.
fn collect_hashes(arguments: &[String], file: Option<&Path>) -> Result<Vec<FileHash>> {
    let from_argument = |text: &String| match text.as_str() {
        "-" => read_hashes(Path::new("-")),
        text => extract_hashes(text.as_bytes()).map_err(|error| {
            let start: String = text.chars().take(70).collect();
            let advice = "to read a file, use --file; to search for a name, use --path";
            anyhow::Error::new(UsageError(format!("{start:?}: {error}\n{advice}")))
        }),
    };
    let all: Vec<_> = arguments.iter().map(from_argument).chain(file.map(read_hashes)).collect::<Result<_>>()?;
    let ignored: u64 = all.iter().map(|extracted| extracted.ignored).sum();
    if ignored > 0 {
        notify(format!("warning: ignored {} without 32, 40 or 64 digits", plural(ignored, "hexadecimal word")));
    }
    let mut seen = HashSet::new();
    Ok(all.into_iter().flat_map(|extracted| extracted.hashes).filter(|hash| seen.insert(*hash)).collect())
}

fn read_hashes(path: &Path) -> Result<ExtractedHashes> {
    let read = |input: &mut dyn Read| -> Result<ExtractedHashes> {
        let mut text = Vec::new();
        input.take(MAX_TEXT_BYTES as u64 + 1).read_to_end(&mut text)?;
        Ok(extract_hashes(&text)?)
    };
    if path == Path::new("-") {
        return read(&mut io::stdin()).context("failed to read hashes from standard input");
    }
    let hashes = File::open(path).map_err(anyhow::Error::new).and_then(|mut file| read(&mut file));
    hashes.with_context(|| format!("failed to read hashes from {}", path.display()))
}

fn print_hashes(report: &HashReport, out: &mut Out) -> Result<()> {
    let HashReport { results, coverage, gaps, errors, .. } = report;
    let [seen, not_seen, unknown] = [Verdict::Seen, Verdict::NotSeen, Verdict::Unknown]
        .map(|verdict| results.iter().filter(|result| result.verdict == verdict).count() as u64);
    let total = count(results.len() as u64);
    if out.is_json() {
        results.iter().try_for_each(|result| out.value(&json!({ "result": result })))?;
        let summary = json!({
            "hashes": results.len(), "seen": seen, "not_seen": not_seen, "unknown": unknown, "coverage": coverage,
            "gaps": gaps, "errors": errors
        });
        out.value(&json!({ "summary": summary }))?;
    } else {
        results.iter().flat_map(|result| describe_result(result, report)).try_for_each(|line| out.line(line))?;
        out.flush()?;
        let (files, members) = (plural(coverage.files, "file"), plural(coverage.members, "archive member"));
        let [seen, not_seen, unknown] = [seen, not_seen, unknown].map(count);
        notify(format!("{seen} of {total} seen in {files} and {members}; {not_seen} not seen, {unknown} unknown"));
    }
    warn(gaps);
    if unknown == 0 {
        return Ok(());
    }
    let hashes = if unknown == 1 { "hash" } else { "hashes" };
    let message = format!("the answer is unknown for {} {hashes}", count(unknown));
    Err(CheckFailed { exit_code: EXIT_UNKNOWN, message }.into())
}

/// Formats a hash with its verdict, followed by its places.
fn describe_result(result: &HashResult, report: &HashReport) -> Vec<String> {
    let HashResult { hash, kind, verdict, .. } = result;
    if *verdict != Verdict::Seen {
        return vec![format!("{hash}  {}", report.describe_absence(*kind))];
    }
    let mut lines = vec![format!("{hash}  {}, first seen {}", count_places(result), first_seen(result))];
    lines.extend(describe_places(result).into_iter().map(|line| format!("    {line}")));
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

fn describe_place(place: &FilePlace) -> String {
    let path = [std::slice::from_ref(&place.path), place.member.as_slice()].concat().join(MEMBER_SEPARATOR);
    let time = place.first_seen.map_or(String::new(), |time| format!("  {}", utc(time.0)));
    let gone = if place.gone { "  (deleted or changed)" } else { "" };
    one_line(&format!("{}  {path}  {}{time}{gone}", place.corpus, bytes(place.size)))
}

fn print_paths(report: &PathReport, out: &mut Out) -> Result<()> {
    let PathReport { verdict, gaps, places, truncated, remaining_files, errors, .. } = report;
    if out.is_json() {
        places.iter().try_for_each(|place| out.value(&json!({ "place": place })))?;
        let summary = json!({
            "places": places.len(), "limited": truncated, "remaining_files": remaining_files, "errors": errors,
            "verdict": verdict, "gaps": gaps
        });
        out.value(&json!({ "summary": summary }))?;
    } else {
        for place in places {
            let sha256 = place.sha256.map_or_else(|| "not hashed".to_owned(), |sha256| sha256.to_string());
            out.line(format!("{sha256:<64}  {}", describe_place(place)))?;
        }
        out.flush()?;
        let limit = if *truncated { "; stopped at --max-places" } else { "" };
        let headline = match verdict {
            Verdict::Seen => format!("{} found{limit}", plural(places.len() as u64, "file")),
            Verdict::NotSeen | Verdict::Unknown => {
                format!("{}; 0 files found; archive members are not searched", verdict.text())
            }
        };
        notify(gaps.summarize(headline, None));
    }
    warn(gaps);
    check_list(*verdict, gaps)
}

#[cfg(test)]
mod tests {
    use client::{coverage::Coverage, look_up::HashCoverage};
    use types::{HashKind, Timestamp};

    use super::*;

    #[test]
    fn seen_hash_lists_its_places() {
        let first_seen = Some(Timestamp(1_000));
        let place = FilePlace {
            corpus: "mail".to_owned(),
            path: "/in/a.zip".to_owned(),
            member: vec!["b.tar".to_owned(), "c".to_owned()],
            size: 5,
            sha256: None,
            sha1: None,
            md5: None,
            file_sha256: None,
            first_seen,
            gone: true,
            segment: 0,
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
        };
        let (coverage, gaps) = (HashCoverage::default(), Coverage::default());
        let report = HashReport { results: Vec::new(), coverage, gaps, errors: Vec::new(), cursor: None };
        let expected = [
            "ab  3 places, 2 copies, first seen 1970-01-01 00:00:01Z or earlier",
            "    mail  /in/a.zip!/b.tar!/c  5 B  1970-01-01 00:00:01Z  (deleted or changed)",
            "    and 2 more",
        ];
        assert_eq!(describe_result(&result, &report), expected);
        assert_eq!(
            count_places(&HashResult { copies_capped: true, ..result }),
            "at least 3 places and 2 copies (capped)"
        );
    }

    #[test]
    fn wildcards_and_backslashes_get_a_hint() {
        assert_eq!(["*.php", r"vendor\lib", "vendor/a.php"].map(looks_like_pattern), [true, true, false]);
    }

    #[test]
    fn every_argument_must_have_a_hash() {
        let (md5, sha1) = ("AB".repeat(16), "cd".repeat(20));
        let hashes = collect_hashes(&[format!("md5:{md5},{sha1}"), md5.to_lowercase()], None).unwrap();
        assert_eq!(hashes, [FileHash::Md5([0xab; 16]), FileHash::Sha1([0xcd; 20])]);
        let error = collect_hashes(&[md5, "iocs.txt".to_owned()], None).unwrap_err();
        assert!(error.is::<UsageError>() && error.to_string().contains("use --file"), "{error}");
    }
}
