//! `dragnet corpus`: adds, changes, lists, shows and removes corpora.

mod archives;
mod features;
mod set;
mod upload;

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use clap::Subcommand;
use client::names;
use protocol::v1;
use serde::Serialize;
use tokio::time::{Instant, sleep};
use types::{ArchiveLimits, Name, Skipped};
use url::Url;

use super::Context;
use crate::{
    parse,
    render::{Align, Table, archives::setting, bytes, count, one_line, plural, skipped, utc},
    report::notify,
};

/// Time to wait for transient dataset warnings to clear. They occur, for example, just after the dataset servers start.
const DATASET_WARNING_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add a directory or bucket prefix as a corpus, or update a corpus's settings
    Add(Add),
    /// Change some of a corpus's settings, and keep the others
    Set(set::Set),
    /// List corpora
    #[command(after_help = "Examples:\n  dragnet corpus list\n  dragnet corpus list --json | jq .files")]
    List,
    /// Show a corpus's size, skipped files and last listing
    #[command(after_help = "Example:\n  dragnet corpus show programs")]
    Show {
        /// Name of the corpus
        name: Name,
    },
    /// Remove a corpus and end its hunts; its files are not deleted
    #[command(after_help = "\
Its findings and receipts are no longer shown, but findings that someone works on stay in the inbox until they are \
closed. If you add it again, all its files are rescanned. In Kubernetes, delete the Corpus resource instead, or the \
operator recreates the corpus.

Example:
  dragnet corpus remove programs")]
    Remove {
        /// Name of the corpus
        name: Name,
    },
    /// Upload a directory to object storage, for use as a corpus
    Upload(upload::Args),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The location is listed periodically, and new files are scanned as they arrive. Scan workers must be able to read it \
under the same path.

Examples:
  dragnet corpus add programs /usr/bin
  dragnet corpus add incoming /srv/incoming --list-every 2s --max-file-size 1GiB
  dragnet corpus add programs /usr/bin --dataset packages
  dragnet corpus add windows s3://bucket/uploads --include '**/*.exe' --include '**/*.dll'
  dragnet corpus add samples s3://bucket/samples --events webhook --index
  dragnet corpus add programs file:///usr/bin")]
pub struct Add {
    /// Name of the corpus, from a-z, 0-9, '-' and '.'
    name: Name,
    /// A directory, or a URL that begins with file://, s3://, gs:// or az://
    #[arg(value_name = "PATH|URL")]
    location: PathBuf,
    /// Size limit, at most 2GB. Larger files are not scanned and are reported as too_large
    #[arg(long, value_name = "SIZE", default_value = "512MiB", value_parser = parse::file_limit)]
    max_file_size: u64,
    /// Interval between listings, which discover new and changed files. `auto` waits 20 times as long as a listing
    /// takes (at least 5s), or 2,000 times as long with --events (at least 1h)
    #[arg(long, value_name = "DURATION", default_value = "auto", value_parser = features::Interval::parse)]
    list_every: features::Interval,
    /// Dataset in which to look up each file's SHA-256, so that findings and rules can use the value. May be repeated;
    /// on a conflict the first dataset wins. Omitting this option detaches the corpus's existing datasets
    #[arg(long = "dataset", value_name = "NAME")]
    datasets: Vec<Name>,
    /// Include only files whose relative path matches, such as '**/*.exe'. '*' matches anything but '/', and '**/'
    /// matches any number of directories. Case-sensitive; may be repeated. `corpus show` counts the skipped files.
    /// Files that are already in the corpus and no longer match are marked as gone
    #[arg(long, value_name = "PATTERN")]
    include: Vec<String>,
    /// Exclude files whose relative path matches, even if they also match --include. May be repeated
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    #[command(flatten)]
    archives: archives::ArchiveArgs,
    #[command(flatten)]
    features: features::FeatureArgs,
}

/// A corpus as `--json` prints it.
#[derive(Debug, Serialize)]
struct Row<'a> {
    tenant: &'a str,
    name: &'a str,
    id: u32,
    url: &'a str,
    segments: u32,
    files: u64,
    bytes: u64,
    gone_files: u64,
    max_file_bytes: u64,
    listing_interval_ms: u64,
    datasets: &'a [String],
    dataset_notes: Vec<DatasetWarning<'a>>,
    include: &'a [String],
    exclude: &'a [String],
    /// Null if archives are not opened.
    archives: Option<ArchiveLimits>,
    skipped: Skipped,
    listing_now: bool,
    last_listed_at_ms: Option<u64>,
    listing_error: Option<&'a str>,
    #[serde(flatten)]
    features: features::Status,
}

/// A warning about one of a corpus's datasets.
#[derive(Debug, Serialize)]
struct DatasetWarning<'a> {
    dataset: &'a str,
    note: &'a str,
}

fn dataset_warnings(notes: &[v1::DatasetNote]) -> Vec<DatasetWarning<'_>> {
    notes.iter().map(|v1::DatasetNote { dataset, note, passing: _ }| DatasetWarning { dataset, note }).collect()
}

/// Polls until no dataset warning is transient or `DATASET_WARNING_TIMEOUT` has elapsed. Prints and returns the
/// warnings.
async fn report_dataset_warnings(
    name: &Name,
    mut notes: Vec<v1::DatasetNote>,
    ctx: &Context,
) -> Result<Vec<v1::DatasetNote>> {
    let started = Instant::now();
    while notes.iter().any(|note| note.passing) && started.elapsed() < DATASET_WARNING_TIMEOUT {
        sleep(DATASET_WARNING_TIMEOUT / 20).await;
        notes = find(name, ctx).await?.map(|corpus| corpus.dataset_notes).unwrap_or_default();
    }
    for DatasetWarning { dataset, note } in dataset_warnings(&notes) {
        notify(format!("warning: dataset {dataset}: {note}"));
    }
    Ok(notes)
}

async fn find(name: &Name, ctx: &Context) -> Result<Option<v1::Corpus>> {
    Ok(ctx.cluster.corpora().await?.into_iter().find(|corpus| names::has_name(corpus.key.as_ref(), name.as_str())))
}

async fn find_existing(name: &Name, ctx: &Context) -> Result<v1::Corpus> {
    find(name, ctx)
        .await?
        .with_context(|| format!("there is no corpus {name}; `dragnet corpus list` shows all corpora"))
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Add(args) => add(args, ctx).await,
        Command::Set(args) => set::run(args, ctx).await,
        Command::List => list(ctx).await,
        Command::Show { name } => show(&name, ctx).await,
        Command::Remove { name } => remove(&name, ctx).await,
        Command::Upload(args) => upload::run(args, ctx).await,
    }
}

async fn add(args: Add, ctx: &mut Context) -> Result<()> {
    let Add { name, location, max_file_size, list_every, datasets, include, exclude, archives, features } = args;
    let url = match bucket_url(&location) {
        Some(url) => url,
        None => {
            let dir = resolve_dir(&location)?;
            if let Err(error) = fs::read_dir(&dir) {
                // This is only a warning, because the workers may run as another user that can read the directory.
                notify(format!("warning: you cannot read {} ({error}); make sure that the workers can", dir.display()));
            }
            file_url(&dir)?
        }
    };
    let (listing_interval_ms, is_adaptive) = list_every.setting();
    let request = v1::PutCorpusRequest {
        key: Some(ctx.cluster.key(&name)),
        url: url.clone(),
        max_file_bytes: max_file_size,
        listing_interval_ms,
        datasets: datasets.iter().map(ToString::to_string).collect(),
        include,
        exclude,
        archives: archives.request(&name, ctx).await?,
        adaptive_listing: Some(is_adaptive),
        events: features.events()?,
        index_percent: features.index_percent(),
        no_compaction: features.no_compaction(),
        all_hashes: features.all_hashes(),
        read_budget: features.read_budget(),
        host_pattern: features.host_pattern(),
        gating_rulesets: features.gating_rulesets(),
    };
    let response = ctx.cluster.put_corpus(request).await?;
    let (limits, settings) = (archives.confirmed(&response)?, features.confirmed(&response)?);
    for warning in archives.warning(&name, &response).into_iter().chain(features.hashes_warning(&name, &response)) {
        notify(warning);
    }
    features.warn_about_unknown_rulesets(&ctx.cluster).await;
    let warnings = report_dataset_warnings(&name, response.dataset_notes, ctx).await?;
    if ctx.out.is_json() {
        let created = response.created;
        let response = serde_json::json!({
            "name": name, "id": response.id, "url": url, "created": created, "datasets": datasets,
            "dataset_notes": dataset_warnings(&warnings), "archives": limits,
            "adaptive_listing": settings.adaptive_listing, "events": settings.events,
            "index_percent": settings.index_percent, "compaction": settings.compaction,
            "all_hashes": settings.all_hashes, "read_budget": settings.read_budget,
            "host_pattern": settings.host_pattern, "gating_rulesets": settings.gating_rulesets
        });
        return ctx.out.value(&response);
    }
    let enrichment = match datasets.is_empty() {
        true => String::new(),
        false => format!("; its files are looked up in {}", join_names(&datasets)),
    };
    if response.created {
        ctx.out.line(format!("corpus {name} added: {url}{enrichment}"))?;
        ctx.out.line("listing its files; see `dragnet corpus list` and `dragnet hunt watch`")
    } else {
        ctx.out.line(format!("corpus {name} already exists; updated its settings{enrichment}"))
    }
}

fn join_names<T: ToString>(datasets: &[T]) -> String {
    datasets.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns `location` as a string if it is a bucket URL. Does not check that the user can access the bucket, because
/// only the workers need access.
pub(super) fn bucket_url(location: &Path) -> Option<String> {
    let text = location.to_str()?;
    let is_bucket = ["s3://", "gs://", "az://"].iter().any(|scheme| text.starts_with(scheme));
    is_bucket.then(|| text.trim_end_matches('/').to_owned())
}

/// Resolves a path or `file://` URL to an absolute directory path without symbolic links.
///
/// Links are resolved here because a listing does not follow them, and `/bin` is a link on most systems.
pub fn resolve_dir(location: &Path) -> Result<PathBuf> {
    let path = match location.to_str().filter(|text| text.contains("://")) {
        None => location.to_owned(),
        Some(text) => {
            let url = Url::parse(text).with_context(|| format!("{text} is not a valid URL"))?;
            if url.scheme() != "file" {
                bail!(
                    "{text}: unsupported URL; use a directory, or a URL that begins with file://, s3://, gs:// or az://"
                );
            }
            url.to_file_path().ok().with_context(|| format!("{text} has no valid path; use file:///absolute/path"))?
        }
    };
    let shown = path.display();
    let dir = match fs::canonicalize(&path) {
        Ok(dir) => dir,
        Err(error) if error.kind() == ErrorKind::NotFound => bail!("{shown} does not exist"),
        Err(error) => return Err(error).with_context(|| format!("failed to resolve {shown}")),
    };
    let metadata = fs::metadata(&dir).with_context(|| format!("failed to read the metadata of {shown}"))?;
    if metadata.is_file() {
        let parent = dir.parent().unwrap_or(Path::new("/")).display();
        bail!("{shown} is a file; a corpus must be a directory, such as {parent}");
    }
    if !metadata.is_dir() {
        bail!("{shown} is neither a file nor a directory; a corpus must be a directory");
    }
    Ok(dir)
}

pub fn file_url(dir: &Path) -> Result<String> {
    match Url::from_file_path(dir) {
        Ok(url) => Ok(url.into()),
        Err(()) => bail!("{} cannot be written as a file:// URL", dir.display()),
    }
}

async fn list(ctx: &mut Context) -> Result<()> {
    let corpora = ctx.cluster.corpora().await?;
    if ctx.out.is_json() {
        return corpora.iter().try_for_each(|corpus| ctx.out.object(&row(corpus)));
    }
    if corpora.is_empty() {
        return ctx.out.line("no corpora yet; add one: dragnet corpus add programs /usr/bin");
    }
    let right = Align::Right;
    let mut table = Table::new(&[
        ("name", Align::Left),
        ("segments", right),
        ("files", right),
        ("size", right),
        ("gone", right),
        ("skipped", right),
        ("listing", Align::Left),
        ("datasets", Align::Left),
        ("archives", Align::Left),
        ("location", Align::Left),
    ]);
    for corpus in &corpora {
        let Row { name, url, segments, files, bytes: size, gone_files, datasets, ref skipped, .. } = row(corpus);
        table.row([
            name.to_owned(),
            count(segments.into()),
            count(files),
            bytes(size),
            count(gone_files),
            count(skipped.total()),
            listing_status(corpus),
            if datasets.is_empty() { "-".to_owned() } else { join_names(datasets) },
            if corpus.archives.is_some() { "on" } else { "off" }.to_owned(),
            url.to_owned(),
        ]);
    }
    ctx.out.line(table)
}

async fn show(name: &Name, ctx: &mut Context) -> Result<()> {
    let corpus = find_existing(name, ctx).await?;
    let row = row(&corpus);
    if ctx.out.is_json() {
        return ctx.out.object(&row);
    }
    let skipped = skipped::text(row.skipped);
    let gone = if row.gone_files == 1 { "file" } else { "files" };
    let interval = row.features.settings.interval(row.listing_interval_ms);
    let last = row.last_listed_at_ms.map_or("never".to_owned(), utc);
    let mut lines = vec![
        format!("corpus       {}/{}", row.tenant, row.name),
        format!("location     {}", row.url),
        format!(
            "files        {} in {}, {}",
            count(row.files),
            plural(row.segments.into(), "segment"),
            bytes(row.bytes)
        ),
        format!("gone         {} {gone} deleted or changed after being listed", count(row.gone_files)),
        format!("size limit   {} per file", bytes(row.max_file_bytes)),
        format!("archives     {}", setting(row.archives)),
        format!("listed       {last}, {interval}{}", if row.listing_now { "; in progress" } else { "" }),
        format!("datasets     {}", if row.datasets.is_empty() { "none".to_owned() } else { join_names(row.datasets) }),
        format!("skipped      {}", if skipped.is_empty() { "nothing" } else { &skipped }),
    ];
    lines.extend(row.features.lines(row.segments));
    lines.extend(row.include.iter().map(|pattern| format!("include      {}", one_line(pattern))));
    lines.extend(row.exclude.iter().map(|pattern| format!("exclude      {}", one_line(pattern))));
    lines.extend(
        row.dataset_notes.iter().map(|DatasetWarning { dataset, note }| format!("note         {dataset}: {note}")),
    );
    if let Some(error) = row.listing_error {
        lines.push(format!("failed       last listing: {}", one_line(error)));
    }
    ctx.out.line(lines.join("\n"))
}

async fn remove(name: &Name, ctx: &mut Context) -> Result<()> {
    names::ensure_exists(&ctx.cluster, None, Some(name)).await?;
    let suspended = ctx.cluster.delete_corpus(name).await?.suspended;
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({ "name": name, "removed": true, "suspended": suspended }));
    }
    ctx.out.line(format!("removed corpus {name} and ended its hunts; its files were not deleted"))?;
    super::approval::report_suspended(&suspended, ctx)
}

fn listing_status(corpus: &v1::Corpus) -> String {
    match (corpus.listing_now, corpus.listing_error.as_str(), corpus.last_listed_at_ms) {
        (_, error, _) if !error.is_empty() => format!("failed: {error}"),
        (true, _, None) => "in progress".to_owned(),
        (_, _, None) => "waiting for a worker".to_owned(),
        (_, _, Some(at)) => utc(at),
    }
}

fn row(corpus: &v1::Corpus) -> Row<'_> {
    let key = corpus.key.as_ref();
    Row {
        tenant: key.map_or("", |key| &key.tenant),
        name: key.map_or("", |key| &key.name),
        id: corpus.id,
        url: &corpus.url,
        segments: corpus.segments,
        files: corpus.files,
        bytes: corpus.bytes,
        gone_files: corpus.gone_files,
        max_file_bytes: corpus.max_file_bytes,
        listing_interval_ms: corpus.listing_interval_ms,
        datasets: &corpus.datasets,
        dataset_notes: dataset_warnings(&corpus.dataset_notes),
        include: &corpus.include,
        exclude: &corpus.exclude,
        archives: archives::limits_of(corpus),
        skipped: corpus.skipped.unwrap_or_default().into(),
        listing_now: corpus.listing_now,
        last_listed_at_ms: corpus.last_listed_at_ms,
        listing_error: Some(corpus.listing_error.as_str()).filter(|error| !error.is_empty()),
        features: features::Status::new(corpus),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolve_dir_rejects_non_directories() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a file");
        fs::write(&file, "x").unwrap();
        let error_for = |location: &Path| format!("{:#}", resolve_dir(location).unwrap_err());
        assert!(error_for(&file).contains("is a file"));
        assert!(error_for(&dir.path().join("nothing")).contains("does not exist"));
        assert!(error_for(Path::new("/dev/null")).contains("neither"));
        assert!(error_for(Path::new("http://host/x")).contains("file://"));
        assert_eq!(bucket_url(Path::new("s3://bucket/x/")).as_deref(), Some("s3://bucket/x"));
        assert_eq!(bucket_url(Path::new("gs://bucket/x")).as_deref(), Some("gs://bucket/x"));
        assert_eq!(bucket_url(dir.path()), None);
        assert_eq!(resolve_dir(dir.path()).unwrap(), fs::canonicalize(dir.path()).unwrap());
    }

    #[test]
    fn file_url_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        let spaced = fs::canonicalize(dir.path()).unwrap().join("with space%");
        fs::create_dir(&spaced).unwrap();
        let url = file_url(&spaced).unwrap();
        assert!(url.ends_with("with%20space%25"), "{url}");
        assert_eq!(resolve_dir(Path::new(&url)).unwrap(), spaced);
    }
}
