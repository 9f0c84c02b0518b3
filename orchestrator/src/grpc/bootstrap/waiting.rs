//! The `Cluster` service of an uninitialized node. Serves only `Status`, `Found`, `Join`, `Restore` and `ListBackups`.

use std::time::Duration;

use protocol::v1::{self, cluster_server};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};
use tonic::{Request, Response, Status};

use super::{BootstrapCommand, PendingCommand, backup_status};
use crate::{
    backup::{self, Backup, BackupLocation, search},
    config::Config,
};

pub(crate) const WAITING: &str = "waiting for bootstrap";
/// Timeout for searching the object storage. Shorter than the client's timeout, so that the client learns the cause.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Service {
    commands: mpsc::Sender<PendingCommand>,
    advertise: String,
    storage_url: String,
    backup_url: Option<String>,
}

impl Service {
    pub(super) fn new(commands: mpsc::Sender<PendingCommand>, config: &Config) -> Self {
        Self {
            commands,
            advertise: config.advertise.clone(),
            storage_url: config.storage_url.clone(),
            backup_url: config.backup_default_url.clone(),
        }
    }

    async fn submit(&self, command: BootstrapCommand) -> Result<Response<v1::RoleResponse>, Status> {
        // Another request has succeeded. The node is starting and will handle a retry.
        let starting = || Status::unavailable("the node is starting; try again");
        let (reply, result) = oneshot::channel();
        self.commands.send(PendingCommand { command, reply }).await.map_err(|_| starting())?;
        result.await.map_err(|_| starting())?.map(Response::new)
    }

    /// Lists the backups at `url`, unless it is empty, and describes the clusters whose ID starts with `prefix`.
    async fn search(&self, url: &str, prefix: &str) -> Result<v1::ListBackupsResponse, Status> {
        let failed = |storage_error| v1::ListBackupsResponse {
            backups: Vec::new(),
            search: Some(v1::ClusterSearch { clusters: Vec::new(), storage_error }),
        };
        let storage_url = &self.storage_url;
        let mut clusters = match timeout(SEARCH_TIMEOUT, Box::pin(search::in_storage(storage_url, prefix))).await {
            Ok(Ok(clusters)) => clusters,
            Ok(Err(error)) => return Ok(failed(format!("failed to search {storage_url}: {}", error.summary()))),
            Err(_) => return Ok(failed(format!("timed out accessing {storage_url}"))),
        };
        let mut backups = Vec::new();
        if !url.is_empty() {
            let listed = Box::pin(search::add_backups(&mut clusters, url, prefix, storage_url)).await;
            backups = listed.map_err(|error| backup_status(&error))?.iter().map(Backup::to_wire).collect();
        }
        let search = v1::ClusterSearch { clusters: clusters.into_values().collect(), storage_error: String::new() };
        Ok(v1::ListBackupsResponse { backups, search: Some(search) })
    }
}

fn waiting<T>() -> Result<Response<T>, Status> {
    Err(Status::unavailable(WAITING))
}

#[tonic::async_trait]
impl cluster_server::Cluster for Service {
    async fn status(&self, _: Request<v1::StatusRequest>) -> Result<Response<v1::StatusResponse>, Status> {
        Ok(Response::new(v1::StatusResponse {
            role: v1::MemberRole::Awaiting.into(),
            not_ready_reason: WAITING.to_owned(),
            advertised_address: self.advertise.clone(),
            storage_url: self.storage_url.clone(),
            program_version: env!("CARGO_PKG_VERSION").to_owned(),
            log_format: scheduling::NEWEST_FORMAT,
            ..v1::StatusResponse::default()
        }))
    }

    async fn found(&self, request: Request<v1::FoundRequest>) -> Result<Response<v1::RoleResponse>, Status> {
        self.submit(BootstrapCommand::Init(request.into_inner())).await
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::RoleResponse>, Status> {
        self.submit(BootstrapCommand::Join(request.into_inner())).await
    }

    async fn restore(&self, request: Request<v1::RestoreRequest>) -> Result<Response<v1::RoleResponse>, Status> {
        self.submit(BootstrapCommand::Restore(request.into_inner())).await
    }

    async fn allocate_node(
        &self,
        _: Request<v1::AllocateNodeRequest>,
    ) -> Result<Response<v1::AllocateNodeResponse>, Status> {
        waiting()
    }

    async fn add_member(&self, _: Request<v1::AddMemberRequest>) -> Result<Response<v1::AddMemberResponse>, Status> {
        waiting()
    }

    async fn promote_member(
        &self,
        _: Request<v1::PromoteMemberRequest>,
    ) -> Result<Response<v1::PromoteMemberResponse>, Status> {
        waiting()
    }

    async fn remove_member(
        &self,
        _: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::RemoveMemberResponse>, Status> {
        waiting()
    }

    async fn transfer_leader(
        &self,
        _: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        waiting()
    }

    async fn take_snapshot(
        &self,
        _: Request<v1::TakeSnapshotRequest>,
    ) -> Result<Response<v1::TakeSnapshotResponse>, Status> {
        waiting()
    }

    async fn check(&self, _: Request<v1::CheckRequest>) -> Result<Response<v1::CheckResponse>, Status> {
        waiting()
    }

    async fn diagnose(&self, _: Request<v1::DiagnoseRequest>) -> Result<Response<v1::DiagnoseResponse>, Status> {
        waiting()
    }

    async fn backup(&self, _: Request<v1::BackupRequest>) -> Result<Response<v1::BackupResponse>, Status> {
        waiting()
    }

    async fn list_backups(
        &self,
        request: Request<v1::ListBackupsRequest>,
    ) -> Result<Response<v1::ListBackupsResponse>, Status> {
        let v1::ListBackupsRequest { url, cluster_prefix } = request.into_inner();
        match cluster_prefix {
            Some(prefix) => self.search(&url, &prefix).await.map(Response::new),
            None => list_backups(&url, self.backup_url.as_deref()).await,
        }
    }

    async fn confirm_tenant(
        &self,
        _: Request<v1::ConfirmTenantRequest>,
    ) -> Result<Response<v1::ConfirmTenantResponse>, Status> {
        waiting()
    }

    async fn set_share(&self, _: Request<v1::SetShareRequest>) -> Result<Response<v1::SetShareResponse>, Status> {
        waiting()
    }

    async fn announce_autoscaler(
        &self,
        _: Request<v1::AnnounceAutoscalerRequest>,
    ) -> Result<Response<v1::AnnounceAutoscalerResponse>, Status> {
        waiting()
    }

    async fn list_shares(&self, _: Request<v1::ListSharesRequest>) -> Result<Response<v1::ListSharesResponse>, Status> {
        waiting()
    }
}

/// Implements `ListBackups` for both initialized and uninitialized nodes.
pub(crate) async fn list_backups(
    url: &str,
    default_url: Option<&str>,
) -> Result<Response<v1::ListBackupsResponse>, Status> {
    let url = if url.is_empty() { default_url } else { Some(url) };
    let failed = |error| backup_status(&error);
    let url = url.ok_or_else(|| failed(backup::Error::NoLocation))?;
    let backups = BackupLocation::open(url).map_err(failed)?.list().await.map_err(failed)?;
    let backups = backups.iter().map(Backup::to_wire).collect();
    Ok(Response::new(v1::ListBackupsResponse { backups, search: None }))
}
