//! Stores the objects of a tenant that is moving to this cell.
//!
//! Objects named by a digest are shared between tenants, so two rules keep an import from damaging them. First,
//! manifests and rulesets must match the digest in their key, and are never replaced. Second, file hashes, change
//! times and identities are replaced only if no other tenant uses the object and it is unchanged since the move
//! controller read its checksum.

use std::{collections::BTreeMap, pin::pin, time::Duration};

use bytes::Bytes;
use corpus::Manifest;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use protocol::{ConvertError, v1};
use scheduling::Phase;
use service::budget::{self, Charge};
use tonic::Status;
use types::{Digest, RulesetArtifact};

use super::{
    MAX_KEYS, MAX_PART_BYTES,
    key::ObjectKey,
    mutable::{self, Outcome},
    too_many_keys,
};
use crate::{
    cell::{Cell, MoveId, parse_digest, storage_failure},
    low_priority::decoding,
};

const MAX_OBJECT_BYTES: usize = 1 << 30;
/// The owner of the objects' charges. No tenant can have this name.
const OWNER: &str = "(moves)";
const MEMORY_WAIT: Duration = Duration::from_secs(300);
/// Maximum number of objects that one call writes at a time.
const CONCURRENT_WRITES: usize = 16;

/// An object whose parts have all arrived.
struct Received {
    key: String,
    kind: ObjectKey,
    sha256: Digest,
    content: Bytes,
    _memory: Charge,
}

/// Preconditions for overwriting existing objects. They apply to file hashes, ctimes and identities.
struct Conditions {
    overwrite: bool,
    /// The checksum that each object had when the move controller last read it, by object key. `None` means that the
    /// object did not exist.
    expected: BTreeMap<String, Option<Digest>>,
}

impl Conditions {
    fn parse(overwrite: bool, expected: Vec<v1::ObjectStat>) -> Result<Self, Status> {
        if expected.len() > MAX_KEYS {
            return Err(too_many_keys());
        }
        let parse = |v1::ObjectStat { key, sha256, .. }| {
            let sha256 = (!sha256.is_empty()).then(|| parse_digest("expected.sha256", &sha256));
            Ok((key, sha256.transpose()?))
        };
        Ok(Self { overwrite, expected: expected.into_iter().map(parse).collect::<Result<_, ConvertError>>()? })
    }
}

impl Cell {
    pub(crate) async fn write_objects(
        &self,
        requests: impl Stream<Item = Result<v1::WriteObjectsRequest, Status>> + Send,
    ) -> Result<v1::WriteObjectsResponse, Status> {
        self.replica.ensure_leader().await?;
        let mut requests = pin!(requests);
        let v1::WriteObjectsRequest { id, overwrite, part, expected } = requests.try_next().await?.unwrap_or_default();
        let (id, conditions) = (&MoveId::parse(id)?, &Conditions::parse(overwrite, expected)?);
        self.check_importing(id)?;
        self.deletions.wait_for_batch().await;

        let rest = requests.map(|request| Ok(request?.part.ok_or_else(ConvertError::missing("part"))?));
        let parts = stream::iter(part).map(Ok).chain(rest).boxed();
        let objects = stream::try_unfold(parts, |mut parts| async move {
            Ok::<_, Status>(self.receive(id, &mut parts).await?.map(|object| (object, parts)))
        });
        let writes = objects.map_ok(|object| async move {
            let key = object.key.clone();
            Ok::<_, Status>((key, self.write(id, object, conditions).await?))
        });
        let mut writes = writes.try_buffer_unordered(CONCURRENT_WRITES).boxed();
        let mut response = v1::WriteObjectsResponse::default();
        while let Some((key, outcome)) = writes.try_next().await? {
            match outcome {
                Outcome::Written => response.written += 1,
                Outcome::Kept => response.kept += 1,
                Outcome::Conflict => response.conflicts.push(key),
            }
        }
        Ok(response)
    }

    fn check_importing(&self, id: &MoveId) -> Result<(), Status> {
        self.replica.view.read(|state| id.check(state, |phase| phase == Phase::Importing).map(drop))
    }

    /// Reads the parts of the next object. Returns `None` at the end of the stream.
    async fn receive(
        &self,
        id: &MoveId,
        parts: &mut stream::BoxStream<'_, Result<v1::ObjectPart, Status>>,
    ) -> Result<Option<Received>, Status> {
        let Some(mut part) = parts.try_next().await? else { return Ok(None) };
        let v1::ObjectStat { key, bytes, sha256 } = part.start.take().ok_or_else(ConvertError::missing("start"))?;
        let (kind, sha256) = (ObjectKey::parse(&key, &id.tenant)?, parse_digest("sha256", &sha256)?);
        let invalid = |problem: String| Status::invalid_argument(format!("the object {key} {problem}"));
        let size = usize::try_from(bytes).ok().filter(|size| *size <= MAX_OBJECT_BYTES);
        let size = size.ok_or_else(|| invalid(format!("exceeds the limit of {} KiB", MAX_OBJECT_BYTES >> 10)))?;
        // Each object has its own account, so that it waits for the call's earlier objects instead of overdrawing.
        let account = budget::process().account(OWNER).with_max_wait(MEMORY_WAIT);
        let memory = account.charge(size).await.map_err(admission::busy)?;
        let wrong_size = || invalid(format!("does not have its declared size of {bytes} bytes"));
        let mut content = Vec::with_capacity(size);
        loop {
            if part.data.len() > MAX_PART_BYTES {
                return Err(invalid(format!("has a part that exceeds the limit of {MAX_PART_BYTES} bytes")));
            }
            content.extend_from_slice(&part.data);
            if content.len() as u64 >= bytes {
                break;
            }
            let next = parts.try_next().await?.filter(|part| part.start.is_none() && !part.data.is_empty());
            part = next.ok_or_else(wrong_size)?;
        }
        if content.len() as u64 > bytes {
            return Err(wrong_size());
        }
        Ok(Some(Received { key, kind, sha256, content: content.into(), _memory: memory }))
    }

    /// Verifies and stores an object.
    async fn write(&self, id: &MoveId, object: Received, conditions: &Conditions) -> Result<Outcome, Status> {
        let Received { key, kind, sha256, content, _memory } = object;
        let verified = decoding(content.len(), move || verify(kind, sha256, &content).map(|()| content)).await?;
        let content = verified.map_err(|problem| Status::data_loss(format!("the object {key} {problem}")))?;
        let is_mutable = matches!(kind, ObjectKey::Hashes(_) | ObjectKey::Ctimes(_) | ObjectKey::Identities);
        let expected = conditions.expected.get(&key).copied();
        let replaces = is_mutable && conditions.overwrite && expected != Some(None);
        if replaces {
            self.replica.ensure_leader().await?; // under another leader, the tenant may be served already
        }
        self.check_importing(id)?;
        let is_shared = is_mutable && self.replica.view.read(|state| kind.is_shared(state, &id.tenant));
        let store = &self.store;
        let outcome = match expected {
            _ if is_shared && matches!(kind, ObjectKey::Hashes(_)) => {
                return mutable::add_hashes(store, &key, content).await;
            }
            Some(expected) if is_mutable && !is_shared => {
                mutable::swap(store, &key, expected.filter(|_| replaces), content).await
            }
            // Older controllers send no conditions.
            None if replaces && !is_shared => store.put(&key, content).await.map(|()| Outcome::Written),
            _ => store.put_new(&key, content).await.map(|is_new| if is_new { Outcome::Written } else { Outcome::Kept }),
        };
        outcome.map_err(storage_failure)
    }
}

/// Checks an object against its checksum and against the digest in its key.
fn verify(kind: ObjectKey, sha256: Digest, content: &[u8]) -> Result<(), &'static str> {
    if Digest::of(content) != sha256 {
        return Err("does not match its checksum; send it again");
    }
    let matches_key = match kind {
        _ if cfg!(test) => true, // the simulator's objects are placeholders
        ObjectKey::Manifest(digest) => Manifest::decode(&digest, content).is_ok(),
        ObjectKey::Ruleset(digest) => serde_json::from_slice::<RulesetArtifact>(content)
            .is_ok_and(|artifact| artifact.validate().is_ok() && artifact.digest() == digest),
        ObjectKey::Attempt | ObjectKey::Hashes(_) | ObjectKey::Ctimes(_) | ObjectKey::Identities => true,
        // Readers verify these objects, and rebuild damaged ones.
        ObjectKey::Catalog(_) | ObjectKey::Index(_) | ObjectKey::ReportRecord => true,
    };
    if matches_key { Ok(()) } else { Err("is corrupt; repair it in the source cell before moving the tenant") }
}
