//! `dragnet file related`: lists the files that share a file's imphash, signer or PDB path.

use std::{collections::BTreeSet, num::NonZeroU64, sync::Arc};

use anyhow::{Result, bail};
use authoring::{
    file::FileDetails,
    related::{FileTrait, FindingPlace, FindingsJoin, MatchFinding, MatchFindings, RelatedBy},
    search::{SearchCounts, SearchMatch, SearchPage},
    search_export::SeenMatches,
};
use client::{
    Cluster,
    coverage::{Coverage, Verdict},
    findings::{Filter, Interest},
    locate::Located,
};
use findings::{Finding, Presence};
use protocol::v1;
use serde::Serialize;
use serde_json::json;
use types::{Digest, MEMBER_SEPARATOR, Name};

use crate::{
    commands::{Context, findings::for_each_finding},
    dirs,
    render::{Align, Out, Table, count, coverage, one_line, plural},
    report::notify,
};

/// Maximum number of rules to name beside a file. This limit does not apply to `--json`.
const MAX_NAMED_RULES: usize = 3;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Compare only this value. May be repeated [default: all that the file has]
    #[arg(long, value_name = "VALUE")]
    by: Vec<By>,
    /// Search only this corpus. May be repeated [default: all corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// Stop each search after this many files
    #[arg(long, value_name = "NUMBER")]
    limit: Option<NonZeroU64>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum By {
    /// The hash of the imported functions
    Imphash,
    /// The certificate of a signer
    Signer,
    /// The path of the debug symbols
    PdbPath,
}

impl From<By> for RelatedBy {
    fn from(by: By) -> Self {
        match by {
            By::Imphash => Self::Imphash,
            By::Signer => Self::Signer,
            By::PdbPath => Self::PdbPath,
        }
    }
}

/// The result of the search for one value.
#[derive(Serialize)]
struct Related {
    #[serde(flatten)]
    shared: FileTrait,
    verdict: Verdict,
    files: Vec<SearchMatch>,
    counts: SearchCounts,
    /// Whether the search stopped at `--limit`.
    limited: bool,
    gaps: Coverage,
}

pub(super) async fn run(file: &Located, options: Options, ctx: &mut Context) -> Result<()> {
    let details = FileDetails::read(&ctx.cluster, file.sha256, file.candidates()).await?;
    let mut results = Vec::new();
    for shared in select(details, &options.by)? {
        results.push(search(&ctx.cluster, shared, &options).await?);
    }
    // The files are printed even if some findings cannot be read.
    let read = Box::pin(add_findings(&ctx.cluster, &mut results)).await;
    for related in &results {
        if ctx.out.is_json() { ctx.out.value(&json!(related)) } else { print(related, &mut ctx.out) }?;
        ctx.out.flush()?;
        coverage::warn(&related.gaps);
    }
    read?;
    results.iter().try_for_each(|related| coverage::check_list(related.verdict, &related.gaps))
}

/// Returns the file's values of the `wanted` kinds, or all if `wanted` is empty. Fails if there is none.
fn select(details: FileDetails, wanted: &[By]) -> Result<Vec<FileTrait>> {
    let Some(format) = details.format else { bail!("the worker runs an older release; upgrade the workers") };
    let wanted: Vec<RelatedBy> = wanted.iter().copied().map(Into::into).collect();
    let traits: Vec<_> = format.traits.into_iter().filter(|it| wanted.is_empty() || wanted.contains(&it.by)).collect();
    if !traits.is_empty() {
        return Ok(traits);
    }
    if let Some(error) = format.error {
        bail!("failed to read the file's headers: {error}");
    }
    if format.name.as_deref() != Some("pe") {
        bail!("only PE files have an imphash, a signer or a PDB path; `dragnet search` finds files by their strings");
    }
    let nouns: Vec<_> = wanted.iter().map(|by| by.noun()).collect();
    let nouns = if nouns.is_empty() { "imphash, signer or PDB path".to_owned() } else { nouns.join(" or ") };
    bail!("the file has no {nouns}; `dragnet file show` lists its headers")
}

async fn search(cluster: &Cluster, shared: FileTrait, options: &Options) -> Result<Related> {
    let mut request = v1::SearchRequest {
        tenant: cluster.tenant().to_string(),
        pattern: Some(shared.by.pattern(&shared.value, shared.serial.as_deref())),
        corpora: options.corpora.iter().map(ToString::to_string).collect(),
        ..v1::SearchRequest::default()
    };
    let limit = options.limit.and_then(|limit| usize::try_from(limit.get()).ok()).unwrap_or(usize::MAX);
    let (mut files, mut counts, mut seen) = (Vec::new(), SearchCounts::default(), SeenMatches::default());
    loop {
        let mut page = SearchPage::from(cluster.search(request.clone()).await?);
        seen.remove_repeats(&mut page);
        counts.include(&page.counts);
        files.append(&mut page.items);
        match page.next_cursor {
            Some(cursor) if files.len() < limit => request.cursor = cursor,
            cursor => {
                let limited = cursor.is_some() || files.len() > limit;
                files.truncate(limit);
                return Ok(Related { shared, verdict: page.verdict, files, counts, limited, gaps: page.gaps });
            }
        }
    }
}

/// Wants the findings in the stored files with these hashes.
struct InFiles(BTreeSet<Digest>);

impl Interest for InFiles {
    fn wants_any(&self, outlines: Vec<Finding>, _: Presence) -> bool {
        outlines.iter().any(|finding| self.0.contains(&finding.sha256))
    }
}

/// Sets the findings of all files, in one pass over the findings.
async fn add_findings(cluster: &Cluster, results: &mut [Related]) -> Result<()> {
    let mut join = FindingsJoin::new(results.iter().flat_map(|related| &related.files));
    let filter = Filter {
        matcher: cluster.policy().await?.matcher,
        outlines: dirs::outlines(false),
        interest: Some(Arc::new(InFiles(join.stored_files().into_iter().collect()))),
        ..Filter::default()
    };
    let read = for_each_finding(cluster, &filter, |finding| {
        let (sha256, member) = (finding.sha256, finding.member.as_ref());
        join.add(FindingPlace { corpus: &finding.corpus, path: &finding.path, sha256, member }, || MatchFinding {
            id: finding.id().to_string(),
            ruleset: finding.ruleset.clone(),
            rule: finding.rule.clone(),
            indicator: findings::indicator(finding).map(|(value, _)| value),
            severity_level: findings::severity_level(finding),
            suppressed: filter.matcher.verdict(finding).suppression.is_some(),
        });
    })
    .await;
    join.attach_to(results.iter_mut().flat_map(|related| &mut related.files));
    read
}

fn print(related: &Related, out: &mut Out) -> Result<()> {
    let Related { shared, verdict, files, counts, limited, gaps } = related;
    out.line(format!("Same {}: {}", shared.by.noun(), one_line(&shared.text)))?;
    if !files.is_empty() {
        let columns = ["SHA-256", "host", "findings", "file"].map(|title| (title, Align::Left));
        let mut table = Table::new(&columns);
        for file in files {
            let member = file.member.as_ref().map_or(String::new(), |member| format!("{MEMBER_SEPARATOR}{member}"));
            table.row([
                file.member_sha256.as_ref().unwrap_or(&file.sha256).clone(),
                file.host.clone().unwrap_or_else(|| "-".to_owned()),
                file.findings.as_ref().map_or_else(|| "unknown".to_owned(), describe_findings),
                format!("{}{member}", file.path),
            ]);
        }
        out.line(format!("{table}"))?;
    }
    let hosts = files.iter().filter_map(|file| file.host.as_ref()).collect::<BTreeSet<_>>().len() as u64;
    let headline = format!(
        "{}{}; {} searched, {} of them excluded by the index",
        if files.is_empty() { verdict.text().to_owned() } else { plural(files.len() as u64, "file") },
        if hosts == 0 { String::new() } else { format!(" on {}", plural(hosts, "host")) },
        plural(counts.files(), "file"),
        count(counts.excluded_files),
    );
    out.line(format!("{}\n", one_line(&gaps.summarize(headline, None))))?;
    for file in files.iter().filter(|file| file.omitted_members > 0) {
        notify(one_line(&format!("not listed: {} of {}", plural(file.omitted_members, "more member"), file.path)));
    }
    if *limited {
        notify(format!("the search for the {} stopped at the limit", shared.by.noun()));
    }
    Ok(())
}

fn describe_findings(MatchFindings { items, total }: &MatchFindings) -> String {
    let name = |it: &MatchFinding| if it.suppressed { format!("{} (suppressed)", it.rule) } else { it.rule.clone() };
    let names: Vec<_> = items.iter().take(MAX_NAMED_RULES).map(name).collect();
    match total.saturating_sub(names.len() as u64) {
        0 if names.is_empty() => "none".to_owned(),
        0 => names.join(", "),
        more => format!("{} and {} more", names.join(", "), count(more)),
    }
}
