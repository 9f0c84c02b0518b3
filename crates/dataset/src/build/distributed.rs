//! Distributed builds: each machine builds one shard, and a final step assembles the version.
//!
//! ```text
//! machine 0 ──► builds/<id>/shard-0000/… and .json ┐
//! machine 1 ──► builds/<id>/shard-0001/… and .json ├──► finish: sequence number, copies, manifest ──► versions/<version>/
//! …                                                ┘
//! ```
//! If the source is partitioned, each machine reads only its own directory. Otherwise, each machine reads the whole
//! source and keeps only its shard's rows.
//!
//! The version's path depends on the content of all shards. The shards are therefore uploaded to a temporary path, and
//! the final step copies them within object storage.
//!
//! Every step is idempotent and can be retried on any machine: the same build ID yields the same version. A machine
//! that was presumed dead may still be running, so the first writer of each object wins.

use std::{fmt, pin::pin, slice, str::FromStr, sync::Arc};

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use store::Store;

use super::{
    Build, Error, Part, ProgressFn, cancellable,
    publish::{clean_up, upload},
    shards::WrittenShards,
    unchanged::input_of,
};
use crate::{Repository, VersionId, layout, random::random_id};

/// The ID of a distributed build, unique within its dataset: 1 to 63 lowercase letters, digits and dashes. The caller
/// chooses it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuildId(String);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid build ID {text:?}: expected 1 to 63 lowercase letters, digits and dashes")]
pub struct BuildIdError {
    text: String,
}

/// A stored record that names the version produced by a distributed build.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Finished {
    pub(super) version: VersionId,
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
        self.check_options()?;
        if shard >= self.shards {
            return Err(Error::NoSuchShard { shard, total: self.shards });
        }
        let store = repository.store();
        let mut stop = pin!(stop);
        if let Some(part) = cancellable(stop.as_mut(), self.existing_part(shard, id, repository)).await? {
            return Ok(part);
        }
        let dir = self.create_temp_dir(repository)?;
        let build = Arc::new(self);
        let (WrittenShards { shards, rows, source, source_bytes_read }, dir) =
            cancellable(stop.as_mut(), build.prepare(Some(shard), dir, &on_progress)).await?;
        let entry = shards.into_iter().next().ok_or(Error::Panicked)?;
        let uploaded_part = Part { source, ..build.new_part(entry, rows, random_id()) };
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
        // The existing part may be our own, if the write succeeded but its response was lost and the write was retried.
        let existing = existing.filter(|existing| existing.attempt != uploaded_part.attempt);
        if existing.is_some() {
            clean_up(store, &files).await;
        }
        // If the build finished meanwhile, its cleanup has already run and missed these files.
        if matches!(store.size(&layout::finished(&id.0)).await, Ok(Some(_))) {
            id.discard_parts(repository).await;
        }
        let part = existing.unwrap_or(uploaded_part);
        build.check_part(id, &part)?;
        Ok(Part { source_bytes_read, ..part })
    }

    /// Returns the shard's completion record if an earlier attempt has already built the shard. Fails if the earlier
    /// attempt used a different source or different options.
    async fn existing_part(&self, shard: u16, id: &BuildId, repository: &Repository) -> Result<Option<Part>, Error> {
        if let Some(part) = read_part(repository.store(), id, shard).await? {
            return self.check_part(id, &part).map(|()| Some(part));
        }
        // Compare inputs only if the source must be stable. Otherwise, its listing may legitimately differ between
        // machines.
        let Some(input) = self.stable_listing().and(self.input_digest()) else { return Ok(None) };
        let Some(version) = id.version(repository).await? else { return Ok(None) };
        if input_of(repository, version).await? != Some(input) {
            return Err(Error::BuildIdReused { build: id.clone(), version });
        }
        if !self.partitioned {
            return Ok(None); // the manifest does not have the number of duplicate rows in each shard
        }
        let entry = repository.manifest(&version).await?.shards.into_iter().nth(shard.into());
        Ok(entry.map(|entry| {
            let rows = entry.keys; // a partitioned source has no duplicates
            self.new_part(entry, rows, String::new())
        }))
    }
}

impl BuildId {
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the version that this build produced, or `None` if it has not finished.
    pub async fn version(&self, repository: &Repository) -> Result<Option<VersionId>, Error> {
        let finished: Option<Finished> = read_json(repository.store(), &layout::finished(&self.0)).await?;
        Ok(finished.map(|finished| finished.version))
    }

    /// Removes the shards that were uploaded for this build. A failure is only logged.
    pub async fn discard_parts(&self, repository: &Repository) {
        clean_up(repository.store(), &layout::build(&self.0)).await;
    }
}

pub(super) async fn read_part(store: &Store, id: &BuildId, shard: u16) -> Result<Option<Part>, Error> {
    let part: Option<Part> = read_json(store, &layout::part(&id.0, shard)).await?;
    Ok(part.filter(|part| part.entry.index == shard))
}

pub(super) async fn read_json<T: DeserializeOwned>(store: &Store, key: &str) -> Result<Option<T>, Error> {
    let found = store.get_optional(key).await?;
    let parsed = found.map(|bytes| serde_json::from_slice(&bytes)).transpose();
    parsed.map_err(|source| Error::InvalidRecord { key: key.to_owned(), source })
}

pub(super) fn to_json(record: &impl Serialize) -> Bytes {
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
