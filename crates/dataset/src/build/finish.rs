//! The final step of a distributed build, which assembles the uploaded shards into a version.

use std::{
    future::ready,
    sync::atomic::{AtomicBool, Ordering},
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use serde_json::json;
use store::Store;
use types::{Digest, Timestamp};

use super::{
    Build, BuildId, Built, Error, Part,
    distributed::{Finished, read_json, read_part, to_json},
    part::common_input,
    publish::{conclude, new_manifest, put_manifest},
};
use crate::{ContentDigest, Manifest, Repository, VersionId, layout, manifest::Builder};

/// Maximum number of concurrent storage requests. On Azure, this also limits memory use to about 320 MiB, because
/// objects are copied by downloading and uploading them. Elsewhere, copies need no local memory.
const MAX_REQUESTS: usize = 8;

/// The manifest values that could differ between attempts to finish a build, such as the sequence number. The first
/// call of [`Build::finish`] stores these values, so that retries write the same manifest.
#[derive(Debug, Serialize, Deserialize)]
struct FinishPlan {
    sequence: u32,
    parent: Option<VersionId>,
    now: Timestamp,
    builder: Builder,
}

impl Build {
    /// Assembles the uploaded shards into a dataset version. Repeated calls return the same version.
    ///
    /// Returns [`Error::PartMissing`] if a shard has not been built. Also fails unless all shards were built with the
    /// same options and from the same source. If the build requires a stable source, that source must match
    /// [`Build::listing`].
    pub async fn finish(self, id: &BuildId, repository: &Repository) -> Result<Built, Error> {
        self.check_options()?;
        let should_announce = self.announce;
        let manifest = match id.version(repository).await? {
            Some(version) => repository.manifest(&version).await?,
            None => match self.assemble(id, repository).await {
                Ok(manifest) => {
                    let record = to_json(&Finished { version: manifest.version });
                    repository.store().put(&layout::finished(id.as_str()), record).await?;
                    manifest
                }
                // Another machine may have finished meanwhile and removed the parts.
                Err(error) => match id.version(repository).await {
                    Ok(Some(version)) => repository.manifest(&version).await?,
                    _ => return Err(error),
                },
            },
        };
        let built = conclude(repository, manifest, should_announce).await?;
        id.discard_parts(repository).await;
        Ok(built)
    }

    async fn assemble(self, id: &BuildId, repository: &Repository) -> Result<Manifest, Error> {
        let store = repository.store();
        let parts = self.read_parts(store, id).await?;
        self.check_parts(id, &parts)?;
        let content_digest: ContentDigest = parts.iter().map(|part| part.entry.content_digest).sum();
        let FinishPlan { sequence, parent, now, builder } =
            self.plan_finish(id, content_digest, common_input(&parts), repository).await?;
        let version = VersionId::new(sequence, &content_digest);
        copy_files(store, id, &parts, version).await?;
        let rows = parts.iter().map(|part| part.rows).sum();
        let marked_dirs = parts.iter().map(|part| part.marked_dirs).max().unwrap_or(0);
        let (shards, partitions): (_, Vec<_>) = parts.into_iter().map(|part| (part.entry, part.partition)).unzip();
        let mut manifest = new_manifest(&Self { now, builder, ..self }, shards, rows, parent, version, content_digest);
        // Describe the source from the parts, not from a listing. Every attempt must write the same manifest, and some
        // attempts do not list the source.
        manifest.source.files = partitions.into_iter().flatten().flat_map(|partition| partition.files).collect();
        manifest.source.marked_dirs = marked_dirs;
        put_manifest(repository, &manifest).await?;
        Ok(manifest)
    }

    /// Reads the completion record of each shard. Checks that each shard was built with the same options as `self`.
    async fn read_parts(&self, store: &Store, id: &BuildId) -> Result<Vec<Part>, Error> {
        let read = |shard| async move {
            let missing = || Error::PartMissing { build: id.clone(), shard, total: self.shards };
            let part = read_part(store, id, shard).await?.ok_or_else(missing)?;
            self.check_part(id, &part).map(|()| part)
        };
        stream::iter(0..self.shards).map(read).buffered(MAX_REQUESTS).try_collect().await
    }

    /// Chooses the new version's sequence number, or reuses the choice of an earlier attempt to finish the build.
    async fn plan_finish(
        &self,
        id: &BuildId,
        digest: ContentDigest,
        input: Option<Digest>,
        repository: &Repository,
    ) -> Result<FinishPlan, Error> {
        let (store, key) = (repository.store(), layout::finish_plan(id.as_str()));
        loop {
            if let Some(plan) = read_json(store, &key).await? {
                return Ok(plan);
            }
            let parent = repository.announcement().await?.target();
            let record = json!({
                "at_ms": self.now,
                "build": id.as_str(),
                "builder": self.builder,
                "content_digest": digest,
                "input": input,
            });
            let sequence = repository.reserve_sequence(&record.to_string()).await?;
            let plan = FinishPlan { sequence, parent, now: self.now, builder: self.builder.clone() };
            if store.put_new(&key, to_json(&plan)).await? {
                return Ok(plan);
            }
        }
    }
}

/// Copies the uploaded shard files into the directory of `version`. After an error, starts no more copies and waits for
/// the running copies to end.
async fn copy_files(store: &Store, id: &BuildId, parts: &[Part], version: VersionId) -> Result<(), Error> {
    let mut keys = Vec::new();
    for Part { entry, attempt, .. } in parts {
        for file in &entry.files {
            let from = layout::part_file(id.as_str(), entry.index, attempt, &file.name);
            keys.push((from, layout::file(version, entry.index, &file.name)));
        }
    }
    let has_failed = &AtomicBool::new(false);
    let copy = |(from, to): (String, String)| async move {
        if has_failed.load(Ordering::Relaxed) {
            return Ok(());
        }
        store.copy(&from, &to).await.inspect_err(|_| has_failed.store(true, Ordering::Relaxed))
    };
    let results = stream::iter(keys).map(copy).buffer_unordered(MAX_REQUESTS);
    Ok(results.fold(Ok(()), |first, result| ready(first.and(result))).await?)
}
