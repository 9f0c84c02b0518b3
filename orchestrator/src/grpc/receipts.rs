//! The `Receipts` service, which lists the files that were not fully scanned (exceptions). The exceptions come from the
//! replicated state, and their file names and rule failures come from object storage.
//!
//! Only the names of affected files leave the leader, never a whole manifest. A stream reads one batch of segments at a
//! time. If an object cannot be read, the error is reported for that segment and the stream continues.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::Pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use auth::identity::Role;
use corpus::Manifest;
use findings::RuleFailureRecord;
use futures::{Stream, StreamExt as _, future::join_all, stream};
use objects::pool;
use protocol::v1::{self, receipts_server};
use scheduling::State;
use service::budget::Account;
use store::{Store, keys};
use tokio::{sync::Semaphore, task::JoinSet, time::timeout};
use tonic::{Request, Response, Status};
use tracing::Instrument as _;
use types::LeaseId;

use super::{
    footprint, gate,
    redact::Redactor,
    views::{self, HuntFilter, ResultId},
};
use crate::{auth::admit, node::Node};

/// Maximum size of one segment's list of rule failures (gaps), about 150,000 entries. A longer list is truncated and
/// reported as incomplete.
const MAX_GAP_BYTES: u64 = 32 << 20;
/// Maximum number of segments that a stream reads at once. A batch also ends once its lists of rule failures reach
/// `BATCH_GAP_BYTES`.
const BATCH_SEGMENTS: usize = 32;
const BATCH_GAP_BYTES: u64 = 4 << 20;
/// The MiB that all callers together may read at once: 2 of the largest lists of rule failures, or 64 smaller objects.
/// A manifest counts as 1 MiB.
static READ_BUDGET: Semaphore = Semaphore::const_new(64);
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
        results.retain(|(.., id)| !Redactor::new(&caller).withholds(&state, *id));
        if with_gaps {
            results.extend(filter.with_findings(&state));
        }
        results.sort_unstable_by_key(|&(corpus, segment, ruleset)| (corpus, ruleset, segment));
        results.dedup();
        // The objects of the hunts are listed to find their rule failures.
        let listings = if with_gaps { footprint::segments(results.len()) } else { 0 };
        admission::reserve(size_of_val(results.as_slice()) + listings).await?;
        let segments = Reader::new(self.0.storage.store.clone(), with_gaps).into_stream(state.clone(), results);
        let segments = segments.map(move |mut message| {
            message.segment = message.segment.map(|segment| Redactor::new(&caller).exceptions(&state, segment));
            message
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

/// A stored list of rule failures.
struct GapList {
    key: String,
    bytes: u64,
}

/// A segment that may have files that were not fully scanned.
struct Candidate {
    result_id: ResultId,
    segment: v1::SegmentExceptions,
    gap_list: Result<Option<GapList>, String>,
}

impl Candidate {
    /// Estimates the memory for the segment's rule failures, as text and as messages, and for the names of its files.
    fn memory(&self) -> usize {
        let list = self.gap_list.as_ref().ok().and_then(Option::as_ref);
        let list_bytes = usize::try_from(list.map_or(0, |list| list.bytes.min(MAX_GAP_BYTES))).unwrap_or_default();
        3 * list_bytes + 256 * (self.segment.files.len() + self.segment.archives.len())
    }
}

struct Reader {
    store: Store,
    with_gaps: bool,
    /// Cached listings, keyed by storage prefix.
    listings: BTreeMap<String, Listing>,
    /// The error from a storage outage. Once it is set, later segments fail immediately instead of each waiting for a
    /// timeout.
    outage: OnceLock<String>,
}

impl Reader {
    fn new(store: Store, with_gaps: bool) -> Self {
        Self { store, with_gaps, listings: BTreeMap::new(), outage: OnceLock::new() }
    }

    /// Streams the details of `results`, in order.
    ///
    /// The server stops polling the stream whenever its client stalls, even in the middle of a batch. Each batch is
    /// therefore read on its own task, so that a slow client holds no part of [`READ_BUDGET`].
    fn into_stream(
        self,
        state: State,
        results: Vec<ResultId>,
    ) -> impl Stream<Item = v1::ReadExceptionsResponse> + Send {
        let read_batch = |(mut reader, state, mut results): (Self, State, std::vec::IntoIter<ResultId>)| async move {
            let batch = reader.next_batch(&state, &mut results).await;
            let mut reads = Vec::new();
            // The stream has started, so it waits instead of failing.
            let account = Account::current().without_refusals();
            let memory = account.charge(batch.iter().map(Candidate::memory).sum()).await;
            for candidate in batch {
                reads.push(Box::pin(reader.segment(&state, candidate)));
            }
            let messages = join_all(reads).await;
            (!messages.is_empty()).then_some(((messages, memory), (reader, state, results)))
        };
        let batches = stream::unfold((self, state, results.into_iter()), move |rest| {
            let mut task = JoinSet::new();
            task.spawn(Account::current().scope(read_batch(rest)).in_current_span());
            async move { task.join_all().await.pop().flatten() }
        });
        // The closure keeps the batch's charge until its last message has been taken.
        batches.flat_map(|(messages, memory)| {
            stream::iter(messages.into_iter().flatten()).inspect(move |_| {
                let _memory = &memory;
            })
        })
    }

    /// Takes the next segments that have something to read or report. Returns none at the end of `results`.
    async fn next_batch(&mut self, state: &State, results: &mut std::vec::IntoIter<ResultId>) -> Vec<Candidate> {
        let (mut batch, mut gap_bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_SEGMENTS && gap_bytes < BATCH_GAP_BYTES {
            let Some(result_id) = results.next() else { break };
            let Some(segment) = views::exceptions(state, self.store.url(), result_id, self.with_gaps) else { continue };
            let gap_list = if self.with_gaps { self.find_gap_list(state, result_id).await } else { Ok(None) };
            match &gap_list {
                Ok(Some(list)) => gap_bytes += list.bytes,
                Ok(None) if segment.files.is_empty() && segment.archives.is_empty() => continue,
                Ok(None) | Err(_) => {}
            }
            batch.push(Candidate { result_id, segment, gap_list });
        }
        batch
    }

    /// Returns details about the files in a segment that were not fully scanned. Returns `None` if there are no such
    /// files.
    async fn segment(&self, state: &State, candidate: Candidate) -> Option<v1::ReadExceptionsResponse> {
        let Candidate { result_id, segment, gap_list } = candidate;
        let mut message = v1::ReadExceptionsResponse::default();
        let mut errors = BTreeSet::new();
        match gap_list {
            Ok(Some(list)) => errors.extend(self.add_gaps(list, &mut message.gaps).await.err()),
            Ok(None) => {}
            Err(error) => errors.extend([error]),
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
                Err(_) if corpus.is_all_gone(result_id.1) && self.outage.get().is_none() => {}
                Err(error) => errors.extend([error]),
            }
        }
        message.error = errors.into_iter().collect::<Vec<_>>().join("; ");
        message.segment = Some(segment);
        (!files.is_empty() || !message.error.is_empty()).then_some(message)
    }

    /// Returns the segment's stored list of rule failures, if it has one.
    async fn find_gap_list(&mut self, state: &State, result_id: ResultId) -> Result<Option<GapList>, String> {
        let (corpus_id, segment, ruleset_id) = result_id;
        let hunt = || {
            let coverage = state.coverage(corpus_id, ruleset_id)?;
            let (corpus, ruleset) = (state.corpus(corpus_id)?, state.ruleset(ruleset_id)?);
            Some((&corpus.key, &ruleset.key, coverage, coverage.done_version(segment)?))
        };
        let Some((corpus, ruleset, coverage, version)) = hunt() else { return Ok(None) };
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
                0 => Ok(None),
                _ => Err(format!("a list of rule failures is missing from {prefix} in the object storage")),
            };
        };
        Ok(Some(GapList { key: keys::rule_failures(ruleset, version, corpus, segment, lease), bytes }))
    }

    /// Appends the rule failures in `list` to `gaps`. On error, some of the failures may already have been appended.
    async fn add_gaps(&self, list: GapList, gaps: &mut Vec<v1::RuleGap>) -> Result<(), String> {
        let GapList { key, bytes } = list;
        let length = bytes.min(MAX_GAP_BYTES);
        let mebibytes = u32::try_from(length.div_ceil(1 << 20)).expect("the length is at most 32 MiB");
        let _permit = READ_BUDGET.acquire_many(mebibytes).await; // the semaphore is never closed
        let object = self.request(&key, READ_TIMEOUT, self.store.get_range(&key, 0..length)).await?;
        let is_truncated = bytes > MAX_GAP_BYTES;
        let lines =
            if is_truncated { object.iter().rposition(|byte| *byte == b'\n').unwrap_or(0) } else { object.len() };
        let decoded = pool::run(pool::weight(lines), move || RuleFailureRecord::decode(&object[..lines])).await;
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
            let objects = self.request(prefix, LIST_TIMEOUT, self.store.list(prefix)).await?;
            let mut listing = Listing { is_empty: objects.is_empty(), ..Listing::default() };
            for object in objects {
                if let Some(attempt) = keys::Attempt::parse(&object.key)
                    .filter(|attempt| attempt.output == keys::AttemptOutput::RuleFailures)
                {
                    listing.gaps.entry(attempt.segment.0).or_default().insert(attempt.lease, object.bytes);
                }
            }
            self.listings.insert(prefix.to_owned(), listing);
        }
        Ok(&self.listings[prefix])
    }

    async fn manifest(&self, digest: &types::Digest) -> Result<Manifest, String> {
        let key = keys::manifest(digest);
        let _permit = READ_BUDGET.acquire().await; // the semaphore is never closed
        let content = self.request(&key, READ_TIMEOUT, Box::pin(self.store.get_optional(&key))).await?;
        let decoded = objects::manifest(*digest).decode_in_pool(content).await;
        decoded.map_err(|error| error.summary())?.map_err(|loss| loss.to_string())
    }

    /// Makes one request to the storage, unless an earlier request has failed.
    async fn request<T>(
        &self,
        key: &str,
        time_limit: Duration,
        request: impl Future<Output = Result<T, store::Error>>,
    ) -> Result<T, String> {
        if let Some(outage) = self.outage.get() {
            return Err(outage.clone());
        }
        let reason = match timeout(time_limit, request).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => error.summary(),
            Err(_) => format!("no response within {} s", time_limit.as_secs()),
        };
        tracing::warn!(key, reason, "failed to read the details of exceptions");
        Err(self.outage.get_or_init(|| format!("the leader cannot read {key} in the object storage: {reason}")).clone())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use scheduling::{AttemptResult, Command, ScanDone, SegmentGrant, Stamp};
    use testbucket::Bucket;
    use testkit::asynchronous::eventually;
    use types::{CorpusId, Exception, FileOrdinal, RulesetId, SegmentOrdinal};

    use super::*;
    use crate::testing::fixtures::{SESSION, state_with};

    #[tokio::test]
    async fn manifests_are_read_concurrently_in_order_and_without_waiting_for_the_client() {
        let (mut state, corpus, ruleset) = (state_with(&[("red", 40)]), CorpusId(1), RulesetId(1));
        let results: Vec<_> = (0..40).map(|segment| (corpus, SegmentOrdinal(segment), ruleset)).collect();
        for (index, &(_, segment, _)) in (100..).step_by(2).zip(&results) {
            let grants = vec![SegmentGrant { session: SESSION, corpus, segment, rulesets: vec![ruleset] }];
            let done = ScanDone { excepted: vec![(FileOrdinal(0), Exception::TimedOut)], ..ScanDone::default() };
            let (lease, outcome) = (LeaseId { index, slot: 0 }, AttemptResult::Done(done));
            let settle = Command::SettleCompact { lease, outcome, others: Vec::new() };
            for (index, command) in (index..).zip([Command::GrantSegments { grants }, settle]) {
                state.apply(Stamp { index, at: state.now(), first_slot: 0 }, command);
            }
        }
        let dir = tempfile::tempdir().unwrap();
        let bucket = Bucket::new(dir.path());
        bucket.expect_concurrent_reads(BATCH_SEGMENTS);
        let budget = READ_BUDGET.available_permits();
        let mut messages = Reader::new(bucket.store(), false).into_stream(state, results).boxed();
        assert!(messages.next().now_or_never().is_none());
        let is_released = async || bucket.reads() == BATCH_SEGMENTS && READ_BUDGET.available_permits() == budget;
        eventually("the batch of a stalled client releases its budget", is_released).await;
        let messages: Vec<_> = messages.collect().await;
        assert!(messages.iter().all(|message| message.error.contains("is missing")), "{messages:?}");
        let ordinals = messages.into_iter().map(|message| message.segment.unwrap().segment.unwrap().ordinal);
        assert_eq!((ordinals.collect::<Vec<_>>(), bucket.reads()), ((0..40).collect(), 40));
    }
}
