//! The gRPC transport for Raft. Replication, heartbeats and snapshots use separate connections, so that a large message
//! never delays a heartbeat. Every call has a deadline.

use std::{
    collections::VecDeque,
    error::Error,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{Stream, StreamExt, future::BoxFuture, stream, stream::BoxStream};
use openraft::{
    BasicNode, OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use protocol::{
    Channel, MAX_MESSAGE_BYTES,
    dialer::Dialer,
    v1::{RaftRequest, RaftResponse, raft_client::RaftClient},
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{Instant, error::Elapsed, timeout, timeout_at};
use tonic::{Code, Status};
use types::Lock as _;

use super::{Snapshot, TypeConfig, Vote, codec, wire};

const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;
/// Time without a response after which a connection is replaced.
const STALE_AFTER: Duration = Duration::from_secs(1);
/// Maximum extra delay before a follower learns of a new commit index.
const MAX_COMMIT_DELAY: Duration = Duration::from_millis(10);

type RpcError = RPCError<TypeConfig>;
type StreamedAppends<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RpcError>>;

/// Creates connections to other members for openraft.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    pub(crate) cluster_id: String,
    pub(crate) own_id: u64,
    pub(crate) dialer: Dialer,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        let channel = self.dialer.channel(&node.addr);
        if let Err(error) = &channel {
            tracing::error!(member = target, address = node.addr, %error, "invalid member address");
        }
        let address = node.addr.clone();
        Peer {
            cluster_id: self.cluster_id.clone(),
            own_id: self.own_id,
            target,
            dialer: self.dialer.clone(),
            address,
            channel: channel.ok(),
            health: Arc::default(),
        }
    }
}

/// One connection to one member.
#[derive(Debug)]
pub(crate) struct Peer {
    cluster_id: String,
    own_id: u64,
    target: u64,
    dialer: Dialer,
    address: String,
    /// The gRPC channel to the member. `None` if the address is invalid, in which case the member counts as
    /// unreachable.
    channel: Option<Channel>,
    health: Arc<ConnectionHealth>,
}

#[derive(Debug)]
struct ConnectionHealth {
    /// Whether the connection must be replaced, because requests timed out or were rejected as unauthenticated.
    ///
    /// After timeouts, reconnecting resolves the member's name again. This finds a changed IP address without waiting
    /// for a keepalive to fail.
    ///
    /// After a rejection, reconnecting tries TLS again. Otherwise a connection that had fallen back to plaintext would
    /// be rejected indefinitely.
    stale: AtomicBool,
    last_response: Mutex<Instant>,
}

impl Default for ConnectionHealth {
    fn default() -> Self {
        Self { stale: AtomicBool::new(false), last_response: Mutex::new(Instant::now()) }
    }
}

impl ConnectionHealth {
    fn record_response(&self, now: Instant) {
        *self.last_response.locked() = now;
    }

    /// Records a request timeout. Marks the connection as stale only if no response has arrived for `STALE_AFTER`.
    ///
    /// After a brief stall, reusing the connection is faster than reconnecting, especially with TLS.
    fn record_timeout(&self, now: Instant) {
        let last_response = *self.last_response.locked();
        if now.saturating_duration_since(last_response) >= STALE_AFTER {
            self.stale.store(true, Ordering::Relaxed);
        }
    }
}

impl Peer {
    fn client(&mut self) -> Result<RaftClient<Channel>, RpcError> {
        if self.health.stale.swap(false, Ordering::Relaxed) {
            self.health.record_response(Instant::now()); // give the new connection a full timeout
            self.channel = self.dialer.channel(&self.address).ok();
        }
        let channel = self.channel.clone().ok_or_else(|| Unreachable::from_string("invalid member address"))?;
        let client = RaftClient::new(channel);
        Ok(client.max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES))
    }

    fn request(&self, payload: Bytes) -> RaftRequest {
        RaftRequest { cluster_id: self.cluster_id.clone(), target: self.target, payload }
    }

    /// Makes a unary call with the timeout that openraft specifies.
    async fn call<Q, A, Fut>(
        &mut self,
        action: RPCTypes,
        request: &Q,
        option: &RPCOption,
        send: impl FnOnce(RaftClient<Channel>, RaftRequest) -> Fut,
    ) -> Result<A, RpcError>
    where
        Q: Serialize,
        A: DeserializeOwned,
        Fut: Future<Output = Result<tonic::Response<RaftResponse>, Status>>,
    {
        let payload = codec::encode(request).map_err(|error| network_error(&error))?;
        let client = self.client()?;
        let deadline = option.soft_ttl();
        match timeout(deadline, send(client, self.request(payload.into()))).await {
            Ok(Ok(response)) => {
                self.health.record_response(Instant::now());
                codec::decode(&response.into_inner().payload).map_err(|error| network_error(&error))
            }
            Ok(Err(status)) => Err(on_error_status(&self.health, &status)),
            Err(_) => Err(self.timed_out(action, deadline)),
        }
    }

    fn timed_out(&self, action: RPCTypes, deadline: Duration) -> RpcError {
        self.health.record_timeout(Instant::now());
        self.timeout(action, deadline)
    }

    fn timeout(&self, action: RPCTypes, deadline: Duration) -> RpcError {
        Timeout { action, id: self.own_id, target: self.target, timeout: deadline }.into()
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let mut results = self.stream_append(stream::iter([request]), option).await?;
        let result = results.next().await;
        result.unwrap_or_else(|| Err(NetworkError::from_string("the member sent no response").into()))
    }

    /// Replicates entries with pipelining: sends requests without waiting for earlier responses.
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<StreamedAppends<'s>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            // openraft applies its backoff inside the request stream, so take the first request before connecting.
            // Otherwise a member that is down is retried 8,000 times per second.
            let Some(first) = input.next().await else {
                return Ok(stream::empty().boxed());
            };
            let input = coalesce_commit_updates(stream::once(std::future::ready(first)).chain(input));
            let mut client = self.client()?;
            let idle_limit = option.soft_ttl();
            let in_flight = Arc::new(InFlight::default());
            let (cluster_id, target) = (self.cluster_id.clone(), self.target);
            let sent = Arc::clone(&in_flight);
            let requests = input.filter_map(move |request| {
                sent.sent(Instant::now());
                let encoded = codec::encode(&request);
                if let Err(error) = &encoded {
                    tracing::error!(%error, "failed to encode log entries");
                }
                let cluster_id = cluster_id.clone();
                let request = encoded.ok().map(|payload| RaftRequest { cluster_id, target, payload: payload.into() });
                std::future::ready(request)
            });
            let opened = timeout(idle_limit, client.stream_append(requests)).await;
            let responses = match opened {
                Ok(Ok(response)) => response.into_inner(),
                Ok(Err(status)) => return Err(on_error_status(&self.health, &status)),
                Err(_) => return Err(self.timed_out(RPCTypes::AppendEntries, idle_limit)),
            };
            let timed_out = self.timeout(RPCTypes::AppendEntries, idle_limit);
            let health = Arc::clone(&self.health);
            let results = stream::unfold(Some(responses), move |responses| {
                let (in_flight, timed_out, health) = (Arc::clone(&in_flight), timed_out.clone(), Arc::clone(&health));
                async move {
                    let mut responses = responses?;
                    match in_flight.next(&mut responses, idle_limit).await {
                        Err(_) => {
                            health.record_timeout(Instant::now());
                            Some((Err(timed_out), None))
                        }
                        Ok(None) => None,
                        Ok(Some(Err(status))) => Some((Err(on_error_status(&health, &status)), None)),
                        Ok(Some(Ok(response))) => {
                            health.record_response(Instant::now());
                            match codec::decode::<wire::StreamAppendResponse>(&response.payload) {
                                Ok(result) => {
                                    let more = result.is_ok().then_some(responses);
                                    Some((Ok(result.map_err(Into::into)), more))
                                }
                                Err(error) => Some((Err(network_error(&error)), None)),
                            }
                        }
                    }
                }
            });
            Ok(results.boxed())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let request = wire::VoteRequest::from(request);
        self.call(RPCTypes::Vote, &request, &option, |mut client, request| async move { client.vote(request).await })
            .await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let request = wire::VoteRequest::from(request);
        self.call(
            RPCTypes::Vote,
            &request,
            &option,
            |mut client, request| async move { client.pre_vote(request).await },
        )
        .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let Snapshot { meta, snapshot: body } = snapshot;
        let head = codec::encode(&(vote, meta)).map_err(|error| StreamingError::from(network_error(&error)))?;
        let mut chunks = vec![self.request(head.into())];
        let starts = (0..body.len()).step_by(SNAPSHOT_CHUNK_BYTES);
        chunks.extend(starts.map(|start| {
            let end = body.len().min(start + SNAPSHOT_CHUNK_BYTES);
            self.request(body.slice(start..end))
        }));
        let mut client = self.client()?;
        let send = client.install_snapshot(stream::iter(chunks));
        tokio::select! {
            sent = timeout(option.soft_ttl(), send) => match sent {
                Ok(Ok(response)) => codec::decode(&response.into_inner().payload)
                    .map_err(|error| network_error(&error).into()),
                Ok(Err(status)) => Err(on_error_status(&self.health, &status).into()),
                Err(_) => Err(self.timed_out(RPCTypes::InstallSnapshot, option.soft_ttl()).into()),
            },
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        self.call(RPCTypes::TransferLeader, &request, &option, |mut client, request| async move {
            client.transfer_leader(request).await
        })
        .await
    }
}

/// Filters redundant requests out of a replication stream.
///
/// A request with only a new commit index is dropped if another request follows within `MAX_COMMIT_DELAY`. Under load,
/// this halves the number of requests.
fn coalesce_commit_updates<S>(requests: S) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin,
{
    stream::unfold(requests.fuse(), |mut requests| async move {
        let mut request = requests.next().await?;
        while request.entries.is_empty()
            && let Ok(Some(next)) = timeout(MAX_COMMIT_DELAY, requests.next()).await
        {
            request = next;
        }
        Some((request, requests))
    })
}

/// Send times of a stream's outstanding requests, oldest first.
#[derive(Debug, Default)]
struct InFlight(Mutex<VecDeque<Instant>>);

impl InFlight {
    fn sent(&self, now: Instant) {
        self.0.locked().push_back(now);
    }

    fn acknowledge(&self) {
        self.0.locked().pop_front();
    }

    fn oldest(&self) -> Option<Instant> {
        self.0.locked().front().copied()
    }

    /// Returns the time at which to check for a timeout.
    fn deadline(&self, now: Instant, limit: Duration) -> Instant {
        self.oldest().unwrap_or(now) + limit
    }

    fn is_overdue(&self, now: Instant, limit: Duration) -> bool {
        self.oldest().is_some_and(|sent| now.saturating_duration_since(sent) >= limit)
    }

    /// Returns the next response. Fails if the oldest unanswered request has waited for `limit`. The timeout does not
    /// run while the stream is idle.
    async fn next<S: Stream + Unpin>(&self, results: &mut S, limit: Duration) -> Result<Option<S::Item>, Elapsed> {
        loop {
            match timeout_at(self.deadline(Instant::now(), limit), results.next()).await {
                Err(elapsed) if self.is_overdue(Instant::now(), limit) => return Err(elapsed),
                Err(_) => {}
                Ok(response) => {
                    self.acknowledge();
                    return Ok(response);
                }
            }
        }
    }
}

fn network_error(error: &(impl Error + 'static)) -> RpcError {
    NetworkError::<TypeConfig>::new(error).into()
}

/// Converts a gRPC error status to an openraft error. If the request was rejected as unauthenticated, marks the
/// connection for replacement.
fn on_error_status(health: &ConnectionHealth, status: &Status) -> RpcError {
    if status.code() == Code::Unauthenticated {
        health.stale.store(true, Ordering::Relaxed);
    }
    rpc_error(status)
}

/// Converts a gRPC error status to an openraft error.
///
/// Returns `Unreachable`, which makes openraft back off, if the member cannot be reached or a different node responds
/// at its address.
fn rpc_error(status: &Status) -> RpcError {
    match status.code() {
        Code::Unavailable | Code::FailedPrecondition | Code::Unimplemented | Code::Unauthenticated => {
            Unreachable::new(status).into()
        }
        _ => NetworkError::<TypeConfig>::new(status).into(),
    }
}

#[cfg(test)]
mod tests {
    use openraft::{entry::RaftEntry as _, vote::RaftLeaderId as _};

    use super::{
        super::{Entry, LogId, Term},
        *,
    };

    const LIMIT: Duration = Duration::from_secs(1);

    #[test]
    fn unauthenticated_status_marks_the_connection_stale() {
        let health = ConnectionHealth::default();
        drop(on_error_status(&health, &Status::unavailable("starting")));
        assert!(!health.stale.load(Ordering::Relaxed));
        drop(on_error_status(&health, &Status::unauthenticated("certificate required")));
        assert!(health.stale.load(Ordering::Relaxed));
    }

    #[test]
    fn connection_is_stale_after_a_long_silence_not_one_timeout() {
        let (health, start) = (ConnectionHealth::default(), Instant::now());
        health.record_response(start);
        health.record_timeout(start + STALE_AFTER / 2);
        health.record_response(start + STALE_AFTER);
        health.record_timeout(start + STALE_AFTER * 3 / 2);
        assert!(!health.stale.load(Ordering::Relaxed));
        health.record_timeout(start + STALE_AFTER * 2);
        assert!(health.stale.load(Ordering::Relaxed));
    }

    #[tokio::test]
    async fn commit_updates_are_coalesced_with_later_entries() {
        let request = |committed, entries| AppendEntriesRequest::<TypeConfig> {
            vote: Vote::new(1, 1),
            prev_log_id: None,
            leader_commit: Some(LogId::new(Term::new(1, 1), committed)),
            entries: (0..entries).map(|index| Entry::new_blank(LogId::new(Term::new(1, 1), index))).collect(),
        };
        let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
        let requests = tokio_stream::wrappers::UnboundedReceiverStream::new(receiver);
        let mut sent = std::pin::pin!(coalesce_commit_updates(requests));
        for (committed, entries) in [(1, 1), (2, 0), (3, 0), (4, 1), (5, 0)] {
            sender.send(request(committed, entries)).unwrap();
        }
        for committed in [1, 4, 5] {
            assert_eq!(sent.next().await.unwrap().leader_commit.unwrap().index, committed);
        }
        sender.send(request(6, 0)).unwrap();
        drop(sender);
        assert_eq!(sent.next().await.unwrap().leader_commit.unwrap().index, 6);
        assert!(sent.next().await.is_none());
    }

    #[test]
    fn idle_time_does_not_count_against_a_request() {
        let (in_flight, start) = (InFlight::default(), Instant::now());
        let waited_until = in_flight.deadline(start, LIMIT);
        in_flight.sent(start + LIMIT * 9 / 10);
        assert!(!in_flight.is_overdue(waited_until, LIMIT));
        assert!(!in_flight.is_overdue(start + LIMIT * 18 / 10, LIMIT));
        assert!(in_flight.is_overdue(start + LIMIT * 19 / 10, LIMIT));
    }

    #[test]
    fn later_requests_do_not_extend_the_deadline() {
        let (in_flight, start) = (InFlight::default(), Instant::now());
        in_flight.sent(start);
        in_flight.sent(start + LIMIT / 2);
        assert_eq!(in_flight.deadline(start + LIMIT / 2, LIMIT), start + LIMIT);
        assert!(in_flight.is_overdue(start + LIMIT, LIMIT));
        in_flight.acknowledge();
        assert!(!in_flight.is_overdue(start + LIMIT, LIMIT));
    }
}
