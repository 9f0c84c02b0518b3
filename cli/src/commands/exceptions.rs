//! `dragnet receipt --exceptions`: files without a result, and rules without a result for files that others match.

mod source;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail};
use protocol::v1;
use serde::Serialize;
use types::{Exception, FileOrdinal, Name};

use super::{Context, names};
use crate::{
    render::{Out, file_name, one_line, plural},
    report::notify,
};
pub(super) use source::Exceptions;

/// The reason shown for a file that has findings and no result from some rules.
const MATCHED: &str = "matched";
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
    /// Set only if the name is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    file_hex: Option<&'a str>,
    reason: &'a str,
    segment: u32,
    last_error: Option<&'a str>,
    /// Rules that have no result for the file although other rules do.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    rules: Vec<RuleFailure<'a>>,
}

#[derive(Debug, Serialize)]
struct RuleFailure<'a> {
    rule: &'a str,
    why: &'a str,
}

#[derive(Debug, Default)]
struct Totals {
    excepted: u64,
    /// Files with findings and without a result from some rules.
    matched: u64,
    /// Segments whose details could not be read.
    incomplete: u64,
}

pub(super) async fn list(name: Option<&Name>, corpus: Option<&Name>, ctx: &mut Context) -> Result<()> {
    names::ensure_exists(&ctx.cluster, name, corpus).await?;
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
    if let Some(reason) = omitted_reason {
        notify(format!("note: which rules have no answer about files that others match is not shown: {reason}"));
    }
    if !ctx.out.is_json() {
        summarize(&totals, omitted_reason.is_none() && totals.incomplete == 0, &mut ctx.out)?;
    }
    if totals.incomplete > 0 {
        bail!("the list is incomplete: the details of {} could not be read", plural(totals.incomplete, "segment"));
    }
    Ok(())
}

fn summarize(totals: &Totals, is_complete: bool, out: &mut Out) -> Result<()> {
    match (totals.excepted, is_complete) {
        (0, true) => out.line("every file that was scanned has an answer")?,
        (0, false) => out.line("no exceptions are recorded, but some rules may have no answer about some files")?,
        (files, _) => out.line(format!("{} without an answer", plural(files, "file")))?,
    }
    match totals.matched {
        0 => Ok(()),
        files => out.line(format!("{} that some rules match and others have no answer about", plural(files, "file"))),
    }
}

/// Prints the files of one segment.
fn print_segment(details: &v1::ReadExceptionsResponse, totals: &mut Totals, out: &mut Out) -> Result<()> {
    let invalid = "the leader's answer is not valid";
    let listed = details.segment.as_ref().context(invalid)?;
    let (ruleset, corpus) = (names::key_name(listed.ruleset.as_ref()), names::key_name(listed.corpus.as_ref()));
    let version = listed.version.as_ref().context(invalid)?.number;
    let segment = listed.segment.as_ref().context(invalid)?.ordinal;
    let last_error = Some(listed.last_error.as_str()).filter(|error| !error.is_empty());
    let mut files: BTreeMap<u32, (Option<Exception>, Vec<RuleFailure<'_>>)> = BTreeMap::new();
    for excepted in &listed.files {
        let (FileOrdinal(file), reason) = excepted.try_into().context(invalid)?;
        files.insert(file, (Some(reason), Vec::new()));
    }
    for v1::RuleGap { file, rule, why } in &details.gaps {
        let (reason, rules) = files.entry(*file).or_default();
        if reason.is_none_or(can_result_from_rule_failure) {
            rules.push(RuleFailure { rule, why });
        }
    }
    for (file_index, (exception, rules)) in files {
        let storage_reason = listed.reasons.iter().find(|reason| reason.files.binary_search(&file_index).is_ok());
        let last_error = storage_reason.map(|reason| reason.reason.as_str()).or(last_error);
        match exception {
            Some(_) => totals.excepted += 1,
            None => totals.matched += 1,
        }
        let reason = exception.map_or_else(|| MATCHED.to_owned(), |exception| exception.to_string());
        let key = details.names.get(&file_index);
        if out.is_json() {
            let name = key.map(|key| file_name(key));
            let file = name.as_ref().map(|(file, _)| &**file);
            let file_hex = name.as_ref().and_then(|(_, hex)| hex.as_deref());
            out.object(&Row { ruleset, version, corpus, file, file_hex, reason: &reason, segment, last_error, rules })?;
        } else {
            let unnamed = || format!("<file {file_index} of segment {segment}>");
            let file = key.map_or_else(unnamed, |key| corpus::display_key(key));
            let cause = last_error
                .filter(|_| storage_reason.is_some() || exception == Some(Exception::Abandoned))
                .map(ToOwned::to_owned);
            let why = rules.iter().map(|RuleFailure { rule, why }| format!("{rule} has no answer, {why}")).chain(cause);
            let why = why.collect::<Vec<_>>().join("; ");
            let because = if why.is_empty() { why } else { format!(": {}", one_line(&why)) };
            out.line(format!("{reason:<10}  {corpus}/{file}  ({ruleset} v{version}){because}"))?;
        }
    }
    Ok(())
}

/// Returns whether a file can get this outcome because some rules have no result for it and none matches.
fn can_result_from_rule_failure(reason: Exception) -> bool {
    matches!(reason, Exception::TimedOut | Exception::Crashed | Exception::Unreadable)
}
