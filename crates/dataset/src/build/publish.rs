//! Publishes a version to object storage: first its files, then the manifest, then the announcement.

use std::{
    error::Error as _,
    ops::ControlFlow,
    path::Path,
    pin::pin,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};

use serde_json::json;
use store::Store;
use tracing::warn;

use super::{Build, BuildProgress, Error, ProgressFn, Value, shards::WrittenShards};
use crate::{
    AnnounceOutcome, ContentDigest, KeyLoss, Manifest, Repository, VersionId, layout,
    manifest::{FORMAT, ShardEntry, Source},
};

/// A published version.
#[derive(Clone, Debug)]
pub struct Built {
    pub manifest: Manifest,
    /// The outcome of the announcement, or `None` if none was requested.
    pub announced: Option<AnnounceOutcome>,
    /// Set if the version has lost over half of the keys.
    pub key_loss: Option<KeyLoss>,
    /// Total size of the source files that were read. 0 for [`Build::finish`], which reads no source files.
    pub source_bytes_read: u64,
}

/// Uploads and publishes a version. `stop` is ignored once the upload is complete.
pub(super) async fn publish(
    repository: &Repository,
    build: &Build,
    written: WrittenShards,
    parent: Option<VersionId>,
    dir: &Path,
    on_progress: &ProgressFn,
    stop: impl Future<Output = ()>,
) -> Result<Built, Error> {
    let WrittenShards { shards, rows, source_bytes_read, .. } = written;
    let content_digest: ContentDigest = shards.iter().map(|shard| shard.content_digest).sum();
    let record = json!({
        "at_ms": build.now,
        "builder": build.builder,
        "content_digest": content_digest,
        "input": build.input_digest(),
    });
    let sequence = repository.reserve_sequence(&record.to_string()).await?;
    let manifest = new_manifest(build, shards, rows, parent, VersionId::new(sequence, &content_digest), content_digest);
    let (store, version) = (repository.store(), manifest.version);
    let key = |shard, name: &str| layout::file(version, shard, name);
    let mut published = upload(store, &manifest.shards, dir, key, on_progress, stop).await;
    if published.is_ok() {
        published = put_manifest(repository, &manifest).await;
    }
    if let Err(error) = published {
        clean_up(store, &layout::version(version)).await;
        return Err(error);
    }
    Ok(Built { source_bytes_read, ..conclude(repository, manifest, build.announce).await? })
}

/// Removes files that belong to no version. A failure only wastes space, so it is logged and does not fail the build.
pub(super) async fn clean_up(store: &Store, dir: &str) {
    if let Err(error) = store.remove_dir(dir).await {
        let reason = error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"));
        warn!(
            folder = dir,
            reason, "failed to remove unused files from the dataset's storage; delete them to free the space"
        );
    }
}

pub(super) fn new_manifest(
    build: &Build,
    shards: Vec<ShardEntry>,
    rows: u64,
    parent: Option<VersionId>,
    version: VersionId,
    content_digest: ContentDigest,
) -> Manifest {
    let keys = shards.iter().map(|shard| shard.keys).sum();
    let (key_column, value_column) = match &build.value {
        Value::Column(column) => (build.key.clone(), Some(column.clone())),
        Value::Json | Value::Columns(_) => (build.key.clone(), None),
        Value::Record { .. } => ("key".to_owned(), Some("value".to_owned())),
    };
    Manifest {
        format: FORMAT,
        dataset: build.name.clone(),
        version,
        parent,
        created_at_ms: build.now,
        builder: build.builder.clone(),
        source: Source {
            files: build.sources.iter().map(|source| source.path.display().to_string()).collect(),
            key_column,
            value_column,
            rows,
            duplicate_rows: rows - keys,
            marked_dirs: build.marked_dirs(),
        },
        key_prefix: build.key_prefix.clone(),
        keys,
        bytes: shards.iter().map(|shard| shard.bytes).sum(),
        content_digest,
        shards,
    }
}

/// Uploads the files of `shards`. `key` maps a shard index and file name to an object key.
///
/// Returns [`Error::Cancelled`] if `stop` completes first. After any error no upload is in flight, so the caller can
/// safely clean up.
pub(super) async fn upload(
    store: &Store,
    shards: &[ShardEntry],
    dir: &Path,
    key: impl Fn(u16, &str) -> String,
    on_progress: &ProgressFn,
    stop: impl Future<Output = ()>,
) -> Result<(), Error> {
    let total = shards.iter().map(ShardEntry::file_bytes).sum();
    let (done, cancelled) = (AtomicU64::new(0), AtomicBool::new(false));
    let progress = |bytes: u64| {
        let done = done.fetch_add(bytes, Ordering::Relaxed) + bytes;
        on_progress(BuildProgress::Upload { done, total });
        if cancelled.load(Ordering::Relaxed) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    let mut uploading = pin!(async {
        for shard in shards {
            for file in &shard.files {
                let path = dir.join(shard.dir_name()).join(&file.name);
                store.put_file(&key(shard.index, &file.name), &path, progress).await?;
            }
        }
        Ok::<_, Error>(())
    });
    tokio::select! {
        biased;
        uploaded = &mut uploading => return uploaded,
        () = stop => cancelled.store(true, Ordering::Relaxed),
    }
    // Wait instead of dropping the future, or an in-flight object could appear after the cleanup.
    let _ = uploading.await;
    Err(Error::Cancelled)
}

/// Writes the manifest, which commits the version.
pub(super) async fn put_manifest(repository: &Repository, manifest: &Manifest) -> Result<(), Error> {
    let (store, version) = (repository.store(), manifest.version);
    let (key, json) = (layout::manifest(version), manifest.to_json());
    let is_new = store.put_new(&key, json.clone().into()).await?;
    // The existing manifest may be our own, if the write succeeded but its response was lost and the write was retried.
    if !is_new && store.get(&key).await? != json {
        return Err(Error::VersionExists { version });
    }
    // A concurrent prune may have treated this build as abandoned. Either the prune sees the manifest, or this build
    // sees the prune's removal marker.
    let is_being_removed = store.size(&layout::removal_marker(version)).await?.is_some();
    // Also count the files. A prune may have deleted some of them, and then its own marker, while we were still
    // uploading the rest.
    let stored = store.list(&layout::version(version)).await?.len();
    let expected = 1 + manifest.shards.iter().map(|shard| shard.files.len()).sum::<usize>();
    if is_being_removed || stored < expected {
        store.remove(&key).await?;
        return Err(Error::Pruned { version });
    }
    Ok(())
}

/// Checks a committed version for a key loss, and announces it if `should_announce`.
pub(super) async fn conclude(
    repository: &Repository,
    manifest: Manifest,
    should_announce: bool,
) -> Result<Built, Error> {
    let version = manifest.version;
    let not_announced = |source| Error::NotAnnounced { version, source: Box::new(source) };
    if !should_announce {
        let key_loss = repository.key_loss(&manifest).await.map_err(not_announced)?;
        return Ok(Built { manifest, announced: None, key_loss, source_bytes_read: 0 });
    }
    let (outcome, key_loss) = repository.announce_built(version).await.map_err(not_announced)?;
    Ok(Built { manifest, announced: Some(outcome), key_loss, source_bytes_read: 0 })
}
