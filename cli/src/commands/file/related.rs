//! `dragnet file related`: lists the files that share a file's imphash, signer or PDB path.

use std::num::NonZeroU64;

use anyhow::{Result, bail};
use authoring::{
    file::FileDetails,
    related::{FileTrait, RelatedBy},
};
use client::locate::Located;
use serde::Serialize;
use serde_json::json;
use types::Name;

use super::matches::{self, Matches};
use crate::{
    commands::Context,
    render::{Align, Out, Table, coverage, one_line, plural},
    report::notify,
};

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Compare only this value. May be repeated [default: all that the file has]
    #[arg(long, value_name = "VALUE")]
    by: Vec<By>,
    /// Search only this corpus. May be repeated [default: all corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// Stop each search after this many files
    #[arg(long, value_name = "N")]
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
    #[serde(flatten)]
    found: Matches,
}

pub(super) async fn run(file: &Located, options: Options, ctx: &mut Context) -> Result<()> {
    let details = FileDetails::read(&ctx.cluster, file.sha256, file.candidates()).await?;
    let mut results = Vec::new();
    for shared in select(details, &options.by)? {
        let pattern = shared.by.pattern(&shared.value, shared.serial.as_deref());
        let found = matches::search(&ctx.cluster, pattern, &options.corpora, options.limit).await?;
        results.push(Related { shared, found });
    }
    // The files are printed even if some findings cannot be read.
    let files = results.iter_mut().flat_map(|related| &mut related.found.files).collect();
    let read = Box::pin(matches::add_findings(&ctx.cluster, files)).await;
    for related in &results {
        if ctx.out.is_json() { ctx.out.value(&json!(related)) } else { print(related, &mut ctx.out) }?;
        ctx.out.flush()?;
        coverage::warn(&related.found.gaps);
    }
    read?;
    results.iter().try_for_each(|related| coverage::check_list(related.found.verdict, &related.found.gaps))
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
        bail!(
            "only PE files have an imphash, a signer or a PDB path; `dragnet file similar` compares any files by their strings"
        );
    }
    let nouns: Vec<_> = wanted.iter().map(|by| by.noun()).collect();
    let nouns = if nouns.is_empty() { "imphash, signer or PDB path".to_owned() } else { nouns.join(" or ") };
    bail!("the file has no {nouns}; `dragnet file show` lists its headers")
}

fn print(related: &Related, out: &mut Out) -> Result<()> {
    let Related { shared, found: Matches { verdict, files, counts, limited, gaps, unreadable } } = related;
    out.line(format!("Same {}: {}", shared.by.noun(), one_line(&shared.text)))?;
    if !files.is_empty() {
        let columns = ["SHA-256", "host", "findings", "file"].map(|title| (title, Align::Left));
        let mut table = Table::new(&columns);
        for file in files {
            let [host, findings, path] = matches::cells(file);
            table.row([file.member_sha256.as_ref().unwrap_or(&file.sha256).clone(), host, findings, path]);
        }
        out.line(format!("{table}"))?;
    }
    let headline = if files.is_empty() { verdict.text().to_owned() } else { plural(files.len() as u64, "file") };
    out.line(format!("{}\n", matches::summarize(&headline, files, counts, gaps)))?;
    matches::notify_omitted(files);
    matches::notify_unread(unreadable, gaps);
    if *limited {
        notify(format!("the search for the {} stopped at the limit", shared.by.noun()));
    }
    Ok(())
}
