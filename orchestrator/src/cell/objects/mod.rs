//! Reads and writes the objects of a moving tenant.

mod key;
mod mutable;
mod rule_failures;
mod write;

use std::{cell::LazyCell, collections::BTreeSet};

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use protocol::v1;
use scheduling::{Alerts, Phase, State};
use service::budget::{Account, Charge};
use store::Store;
use tonic::Status;
use types::Digest;

use super::{Cell, MoveId, storage_failure};
use crate::low_priority::decoding;
use key::ObjectKey;

/// Maximum number of object keys per request or response.
pub(super) const MAX_KEYS: usize = 1_000;
const MAX_PART_BYTES: usize = 256 << 10;
/// Maximum number of objects that one call reads at a time. Each is held in memory.
const CONCURRENT_READS: usize = 8;
/// Maximum number of concurrent requests for the sizes of objects.
pub(super) const CONCURRENT_STATS: usize = 32;

impl Cell {
    pub(crate) async fn stat_objects(
        &self,
        request: v1::StatObjectsRequest,
    ) -> Result<v1::StatObjectsResponse, Status> {
        let id = MoveId::parse(request.id)?;
        let (_, state) = self.current_state().await?;
        let is_target = id.check(&state, |phase| phase.is_owner() || phase.is_importing())?.phase.is_importing();
        let keys = select_keys(&id, request.keys, (!is_target).then_some(&state))?;
        if is_target {
            self.deletions.wait_for_batch().await;
        }
        let with_checksums = request.with_checksums;
        let stats = stream::iter(keys).map(|key| stat(&self.store, key, with_checksums));
        let stats = stats.buffered(if with_checksums { CONCURRENT_READS } else { CONCURRENT_STATS });
        let stats: Vec<_> = stats.try_collect().await?;
        Ok(v1::StatObjectsResponse { objects: stats.into_iter().flatten().collect() })
    }

    pub(crate) async fn read_objects(
        &self,
        request: v1::ReadObjectsRequest,
    ) -> Result<BoxStream<'static, Result<v1::ObjectPart, Status>>, Status> {
        let id = MoveId::parse(request.id)?;
        let (_, state) = self.current_state().await?;
        id.check(&state, Phase::is_owner)?;
        let (keys, store) = (select_keys(&id, request.keys, Some(&state))?, self.store.clone());
        let objects = stream::iter(keys).map(move |key| read(store.clone(), key)).buffered(CONCURRENT_READS);
        let parts = objects.map_ok(|object| stream::iter(object.into_iter().flat_map(split).map(Ok)));
        Ok(parts.try_flatten().boxed())
    }
}

/// Validates the object keys in a request, and returns the keys to process.
///
/// If the tenant is leaving this cell, pass the current state as `source` to restrict the result to objects that the
/// tenant uses. Other keys are skipped rather than rejected, because their corpus may have been removed since the
/// caller's last export.
fn select_keys(id: &MoveId, keys: Vec<String>, source: Option<&State>) -> Result<Vec<String>, Status> {
    if keys.len() > MAX_KEYS {
        return Err(too_many_keys());
    }
    // Pending alerts may need the manifests of deleted corpora.
    let alerts = source.and_then(|state| state.alerts(&id.tenant));
    let for_alerts = LazyCell::new(|| alerts.into_iter().flat_map(Alerts::manifests).collect::<BTreeSet<_>>());
    let mut selected = Vec::new();
    for key in keys {
        let parsed = ObjectKey::parse(&key, &id.tenant)?;
        if source.is_none_or(|state| parsed.is_used_by(state, &id.tenant))
            || matches!(parsed, ObjectKey::Manifest(digest) if for_alerts.contains(&digest))
        {
            selected.push(key);
        }
    }
    Ok(selected)
}

fn too_many_keys() -> Status {
    Status::invalid_argument(format!("the request names more than {MAX_KEYS} objects; split it into smaller requests"))
}

async fn stat(store: &Store, key: String, with_checksum: bool) -> Result<Option<v1::ObjectStat>, Status> {
    if with_checksum {
        return Ok(read(store.clone(), key).await?.map(|(stat, ..)| stat));
    }
    let bytes = store.size(&key).await.map_err(storage_failure)?;
    Ok(bytes.map(|bytes| v1::ObjectStat { key, bytes, sha256: Vec::new() }))
}

/// Reads an object and computes its checksum. Returns `None` if the object does not exist.
async fn read(store: Store, key: String) -> Result<Option<(v1::ObjectStat, Bytes, Charge)>, Status> {
    let Some(content) = store.get_optional(&key).await.map_err(storage_failure)? else { return Ok(None) };
    let memory = Account::current().charge_now(content.len());
    decoding(content.len(), move || {
        let sha256 = Digest::of(&content).as_bytes().to_vec();
        Some((v1::ObjectStat { key, bytes: content.len() as u64, sha256 }, content, memory))
    })
    .await
}

/// Splits an object into parts for streaming. Always returns at least one part.
fn split((stat, content, memory): (v1::ObjectStat, Bytes, Charge)) -> impl Iterator<Item = v1::ObjectPart> {
    let mut start = Some(stat);
    (0..content.len().max(1)).step_by(MAX_PART_BYTES).map(move |offset| {
        let _memory = &memory;
        let end = content.len().min(offset + MAX_PART_BYTES);
        v1::ObjectPart { start: start.take(), data: content[offset..end].to_vec() }
    })
}

#[cfg(test)]
mod tests {
    use store::keys;

    use super::*;
    use crate::testing::fixtures::{manifest, state_with_alerts};

    #[test]
    fn source_serves_the_objects_of_pending_alerts() {
        let (state, needed) = state_with_alerts("red");
        let id = MoveId { tenant: "red".parse().unwrap(), epoch: 2 };
        let requested = needed.iter().cloned().chain([keys::manifest(&manifest("red", 0))]).collect();
        assert_eq!(select_keys(&id, requested, Some(&state)).unwrap(), needed);
    }
}
