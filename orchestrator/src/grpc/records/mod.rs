//! Answers `Reports/ReadReportHits` from the records of reports.

mod selection;

use std::{sync::Arc, time::Duration};

use futures::{
    StreamExt as _,
    future::{ready, try_join_all},
    stream::{self, BoxStream},
};
use protocol::{coverage::Subject::Contents, v1};
use scheduling::{AuditAction, RulesetState, State};
use service::budget::{self, Charge};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use types::{Digest, RulesetId, RulesetKey, Tenant, Timestamp};

use self::selection::Hits;
use super::{coverage, gate, outbound::parse_key, reports};
use crate::{
    auth::Caller,
    low_priority::run_blocking,
    node::Node,
    records::{Backlog, Record, Subject},
};

const MAX_WAIT: Duration = Duration::from_secs(10);
/// Number of reports whose records are loaded concurrently.
const CONCURRENT_REPORTS: usize = 4;

type Sender = mpsc::Sender<Result<v1::ReportHits, Status>>;

pub(super) async fn read(
    node: Arc<Node>,
    caller: &Caller,
    request: v1::ReadReportHitsRequest,
) -> Result<BoxStream<'static, Result<v1::ReportHits, Status>>, Status> {
    let (_, state) = gate::read_snapshot(&node, &request.tenant).await?;
    let tenant = request.tenant.parse::<Tenant>().map_err(|error| Status::invalid_argument(error.to_string()))?;
    if !matches!(request.sha256.len(), 0 | 32) {
        return Err(Status::invalid_argument("a SHA-256 must have 32 bytes"));
    }
    let ids = select(&state, &tenant, &request.report)?;
    if !request.without_hits {
        audit(&node, caller, tenant, &request).await?;
    }
    let wait = MAX_WAIT.min(Duration::from_millis(request.wait_ms.into()));
    let updating = request_updates(&node, &state, &ids, !request.report.is_empty());
    _ = timeout(wait, node.records.wait_for(&updating)).await;

    // Clients retry a refusal only if it comes before the first message.
    let memory = budget::charge(Box::pin(estimate(&node, &state, &ids, &request)).await?).await;
    let memory = memory.map_err(admission::busy)?;
    let stop = node.stop.clone();
    let (sender, messages) = mpsc::channel(1);
    // The stream itself drives this future, so it runs only as fast as the client reads, and ends with the stream.
    let produce = Box::pin(async move {
        if let Err(status) = send_all(&node, &request, &ids, memory, &sender).await {
            _ = sender.send(Err(status)).await;
        }
    });
    let produce = stream::once(produce).filter_map(|()| ready(None));
    Ok(stream::select(ReceiverStream::new(messages), produce).take_until(stop.cancelled_owned()).boxed())
}

/// Returns the memory for the largest of the records that are known. A named report's record is loaded for that.
async fn estimate(
    node: &Node,
    state: &State,
    ids: &[RulesetId],
    request: &v1::ReadReportHitsRequest,
) -> Result<usize, Status> {
    let mut largest = 0;
    for id in ids {
        let Some(subject) = Subject::new(state, *id) else { continue };
        let record = if request.report.is_empty() {
            node.records.cached(subject).unwrap_or_default()
        } else {
            node.records.get(subject).await.map_err(protocol::client::failing)?
        };
        largest = largest.max(selection::memory(subject, &record, request));
    }
    Ok(largest)
}

async fn send_all(
    node: &Node,
    request: &v1::ReadReportHitsRequest,
    ids: &[RulesetId],
    mut memory: Charge,
    sender: &Sender,
) -> Result<(), Status> {
    for ids in ids.chunks(CONCURRENT_REPORTS) {
        let mut loads = Vec::new();
        for id in ids {
            loads.push(Box::pin(Loaded::new(node, request, *id)));
        }
        for loaded in try_join_all(loads).await?.into_iter().flatten() {
            loaded.send(request, &mut memory, sender).await?;
        }
    }
    send(sender, v1::ReportHits { is_last: true, ..Default::default() }).await
}

async fn send(sender: &Sender, message: v1::ReportHits) -> Result<(), Status> {
    sender.send(Ok(message)).await.map_err(|_| Status::cancelled("the client disconnected"))
}

/// Returns the named report, or all of the tenant's, newest first.
fn select(state: &State, tenant: &Tenant, name: &str) -> Result<Vec<RulesetId>, Status> {
    if name.is_empty() {
        let mut ids: Vec<_> = state.reports(tenant).filter_map(|(ruleset, _)| state.ruleset_id(&ruleset.key)).collect();
        ids.reverse();
        return Ok(ids);
    }
    let key: RulesetKey = parse_key(Some(v1::Key { tenant: tenant.to_string(), name: name.to_owned() }))?;
    state.report(&key).map(|(id, ..)| vec![id]).ok_or_else(|| reports::no_such_report(&key))
}

/// Audits a read. Its filters may be secret, so only their digest is recorded.
async fn audit(
    node: &Node,
    caller: &Caller,
    tenant: Tenant,
    request: &v1::ReadReportHitsRequest,
) -> Result<(), Status> {
    let about = if request.report.is_empty() { "every report".to_owned() } else { request.report.clone() };
    let filters = Digest::of_parts([request.host.as_bytes(), request.sha256.as_slice(), request.value.as_bytes()]);
    let action = caller.audit_action("Reports/ReadReportHits").about_cluster(about).with_digest(filters);
    Box::pin(node.read_audit.record_inspection(AuditAction { tenant: Some(tenant), ..action })).await
}

/// Requests updates of stale records, and returns their reports. An idle report gets one only if it is read by name.
fn request_updates(node: &Node, state: &State, ids: &[RulesetId], is_named: bool) -> Vec<RulesetId> {
    let mut requested = Vec::new();
    for subject in ids.iter().filter_map(|id| Subject::new(state, *id)) {
        let record = node.records.cached(subject);
        let is_unsettled = record.as_ref().map_or(subject.report.record.is_none(), |record| !record.is_settled);
        if (is_named || is_unsettled || subject.ruleset.state == RulesetState::Active)
            && record.is_none_or(|record| is_unsettled || !node.records.backlog(subject, &record).is_done())
        {
            node.records.request(&node.jobs, subject.id);
            requested.push(subject.id);
        }
    }
    requested
}

/// Runs `work` on the hits of `record`. Large records take turns, because 32 busy threads would starve Raft's.
///
/// The lock blocks its thread. A stream that its client does not read is not polled, and would keep an async permit.
fn in_turn<T>(record: &Record, work: impl FnOnce() -> T) -> T {
    const MAX_SMALL_HITS: u64 = 5_000;
    static TURN: std::sync::Mutex<()> = std::sync::Mutex::new(());
    run_blocking(|| {
        let _turn = (record.hit_count() > MAX_SMALL_HITS).then(|| types::Lock::locked(&TURN));
        work()
    })
}

/// One report's record, with the state to which it is compared.
struct Loaded {
    id: RulesetId,
    state: State,
    now: Timestamp,
    record: Arc<Record>,
    backlog: Backlog,
    /// The message that precedes the hits.
    first: v1::ReportHits,
}

impl Loaded {
    /// Returns `None` if the report has just been deleted.
    async fn new(node: &Node, request: &v1::ReadReportHitsRequest, id: RulesetId) -> Result<Option<Self>, Status> {
        let (_, state) = node.replica.view.clone_state();
        let record = match Subject::new(&state, id) {
            Some(subject) => node.records.get(subject).await.map_err(protocol::client::failing)?,
            None => Arc::default(),
        };
        // This snapshot has every segment that the record knows.
        let (_, state) = node.replica.view.clone_state();
        gate::check_read(&state, &request.tenant)?;
        let Some(subject) = Subject::new(&state, id) else { return Ok(None) };
        let backlog = node.records.backlog(subject, &record);
        let now = node.replica.view.time();
        let (grade, affected_hosts) = in_turn(&record, || Hits::new(subject, &record, &backlog, now).summarize());
        let mut first = describe(subject, &record, &backlog, request);
        let verdict = if grade.is_some() {
            "seen"
        } else if first.omitted == 0 {
            Box::pin(verdict_without_hits(node, subject, &record, &backlog)).await?
        } else {
            "unknown"
        };
        (first.verdict, first.affected_hosts) = (verdict.to_owned(), affected_hosts);
        first.grade = grade.map(|grade| grade.name().to_owned()).unwrap_or_default();
        Ok(Some(Self { id, state, now, record, backlog, first }))
    }

    async fn send(
        self,
        request: &v1::ReadReportHitsRequest,
        memory: &mut Charge,
        sender: &Sender,
    ) -> Result<(), Status> {
        let Self { id, state, now, record, backlog, first } = self;
        let report = first.report.clone();
        send(sender, first).await?;
        let Some(subject) = Subject::new(&state, id).filter(|_| !request.without_hits) else { return Ok(()) };
        // The record may have grown since the estimate, or may not have been in memory.
        let bytes = selection::memory(subject, &record, request).max(memory.bytes());
        memory.resize(bytes).await.map_err(admission::busy)?;
        let all = run_blocking(|| Hits::new(subject, &record, &backlog, now));
        let mut selected = in_turn(&record, || all.select(request)).into_iter();
        loop {
            let hits = in_turn(&record, || all.next_batch(&mut selected, request.report.is_empty()));
            if hits.is_empty() {
                return Ok(());
            }
            send(sender, v1::ReportHits { report: report.clone(), hits, ..Default::default() }).await?;
        }
    }
}

/// Returns a message that says what a record covers.
fn describe(
    subject: Subject<'_>,
    record: &Record,
    backlog: &Backlog,
    request: &v1::ReadReportHitsRequest,
) -> v1::ReportHits {
    let is_named = !request.report.is_empty();
    // Other callers see the progress in the named report's status, or in an active report's hunts.
    let awaits_search = !is_named && subject.ruleset.is_inactive_report() && subject.state.is_searching(subject.id);
    let mut message = v1::ReportHits {
        report: subject.ruleset.key.name.to_string(),
        title: subject.report.title.clone(),
        is_current: backlog.is_done() && !awaits_search,
        may_have_expired: subject.may_have_expired(record),
        ..Default::default()
    };
    for backlog in &backlog.corpora {
        let Some(corpus) = subject.state.corpus(backlog.id) else { continue };
        message.omitted += record.part(corpus).map_or(0, |part| part.omitted.values().sum::<u64>());
        if is_named || (request.per_host && !awaits_search) {
            message.corpora.push(backlog.to_wire(corpus));
        }
        if is_named {
            message.name_gaps.get_or_insert_default().include(backlog.name_gaps.clone());
        }
    }
    message
}

/// Returns the verdict of a record without hits. It is empty if only single rules have gaps, because the answer ignores
/// those of private rules and of the rules that an activation adds.
async fn verdict_without_hits(
    node: &Node,
    subject: Subject<'_>,
    record: &Record,
    backlog: &Backlog,
) -> Result<&'static str, Status> {
    if !backlog.is_done() || backlog.corpora.is_empty() || record.header.is_none_or(|header| header.has_problem) {
        return Ok("unknown");
    }
    let status = reports::status(node, subject.state, &subject.ruleset.key).await?;
    let listings = coverage::of_listings(node, subject.state, backlog.corpora.iter().map(|it| it.id), Contents);
    let look_ups = backlog.corpora.iter().flat_map(|it| [&it.name_gaps, &it.hash_gaps]);
    let mut gaps = look_ups.chain(&status.gaps).chain([&listings]).flat_map(|coverage| &coverage.gaps);
    if gaps.any(|gap| !gap.permanent) {
        return Ok("unknown");
    }
    Ok(if status.rule_gaps.is_empty() { "not_seen" } else { "" })
}
