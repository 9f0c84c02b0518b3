//! `dragnet receipt --exceptions`: lists the files that have no result. Also lists files that matched a rule but were
//! not fully scanned, and the paths that listings could not read.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use client::{
    RuleFailure,
    exceptions::{self, Exceptions, FileException},
    findings::incomplete::relevant_hunts,
    names::{self, key_name},
    unreadable::{self, UnreadablePath},
};
use protocol::v1;
use serde::Serialize;
use types::{ArchiveProblem, Exception, Name};

use crate::{
    commands::Context,
    render::{Out, file_name, one_line, plural, unreadable::omission},
    report::notify,
};

/// The reason shown for a file that matched but was not fully scanned.
const MATCHED: &str = "matched";
/// The reason shown for a path that a listing could not read.
const NOT_LISTED: &str = "not_listed";
/// Maximum number of distinct errors to print. The rest are only counted.
const MAX_ERRORS: usize = 10;

/// A file, as `--json` prints it.
#[derive(Debug, Serialize)]
struct Row<'a> {
    ruleset: &'a str,
    version: u32,
    corpus: &'a str,
    /// Null if the segment's manifest cannot be read.
    file: Option<&'a str>,
    /// The file name in hex. Set only if the name is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    file_hex: Option<&'a str>,
    reason: &'a str,
    segment: u32,
    last_error: Option<&'a str>,
    /// The rules that failed on the file. Listed only if other rules produced a result for the file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    rules: Vec<RuleFailure<'a>>,
    /// The reasons why an archive was not fully scanned.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    archive_problems: Vec<ArchiveProblem>,
    #[serde(skip_serializing_if = "Option::is_none")]
    archive_detail: Option<&'a str>,
    /// The action that makes an unreadable file readable.
    #[serde(skip_serializing_if = "Option::is_none")]
    remedy: Option<&'static str>,
}

/// A path that a listing could not read, as `--json` prints it. It belongs to no ruleset or segment.
#[derive(Debug, Serialize)]
struct PathRow<'a> {
    corpus: &'a str,
    file: &'a str,
    /// The path in hex. Set only if it is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    file_hex: Option<&'a str>,
    reason: &'static str,
    is_directory: bool,
    last_error: &'a str,
    remedy: &'static str,
}

#[derive(Debug, Default)]
struct Totals {
    excepted: u64,
    /// Number of files on which some rules matched and other rules failed.
    matched: u64,
    /// Number of archives that matched and were not fully scanned.
    matched_archives: u64,
    /// Number of segments whose details could not be read.
    incomplete: u64,
    /// Number of directories and files that listings could not read.
    not_listed: u64,
    /// The rulesets of the listed files.
    rulesets: BTreeSet<String>,
}

pub(super) async fn list(name: Option<&Name>, corpus: Option<&Name>, ctx: &mut Context) -> Result<()> {
    names::ensure_exists_or_report(&ctx.cluster, name, corpus).await?;
    let text = |name: Option<&Name>| name.map(ToString::to_string).unwrap_or_default();
    let tenant = ctx.cluster.tenant().to_string();
    let request = v1::ReadExceptionsRequest { tenant, ruleset: text(name), corpus: text(corpus), with_gaps: true };
    let mut exceptions = Exceptions::read(&ctx.cluster, request).await?;
    let (mut totals, mut errors) = (Totals::default(), BTreeSet::new());
    while let Some(details) = exceptions.next().await? {
        print_segment(&details, &mut totals, &mut ctx.out)?;
        if !details.error.is_empty() {
            totals.incomplete += 1;
            if errors.len() < MAX_ERRORS && errors.insert(details.error.clone()) {
                notify(format!("warning: {}", one_line(&details.error)));
            }
        }
    }
    let omitted_reason = exceptions.why_rule_failures_omitted();
    for corpus in corpora_with_unreadable_paths(&ctx.cluster, name, corpus).await? {
        totals.not_listed += unreadable::count(&corpus);
        print_paths(&corpus, &mut ctx.out)?;
    }
    if let Some(reason) = omitted_reason {
        notify(format!("note: matched files that were not fully scanned are not shown: {reason}"));
    }
    if !ctx.out.is_json() {
        summarize(&totals, omitted_reason.is_none() && totals.incomplete == 0, &mut ctx.out)?;
    }
    if totals.incomplete > 0 {
        bail!("the list is incomplete: the details of {} could not be read", plural(totals.incomplete, "segment"));
    }
    Ok(())
}

/// Returns the selected corpora whose listings could not read everything.
async fn corpora_with_unreadable_paths(
    cluster: &client::Cluster,
    ruleset: Option<&Name>,
    selected: Option<&Name>,
) -> Result<Vec<v1::Corpus>> {
    let mut corpora = cluster.corpora().await?;
    corpora.retain(|corpus| unreadable::count(corpus) > 0);
    corpora.retain(|corpus| selected.is_none_or(|name| name.as_str() == key_name(corpus.key.as_ref())));
    if ruleset.is_some() && !corpora.is_empty() {
        let hunts = relevant_hunts(cluster.hunts(false).await?, ruleset, None);
        corpora.retain(|corpus| hunts.iter().any(|hunt| hunt.corpus_id == corpus.id));
    }
    Ok(corpora)
}

fn print_paths(corpus: &v1::Corpus, out: &mut Out) -> Result<()> {
    let name = key_name(corpus.key.as_ref());
    for path in corpus.unreadable.iter().flat_map(|unreadable| &unreadable.paths) {
        let shown = UnreadablePath::from(path);
        if out.is_json() {
            let (file, hex) = file_name(&path.key);
            out.object(&PathRow {
                corpus: name,
                file: &file,
                file_hex: hex.as_deref(),
                reason: NOT_LISTED,
                is_directory: path.is_directory,
                last_error: &path.reason,
                remedy: shown.remedy,
            })?;
        } else {
            out.line(format!("{NOT_LISTED}  {name}/{shown}"))?;
        }
    }
    if let Some(omission) = omission(corpus) {
        notify(format!("note: {omission}"));
    }
    Ok(())
}

fn summarize(totals: &Totals, is_complete: bool, out: &mut Out) -> Result<()> {
    match (totals.excepted, is_complete) {
        (0, _) if totals.matched + totals.matched_archives + totals.not_listed > 0 => {}
        (0, true) => out.line("every scanned file has a result")?,
        (0, false) => out.line("no exceptions are recorded, but some rules may have failed on some files")?,
        (files, _) => out.line(format!("{} without a result", plural(files, "file")))?,
    }
    if totals.not_listed > 0 {
        out.line(format!("{} could not be read, so files may be missing", plural(totals.not_listed, "path")))?;
    }
    if totals.matched_archives > 0 {
        out.line(format!("{} matched but not fully scanned", plural(totals.matched_archives, "archive")))?;
    }
    if totals.matched > 0 {
        out.line(format!("{} on which some rules matched and others failed", plural(totals.matched, "file")))?;
    }
    if totals.rulesets.len() > 1 {
        notify("note: a file is listed and counted once for each ruleset");
    }
    Ok(())
}

/// Prints the files of one segment.
fn print_segment(details: &v1::ReadExceptionsResponse, totals: &mut Totals, out: &mut Out) -> Result<()> {
    for file in exceptions::files(details)? {
        totals.rulesets.insert(file.ruleset.to_owned());
        match file.exception {
            Some(_) => totals.excepted += 1,
            None if file.archive_problems.is_empty() => totals.matched += 1,
            None => totals.matched_archives += 1,
        }
        if out.is_json() { print_json(file, out)? } else { out.line(format_file(&file))? }
    }
    Ok(())
}

fn print_json(file: FileException<'_>, out: &mut Out) -> Result<()> {
    let name = file.key.map(file_name);
    let remedy = file.remedy();
    out.object(&Row {
        ruleset: file.ruleset,
        version: file.version,
        corpus: file.corpus,
        file: name.as_ref().map(|(name, _)| &**name),
        file_hex: name.as_ref().and_then(|(_, hex)| hex.as_deref()),
        reason: &reason(file.exception),
        segment: file.segment,
        last_error: file.storage_error.or(file.segment_error),
        rules: file.rules,
        archive_problems: file.archive_problems,
        archive_detail: file.archive_detail,
        remedy,
    })
}

fn format_file(file: &FileException<'_>) -> String {
    let FileException { ruleset, version, corpus, segment, exception, .. } = *file;
    let name = file.key.map_or_else(|| format!("<file {} of segment {segment}>", file.file), corpus::display_key);
    let error = file.storage_error.or(file.segment_error.filter(|_| exception == Some(Exception::Abandoned)));
    let failures = file.rules.iter().map(|RuleFailure { rule, why }| format!("rule {rule} failed: {why}"));
    let notes = error.into_iter().chain(file.remedy()).map(str::to_owned);
    let causes = archive_cause(file).into_iter().chain(failures).chain(notes).collect::<Vec<_>>().join("; ");
    let causes = if causes.is_empty() { causes } else { format!(": {}", one_line(&causes)) };
    format!("{:<10}  {corpus}/{name}  ({ruleset} v{version}){causes}", reason(exception))
}

/// Describes why an archive was not fully scanned. Lists only those problems apart that the detail does not name.
fn archive_cause(file: &FileException<'_>) -> Option<String> {
    if file.archive_problems.is_empty() {
        return None;
    }
    let mut text = "archive not fully scanned".to_owned();
    let mut problems: Vec<_> = file.archive_problems.iter().map(ToString::to_string).collect();
    if let Some(detail) = file.archive_detail {
        problems.retain(|problem| !names_problem(detail, problem));
    }
    if !problems.is_empty() {
        text += &format!(" ({})", problems.join(", "));
    }
    if let Some(detail) = file.archive_detail {
        text += &format!(": {}", corpus::display_key(detail.as_bytes()));
    }
    Some(text)
}

/// Returns whether a detail such as `a.exe: damaged (wrong checksum); b.exe: encrypted` names `problem`.
fn names_problem(detail: &str, problem: &str) -> bool {
    detail.split([':', ';', ',', '(']).any(|part| part.trim() == problem)
}

fn reason(exception: Option<Exception>) -> String {
    exception.map_or_else(|| MATCHED.to_owned(), |exception| exception.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_archives_are_listed_whether_or_not_they_matched() {
        let key = |name: &str| Some(v1::Key { tenant: String::new(), name: name.to_owned() });
        let archive = |file, problem: v1::ArchiveProblem, detail: &str| v1::IncompleteArchive {
            file,
            problems: vec![problem.into()],
            detail: detail.to_owned(),
        };
        let segment = v1::SegmentExceptions {
            ruleset: key("rules"),
            corpus: key("files"),
            version: Some(v1::VersionRef { number: 1, digest: Vec::new() }),
            segment: Some(v1::Segment::default()),
            files: vec![v1::ExceptedFile { file: 0, exception: v1::FileException::TooLarge.into() }],
            archives: vec![
                archive(0, v1::ArchiveProblem::DepthLimit, ""),
                archive(1, v1::ArchiveProblem::Encrypted, "x\u{1b}[2J: encrypted"),
            ],
            ..v1::SegmentExceptions::default()
        };
        let names = [(0, b"a.zip".to_vec()), (1, b"b.zip".to_vec())].into();
        let details = v1::ReadExceptionsResponse { segment: Some(segment), names, ..Default::default() };
        let lines: Vec<_> = exceptions::files(&details).unwrap().iter().map(format_file).collect();
        assert_eq!(lines[0], "too_large   files/a.zip  (rules v1): archive not fully scanned (depth limit)");
        assert!(lines[1].starts_with("matched     files/b.zip  (rules v1): archive not fully scanned: x"));
        assert!(!lines[1].contains('\u{1b}'), "{}", lines[1]);
    }

    #[test]
    fn each_problem_of_an_archive_is_named_once() {
        use ArchiveProblem::{Damaged, Encrypted, Unsupported};
        for (archive_problems, detail, expected) in [
            (vec![Unsupported], "unsupported (Outlook PST)", ": unsupported (Outlook PST)"),
            (vec![Encrypted, Damaged], "a: encrypted, 9 bytes; b: damaged", ": a: encrypted, 9 bytes; b: damaged"),
            (vec![Encrypted, Damaged], "encrypted.txt: damaged", " (encrypted): encrypted.txt: damaged"),
        ] {
            let file = FileException {
                ruleset: "rules",
                version: 1,
                corpus: "files",
                segment: 0,
                file: 0,
                key: None,
                exception: None,
                storage_error: None,
                segment_error: None,
                rules: Vec::new(),
                archive_problems,
                archive_detail: Some(detail),
            };
            assert_eq!(archive_cause(&file), Some(format!("archive not fully scanned{expected}")));
        }
    }
}
