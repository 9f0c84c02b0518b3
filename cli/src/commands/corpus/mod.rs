//! `dragnet corpus`: adds, changes, lists, shows and removes corpora.

mod datasets;
mod options;
mod release;
pub(super) mod removal;
mod save;
mod status;
mod upload;

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use clap::Subcommand;
use client::{datasets::DatasetStatus, unreadable::UnreadablePath};
use protocol::v1;
use serde::Serialize;
use types::{Name, Skipped};
use url::Url;

use super::Context;
use crate::render::{Align, Table, archives::setting, bytes, count, one_line, plural, skipped, unreadable, utc};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add a directory or bucket prefix as a corpus, or update a corpus's settings
    Add(save::Add),
    /// Change some of a corpus's settings, and keep the others
    Set(save::Set),
    /// List corpora
    #[command(after_help = "Examples:\n  dragnet corpus list\n  dragnet corpus list --json | jq .files")]
    List,
    /// Show a corpus's size, skipped files, last listing and datasets
    #[command(after_help = "Example:\n  dragnet corpus show programs")]
    Show {
        /// Name of the corpus
        name: Name,
    },
    /// Remove a corpus and end its hunts; its files are not deleted
    #[command(alias = "delete")]
    #[command(after_help = "\
Its findings and receipts are no longer shown, but findings that someone works on stay in the inbox until they are \
closed. If you add it again, all its files are rescanned. In Kubernetes, delete the Corpus resource instead, or the \
operator recreates the corpus. The results of a deleted Corpus are kept for a while, and --kept deletes them at once.

Example:
  dragnet corpus remove programs")]
    Remove {
        /// Name of the corpus
        name: Name,
        /// Delete only the kept results of a deleted Corpus, and leave a current corpus with that name
        #[arg(long)]
        kept: bool,
    },
    /// Upload a directory to object storage, for use as a corpus
    Upload(upload::Args),
    /// Let a file that cannot be scanned in full count as clean, or withdraw that release
    Release(release::Args),
    /// List a corpus's released files
    #[command(after_help = "Example:\n  dragnet corpus releases incoming")]
    Releases {
        /// Name of the corpus
        name: Name,
    },
}

/// A corpus as `--json` prints it.
#[derive(Debug, Serialize)]
struct Row<'a> {
    tenant: &'a str,
    name: &'a str,
    id: u32,
    segments: u32,
    files: u64,
    bytes: u64,
    gone_files: u64,
    dataset_notes: Vec<DatasetWarning<'a>>,
    dataset_status: DatasetStatus,
    skipped: Skipped,
    unreadable_paths: Vec<UnreadablePath>,
    listing_now: bool,
    last_listed_at_ms: Option<u64>,
    listing_error: Option<&'a str>,
    #[serde(flatten)]
    status: status::Status,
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

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Add(args) => save::add(args, ctx).await,
        Command::Set(args) => save::set(args, ctx).await,
        Command::List => list(ctx).await,
        Command::Show { name } => show(&name, ctx).await,
        Command::Remove { name, kept: false } => removal::remove(&name, ctx).await,
        Command::Remove { name, kept: true } => removal::discard_kept(&name, ctx).await,
        Command::Upload(args) => upload::run(args, ctx).await,
        Command::Release(args) => release::run(args, ctx).await,
        Command::Releases { name } => release::list(&name, ctx).await,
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
    let v1::ListCorporaResponse { corpora, deleted } = ctx.cluster.list_corpora().await?;
    if ctx.out.is_json() {
        // Scripts take every row for a corpus that can be queried.
        deleted.iter().map(removal::describe).for_each(crate::report::notify);
        return corpora.iter().try_for_each(|corpus| ctx.out.object(&row(corpus)));
    }
    if corpora.is_empty() && deleted.is_empty() {
        return ctx.out.line("no corpora yet; add one: dragnet corpus add programs /usr/bin");
    }
    if !corpora.is_empty() {
        ctx.out.line(table(&corpora))?;
    }
    deleted.iter().try_for_each(|corpus| ctx.out.line(removal::describe(corpus)))
}

fn table(corpora: &[v1::Corpus]) -> Table {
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
    for corpus in corpora {
        let Row { name, segments, files, bytes: size, gone_files, ref skipped, .. } = row(corpus);
        table.row([
            name.to_owned(),
            count(segments.into()),
            count(files),
            bytes(size),
            count(gone_files),
            count(skipped.total()),
            listing_status(corpus),
            datasets::declarations(&corpus.spec()).unwrap_or_else(|| "-".to_owned()),
            if corpus.archives.is_some() { "on" } else { "off" }.to_owned(),
            corpus.url.clone(),
        ]);
    }
    table
}

async fn show(name: &Name, ctx: &mut Context) -> Result<()> {
    let Some(corpus) = ctx.cluster.corpus(name).await? else {
        let deleted = ctx.cluster.list_corpora().await?.deleted;
        return Err(match deleted.iter().find(|deleted| removal::name_of(deleted) == name.as_str()) {
            Some(deleted) => anyhow::anyhow!(removal::describe(deleted)),
            None => client::Error::NoSuchCorpus(name.clone()).into(),
        });
    };
    let (row, spec) = (row(&corpus), corpus.spec());
    if ctx.out.is_json() {
        return ctx.out.object(&row);
    }
    let skipped = skipped::text(row.skipped);
    let gone = if row.gone_files == 1 { "file" } else { "files" };
    let every = if spec.adaptive_listing { "at an adaptive interval of at least" } else { "every" };
    let interval = format!("{every} {:?}", Duration::from_millis(spec.listing_interval_ms));
    let last = row.last_listed_at_ms.map_or("never".to_owned(), utc);
    let mut lines = vec![
        format!("corpus       {}/{}", row.tenant, row.name),
        format!("location     {}", spec.url),
        format!(
            "files        {} in {}, {}",
            count(row.files),
            plural(row.segments.into(), "segment"),
            bytes(row.bytes)
        ),
        format!("gone         {} {gone} deleted or changed after being listed", count(row.gone_files)),
        format!("size limit   {} per file", bytes(spec.max_file_bytes)),
        format!("archives     {}", setting(spec.archives)),
        match spec.max_container_bytes() {
            0 => "containers   not opened above the size limit".to_owned(),
            limit if spec.scans_large_files() => {
                format!("containers   scanned member by member, and other large files whole, up to {}", bytes(limit))
            }
            limit => format!("containers   scanned member by member above the size limit, up to {}", bytes(limit)),
        },
        format!("listed       {last}, {interval}{}", if row.listing_now { "; in progress" } else { "" }),
        format!("datasets     {}", datasets::declarations(&spec).as_deref().unwrap_or("none")),
    ];
    lines.extend(datasets::lines(&row.dataset_status));
    lines.push(format!("skipped      {}", if skipped.is_empty() { "nothing" } else { &skipped }));
    lines.extend(unreadable::lines(&corpus).iter().map(|line| format!("unreadable   {line}")));
    if let Some(problem) = ctx.cluster.unscanned_files_problem(name).await? {
        lines.push(format!("unscanned    {} (dragnet receipt --exceptions --corpus {name})", problem.message));
    }
    lines.extend(row.status.lines(&spec, row.segments));
    lines.extend(spec.include.iter().map(|pattern| format!("include      {}", one_line(pattern))));
    lines.extend(spec.exclude.iter().map(|pattern| format!("exclude      {}", one_line(pattern))));
    lines.extend(
        row.dataset_notes.iter().map(|DatasetWarning { dataset, note }| format!("note         {dataset}: {note}")),
    );
    lines.extend(row.dataset_status.warnings().iter().map(|warning| format!("warning      {}", one_line(warning))));
    if let Some(error) = row.listing_error {
        lines.push(format!("failed       last listing: {}", one_line(error)));
    }
    ctx.out.line(lines.join("\n"))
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
        segments: corpus.segments,
        files: corpus.files,
        bytes: corpus.bytes,
        gone_files: corpus.gone_files,
        dataset_notes: dataset_warnings(&corpus.dataset_notes),
        dataset_status: DatasetStatus::from_corpus(corpus),
        skipped: corpus.skipped.unwrap_or_default().into(),
        unreadable_paths: UnreadablePath::list(corpus),
        listing_now: corpus.listing_now,
        last_listed_at_ms: corpus.last_listed_at_ms,
        listing_error: Some(corpus.listing_error.as_str()).filter(|error| !error.is_empty()),
        status: status::Status::new(corpus),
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
