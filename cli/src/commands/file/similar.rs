//! `dragnet file similar`: drafts a rule from a file's rare strings, and lists the files that match it.

use std::{
    num::NonZeroU64,
    path::{self, Path},
};

use anyhow::{Result, bail};
use authoring::{
    search::SearchCounts,
    similar::{self, AtPath, KnownPlace, SimilarContent, SimilarDraft, SimilarRule, UnindexedCorpus},
    test_report::RuleTestUnscanned,
};
use client::{
    Cluster,
    coverage::{Coverage, Verdict},
};
use serde::Serialize;
use serde_json::json;
use types::{Digest, FileHash, MEMBER_SEPARATOR, Name};

use super::{
    explain_absence,
    matches::{self, Matches},
    parse_hash,
};
use crate::{
    commands::Context,
    render::{Align, Out, Table, bytes, coverage, one_line, plural},
    report::{CheckFailed, notify},
};

/// Maximum number of places to list for one content. This limit does not apply to `--json`.
const MAX_LISTED_PLACES: usize = 5;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The SHA-256, SHA-1, MD5 or path of a file or archive member. With several, only strings that all have are used
    #[arg(value_name = "HASH|PATH", value_parser = parse_file, required = true)]
    samples: Vec<NamedFile>,
    /// Use no string of this file, such as a wrong result. May be repeated
    #[arg(long = "not", value_name = "HASH|PATH", value_parser = parse_file)]
    rejected: Vec<NamedFile>,
    /// Use no string of the files in this corpus [default: no string of unrelated files in the searched corpora]
    #[arg(long, value_name = "CORPUS")]
    known_good: Option<Name>,
    /// Search only this corpus. May be repeated [default: all corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// Time limit for sampling files to find common strings, from 1 to 60
    #[arg(long, value_name = "N", default_value_t = similar::DEFAULT_SECONDS)]
    seconds: u32,
    /// Stop the search after this many files
    #[arg(long, value_name = "N")]
    limit: Option<NonZeroU64>,
    /// Print the YARA rule instead of searching
    #[arg(long, conflicts_with = "limit")]
    rule: bool,
}

/// A sample or a rejected file.
#[derive(Clone, Debug)]
enum NamedFile {
    Hash(FileHash),
    /// The hash need not be recorded.
    AtPath {
        sha256: Digest,
        path: String,
    },
    /// An absolute path or a URL, of a stored or a local file.
    Path(String),
}

impl NamedFile {
    /// Returns the file's hash, and adds to `request` what is needed to read it.
    async fn resolve(&self, cluster: &Cluster, request: &mut similar::Request) -> Result<FileHash> {
        let found = match self {
            Self::Hash(hash) => return Ok(*hash),
            Self::AtPath { sha256, path } => {
                AtPath::Stored(Box::pin(KnownPlace::at_path(cluster, *sha256, path)).await?)
            }
            Self::Path(path) => Box::pin(AtPath::find(cluster, path)).await?,
        };
        let hash = FileHash::Sha256(found.sha256());
        match found {
            AtPath::Stored(place) => request.places.push(place),
            AtPath::Local(file) => request.local_files.push(file),
        }
        Ok(hash)
    }
}

/// Parses `HASH`, `SHA256@PATH` or `PATH`.
fn parse_file(text: &str) -> Result<NamedFile> {
    if let Some((hash, path)) = text.split_once('@')
        && let Ok(hash) = parse_hash(hash)
    {
        let FileHash::Sha256(sha256) = hash else { bail!("a path can follow only a SHA-256") };
        return Ok(NamedFile::AtPath { sha256, path: path.to_owned() });
    }
    if text.contains("://") {
        return Ok(NamedFile::Path(text.to_owned()));
    }
    let file = text.split(MEMBER_SEPARATOR).next().unwrap_or(text);
    match parse_hash(text) {
        Ok(hash) => Ok(NamedFile::Hash(hash)),
        Err(_) if text.contains('/') || Path::new(file).exists() => {
            Ok(NamedFile::Path(path::absolute(text)?.to_string_lossy().into_owned()))
        }
        // A word that names no file is more likely a damaged hash.
        Err(error) => bail!("there is no such file, and it is not a hash: {error}"),
    }
}

/// The result of the search.
#[derive(Serialize)]
struct Similar<'a> {
    #[serde(flatten)]
    draft: &'a SimilarDraft,
    /// Whether any content but the samples was found.
    verdict: Verdict,
    contents: Vec<SimilarContent>,
    counts: SearchCounts,
    /// Whether the search stopped at `--limit`.
    limited: bool,
    gaps: Coverage,
    /// Some of the files that `counts.unreadable_files` counts.
    unreadable: Vec<RuleTestUnscanned>,
}

pub(super) async fn run(options: Options, ctx: &mut Context) -> Result<()> {
    let Options { samples, rejected, known_good, corpora, seconds, limit, rule: prints_rule } = options;
    let mut request = similar::Request { known_good, corpora, seconds: Some(seconds), ..Default::default() };
    for file in &samples {
        let hash = file.resolve(&ctx.cluster, &mut request).await?;
        request.samples.push(hash);
    }
    for file in &rejected {
        let hash = file.resolve(&ctx.cluster, &mut request).await?;
        request.rejected.push(hash);
    }
    let hashes = [request.samples.as_slice(), request.rejected.as_slice()].concat();
    let draft = Box::pin(SimilarDraft::new(&ctx.cluster, &request)).await;
    if let Err(client::Error::NoSuchFile(_) | client::Error::Inconclusive(_)) = &draft {
        // Samples are often named after their hashes.
        for hash in hashes.iter().filter(|hash| Path::new(&hash.to_string()).is_file()) {
            notify(format!("help: to read the local file of that name, write ./{hash}"));
        }
    }
    let draft = explain_absence(draft, &hashes, &ctx.cluster).await?;
    for note in &draft.notes {
        notify(format!("note: {}", one_line(note)));
    }
    let Some(rule) = &draft.rule else { return report_unknown(&draft, &mut ctx.out) };
    if prints_rule {
        return if ctx.out.is_json() { ctx.out.value(&json!(draft)) } else { ctx.out.raw(rule.source.as_bytes()) };
    }
    for UnindexedCorpus { corpus, files, bytes: size } in &draft.unindexed {
        notify(format!(
            "reading {} ({}) of corpus {corpus} without a content index",
            plural(*files, "file"),
            bytes(*size)
        ));
    }

    let search = matches::search(&ctx.cluster, similar::pattern(&rule.strings), &request.corpora, limit);
    let Matches { mut files, counts, limited, gaps, unreadable, verdict: _ } = search.await?;
    // The files are printed even if some findings cannot be read.
    let read = Box::pin(matches::add_findings(&ctx.cluster, files.iter_mut().collect())).await;
    let has_omitted = files.iter().any(|file| file.omitted_members > 0);
    let contents = similar::group(files, &draft.samples);
    let verdict = if contents.iter().any(|content| !content.is_sample) {
        Verdict::Seen
    } else if limited || has_omitted {
        Verdict::Unknown
    } else {
        gaps.verdict(false, None)
    };
    let result = Similar { draft: &draft, verdict, contents, counts, limited, gaps, unreadable };
    if ctx.out.is_json() { ctx.out.value(&json!(result)) } else { print(&result, rule, &mut ctx.out) }?;
    ctx.out.flush()?;
    coverage::warn(&result.gaps);
    read?;
    coverage::check_list(verdict, &result.gaps)
}

/// Reports a draft that has no rule.
fn report_unknown(draft: &SimilarDraft, out: &mut Out) -> Result<()> {
    if out.is_json() {
        let mut value = json!(draft);
        value["verdict"] = json!(Verdict::Unknown);
        value["contents"] = json!([]);
        out.value(&value)?;
        out.flush()?;
    }
    let message = format!("it is unknown whether any file is similar. {}", draft.reason.as_deref().unwrap_or_default());
    Err(CheckFailed { exit_code: coverage::EXIT_UNKNOWN, message }.into())
}

fn print(result: &Similar<'_>, rule: &SimilarRule, out: &mut Out) -> Result<()> {
    let Similar { verdict, contents, counts, limited, gaps, unreadable, .. } = result;
    out.line(format!("Files with at least {} of {} rare strings", rule.required, rule.strings.len()))?;
    if !contents.is_empty() {
        out.line(table(contents))?;
    }
    let others = || contents.iter().filter(|content| !content.is_sample);
    let places = || others().flat_map(|content| &content.files);
    let headline = match verdict {
        Verdict::Seen => {
            format!(
                "{} in {}",
                plural(others().count() as u64, "similar file"),
                plural(places().count() as u64, "place")
            )
        }
        Verdict::NotSeen => "no similar file".to_owned(),
        Verdict::Unknown => "unknown".to_owned(),
    };
    out.line(matches::summarize(&headline, places(), counts, gaps))?;
    out.flush()?;
    matches::notify_omitted(contents.iter().flat_map(|content| &content.files));
    matches::notify_unread(unreadable, gaps);
    if *limited {
        notify("the search stopped at the limit");
    }
    if *verdict == Verdict::Seen {
        notify("help: --not HASH removes a wrong result, and --rule prints the rule");
    } else {
        notify("note: a variant that is packed or has other strings is not found");
    }
    Ok(())
}

fn table(contents: &[SimilarContent]) -> Table {
    let columns = ["strings", "SHA-256", "host", "findings", "file"].map(|title| (title, Align::Left));
    let mut table = Table::new(&columns);
    for SimilarContent { sha256, is_sample, shared_strings, files, .. } in contents {
        let mut strings = match shared_strings {
            _ if *is_sample => "sample".to_owned(),
            Some(shared) => shared.len().to_string(),
            None => "unknown".to_owned(),
        };
        let mut sha256 = sha256.clone();
        for file in files.iter().take(MAX_LISTED_PLACES) {
            let [host, findings, path] = matches::cells(file);
            table.row([std::mem::take(&mut strings), std::mem::take(&mut sha256), host, findings, path]);
        }
        if files.len() > MAX_LISTED_PLACES {
            let more = format!("and {}", plural((files.len() - MAX_LISTED_PLACES) as u64, "more place"));
            table.row([String::new(), String::new(), String::new(), String::new(), more]);
        }
    }
    table
}
