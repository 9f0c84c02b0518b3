//! Reads the alerts of outbox entries from object storage.

mod ended;
mod items;
mod plan;
mod selection;
mod triage;

use std::{collections::HashSet, sync::Arc, time::Duration};

use bytes::Bytes;
use corpus::Manifest;
use findings::{Finding, FindingId};
use futures::{
    StreamExt as _,
    future::{BoxFuture, try_join, try_join_all},
    stream::FuturesOrdered,
};
use objects::pool;
use scheduling::{Cursor, FindingsObject, OutboxEntry};
use store::{Store, keys};
use tokio::sync::Semaphore;
use types::{CorpusKey, RulesetKey, SegmentOrdinal};

use crate::Host;
pub(crate) use items::{Candidate, Content, Item, root_path};
pub(crate) use objects::ReadError;
pub(crate) use plan::ReadPlan;

const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum total [`weight`] of the objects that one `Reader` reads concurrently, across all destinations: 64 small
/// objects or 16 large ones. It bounds memory use.
const MAX_CONCURRENT_WEIGHT: u32 = 64;

enum DecodeError {
    Corrupt,
    /// A newer release wrote the object.
    Unsupported(String),
}

pub(crate) struct Reader {
    store: Store,
    budget: Semaphore,
    /// Limits the lane to one job in the decoding pool, so that a backlog leaves a thread for new files.
    decoding: Semaphore,
}

impl Reader {
    /// Returns one reader for each lane.
    pub(crate) fn for_lanes(store: Store) -> [Self; 2] {
        let budget = || Semaphore::new(MAX_CONCURRENT_WEIGHT as usize);
        [store.clone(), store].map(|store| Self { store, budget: budget(), decoding: Semaphore::new(1) })
    }

    /// Reads the outbox entries in `plan` concurrently, and calls `each` with the alerts of each entry, in order.
    pub(crate) async fn read(
        &self,
        host: &dyn Host,
        plan: ReadPlan,
        each: &mut (dyn FnMut(Vec<Item>) + Send),
    ) -> Result<(), ReadError> {
        if !plan.triage.is_empty() {
            each(Box::pin(triage::read(self, host, plan)).await?);
            return Ok(());
        }
        let mut reads: FuturesOrdered<BoxFuture<'_, _>> =
            plan.entries.iter().map(|entry| Box::pin(self.read_entry(&plan, entry)) as BoxFuture<'_, _>).collect();
        while let Some(items) = reads.next().await {
            each(items?);
        }
        Ok(())
    }

    async fn read_entry(&self, plan: &ReadPlan, entry: &Arc<OutboxEntry>) -> Result<Vec<Item>, ReadError> {
        let from = plan.from.max(Cursor::at(entry.sequence));
        let mut items = Vec::new();
        if let Some(object) = entry.findings.filter(|object| from.offset < object.findings) {
            items = self.read_findings(plan, entry, object, from).await?;
        }
        if plan.unscanned && !entry.unscanned.is_empty() {
            let (key, digest) = (keys::manifest(&entry.manifest), entry.manifest);
            let _permit = self.budget.acquire().await;
            let manifest = self.fetch(&key, move |bytes| decode_manifest(&digest, &bytes)).await?;
            items.extend(items::of_unscanned(plan, entry, manifest.as_ref(), &key, from));
        }
        Ok(items)
    }

    async fn read_findings(
        &self,
        plan: &ReadPlan,
        entry: &Arc<OutboxEntry>,
        object: FindingsObject,
        from: Cursor,
    ) -> Result<Vec<Item>, ReadError> {
        let relisted = Box::pin(self.read_relisted_ids(plan, entry)).await?;
        let weight = entry.objects().map(weight).sum::<u32>().min(MAX_CONCURRENT_WEIGHT);
        let _permit = self.budget.acquire_many(weight).await;
        let key = findings_key(plan, entry, entry.segment, &object);
        let mut previous = Vec::new();
        for object in &entry.previous {
            previous.push(Box::pin(self.read_ids(findings_key(plan, entry, entry.segment, object))));
        }
        let (known, bytes) = try_join(try_join_all(previous), Box::pin(self.get(&key))).await?;
        let known: HashSet<_> = known.into_iter().chain(relisted).flatten().collect();
        let selection = Arc::new(plan.selection_of(entry, known));
        let (shared, filter) = (Arc::clone(entry), Arc::clone(&plan.filter));
        let (matcher, hosts) = (Arc::clone(&plan.matcher), Arc::clone(&plan.hosts));
        let select = move |bytes| {
            // Separating same-name members here would shift the offsets that an older leader has stored.
            let mut findings = findings::decode_stored(bytes).map_err(decode_error)?;
            findings.iter_mut().for_each(|finding| matcher.override_severity(finding));
            findings.iter_mut().for_each(|finding| hosts.set_host(finding));
            Ok(items::of_findings(&shared, findings, &selection, &filter, from))
        };
        let items = self.decode(&key, bytes, select).await?;
        Ok(items.unwrap_or_else(|| vec![Item::lost(from, u64::from(object.findings - from.offset), &key)]))
    }

    /// Returns the IDs of the findings of each lost manifest whose files the entry's segment may hold.
    async fn read_relisted_ids(&self, plan: &ReadPlan, entry: &OutboxEntry) -> Result<Vec<Vec<FindingId>>, ReadError> {
        let mut reads = Vec::new();
        for (segment, object) in plan.relisted.get(&entry.sequence).into_iter().flatten() {
            let (key, weight) = (findings_key(plan, entry, *segment, object), weight(object));
            reads.push(Box::pin(async move {
                let _permit = self.budget.acquire_many(weight).await;
                self.read_ids(key).await
            }));
        }
        try_join_all(reads).await
    }

    /// Returns the IDs of the findings in a previous result.
    async fn read_ids(&self, key: String) -> Result<Vec<FindingId>, ReadError> {
        let ids =
            |bytes| Ok(findings::decode(bytes).map_err(decode_error)?.iter().map(Finding::id).collect::<Vec<_>>());
        // If a previous result is lost, treat its findings as new. Duplicate alerts are better than missed ones.
        Ok(self.fetch(&key, ids).await?.unwrap_or_default())
    }

    /// Reads and decodes an object. Returns `None` if it is missing or corrupt.
    async fn fetch<T: Send + 'static>(
        &self,
        key: &str,
        decode: impl Fn(Bytes) -> Result<T, DecodeError> + Clone + Send + 'static,
    ) -> Result<Option<T>, ReadError> {
        let bytes = Box::pin(self.get(key)).await?;
        self.decode(key, bytes, decode).await
    }

    /// Decodes the result of reading an object. A corrupt object is read a second time. Returns `None` if the object is
    /// missing or still corrupt.
    async fn decode<T: Send + 'static>(
        &self,
        key: &str,
        mut content: Option<Bytes>,
        decode: impl Fn(Bytes) -> Result<T, DecodeError> + Clone + Send + 'static,
    ) -> Result<Option<T>, ReadError> {
        for is_retry in [false, true] {
            if is_retry {
                content = Box::pin(self.get(key)).await?;
            }
            let Some(bytes) = content.take() else { break };
            let decode = decode.clone();
            let _turn = self.decoding.acquire().await;
            // The first estimate is 0 for a manifest.
            let memory = pool::weigh(&bytes, findings::decoded_size).await.max(pool::weight(bytes.len()));
            let decoded = Box::pin(pool::run(memory, move || decode(bytes))).await;
            match decoded.map_err(|error| ReadError { key: key.to_owned(), reason: error.to_string() })? {
                Ok(value) => return Ok(Some(value)),
                Err(DecodeError::Unsupported(reason)) => return Err(ReadError { key: key.to_owned(), reason }),
                Err(DecodeError::Corrupt) => tracing::warn!(key, is_retry, "stored object is corrupt"),
            }
        }
        Ok(None)
    }

    /// Reads an object, or returns `None` if it is missing.
    ///
    /// Returns an error if the read fails or times out. Unmounted storage is also an error, and is not mistaken for a
    /// missing object. The store detects this case by checking for the cluster's marker object.
    async fn get(&self, key: &str) -> Result<Option<Bytes>, ReadError> {
        objects::within(READ_TIMEOUT, key, self.store.get_optional(key)).await
    }
}

/// Returns an object's share of [`MAX_CONCURRENT_WEIGHT`]. The state records its findings, but not its bytes.
fn weight(object: &FindingsObject) -> u32 {
    object.findings.div_ceil(1_000).clamp(1, 4)
}

fn findings_key(plan: &ReadPlan, entry: &OutboxEntry, segment: SegmentOrdinal, object: &FindingsObject) -> String {
    let ruleset = RulesetKey { tenant: plan.tenant.clone(), name: entry.ruleset.clone() };
    let corpus = CorpusKey { tenant: plan.tenant.clone(), name: entry.corpus.clone() };
    keys::findings(&ruleset, object.version, &corpus, segment, object.lease)
}

fn decode_error(error: findings::Error) -> DecodeError {
    match error {
        findings::Error::Format { .. } => DecodeError::Unsupported(error.to_string()),
        _ => DecodeError::Corrupt,
    }
}

fn decode_manifest(digest: &types::Digest, bytes: &[u8]) -> Result<Manifest, DecodeError> {
    Manifest::decode(digest, bytes).map_err(|_| DecodeError::Corrupt)
}
