//! Tests of a tenant client and its watch against a scripted leader, over a real connection.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use auth::{authority::Authority, credentials::Credentials};
use crd::Access;
use futures::{Stream, StreamExt as _, stream};
use jiff::{SignedDuration, Timestamp};
use protocol::{
    dialer::Dialer,
    v1::{self, scan_server},
};
use tokio::{
    net::TcpListener,
    sync::{mpsc, watch},
    task::JoinSet,
    time::timeout,
};
use tonic::{Code, Request, Response, Status, transport::server::TcpIncoming};

use super::{Endpoints, ReconcileTriggers, SiteKey, Target, TenantClient, TenantKey, tenant_clients, watcher};

mod real;

type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

fn endpoints_at(address: String) -> Endpoints {
    Endpoints { addresses: vec![address], ..Endpoints::default() }
}

#[derive(Clone)]
struct Leader {
    hunts: watch::Sender<Vec<v1::Hunt>>,
    corpora: watch::Sender<Vec<&'static str>>,
    listings: Arc<AtomicUsize>,
    /// Number of ruleset changes and watches still to reject as overloaded.
    busy: Arc<AtomicUsize>,
    retired: Arc<AtomicUsize>,
    /// Number of hunt watches that were opened.
    watches: watch::Sender<usize>,
}

impl Leader {
    fn admit(&self) -> Result<(), Status> {
        match self.busy.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)) {
            Ok(_) => Err(Status::resource_exhausted("too much is waiting; try again in a second")),
            Err(_) => Ok(()),
        }
    }
}

#[tonic::async_trait]
impl scan_server::Scan for Leader {
    type ListSegmentsStream = Responses<v1::ListSegmentsResponse>;
    type WatchHuntsStream = Responses<v1::ListHuntsResponse>;
    type ListFindingsStream = Responses<v1::FindingsObject>;
    type ReadFindingsStream = Responses<v1::ReadFindingsResponse>;
    type ListExceptionsStream = Responses<v1::SegmentExceptions>;
    type ListAuditStream = Responses<v1::AuditRecord>;
    type ReadRulesetStream = Responses<v1::ReadRulesetResponse>;

    async fn update_corpus(
        &self,
        _: Request<v1::UpdateCorpusRequest>,
    ) -> Result<Response<v1::UpdateCorpusResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn put_corpus(&self, _: Request<v1::PutCorpusRequest>) -> Result<Response<v1::PutCorpusResponse>, Status> {
        Err(Status::invalid_argument("no such bucket"))
    }

    async fn delete_corpus(
        &self,
        _: Request<v1::DeleteCorpusRequest>,
    ) -> Result<Response<v1::DeleteCorpusResponse>, Status> {
        Err(Status::not_found("there is no such corpus"))
    }

    async fn list_corpora(
        &self,
        _: Request<v1::ListCorporaRequest>,
    ) -> Result<Response<v1::ListCorporaResponse>, Status> {
        let corpus = |name: &&str| v1::Corpus { key: Some(key(name)), files: 7, ..v1::Corpus::default() };
        let corpora = self.corpora.borrow().iter().map(corpus).collect();
        Ok(Response::new(v1::ListCorporaResponse { corpora, ..Default::default() }))
    }

    async fn list_segments(
        &self,
        _: Request<v1::ListSegmentsRequest>,
    ) -> Result<Response<Self::ListSegmentsStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn put_ruleset(
        &self,
        request: Request<v1::PutRulesetRequest>,
    ) -> Result<Response<v1::PutRulesetResponse>, Status> {
        assert_eq!(request.into_inner().key, Some(key("web")), "the tenant is the namespace");
        Ok(Response::new(v1::PutRulesetResponse { created: true, ..v1::PutRulesetResponse::default() }))
    }

    async fn list_rulesets(
        &self,
        _: Request<v1::ListRulesetsRequest>,
    ) -> Result<Response<v1::ListRulesetsResponse>, Status> {
        self.listings.fetch_add(1, Ordering::SeqCst);
        let ruleset = v1::Ruleset { key: Some(key("web")), id: 3, ..v1::Ruleset::default() };
        Ok(Response::new(v1::ListRulesetsResponse { rulesets: vec![ruleset], knows_quiet_versions: false }))
    }

    async fn set_ruleset_state(
        &self,
        request: Request<v1::SetRulesetStateRequest>,
    ) -> Result<Response<v1::SetRulesetStateResponse>, Status> {
        self.admit()?;
        match request.into_inner().key.is_some_and(|key| key.name == "web") {
            true => {
                self.retired.fetch_add(1, Ordering::SeqCst);
                Ok(Response::new(v1::SetRulesetStateResponse {}))
            }
            false => Err(Status::not_found("there is no such ruleset")),
        }
    }

    async fn find_earlier(
        &self,
        _: Request<v1::FindEarlierRequest>,
    ) -> Result<Response<v1::FindEarlierResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn hunt_again(&self, _: Request<v1::HuntAgainRequest>) -> Result<Response<v1::HuntAgainResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_hunts(&self, _: Request<v1::ListHuntsRequest>) -> Result<Response<v1::ListHuntsResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn watch_hunts(&self, _: Request<v1::WatchHuntsRequest>) -> Result<Response<Self::WatchHuntsStream>, Status> {
        self.admit()?;
        self.watches.send_modify(|count| *count += 1);
        let updates = stream::unfold((self.hunts.subscribe(), true), |(mut hunts, first)| async move {
            if !first {
                hunts.changed().await.ok()?;
            }
            let response = v1::ListHuntsResponse { hunts: hunts.borrow_and_update().clone(), applied_index: 1 };
            Some((Ok(response), (hunts, false)))
        });
        Ok(Response::new(updates.boxed()))
    }

    async fn list_findings(
        &self,
        _: Request<v1::ListFindingsRequest>,
    ) -> Result<Response<Self::ListFindingsStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn read_ruleset(
        &self,
        _: Request<v1::ReadRulesetRequest>,
    ) -> Result<Response<Self::ReadRulesetStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn read_findings(
        &self,
        _: Request<v1::ReadFindingsRequest>,
    ) -> Result<Response<Self::ReadFindingsStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_exceptions(
        &self,
        _: Request<v1::ListExceptionsRequest>,
    ) -> Result<Response<Self::ListExceptionsStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_audit(&self, _: Request<v1::ListAuditRequest>) -> Result<Response<Self::ListAuditStream>, Status> {
        Err(Status::unimplemented(""))
    }
}

fn key(name: &str) -> v1::Key {
    v1::Key { tenant: "team".to_owned(), name: name.to_owned() }
}

fn disabled(rule: &str) -> v1::RuleOverride {
    let rule = Some(v1::RuleRef { rule: rule.to_owned(), namespace: String::new() });
    v1::RuleOverride { rule, disabled: true, reason: "noisy".to_owned(), ..v1::RuleOverride::default() }
}

fn hunt(ruleset: &str, pending: u64) -> v1::Hunt {
    let state = if pending == 0 { v1::HuntState::CaughtUp } else { v1::HuntState::Running };
    v1::Hunt {
        ruleset: Some(key(ruleset)),
        stored_files: 10,
        pending_files: pending,
        state: state.into(),
        ..v1::Hunt::default()
    }
}

async fn leader(tasks: &mut JoinSet<()>) -> (Leader, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let leader = Leader {
        hunts: watch::Sender::new(Vec::new()),
        corpora: watch::Sender::new(vec!["incoming"]),
        listings: Arc::default(),
        busy: Arc::default(),
        retired: Arc::default(),
        watches: watch::Sender::new(0),
    };
    let service = scan_server::ScanServer::new(leader.clone());
    tasks.spawn(async move {
        let served = tonic::transport::Server::builder().add_service(service);
        served.serve_with_incoming(TcpIncoming::from(listener)).await.unwrap();
    });
    (leader, address)
}

fn tenant_key() -> TenantKey {
    TenantKey { namespace: "team".to_owned(), target: Target::Orchestrator("main".to_owned()) }
}

async fn with_timeout<T>(description: &str, future: impl Future<Output = T>) -> T {
    timeout(testkit::TIMEOUT, future).await.unwrap_or_else(|_| panic!("timed out waiting until {description}"))
}

#[tokio::test]
async fn changed_counts_trigger_a_reconcile() {
    let mut tasks = JoinSet::new();
    let (leader, address) = leader(&mut tasks).await;
    let (clients, watchers, mut triggers) = tenant_clients();
    tasks.spawn(watchers.run());
    let client = clients.get_or_create(&tenant_key(), endpoints_at(address));
    let corpus = with_timeout("the corpus is triggered", triggers.corpora.recv()).await.unwrap();
    assert_eq!((corpus.name.as_str(), corpus.namespace.as_deref()), ("incoming", Some("team")));

    leader.hunts.send_replace(vec![hunt("web", 4)]);
    assert_eq!(with_timeout("the first ruleset is triggered", triggers.rulesets.recv()).await.unwrap().name, "web");
    leader.hunts.send_replace(vec![hunt("web", 4), hunt("other", 1)]);
    assert_eq!(with_timeout("the second ruleset is triggered", triggers.rulesets.recv()).await.unwrap().name, "other");
    leader.hunts.send_replace(vec![hunt("web", 0), hunt("other", 1)]);
    assert_eq!(with_timeout("the end of the hunt is reported", triggers.rulesets.recv()).await.unwrap().name, "web");
    let seen = client.cached_status().unwrap();
    assert_eq!((seen.hunts["web"][0].hunt.pending_files, seen.corpora["incoming"].files), (0, 7));

    clients.remove(&tenant_key());
    with_timeout("the cached status is discarded", async {
        while client.cached_status().is_some() {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

#[tokio::test]
async fn corpora_are_refreshed_before_a_hunt_is_reported() {
    let mut tasks = JoinSet::new();
    let (leader, address) = leader(&mut tasks).await;
    leader.corpora.send_replace(Vec::new());
    leader.hunts.send_replace(vec![hunt("web", 1)]);
    let (clients, watchers, mut triggers) = tenant_clients();
    tasks.spawn(watchers.run());
    let client = clients.get_or_create(&tenant_key(), endpoints_at(address));
    with_timeout("the ruleset is triggered", triggers.rulesets.recv()).await.unwrap();

    leader.corpora.send_replace(vec!["incoming"]);
    leader.hunts.send_replace(vec![hunt("web", 0)]);
    with_timeout("the end of the hunt is reported", async {
        while client.cached_status().is_none_or(|seen| seen.hunts["web"][0].hunt.pending_files > 0) {
            triggers.rulesets.recv().await.unwrap();
        }
    })
    .await;
    assert_eq!(client.cached_status().unwrap().corpora["incoming"].files, 7);
}

#[tokio::test]
async fn idle_watch_is_reopened() {
    let mut tasks = JoinSet::new();
    let (leader, address) = leader(&mut tasks).await;
    let (ruleset, _rulesets) = mpsc::channel(8);
    let (corpus, _corpora) = mpsc::channel(8);
    let client = Arc::new(TenantClient::new(tenant_key(), endpoints_at(address)));
    // Longer than the trigger interval, to show that triggers do not count as responses.
    let idle_timeout = Duration::from_millis(1500);
    tasks.spawn(watcher::watch_tenant(client, watcher::TriggerSenders { ruleset, corpus }, idle_timeout));
    let mut watches = leader.watches.subscribe();
    with_timeout("the watch is reopened", watches.wait_for(|count| *count >= 2)).await.unwrap();
}

#[tokio::test]
async fn watch_outlasts_the_short_timeout_and_ends_it() {
    let mut tasks = JoinSet::new();
    let (leader, address) = leader(&mut tasks).await;
    let client = TenantClient::new(tenant_key(), endpoints_at(address));
    let usual = client.timeout();
    client.send(Duration::ZERO, v1::StatusRequest::default()).await.unwrap_err();
    assert!(client.timeout() < usual);
    // The backoff after this response exceeds the short timeout.
    leader.busy.store(1, Ordering::SeqCst);
    client.watch_hunts(Duration::ZERO).await.unwrap();
    assert_eq!(client.timeout(), usual);
}

#[tokio::test]
async fn ruleset_list_is_cached_until_a_push() {
    let mut tasks = JoinSet::new();
    let (leader, address) = leader(&mut tasks).await;
    let (clients, _watchers, ReconcileTriggers { .. }) = tenant_clients();
    let client = clients.get_or_create(&tenant_key(), endpoints_at(address));
    for _ in 0..100 {
        assert_eq!(client.ruleset("web").await.unwrap().unwrap().id, 3);
        assert_eq!(client.ruleset("none").await.unwrap(), None);
    }
    assert!(leader.listings.load(Ordering::SeqCst) <= 2, "the cache may have expired once");
    let before = leader.listings.load(Ordering::SeqCst);
    client
        .put_ruleset("web", Vec::new(), Vec::new(), crd::PriorityClass::Sweep, crd::ExistingMatches::Alert)
        .await
        .unwrap();
    client.ruleset("web").await.unwrap();
    assert_eq!(leader.listings.load(Ordering::SeqCst), before + 1);
}

/// Like release 0.7, the scripted leader would ignore that a version is quiet.
#[tokio::test]
async fn quiet_version_is_not_sent_to_an_older_leader() {
    let mut tasks = JoinSet::new();
    let (_leader, address) = leader(&mut tasks).await;
    let (clients, _watchers, ReconcileTriggers { .. }) = tenant_clients();
    let client = clients.get_or_create(&tenant_key(), endpoints_at(address));
    let put = client.put_ruleset("web", Vec::new(), Vec::new(), crd::PriorityClass::Sweep, crd::ExistingMatches::Quiet);
    let (reason, message) = put.await.unwrap_err().transient_reason(&tenant_key().target).unwrap();
    assert_eq!(reason, crd::reason::ORCHESTRATOR_TOO_OLD);
    assert!(message.ends_with("is too old for quiet versions; upgrade it, or set spec.existing to alert"), "{message}");
}

#[tokio::test]
async fn missing_objects_are_ignored_and_rejections_are_returned() {
    let mut tasks = JoinSet::new();
    let (_leader, address) = leader(&mut tasks).await;
    let (clients, _watchers, ReconcileTriggers { .. }) = tenant_clients();
    let client = clients.get_or_create(&tenant_key(), endpoints_at(address));
    client.set_ruleset_state("gone", v1::RulesetState::Retired).await.unwrap();
    client.delete_corpus("gone", std::time::Duration::ZERO).await.unwrap();
    let request = v1::PutCorpusRequest { key: Some(key("in")), ..v1::PutCorpusRequest::default() };
    let rejected = client.put_corpus(request).await.unwrap_err();
    assert!(matches!(&rejected, super::Error::Rejected { message, .. } if message == "no such bucket"), "{rejected:?}");
}

/// Like release 0.3, the scripted leader lacks the service `Policy`.
#[tokio::test]
async fn old_leader_accepts_only_an_empty_list_of_overrides() {
    let mut tasks = JoinSet::new();
    let (_leader, address) = leader(&mut tasks).await;
    let (clients, _watchers, ReconcileTriggers { .. }) = tenant_clients();
    let client = clients.get_or_create(&tenant_key(), endpoints_at(address));
    assert!(!client.set_managed_overrides("web", Vec::new()).await.unwrap());
    let error = client.set_managed_overrides("web", vec![disabled("a")]).await.unwrap_err();
    assert!(error.has_code(Code::Unimplemented), "{error:?}");
}

#[tokio::test]
async fn busy_leader_is_retried() {
    let mut tasks = JoinSet::new();
    let (leader, address) = leader(&mut tasks).await;
    let (clients, _watchers, ReconcileTriggers { .. }) = tenant_clients();
    let client = clients.get_or_create(&tenant_key(), endpoints_at(address));
    leader.busy.store(2, Ordering::SeqCst);
    client.set_ruleset_state("web", v1::RulesetState::Retired).await.unwrap();
    assert_eq!(leader.retired.load(Ordering::SeqCst), 1);

    leader.busy.store(usize::MAX, Ordering::SeqCst);
    let error = client.set_ruleset_state("web", v1::RulesetState::Retired).await.unwrap_err();
    assert!(matches!(error, super::Error::Busy(_)), "expected a busy error: {error:?}");
    let (reason, message) = error.transient_reason(&tenant_key().target).unwrap();
    assert_eq!(reason, "OrchestratorBusy");
    assert!(message.contains("overloaded"), "{message}");
}

#[tokio::test]
async fn changed_corpora_trigger_rulesets() {
    let mut tasks = JoinSet::new();
    let (leader, address) = leader(&mut tasks).await;
    leader.corpora.send_replace(vec!["incoming", "old"]);
    leader.hunts.send_replace(vec![hunt("web", 0)]);
    let (clients, watchers, mut triggers) = tenant_clients();
    tasks.spawn(watchers.run());
    let client = clients.get_or_create(&tenant_key(), endpoints_at(address));
    let mut triggered_with = async |corpora: &[&str]| {
        with_timeout("the ruleset is triggered with the current corpora", async {
            loop {
                assert_eq!(triggers.rulesets.recv().await.unwrap().name, "web");
                let seen = client.cached_status().unwrap();
                if seen.has_corpora && seen.corpora.keys().eq(corpora) {
                    return;
                }
            }
        })
        .await;
    };
    triggered_with(&["incoming", "old"]).await;
    // The ruleset's hunts do not change.
    leader.corpora.send_replace(vec!["incoming"]);
    triggered_with(&["incoming"]).await;
}

#[tokio::test]
async fn client_is_replaced_once_a_certificate_is_available() {
    let (clients, _watchers, _triggers) = tenant_clients();
    let authority = Authority::new("test".parse().unwrap(), Timestamp::now()).unwrap();
    let operator = "spiffe://test/admin/operator".parse().unwrap();
    let issued = authority.issue(&operator, Timestamp::now(), SignedDuration::from_hours(1)).unwrap();
    let has_none = Endpoints { access: Access::Strict, ..endpoints_at("127.0.0.1:1".to_owned()) };
    let has_one = Endpoints { dialer: Dialer::mtls(Credentials::in_memory(&issued).unwrap()), ..has_none.clone() };
    let [first, second, third] =
        [&has_none, &has_one, &has_none].map(|endpoints| clients.get_or_create(&tenant_key(), endpoints.clone()));
    assert!(!Arc::ptr_eq(&first, &second));
    assert!(Arc::ptr_eq(&second, &third), "a client keeps its certificate while no other is available");
}

#[tokio::test]
async fn declared_corpora_are_per_orchestrator() {
    let (clients, _watchers, ReconcileTriggers { .. }) = tenant_clients();
    let key_for =
        |orchestrator: &str| TenantKey { target: Target::Orchestrator(orchestrator.to_owned()), ..tenant_key() };
    let declared =
        |orchestrator: &str| clients.declared_corpora(&key_for(orchestrator)).into_iter().collect::<Vec<_>>();
    clients.declare_corpus(&key_for("a"), "incoming");
    clients.declare_corpus(&key_for("b"), "archive");
    assert_eq!((declared("a"), declared("b")), (vec!["incoming".to_owned()], vec!["archive".to_owned()]));
    clients.declare_corpus(&key_for("b"), "incoming");
    assert_eq!((declared("a").len(), declared("b").len()), (0, 2), "the corpus moved to the other Orchestrator");
    clients.withdraw_corpus("team", "incoming");
    assert_eq!(declared("b"), ["archive"]);
}

#[test]
fn yara_x_ruleset_waits_for_an_upgrade() {
    // The error of the releases before YARA-X.
    let message = "the ruleset's artifact has format 2, but this program reads only format 1".to_owned();
    let rejected = super::Error::Rejected { code: Code::InvalidArgument, message };
    let (reason, message) = rejected.transient_reason(&tenant_key().target).unwrap();
    assert_eq!(reason, "OrchestratorTooOld");
    assert!(message.contains("too old to run YARA-X"), "{message}");
}

#[test]
fn only_invalid_requests_are_permanent_errors() {
    let rejected = |code| super::Error::Rejected { code, message: "not so".to_owned() };
    for code in [Code::InvalidArgument, Code::AlreadyExists, Code::OutOfRange] {
        assert_eq!(rejected(code).transient_reason(&tenant_key().target), None, "{code:?}");
    }
    for (code, reason) in [(Code::PermissionDenied, "StorageRefused"), (Code::Internal, "Unknown")] {
        assert_eq!(rejected(code).transient_reason(&tenant_key().target).unwrap().0, reason, "{code:?}");
    }
    let message = "403 Forbidden (RequestTimeTooSkewed)".to_owned();
    let (_, updates) = super::Error::Rejected { code: Code::PermissionDenied, message }
        .transient_reason(&tenant_key().target)
        .unwrap();
    assert!(updates.contains("check the clocks of the nodes"), "{updates}");
}

#[test]
fn denial_by_a_site_is_not_blamed_on_storage() {
    let site = Target::Site(SiteKey { namespace: "shared".to_owned(), name: "main".to_owned() });
    let outside = scheduling::Rejection::OutsideAllowedPrefixes { url: "s3://samples/blue".to_owned() };
    for (message, words) in [(outside.to_string(), "rejected the location"), ("no".to_owned(), "refused the request")] {
        let denied = super::Error::Rejected { code: Code::PermissionDenied, message };
        let (reason, message) = denied.transient_reason(&site).unwrap();
        assert_eq!(reason, "RequestRefused");
        assert!(message.starts_with(&format!("Site shared/main {words}")), "{message}");
    }
}
