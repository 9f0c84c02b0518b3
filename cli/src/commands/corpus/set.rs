//! `dragnet corpus set`: changes some settings of a corpus and keeps the others.

use anyhow::{Result, bail};
use protocol::v1;
use types::Name;

use super::{
    archives::{ArchiveArgs, limits_of},
    features::{FeatureArgs, Interval, Settings},
    find_existing, join_names, report_dataset_warnings,
};
use crate::{
    commands::Context,
    parse,
    render::{archives::setting, bytes, one_line},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Turning archives on or off rescans the corpus. Raising a limit rescans only the files that reached it. The other \
settings cause no rescan. In Kubernetes, change the Corpus resource instead.

Examples:
  dragnet corpus set programs --archives
  dragnet corpus set programs --all-hashes
  dragnet corpus set programs --exclude '**/*.log' --no-datasets
  dragnet corpus set incoming --max-archive-depth 12 --max-archive-size 16GiB
  dragnet corpus set incoming --events inotify --list-every auto --index")]
pub struct Set {
    /// Name of the corpus
    name: Name,
    /// Interval between listings, or `auto` to adapt it to how long a listing takes
    #[arg(long, value_name = "DURATION", value_parser = Interval::parse)]
    list_every: Option<Interval>,
    /// Size limit, at most 2GB. Larger files are not scanned and are reported as too_large
    #[arg(long, value_name = "SIZE", value_parser = parse::file_limit)]
    max_file_size: Option<u64>,
    /// Replace the datasets in which each file's SHA-256 is looked up. May be repeated; on a conflict the first dataset
    /// wins
    #[arg(long = "dataset", value_name = "NAME")]
    datasets: Vec<Name>,
    /// Detach all datasets
    #[arg(long, conflicts_with = "datasets")]
    no_datasets: bool,
    /// Replace the patterns of the files to include, such as '**/*.exe'. May be repeated. Files that no longer match
    /// are marked as gone
    #[arg(long, value_name = "PATTERN")]
    include: Vec<String>,
    /// Remove all --include patterns
    #[arg(long, conflicts_with = "include")]
    no_include: bool,
    /// Replace the patterns of the files to exclude. May be repeated
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Remove all --exclude patterns
    #[arg(long, conflicts_with = "exclude")]
    no_exclude: bool,
    #[command(flatten)]
    archives: ArchiveArgs,
    #[command(flatten)]
    features: FeatureArgs,
}

pub(super) async fn run(args: Set, ctx: &mut Context) -> Result<()> {
    let before = find_existing(&args.name, ctx).await?;
    let request = args.request()?;
    if request == v1::UpdateCorpusRequest::default() {
        bail!("nothing to change; pass --archives, --events, --index or another option that --help lists");
    }
    let after = match ctx.cluster.update_corpus(&args.name, request.clone()).await {
        Err(client::Error::Unsupported { .. }) => args.put(&request, before.clone(), ctx).await?,
        updated => updated?,
    };
    if !args.datasets.is_empty() {
        report_dataset_warnings(&args.name, after.dataset_notes.clone(), ctx).await?;
    }
    let settings = Settings::new(after.features.as_ref());
    args.features.confirm_support(&settings)?;
    args.features.warn_about_unknown_rulesets(&ctx.cluster).await;
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({
            "name": args.name, "max_file_bytes": after.max_file_bytes, "listing_interval_ms": after.listing_interval_ms,
            "datasets": after.datasets, "include": after.include, "exclude": after.exclude,
            "archives": limits_of(&after), "adaptive_listing": settings.adaptive_listing, "events": settings.events,
            "index_percent": settings.index_percent, "compaction": settings.compaction,
            "all_hashes": settings.all_hashes, "read_budget": settings.read_budget,
            "host_pattern": settings.host_pattern, "gating_rulesets": settings.gating_rulesets
        }));
    }
    let list = |values: &[String]| if values.is_empty() { "none".to_owned() } else { one_line(&join_names(values)) };
    let rescan =
        if before.archives.is_some() == after.archives.is_some() { "" } else { "; its files will be rescanned" };
    for (is_changed, text) in [
        (request.max_file_bytes.is_some(), format!("size limit {} per file", bytes(after.max_file_bytes))),
        (request.datasets.is_some(), format!("datasets {}", list(&after.datasets))),
        (request.include.is_some(), format!("include patterns {}", list(&after.include))),
        (request.exclude.is_some(), format!("exclude patterns {}", list(&after.exclude))),
        (request.archives.is_some(), format!("archives are {}{rescan}", setting(limits_of(&after)))),
        (request.all_hashes.is_some(), format!("hashes {}", settings.hashes())),
        (request.read_budget.is_some(), format!("read budget {}", settings.read_budget.as_deref().unwrap_or("none"))),
        (request.host_pattern.is_some(), format!("host pattern {}", list(settings.host_pattern.as_slice()))),
        (request.gating_rulesets.is_some(), format!("gating rulesets {}", list(&settings.gating_rulesets))),
        (args.list_every.is_some() || args.features.is_set(), settings.summary(after.listing_interval_ms)),
    ] {
        if is_changed {
            ctx.out.line(format!("corpus {}: {text}", args.name))?;
        }
    }
    Ok(())
}

impl Set {
    /// Returns the requested changes, without the corpus's key.
    fn request(&self) -> Result<v1::UpdateCorpusRequest> {
        let (listing_interval_ms, adaptive_listing) = self.list_every.map(Interval::setting).unzip();
        Ok(v1::UpdateCorpusRequest {
            key: None,
            max_file_bytes: self.max_file_size,
            listing_interval_ms,
            datasets: replacement(&self.datasets, self.no_datasets),
            include: replacement(&self.include, self.no_include),
            exclude: replacement(&self.exclude, self.no_exclude),
            archives: self.archives.change(),
            adaptive_listing,
            events: self.features.events()?,
            index_percent: self.features.index_percent(),
            no_compaction: self.features.no_compaction(),
            all_hashes: self.features.all_hashes(),
            read_budget: self.features.read_budget(),
            host_pattern: self.features.host_pattern(),
            gating_rulesets: self.features.gating_rulesets(),
        })
    }

    /// Changes a corpus on a cluster without `UpdateCorpus` by writing all its settings back, which can undo a
    /// concurrent change. Returns the changed corpus.
    async fn put(&self, update: &v1::UpdateCorpusRequest, corpus: v1::Corpus, ctx: &Context) -> Result<v1::Corpus> {
        let changes_lists = update.datasets.is_some() || update.include.is_some() || update.exclude.is_some();
        if changes_lists || update.max_file_bytes.is_some() {
            bail!(
                "the cluster runs an older release, in which `corpus set` cannot change patterns, datasets or the size \
                 limit; upgrade it, or pass all settings to `dragnet corpus add`"
            );
        }
        let listing_interval_ms = update.listing_interval_ms.unwrap_or(corpus.listing_interval_ms);
        let request = v1::PutCorpusRequest {
            key: corpus.key.clone(),
            url: corpus.url.clone(),
            max_file_bytes: corpus.max_file_bytes,
            listing_interval_ms,
            datasets: corpus.datasets.clone(),
            include: corpus.include.clone(),
            exclude: corpus.exclude.clone(),
            archives: self.archives.applied_to(limits_of(&corpus)),
            adaptive_listing: update.adaptive_listing,
            events: update.events.clone(),
            index_percent: update.index_percent,
            no_compaction: update.no_compaction,
            all_hashes: update.all_hashes,
            read_budget: update.read_budget.clone(),
            host_pattern: update.host_pattern.clone(),
            gating_rulesets: update.gating_rulesets.clone(),
        };
        let response = ctx.cluster.put_corpus(request).await?;
        let archives = self.archives.confirmed(&response)?.map(Into::into);
        self.features.confirmed(&response)?;
        Ok(v1::Corpus { listing_interval_ms, archives, features: response.features, ..corpus })
    }
}

/// Returns the new value of a list, or `None` if no option replaces or clears it.
fn replacement<T: ToString>(values: &[T], clear: bool) -> Option<v1::StringList> {
    (clear || !values.is_empty()).then(|| values.iter().map(ToString::to_string).collect())
}
