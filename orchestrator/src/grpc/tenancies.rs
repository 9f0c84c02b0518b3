//! The `Tenancies` service: tenant ownership, and this cell's part in moving a tenant.

use std::{sync::Arc, time::Duration};

use futures::stream::BoxStream;
use protocol::v1::{self, tenancies_server};
use scheduling::AuditAction;
use tokio_stream::StreamExt as _;
use tonic::{Request, Response, Status, Streaming};

use crate::{cell::WorkerProbe, node::Node};

/// Timeout between two messages of an upload.
const PART_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl tenancies_server::Tenancies for Service {
    type ExportStateStream = BoxStream<'static, Result<v1::StatePart, Status>>;
    type ListUnnamedObjectsStream = BoxStream<'static, Result<v1::StatObjectsResponse, Status>>;
    type ReadObjectsStream = BoxStream<'static, Result<v1::ObjectPart, Status>>;

    async fn join_site(&self, request: Request<v1::JoinSiteRequest>) -> Result<Response<v1::JoinSiteResponse>, Status> {
        let action = audit_action(&request, "Tenancies/JoinSite")?;
        self.0.cell.join_site(request.into_inner(), action).await.map(Response::new)
    }

    async fn list_tenancies(
        &self,
        request: Request<v1::ListTenanciesRequest>,
    ) -> Result<Response<v1::ListTenanciesResponse>, Status> {
        self.0.cell.list_tenancies(request.into_inner()).await.map(Response::new)
    }

    async fn claim_tenant(
        &self,
        request: Request<v1::ClaimTenantRequest>,
    ) -> Result<Response<v1::TenancyResponse>, Status> {
        let action = audit_action(&request, "Tenancies/ClaimTenant")?;
        self.0.cell.claim_tenant(request.into_inner(), action).await.map(Response::new)
    }

    async fn set_allowed_prefixes(
        &self,
        request: Request<v1::SetAllowedPrefixesRequest>,
    ) -> Result<Response<v1::TenancyResponse>, Status> {
        let action = audit_action(&request, "Tenancies/SetAllowedPrefixes")?;
        self.0.cell.set_allowed_prefixes(request.into_inner(), action).await.map(Response::new)
    }

    async fn advance(&self, request: Request<v1::AdvanceRequest>) -> Result<Response<v1::TenancyResponse>, Status> {
        let (action, step) = (audit_action(&request, "Tenancies/Advance")?, request.get_ref().step());
        // Only a cell without tenants adopts empty storage. An activation reads revocations from the storage.
        if matches!(step, v1::MoveStep::BeginImport | v1::MoveStep::Activate) {
            self.adopt_storage().await;
        }
        let response = self.0.cell.advance(request.into_inner(), action).await?;
        if step == v1::MoveStep::Activate {
            self.0.backups.back_up_soon(); // no earlier backup of this cell has the tenant
        }
        Ok(Response::new(response))
    }

    async fn sync_access(
        &self,
        request: Request<v1::SyncAccessRequest>,
    ) -> Result<Response<v1::SyncAccessResponse>, Status> {
        self.adopt_storage().await;
        self.0.ledger.sync(request.into_inner()).await.map(Response::new)
    }

    async fn export_state(
        &self,
        request: Request<v1::ExportStateRequest>,
    ) -> Result<Response<Self::ExportStateStream>, Status> {
        self.0.cell.export_state(request.into_inner()).await.map(Response::new)
    }

    async fn import_state(
        &self,
        request: Request<v1::ImportStateRequest>,
    ) -> Result<Response<v1::ImportStateResponse>, Status> {
        self.0.cell.import_state(request.into_inner()).await.map(Response::new)
    }

    async fn stat_objects(
        &self,
        request: Request<v1::StatObjectsRequest>,
    ) -> Result<Response<v1::StatObjectsResponse>, Status> {
        self.adopt_storage().await;
        self.0.cell.stat_objects(request.into_inner()).await.map(Response::new)
    }

    async fn list_unnamed_objects(
        &self,
        request: Request<v1::ListUnnamedObjectsRequest>,
    ) -> Result<Response<Self::ListUnnamedObjectsStream>, Status> {
        self.adopt_storage().await;
        self.0.cell.list_unnamed_objects(request.into_inner()).await.map(Response::new)
    }

    async fn read_objects(
        &self,
        request: Request<v1::ReadObjectsRequest>,
    ) -> Result<Response<Self::ReadObjectsStream>, Status> {
        self.adopt_storage().await;
        self.0.cell.read_objects(request.into_inner()).await.map(Response::new)
    }

    async fn write_objects(
        &self,
        request: Request<Streaming<v1::WriteObjectsRequest>>,
    ) -> Result<Response<v1::WriteObjectsResponse>, Status> {
        self.adopt_storage().await;
        let requests = request.into_inner().timeout(PART_TIMEOUT).map(|request| {
            request.unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out waiting for the next object part")))
        });
        self.0.cell.write_objects(requests).await.map(Response::new)
    }

    async fn merge_prefilter_misses(
        &self,
        request: Request<v1::PrefilterMisses>,
    ) -> Result<Response<v1::PrefilterMisses>, Status> {
        self.adopt_storage().await;
        self.0.cell.merge_prefilter_misses(request.into_inner()).await.map(Response::new)
    }

    async fn verify_import(
        &self,
        request: Request<v1::VerifyImportRequest>,
    ) -> Result<Response<v1::VerifyImportResponse>, Status> {
        self.adopt_storage().await;
        let probe = WorkerProbe { cell: &self.0.cell, dispatcher: &self.0.on_demand };
        self.0.cell.verify_import(request.into_inner(), Some(&probe)).await.map(Response::new)
    }
}

impl Service {
    /// Waits for the cluster to claim its object storage by writing the marker object. A new cell may not have done so
    /// yet.
    async fn adopt_storage(&self) {
        let _ = self.0.storage.await_adoption().await; // on failure, the next storage access reports the error
    }
}

fn audit_action<T>(request: &Request<T>, call: &str) -> Result<AuditAction, Status> {
    Ok(admission::caller(request.extensions())?.audit_action(call))
}
