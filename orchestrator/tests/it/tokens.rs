//! Tests who may create, see, revoke and look up API tokens and report refusals, against a real process that requires
//! certificates.

use protocol::{
    Channel,
    v1::{self, tokens_client::TokensClient},
};
use tonic::Code;
use types::Digest;

use crate::{
    access::TestCa,
    cluster::eventually,
    forwarding::{audit_records, on_behalf_of},
};

const ANALYST: &str = "spiffe://test.local/ns/red/analyst/analyst";
const VIEWER: &str = "spiffe://test.local/ns/red/viewer/viewer";
const ADMIN: &str = "spiffe://test.local/ns/red/admin/admin";
const DAY_MS: u64 = 24 * 3_600_000;

/// A client that acts as the web server. In these tests, each token's secret text equals its name.
struct WebServer(TokensClient<Channel>);

impl WebServer {
    async fn create(&mut self, user: &str, name: &str, role: &str, lifetime_ms: u64) -> Result<v1::ApiToken, Code> {
        let (tenant, sha256) = ("red".to_owned(), sha256(name));
        let request = v1::CreateTokenRequest { tenant, sha256, name: name.into(), role: role.into(), lifetime_ms };
        let response = self.0.create_token(on_behalf_of(user, request)).await;
        response.map(|it| it.into_inner().token.unwrap()).map_err(|status| status.code())
    }

    async fn list(&mut self, user: &str) -> Vec<String> {
        let response = self.0.list_tokens(on_behalf_of(user, v1::ListTokensRequest::default())).await.unwrap();
        let mut names: Vec<_> = response.into_inner().tokens.into_iter().map(|token| token.name).collect();
        names.sort();
        names
    }

    async fn revoke(&mut self, user: &str, token: &v1::ApiToken) -> Result<(), Code> {
        let request = v1::RevokeTokenRequest { tenant: String::new(), id: token.id.clone() };
        self.0.revoke_token(on_behalf_of(user, request)).await.map(drop).map_err(|status| status.code())
    }

    async fn look_up(&mut self, tenant: &str, text: &str) -> Option<v1::ApiToken> {
        let request = v1::LookUpTokenRequest {
            tenant: tenant.to_owned(),
            sha256: sha256(text),
            enforces_ingest_only: false,
            enforces_verdict_only: false,
        };
        self.0.look_up_token(request).await.unwrap().into_inner().token
    }
}

fn sha256(text: &str) -> Vec<u8> {
    Digest::of(text.as_bytes()).as_bytes().to_vec()
}

#[tokio::test]
async fn tokens_are_confined_to_their_owner_role_tenant_and_lifetime() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    let mut web = WebServer(TokensClient::new(ca.dialer("router/web").channel(cluster.address(0)).unwrap()));
    assert_eq!(web.create("spiffe://test.local/viewer/viewer", "early", "", DAY_MS).await, Err(Code::NotFound));
    let export = web.create(ANALYST, "export", "", DAY_MS).await.unwrap();
    let report = web.create(ANALYST, "report", "viewer", DAY_MS).await.unwrap();
    web.create(VIEWER, "wall", "", DAY_MS).await.unwrap();
    assert_eq!([&export.owner, &export.role, &report.role], ["analyst", "analyst", "viewer"]);
    assert_eq!(export.expires_at_ms, export.created_at_ms + DAY_MS);
    assert_eq!(web.look_up("red", "export").await.as_ref(), Some(&export));
    assert_eq!([web.look_up("blue", "export").await, web.look_up("red", "unknown").await], [None, None]);

    let with_token = format!("{ANALYST} with token {}", export.id);
    let stranger = "spiffe://test.local/ns/blue/admin/analyst";
    for (user, role, lifetime_ms, code) in [
        (ANALYST, "curator", DAY_MS, Code::PermissionDenied),
        (with_token.as_str(), "viewer", DAY_MS, Code::PermissionDenied),
        (stranger, "viewer", DAY_MS, Code::PermissionDenied),
        (ADMIN, "router", DAY_MS, Code::InvalidArgument),
        (ADMIN, "", 367 * DAY_MS, Code::InvalidArgument),
        (ADMIN, "", 0, Code::InvalidArgument),
    ] {
        assert_eq!(web.create(user, "refused", role, lifetime_ms).await, Err(code), "{user} {role} {lifetime_ms}");
    }

    web.create(ANALYST, "brief", "", 1).await.unwrap();
    eventually("the token expires", async || web.look_up("red", "brief").await.is_none().then_some(())).await;
    assert_eq!(web.list(ADMIN).await, ["export", "report", "wall"]);
    assert_eq!(web.list(ANALYST).await, ["export", "report"]);
    assert_eq!(web.list(&with_token).await, ["export"]);
    assert_eq!(web.list(stranger).await, [""; 0]);

    let namesake = "spiffe://test.local/ns/red/viewer/analyst";
    assert_eq!(web.revoke(namesake, &export).await, Err(Code::NotFound));
    for user in [VIEWER, &with_token, stranger] {
        assert_eq!(web.revoke(user, &report).await, Err(Code::NotFound), "{user}");
    }
    web.revoke(ADMIN, &report).await.unwrap();
    web.revoke(&with_token, &export).await.unwrap();
    assert_eq!([web.look_up("red", "export").await, web.look_up("red", "report").await], [None, None]);

    let records = audit_records(&cluster).await;
    let last = records.iter().rfind(|record| record.call == "Tokens/RevokeToken").unwrap();
    assert_eq!(last.caller, format!("{with_token} via spiffe://test.local/router/web"));
    assert_eq!(
        [&last.tenant, &last.about, &last.change],
        ["red", &export.id, r#"revoked; name "export"; owner analyst"#]
    );
}

#[tokio::test]
async fn ingest_tokens_are_hidden_from_older_web_servers_and_refusals_are_audited() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    cluster.corpora().await;
    let mut web = WebServer(TokensClient::new(ca.dialer("router/web").channel(cluster.address(0)).unwrap()));
    assert_eq!(web.create(VIEWER, "events", "ingest", DAY_MS).await, Err(Code::PermissionDenied));
    let token = web.create(ADMIN, "events", "ingest", DAY_MS).await.unwrap();
    assert_eq!((token.role.as_str(), token.effective_role.as_str(), token.ingest_only), ("analyst", "analyst", true));
    assert_eq!(web.look_up("red", "events").await, None);
    let request = v1::LookUpTokenRequest {
        tenant: "red".to_owned(),
        sha256: sha256("events"),
        enforces_ingest_only: true,
        enforces_verdict_only: false,
    };
    assert_eq!(web.0.look_up_token(request).await.unwrap().into_inner().token, Some(token));

    let (caller, call) = ("anonymous".to_owned(), "Web/Login".to_owned());
    let refusal = v1::WebRefusal { caller, call, about: "GET /login".into(), reason: "used link".into(), count: 1 };
    let request = v1::RecordRefusalsRequest { tenant: String::new(), refusals: vec![refusal] };
    web.0.record_refusals(request).await.unwrap();
    let record = eventually("the refusal is audited", async || {
        audit_records(&cluster).await.into_iter().find(|record| record.call == "Web/Login")
    })
    .await;
    assert_eq!(
        [record.caller, record.tenant, record.about, record.refused],
        ["anonymous via spiffe://test.local/router/web", "", "GET /login", "used link"]
    );
    let created = audit_records(&cluster).await.into_iter().find(|record| !record.change.is_empty()).unwrap();
    assert_eq!(created.change, r#"created; name "events"; role analyst; lifetime 1d; ingest only"#);
}
