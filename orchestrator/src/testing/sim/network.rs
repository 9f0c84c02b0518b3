//! A simulated network with delay, loss, reordering and partitions, which may be one-way.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use futures::future::pending;
use openraft::{
    BasicNode, OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2,
    async_runtime::AsyncRuntime as _,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use testkit::Rng;
use types::Lock as _;

use super::runtime::Runtime;
use crate::raft::{Raft, Snapshot, TypeConfig, Vote};

type RpcError = RPCError<TypeConfig>;

struct Inner {
    running: BTreeMap<u64, Raft>,
    /// Blocked links, as (sender, receiver).
    cut: BTreeSet<(u64, u64)>,
    /// Messages lost per 1,000.
    loss_permille: u64,
    /// Maximum one-way latency, in milliseconds.
    max_latency_ms: u64,
    rng: Rng,
}

#[derive(Clone)]
pub(super) struct Network(Arc<Mutex<Inner>>);

impl Network {
    pub(super) fn new(rng: Rng) -> Self {
        let (running, cut) = (BTreeMap::new(), BTreeSet::new());
        Self(Arc::new(Mutex::new(Inner { running, cut, loss_permille: 0, max_latency_ms: 2, rng })))
    }

    pub(super) fn join(&self, member: u64, raft: Raft) {
        self.0.locked().running.insert(member, raft);
    }

    pub(super) fn leave(&self, member: u64) {
        let raft = self.0.locked().running.remove(&member);
        drop(raft);
    }

    pub(super) fn cut(&self, from: u64, to: u64) {
        self.0.locked().cut.insert((from, to));
    }

    pub(super) fn is_connected(&self, one: u64, other: u64) -> bool {
        let inner = self.0.locked();
        !inner.cut.contains(&(one, other)) && !inner.cut.contains(&(other, one))
    }

    pub(super) fn degrade(&self, loss_permille: u64, max_latency_ms: u64) {
        let mut inner = self.0.locked();
        (inner.loss_permille, inner.max_latency_ms) = (loss_permille, max_latency_ms);
    }

    pub(super) fn heal(&self) {
        let mut inner = self.0.locked();
        inner.cut.clear();
        (inner.loss_permille, inner.max_latency_ms) = (0, 2);
    }

    /// Returns the latency of one message, or `None` if it is lost.
    pub(super) fn delay(&self, from: u64, to: u64) -> Option<Duration> {
        let mut inner = self.0.locked();
        let (loss_permille, max_latency_ms) = (inner.loss_permille, inner.max_latency_ms);
        let is_lost = inner.rng.below(1_000) < loss_permille || inner.cut.contains(&(from, to));
        (!is_lost).then(|| inner.rng.millis(0, max_latency_ms))
    }

    /// Waits for one message to arrive. Never completes if it is lost.
    pub(super) async fn transmit(&self, from: u64, to: u64) {
        match self.delay(from, to) {
            Some(time) => Runtime::sleep(time).await,
            None => pending().await,
        }
    }

    fn raft(&self, member: u64) -> Option<Raft> {
        self.0.locked().running.get(&member).cloned()
    }
}

/// Creates one member's connections to the others.
pub(super) struct Connector {
    pub(super) network: Network,
    pub(super) from: u64,
}

impl RaftNetworkFactory<TypeConfig> for Connector {
    type Network = Connection;

    async fn new_client(&mut self, to: u64, _: &BasicNode) -> Connection {
        Connection { network: self.network.clone(), from: self.from, to }
    }
}

pub(super) struct Connection {
    network: Network,
    from: u64,
    to: u64,
}

impl Connection {
    async fn call<A, Fut>(
        &self,
        action: RPCTypes,
        time_limit: Duration,
        call: impl FnOnce(Raft) -> Fut + Send,
    ) -> Result<A, RpcError>
    where
        A: Send,
        Fut: Future<Output = Result<A, String>> + Send,
    {
        let (from, to) = (self.from, self.to);
        let round_trip = async {
            self.network.transmit(from, to).await;
            let Some(raft) = self.network.raft(to) else {
                self.network.transmit(to, from).await;
                return Err(Unreachable::from_string("connection refused").into());
            };
            let response = call(raft).await;
            self.network.transmit(to, from).await;
            response.map_err(|reason| NetworkError::<TypeConfig>::from_string(reason).into())
        };
        let timed_out = || Timeout { action, id: from, target: to, timeout: time_limit }.into();
        Runtime::timeout(time_limit, round_trip).await.unwrap_or_else(|_| Err(timed_out()))
    }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

impl RaftNetworkV2<TypeConfig> for Connection {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let call = |raft: Raft| async move { raft.append_entries(request).await.map_err(text) };
        self.call(RPCTypes::AppendEntries, option.soft_ttl(), call).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let call = |raft: Raft| async move { raft.vote(request).await.map_err(text) };
        self.call(RPCTypes::Vote, option.soft_ttl(), call).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let call = |raft: Raft| async move { raft.pre_vote(request).await.map_err(text) };
        self.call(RPCTypes::Vote, option.soft_ttl(), call).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let call = |raft: Raft| async move { raft.install_full_snapshot(vote, snapshot).await.map_err(text) };
        let sent = self.call(RPCTypes::InstallSnapshot, option.soft_ttl(), call);
        tokio::select! {
            biased;
            sent = sent => sent.map_err(Into::into),
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let call = |raft: Raft| async move { raft.handle_transfer_leader(request).await.map_err(text) };
        self.call(RPCTypes::TransferLeader, option.soft_ttl(), call).await
    }
}
