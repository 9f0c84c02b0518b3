//! Tests the role `rules`, whose certificates are valid only while a managed token is.

use protocol::{
    Channel,
    v1::{
        self, cluster_client::ClusterClient, policy_client::PolicyClient, reports_client::ReportsClient,
        scan_client::ScanClient, tokens_client::TokensClient,
    },
};
use tonic::Code;

use crate::{
    access::TestCa,
    cluster::{Cluster, artifact, eventually},
};

const MANAGED: &str = "kubernetes:rules:1234";
const OPERATOR: &str = "ns/red/admin/operator";
const HOUR_MS: u64 = 3_600_000;
const DENIED: [Code; 3] = [Code::PermissionDenied; 3];

fn key(tenant: &str, name: &str) -> Option<v1::Key> {
    Some(v1::Key { tenant: tenant.to_owned(), name: name.to_owned() })
}

/// A cluster in which the tenant `red` has the ruleset `uploads`.
struct Fixture {
    cluster: Cluster,
    ca: TestCa,
}

impl Fixture {
    async fn start() -> Self {
        let ca = TestCa::new();
        let fixture = Self { cluster: ca.start(1, "strict").await, ca };
        let artifact = artifact("rule a { condition: true }");
        let request = v1::PutRulesetRequest { key: key("red", "uploads"), artifact, ..Default::default() };
        ScanClient::new(fixture.channel(OPERATOR)).put_ruleset(request).await.unwrap();
        fixture
    }

    fn channel(&self, identity: &str) -> Channel {
        self.ca.dialer(identity).channel(self.cluster.address(0)).unwrap()
    }

    fn sidecar(&self, token_id: &str) -> Channel {
        self.channel(&format!("ns/red/rules/{token_id}"))
    }

    /// Creates a token whose digest repeats `byte`, and returns its ID.
    async fn token(&self, owner: &str, name: &str, byte: u8, lifetime_ms: u64) -> String {
        let (tenant, name, role) = ("red".to_owned(), name.to_owned(), "viewer".to_owned());
        let request = v1::CreateTokenRequest { tenant, sha256: vec![byte; 32], name, role, lifetime_ms };
        TokensClient::new(self.channel(owner)).create_token(request).await.unwrap().into_inner().token.unwrap().id
    }
}

/// Lists the rulesets, reads `uploads` and reads the policy.
async fn read_all(channel: Channel, tenant: &str) -> [Code; 3] {
    let (mut scan, mut policy) = (ScanClient::new(channel.clone()), PolicyClient::new(channel));
    let errors = [
        scan.list_rulesets(v1::ListRulesetsRequest { tenant: tenant.to_owned(), ..Default::default() }).await.err(),
        scan.read_ruleset(v1::ReadRulesetRequest { key: key(tenant, "uploads"), ..Default::default() }).await.err(),
        policy.get_policy(v1::GetPolicyRequest { tenant: tenant.to_owned(), ..Default::default() }).await.err(),
    ];
    errors.map(|error| error.map_or(Code::Ok, |status| status.code()))
}

#[tokio::test]
async fn certificate_needs_a_valid_managed_token_of_its_tenant() {
    let fixture = Fixture::start().await;
    let id = fixture.token(OPERATOR, MANAGED, 1, HOUR_MS).await;
    let sidecar = fixture.sidecar(&id);
    assert_eq!(read_all(sidecar.clone(), "red").await, [Code::Ok; 3]);
    assert_eq!(read_all(sidecar.clone(), "blue").await, DENIED);
    assert_eq!(read_all(fixture.channel(&format!("ns/blue/rules/{id}")), "blue").await, DENIED);
    assert_eq!(read_all(fixture.channel(&format!("rules/{id}")), "red").await, DENIED);

    let unmarked = fixture.token(OPERATOR, "export", 2, HOUR_MS).await;
    let of_user = fixture.token("ns/red/admin/ada", MANAGED, 3, HOUR_MS).await;
    for id in [unmarked, of_user, "0".repeat(16)] {
        assert_eq!(read_all(fixture.sidecar(&id), "red").await, DENIED, "{id}");
    }
    let brief = fixture.sidecar(&fixture.token(OPERATOR, MANAGED, 4, 1).await);
    eventually("the token expires", async || (read_all(brief.clone(), "red").await == DENIED).then_some(())).await;

    let request = v1::RevokeTokenRequest { tenant: "red".to_owned(), id };
    TokensClient::new(fixture.channel(OPERATOR)).revoke_token(request).await.unwrap();
    assert_eq!(read_all(sidecar, "red").await, DENIED);
}

#[tokio::test]
async fn reports_and_the_state_of_the_cluster_are_hidden() {
    let fixture = Fixture::start().await;
    let operator = fixture.channel(OPERATOR);
    let report = v1::PutReportRequest {
        key: key("red", "incident"),
        title: "Incident".to_owned(),
        indicators: 1,
        artifact: artifact("rule b { condition: true }"),
        ..Default::default()
    };
    ReportsClient::new(operator.clone()).put_report(report).await.unwrap();
    for ruleset in ["", "incident", "uploads"] {
        let (rule, path) = ("b".to_owned(), "docs/*".to_owned());
        let target = Some(v1::SuppressionTarget { ruleset: ruleset.to_owned(), rule, path, ..Default::default() });
        let request = v1::PutSuppressionRequest { target, reason: "known".to_owned(), ..Default::default() };
        PolicyClient::new(operator.clone()).put_suppression(request).await.unwrap();
    }
    let sidecar = fixture.sidecar(&fixture.token(OPERATOR, MANAGED, 1, HOUR_MS).await);

    let request = v1::ReadRulesetRequest { key: key("red", "incident"), ..Default::default() };
    ScanClient::new(operator).read_ruleset(request.clone()).await.unwrap();
    assert_eq!(ScanClient::new(sidecar.clone()).read_ruleset(request).await.unwrap_err().code(), Code::NotFound);

    let policy = PolicyClient::new(sidecar.clone()).get_policy(v1::GetPolicyRequest::default()).await.unwrap();
    let mut rulesets: Vec<_> =
        policy.into_inner().suppressions.into_iter().map(|it| it.target.unwrap().ruleset).collect();
    rulesets.sort();
    assert_eq!(rulesets, ["", "uploads"]);

    let status = ClusterClient::new(sidecar).status(v1::StatusRequest::default()).await.unwrap().into_inner();
    assert!(status.is_from_leader() && status.storage_url.is_empty() && status.members.is_empty(), "{status:?}");
}
