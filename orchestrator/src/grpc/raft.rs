//! The `Raft` service: receives the messages that other members send through `raft::network`.

use std::{pin::Pin, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt};
use openraft::{
    async_runtime::WatchReceiver as _,
    raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest},
};
use protocol::v1::{RaftRequest, RaftResponse, raft_server};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{sync::Semaphore, time::timeout};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    node::Node,
    raft::{Snapshot, SnapshotMeta, TypeConfig, Vote, codec, wire},
};

/// Maximum snapshot size in bytes. Larger than any state that fits in a node's memory.
const MAX_SNAPSHOT_BYTES: usize = 8 << 30;

/// Limits the number of snapshots received at once. With two permits, a new leader can send a snapshot while the
/// previous leader's broken stream is still open.
static SNAPSHOT_PERMITS: Semaphore = Semaphore::const_new(2);
/// Timeout for one snapshot chunk of 1 MiB.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Service(pub(crate) Arc<Node>);

type Responses = Pin<Box<dyn Stream<Item = Result<RaftResponse, Status>> + Send>>;

#[tonic::async_trait]
impl raft_server::Raft for Service {
    type StreamAppendStream = Responses;

    async fn append(&self, request: Request<RaftRequest>) -> Result<Response<RaftResponse>, Status> {
        let request: AppendEntriesRequest<TypeConfig> = self.unpack(request.into_inner())?;
        let result = self.0.replica.raft.append_entries(request).await.map_err(fatal)?;
        self.0.readiness.record_leader_contact();
        pack(&wire::AppendResponse::from(result))
    }

    async fn stream_append(
        &self,
        request: Request<Streaming<RaftRequest>>,
    ) -> Result<Response<Self::StreamAppendStream>, Status> {
        let (node, contact) = (Arc::clone(&self.0), Arc::clone(&self.0));
        let requests = request.into_inner().map(move |request| check_target(&node, request?));
        // End the stream at the first invalid request. The leader then opens a new one.
        let requests = requests.scan((), |(), request| std::future::ready(request.and_then(|r| decode(&r)).ok()));
        let responses = self.0.replica.raft.stream_append(requests);
        let responses = responses.map(move |result| {
            let response: wire::StreamAppendResponse = result.map_err(fatal)?.map_err(Into::into);
            contact.readiness.record_leader_contact();
            Ok(RaftResponse { payload: encode(&response)? })
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn vote(&self, request: Request<RaftRequest>) -> Result<Response<RaftResponse>, Status> {
        let request = self.unpack_vote(request.into_inner())?;
        pack(&self.0.replica.raft.vote(request).await.map_err(fatal)?)
    }

    async fn pre_vote(&self, request: Request<RaftRequest>) -> Result<Response<RaftResponse>, Status> {
        let request = self.unpack_vote(request.into_inner())?;
        pack(&self.0.replica.raft.pre_vote(request).await.map_err(fatal)?)
    }

    async fn transfer_leader(&self, request: Request<RaftRequest>) -> Result<Response<RaftResponse>, Status> {
        let request: TransferLeaderRequest<TypeConfig> = self.unpack(request.into_inner())?;
        pack(&self.0.replica.raft.handle_transfer_leader(request).await.map_err(fatal)?)
    }

    async fn record_audit(&self, request: Request<RaftRequest>) -> Result<Response<RaftResponse>, Status> {
        self.0.audit.accept(self.unpack(request.into_inner())?).await?;
        pack(&())
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<RaftRequest>>,
    ) -> Result<Response<RaftResponse>, Status> {
        let busy = || Status::resource_exhausted("too many snapshots are being installed");
        let _permit = SNAPSHOT_PERMITS.try_acquire().map_err(|_| busy())?;
        let mut chunks = request.into_inner();
        let head =
            next_chunk(&mut chunks).await?.ok_or_else(|| Status::invalid_argument("the snapshot stream is empty"))?;
        let (vote, meta): (Vote, SnapshotMeta) = self.unpack(head)?;
        let mut body = BytesMut::new();
        while let Some(chunk) = next_chunk(&mut chunks).await? {
            let chunk = check_target(&self.0, chunk)?;
            if body.len() + chunk.payload.len() > MAX_SNAPSHOT_BYTES {
                return Err(Status::resource_exhausted(format!(
                    "the snapshot exceeds the limit of {MAX_SNAPSHOT_BYTES} bytes"
                )));
            }
            body.extend_from_slice(&chunk.payload);
        }
        let snapshot = Snapshot { meta, snapshot: body.freeze() };
        pack(&self.0.replica.raft.install_full_snapshot(vote, snapshot).await.map_err(fatal)?)
    }
}

impl Service {
    fn unpack<T: DeserializeOwned>(&self, request: RaftRequest) -> Result<T, Status> {
        decode(&check_target(&self.0, request)?)
    }

    fn unpack_vote(&self, request: RaftRequest) -> Result<VoteRequest<TypeConfig>, Status> {
        let request: wire::VoteRequest = self.unpack(request)?;
        let own_vote = self.0.replica.raft.server_metrics().borrow_watched().vote;
        Ok(request.for_voter(own_vote))
    }
}

async fn next_chunk(chunks: &mut Streaming<RaftRequest>) -> Result<Option<RaftRequest>, Status> {
    let chunk = timeout(CHUNK_TIMEOUT, chunks.message()).await;
    chunk.unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out waiting for the next snapshot chunk")))
}

/// Rejects a request addressed to another cluster, or to a previous node at this address.
fn check_target(node: &Node, request: RaftRequest) -> Result<RaftRequest, Status> {
    let identity = &node.replica.identity;
    if request.cluster_id == identity.cluster_id && request.target == identity.node_id {
        Ok(request)
    } else {
        Err(Status::failed_precondition(format!(
            "the request is for another node or cluster; this is node {}",
            identity.node_id
        )))
    }
}

fn decode<T: DeserializeOwned>(request: &RaftRequest) -> Result<T, Status> {
    codec::decode(&request.payload)
        .map_err(|error| Status::invalid_argument(format!("failed to decode the Raft message: {error}")))
}

fn encode<T: Serialize>(value: &T) -> Result<Bytes, Status> {
    codec::encode(value).map(Bytes::from).map_err(|error| Status::internal(error.to_string()))
}

fn pack<T: Serialize>(value: &T) -> Result<Response<RaftResponse>, Status> {
    Ok(Response::new(RaftResponse { payload: encode(value)? }))
}

fn fatal(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("Raft has stopped: {error}"))
}
