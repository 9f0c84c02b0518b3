//! gRPC client for individual members, addressed by pod IP.

use std::time::Duration;

use protocol::{
    Channel,
    dialer::Dialer,
    v1::{self, cluster_client::ClusterClient},
};
use tonic::{Code, Request, Status};

use super::observed::{Member, MemberReport};
use crate::runtime::{Error, health::SHORT_GRACE, orchestrators::GRPC_PORT};

/// Timeout for status requests. A slower member counts as unresponsive.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for changes that need a quorum.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for uploading a backup.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(300);

/// Client for one member.
pub(crate) struct MemberClient {
    client: ClusterClient<Channel>,
}

/// Workers and pending work, as the leader reports them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Load {
    pub(crate) sessions: Vec<Session>,
    /// Number of pending segments that are not leased.
    pub(crate) waiting: u64,
    /// Number of corpus listings that are due. They need workers too, but are not reflected in `waiting`, which covers
    /// only files that are already listed.
    pub(crate) listings: u64,
    /// Number of leased segments plus the number of running listings.
    pub(crate) working: u64,
    /// Number of tenants that need a worker for on-demand requests or events.
    pub(crate) demand: u64,
    /// The leader's object storage error. Empty if there is none.
    pub(crate) storage_error: String,
    /// The error of a worker that could not use the cluster's object storage. Empty if there is none.
    pub(crate) worker_storage_error: String,
}

/// A worker's session, as the leader reports it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Session {
    pub(crate) worker: String,
    /// Number of running jobs.
    pub(crate) leases: u32,
    pub(crate) files_per_second: f64,
}

/// Extracts the pod name from a worker's name. If the worker has a certificate, its name has a tenant prefix, which is
/// removed.
fn pod_name(worker: &str) -> &str {
    worker.rsplit('/').next().unwrap_or(worker)
}

/// A stored backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredBackup {
    pub(crate) url: String,
    /// ID of the cluster that wrote the backup. Several clusters may share a backup directory.
    pub(crate) cluster_id: String,
    pub(crate) index: u64,
    pub(crate) taken_at_ms: u64,
}

/// Backups, and the result of a search for clusters.
pub(super) type Listing = (Vec<StoredBackup>, Option<v1::ClusterSearch>);

impl MemberClient {
    /// Connects to the pod IP `host`. DNS names are avoided because they lag behind pod changes.
    pub(crate) fn new(host: &str, dialer: &Dialer) -> Result<Self, Error> {
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        Self::at(&format!("{host}:{GRPC_PORT}"), dialer)
    }

    /// Connects to the member at `HOST:PORT`.
    pub(super) fn at(address: &str, dialer: &Dialer) -> Result<Self, Error> {
        let channel = dialer
            .channel(address)
            .map_err(|error| Error::Other(format!("{address} is not a valid pod address: {error}")))?;
        Ok(Self { client: ClusterClient::new(channel) })
    }

    /// Fetches the status of the member that advertises `address`.
    ///
    /// Fails if a different member responds. This can happen after a node failure: Kubernetes may list the node's pods
    /// for minutes after their IP addresses have been reassigned.
    pub(crate) async fn status(&mut self, address: &str, brief: bool) -> Result<MemberReport, Status> {
        let response = self
            .client
            .status(with_timeout(
                STATUS_TIMEOUT,
                v1::StatusRequest { brief, tenant: String::new(), without_digests: true },
            ))
            .await?
            .into_inner();
        if response.advertised_address != address {
            return Err(Status::not_found(format!("{} responded instead", response.advertised_address)));
        }
        Ok(to_member_report(response))
    }

    /// Fetches sessions and pending work from the leader.
    pub(crate) async fn load(&mut self) -> Result<Load, Status> {
        let response = self
            .client
            .status(with_timeout(
                STATUS_TIMEOUT,
                v1::StatusRequest { brief: false, tenant: String::new(), without_digests: true },
            ))
            .await?
            .into_inner();
        let sessions = response.open_sessions.iter().map(|session| Session {
            worker: pod_name(&session.worker).to_owned(),
            leases: session.leases,
            files_per_second: session.files_per_second,
        });
        Ok(Load {
            sessions: sessions.collect(),
            waiting: response.backlog.iter().fold(0, |sum, part| sum.saturating_add(part.segments)),
            listings: response.listings_due,
            working: response.leased_segments.saturating_add(response.listings),
            demand: response.worker_demand,
            storage_error: response.storage_trouble.clone().unwrap_or_default(),
            worker_storage_error: response.worker_storage_trouble.clone(),
        })
    }

    /// Tells the member that an autoscaler starts workers on demand, so that requests wait for one.
    pub(crate) async fn announce_autoscaler(&mut self) -> Result<(), Status> {
        let request = with_timeout(STATUS_TIMEOUT, v1::AnnounceAutoscalerRequest {});
        self.client.announce_autoscaler(request).await.map(drop)
    }

    pub(crate) async fn bootstrap(&mut self, cluster_id: &str) -> Result<(), Error> {
        let request = v1::FoundRequest { cluster_id: cluster_id.to_owned() };
        check("bootstrap the cluster", self.client.found(with_timeout(CHANGE_TIMEOUT, request)).await)
    }

    /// Restores the single backup at `url`.
    pub(crate) async fn restore(&mut self, url: &str, cluster_id: &str) -> Result<(), Error> {
        let request = v1::RestoreRequest {
            url: url.to_owned(),
            cluster_id: cluster_id.to_owned(),
            from_cluster_id: String::new(),
        };
        // The restore continues after the timeout, and the next reconcile sees its result.
        let response =
            self.client.restore(with_timeout(CHANGE_TIMEOUT, request)).await.map_err(|status| match status.code() {
                Code::Cancelled | Code::DeadlineExceeded => {
                    Status::deadline_exceeded("restore request timed out; the restore continues in the background")
                }
                _rejected => status,
            });
        check("restore the backup", response)
    }

    /// Starts a restored tenant that is on hold.
    pub(super) async fn confirm_tenant(&mut self, tenant: &str) -> Result<(), Error> {
        let request = with_timeout(CHANGE_TIMEOUT, v1::ConfirmTenantRequest { name: tenant.to_owned() });
        check(&format!("confirm tenant {tenant}"), self.client.confirm_tenant(request).await)
    }

    pub(crate) async fn join(&mut self, addresses: Vec<String>, cluster_id: &str) -> Result<(), Error> {
        let request = v1::JoinRequest { addresses, cluster_id: cluster_id.to_owned() };
        check("join the cluster", self.client.join(with_timeout(CHANGE_TIMEOUT, request)).await)
    }

    pub(crate) async fn add_learner(&mut self, node_id: u64, address: String, cluster_id: &str) -> Result<(), Error> {
        let request = v1::AddMemberRequest { node_id, address, cluster_id: cluster_id.to_owned(), learner_only: true };
        check("add a learner", self.client.add_member(with_timeout(CHANGE_TIMEOUT, request)).await)
    }

    pub(crate) async fn promote(&mut self, node_id: u64) -> Result<(), Error> {
        let request = v1::PromoteMemberRequest { node_id, wait_ms: 10_000 };
        check("promote a learner", self.client.promote_member(with_timeout(CHANGE_TIMEOUT, request)).await)
    }

    pub(crate) async fn remove(&mut self, node_id: u64) -> Result<(), Error> {
        let request = v1::RemoveMemberRequest { node_id, force: false };
        check("remove a member", self.client.remove_member(with_timeout(CHANGE_TIMEOUT, request)).await)
    }

    pub(crate) async fn transfer(&mut self, to: u64) -> Result<(), Error> {
        let request = v1::TransferLeaderRequest { to };
        check("transfer leadership", self.client.transfer_leader(with_timeout(CHANGE_TIMEOUT, request)).await)
    }

    /// Writes a backup and deletes older backups, so that at most `keep` backups remain.
    pub(crate) async fn backup(&mut self, url: &str, keep: u32) -> Result<(), Error> {
        let request = v1::BackupRequest { url: url.to_owned(), keep };
        check("write a backup", self.client.backup(with_timeout(BACKUP_TIMEOUT, request)).await)
    }

    /// Lists the backups of all clusters in the directory `url`, newest first.
    pub(crate) async fn list_backups(&mut self, url: &str) -> Result<Vec<StoredBackup>, Error> {
        let request = v1::ListBackupsRequest { url: url.to_owned(), cluster_prefix: None };
        Ok(self.list(request).await?.0)
    }

    /// Lists the backups in the directory `url`, if any, and asks an empty member for the clusters whose ID starts with
    /// `prefix`. An older member returns no result for that search.
    pub(super) async fn search(&mut self, url: Option<&str>, prefix: &str) -> Result<Listing, Error> {
        let url = url.unwrap_or_default().to_owned();
        self.list(v1::ListBackupsRequest { url, cluster_prefix: Some(prefix.to_owned()) }).await
    }

    async fn list(&mut self, request: v1::ListBackupsRequest) -> Result<Listing, Error> {
        let response = self.client.list_backups(with_timeout(CHANGE_TIMEOUT, request)).await;
        let response = response.map_err(|status| failed("list backups", status))?.into_inner();
        let stored = |backup: v1::BackupInfo| StoredBackup {
            url: backup.url,
            cluster_id: backup.cluster_id,
            index: backup.index,
            taken_at_ms: backup.taken_at_ms,
        };
        Ok((response.backups.into_iter().map(stored).collect(), response.search))
    }
}

fn with_timeout<T>(deadline: Duration, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(deadline);
    request
}

fn check<T>(operation: &str, response: Result<T, Status>) -> Result<(), Error> {
    response.map(drop).map_err(|status| failed(operation, status))
}

fn failed(operation: &str, status: Status) -> Error {
    Error::Cluster { operation: operation.to_owned(), source: Box::new(status) }
}

/// Returns the name and error of the jobs that have been failing for longer than the grace period of an outage.
fn failing_jobs(response: &v1::StatusResponse) -> Vec<(String, String)> {
    let is_lasting = |job: &&v1::BackgroundJob| {
        i128::from(response.cluster_time_ms.saturating_sub(job.failing_since_ms)) >= SHORT_GRACE.as_millis()
    };
    response.jobs.iter().filter(is_lasting).filter_map(|job| Some((job.name.clone(), job.error.clone()?))).collect()
}

fn to_member_report(response: v1::StatusResponse) -> MemberReport {
    let member = |member: v1::Member| Member {
        node_id: member.node_id,
        address: member.address,
        voter: member.voter,
        lag: member.lag,
    };
    let mut backlog: Vec<(String, u64)> = Vec::new();
    for part in &response.backlog {
        let class = match part.class() {
            v1::WorkClass::Fresh => "fresh",
            v1::WorkClass::Sweep => "sweep",
            v1::WorkClass::Urgent => "urgent",
            v1::WorkClass::Background => "background",
            v1::WorkClass::Unspecified => "other",
        };
        match backlog.iter_mut().find(|(known, _)| known == class) {
            Some((_, segments)) => *segments = segments.saturating_add(part.segments),
            None => backlog.push((class.to_owned(), part.segments)),
        }
    }
    backlog.sort();
    let is_checking_storage = response.storage_trouble.is_none()
        && response.jobs.iter().any(|job| job.name == protocol::causes::STORAGE_PROBE_JOB);
    let failing_jobs = failing_jobs(&response);
    MemberReport {
        node_id: response.node_id,
        cluster_id: response.cluster_id,
        ready: response.ready,
        leader_id: response.leader_id,
        term: response.term,
        members: response.members.into_iter().map(member).collect(),
        version: response.program_version,
        log_bytes: response.log_appended_bytes,
        held_tenants: response.held_tenants,
        storage_error: response.storage_trouble,
        is_checking_storage,
        failing_jobs,
        damaged_objects: response.damaged_objects,
        backlog,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_has_lasting_job_failures_and_a_pending_storage_check() {
        let job = |name: &str, failing_since_ms, error: Option<&str>| v1::BackgroundJob {
            name: name.to_owned(),
            failing_since_ms,
            error: error.map(str::to_owned),
            ..Default::default()
        };
        let jobs = vec![job("old", 70_000, Some("a")), job("new", 70_001, Some("b")), job("storage_probe", 0, None)];
        let report = to_member_report(v1::StatusResponse { jobs, cluster_time_ms: 100_000, ..Default::default() });
        assert_eq!((report.failing_jobs, report.is_checking_storage), (vec![("old".to_owned(), "a".to_owned())], true));
        assert!(!to_member_report(v1::StatusResponse::default()).is_checking_storage, "an old release never reports");
    }

    #[test]
    fn worker_name_maps_to_its_pod() {
        assert_eq!(["red/main-scan-worker-1", "main-scan-worker-1"].map(pod_name), ["main-scan-worker-1"; 2]);
    }
}
