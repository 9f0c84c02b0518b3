//! The response that describes a cluster or a site.

use client::jobs::BackgroundJob;
use serde::Serialize;
use utoipa::ToSchema;

use crate::Time;

/// The state of the cluster from one tenant's point of view.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Overview {
    /// The release of the leader or the router.
    pub(crate) version: String,
    /// The connected workers that serve the tenant, sorted by name.
    pub(crate) workers: Vec<OverviewWorker>,
    pub(crate) backlog: OverviewBacklog,
    /// The members of the Raft cluster, as its leader sees them. Null behind a router.
    #[schema(required)]
    pub(crate) members: Option<Vec<OverviewMember>>,
    /// The datasets that the tenant's corpora use.
    pub(crate) datasets: Vec<OverviewDataset>,
    /// The cells of the site. Null unless the server is behind a router.
    #[schema(required)]
    pub(crate) cells: Option<Vec<OverviewCell>>,
    /// The background jobs of the leader that serves the tenant.
    pub(crate) jobs: Vec<BackgroundJob>,
    /// Problems that need attention, such as unavailable storage.
    pub(crate) warnings: Vec<String>,
}

/// A connected worker.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct OverviewWorker {
    pub(crate) name: String,
    /// The number of jobs that the worker holds, across all tenants.
    pub(crate) jobs: u32,
    /// The worker's throughput over about the last minute.
    pub(crate) files_per_second: f64,
    pub(crate) connected_at: Time,
}

/// The tenant's pending work that is not assigned to a worker.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct OverviewBacklog {
    pub(crate) segments: u64,
    pub(crate) files: u64,
    pub(crate) bytes: u64,
}

/// A member of the Raft cluster.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct OverviewMember {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) role: OverviewMemberRole,
    /// Whether the member has responded to the leader in the last 5 s.
    pub(crate) healthy: bool,
    /// The number of Raft log entries by which the member lags, if known.
    #[schema(required)]
    pub(crate) lag: Option<u64>,
}

/// A member's role. A learner replicates the log but does not vote.
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OverviewMemberRole {
    Leader,
    Follower,
    Learner,
}

/// A dataset in which files are looked up.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct OverviewDataset {
    pub(crate) name: String,
    /// The corpora that use the dataset.
    pub(crate) corpora: Vec<String>,
    /// The problems that workers have reported for the dataset.
    pub(crate) warnings: Vec<String>,
}

/// A cell of a site.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct OverviewCell {
    pub(crate) name: String,
    /// One of `shared`, `spare` and `dedicated`.
    pub(crate) kind: String,
    /// The reason why the cell is unreachable, or null if it responds.
    #[schema(required)]
    pub(crate) error: Option<String>,
    /// The cell's tenants. A user who is limited to one tenant sees only that tenant.
    pub(crate) tenants: Vec<String>,
}
