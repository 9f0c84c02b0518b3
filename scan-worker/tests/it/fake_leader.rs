//! A mock leader that is scripted by the test and records the messages that it receives.

use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures::Stream;
use protocol::v1::{
    self, LeaderMessage, leader_message as to_worker, scan_server, worker_message as from_worker, worker_server,
};
use testkit::{
    TIMEOUT,
    asynchronous::{eventually, eventually_within},
};
use tokio::{net::TcpListener, sync::mpsc};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};

#[derive(Clone)]
pub(crate) struct FakeLeader {
    pub(crate) address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(crate) struct State {
    storage_url: String,
    last_index: u64,
    /// The number of jobs that the worker has asked for.
    pub(crate) credits: u32,
    to_grant: VecDeque<v1::Grant>,
    outbox: Option<mpsc::Sender<Result<LeaderMessage, Status>>>,
    /// Whether to withhold responses until the next stream.
    pub(crate) mute: bool,
    /// The address to redirect to, if another node is the leader.
    pub(crate) redirect_to: Option<SocketAddr>,
    pub(crate) hellos: Vec<v1::Hello>,
    pub(crate) granted: Vec<v1::LeaseId>,
    /// By request number. A resent request must be identical.
    pub(crate) settled: BTreeMap<u64, v1::Settle>,
    pub(crate) settled_jobs: Vec<v1::SettleJob>,
    /// The segments that have results, each with its files that have none.
    pub(crate) scanned: Vec<v1::SegmentFiles>,
    /// The segments that a job is reading.
    pub(crate) being_read: Vec<u32>,
    pub(crate) unreadable: Vec<v1::SegmentFiles>,
    pub(crate) changes: Vec<v1::FileChanges>,
    pub(crate) appends: Vec<v1::AppendSegments>,
    /// The response to `FindEarlier`. `None` rejects the call.
    pub(crate) earlier: Option<v1::FindEarlierResponse>,
    pub(crate) repeats: usize,
    pub(crate) segments: Vec<v1::Segment>,
    pub(crate) gone: Vec<v1::SegmentFiles>,
    pub(crate) listings: Vec<v1::SettleListing>,
    pub(crate) goodbyes: usize,
    pub(crate) heartbeats: usize,
    pub(crate) stalls: Vec<v1::JobStalled>,
    /// The jobs in the last progress report.
    pub(crate) progress: Vec<v1::JobProgress>,
    pub(crate) dataset_report: Option<v1::SurveyedDatasets>,
    /// The unpackers announced after `Hello`.
    pub(crate) unpackers: Vec<v1::Unpacker>,
    pub(crate) offers: Vec<v1::PieceOffer>,
    pub(crate) pieces_done: Vec<v1::PieceDone>,
    pub(crate) rescans: Vec<v1::HuntAgainRequest>,
    /// Name of a ruleset for which rescans are rejected.
    pub(crate) retired: Option<String>,
}

impl FakeLeader {
    pub(crate) async fn start(storage_url: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(Mutex::new(State { storage_url, last_index: 100, ..State::default() }));
        let leader = Self { address, state };
        let server = tonic::transport::Server::builder()
            .add_service(worker_server::WorkerServer::new(leader.clone()))
            .add_service(scan_server::ScanServer::new(leader.clone()));
        let serving = server.serve_with_incoming(TcpListenerStream::new(listener));
        // Ends with the test's runtime.
        #[expect(clippy::disallowed_methods, reason = "the task ends with the test's runtime")]
        tokio::spawn(serving);
        leader
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Grants a job as soon as the worker has asked for one.
    pub(crate) fn grant(&self, job: v1::grant::Job) -> v1::LeaseId {
        self.grant_with(v1::Grant { job: Some(job), ..Default::default() })
    }

    pub(crate) fn grant_with(&self, grant: v1::Grant) -> v1::LeaseId {
        let mut state = self.state();
        state.last_index += 1;
        let lease = v1::LeaseId { index: state.last_index, slot: 0 };
        state.to_grant.push_back(v1::Grant { lease: Some(lease), attempt: 1, ..grant });
        state.send_grants();
        lease
    }

    /// Waits until `poll` returns a value. Panics on timeout.
    pub(crate) async fn until<T>(&self, what: &str, mut poll: impl FnMut(&State) -> Option<T>) -> T {
        eventually(&format!("the leader sees {what}"), async || poll(&self.state())).await
    }

    pub(crate) async fn settled(&self, lease: v1::LeaseId) -> v1::Settle {
        self.settled_with_timeout(lease, TIMEOUT.as_secs()).await
    }

    pub(crate) async fn settled_with_timeout(&self, lease: v1::LeaseId, seconds: u64) -> v1::Settle {
        let settled = async || self.state().settled.values().find(|settle| settle.lease == Some(lease)).cloned();
        eventually_within(Duration::from_secs(seconds), "the job has a result", settled).await
    }

    pub(crate) async fn listed(&self, lease: v1::LeaseId) -> v1::SettleListing {
        self.until("the end of a listing", |state| {
            state.listings.iter().find(|settle| settle.lease == Some(lease)).cloned()
        })
        .await
    }

    /// Closes the worker's stream without ending its session.
    pub(crate) fn drop_stream(&self) {
        self.state().outbox = None;
    }

    /// Closes the worker's stream, as a leader does that restarts with another object storage.
    pub(crate) fn restart_with_storage(&self, url: String) {
        self.state().storage_url = url;
        self.drop_stream();
    }

    pub(crate) fn end_session(&self) {
        let mut state = self.state();
        state.send(to_worker::Message::SessionEnded(v1::SessionEnded {}));
        state.to_grant.clear();
        state.credits = 0;
        state.last_index += 1;
    }
}

impl State {
    pub(crate) fn send(&self, message: to_worker::Message) {
        if let Some(outbox) = &self.outbox {
            outbox.try_send(Ok(LeaderMessage { message: Some(message) })).unwrap();
        }
    }

    fn send_grants(&mut self) {
        while self.credits > 0 && self.outbox.is_some() {
            let Some(grant) = self.to_grant.pop_front() else { return };
            self.credits -= 1;
            self.granted.extend(grant.lease);
            self.send(to_worker::Message::Grant(grant));
        }
    }

    fn respond(&self, request: u64) {
        if !self.mute {
            self.send(to_worker::Message::Answer(v1::Answer { request, refusal: String::new() }));
        }
    }

    fn handle(&mut self, message: from_worker::Message) {
        match message {
            from_worker::Message::Hello(_) => panic!("a second Hello"),
            from_worker::Message::Ask(ask) => self.credits += ask.jobs,
            from_worker::Message::AskLive(_) => {}
            from_worker::Message::Settle(settle) => {
                self.credits += settle.ask;
                let request = settle.request;
                if let Some(before) = self.settled.insert(request, settle.clone()) {
                    assert_eq!(before, settle, "a resent request must be identical");
                    self.repeats += 1;
                }
                self.respond(request);
            }
            from_worker::Message::AppendSegments(append) => {
                self.appends.push(append.clone());
                for mut segment in append.segments {
                    segment.ordinal = u32::try_from(self.segments.len()).unwrap();
                    self.segments.push(segment);
                }
                self.gone.extend(append.gone);
                self.changes.extend(append.changes);
                self.respond(append.request);
            }
            from_worker::Message::SettleListing(settle) => {
                self.credits += settle.ask;
                let request = settle.request;
                self.listings.push(settle);
                self.respond(request);
            }
            from_worker::Message::SettleJob(settle) => {
                self.credits += settle.ask;
                let request = settle.request;
                self.settled_jobs.push(settle);
                self.respond(request);
            }
            other @ (from_worker::Message::Hints(_) | from_worker::Message::WatchStatus(_)) => {
                panic!("no watch was assigned: {other:?}")
            }
            from_worker::Message::Clock(_) | from_worker::Message::Report(_) => panic!("no tick was sent"),
            from_worker::Message::JobStalled(stalled) => self.stalls.push(stalled),
            from_worker::Message::Activity(_) => {}
            from_worker::Message::Heartbeat(_) => self.heartbeats += 1,
            from_worker::Message::Progress(progress) => self.progress = progress.jobs,
            from_worker::Message::SurveyedDatasets(survey) => self.dataset_report = Some(survey),
            from_worker::Message::Unpacker(unpacker) => self.unpackers.push(unpacker),
            from_worker::Message::PieceOffer(offer) => self.offers.push(offer),
            from_worker::Message::PieceDone(done) => self.pieces_done.push(done),
            from_worker::Message::Goodbye(_) => {
                self.goodbyes += 1;
                self.outbox = None;
            }
        }
        self.send_grants();
    }
}

type Messages = Pin<Box<dyn Stream<Item = Result<LeaderMessage, Status>> + Send>>;

#[tonic::async_trait]
impl worker_server::Worker for FakeLeader {
    type WorkStream = Messages;

    async fn work(&self, request: Request<Streaming<v1::WorkerMessage>>) -> Result<Response<Self::WorkStream>, Status> {
        if let Some(elsewhere) = self.state().redirect_to {
            return Err(protocol::client::not_leader(Some(&elsewhere.to_string())));
        }
        let mut messages = request.into_inner();
        let first = messages.message().await?.and_then(|first| first.message);
        let Some(from_worker::Message::Hello(hello)) = first else {
            return Err(Status::invalid_argument("a first message other than Hello"));
        };
        let (outbox, answers) = mpsc::channel(1000);
        {
            let mut state = self.state();
            let session = hello.resume.unwrap_or(v1::SessionId { index: state.last_index, slot: 0 });
            state.hellos.push(hello);
            state.outbox = Some(outbox.clone());
            state.credits = 0;
            state.mute = false;
            let storage_url = state.storage_url.clone();
            state.send(to_worker::Message::Welcome(v1::Welcome {
                session: Some(session),
                heartbeat_ms: 50,
                session_ttl_ms: 1000,
                storage_url,
                ..v1::Welcome::default()
            }));
        }
        let leader = self.clone();
        #[expect(clippy::disallowed_methods, reason = "the task ends with the test's runtime")]
        tokio::spawn(async move {
            while let Ok(Some(v1::WorkerMessage { message: Some(message) })) = messages.message().await {
                let mut state = leader.state();
                if !state.outbox.as_ref().is_some_and(|current| current.same_channel(&outbox)) {
                    return; // cut
                }
                state.handle(message);
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(answers))))
    }
}

type Pages<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl scan_server::Scan for FakeLeader {
    type ListSegmentsStream = Pages<v1::ListSegmentsResponse>;
    type WatchHuntsStream = Pages<v1::ListHuntsResponse>;
    type ListFindingsStream = Pages<v1::FindingsObject>;
    type ReadFindingsStream = Pages<v1::ReadFindingsResponse>;
    type ReadRulesetStream = Pages<v1::ReadRulesetResponse>;
    type ListExceptionsStream = Pages<v1::SegmentExceptions>;
    type ListAuditStream = Pages<v1::AuditRecord>;

    async fn list_segments(
        &self,
        request: Request<v1::ListSegmentsRequest>,
    ) -> Result<Response<Self::ListSegmentsStream>, Status> {
        let request = request.into_inner();
        let from = request.from_ordinal as usize;
        let state = self.state();
        let segments = state.segments.get(from..).unwrap_or_default().to_vec();
        let page = v1::ListSegmentsResponse {
            segments,
            gone: state.gone.clone(),
            scanned: state.scanned.clone(),
            next_ordinal: request.tail_only.then(|| u32::try_from(state.segments.len()).unwrap()),
            being_read: state.being_read.clone(),
            unreadable: state.unreadable.clone(),
            ..Default::default()
        };
        Ok(Response::new(Box::pin(futures::stream::iter([Ok(page)]))))
    }

    async fn find_earlier(
        &self,
        _: Request<v1::FindEarlierRequest>,
    ) -> Result<Response<v1::FindEarlierResponse>, Status> {
        self.state().earlier.clone().map(Response::new).ok_or_else(|| Status::failed_precondition("the lease is lost"))
    }

    async fn watch_hunts(&self, _: Request<v1::WatchHuntsRequest>) -> Result<Response<Self::WatchHuntsStream>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn list_findings(
        &self,
        _: Request<v1::ListFindingsRequest>,
    ) -> Result<Response<Self::ListFindingsStream>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn read_ruleset(
        &self,
        _: Request<v1::ReadRulesetRequest>,
    ) -> Result<Response<Self::ReadRulesetStream>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn read_findings(
        &self,
        _: Request<v1::ReadFindingsRequest>,
    ) -> Result<Response<Self::ReadFindingsStream>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn hunt_again(
        &self,
        request: Request<v1::HuntAgainRequest>,
    ) -> Result<Response<v1::HuntAgainResponse>, Status> {
        let (request, mut state) = (request.into_inner(), self.state());
        if request.ruleset.as_ref().is_some_and(|key| state.retired.as_ref() == Some(&key.name)) {
            return Err(Status::failed_precondition("the ruleset is retired"));
        }
        state.rescans.push(request);
        Ok(Response::new(v1::HuntAgainResponse { segments: 1, checks_datasets: false }))
    }

    async fn list_exceptions(
        &self,
        _: Request<v1::ListExceptionsRequest>,
    ) -> Result<Response<Self::ListExceptionsStream>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn list_audit(&self, _: Request<v1::ListAuditRequest>) -> Result<Response<Self::ListAuditStream>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn update_corpus(
        &self,
        _: Request<v1::UpdateCorpusRequest>,
    ) -> Result<Response<v1::UpdateCorpusResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn put_corpus(&self, _: Request<v1::PutCorpusRequest>) -> Result<Response<v1::PutCorpusResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn list_corpora(
        &self,
        _: Request<v1::ListCorporaRequest>,
    ) -> Result<Response<v1::ListCorporaResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn put_ruleset(&self, _: Request<v1::PutRulesetRequest>) -> Result<Response<v1::PutRulesetResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn list_rulesets(
        &self,
        _: Request<v1::ListRulesetsRequest>,
    ) -> Result<Response<v1::ListRulesetsResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn delete_corpus(
        &self,
        _: Request<v1::DeleteCorpusRequest>,
    ) -> Result<Response<v1::DeleteCorpusResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn set_ruleset_state(
        &self,
        _: Request<v1::SetRulesetStateRequest>,
    ) -> Result<Response<v1::SetRulesetStateResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn list_hunts(&self, _: Request<v1::ListHuntsRequest>) -> Result<Response<v1::ListHuntsResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }
}
