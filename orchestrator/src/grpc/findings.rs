//! Streams findings objects to clients that can reach the leader but not the object storage, such as a laptop behind a
//! port-forward.
//!
//! The client identifies a hunt and segment, and the leader derives the key from its state. No other object can be read
//! this way, and storage credentials never leave the leader. Each stream buffers one chunk, and fetches the next only
//! after the client has consumed it.

use std::time::Duration;

use futures::{Stream, stream};
use protocol::{ConvertError, client, v1};
use scheduling::State;
use store::Store;
use tokio::{sync::Semaphore, time::timeout};
use tonic::Status;
use types::{CorpusId, LeaseId, Name, RulesetId, RulesetKey, RulesetVersion, SegmentOrdinal};

use super::{gate, lookup};

/// Size of each streamed chunk of a findings object. Far below the gRPC message limit, but large enough to amortize the
/// round trip to storage.
const CHUNK_BYTES: u64 = 256 << 10;
/// Maximum number of concurrent chunk reads for all clients. Bounds memory at 8 x 256 KiB and limits the leader's load.
const MAX_CONCURRENT_READS: usize = 8;
static READ_PERMITS: Semaphore = Semaphore::const_new(MAX_CONCURRENT_READS);
/// Timeout for one storage request. Healthy storage responds much sooner.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// A stored findings object.
pub(super) struct Object {
    /// The object's storage key.
    pub(super) key: String,
    pub(super) ruleset: RulesetKey,
    pub(super) corpus: Name,
}

/// Returns the findings object that `request` identifies.
///
/// An object that a rescan or a compaction has replaced stays available until garbage collection, because a client may
/// have listed it just before.
pub(super) fn find(state: &State, request: v1::ReadFindingsRequest) -> Result<Object, Status> {
    let v1::ReadFindingsRequest { tenant, corpus, ruleset, corpus_id, ruleset_id, segment, object } = request;
    gate::check_read(state, &tenant)?;
    let object = object.ok_or_else(ConvertError::missing("object"))?;
    let lease: LeaseId = object.lease.ok_or_else(ConvertError::missing("lease"))?.into();
    let (version, segment) = (RulesetVersion(object.version), SegmentOrdinal(segment));
    let corpus_id = lookup::corpus(state, &tenant, &corpus, corpus_id)?;
    let ruleset_id = lookup::ruleset(state, &tenant, &ruleset, ruleset_id)?;
    let current = corpus_id.zip(ruleset_id).and_then(|(corpus_id, ruleset_id)| {
        let (corpus, ruleset) = (&state.corpus(corpus_id)?.key, &state.ruleset(ruleset_id)?.key);
        let found = state.coverage(corpus_id, ruleset_id)?.findings_of(segment);
        let is_current = found.is_some_and(|found| (found.version, found.lease) == (version, lease));
        let is_replaced = is_replaced(state, (corpus_id, ruleset_id), segment, version, lease);
        ((is_current || is_replaced) && corpus.tenant == ruleset.tenant).then(|| Object {
            key: store::keys::findings(ruleset, version, corpus, segment, lease),
            ruleset: ruleset.clone(),
            corpus: corpus.name.clone(),
        })
    });
    current
        .ok_or_else(|| Status::not_found("these findings do not exist or have been replaced; list the findings again"))
}

/// Returns whether a segment's result is newer than the attempt with this version and lease.
pub(super) fn is_replaced(
    state: &State,
    (corpus_id, ruleset_id): (CorpusId, RulesetId),
    segment: SegmentOrdinal,
    version: RulesetVersion,
    lease: LeaseId,
) -> bool {
    let (Some(corpus), Some(coverage)) = (state.corpus(corpus_id), state.coverage(corpus_id, ruleset_id)) else {
        return false;
    };
    match coverage.findings_of(segment) {
        Some(found) => (version, lease.index) < (found.version, found.lease.index),
        None => corpus.segment(segment).is_some() || corpus.dropped().contains(segment.0),
    }
}

/// Streams an object in chunks.
///
/// Fails immediately if the object is missing or the storage is unreachable. A later error is the stream's last item.
pub(super) async fn read(
    store: Store,
    key: String,
) -> Result<impl Stream<Item = Result<v1::ReadFindingsResponse, Status>> + Send, Status> {
    let object_bytes = with_timeout(&key, store.size(&key)).await?;
    let missing = || Status::not_found(format!("the object {key} is missing from the object storage"));
    let object_bytes = object_bytes.ok_or_else(missing)?;
    Ok(stream::try_unfold(0, move |from| {
        let (store, key) = (store.clone(), key.clone());
        async move {
            if from >= object_bytes {
                return Ok(None);
            }
            let to = object_bytes.min(from + CHUNK_BYTES);
            // The semaphore is never closed.
            let _permit = READ_PERMITS.acquire().await.map_err(|error| Status::internal(error.to_string()))?;
            let chunk = with_timeout(&key, store.get_range(&key, from..to)).await?;
            if chunk.len() as u64 != to - from {
                return Err(Status::data_loss(format!("the object {key} is truncated")));
            }
            Ok(Some((v1::ReadFindingsResponse { chunk: chunk.into(), object_bytes }, to)))
        }
    }))
}

pub(super) async fn with_timeout<T>(
    key: &str,
    reading: impl Future<Output = Result<T, store::Error>>,
) -> Result<T, Status> {
    let Ok(read) = timeout(READ_TIMEOUT, reading).await else {
        return Err(client::failing(format!("timed out reading {key} from the object storage")));
    };
    read.map_err(|error| {
        let reason = format!("failed to read {key} from the object storage: {}", error.summary());
        tracing::warn!(%error, key, "failed to read an object for a client");
        if error.is_retryable() { client::failing(reason) } else { Status::permission_denied(reason) }
    })
}
