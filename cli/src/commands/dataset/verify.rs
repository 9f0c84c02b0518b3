//! `dragnet dataset verify`: checks the integrity of every shard of a version.

use std::{ops::ControlFlow, path::PathBuf};

use anyhow::{Context as _, Result};
use dataset::{FetchOptions, FetchProgress, Manifest, Repository, VersionId};
use serde_json::json;
use tempfile::TempDir;

use super::{open, progress::Bar, resolve_version};
use crate::{
    commands::Context,
    render::{bytes, plural},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Checks the manifest, each file's size and SHA-256 (in chunks of 4 MiB), the number and digest of the records, and that \
each record is in the right hash slot and can be looked up. A remote dataset is first downloaded to the temporary \
directory, one shard at a time.

Examples:
  dragnet dataset verify file:///srv/datasets/packages
  dragnet dataset verify s3://bucket/packages --version 000006-77aa01c3")]
pub struct Args {
    /// Dataset URL: file:///absolute/path or s3://bucket/path
    url: String,
    /// Version to verify [default: the pinned or announced version]
    #[arg(long)]
    version: Option<VersionId>,
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let repository = open(&args.url)?;
    let version = resolve_version(&repository, args.version).await?;
    let manifest = repository.manifest(&version).await?;
    for entry in &manifest.shards {
        let local = local_shard(&repository, &manifest, entry.index, ctx.out.is_json()).await?;
        let (dir, entry, manifest) = (local.dir.clone(), entry.clone(), manifest.clone());
        let bar = Bar::new(ctx.out.is_json());
        tokio::task::spawn_blocking(move || {
            let total = entry.file_bytes().saturating_add(entry.bytes);
            dataset::verify::shard(&dir, &manifest, &entry, &mut |increment| {
                bar.add("verifying", increment, total);
                ControlFlow::Continue(())
            })
        })
        .await?
        .with_context(|| format!("version {version} at {} is damaged", args.url))?;
    }
    if ctx.out.is_json() {
        return ctx.out.value(&json!({
            "version": version, "ok": true, "keys": manifest.keys, "file_bytes": manifest.file_bytes(),
            "content_digest": manifest.content_digest,
        }));
    }
    let shards = plural(manifest.shards.len() as u64, "shard");
    let (keys, size) = (plural(manifest.keys, "key"), bytes(manifest.file_bytes()));
    ctx.out.line(format!("version {version} is intact: {keys}, {size} in {shards}"))
}

/// A shard on the local disk.
pub(super) struct LocalShard {
    pub(super) dir: PathBuf,
    /// The download directory, which is deleted on drop.
    _downloaded: Option<TempDir>,
}

/// Returns a shard's local directory, downloading the shard first if the dataset is remote.
pub(super) async fn local_shard(
    repository: &Repository,
    manifest: &Manifest,
    shard: u16,
    json: bool,
) -> Result<LocalShard> {
    if let Some(dir) = repository.local_shard(manifest.version, shard) {
        return Ok(LocalShard { dir, _downloaded: None });
    }
    let downloaded = TempDir::with_prefix("dragnet-").context("failed to create a temporary directory")?;
    let target = downloaded.path().join(manifest.version.to_string());
    let entry = &manifest.shards[usize::from(shard)];
    let (bar, total) = (Bar::new(json), entry.file_bytes());
    let fetch = FetchOptions {
        progress: std::sync::Arc::new(move |arrived: FetchProgress| bar.add("fetching", arrived.bytes(), total)),
        ..FetchOptions::default()
    };
    repository.fetch(manifest, &[shard], &target, &fetch).await?;
    Ok(LocalShard { dir: target.join(entry.dir_name()), _downloaded: Some(downloaded) })
}
