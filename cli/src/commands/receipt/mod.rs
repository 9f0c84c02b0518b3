//! `dragnet receipt`: prints the coverage report of a hunt, which accounts for every file.

mod exceptions;

use anyhow::{Result, bail};
use client::{names, receipt::Receipt};
use types::Name;

use super::{Context, hunt::NO_HUNTS};
use crate::render::receipt::text;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A receipt accounts for every file: matched, clean, or not scanned, by reason. A file that could not be scanned is \
never counted as clean. Entries that the listing skipped, such as unreadable directories, are shown below the sum.

Examples:
  dragnet receipt                               all hunts
  dragnet receipt webshells --corpus incoming   one hunt
  dragnet receipt --exceptions                  files that were not scanned, with the reason
  dragnet receipt --json | jq '{ruleset, corpus, matched, clean}'")]
pub struct Args {
    /// Name of the ruleset [default: all]
    name: Option<Name>,
    /// Show only this corpus
    #[arg(long, value_name = "NAME")]
    corpus: Option<Name>,
    /// Instead of the receipt, list the files that have no scan result, and archives that were not fully scanned
    #[arg(long)]
    exceptions: bool,
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { name, corpus, exceptions } = args;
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
    for (index, receipt) in receipts.iter().enumerate() {
        match (ctx.out.is_json(), index) {
            (true, _) => ctx.out.object(receipt)?,
            (false, 0) => ctx.out.line(text(receipt))?,
            (false, _) => ctx.out.line(format!("\n{}", text(receipt)))?,
        }
    }
    // This would be a bug. Fail, so that scripts cannot overlook it.
    if receipts.iter().any(|receipt| !receipt.adds_up()) {
        bail!("a receipt does not add up; this is a bug in Dragnet, please report it with the output above");
    }
    Ok(())
}
