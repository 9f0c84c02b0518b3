//! Requests to a cluster. Each is routed to the current leader and has a timeout.

use std::{future::Future, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use protocol::{
    CELL_METADATA, Channel, MAX_MESSAGE_BYTES,
    client::{LeaderClient, SearchLimits, not_leader},
    dialer::Dialer,
    v1::{self, receipts_client::ReceiptsClient, scan_client::ScanClient},
};
use tonic::{Response, Status, Streaming};
use types::{Name, Tenant, Timestamp};

use crate::{
    Error, HuntWatch, Notice, Result,
    names::key_name,
    notice::NoticeHandler,
    site::require_all_cells,
    stream::{ChunkBuffer, next_message},
    text::error_chain,
};

/// Default request timeout. It is long enough for several elections. A cluster that still has no leader after this time
/// has lost its quorum.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time that a call waits for a leader, even if the call's own timeout is longer.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for pushing a ruleset, in addition to [`protocol::ruleset_allowance`]. Before responding, the leader splits
/// the ruleset into units. With thousands of rules and a slow CPU, splitting takes seconds.
pub(crate) const PUSH_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for a call in which the leader reads a ruleset of up to 64 MiB from object storage.
const READ_RULESET_TIMEOUT: Duration = Duration::from_secs(30);
/// Default limit of the wait for a worker to start. The leader gives up first, by default after 10 minutes.
const WORKER_WAIT: Duration = Duration::from_secs(30 * 60);

/// A cluster client for one tenant.
#[derive(Debug)]
pub struct Cluster {
    leader: LeaderClient,
    dialer: Dialer,
    tenant: Tenant,
    reads_bucket: bool,
    notices: NoticeHandler,
    pub(crate) worker_wait: Duration,
}

impl Cluster {
    /// Creates a client from the `HOST:PORT` addresses of members. It connects on first use.
    pub fn new(addresses: Vec<String>, tenant: Tenant) -> Self {
        let (leader, notices) = (LeaderClient::new(addresses), NoticeHandler::default());
        let cluster =
            Self { leader, dialer: Dialer::default(), tenant, reads_bucket: false, notices, worker_wait: WORKER_WAIT };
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

    /// Limits how long a call waits for a worker pool that is scaled to zero. The call then fails with an error for
    /// which [`Error::is_worker_starting`] is true. Default: 30 minutes.
    pub fn with_worker_wait(self, limit: Duration) -> Self {
        Self { worker_wait: limit, ..self }
    }

    /// Passes non-fatal events to `handler`. By default they are discarded.
    pub fn with_notice_handler(self, handler: impl Fn(Notice) + Send + Sync + 'static) -> Self {
        let handler = Arc::new(handler);
        let notices = NoticeHandler(handler.clone());
        let on_retry = move |status: &Status| handler(Notice::Retrying { cause: error_chain(status) });
        Self { leader: self.leader.with_retry_handler(on_retry), notices, ..self }
    }

    /// Returns a client with the same settings that opens its own connections. These present the current certificate,
    /// whereas an open connection keeps the one from its handshake.
    pub fn reconnected(&self) -> Self {
        let notices = Arc::clone(&self.notices.0);
        Self::new(self.addresses().to_vec(), self.tenant.clone())
            .with_dialer(self.dialer.clone())
            .with_bucket_access(self.reads_bucket)
            .with_worker_wait(self.worker_wait)
            .with_notice_handler(move |notice| notices(notice))
    }

    pub(crate) fn notify(&self, notice: Notice) {
        (self.notices.0)(notice);
    }

    /// Returns whether this client may access the cluster's object storage at `url` directly.
    ///
    /// Reading a bucket must be enabled explicitly, because a bucket URL does not identify the endpoint or account.
    /// With the user's cloud settings, the same URL might refer to a different bucket.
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

    /// Creates a corpus or updates its settings.
    pub fn put_corpus(&self, request: v1::PutCorpusRequest) -> BoxFuture<'_, Result<v1::PutCorpusResponse>> {
        Box::pin(async move {
            let operation = format!("add corpus {}", request.key.as_ref().map_or("", |key| &key.name));
            self.call(&operation, self.request_timeout(), request).await
        })
    }

    /// Lists the tenant's corpora.
    pub fn corpora(&self) -> BoxFuture<'_, Result<Vec<v1::Corpus>>> {
        Box::pin(async move { Ok(self.list_corpora().await?.corpora) })
    }

    /// Lists the tenant's corpora, and the deleted ones whose results are kept.
    pub fn list_corpora(&self) -> BoxFuture<'_, Result<v1::ListCorporaResponse>> {
        Box::pin(async move {
            let request = v1::ListCorporaRequest { tenant: self.tenant.to_string() };
            self.call("list corpora", self.request_timeout(), request).await
        })
    }

    /// Deletes the kept results of the deleted corpora with this name. Returns whether there were any.
    pub fn discard_kept_results<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let key = Some(self.key(name));
            // An older release would remove a corpus instead, but it reports no kept results.
            if !self.list_corpora().await?.deleted.iter().any(|deleted| deleted.key == key) {
                return Ok(false);
            }
            let request = v1::DeleteCorpusRequest { key, keep_ms: 0, discard_kept: true };
            self.call(&format!("remove corpus {name}"), self.request_timeout(), request).await?;
            Ok(true)
        })
    }

    /// Deletes a corpus. Succeeds if it does not exist.
    pub fn delete_corpus<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<v1::DeleteCorpusResponse>> {
        Box::pin(async move {
            let request = v1::DeleteCorpusRequest { key: Some(self.key(name)), ..Default::default() };
            self.call(&format!("remove corpus {name}"), self.request_timeout(), request).await
        })
    }

    /// Lists the tenant's rulesets.
    pub fn rulesets(&self) -> BoxFuture<'_, Result<Vec<v1::Ruleset>>> {
        Box::pin(async move { Ok(self.list_rulesets(String::new()).await?.rulesets) })
    }

    /// Returns a ruleset, including its skipped rules and files. A leader that runs an older release does not report
    /// what was skipped.
    pub fn ruleset<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<v1::Ruleset>>> {
        Box::pin(async move {
            let rulesets = self.list_rulesets(name.to_string()).await?.rulesets;
            Ok(rulesets.into_iter().find(|ruleset| ruleset.key.as_ref().is_some_and(|key| key.name == name.as_str())))
        })
    }

    pub(crate) async fn list_rulesets(&self, with_left_out: String) -> Result<v1::ListRulesetsResponse> {
        // To list the skipped rules, the leader reads the whole ruleset from object storage.
        let time_limit = if with_left_out.is_empty() { self.request_timeout() } else { READ_RULESET_TIMEOUT };
        let request = v1::ListRulesetsRequest { tenant: self.tenant.to_string(), with_left_out };
        self.call("list rulesets", time_limit, request).await
    }

    /// Pauses, resumes or retires a ruleset.
    pub fn set_ruleset_state<'a>(&'a self, name: &'a Name, state: v1::RulesetState) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let request = v1::SetRulesetStateRequest { key: Some(self.key(name)), state: state.into() };
            self.call(&format!("change the state of ruleset {name}"), self.request_timeout(), request).await?;
            Ok(())
        })
    }

    /// Lists the hunts of current ruleset versions. With `include_superseded`, also lists the hunts of older versions.
    pub fn hunts(&self, include_superseded: bool) -> BoxFuture<'_, Result<Vec<v1::Hunt>>> {
        self.list_hunts(v1::ListHuntsRequest { include_superseded, ..Default::default() })
    }

    /// Sends `request` for this client's tenant.
    pub(crate) fn list_hunts(&self, request: v1::ListHuntsRequest) -> BoxFuture<'_, Result<Vec<v1::Hunt>>> {
        Box::pin(async move {
            let request = v1::ListHuntsRequest { tenant: self.tenant.to_string(), ..request };
            let response = self.call("list hunts", self.request_timeout(), request).await?;
            Ok(response.hunts)
        })
    }

    pub(crate) async fn list_findings(
        &self,
        request: v1::ListFindingsRequest,
    ) -> Result<Streaming<v1::FindingsObject>> {
        let request = v1::ListFindingsRequest { knows_stored_version: true, ..request };
        self.open_stream("list findings", self.request_timeout(), request, async |mut client, request| {
            client.list_findings(request).await
        })
        .await
    }

    /// Reads a findings object through the leader. The leader must have listed the object.
    pub fn read_findings<'a>(&'a self, object: &'a v1::FindingsObject) -> BoxFuture<'a, Result<Vec<u8>>> {
        Box::pin(async move { Ok(self.read_findings_and_version(object).await?.0) })
    }

    /// Like [`Self::read_findings`], but also returns the latest ruleset version for which the object is valid. That is
    /// `None` if the object is no longer among the results, or if the leader runs release 0.4 or earlier.
    pub(crate) fn read_findings_and_version<'a>(
        &'a self,
        object: &'a v1::FindingsObject,
    ) -> BoxFuture<'a, Result<(Vec<u8>, Option<u32>)>> {
        Box::pin(async move {
            let request = v1::ReadFindingsRequest {
                tenant: object.corpus.as_ref().map_or_else(|| self.tenant.to_string(), |key| key.tenant.clone()),
                corpus: key_name(object.corpus.as_ref()).to_owned(),
                ruleset: key_name(object.ruleset.as_ref()).to_owned(),
                // Send the IDs too, because older releases ignore the names.
                corpus_id: object.corpus_id,
                ruleset_id: object.ruleset_id,
                segment: object.segment.as_ref().map_or(0, |segment| segment.ordinal),
                object: Some(v1::FindingsRef { version: object.key_version(), lease: object.lease }),
            };
            let mut chunks = self
                .open_stream(
                    "read findings through the leader",
                    self.request_timeout(),
                    request,
                    async |mut client, request| client.read_findings(request).await,
                )
                .await?;
            let (mut object, mut version) = (ChunkBuffer::default(), 0);
            while let Some(message) = next_message(&mut chunks).await? {
                version = message.version;
                object.add(message.chunk, message.object_bytes);
            }
            Ok((object.finish()?, (version > 0).then_some(version)))
        })
    }

    /// Returns those of a corpus's segments `among` that a scan or an index job is reading, in ascending order.
    pub fn segments_being_read<'a>(&'a self, corpus: &'a str, among: Vec<u32>) -> BoxFuture<'a, Result<Vec<u32>>> {
        Box::pin(async move {
            let request = v1::ListSegmentsRequest {
                tenant: self.tenant.to_string(),
                corpus: corpus.to_owned(),
                // The segments themselves are not needed.
                from_ordinal: u32::MAX,
                omit_gone: true,
                scanned_of: among,
                ..Default::default()
            };
            let mut pages: Streaming<v1::ListSegmentsResponse> = self
                .open_stream("list segments", self.request_timeout(), request, async |mut client, request| {
                    client.list_segments(request).await
                })
                .await?;
            let mut being_read: Vec<u32> = Vec::new();
            while let Some(page) = next_message(&mut pages).await? {
                being_read.extend(page.being_read);
            }
            Ok(being_read)
        })
    }

    /// Lists the files that have no scan result, grouped by segment. An empty ruleset or corpus name matches all
    /// rulesets or corpora.
    pub fn exceptions(
        &self,
        ruleset: String,
        corpus: String,
    ) -> BoxFuture<'_, Result<Streaming<v1::SegmentExceptions>>> {
        Box::pin(async move {
            let request = v1::ListExceptionsRequest { tenant: self.tenant.to_string(), ruleset, corpus };
            self.open_stream("list exceptions", self.request_timeout(), request, async |mut client, request| {
                client.list_exceptions(request).await
            })
            .await
        })
    }

    /// Lists exceptions with their file names, which the leader reads from object storage.
    pub fn read_exceptions(
        &self,
        request: v1::ReadExceptionsRequest,
    ) -> BoxFuture<'_, Result<Streaming<v1::ReadExceptionsResponse>>> {
        Box::pin(async move {
            let response = self.call_with(self.request_timeout(), |channel| {
                let mut client = ReceiptsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
                let request = request.clone();
                async move { client.read_exceptions(request).await }
            });
            require_all_cells(response.await.map_err(Error::request("list exceptions"))?)
        })
    }

    /// Returns the leader's status, without worker sessions and the backlog. If a follower answers the request instead,
    /// its response is treated as a redirect to the leader.
    pub fn find_leader(&self, time_limit: Duration) -> BoxFuture<'_, Result<v1::StatusResponse>> {
        Box::pin(async move {
            let probe = |channel: Channel| async move {
                let request = v1::StatusRequest { brief: true, ..Default::default() };
                let status = channel.send(request).await?.into_inner();
                if status.is_from_leader() {
                    return Ok(status);
                }
                Err(not_leader(Some(status.leader_address.as_str()).filter(|address| !address.is_empty())))
            };
            self.leader.call(time_limit, probe).await.map_err(Error::request("find the leader"))
        })
    }

    /// Returns the cluster's time, or `None` if its release does not report one.
    pub fn time(&self) -> BoxFuture<'_, Result<Option<Timestamp>>> {
        Box::pin(async move {
            let time_ms = self.brief_leader_status("get the cluster's time").await?.cluster_time_ms;
            Ok((time_ms > 0).then_some(Timestamp(time_ms)))
        })
    }

    /// Returns the brief status of the leader that serves the tenant, once that leader knows the cluster's time.
    pub(crate) fn brief_leader_status(&self, operation: &'static str) -> BoxFuture<'_, Result<v1::StatusResponse>> {
        Box::pin(async move {
            let probe = |channel: Channel| async move {
                let request = v1::StatusRequest { brief: true, tenant: self.tenant.to_string(), ..Default::default() };
                let status = channel.send(request).await?.into_inner();
                if status.is_from_leader() && (status.cluster_time_ms > 0 || status.clock.is_none()) {
                    return Ok(status);
                }
                Err(not_leader(Some(status.leader_address.as_str()).filter(|address| !address.is_empty())))
            };
            self.leader.call(self.request_timeout(), probe).await.map_err(Error::request(operation))
        })
    }

    /// Returns the status with worker sessions and the backlog, without digests. If the client is connected to a
    /// router, returns the status of the tenant's cell.
    pub fn leader_status(&self) -> BoxFuture<'_, Result<v1::StatusResponse>> {
        Box::pin(async move {
            let request = v1::StatusRequest { brief: false, tenant: self.tenant.to_string(), without_digests: true };
            let response = self.leader.send(self.request_timeout(), request).await;
            Ok(response.map_err(Error::request("get the cluster's status"))?.into_inner())
        })
    }

    /// Streams the audit records of the log entries whose index is greater than `index`.
    pub fn audit(&self, index: u64) -> BoxFuture<'_, Result<Streaming<v1::AuditRecord>>> {
        Box::pin(async move { Ok(self.audit_with_cell(index).await?.1) })
    }

    /// Like [`Cluster::audit`], but also returns the cell that a router has read from. Each cell has its own indexes.
    pub fn audit_with_cell(&self, index: u64) -> BoxFuture<'_, Result<(Option<String>, Streaming<v1::AuditRecord>)>> {
        Box::pin(async move {
            let request = v1::ListAuditRequest { tenant: String::new(), after_index: index };
            self.open_stream("read the audit log", self.request_timeout(), request, async |mut client, request| {
                let response = client.list_audit(request).await?;
                let cell =
                    response.metadata().get(CELL_METADATA).and_then(|cell| cell.to_str().ok()).map(str::to_owned);
                Ok(response.map(|records| (cell, records)))
            })
            .await
        })
    }

    /// Returns a watch on the tenant's current hunts.
    pub fn watch_hunts(&self) -> HuntWatch<'_> {
        HuntWatch::new(self)
    }

    /// Returns the timeout of an ordinary request.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.dialer.timeout(REQUEST_TIMEOUT)
    }

    /// Opens a stream of the `Scan` service on the leader.
    pub(crate) async fn open_stream<Request, Reply, Fut>(
        &self,
        operation: &str,
        time_limit: Duration,
        request: Request,
        call: impl Fn(ScanClient<Channel>, Request) -> Fut + Sync,
    ) -> Result<Reply>
    where
        Request: Clone + Sync,
        Reply: Send + 'static,
        Fut: Future<Output = Result<Response<Reply>, Status>> + Send,
    {
        let response = self.call_with(time_limit, |channel| {
            let client = ScanClient::new(channel)
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_MESSAGE_BYTES);
            call(client, request.clone())
        });
        require_all_cells(response.await.map_err(Error::request(operation))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn retried_call_reports_its_cause_once() {
        let (sender, notices) = std::sync::mpsc::channel();
        let cluster = Cluster::new(vec!["127.0.0.1:1".to_owned()], Tenant::default())
            .with_notice_handler(move |notice| sender.send(format!("{notice:?}")).unwrap());
        let failures = std::sync::Mutex::new(vec![protocol::client::failing("the bucket is down"); 3]);
        let call = |_| std::future::ready(failures.lock().unwrap().pop().map_or(Ok(()), Err));
        cluster.call_with(PUSH_TIMEOUT, call).await.unwrap();
        assert_eq!(Vec::from_iter(notices.try_iter()), [r#"Retrying { cause: "the bucket is down" }"#]);
    }

    #[test]
    fn requests_can_run_on_a_multithreaded_runtime() {
        fn assert_send(_: impl Send) {}
        let cluster = Cluster::new(Vec::new(), Tenant::default());
        assert_send(cluster.hunts(false));
        assert_send(cluster.leader_status());
        assert_send(cluster.policy());
        assert_send(cluster.pool(true));
        assert_send(cluster.users(None));
        assert_send(cluster.attention());
        assert_send(cluster.forget_triage(&[]));
        assert_send(cluster.locate(types::FileHash::Md5([0; 16])));
        assert_send(cluster.watch_hunts().changes());
    }
}
