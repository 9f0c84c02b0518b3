//! `dragnet corpus set`: changes some settings of a corpus and keeps the others.

use anyhow::{Result, bail};
use protocol::v1;
use types::Name;

use super::{
    archives::{ArchiveArgs, limits_of},
    features::{FeatureArgs, Interval},
    find_existing,
};
use crate::{commands::Context, render::archives::setting};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Turning archives on or off rescans the corpus. Raising a limit rescans only the archives that reached it. The other \
settings cause no rescan. In Kubernetes, change the Corpus resource instead.

Examples:
  dragnet corpus set programs --archives
  dragnet corpus set incoming --max-archive-depth 12 --max-archive-size 16GiB
  dragnet corpus set incoming --events inotify --list-every auto --index")]
pub struct Set {
    /// Name of the corpus
    name: Name,
    /// Interval between listings, or `auto` to adapt it to how long a listing takes
    #[arg(long, value_name = "DURATION", value_parser = Interval::parse)]
    list_every: Option<Interval>,
    #[command(flatten)]
    archives: ArchiveArgs,
    #[command(flatten)]
    features: FeatureArgs,
}

pub(super) async fn run(Set { name, list_every, archives, features }: Set, ctx: &mut Context) -> Result<()> {
    let corpus = find_existing(&name, ctx).await?;
    let before = limits_of(&corpus);
    let requested = archives.applied_to(before);
    let changes_features = list_every.is_some() || features.is_set();
    if requested.is_none() && !changes_features {
        bail!("nothing to change; pass --archives, --events, --index or another option that --help lists");
    }
    let mut request = v1::PutCorpusRequest { archives: requested, ..unchanged(corpus) };
    if let Some(interval) = list_every {
        interval.apply(&mut request);
    }
    features.apply(&mut request)?;
    let interval_ms = request.listing_interval_ms;
    let response = ctx.cluster.put_corpus(request).await?;
    let (after, settings) = (archives.confirmed(&response)?, features.confirmed(&response)?);
    if ctx.out.is_json() {
        return ctx.out.object(&serde_json::json!({
            "name": name, "archives": after, "adaptive_listing": settings.adaptive_listing, "events": settings.events,
            "index_percent": settings.index_percent, "compaction": settings.compaction
        }));
    }
    if requested.is_some() {
        let rescan = if before.is_some() == after.is_some() { "" } else { "; its files will be rescanned" };
        ctx.out.line(format!("corpus {name}: archives are {}{rescan}", setting(after)))?;
    }
    if changes_features {
        ctx.out.line(format!("corpus {name}: {}", settings.summary(interval_ms)))?;
    }
    Ok(())
}

/// Returns a request that leaves a corpus as it is.
fn unchanged(corpus: v1::Corpus) -> v1::PutCorpusRequest {
    let v1::Corpus { key, url, max_file_bytes, listing_interval_ms, datasets, include, exclude, .. } = corpus;
    v1::PutCorpusRequest {
        key,
        url,
        max_file_bytes,
        listing_interval_ms,
        datasets,
        include,
        exclude,
        ..Default::default()
    }
}
