//! Distributed builds: each machine builds one shard, and a final step assembles the version.
//!
//! ```text
//! machine 0 ──► builds/<id>/shard-0000/… and .json ┐
//! machine 1 ──► builds/<id>/shard-0001/… and .json ├──► finish: sequence number, copies, manifest ──► versions/<version>/
//! …                                                ┘
//! ```
//! Each machine reads the whole source and keeps only its shard's rows, since reading is cheap compared with sorting
//! and writing. The version's path depends on the content of all shards, so the shards are uploaded to a temporary
//! path, and the final step copies them within object storage.
//!
//! Every step is idempotent and can be retried on any machine: the same build ID yields the same version. A machine
//! that was presumed dead may still be running, so the first writer of each object wins.

use std::{fmt, pin::pin, slice, str::FromStr, sync::Arc};

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;
use store::Store;
use types::Timestamp;

use super::{
    Build, Built, Error, ProgressFn, cancellable,
    publish::{announce, clean_up, new_manifest, put_manifest, upload},
    shards::WrittenShards,
};
use crate::{
    ContentDigest, Manifest, Repository, VersionId, layout,
    manifest::{Builder, ShardEntry},
    random::random_id,
};

/// The ID of a distributed build, unique within its dataset: 1 to 63 lowercase letters, digits and dashes. The caller
/// chooses it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuildId(String);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid build ID {text:?}: expected 1 to 63 lowercase letters, digits and dashes")]
pub struct BuildIdError {
    text: String,
}

/// A completed shard of a distributed build.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    pub entry: ShardEntry,
    /// Number of source rows in this shard, including dropped duplicates.
    pub rows: u64,
    /// Digest of all source rows as this machine read them. Absent in parts written by older releases.
    #[serde(default)]
    source: Option<ContentDigest>,
    /// The attempt that wrote the files. Two attempts at the same shard do not produce identical bytes.
    attempt: String,
}

/// The manifest values, such as the sequence number, that the first call of [`Build::finish`] chose for a build. The
/// rest of the manifest is deterministic.
#[derive(Debug, Serialize, Deserialize)]
struct FinishPlan {
    sequence: u32,
    parent: Option<VersionId>,
    now: Timestamp,
    builder: Builder,
}

#[derive(Debug, Serialize, Deserialize)]
struct Finished {
    version: VersionId,
}

impl Build {
    /// Builds one shard and uploads it for [`Build::finish`].
    ///
    /// If the shard already exists, returns it unchanged. Among concurrent attempts, the first to complete wins.
    /// Returns [`Error::Cancelled`] if `stop` completes first.
    pub async fn run_part(
        self,
        shard: u16,
        id: &BuildId,
        repository: &Repository,
        on_progress: ProgressFn,
        stop: impl Future<Output = ()>,
    ) -> Result<Part, Error> {
        if shard >= self.shards {
            return Err(Error::NoSuchShard { shard, total: self.shards });
        }
        let store = repository.store();
        let mut stop = pin!(stop);
        if let Some(part) = cancellable(stop.as_mut(), read_part(store, id, shard)).await? {
            return Ok(part);
        }
        let dir = self.create_temp_dir(repository)?;
        let build = Arc::new(self);
        let (WrittenShards { shards, rows, source }, dir) =
            cancellable(stop.as_mut(), build.prepare(Some(shard), dir, &on_progress)).await?;
        let entry = shards.into_iter().next().ok_or(Error::Panicked)?;
        let uploaded_part = Part { entry, rows, source: Some(source), attempt: random_id() };
        let key = |shard, name: &str| layout::part_file(&id.0, shard, &uploaded_part.attempt, name);
        let uploaded = upload(store, slice::from_ref(&uploaded_part.entry), dir.path(), key, &on_progress, stop).await;
        // Removing many files can block.
        let _ = tokio::task::spawn_blocking(move || drop(dir)).await;
        let files = layout::attempt(&id.0, shard, &uploaded_part.attempt);
        if let Err(error) = uploaded {
            clean_up(store, &files).await;
            return Err(error);
        }
        let is_first = store.put_new(&layout::part(&id.0, shard), to_json(&uploaded_part)).await?;
        let existing = if is_first { None } else { read_part(store, id, shard).await? };
        // If a response was lost and the write retried, the existing part is our own.
        let existing = existing.filter(|existing| existing.attempt != uploaded_part.attempt);
        if existing.is_some() {
            clean_up(store, &files).await;
        }
        // If the build finished meanwhile, its cleanup has already run and missed these files.
        if matches!(store.size(&layout::finished(&id.0)).await, Ok(Some(_))) {
            clean_up(store, &layout::build(&id.0)).await;
        }
        Ok(existing.unwrap_or(uploaded_part))
    }

    /// Assembles the uploaded shards into a version. Repeated calls return the same version.
    ///
    /// Returns [`Error::PartMissing`] if a shard has not been built.
    pub async fn finish(self, id: &BuildId, repository: &Repository) -> Result<Built, Error> {
        let store = repository.store();
        let (key, should_announce) = (layout::finished(&id.0), self.announce);
        let manifest = match read_json(store, &key).await? {
            Some(Finished { version }) => repository.manifest(&version).await?,
            None => match self.assemble(id, repository).await {
                Ok(manifest) => {
                    store.put(&key, to_json(&Finished { version: manifest.version })).await?;
                    manifest
                }
                // Another machine may have finished meanwhile and removed the parts.
                Err(error) => match read_json(store, &key).await {
                    Ok(Some(Finished { version })) => repository.manifest(&version).await?,
                    _ => return Err(error),
                },
            },
        };
        let announced = if should_announce { Some(announce(repository, manifest.version).await?) } else { None };
        clean_up(store, &layout::build(&id.0)).await;
        Ok(Built { manifest, announced })
    }

    async fn assemble(self, id: &BuildId, repository: &Repository) -> Result<Manifest, Error> {
        let store = repository.store();
        let (mut shards, mut attempts, mut rows, mut source) = (Vec::new(), Vec::new(), 0, None);
        for shard in 0..self.shards {
            let missing = || Error::PartMissing { build: id.clone(), shard, total: self.shards };
            let part = read_part(store, id, shard).await?.ok_or_else(missing)?;
            if let Some(digest) = part.source
                && *source.get_or_insert(digest) != digest
            {
                return Err(Error::SourcesDiffer { build: id.clone(), shard });
            }
            rows += part.rows;
            shards.push(part.entry);
            attempts.push(part.attempt);
        }
        let content_digest: ContentDigest = shards.iter().map(|shard| shard.content_digest).sum();
        let FinishPlan { sequence, parent, now, builder } = self.plan_finish(id, &content_digest, repository).await?;
        let version = VersionId::new(sequence, &content_digest);
        let build = Self { now, builder, ..self };
        let manifest = new_manifest(
            &build,
            WrittenShards { shards, rows, source: source.unwrap_or_default() },
            parent,
            version,
            content_digest,
        );
        for (shard, attempt) in manifest.shards.iter().zip(&attempts) {
            for file in &shard.files {
                let from = layout::part_file(&id.0, shard.index, attempt, &file.name);
                store.copy(&from, &layout::file(version, shard.index, &file.name)).await?;
            }
        }
        put_manifest(repository, &manifest).await?;
        Ok(manifest)
    }

    /// Allocates a sequence number, or reuses the one from an earlier attempt.
    async fn plan_finish(
        &self,
        id: &BuildId,
        digest: &ContentDigest,
        repository: &Repository,
    ) -> Result<FinishPlan, Error> {
        let (store, key) = (repository.store(), layout::finish_plan(&id.0));
        loop {
            if let Some(plan) = read_json(store, &key).await? {
                return Ok(plan);
            }
            let parent = repository.announcement().await?.target();
            let record = json!({ "builder": self.builder, "at_ms": self.now, "content_digest": digest, "build": id.0 });
            let sequence = repository.reserve_sequence(&record.to_string()).await?;
            let plan = FinishPlan { sequence, parent, now: self.now, builder: self.builder.clone() };
            if store.put_new(&key, to_json(&plan)).await? {
                return Ok(plan);
            }
        }
    }
}

async fn read_part(store: &Store, id: &BuildId, shard: u16) -> Result<Option<Part>, Error> {
    let part: Option<Part> = read_json(store, &layout::part(&id.0, shard)).await?;
    Ok(part.filter(|part| part.entry.index == shard))
}

async fn read_json<T: DeserializeOwned>(store: &Store, key: &str) -> Result<Option<T>, Error> {
    let found = store.get_optional(key).await?;
    let parsed = found.map(|bytes| serde_json::from_slice(&bytes)).transpose();
    parsed.map_err(|source| Error::InvalidRecord { key: key.to_owned(), source })
}

fn to_json(record: &impl Serialize) -> Bytes {
    serde_json::to_vec(record).expect("strings and numbers always serialize").into()
}

impl FromStr for BuildId {
    type Err = BuildIdError;

    fn from_str(text: &str) -> Result<Self, BuildIdError> {
        let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        match (1..=63).contains(&text.len()) && text.bytes().all(is_allowed) {
            true => Ok(Self(text.to_owned())),
            false => Err(BuildIdError { text: text.to_owned() }),
        }
    }
}

impl fmt::Display for BuildId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}
