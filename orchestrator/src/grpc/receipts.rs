//! The `Receipts` service, which lists the files that were not fully scanned (exceptions). The exceptions come from the
//! replicated state, and their file names and rule failures come from object storage.
//!
//! Only the names of affected files leave the leader, never a whole manifest. A stream reads one segment at a time. If
//! an object cannot be read, the error is reported for that segment and the stream continues.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use auth::identity::Role;
use corpus::Manifest;
use findings::RuleFailureRecord;
use futures::{Stream, StreamExt as _, stream};
use protocol::v1::{self, receipts_server};
use scheduling::State;
use store::{Store, keys};
use tokio::{sync::Semaphore, time::timeout};
use tonic::{Request, Response, Status};
use types::LeaseId;

use super::{
    gate,
    views::{self, HuntFilter, ResultId},
};
use crate::{auth::admit, node::Node};

/// Maximum size of one segment's list of rule failures (gaps), about 150,000 entries. A longer list is truncated and
/// reported as incomplete.
const MAX_GAP_BYTES: u64 = 32 << 20;
/// Allows 2 concurrent segment reads across all callers. Each read decodes at most 32 MiB of rule failures.
static READ_PERMITS: Semaphore = Semaphore::const_new(2);
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for listing a hunt's objects. It is long, because a hunt has one object per segment and the storage lists
/// only 1,000 per request.
const LIST_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl receipts_server::Receipts for Service {
    type ReadExceptionsStream = Pin<Box<dyn Stream<Item = Result<v1::ReadExceptionsResponse, Status>> + Send>>;

    async fn read_exceptions(
        &self,
        request: Request<v1::ReadExceptionsRequest>,
    ) -> Result<Response<Self::ReadExceptionsStream>, Status> {
        let (caller, v1::ReadExceptionsRequest { tenant, ruleset, corpus, with_gaps }) = admit(request)?;
        let (_, state) = gate::read_snapshot(&self.0, &tenant).await?;
        let gaps_withheld = with_gaps && caller.role() == Some(Role::Viewer);
        let with_gaps = with_gaps && !gaps_withheld;
        if with_gaps {
            self.0
                .read_audit
                .record_read(caller.audit_action("Receipts/ReadExceptions"), &tenant, &ruleset, &corpus)
                .await?;
        }
        let filter = HuntFilter { tenant: &tenant, ruleset: &ruleset, corpus: &corpus };
        let mut results = filter.with_exceptions(&state);
        if with_gaps {
            results.extend(filter.with_findings(&state));
        }
        results.sort_unstable_by_key(|&(corpus, segment, ruleset)| (corpus, ruleset, segment));
        results.dedup();
        let reader = Reader { store: self.0.storage.store.clone(), with_gaps, listings: BTreeMap::new(), outage: None };
        let segments =
            stream::unfold((reader, state, results.into_iter()), |(mut reader, state, mut results)| async move {
                loop {
                    let result_id = results.next()?;
                    if let Some(message) = reader.segment(&state, result_id).await {
                        return Some((message, (reader, state, results)));
                    }
                }
            });
        let first = v1::ReadExceptionsResponse { gaps_withheld, ..v1::ReadExceptionsResponse::default() };
        let messages = stream::iter([first]).chain(segments).map(Ok);
        // End with an error on shutdown, so that the client does not mistake a truncated list for a complete one.
        let stop = self.0.stop.clone();
        let stopped = stream::iter([stop.clone()]).filter_map(|stop| async move {
            stop.is_cancelled().then(|| Err(Status::unavailable("the leader is shutting down")))
        });
        Ok(Response::new(messages.take_until(stop.cancelled_owned()).chain(stopped).boxed()))
    }
}

/// The result of listing one hunt's objects in storage.
#[derive(Default)]
struct Listing {
    is_empty: bool,
    /// The sizes of the stored lists of rule failures. The outer key is the segment. The inner key is the lease of the
    /// job that wrote the list.
    gaps: BTreeMap<u32, BTreeMap<LeaseId, u64>>,
}

struct Reader {
    store: Store,
    with_gaps: bool,
    /// Cached listings, keyed by storage prefix.
    listings: BTreeMap<String, Listing>,
    /// The error from a storage outage. Once it is set, later segments fail immediately instead of each waiting for a
    /// timeout.
    outage: Option<String>,
}

impl Reader {
    /// Returns details about the files in a segment that were not fully scanned. Returns `None` if there are no such
    /// files.
    async fn segment(&mut self, state: &State, result_id: ResultId) -> Option<v1::ReadExceptionsResponse> {
        let segment = views::exceptions(state, self.store.url(), result_id, self.with_gaps)?;
        let mut message = v1::ReadExceptionsResponse::default();
        let mut errors = BTreeSet::new();
        if self.with_gaps {
            errors.extend(self.add_gaps(state, result_id, &mut message.gaps).await.err());
        }
        let excepted: BTreeSet<u32> = segment.files.iter().map(|excepted| excepted.file).collect();
        let corpus = state.corpus(result_id.0)?;
        if !message.gaps.is_empty() {
            let gone: BTreeSet<u32> = corpus.gone_of(result_id.1).map(|file| file.0).collect();
            message.gaps.retain(|gap| excepted.contains(&gap.file) || !gone.contains(&gap.file));
        }
        let archives = segment.archives.iter().map(|archive| archive.file);
        let files: BTreeSet<u32> = message.gaps.iter().map(|gap| gap.file).chain(excepted).chain(archives).collect();
        if !files.is_empty() {
            match self.manifest(&corpus.segment(result_id.1)?.manifest).await {
                Ok(manifest) => {
                    let name = |file: &u32| Some((*file, manifest.files.get(*file as usize)?.key.clone()));
                    message.names = files.iter().filter_map(name).collect();
                }
                // The manifest was lost and a listing has replaced the segment. The file names cannot be recovered, so
                // report no error.
                Err(_) if corpus.is_all_gone(result_id.1) && self.outage.is_none() => {}
                Err(error) => errors.extend([error]),
            }
        }
        message.error = errors.into_iter().collect::<Vec<_>>().join("; ");
        message.segment = Some(segment);
        (!files.is_empty() || !message.error.is_empty()).then_some(message)
    }

    /// Appends the segment's rule failures to `gaps`. On error, some of the failures may already have been appended.
    async fn add_gaps(
        &mut self,
        state: &State,
        result_id: ResultId,
        gaps: &mut Vec<v1::RuleGap>,
    ) -> Result<(), String> {
        let (corpus_id, segment, ruleset_id) = result_id;
        let hunt = || {
            let coverage = state.coverage(corpus_id, ruleset_id)?;
            let (corpus, ruleset) = (state.corpus(corpus_id)?, state.ruleset(ruleset_id)?);
            Some((&corpus.key, &ruleset.key, coverage, coverage.done_version(segment)?))
        };
        let Some((corpus, ruleset, coverage, version)) = hunt() else { return Ok(()) };
        let findings = coverage.findings_of(segment);
        let version = findings.as_ref().map_or(version, |findings| findings.version);
        let prefix = keys::attempts(ruleset, version, corpus);
        let listing = self.listing(&prefix).await?;
        if listing.is_empty && findings.is_some() {
            return Err(format!("the objects in {prefix} are missing from the object storage"));
        }
        let written = listing.gaps.get(&segment.0);
        // The state records the committed lease only for results with findings. For other results, use the latest
        // lease.
        let written = written.and_then(|written| match &findings {
            Some(findings) => written.get_key_value(&findings.lease),
            None => written.last_key_value(),
        });
        let Some((&lease, &bytes)) = written else {
            return match coverage.rule_failures_of(segment) {
                0 => Ok(()),
                _ => Err(format!("a list of rule failures is missing from {prefix} in the object storage")),
            };
        };
        let key = keys::rule_failures(ruleset, version, corpus, segment, lease);
        // The semaphore is never closed.
        let _permit = READ_PERMITS.acquire().await.map_err(|error| error.to_string())?;
        let store = self.store.clone();
        let object = self.request(&key, READ_TIMEOUT, store.get_range(&key, 0..bytes.min(MAX_GAP_BYTES))).await?;
        let is_truncated = bytes > MAX_GAP_BYTES;
        let lines =
            if is_truncated { object.iter().rposition(|byte| *byte == b'\n').unwrap_or(0) } else { object.len() };
        let decoded = tokio::task::spawn_blocking(move || RuleFailureRecord::decode(&object[..lines])).await;
        let decoded = decoded.map_err(|error| error.to_string())?;
        let decoded = decoded.map_err(|error| format!("the object {key} is damaged: {error}"))?;
        gaps.extend(decoded.into_iter().map(|RuleFailureRecord { file, rule, reason, .. }| v1::RuleGap {
            file,
            rule,
            why: reason,
        }));
        if is_truncated {
            return Err(format!("only the first {} MiB of the object {key} are shown", MAX_GAP_BYTES >> 20));
        }
        Ok(())
    }

    async fn listing(&mut self, prefix: &str) -> Result<&Listing, String> {
        if !self.listings.contains_key(prefix) {
            let store = self.store.clone();
            let objects = self.request(prefix, LIST_TIMEOUT, store.list(prefix)).await?;
            let mut listing = Listing { is_empty: objects.is_empty(), ..Listing::default() };
            for object in objects {
                if let Some(attempt) = keys::Attempt::parse(&object.key).filter(|attempt| !attempt.is_findings) {
                    listing.gaps.entry(attempt.segment.0).or_default().insert(attempt.lease, object.bytes);
                }
            }
            self.listings.insert(prefix.to_owned(), listing);
        }
        Ok(&self.listings[prefix])
    }

    async fn manifest(&mut self, digest: &types::Digest) -> Result<Manifest, String> {
        let (store, key) = (self.store.clone(), keys::manifest(digest));
        let object = self.request(&key, READ_TIMEOUT, store.get_optional(&key)).await?;
        let object = object.ok_or_else(|| format!("the object {key} is missing from the object storage"))?;
        Manifest::decode(digest, &object).map_err(|error| format!("the object {key} is damaged: {error}"))
    }

    /// Makes one request to the storage, unless an earlier request has failed.
    async fn request<T>(
        &mut self,
        key: &str,
        time_limit: Duration,
        request: impl Future<Output = Result<T, store::Error>>,
    ) -> Result<T, String> {
        if let Some(outage) = &self.outage {
            return Err(outage.clone());
        }
        let reason = match timeout(time_limit, request).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => error.summary(),
            Err(_) => format!("no response within {} s", time_limit.as_secs()),
        };
        tracing::warn!(key, reason, "failed to read the details of exceptions");
        Err(self.outage.insert(format!("the leader cannot read {key} in the object storage: {reason}")).clone())
    }
}
