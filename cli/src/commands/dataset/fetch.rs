//! `dragnet dataset fetch`: downloads input files from object storage, so that a build can read them repeatedly.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    slice,
};

use anyhow::{Context as _, Result, anyhow, bail};
use client::storage::missing_dir;
use dataset::build::{is_tool_metadata, list_files};
use percent_encoding::percent_decode_str;
use serde_json::json;
use store::Store;

use super::NewDirsGuard;
use crate::{
    commands::Context,
    render::{bytes, plural},
};

/// Download chunk size in bytes.
const CHUNK_BYTES: u64 = 8 << 20;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The URL is a file, or a directory that is copied recursively. Names that start with _ or . are skipped. The \
destination must contain no other files, because a build would read them too.

Examples:
  dragnet dataset fetch s3://bucket/nightly/senders.csv --out rows/
  dragnet dataset fetch s3://bucket/nightly --out rows/ && dragnet dataset build --from rows/ …")]
pub struct Args {
    /// Source file or directory: s3://bucket/path or file:///absolute/path
    url: String,
    /// Destination directory; created if it does not exist
    #[arg(long, aliases = ["output", "to"], value_name = "DIR")]
    out: PathBuf,
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let url = args.url.trim_end_matches('/');
    let (parent, last) = url.rsplit_once('/').ok_or_else(|| anyhow!("{url} is not the URL of a file or directory"))?;
    let _dir_guard = NewDirsGuard::new(&args.out);
    fs::create_dir_all(&args.out).with_context(|| format!("failed to create {}", args.out.display()))?;
    let mut copied = Vec::new();
    let last = percent_decode_str(last).decode_utf8().context("the file name is not valid UTF-8")?.into_owned();
    let parent_store = open(parent).ok();
    let is_file = match &parent_store {
        Some(store) => store.size(&last).await.is_ok_and(|size| size.is_some()),
        None => false,
    };
    if let Some(store) = parent_store.as_ref().filter(|_| is_file) {
        ensure_no_other_files(&args.out, slice::from_ref(&last))?;
        let size = download(store, &last, &args.out).await?;
        copied.push((last, size));
    } else {
        let store = open(url)?;
        let mut objects = store.list_all().await?;
        objects.retain(|object| !object.key.split('/').any(is_tool_metadata));
        let names: Vec<_> = objects.iter().map(|object| object.key.clone()).collect();
        if !names.is_empty() {
            ensure_no_other_files(&args.out, &names)?;
        }
        for object in objects {
            let size = download(&store, &object.key, &args.out).await?;
            copied.push((object.key, size));
        }
    }
    if copied.is_empty() {
        bail!("no files found at {url}");
    }
    let total: u64 = copied.iter().map(|(_, size)| size).sum();
    if ctx.out.is_json() {
        let files: Vec<_> = copied.iter().map(|(name, size)| json!({ "name": name, "bytes": size })).collect();
        return ctx.out.value(&json!({ "url": url, "files": files, "bytes": total }));
    }
    ctx.out.line(format!("{} ({}) copied to {}", plural(copied.len() as u64, "file"), bytes(total), args.out.display()))
}

fn open(url: &str) -> Result<Store> {
    if let Some(dir) = missing_dir(url) {
        bail!("directory {} does not exist", dir.display());
    }
    Store::open(url).with_context(|| format!("failed to open {url}"))
}

/// Fails if `dir` has files that are not listed in `expected`.
///
/// A build reads the whole directory, so leftover files would bring back rows that were deleted from the source.
fn ensure_no_other_files(dir: &Path, expected: &[String]) -> Result<()> {
    let expected: BTreeSet<PathBuf> = expected.iter().map(|name| dir.join(name)).collect();
    match list_files(dir)?.iter().find(|file| !expected.contains(*file)) {
        Some(other) => {
            bail!("{} is not part of the source; empty the destination or choose another one", other.display())
        }
        None => Ok(()),
    }
}

/// Downloads one object to a temporary name and renames it when complete. Returns its size in bytes.
async fn download(store: &Store, key: &str, dir: &Path) -> Result<u64> {
    let tag_before = store.etag(key).await?;
    let size = store.size(key).await?.ok_or_else(|| anyhow!("{key} was deleted during the download; try again"))?;
    let path = dir.join(key);
    let name = key.rsplit('/').next().unwrap_or(key);
    let partial_path = path.with_file_name(format!(".{name}.part"));
    let failed = || format!("failed to write {}", partial_path.display());
    fs::create_dir_all(path.parent().unwrap_or(dir)).with_context(failed)?;
    let mut file = File::create(&partial_path).with_context(failed)?;
    let mut done = 0;
    while done < size {
        let chunk = store.get_range(key, done..(done + CHUNK_BYTES).min(size)).await?;
        if chunk.is_empty() {
            bail!("{key} was truncated during the download");
        }
        done += chunk.len() as u64;
        let written = tokio::task::spawn_blocking(move || file.write_all(&chunk).map(|()| file));
        file = written.await?.with_context(failed)?;
    }
    if tag_before.is_none() || store.etag(key).await? != tag_before {
        bail!("{key} changed during the download; try again");
    }
    fs::rename(&partial_path, &path).with_context(|| format!("failed to write {}", path.display()))?;
    Ok(done)
}
