//! Summarizes the workers, the backlog, the members, the datasets and the cells, and lists what needs attention.

mod types;

use std::{collections::BTreeMap, time::Duration};

use client::{Cluster, attention::Attention, jobs::BackgroundJob, names::key_name, text::plural};
use protocol::v1;
use utoipa_axum::{router::OpenApiRouter, routes};

use self::types::{
    Overview, OverviewBacklog, OverviewCell, OverviewDataset, OverviewMember, OverviewMemberRole, OverviewWorker,
};
use super::common::non_empty;
use crate::{ApiError, AppState, Json, Scope, Time};

/// Time without an acknowledged heartbeat after which a member counts as down, as in `dragnet status`.
const MAX_SILENCE_MS: u64 = 5_000;
const LIST_CELLS_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new().routes(routes!(get)).routes(routes!(get_attention))
}

/// List what needs attention
///
/// Returns failing jobs, destinations and feeds, held updates, waiting approvals, failed listings and unscanned files.
#[utoipa::path(get, path = "/tenants/{tenant}/attention", operation_id = "get_attention", tag = "cluster",
    responses((status = 200, description = "The problems, most urgent first", body = Attention)))]
async fn get_attention(scope: Scope) -> Result<Json<Attention>, ApiError> {
    Ok(Json(scope.cluster().attention().await?))
}

/// Get the state of the cluster
#[utoipa::path(get, path = "/tenants/{tenant}/overview", operation_id = "get_overview", tag = "cluster",
    responses((status = 200, description = "The overview", body = Overview)))]
async fn get(scope: Scope) -> Result<Json<Overview>, ApiError> {
    let (cluster, tenant) = (scope.cluster(), scope.tenant().0.as_str());
    // List the corpora first, which makes the client find the leader. The status request alone would not, because
    // followers answer it too.
    let corpora = cluster.corpora().await?;
    let status = cluster.leader_status().await?;
    let mut overview = Overview {
        version: status.program_version.clone(),
        workers: workers(&status, tenant),
        backlog: backlog(&status, tenant),
        members: (!status.router).then(|| status.members.iter().map(member).collect()),
        datasets: datasets(corpora),
        cells: None,
        jobs: BackgroundJob::list(&status),
        warnings: warnings(&status),
    };
    let is_scaled_to_zero = status.autoscaled && status.worker_demand == 0;
    if overview.workers.is_empty() && !is_scaled_to_zero {
        overview.warnings.push("no worker is connected, so nothing is scanned".to_owned());
    }
    if status.router {
        let cells = cells(cluster).await;
        overview.warnings.extend(cells.as_ref().err().map(|error| client::text::error_chain(error)));
        overview.cells = Some(cells.unwrap_or_default());
    }
    Ok(Json(overview))
}

fn workers(status: &v1::StatusResponse, tenant: &str) -> Vec<OverviewWorker> {
    let sessions = status.open_sessions.iter().filter(|session| session.tenant.is_empty() || session.tenant == tenant);
    let worker = |session: &v1::SessionInfo| OverviewWorker {
        name: session.worker.clone(),
        jobs: session.leases,
        files_per_second: session.files_per_second,
        connected_at: Time::from_ms(session.opened_at_ms),
    };
    let mut workers: Vec<_> = sessions.map(worker).collect();
    workers.sort_by(|a, b| a.name.cmp(&b.name));
    workers
}

fn backlog(status: &v1::StatusResponse, tenant: &str) -> OverviewBacklog {
    let classes = status.backlog.iter().filter(|class| class.tenant == tenant);
    classes.fold(OverviewBacklog::default(), |sum, class| OverviewBacklog {
        segments: sum.segments + class.segments,
        files: sum.files + class.files,
        bytes: sum.bytes + class.bytes,
    })
}

fn member(member: &v1::Member) -> OverviewMember {
    OverviewMember {
        id: member.node_id,
        address: member.address.clone(),
        role: match (member.leader, member.voter) {
            (true, _) => OverviewMemberRole::Leader,
            (false, true) => OverviewMemberRole::Follower,
            (false, false) => OverviewMemberRole::Learner,
        },
        healthy: member.leader || member.silent_ms.is_some_and(|ms| ms < MAX_SILENCE_MS),
        lag: member.lag,
    }
}

fn datasets(corpora: Vec<v1::Corpus>) -> Vec<OverviewDataset> {
    let mut datasets = BTreeMap::new();
    for corpus in corpora {
        for name in corpus.datasets {
            let new = OverviewDataset { name: name.clone(), corpora: Vec::new(), warnings: Vec::new() };
            let dataset = datasets.entry(name).or_insert(new);
            dataset.corpora.push(key_name(corpus.key.as_ref()).to_owned());
            // Every corpus has the same notes for a dataset.
            let notes = corpus.dataset_notes.iter().filter(|note| note.dataset == dataset.name);
            dataset.warnings = notes.map(|note| note.note.clone()).collect();
        }
    }
    datasets.into_values().collect()
}

async fn cells(cluster: &Cluster) -> client::Result<Vec<OverviewCell>> {
    let request = v1::ListTenantsRequest::default();
    let response = cluster.send(LIST_CELLS_TIMEOUT, request).await.map_err(client::Error::request("list the cells"))?;
    let v1::ListTenantsResponse { cells, tenants } = response.into_inner();
    let cell = |v1::SiteCell { name, kind, error }| {
        let tenants = tenants.iter().filter(|placed| placed.cell == name).map(|placed| placed.tenant.clone()).collect();
        OverviewCell { name, kind, error: non_empty(error), tenants }
    };
    Ok(cells.into_iter().map(cell).collect())
}

fn warnings(status: &v1::StatusResponse) -> Vec<String> {
    let storage_error = status.storage_trouble.clone().and_then(non_empty);
    let worker_error = non_empty(status.worker_storage_trouble.clone());
    let damaged = status.damaged_objects;
    let warnings = [
        non_empty(status.not_ready_reason.clone()),
        storage_error.map(|error| format!("jobs are waiting because the object storage is unavailable: {error}")),
        worker_error.map(|error| format!("the object storage was unavailable to a worker: {error}")),
        (damaged > 0).then(|| format!("{}; run `dragnet cluster storage`", plural(damaged, "damaged object"))),
    ];
    warnings.into_iter().flatten().collect()
}
