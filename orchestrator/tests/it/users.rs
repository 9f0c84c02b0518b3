//! Tests removing users, logins, and the access ledger across restores and cells, against real processes.

use std::fs;

use protocol::{
    Channel,
    v1::{
        self, MoveStep, approvals_client::ApprovalsClient, scan_client::ScanClient, storage_client::StorageClient,
        tokens_client::TokensClient, users_client::UsersClient,
    },
};
use scheduling::{AuditAction, AuditEntry, AuditPosition, AuditRecord};
use store::{Store, keys};
use tonic::{Code, Status};
use types::{Digest, Timestamp};

use crate::{
    access::TestCa,
    cell::{Cell, Move, TENANT},
    cluster::{Cluster, eventually},
    forwarding::{audit_records, on_behalf_of},
};

const SHARED: &str = "file:///shared";

/// Makes the calls of a web server and of its users in [`TENANT`]. Each token's secret text equals its name.
struct Web(Channel);

impl Web {
    fn of(cluster: &Cluster) -> Self {
        Self(cluster.dialer.channel(cluster.address(0)).unwrap())
    }

    fn users(&self) -> UsersClient<Channel> {
        UsersClient::new(self.0.clone())
    }

    async fn create(&self, user: &str, name: &str, role: &str) -> Result<v1::ApiToken, Status> {
        let (sha256, name, role) = (sha256(name), name.to_owned(), role.to_owned());
        let request = v1::CreateTokenRequest { tenant: TENANT.to_owned(), sha256, name, role, lifetime_ms: 3_600_000 };
        let request = on_behalf_of(&format!("spiffe://test.local/ns/{TENANT}/admin/{user}"), request);
        Ok(TokensClient::new(self.0.clone()).create_token(request).await?.into_inner().token.unwrap())
    }

    async fn revoke(&self, token: &v1::ApiToken) {
        let request = v1::RevokeTokenRequest { tenant: TENANT.to_owned(), id: token.id.clone() };
        TokensClient::new(self.0.clone()).revoke_token(request).await.unwrap();
    }

    /// Returns the role with which a token acts, or an empty string if it is not accepted.
    async fn role_of(&self, name: &str) -> String {
        let request = v1::LookUpTokenRequest {
            tenant: TENANT.to_owned(),
            sha256: sha256(name),
            enforces_ingest_only: true,
            enforces_verdict_only: false,
        };
        let response = TokensClient::new(self.0.clone()).look_up_token(request).await.unwrap().into_inner();
        response.token.unwrap_or_default().role
    }

    async fn log_in(&self, request: v1::StartLoginRequest) -> v1::StartLoginResponse {
        self.users().start_login(request).await.unwrap().into_inner()
    }

    async fn log_out(&self, session: &str) {
        let fact = v1::AccessFact { kind: "login".to_owned(), subject: session.to_owned(), ..Default::default() };
        self.users()
            .record_access(v1::RecordAccessRequest { facts: vec![fact], only_known_users: false })
            .await
            .unwrap();
    }

    async fn check(&self, name: &str, session: &str, started_at_ms: u64) -> (bool, Vec<String>) {
        let request = v1::CheckLoginRequest { name: name.to_owned(), session_id: session.to_owned(), started_at_ms };
        let response = self.users().check_login(request).await.unwrap().into_inner();
        (response.ended, response.removed_tenants)
    }

    async fn remove(&self, tenant: &str, name: &str) -> Result<(u32, bool), Code> {
        let request = v1::RemoveUserRequest { tenant: tenant.to_owned(), name: name.to_owned() };
        let response = self.users().remove_user(request).await.map_err(|status| status.code())?.into_inner();
        Ok((response.tokens_ended, response.keeps_role_in_all_tenants))
    }

    async fn restore(&self, tenant: &str, name: &str) -> Result<bool, Code> {
        let request = v1::RestoreUserRequest { tenant: tenant.to_owned(), name: name.to_owned() };
        Ok(self.users().restore_user(request).await.map_err(|status| status.code())?.into_inner().was_removed)
    }

    async fn approve(&self) {
        let request = v1::ApproveRequest { tenant: TENANT.to_owned(), url: SHARED.to_owned() };
        ApprovalsClient::new(self.0.clone()).approve(request).await.unwrap();
    }

    async fn revoke_approval(&self) {
        let request = v1::RevokeRequest { tenant: TENANT.to_owned(), url: SHARED.to_owned() };
        ApprovalsClient::new(self.0.clone()).revoke(request).await.unwrap();
    }

    async fn approvals(&self) -> Vec<v1::Approval> {
        let request = v1::ListApprovalsRequest { tenant: TENANT.to_owned() };
        ApprovalsClient::new(self.0.clone()).list_approvals(request).await.unwrap().into_inner().approvals
    }
}

fn sha256(text: &str) -> Vec<u8> {
    Digest::of(text.as_bytes()).as_bytes().to_vec()
}

/// Returns a login with OpenID Connect. Each grant is a tenant and a role.
fn login(name: &str, grants: &[(&str, &str)]) -> v1::StartLoginRequest {
    let grants = grants.iter().map(|&(tenant, role)| v1::UserGrant { tenant: tenant.into(), role: role.into() });
    v1::StartLoginRequest { name: name.to_owned(), grants: grants.collect(), complete: true, ..Default::default() }
}

async fn back_up(cluster: &Cluster) -> v1::BackupInfo {
    let url = format!("file://{}/backups", cluster.dir.path().display());
    cluster.node(0).backup(v1::BackupRequest { url, keep: 0 }).await.unwrap().into_inner().backup.unwrap()
}

/// Restores the only member, which must be stopped.
async fn restore(cluster: &mut Cluster, backup: &v1::BackupInfo) -> Web {
    fs::remove_dir_all(cluster.member_dir(0)).unwrap();
    cluster.spawn(0, &["--restore", &backup.url]);
    eventually("the member is ready", async || cluster.status(0).await.filter(|status| status.ready)).await;
    Web::of(cluster)
}

#[tokio::test]
async fn logins_limit_tokens_and_a_removal_ends_both() {
    const ADA: &str = "ada-0123456789ab";
    const RENAMED: &str = "lovelace-0123456789ab";
    let cluster = Cluster::start(1).await;
    cluster.corpora().await;
    let web = Web::of(&cluster);
    web.create(ADA, "export", "").await.unwrap();
    web.create(ADA, "events", "ingest").await.unwrap();
    let roles = async || [web.role_of("export").await, web.role_of("events").await];

    web.log_in(login(ADA, &[(TENANT, "viewer")])).await;
    assert_eq!(roles().await, ["viewer", ""]);
    assert!(web.create(ADA, "more", "analyst").await.unwrap_err().message().ends_with("log in again"));
    web.log_in(login(RENAMED, &[])).await;
    assert_eq!(roles().await, ["", ""]);
    let started = web.log_in(login(ADA, &[(TENANT, "viewer"), ("", "curator")])).await.started_at_ms;
    assert_eq!(roles().await, ["curator", "analyst"]);

    let link = |id: &str, nonce: &str| v1::StartLoginRequest {
        link_id: id.to_owned(),
        nonce: nonce.to_owned(),
        link_issued_at_ms: started,
        ..login(ADA, &[("", "curator")])
    };
    for (nonce, is_used) in [("first", false), ("first", false), ("second", true)] {
        assert_eq!(web.log_in(link("0a", nonce)).await.link_used, is_used, "{nonce}");
    }
    web.log_out("0b").await;
    assert_eq!([web.check(ADA, "0b", started).await.0, web.check(ADA, "0c", started).await.0], [true, false]);

    assert_eq!(web.remove(TENANT, RENAMED).await, Ok((2, true)));
    assert_eq!(web.check(ADA, "0c", started).await, (false, vec![TENANT.to_owned()]));
    assert_eq!(web.create(ADA, "more", "viewer").await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(web.restore("", ADA).await, Err(Code::InvalidArgument));
    assert_eq!(web.remove("", ADA).await, Ok((0, false)));
    assert!(web.log_in(login(RENAMED, &[("", "admin")])).await.removed);
    assert_eq!(web.restore(TENANT, ADA).await, Err(Code::InvalidArgument));
    assert_eq!([web.restore("", ADA).await, web.restore(TENANT, ADA).await], [Ok(true); 2]);
    assert_eq!(web.restore("", ADA).await, Ok(false));

    assert_eq!(roles().await, ["", ""]);
    assert!(web.check(ADA, "0c", started).await.0);
    assert!(web.log_in(link("0d", "first")).await.removed);
    let again = web.log_in(login(ADA, &[("", "curator")])).await;
    assert_eq!((again.removed, web.check(ADA, "0e", again.started_at_ms).await), (false, (false, Vec::new())));

    let records = audit_records(&cluster).await;
    let removal = records.iter().find(|record| record.call == "Users/RemoveUser").unwrap();
    assert_eq!([&removal.about, &removal.change], [RENAMED, "removed from tenant default; tokens ended: 2"]);
}

#[tokio::test]
async fn equal_digits_join_only_names_from_an_identity_provider() {
    const EXPORT: &str = "export-123456789012";
    const ONCALL: &str = "oncall-123456789012";
    let cluster = Cluster::start(1).await;
    cluster.corpora().await;
    let web = Web::of(&cluster);
    for name in [EXPORT, ONCALL] {
        web.create(name, name, "").await.unwrap();
    }
    let link =
        v1::StartLoginRequest { link_id: "0a".into(), nonce: "1".into(), ..login(EXPORT, &[(TENANT, "viewer")]) };
    web.log_in(link).await;
    assert_eq!([web.role_of(EXPORT).await, web.role_of(ONCALL).await], ["viewer", "admin"]);
    assert_eq!(web.remove("", EXPORT).await, Ok((1, false)));
    assert_eq!([web.role_of(EXPORT).await, web.role_of(ONCALL).await], ["", "admin"]);
    let users = web.users().list_users(v1::ListUsersRequest::default()).await.unwrap().into_inner().users;
    let users: Vec<_> = users.iter().filter(|it| it.exact_name).map(|it| (&*it.name, it.removed_at_ms > 0)).collect();
    assert_eq!(users, [(EXPORT, true), (ONCALL, false)]);

    web.remove("", "ada-0123456789ab").await.unwrap();
    assert!(web.log_in(login("lovelace-0123456789ab", &[("", "admin")])).await.removed);
    web.restore("", "ada-0123456789ab").await.unwrap();
    assert!(!web.log_in(login("lovelace-0123456789ab", &[("", "admin")])).await.removed);
}

#[tokio::test]
async fn ledger_is_written_again_after_an_adoption_or_damage() {
    let cluster = Cluster::start(1).await;
    cluster.corpora().await;
    let web = Web::of(&cluster);
    web.remove("", "ada").await.unwrap();
    let store = Store::open(&cluster.storage_url()).unwrap();
    let intact_copy = async || {
        let key = store.list(keys::ACCESS).await.ok()?.pop()?.key;
        String::from_utf8_lossy(&store.get(&key).await.ok()?).contains("ada").then_some(key)
    };
    store.remove(&intact_copy().await.unwrap()).await.unwrap();
    StorageClient::new(web.0.clone()).adopt_storage(v1::AdoptStorageRequest {}).await.unwrap();
    store.put(&intact_copy().await.unwrap(), "[".into()).await.unwrap();
    eventually("the copy is intact", intact_copy).await;
}

#[tokio::test]
async fn certificate_limits_tokens_and_is_rejected_after_a_removal() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    cluster.corpora().await;
    let connect = |path: &str| Web(ca.dialer(path).channel(cluster.address(0)).unwrap());
    let (root, web, ada) = (Web::of(&cluster), connect("router/web"), connect("ns/default/viewer/ada"));
    web.create("ada", "export", "").await.unwrap();
    let read = async || ScanClient::new(ada.0.clone()).list_corpora(v1::ListCorporaRequest::default()).await;
    read().await.unwrap();
    eventually("the token is limited", async || (web.role_of("export").await == "viewer").then_some(())).await;

    for name in ["root", "operator", "webhook-receiver", "ada@example.com"] {
        assert_eq!(root.remove("", name).await, Err(Code::InvalidArgument), "{name}");
    }
    assert_eq!(connect("ns/blue/admin/bo").remove("", "ada").await, Ok((0, false)));
    read().await.unwrap();
    assert_eq!(root.remove("", "ada").await, Ok((1, false)));
    assert!(read().await.unwrap_err().message().contains("dragnet user restore ada"));
    root.restore("", "ada").await.unwrap();
    read().await.unwrap();

    let fact = v1::AccessFact { kind: "restored".to_owned(), subject: "ada".to_owned(), ..Default::default() };
    let request = v1::RecordAccessRequest { facts: vec![fact], only_known_users: false };
    assert_eq!(web.users().record_access(request).await.unwrap_err().code(), Code::InvalidArgument);
    let limited = connect("ns/blue/router/web").users().start_login(login("ada", &[("", "admin")])).await;
    assert_eq!(limited.unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test]
async fn restore_keeps_removals_logouts_and_revocations_that_only_the_audit_archive_has() {
    let mut cluster = Cluster::start(1).await;
    cluster.corpora().await;
    let web = Web::of(&cluster);
    let leaked = web.create("bo", "leaked", "").await.unwrap();
    web.create("bo", "live", "").await.unwrap();
    web.create("ada", "export", "").await.unwrap();
    let first = audit_records(&cluster).await.remove(0);
    let backup = back_up(&cluster).await;
    web.log_out("0a").await;
    web.remove("", "ada").await.unwrap();
    cluster.kill(0);

    // Archive a revocation like release 0.3, which recorded it nowhere else.
    let (index, tenant) = (backup.index + 100, TENANT.parse().ok());
    let action = AuditAction::automatic("Tokens/RevokeToken").about_cluster(leaked.id);
    let action = AuditAction { tenant: tenant.clone(), ..action };
    let record = AuditRecord { index, at: Timestamp(leaked.created_at_ms), action, refused: None };
    let line = serde_json::to_vec(&AuditEntry { record, previous: AuditPosition::default() }).unwrap();
    let key = keys::AuditObject { first: index, last: index, tenant }.key(&format!("{}-{}", first.at_ms, first.index));
    Store::open(&cluster.storage_url()).unwrap().put(&key, line.into()).await.unwrap();

    let web = restore(&mut cluster, &backup).await;
    assert_eq!(
        [web.role_of("leaked").await, web.role_of("export").await, web.role_of("live").await],
        ["", "", "admin"]
    );
    assert_eq!([web.check("bo", "0a", 0).await.0, web.check("bo", "0b", 0).await.0], [true, false]);
    assert!(web.log_in(login("ada", &[("", "admin")])).await.removed);
}

#[tokio::test]
async fn restored_cell_repeats_what_another_cell_revoked() {
    let (mut a, b) = Cell::start_pair().await;
    let (at_a, at_b) = (Web::of(&a.cluster), Web::of(&b.cluster));
    let leaked = at_a.create("bo", "leaked", "").await.unwrap();
    at_a.create("bo", "live", "").await.unwrap();
    at_a.approve().await;
    let backup = back_up(&a.cluster).await;
    Move::begin(&a, &b, 2).await.cut_over().await;
    at_b.revoke(&leaked).await;
    at_b.revoke_approval().await;
    a.cluster.kill(0);
    let at_a = restore(&mut a.cluster, &backup).await;

    let digest = async |cell: &Cell| {
        let listed = cell.client().list_tenancies(v1::ListTenanciesRequest::default()).await.unwrap().into_inner();
        (!listed.access_importing).then_some(listed.access_digest)
    };
    let expected = eventually("the cell has imported its revocations", async || digest(&b).await).await;
    let read = b.client().sync_access(v1::SyncAccessRequest { facts: Vec::new(), read: true }).await;
    let facts = read.unwrap().into_inner().facts;
    assert_eq!(facts.iter().map(|fact| fact.subject.as_str()).collect::<Vec<_>>(), [leaked.id.as_str(), SHARED]);
    a.client().sync_access(v1::SyncAccessRequest { facts, read: false }).await.unwrap();
    assert_eq!(eventually("the cell has imported its revocations", async || digest(&a).await).await, expected);

    Move { source: &a, target: &a, epoch: 1 }.step(&a, MoveStep::Confirm).await;
    assert_eq!(at_a.approvals().await, []);
    assert_eq!([at_a.role_of("leaked").await, at_a.role_of("live").await], ["", "admin"]);
}
