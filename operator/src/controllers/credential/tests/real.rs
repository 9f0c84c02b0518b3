//! Tests a Credential's life cycle against a real API server and a real single-node orchestrator.

use std::{path::Path, process::Command, sync::Arc, time::Duration};

use auth::{authority::Authority, credentials::Credentials};
use crd::{Access, Credential, CredentialStatus, reason};
use jiff::{SignedDuration, Timestamp};
use kube::{
    Client, Config, ResourceExt as _,
    config::{KubeConfigOptions, Kubeconfig},
};
use protocol::{dialer::Dialer, v1};
use serde_json::json;
use testcluster::ApiServer;
use testkit::{Process, free_address, workspace_program};

use crate::{
    controllers::credential::{
        issuer::{Data, Issuer, Signer},
        secret::{ROTATE, Record, StoredSecret},
        sync::{History, Syncer},
    },
    metrics::Metrics,
    runtime::orchestrators::member_address,
    tenant_watch::{Endpoints, Target, TenantClient, TenantKey, tenant_clients},
};

const SECRET: &str = "dragnet-credential-ingest";

fn start_orchestrator(dir: &Path, address: &str, flags: &[&str]) -> Process {
    let [node, objects] = ["node", "objects"].map(|name| {
        std::fs::create_dir(dir.join(name)).unwrap();
        dir.join(name).display().to_string()
    });
    Process::spawn(
        Command::new(workspace_program("orchestrator"))
            .args(["--bootstrap", "--listen", address, "--dir", &node])
            .args(["--advertise", &member_address("default", "main", 0)])
            .args(flags)
            .arg(format!("--storage=file://{objects}")),
    )
}

/// Returns a client once the orchestrator is the leader.
async fn connect(endpoints: Endpoints) -> Arc<TenantClient> {
    let key = TenantKey { namespace: "default".to_owned(), target: Target::Orchestrator("main".to_owned()) };
    let client = tenant_clients().0.get_or_create(&key, endpoints);
    let elected = async { while client.managed_tokens().await.is_err() {} };
    tokio::time::timeout(Duration::from_secs(60), elected).await.unwrap();
    client
}

struct Fixture {
    api: Client,
    client: Arc<TenantClient>,
    resource: Credential,
    history: History,
}

impl Fixture {
    async fn connect(server: &ApiServer, address: String) -> Self {
        let kubeconfig = Kubeconfig::read_from(server.kubeconfig()).unwrap();
        let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.unwrap();
        let client = connect(Endpoints { addresses: vec![address], ..Endpoints::default() }).await;
        let resource = serde_json::from_value(json!({
            "apiVersion": "dragnet.dev/v1alpha1", "kind": "Credential",
            "metadata": { "name": "ingest", "namespace": "default", "uid": "1" },
            "spec": { "role": "ingest", "lifetime": "2h", "overlap": "1h", "commonMetadata": { "labels": { "team": "red" } } },
        }));
        Self {
            api: Client::try_from(config).unwrap(),
            client,
            resource: resource.unwrap(),
            history: History::default(),
        }
    }

    /// Reconciles once. Returns the problem's reason, if any, and the IDs of the valid tokens, newest first.
    async fn sync(&mut self) -> (Option<&'static str>, Vec<String>) {
        let (metrics, mut status) = (Metrics::default(), CredentialStatus::default());
        let issuer = Issuer::Tokens { role: protocol::INGEST_ROLE };
        let syncer = Syncer {
            resource: &self.resource,
            client: &self.client,
            issuer: &issuer,
            blocker: None,
            secret: StoredSecret::read(&self.api, &metrics, &self.resource).await.unwrap(),
            history: &mut self.history,
            status: &mut status,
        };
        let problem = Box::pin(syncer.run()).await.err();
        let tokens = self.client.managed_tokens().await.unwrap();
        let ids: Vec<String> = status.token_id.into_iter().chain(status.previous_token_id).collect();
        assert_eq!(tokens.len(), ids.len());
        assert!(tokens.iter().all(|token| token.ingest_only && ids.contains(&token.id)));
        (problem.map(|problem| problem.reason), ids)
    }

    async fn sync_after_backoff(&mut self) -> (Option<&'static str>, Vec<String>) {
        self.history.next_attempt = None;
        self.sync().await
    }
}

#[tokio::test]
#[ignore = "needs an API server; run by `make e2e`"]
async fn tokens_follow_the_secret_through_rotations_and_edits() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    let (kubectl, dir, address) = (server.kubectl(), tempfile::tempdir().unwrap(), free_address());
    let _orchestrator = start_orchestrator(dir.path(), &address, &[]);
    let mut fixture = Box::pin(Fixture::connect(&server, address)).await;
    let (metrics, resource) = (Metrics::default(), fixture.resource.clone());
    let mut stale = StoredSecret::read(&fixture.api, &metrics, &resource).await.unwrap();

    let (problem, mut ids) = fixture.sync().await;
    assert_eq!((problem, ids.len()), (None, 1));
    let written = kubectl.get("secret", SECRET).unwrap();
    assert_eq!(written["metadata"]["labels"]["team"], "red");
    assert!(stale.write(&Record::default(), &Data::new()).await.is_err(), "creation never overwrites");
    assert_eq!(fixture.sync_after_backoff().await, (None, ids.clone()));
    assert_eq!(kubectl.get("secret", SECRET).unwrap(), written);

    fixture.resource.spec.common_metadata.labels = [("tier".to_owned(), "1".to_owned())].into();
    let mut stored = StoredSecret::read(&fixture.api, &metrics, &fixture.resource).await.unwrap();
    stored.update_metadata().await.unwrap();
    let labels = kubectl.get("secret", SECRET).unwrap()["metadata"]["labels"].take();
    assert_eq!((labels["team"].as_str(), labels["tier"].as_str()), (None, Some("1")));
    assert_eq!(fixture.sync_after_backoff().await, (None, ids.clone()), "a label causes no rotation");

    for value in ["1", "2"] {
        fixture.resource.annotations_mut().insert(ROTATE.to_owned(), value.to_owned());
        fixture.history.next_attempt = Some(tokio::time::Instant::now() + Duration::from_secs(3600));
        assert_eq!(fixture.sync().await, (Some(reason::ROTATION_PENDING), ids.clone()));
        let (problem, rotated) = fixture.sync_after_backoff().await;
        assert_eq!((problem, &rotated[1]), (None, &ids[0]));
        ids = rotated;
    }

    // Storing the previous token during the overlap revokes both tokens, like any other edit.
    let replaced = kubectl.get("secret", SECRET).unwrap();
    fixture.resource.annotations_mut().insert(ROTATE.to_owned(), "3".to_owned());
    let (_, overlapping) = fixture.sync_after_backoff().await;
    kubectl.patch("secret", SECRET, &json!({ "data": replaced["data"] })).unwrap();
    let (problem, reissued) = fixture.sync_after_backoff().await;
    assert_eq!((problem, overlapping.len(), reissued.len()), (None, 2, 1));
    assert!(!overlapping.contains(&reissued[0]));

    // The first token is revoked, and storing it again must not revive it. A refused write registers no token.
    kubectl.patch("secret", SECRET, &json!({ "data": written["data"], "immutable": true })).unwrap();
    assert_eq!(fixture.sync_after_backoff().await, (Some(reason::API_REFUSED), Vec::new()));
    kubectl.run(&["delete", "secret", SECRET]).unwrap();
    assert_eq!(fixture.sync_after_backoff().await.1.len(), 1);

    kubectl.run(&["delete", "secret", SECRET]).unwrap();
    kubectl.run(&["create", "secret", "generic", SECRET, "--from-literal=token=theirs"]).unwrap();
    let foreign = kubectl.get("secret", SECRET).unwrap();
    assert_eq!(fixture.sync_after_backoff().await, (Some(reason::NAME_TAKEN), Vec::new()));
    assert_eq!(kubectl.get("secret", SECRET).unwrap(), foreign);
}

#[tokio::test]
async fn probe_succeeds_until_the_token_is_revoked() {
    let (dir, address, now) = (tempfile::tempdir().unwrap(), free_address(), Timestamp::now());
    let ca = Arc::new(Authority::new("test".parse().unwrap(), now).unwrap());
    let [member, operator] = ["member/one", "admin/operator"].map(|path| {
        let identity = format!("spiffe://main.default/{path}").parse().unwrap();
        ca.issue(&identity, now, SignedDuration::from_hours(1)).unwrap()
    });
    let identity = dir.path().join("identity");
    member.write(&identity).unwrap();
    let flags = ["--access", "strict", "--identity", identity.to_str().unwrap()];
    let _orchestrator = start_orchestrator(dir.path(), &address, &flags);
    let dialer = Dialer::mtls(Credentials::in_memory(&operator).unwrap());
    let client = Box::pin(connect(Endpoints { addresses: vec![address], access: Access::Strict, dialer })).await;

    let signer = || Signer::new(Arc::clone(&ca), client.key()).unwrap();
    let (issuer, lifetime_ms) = (Issuer::Certificates(signer()), 3_600_000);
    let (digest, data) = issuer.generate("default", lifetime_ms, now).unwrap();
    let (sha256, name, role) = (digest.as_bytes().to_vec(), "kubernetes:rules:1".to_owned(), issuer.role().to_owned());
    let request = v1::CreateTokenRequest { sha256, name, role, lifetime_ms, ..Default::default() };
    let id = client.create_token(request).await.unwrap().id;
    let credentials = signer().load(&id, &data, now).unwrap();
    client.probe(credentials.clone()).await.unwrap();

    // The garbage collector must find a tenant that has nothing but a token.
    assert!(client.writable_tenants().await.unwrap().contains("default"));
    client.revoke_token(&id).await.unwrap();
    let denial = client.probe(credentials).await.unwrap_err();
    assert_eq!(denial.refusal(&client.key().target, "the role rules").unwrap().0, reason::REQUEST_REFUSED);
}
