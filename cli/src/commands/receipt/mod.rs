//! `dragnet receipt`: prints coverage reports. A hunt's receipt accounts for every file, and an alert destination's
//! receipt accounts for every alert.

mod exceptions;

use anyhow::{Result, bail};
use client::{Cluster, names, receipt::Receipt};
use protocol::v1;
use types::Name;

use super::{Context, alerts::view, hunt::NO_HUNTS};
use crate::{
    render::{Styled, receipt::text_with_setting, unreadable},
    report::notify,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A receipt accounts for every file: matched, clean, or not scanned and why. A file that could not be scanned is \
never counted as clean. Entries that the listing skipped, such as unreadable directories, are shown below the sum. \
Unless you select a ruleset or corpus, the receipts of alert destinations are printed last. With --json, they are \
printed only if you pass --alerts.

Examples:
  dragnet receipt                               all hunts
  dragnet receipt webshells --corpus incoming   one hunt
  dragnet receipt --exceptions                  files that were not scanned, with the reason
  dragnet receipt --alerts                      delivered and undelivered alerts, by destination
  dragnet receipt --json | jq '{ruleset, corpus, matched, clean}'")]
pub struct Args {
    /// Name of the ruleset [default: all]
    name: Option<Name>,
    /// Show only this corpus
    #[arg(long, value_name = "NAME")]
    corpus: Option<Name>,
    /// Instead of the receipt, list the files that have no scan result, archives that were not fully scanned, and
    /// paths that could not be read
    #[arg(long)]
    exceptions: bool,
    /// Show only the receipts of alert destinations
    #[arg(long, conflicts_with_all = ["name", "corpus", "exceptions"])]
    alerts: bool,
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { name, corpus, exceptions, alerts } = args;
    if alerts {
        return only_destinations(ctx).await;
    }
    if exceptions {
        return exceptions::list(name.as_ref(), corpus.as_ref(), ctx).await;
    }
    names::ensure_exists(&ctx.cluster, name.as_ref(), corpus.as_ref()).await?;
    let hunts = ctx.cluster.hunts(false).await?;
    if hunts.is_empty() && name.is_none() && corpus.is_none() {
        return if ctx.out.is_json() { Ok(()) } else { ctx.out.line(NO_HUNTS) };
    }
    let all: client::Result<Vec<_>> = hunts.iter().map(Receipt::from_hunt).collect();
    let is_selected = |receipt: &Receipt<'_>| {
        name.as_ref().is_none_or(|name| name.as_str() == receipt.ruleset)
            && corpus.as_ref().is_none_or(|corpus| corpus.as_str() == receipt.corpus)
    };
    let receipts: Vec<_> = all?.into_iter().filter(is_selected).collect();
    if receipts.is_empty() {
        bail!("there is no such hunt; `dragnet hunt list` shows all hunts");
    }
    let needs_corpus = |receipt: &Receipt<'_>| {
        receipt.not_listed.unreadable > 0 || (receipt.state == "paused" && !receipt.archives.enabled)
    };
    let needs_corpora = !ctx.out.is_json() && receipts.iter().any(needs_corpus);
    let corpora = if needs_corpora { corpora_if_available(&ctx.cluster).await } else { Vec::new() };
    let text = |receipt: &Receipt<'_>| {
        let corpus = corpora.iter().find(|corpus| names::key_name(corpus.key.as_ref()) == receipt.corpus);
        let mut text = text_with_setting(receipt, corpus.is_some_and(|corpus| corpus.archives.is_some()));
        for line in corpus.into_iter().flat_map(unreadable::lines) {
            text += &format!("\n  not read: {line}");
        }
        Styled::with_state_in_heading(text)
    };
    for (index, receipt) in receipts.iter().enumerate() {
        match (ctx.out.is_json(), index) {
            (true, _) => ctx.out.object(receipt)?,
            (false, 0) => ctx.out.styled(text(receipt))?,
            (false, _) => ctx.out.styled(Styled::from("\n").then(text(receipt)))?,
        }
    }
    if name.is_none() && corpus.is_none() && !ctx.out.is_json() {
        append_destinations(ctx).await?;
    }
    // This would be a bug. Fail, so that scripts cannot overlook it.
    if receipts.iter().any(|receipt| !receipt.adds_up()) {
        bail!("the file counts in a receipt do not add up; this is a bug, please report it with the output above");
    }
    Ok(())
}

/// Returns the corpora, or none on failure, because receipts work without a leader.
async fn corpora_if_available(cluster: &Cluster) -> Vec<v1::Corpus> {
    cluster.corpora().await.unwrap_or_default()
}

async fn only_destinations(ctx: &mut Context) -> Result<()> {
    let destinations = ctx.cluster.destinations().await?;
    if ctx.out.is_json() {
        return destinations.iter().try_for_each(|destination| ctx.out.value(&view::to_json(destination)));
    }
    let receipts = destinations.iter().map(destination_receipt).reduce(|text, next| text.then("\n\n").then(next));
    ctx.out.styled(receipts.unwrap_or_else(|| view::NO_DESTINATIONS.into()))
}

fn destination_receipt(destination: &client::alerts::Destination) -> Styled {
    Styled::with_state_in_heading(view::receipt(destination, Vec::new()))
}

/// Prints the receipts of alert destinations after the receipts of hunts.
///
/// A failure to list the destinations is only a warning. That request needs a leader, while the rest of the command
/// also works when the cluster has no leader.
async fn append_destinations(ctx: &mut Context) -> Result<()> {
    ctx.out.flush()?;
    match ctx.cluster.destinations().await {
        Ok(all) => {
            all.iter().map(destination_receipt).try_for_each(|text| ctx.out.styled(Styled::from("\n").then(text)))
        }
        Err(error) => {
            notify(format!("warning: {}", client::text::error_chain(&error)));
            Ok(())
        }
    }
}
