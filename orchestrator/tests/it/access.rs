//! Tests mTLS authentication and authorization for every RPC, against real processes.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, chown},
    path::PathBuf,
    thread,
};

use auth::{
    authority::{Authority, RotationStep},
    credentials::Credentials,
    identity::{Identity, Role},
    rbac::{RPC_RULES, RpcRule},
};
use jiff::{SignedDuration, Timestamp};
use protocol::{
    Channel,
    dialer::Dialer,
    v1::{self, cluster_client::ClusterClient, scan_client::ScanClient},
};
use rustix::{process::geteuid, thread::Uid};
use tempfile::TempDir;
use testkit::skip;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_stream::StreamExt as _;
use tonic::{Code, Request, Status, client::Grpc, codegen::http::uri::PathAndQuery};
use tonic_prost::ProstCodec;

use crate::cluster::{Cluster, artifact, eventually};

const DAY: SignedDuration = SignedDuration::from_hours(24);

/// A test CA and the certificates that it issues.
pub(crate) struct TestCa {
    dir: TempDir,
}

impl TestCa {
    pub(crate) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Authority::create(&dir.path().join("ca"), "test.local".parse().unwrap(), Timestamp::now()).unwrap();
        Self { dir }
    }

    fn issue(&self, path: &str, lifetime: SignedDuration) -> PathBuf {
        let dir = self.dir.path().join(path.replace('/', "_"));
        let identity: Identity = format!("spiffe://test.local/{path}").parse().unwrap();
        let authority = Authority::open(&self.dir.path().join("ca")).unwrap();
        // Backdate by 2 days, so that an expired certificate still has a valid start time.
        authority.issue(&identity, Timestamp::now() - 2 * DAY, lifetime + 2 * DAY).unwrap().write(&dir).unwrap();
        dir
    }

    pub(crate) fn dialer(&self, path: &str) -> Dialer {
        Dialer::mtls(Credentials::read(&self.issue(path, DAY)).unwrap())
    }

    pub(crate) async fn start(&self, size: usize, access: &str) -> Cluster {
        self.start_with(size, access, &[]).await
    }

    pub(crate) async fn start_with(&self, size: usize, access: &str, flags: &[&str]) -> Cluster {
        let member = self.issue("member/one", DAY);
        let flags = [&["--access", access, "--identity", member.to_str().unwrap()], flags].concat();
        Cluster::start_with_dialer(self.dialer("admin/root"), size, &flags).await
    }
}

/// Calls an RPC with an empty message. An authorized caller gets a response or a validation error.
async fn call(channel: Channel, name: &str) -> Result<(), Status> {
    call_with(channel, name, Request::new(())).await
}

/// Like `call`, with the metadata of `request`.
pub(crate) async fn call_with(channel: Channel, name: &str, request: Request<()>) -> Result<(), Status> {
    let mut client = Grpc::new(channel);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = PathAndQuery::try_from(format!("/dragnet.v1.{name}")).unwrap();
    let result = client.server_streaming(request, path, ProstCodec::<(), ()>::default()).await?;
    result.into_inner().message().await.map(|_| ())
}

pub(crate) fn is_authorized(result: &Result<(), Status>) -> bool {
    !matches!(result, Err(status) if matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated))
}

/// Returns whether `role` may make a call with an empty message. The role `rules` also needs a token, which these
/// callers lack, but `ReadRuleset` rejects the empty message first.
pub(crate) fn permits(rule: &RpcRule, role: Role) -> bool {
    let needs_token = role == Role::Rules && matches!(rule.name, "Scan/ListRulesets" | "Policy/GetPolicy");
    rule.roles.contains(&role) && !needs_token
}

/// The user and group ID of `nobody` on Linux.
const NOBODY: u32 = 65_534;

/// Runs `action` as the user `nobody`. On Linux each thread has its own user ID, and a socket belongs to its creator.
fn as_nobody<T: Send>(action: impl AsyncFnOnce() -> T + Send) -> T {
    let action = || {
        rustix::thread::set_thread_uid(Uid::from_raw(NOBODY)).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(action())
    };
    thread::scope(|scope| scope.spawn(action).join().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root; run by `make e2e`"]
async fn other_local_users_are_rejected_with_a_hint() {
    if !geteuid().is_root() {
        return skip("needs root");
    }
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(1, &["--local-auth", dir.path().to_str().unwrap()]).await;
    let address = cluster.address(0);
    cluster.put_corpus("mine").await;
    as_nobody(async || {
        let channel = Dialer::default().channel(address).unwrap();
        for expected in RPC_RULES {
            let status = call(channel.clone(), expected.name).await.unwrap_err();
            assert_eq!(status.code(), Code::PermissionDenied, "{}: {status:?}", expected.name);
            assert!(status.message().contains("nobody may not use it"), "{status:?}");
            assert!(status.message().contains("dragnet up --group"), "{status:?}");
        }
    });
    assert_eq!(cluster.corpora().await.len(), 1);

    chown(dir.path(), None, Some(NOBODY)).unwrap();
    fs::set_permissions(dir.path(), Permissions::from_mode(0o750)).unwrap();
    as_nobody(async || {
        let channel = Dialer::default().channel(address).unwrap();
        call(channel, "Scan/ListCorpora").await.unwrap();
    });
}

#[tokio::test]
async fn audit_log_records_callers_and_survives_a_restart() {
    let ca = TestCa::new();
    let mut cluster = ca.start(1, "strict").await;
    let scan = |cluster: &Cluster, path: &str| ScanClient::new(ca.dialer(path).channel(cluster.address(0)).unwrap());
    let key = || Some(v1::Key { tenant: "red".to_owned(), name: "rules".to_owned() });
    let text = "rule very_secret { condition: true }";
    let request = v1::PutRulesetRequest { key: key(), artifact: artifact(text), ..v1::PutRulesetRequest::default() };
    let mut ada = scan(&cluster, "ns/red/analyst/ada");
    let pushed = ada.put_ruleset(request).await.unwrap().into_inner();
    let missing = v1::Key { tenant: "red".to_owned(), name: "none".to_owned() };
    ada.set_ruleset_state(v1::SetRulesetStateRequest { key: Some(missing), state: 2 }).await.unwrap_err();
    for _ in 0..2 {
        ada.list_findings(v1::ListFindingsRequest::default()).await.unwrap();
    }
    cluster.stop(0).await;
    cluster.restart(0);
    eventually("the node is the leader again", async || cluster.status(0).await.filter(|status| status.ready)).await;

    let audit = async |path: &str| {
        let result = scan(&cluster, path).list_audit(v1::ListAuditRequest::default()).await;
        result.unwrap().into_inner().map(Result::unwrap).collect::<Vec<_>>().await
    };
    let records = audit("ns/red/admin/al").await;
    let actual: Vec<_> =
        records.iter().map(|record| (&*record.call, &*record.about, record.refused.is_empty())).collect();
    let read = "all rulesets, all corpora";
    assert_eq!(
        actual,
        [
            ("Scan/PutRuleset", "rules", true),
            ("Scan/SetRulesetState", "none", false),
            ("Scan/ListFindings", read, true)
        ]
    );
    assert!(records.iter().all(|record| record.caller == "spiffe://test.local/ns/red/analyst/ada"));
    assert_eq!(records[0].digest, pushed.version.unwrap().digest);
    assert!(!format!("{records:?}").contains("very_secret"));
    assert!(audit("ns/blue/admin/bo").await.is_empty());
}

#[tokio::test]
async fn each_role_can_call_only_its_rpcs() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    let address = cluster.address(0);
    for role in Role::ALL {
        for tenant in ["", "ns/red/"] {
            let path = format!("{tenant}{role}/x");
            let channel = ca.dialer(&path).channel(address).unwrap();
            for expected in RPC_RULES {
                let result = call(channel.clone(), expected.name).await;
                let is_cluster_wide = tenant.is_empty() || matches!(role, Role::Worker | Role::Member);
                let is_allowed = permits(expected, role) && (is_cluster_wide || !expected.cluster_scoped);
                assert_eq!(is_authorized(&result), is_allowed, "{path} calls {}: {result:?}", expected.name);
            }
        }
    }
}

#[tokio::test]
async fn callers_without_a_valid_certificate_are_rejected() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    let address = cluster.address(0);
    let plaintext = Dialer::default().channel(address).unwrap();
    let expired = ca.issue("admin/late", -DAY);
    let expired = Credentials::read(&expired).unwrap();
    let foreign = TestCa::new();
    let foreign = foreign.issue("admin/root", DAY);
    // The client trusts the cluster's CA, but the cluster does not trust the client's.
    fs::copy(ca.dir.path().join("ca/ca.crt"), foreign.join("ca.crt")).unwrap();
    let foreign = Dialer::mtls(Credentials::read(&foreign).unwrap()).channel(address).unwrap();
    let expired = Dialer::mtls(expired).channel(address).unwrap();
    for expected in RPC_RULES {
        let status = call(plaintext.clone(), expected.name).await.unwrap_err();
        assert_eq!(status.code(), Code::Unauthenticated, "{}: {status:?}", expected.name);
        assert!(status.message().contains("DRAGNET_IDENTITY"), "{status:?}");
        for channel in [&foreign, &expired] {
            let status = call(channel.clone(), expected.name).await.unwrap_err();
            assert!(std::error::Error::source(&status).is_some(), "refused before any call: {status:?}");
        }
    }
    assert!(cluster.status(0).await.is_some(), "valid callers are still served");
}

#[tokio::test]
async fn tenants_are_isolated() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    let key = |tenant: &str| Some(v1::Key { tenant: tenant.to_owned(), name: "things".to_owned() });
    let put = |tenant: &str| v1::PutCorpusRequest {
        key: key(tenant),
        url: format!("file:///data/{tenant}"),
        listing_interval_ms: 3_600_000,
        ..v1::PutCorpusRequest::default()
    };
    let scan = |path: &str| ScanClient::new(ca.dialer(path).channel(cluster.address(0)).unwrap());
    let mut root = scan("admin/root");
    for tenant in ["red", "blue"] {
        root.put_corpus(put(tenant)).await.unwrap();
    }
    let mut red = scan("ns/red/analyst/ada");

    let corpora = red.list_corpora(v1::ListCorporaRequest::default()).await.unwrap().into_inner().corpora;
    assert_eq!(corpora.iter().map(|corpus| &*corpus.url).collect::<Vec<_>>(), ["file:///data/red"]);
    // An empty tenant defaults to the caller's, and any other tenant is rejected.
    let rules = |tenant: &str| v1::PutRulesetRequest {
        key: key(tenant),
        artifact: artifact("rule r { condition: true }"),
        ..v1::PutRulesetRequest::default()
    };
    red.put_ruleset(rules("")).await.unwrap();
    let rulesets = root.list_rulesets(v1::ListRulesetsRequest::default()).await.unwrap().into_inner().rulesets;
    assert_eq!(rulesets.iter().map(|ruleset| ruleset.key.clone()).collect::<Vec<_>>(), [key("red")]);

    let blue = || "blue".to_owned();
    let refused = [
        red.put_ruleset(rules("blue")).await.map(drop),
        red.put_corpus(put("blue")).await.map(drop),
        red.delete_corpus(v1::DeleteCorpusRequest { key: key("blue"), ..Default::default() }).await.map(drop),
        red.read_ruleset(v1::ReadRulesetRequest { key: key("blue"), version: None, held: false }).await.map(drop),
        red.set_ruleset_state(v1::SetRulesetStateRequest { key: key("blue"), state: 2 }).await.map(drop),
        red.hunt_again(v1::HuntAgainRequest { ruleset: key("blue"), ..v1::HuntAgainRequest::default() })
            .await
            .map(drop),
        red.list_corpora(v1::ListCorporaRequest { tenant: blue() }).await.map(drop),
        red.list_rulesets(v1::ListRulesetsRequest { tenant: blue(), with_left_out: String::new() }).await.map(drop),
        red.list_hunts(v1::ListHuntsRequest { tenant: blue(), ..Default::default() }).await.map(drop),
        red.watch_hunts(v1::WatchHuntsRequest { tenant: blue(), ..v1::WatchHuntsRequest::default() }).await.map(drop),
        red.list_findings(v1::ListFindingsRequest { tenant: blue(), ..v1::ListFindingsRequest::default() })
            .await
            .map(drop),
        red.read_findings(v1::ReadFindingsRequest { tenant: blue(), ..v1::ReadFindingsRequest::default() })
            .await
            .map(drop),
        red.list_exceptions(v1::ListExceptionsRequest { tenant: blue(), ..v1::ListExceptionsRequest::default() })
            .await
            .map(drop),
    ];
    for result in refused {
        assert_eq!(result.unwrap_err().code(), Code::PermissionDenied);
    }
    // Corpus IDs are easy to guess.
    let all = root.list_corpora(v1::ListCorporaRequest::default()).await.unwrap().into_inner().corpora;
    let blue_id = all.iter().find(|corpus| corpus.url.ends_with("blue")).unwrap().id;
    let guessed = red.list_segments(v1::ListSegmentsRequest { corpus_id: blue_id, ..Default::default() }).await;
    assert_eq!(guessed.unwrap_err().code(), Code::NotFound);

    // An analyst may add a corpus where a curator has one. Only an admin may use the urgent priority.
    let at = |url: &str| v1::PutCorpusRequest {
        key: Some(v1::Key { tenant: String::new(), name: "more".to_owned() }),
        url: url.to_owned(),
        ..v1::PutCorpusRequest::default()
    };
    red.put_corpus(at("file:///data/red/mail")).await.unwrap();
    assert_eq!(red.put_corpus(at("file:///etc")).await.unwrap_err().code(), Code::PermissionDenied);
    scan("ns/red/curator/cy").put_corpus(at("file:///data/red/mail")).await.unwrap();
    let urgent = || v1::PutRulesetRequest { priority: v1::RulesetPriority::Urgent.into(), ..rules("red") };
    assert_eq!(red.put_ruleset(urgent()).await.unwrap_err().code(), Code::PermissionDenied);
    scan("ns/red/admin/al").put_ruleset(urgent()).await.unwrap();
}

#[tokio::test]
async fn dedicated_worker_cannot_access_another_tenant() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    let scan = |path: &str| ScanClient::new(ca.dialer(path).channel(cluster.address(0)).unwrap());
    let key = || Some(v1::Key { tenant: "blue".to_owned(), name: "things".to_owned() });
    let corpus = v1::PutCorpusRequest { key: key(), url: "file:///blue".to_owned(), ..Default::default() };
    let corpus_id = scan("admin/root").put_corpus(corpus).await.unwrap().into_inner().id;
    let artifact = artifact("rule r { condition: true }");
    scan("admin/root").put_ruleset(v1::PutRulesetRequest { key: key(), artifact, ..Default::default() }).await.unwrap();

    let codes = async |path: &str| {
        let segments =
            scan(path).list_segments(v1::ListSegmentsRequest { corpus_id, ..Default::default() }).await.map(drop);
        let rescan =
            scan(path).hunt_again(v1::HuntAgainRequest { ruleset: key(), ..Default::default() }).await.map(drop);
        [segments, rescan].map(|result| result.map_or_else(|status| status.code(), |()| Code::Ok))
    };
    assert_eq!(codes("ns/red/worker/w").await, [Code::NotFound, Code::PermissionDenied]);
    assert_eq!(codes("ns/blue/worker/w").await, [Code::Ok; 2]);
    assert_eq!(codes("worker/w").await, [Code::Ok; 2]);
}

#[tokio::test]
async fn certificates_and_ca_rotate_without_a_restart() {
    let ca = TestCa::new();
    let mut cluster = ca.start(3, "strict").await;
    cluster.put_corpus("before").await;
    let authority = ca.dir.path().join("ca");
    for step in [RotationStep::NewCaTrusted, RotationStep::NewCaSigns] {
        assert_eq!(Authority::rotate(&authority, Timestamp::now()).unwrap(), step);
        ca.issue("member/one", DAY);
        cluster.dialer = ca.dialer("admin/root");
        eventually("members have the new certificate", async || cluster.status(0).await).await;
    }
    // A client that trusts only the new CA can reach every member, and members can reach each other.
    let newest = fs::read_to_string(authority.join("ca.crt")).unwrap();
    let newest = newest.split_inclusive("-----END CERTIFICATE-----\n").next().unwrap();
    let dir = ca.issue("admin/new", DAY);
    fs::write(dir.join("ca.crt"), newest).unwrap();
    cluster.dialer = Dialer::mtls(Credentials::read(&dir).unwrap());
    for index in 0..3 {
        eventually("the member presents its new certificate", async || cluster.status(index).await).await;
    }
    let leader = cluster.wait_for_leader().await;
    cluster.kill(leader);
    cluster.restart(leader);
    cluster.wait_for_voters(3).await;
    cluster.put_corpus("after").await;
    cluster.check_replicas_agree().await;
}

#[tokio::test]
async fn cluster_migrates_from_open_to_strict_one_member_at_a_time() {
    let ca = TestCa::new();
    let mut cluster = Cluster::start(3).await;
    cluster.put_corpus("first").await;
    let identity = ca.issue("member/one", DAY);
    for access in ["both", "strict"] {
        cluster.dialer = match access {
            "both" => Dialer::default(),
            _ => ca.dialer("admin/root"),
        };
        for index in 0..3 {
            cluster.stop(index).await;
            cluster.spawn(index, &["--access", access, "--identity", identity.to_str().unwrap()]);
            eventually("the member is ready", async || cluster.status(index).await.filter(|status| status.ready)).await;
        }
        cluster.put_corpus(access).await;
    }
    assert_eq!(cluster.corpora().await.len(), 3);
    let mut plaintext = ClusterClient::new(Dialer::default().channel(cluster.address(0)).unwrap());
    let status = plaintext.status(v1::StatusRequest { brief: true, ..Default::default() }).await.unwrap_err();
    assert_eq!(status.code(), Code::Unauthenticated);
}

#[tokio::test]
async fn connection_allows_256_concurrent_calls() {
    assert_eq!(max_concurrent_streams(&Cluster::start(1).await).await, Some(256));
    assert_eq!(
        max_concurrent_streams(&Cluster::start_uninitialized(1, &[]).await).await,
        Some(256),
        "also before bootstrap"
    );
}

/// Returns the first node's limit of concurrent streams per connection.
async fn max_concurrent_streams(cluster: &Cluster) -> Option<u32> {
    let mut stream = TcpStream::connect(cluster.address(0)).await.unwrap();
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    stream.write_all(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &settings[..]].concat()).await.unwrap();
    let mut head = [0; 9];
    stream.read_exact(&mut head).await.unwrap();
    assert_eq!(head[3], 4, "settings come first");
    let mut payload = vec![0; usize::from(head[2])];
    stream.read_exact(&mut payload).await.unwrap();
    payload.chunks(6).find(|setting| setting[..2] == [0, 3]).map(|it| u32::from_be_bytes([it[2], it[3], it[4], it[5]]))
}
