//! Calls a cell's `Tenancies` service over gRPC.

use std::{sync::Arc, time::Duration};

use futures::{TryFutureExt as _, TryStreamExt as _, stream};
use protocol::{
    Channel, MAX_MESSAGE_BYTES, Rpc,
    client::{Error, LeaderClient},
    v1::{self, state_part::Part, tenancies_client::TenanciesClient},
};
use tonic::{Code, Response, Status};

use crate::{Cell, Reply};

/// Timeout for a call that commits at most one Raft log entry. Includes time for the leader to check which log formats
/// the members support.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for a call that transfers a batch of stored objects.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(300);
/// Timeout for a call that encodes or decodes a tenant's entire state, or lists its objects. Listing one directory with
/// 4 million objects takes about 15 minutes. Keep-alive pings detect a failed cell much sooner.
const STATE_TIMEOUT: Duration = Duration::from_secs(2 * 3600);

pub(crate) struct GrpcCell(pub(crate) Arc<LeaderClient>);

impl GrpcCell {
    /// Sends a unary request to the cell's leader.
    fn send<R: Rpc>(&self, limit: Duration, request: R) -> Reply<'_, R::Response> {
        self.call(limit, request, |channel, request| channel.send(request).map_ok(Response::into_inner))
    }

    /// Runs `method` against the cell's leader. Each attempt gets a copy of `request`.
    fn call<'a, Request, T, Fut>(
        &'a self,
        limit: Duration,
        request: Request,
        method: impl Fn(Channel, Request) -> Fut + Send + Sync + 'a,
    ) -> Reply<'a, T>
    where
        Request: Clone + Send + Sync + 'a,
        T: Send + 'static,
        Fut: Future<Output = Result<T, Status>> + Send + 'a,
    {
        let attempt = move |channel| {
            let response = method(channel, request.clone());
            async move {
                match response.await {
                    // Hide these errors from `LeaderClient`, which would retry them. The caller must see them, so that
                    // it can choose another step or report the failure.
                    Err(status) if status.code() == Code::Aborted || is_storage_failure(&status) => Ok(Err(status)),
                    result => result.map(Ok),
                }
            }
        };
        Box::pin(async move { self.0.call(limit, attempt).await.map_err(to_status)? })
    }
}

/// Returns a client for the streaming RPCs.
fn stream_client(channel: Channel) -> TenanciesClient<Channel> {
    TenanciesClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

fn is_storage_failure(status: &Status) -> bool {
    status.metadata().contains_key(protocol::FAILING_METADATA)
}

fn to_status(error: Error) -> Status {
    match &error {
        Error::Rejected(status) if status.code() == Code::Unimplemented => {
            Status::unimplemented("the cluster runs a release without cell support; upgrade every member")
        }
        Error::Rejected(status) => (**status).clone(),
        // Omit the elapsed time, so that the message stays the same and a lasting failure is logged only once.
        Error::NoLeader { addresses, source, .. } => {
            Status::unavailable(format!("no leader responded at {addresses}: {}", source.message()))
        }
        Error::Address { .. } | Error::Busy { .. } | Error::Failing { .. } => Status::unavailable(error.to_string()),
    }
}

impl Cell for GrpcCell {
    fn join_site(&self, request: v1::JoinSiteRequest) -> Reply<'_, ()> {
        Box::pin(self.send(COMMAND_TIMEOUT, request).map_ok(drop))
    }

    fn list_tenancies(&self, request: v1::ListTenanciesRequest) -> Reply<'_, v1::ListTenanciesResponse> {
        self.send(COMMAND_TIMEOUT, request)
    }

    fn claim_tenant(&self, request: v1::ClaimTenantRequest) -> Reply<'_, ()> {
        Box::pin(self.send(COMMAND_TIMEOUT, request).map_ok(drop))
    }

    fn set_allowed_prefixes(&self, request: v1::SetAllowedPrefixesRequest) -> Reply<'_, ()> {
        Box::pin(self.send(COMMAND_TIMEOUT, request).map_ok(drop))
    }

    fn advance(&self, request: v1::AdvanceRequest) -> Reply<'_, v1::Tenancy> {
        // This step decodes the state. A retry would first export the state again.
        let limit = if request.step() == v1::MoveStep::Prepare { TRANSFER_TIMEOUT } else { COMMAND_TIMEOUT };
        Box::pin(self.send(limit, request).map_ok(|response| response.tenancy.unwrap_or_default()))
    }

    fn sync_access(&self, request: v1::SyncAccessRequest) -> Reply<'_, v1::SyncAccessResponse> {
        self.send(COMMAND_TIMEOUT, request)
    }

    fn export_state(&self, request: v1::ExportStateRequest) -> Reply<'_, (v1::StateManifest, Vec<Vec<u8>>)> {
        self.call(STATE_TIMEOUT, request, |channel, request| async move {
            let mut client = stream_client(channel);
            let mut parts = client.export_state(request).await?.into_inner();
            let (mut manifest, mut chunks) = (None, Vec::new());
            while let Some(message) = parts.message().await? {
                match message.part {
                    Some(Part::Manifest(received)) => manifest = Some(received),
                    Some(Part::Chunk(chunk)) => chunks.push(chunk),
                    None => {}
                }
            }
            Ok((manifest.ok_or_else(|| Status::internal("the tenant's exported state has no manifest"))?, chunks))
        })
    }

    fn import_state(&self, request: v1::ImportStateRequest) -> Reply<'_, v1::ImportStateResponse> {
        self.send(COMMAND_TIMEOUT, request)
    }

    fn stat_objects(&self, request: v1::StatObjectsRequest) -> Reply<'_, Vec<v1::ObjectStat>> {
        Box::pin(self.send(TRANSFER_TIMEOUT, request).map_ok(|response| response.objects))
    }

    fn list_unnamed_objects(&self, id: v1::MoveId) -> Reply<'_, Vec<v1::ObjectStat>> {
        self.call(STATE_TIMEOUT, v1::ListUnnamedObjectsRequest { id: Some(id) }, |channel, request| async move {
            let mut client = stream_client(channel);
            client.list_unnamed_objects(request).await?.into_inner().map_ok(|page| page.objects).try_concat().await
        })
    }

    fn read_objects(&self, request: v1::ReadObjectsRequest) -> Reply<'_, Vec<v1::ObjectPart>> {
        self.call(TRANSFER_TIMEOUT, request, |channel, request| async move {
            let mut client = stream_client(channel);
            client.read_objects(request).await?.into_inner().try_collect().await
        })
    }

    fn write_objects(&self, first: v1::WriteObjectsRequest, parts: Vec<v1::ObjectPart>) -> Reply<'_, Vec<String>> {
        // Each attempt copies one part at a time, so a large object is in memory only once.
        self.call(TRANSFER_TIMEOUT, (first, Arc::new(parts)), |channel, (first, parts)| async move {
            let mut client = stream_client(channel);
            let rest = (0..parts.len())
                .map(move |index| v1::WriteObjectsRequest { part: Some(parts[index].clone()), ..Default::default() });
            let response = client.write_objects(stream::iter([first].into_iter().chain(rest))).await?;
            Ok(response.into_inner().conflicts)
        })
    }

    fn merge_prefilter_misses(&self, misses: v1::PrefilterMisses) -> Reply<'_, v1::PrefilterMisses> {
        self.send(TRANSFER_TIMEOUT, misses)
    }

    fn verify_import(&self, request: v1::VerifyImportRequest) -> Reply<'_, v1::VerifyImportResponse> {
        self.send(STATE_TIMEOUT, request)
    }
}
