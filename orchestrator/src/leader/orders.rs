//! Sends on-demand requests (orders) other than scans to workers, and converts failures to gRPC statuses.

use std::time::Duration;

use protocol::{
    client,
    v1::{self, OrderKind, scan_done_report::Result as Report, scan_order::Part},
};
use scheduling::{MissingHashCauses, State};
use tokio::time::timeout;
use tonic::Status;
use types::{CorpusId, CorpusSpec, Engine, SegmentOrdinal, Tenant};

use super::{
    demand::Pool,
    job,
    lane::Lane,
    on_demand::{Assignment, Dispatcher, NoWorker, ResultReceiver},
};

/// Runs an order (an on-demand request) on a worker that supports `kind`. Dropping the future cancels the order.
///
/// Returns the worker's name and its report. `Report::Missing` and `Report::Hindered` are converted to errors.
pub(crate) async fn run(
    dispatcher: &Dispatcher,
    tenant: &Tenant,
    kind: OrderKind,
    order: Part,
    time_limit: Duration,
) -> Result<(String, Report), Status> {
    let (assignment, result) = assign_in(dispatcher, tenant, kind, Lane::of(&order)).await?;
    assignment.send(order).await.map_err(|()| disconnected(&assignment.worker))?;
    Ok((assignment.worker.clone(), wait(&assignment.worker, result, time_limit).await?))
}

/// Like [`run`], but on a free worker that is not named in `tried`. Returns `None` if there is none.
pub(crate) async fn run_elsewhere(
    dispatcher: &Dispatcher,
    tenant: &Tenant,
    kind: OrderKind,
    order: Part,
    tried: &[String],
    time_limit: Duration,
) -> Option<(String, Result<Report, Status>)> {
    let (assignment, result) = dispatcher.assign_elsewhere(tenant, kind, Lane::of(&order), tried)?;
    let report = match assignment.send(order).await {
        Ok(()) => wait(&assignment.worker, result, time_limit).await,
        Err(()) => Err(disconnected(&assignment.worker)),
    };
    Some((assignment.worker.clone(), report))
}

/// Returns the kind of order that a worker must support to run an order of `kind` with `engine`.
pub(crate) fn kind_for(kind: OrderKind, engine: Engine) -> OrderKind {
    match engine {
        Engine::Libyara => kind,
        Engine::YaraX => OrderKind::YaraX,
    }
}

/// Returns the kind of order that only workers with this level of support have, or `None` if all workers have it.
pub(crate) fn kind_for_support(support: types::RuleSupport) -> Option<OrderKind> {
    match support {
        types::RuleSupport::Libyara => None,
        types::RuleSupport::YaraX => Some(OrderKind::YaraX),
        types::RuleSupport::Conventions => Some(OrderKind::Conventions),
        types::RuleSupport::KnownBad => Some(OrderKind::DatasetRoles),
    }
}

/// Returns the kind of order that a worker must support to run an order of `kind` and honor this container size limit.
///
/// Large containers came in the same release as previews.
pub(crate) fn kind_for_containers(kind: OrderKind, max_container_bytes: u64) -> OrderKind {
    if max_container_bytes > 0 { OrderKind::Preview } else { kind }
}

/// Returns the kind of order that a worker must support to run an order of `kind` and honor the corpus's size limits.
///
/// An older worker reports a file that is still to be scanned as too large, which is a permanent gap.
pub(crate) fn kind_for_corpus(kind: OrderKind, spec: &CorpusSpec) -> OrderKind {
    if spec.scans_large_files() { OrderKind::LargeFiles } else { kind_for_containers(kind, spec.max_container_bytes()) }
}

/// Returns whether a look-up or a search in `corpus` needs a worker with [`OrderKind::LargeFiles`].
pub(crate) fn needs_large_files(corpus: &v1::CorpusRef) -> bool {
    corpus.archives.is_some_and(|limits| limits.scan_large_files)
}

/// Returns whether a scan of a file in `corpus` needs a worker with [`OrderKind::DatasetRoles`].
pub(crate) fn needs_roles(corpus: &v1::CorpusRef) -> bool {
    corpus.dataset_roles.is_some()
}

/// Returns the kind of order that a worker must support to estimate a hunt.
///
/// An older worker could not read rules with THOR's conventions. It would also leave large containers out, and so admit
/// a hunt that exceeds the budget. Every worker that makes estimates has YARA-X, and every worker with the conventions
/// scans large files.
pub(crate) fn kind_for_estimate(support: types::RuleSupport, spec: &CorpusSpec) -> OrderKind {
    match support {
        types::RuleSupport::Libyara | types::RuleSupport::YaraX => kind_for_corpus(OrderKind::EstimateReads, spec),
        types::RuleSupport::Conventions => OrderKind::Conventions,
        types::RuleSupport::KnownBad => OrderKind::DatasetRoles,
    }
}

/// Reserves the main lane of a worker that supports this kind of on-demand request.
pub(crate) async fn assign<'n>(
    dispatcher: &'n Dispatcher,
    tenant: &Tenant,
    kind: OrderKind,
) -> Result<(Assignment<'n>, ResultReceiver), Status> {
    assign_in(dispatcher, tenant, kind, Lane::Main).await
}

async fn assign_in<'n>(
    dispatcher: &'n Dispatcher,
    tenant: &Tenant,
    kind: OrderKind,
    lane: Lane,
) -> Result<(Assignment<'n>, ResultReceiver), Status> {
    dispatcher.assign_order(tenant, kind, lane).await.map_err(|none| match none {
        NoWorker::Missing if dispatcher.has_workers(tenant) => lacks(kind),
        NoWorker::Missing => Status::failed_precondition(Pool::Empty.message()),
        NoWorker::Starting => client::worker_starting(),
        NoWorker::NotStarted(timeout) => not_started(timeout),
        NoWorker::Busy => Status::resource_exhausted("all workers are busy with other on-demand requests; try again"),
    })
}

/// Waits for a worker's result.
///
/// The error is retryable only if the worker disconnected. Timeouts and other failures are final, because a user is
/// waiting to see the reason.
pub(crate) async fn wait(worker: &str, result: ResultReceiver, time_limit: Duration) -> Result<Report, Status> {
    match timeout(time_limit, result).await {
        Ok(Ok(Report::Missing(message))) => Err(Status::not_found(message)),
        Ok(Ok(Report::Hindered(message))) => Err(client::failing_persistently(format!("worker {worker}: {message}"))),
        Ok(Ok(report)) => Ok(report),
        Ok(Err(_)) => Err(disconnected(worker)),
        Err(_) => Err(timed_out(worker, time_limit)),
    }
}

pub(crate) fn not_started(start_timeout: Duration) -> Status {
    Status::failed_precondition(Pool::NotStarted(start_timeout).message())
}

/// Returns the error for an order of a kind that no connected worker supports.
pub(crate) fn lacks(kind: OrderKind) -> Status {
    let problem = match kind {
        OrderKind::YaraX => "cannot run YARA-X",
        OrderKind::Conventions => "lacks THOR's conventions",
        OrderKind::DatasetRoles => "lacks known_bad and the roles of datasets",
        OrderKind::LargeFiles => "cannot scan large files",
        _ => "does not support this request",
    };
    Status::failed_precondition(format!(
        "the connected workers run an older release that {problem}; upgrade the workers"
    ))
}

pub(crate) fn disconnected(worker: &str) -> Status {
    client::failing(format!("worker {worker} disconnected; try again"))
}

pub(crate) fn timed_out(worker: &str, time_limit: Duration) -> Status {
    client::failing_persistently(format!("worker {worker} did not respond within {time_limit:?}"))
}

pub(crate) fn unexpected_result(worker: &str) -> Status {
    Status::internal(format!("worker {worker} sent a result that does not belong to the request"))
}

/// Adds the facts that a worker needs to tell why a file of `segment` lacks a hash.
pub(crate) fn explain_missing_hashes(
    state: &State,
    corpus: CorpusId,
    ordinal: SegmentOrdinal,
    segment: &mut v1::SearchSegment,
) {
    let MissingHashCauses { excepted, hashed_without_hunt } = state.missing_hash_causes(corpus, ordinal);
    segment.excepted = excepted.into_iter().map(Into::into).collect();
    segment.hashed_without_hunt = hashed_without_hunt;
}

/// Returns the tenant's corpora that workers may read.
pub(crate) fn corpora(state: &State, tenant: &Tenant) -> Vec<v1::CorpusRef> {
    let own = state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant);
    own.filter_map(|(id, _)| job::corpus_ref(state, id)).collect()
}

/// Returns one corpus of the tenant, if workers may read it.
pub(crate) fn corpus(state: &State, tenant: &Tenant, name: &str) -> Result<v1::CorpusRef, Status> {
    let key = v1::Key { tenant: tenant.to_string(), name: name.to_owned() }.try_into()?;
    let id = state.corpus_id(&key).ok_or_else(|| Status::not_found(format!("there is no corpus {name}")))?;
    job::corpus_ref(state, id).ok_or_else(|| {
        Status::failed_precondition(format!(
            "corpus {name} is suspended because its location is not approved; ask a curator to approve it"
        ))
    })
}
