//! The CLI's cluster client. Requests are routed to the current leader, and each has a timeout.

use std::{fmt, future::Future, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail};
use futures::{Stream, future::select_ok, stream};
use protocol::{
    DOMAIN_METADATA, MAX_MESSAGE_BYTES,
    client::{LeaderClient, SearchLimits, is_connection_refused, is_retryable, is_transport_error, not_leader},
    dialer::Dialer,
    v1::{self, cluster_client::ClusterClient, receipts_client::ReceiptsClient, scan_client::ScanClient},
};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Response, Status, Streaming, transport::Channel};
use types::{Name, Tenant};

use crate::report::notify;

/// Default request timeout. It spans several elections, so a cluster without a leader for this long has lost its
/// quorum.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time without a leader after which calls with a longer timeout also fail.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for pushing a ruleset. The leader splits the rules first, which takes seconds for thousands of rules on a
/// slow CPU.
const PUSH_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for a status request, which a member serves from memory.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which a watch retries, so that it survives elections and restarts.
const WATCH_RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// Minimum interval between watch updates from the leader.
const WATCH_INTERVAL_MS: u64 = 250;
/// Timeout for each message of a stream. The leader's own timeout for reading a chunk is 20 s.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Idle time after which a watch reconnects. A watch without changes is silent, so its connection may be dead.
const WATCH_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster client for one tenant.
#[derive(Debug)]
pub struct Cluster {
    leader: LeaderClient,
    dialer: Dialer,
    tenant: Tenant,
    reads_bucket: bool,
}

impl Cluster {
    pub fn new(addresses: Vec<String>, tenant: Tenant) -> Self {
        let cluster =
            Self { leader: LeaderClient::new(addresses), dialer: Dialer::default(), tenant, reads_bucket: false };
        cluster.with_dialer(Dialer::default())
    }

    /// Makes the client open its connections with `dialer`.
    pub fn with_dialer(self, dialer: Dialer) -> Self {
        let limits = SearchLimits { unreachable: dialer.timeout(REQUEST_TIMEOUT), leaderless: LEADERLESS_TIMEOUT };
        Self { leader: self.leader.with_dialer(dialer.clone()).with_search_limits(limits), dialer, ..self }
    }

    /// Allows reading the cluster's bucket with the cloud credentials of this process.
    pub fn with_bucket_access(self, reads_bucket: bool) -> Self {
        Self { reads_bucket, ..self }
    }

    /// Returns whether this client may access the cluster's object storage at `url` directly.
    ///
    /// A bucket URL does not identify the endpoint or account, so with the user's own settings it may refer to a
    /// different bucket.
    pub fn may_read_storage(&self, url: &str) -> bool {
        self.reads_bucket || (url.starts_with("file:") && !self.dialer.has_tunnel())
    }

    pub fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    pub fn addresses(&self) -> &[String] {
        self.leader.addresses()
    }

    pub fn tenant(&self) -> &Tenant {
        &self.tenant
    }

    pub fn leader(&self) -> &LeaderClient {
        &self.leader
    }

    /// Returns the key of the tenant's corpus or ruleset with this name.
    pub fn key(&self, name: &Name) -> v1::Key {
        v1::Key { tenant: self.tenant.to_string(), name: name.to_string() }
    }

    pub async fn put_corpus(&self, request: v1::PutCorpusRequest) -> Result<v1::PutCorpusResponse> {
        let operation = format!("add corpus {}", request.key.as_ref().map_or("", |key| &key.name));
        self.call_leader(&operation, request, async |mut client, request| client.put_corpus(request).await).await
    }

    pub async fn corpora(&self) -> Result<Vec<v1::Corpus>> {
        let request = v1::ListCorporaRequest { tenant: self.tenant.to_string() };
        let response = self
            .call_leader("list corpora", request, async |mut client, request| client.list_corpora(request).await)
            .await?;
        Ok(response.corpora)
    }

    /// Deletes a corpus. Succeeds if it does not exist.
    pub async fn delete_corpus(&self, name: &Name) -> Result<v1::DeleteCorpusResponse> {
        let request = v1::DeleteCorpusRequest { key: Some(self.key(name)) };
        self.call_leader(&format!("remove corpus {name}"), request, async |mut client, request| {
            client.delete_corpus(request).await
        })
        .await
    }

    pub async fn put_ruleset(&self, request: v1::PutRulesetRequest) -> Result<v1::PutRulesetResponse> {
        let call = async |mut client: ScanClient<Channel>, request| client.put_ruleset(request).await;
        self.call_leader_with_timeout(PUSH_TIMEOUT, "push the ruleset", request, call).await
    }

    pub async fn rulesets(&self) -> Result<Vec<v1::Ruleset>> {
        self.list_rulesets(String::new()).await
    }

    /// Returns a ruleset, including its skipped rules and files. Older leaders do not report those.
    pub async fn ruleset(&self, name: &Name) -> Result<Option<v1::Ruleset>> {
        let rulesets = self.list_rulesets(name.to_string()).await?;
        Ok(rulesets.into_iter().find(|ruleset| ruleset.key.as_ref().is_some_and(|key| key.name == name.as_str())))
    }

    async fn list_rulesets(&self, with_left_out: String) -> Result<Vec<v1::Ruleset>> {
        let request = v1::ListRulesetsRequest { tenant: self.tenant.to_string(), with_left_out };
        let response = self
            .call_leader("list rulesets", request, async |mut client, request| client.list_rulesets(request).await)
            .await?;
        Ok(response.rulesets)
    }

    pub async fn set_ruleset_state(&self, name: &Name, state: v1::RulesetState) -> Result<()> {
        let request = v1::SetRulesetStateRequest { key: Some(self.key(name)), state: state.into() };
        self.call_leader(&format!("change the state of ruleset {name}"), request, async |mut client, request| {
            client.set_ruleset_state(request).await
        })
        .await?;
        Ok(())
    }

    /// Requests a rescan. Returns the number of completed segments that became pending again.
    pub async fn rescan(&self, ruleset: &Name, corpus: Option<&Name>, exceptions_only: bool) -> Result<u64> {
        let request = v1::HuntAgainRequest {
            ruleset: Some(self.key(ruleset)),
            corpus: corpus.map(ToString::to_string).unwrap_or_default(),
            exceptions_only,
            answered_before_ms: 0,
        };
        // The leader first queries the other members, with a timeout of 5 s each.
        let (time_limit, operation) = (REQUEST_TIMEOUT * 3, format!("hunt again with {ruleset}"));
        let response = self
            .call_leader_with_timeout(time_limit, &operation, request, async |mut client, request| {
                client.hunt_again(request).await
            })
            .await;
        match response {
            Err(error) if is_unimplemented(&error) => {
                bail!("could not {operation}: the leader runs an older release; upgrade every member first")
            }
            response => Ok(response?.segments),
        }
    }

    /// Lists the hunts of current versions, and optionally of superseded ones.
    pub async fn hunts(&self, include_superseded: bool) -> Result<Vec<v1::Hunt>> {
        let request = v1::ListHuntsRequest { tenant: self.tenant.to_string(), include_superseded };
        let response = self
            .call_leader("list hunts", request, async |mut client, request| client.list_hunts(request).await)
            .await?;
        Ok(response.hunts)
    }

    /// Lists findings objects. An empty name matches everything.
    pub async fn findings(&self, ruleset: String, corpus: String) -> Result<Streaming<v1::FindingsObject>> {
        let request = v1::ListFindingsRequest { tenant: self.tenant.to_string(), ruleset, corpus };
        self.call_leader("list findings", request, async |mut client, request| client.list_findings(request).await)
            .await
    }

    /// Reads an object that [`Cluster::findings`] listed, through the leader.
    pub async fn read_findings(&self, object: &v1::FindingsObject) -> Result<Vec<u8>> {
        let version = object.version.as_ref().map_or(0, |version| version.number);
        let request = v1::ReadFindingsRequest {
            tenant: self.tenant.to_string(),
            corpus_id: object.corpus_id,
            ruleset_id: object.ruleset_id,
            segment: object.segment.as_ref().map_or(0, |segment| segment.ordinal),
            object: Some(v1::FindingsRef { version, lease: object.lease }),
        };
        let mut chunks = self
            .call_leader("read findings through the leader", request, async |mut client, request| {
                client.read_findings(request).await
            })
            .await?;
        let mut object = ChunkBuffer::default();
        while let Some(message) = next_message(&mut chunks).await? {
            object.add(message.chunk, message.object_bytes);
        }
        object.finish()
    }

    /// Returns a header with the current version and its unit costs, and that version's artifact.
    pub async fn read_ruleset(&self, name: &Name) -> Result<(v1::ReadRulesetResponse, Vec<u8>)> {
        let request = v1::ReadRulesetRequest { key: Some(self.key(name)) };
        let operation = format!("read ruleset {name}");
        let mut messages = self
            .call_leader(&operation, request, async |mut client, request| client.read_ruleset(request).await)
            .await?;
        let first = next_message(&mut messages).await?.context("the leader's answer is empty")?;
        let mut object = ChunkBuffer::default();
        while let Some(message) = next_message(&mut messages).await? {
            object.add(message.chunk, message.object_bytes);
        }
        Ok((first, object.finish()?))
    }

    /// Lists exceptions by segment. An empty name matches everything.
    pub async fn exceptions(&self, ruleset: String, corpus: String) -> Result<Streaming<v1::SegmentExceptions>> {
        let request = v1::ListExceptionsRequest { tenant: self.tenant.to_string(), ruleset, corpus };
        self.call_leader("list files without an answer", request, async |mut client, request| {
            client.list_exceptions(request).await
        })
        .await
    }

    /// Lists exceptions with their file names, which the leader reads from object storage.
    pub async fn read_exceptions(
        &self,
        request: v1::ReadExceptionsRequest,
    ) -> Result<Streaming<v1::ReadExceptionsResponse>> {
        let response = self.leader.call(self.dialer.timeout(REQUEST_TIMEOUT), |channel| {
            let mut client = ReceiptsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
            let request = request.clone();
            async move { client.read_exceptions(request).await }
        });
        Ok(response.await.context("could not list files without an answer")?.into_inner())
    }

    /// Returns the leader's brief status. Followers serve the same call, so their responses are treated as redirects.
    pub async fn find_leader(&self, time_limit: Duration) -> Result<v1::StatusResponse, protocol::client::Error> {
        let probe = |channel| async move {
            let status = ClusterClient::new(channel).status(v1::StatusRequest { brief: true }).await?.into_inner();
            if status.node_id != 0 && status.node_id == status.leader_id {
                return Ok(status);
            }
            Err(not_leader(Some(status.leader_address.as_str()).filter(|address| !address.is_empty())))
        };
        self.leader.call(time_limit, probe).await
    }

    /// Returns the full status, including worker sessions and the backlog.
    pub async fn leader_status(&self) -> Result<v1::StatusResponse> {
        let probe = |channel| async { ClusterClient::new(channel).status(v1::StatusRequest { brief: false }).await };
        let response = self.leader.call(self.dialer.timeout(REQUEST_TIMEOUT), probe).await;
        Ok(response.context("could not ask for the cluster's state")?.into_inner())
    }

    /// Streams the audit records of log entries after `index`.
    pub async fn audit(&self, index: u64) -> Result<Streaming<v1::AuditRecord>> {
        let request = v1::ListAuditRequest { tenant: String::new(), after_index: index };
        self.call_leader("read the audit log", request, async |mut client, request| client.list_audit(request).await)
            .await
    }

    pub fn watch_hunts(&self) -> HuntWatch<'_> {
        HuntWatch { cluster: self, stream: None, has_connected: false }
    }

    async fn call_leader<Request, Answer, Fut>(
        &self,
        operation: &str,
        request: Request,
        call: impl Fn(ScanClient<Channel>, Request) -> Fut,
    ) -> Result<Answer>
    where
        Request: Clone,
        Fut: Future<Output = Result<Response<Answer>, Status>>,
    {
        self.call_leader_with_timeout(self.dialer.timeout(REQUEST_TIMEOUT), operation, request, call).await
    }

    async fn call_leader_with_timeout<Request, Answer, Fut>(
        &self,
        time_limit: Duration,
        operation: &str,
        request: Request,
        call: impl Fn(ScanClient<Channel>, Request) -> Fut,
    ) -> Result<Answer>
    where
        Request: Clone,
        Fut: Future<Output = Result<Response<Answer>, Status>>,
    {
        let response = self.leader.call(time_limit, |channel| {
            let client = ScanClient::new(channel)
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_MESSAGE_BYTES);
            let response = call(client, request.clone());
            async move { response.await.map(Response::into_inner) }
        });
        response.await.with_context(|| format!("could not {operation}"))
    }
}

pub(crate) async fn next_message<T>(messages: &mut Streaming<T>) -> Result<Option<T>> {
    let message = timeout(MESSAGE_TIMEOUT, messages.message()).await.context("the leader went silent")?;
    message.context("the answer broke off; run the command again")
}

/// A buffer that reassembles an object from chunks.
#[derive(Default)]
struct ChunkBuffer {
    bytes: Vec<u8>,
    expected_bytes: u64,
}

impl ChunkBuffer {
    fn add(&mut self, chunk: Vec<u8>, expected_bytes: u64) {
        self.bytes.extend(chunk);
        self.expected_bytes = expected_bytes;
    }

    fn finish(self) -> Result<Vec<u8>> {
        let Self { bytes, expected_bytes } = self;
        if bytes.len() as u64 != expected_bytes {
            bail!("the answer broke off after {} of {expected_bytes} bytes; run the command again", bytes.len());
        }
        Ok(bytes)
    }
}

/// A watch on hunts that reconnects after connection failures and elections.
#[derive(Debug)]
pub struct HuntWatch<'a> {
    cluster: &'a Cluster,
    stream: Option<Streaming<v1::ListHuntsResponse>>,
    has_connected: bool,
}

impl HuntWatch<'_> {
    /// Returns an endless stream that yields the hunts after each change. Polling it in `select!` does not restart the
    /// search for a leader.
    pub fn changes(self) -> impl Stream<Item = Result<Vec<v1::Hunt>>> {
        stream::unfold(self, async |mut watch| Some((watch.next().await, watch)))
    }

    async fn next(&mut self) -> Result<Vec<v1::Hunt>> {
        let (mut disconnected_at, mut has_warned) = (None, false);
        loop {
            if let Some(stream) = &mut self.stream {
                // If the connection fails or the leader changes, reconnect.
                let cause = match timeout(WATCH_IDLE_TIMEOUT, stream.message()).await {
                    Ok(Ok(Some(response))) => return Ok(response.hunts),
                    Ok(Err(status)) => anyhow::Error::new(status),
                    Ok(Ok(None)) | Err(_) => anyhow!("each answer breaks off"),
                };
                self.stream = None;
                if disconnected_at.get_or_insert_with(Instant::now).elapsed() >= WATCH_RETRY_TIMEOUT {
                    return Err(cause.context("could not watch hunts"));
                }
                sleep(Duration::from_millis(WATCH_INTERVAL_MS)).await;
            }
            let request = v1::WatchHuntsRequest {
                tenant: self.cluster.tenant.to_string(),
                interval_ms: WATCH_INTERVAL_MS,
                include_superseded: false,
            };
            let time_limit = WATCH_RETRY_TIMEOUT
                .saturating_sub(disconnected_at.get_or_insert_with(Instant::now).elapsed())
                .max(REQUEST_TIMEOUT);
            let watch = self.cluster.call_leader_with_timeout(
                time_limit,
                "watch hunts",
                request,
                async |mut client, request| client.watch_hunts(request).await,
            );
            match watch.await {
                Ok(stream) => (self.stream, self.has_connected) = (Some(stream), true),
                Err(error)
                    if self.may_recover(&error)
                        && disconnected_at.is_some_and(|at| at.elapsed() < WATCH_RETRY_TIMEOUT) =>
                {
                    if !std::mem::replace(&mut has_warned, true) {
                        notify(format!("note: no leader answers; waiting up to {} s", WATCH_RETRY_TIMEOUT.as_secs()));
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns whether the error may be transient, as during startup or an election. Other failures of the first
    /// connection, such as an untrusted certificate, are permanent.
    fn may_recover(&self, error: &anyhow::Error) -> bool {
        let Some(protocol::client::Error::NoLeader { source, .. }) = error.downcast_ref() else { return false };
        self.has_connected || is_connection_refused(source) || !is_transport_error(source)
    }
}

/// Returns whether the leader rejected the request, in which case a retry will not help.
pub(crate) fn is_rejected(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(protocol::client::Error::Rejected(_)))
}

/// Returns whether the leader does not implement the call, as during an upgrade.
pub(crate) fn is_unimplemented(error: &anyhow::Error) -> bool {
    let cause = error.downcast_ref::<protocol::client::Error>();
    matches!(cause, Some(protocol::client::Error::Rejected(status)) if status.code() == Code::Unimplemented)
}

/// An authentication or authorization failure. Other members would reject the caller too.
#[derive(Debug)]
pub struct PermissionDenied(String);

impl fmt::Display for PermissionDenied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for PermissionDenied {}

/// Returns the status of one member, which need not be the leader.
pub async fn member_status(dialer: &Dialer, address: &str) -> Result<v1::StatusResponse> {
    let mut client = ClusterClient::new(dialer.channel(address)?);
    let time_limit = dialer.timeout(STATUS_TIMEOUT);
    let response = timeout(time_limit, client.status(v1::StatusRequest { brief: false })).await;
    let Ok(response) = response else { bail!("no answer within {} s", time_limit.as_secs()) };
    if let Err(status) = &response
        && matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated)
    {
        return Err(PermissionDenied(status.message().to_owned()).into());
    }
    Ok(response.with_context(|| format!("{address} did not answer"))?.into_inner())
}

/// Returns the cluster's trust domain if it requires a client certificate. Returns `None` if it does not, or if no
/// member responds.
pub async fn required_trust_domain(addresses: &[String]) -> Option<String> {
    let probe = async |address: &String| {
        let mut client = ClusterClient::new(Dialer::default().channel(address)?);
        match timeout(STATUS_TIMEOUT, client.status(v1::StatusRequest { brief: true })).await? {
            Err(status) if status.code() == Code::Unauthenticated => {
                let domain = status.metadata().get(DOMAIN_METADATA).and_then(|domain| domain.to_str().ok());
                Ok(domain.map(str::to_owned))
            }
            Err(status) if is_retryable(&status) => Err(status.into()),
            Ok(_) | Err(_) => Ok::<_, anyhow::Error>(None),
        }
    };
    let (domain, _) = select_ok(addresses.iter().map(|address| Box::pin(probe(address)))).await.ok()?;
    domain
}
