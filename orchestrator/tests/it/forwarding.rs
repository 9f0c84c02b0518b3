//! Tests the calls that a router makes on behalf of its users, against real processes.

use auth::{identity::Role, rbac::RPC_RULES};
use protocol::{
    CALLER_METADATA, Channel,
    dialer::Dialer,
    v1::{self, approvals_client::ApprovalsClient, scan_client::ScanClient},
};
use tokio_stream::StreamExt as _;
use tonic::{Code, Request, Status};

use crate::{
    access::{TestCa, call_with, is_authorized, permits},
    cluster::{Cluster, artifact, eventually},
};

const ADA: &str = "spiffe://test.local/ns/red/analyst/ada";
const ROOT: &str = "spiffe://test.local/admin/root";
const ROUTER: &str = "spiffe://test.local/router/front";

pub(crate) fn on_behalf_of<T>(caller: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(CALLER_METADATA, caller.parse().unwrap());
    request
}

pub(crate) async fn audit_records(cluster: &Cluster) -> Vec<v1::AuditRecord> {
    let mut scan = ScanClient::new(cluster.dialer.channel(cluster.address(0)).unwrap());
    scan.list_audit(v1::ListAuditRequest::default()).await.unwrap().into_inner().map(Result::unwrap).collect().await
}

fn key(tenant: &str, name: &str) -> Option<v1::Key> {
    Some(v1::Key { tenant: tenant.to_owned(), name: name.to_owned() })
}

fn code<T>(result: Result<T, Status>) -> Code {
    result.map_or_else(|status| status.code(), |_| Code::Ok)
}

async fn list_hunts_as(channel: &Channel, caller: &str) -> Code {
    code(call_with(channel.clone(), "Scan/ListHunts", on_behalf_of(caller, ())).await)
}

#[tokio::test]
async fn forwarded_caller_has_its_own_tenant_level_rights_and_no_others() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    let router = ca.dialer("router/front").channel(cluster.address(0)).unwrap();
    for role in Role::ALL {
        for tenant in ["", "ns/red/"] {
            let caller = format!("spiffe://test.local/{tenant}{role}/x");
            for rule in RPC_RULES {
                let result = call_with(router.clone(), rule.name, on_behalf_of(&caller, ())).await;
                let is_allowed = !role.is_program() && permits(rule, role) && !rule.cluster_scoped;
                assert_eq!(is_authorized(&result), is_allowed, "{caller} calls {}: {result:?}", rule.name);
            }
        }
    }
    let mut own = Vec::new();
    for rule in RPC_RULES {
        if is_authorized(&call_with(router.clone(), rule.name, Request::new(())).await) {
            own.push(rule.name);
        }
    }
    own.sort_unstable();
    assert_eq!(
        own,
        [
            "Cluster/Status",
            "Tenancies/ClaimTenant",
            "Tenancies/ListTenancies",
            "Tokens/LookUpToken",
            "Tokens/RecordRefusals",
            "Users/CheckLogin",
            "Users/RecordAccess",
            "Users/StartLogin"
        ]
    );
}

#[tokio::test]
async fn only_a_router_may_name_another_caller() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    let channel = |path: &str| ca.dialer(path).channel(cluster.address(0)).unwrap();
    for role in Role::ALL {
        for tenant in ["", "ns/red/"] {
            let path = format!("{tenant}{role}/x");
            let expected = if path == "router/x" { Code::Ok } else { Code::PermissionDenied };
            assert_eq!(list_hunts_as(&channel(&path), ROOT).await, expected, "{path}");
        }
    }
    let plaintext = Dialer::default().channel(cluster.address(0)).unwrap();
    assert_eq!(list_hunts_as(&plaintext, ROOT).await, Code::Unauthenticated);

    let router = channel("router/front");
    for caller in ["anyone", "account root", "", "root", &format!("{ADA} via {ROOT}")] {
        assert_eq!(list_hunts_as(&router, caller).await, Code::PermissionDenied, "{caller:?}");
    }
    let mut two_callers = on_behalf_of(ROOT, ());
    two_callers.metadata_mut().append(CALLER_METADATA, ADA.parse().unwrap());
    assert_eq!(code(call_with(router, "Scan/ListHunts", two_callers).await), Code::PermissionDenied);

    // The record names the certificate, and not the caller that was claimed.
    let is_forgery = |record: &v1::AuditRecord| {
        record.caller == "spiffe://test.local/ns/red/viewer/x" && record.refused.contains(CALLER_METADATA)
    };
    eventually("the forgery is audited", async || audit_records(&cluster).await.into_iter().find(is_forgery)).await;
}

#[tokio::test]
async fn forwarded_caller_stays_in_its_tenant_and_is_audited_with_the_router() {
    let ca = TestCa::new();
    let cluster = ca.start(1, "strict").await;
    let mut router = ScanClient::new(ca.dialer("router/front").channel(cluster.address(0)).unwrap());
    let rules = |tenant| v1::PutRulesetRequest {
        key: key(tenant, "rules"),
        artifact: artifact("rule r { condition: true }"),
        ..Default::default()
    };
    router.put_ruleset(on_behalf_of(ROOT, rules("blue"))).await.unwrap();
    router.put_ruleset(on_behalf_of(ADA, rules(""))).await.unwrap();
    let listed = router.list_rulesets(on_behalf_of(ADA, v1::ListRulesetsRequest::default())).await.unwrap();
    assert_eq!(listed.into_inner().rulesets.into_iter().map(|it| it.key).collect::<Vec<_>>(), [key("red", "rules")]);
    assert_eq!(code(router.put_ruleset(on_behalf_of(ADA, rules("blue"))).await), Code::PermissionDenied);
    let urgent = v1::PutRulesetRequest { priority: v1::RulesetPriority::Urgent.into(), ..rules("red") };
    assert_eq!(code(router.put_ruleset(on_behalf_of(ADA, urgent)).await), Code::PermissionDenied);

    let records = eventually("the denials are audited", async || {
        Some(audit_records(&cluster).await).filter(|records| records.len() == 4)
    });
    let records: Vec<_> = records.await.into_iter().map(|it| (it.caller, it.tenant, it.refused.is_empty())).collect();
    let record = |caller, tenant: &str, succeeded| (format!("{caller} via {ROUTER}"), tenant.to_owned(), succeeded);
    let denied = record(ADA, "red", false);
    assert_eq!(records, [record(ROOT, "blue", true), record(ADA, "red", true), denied.clone(), denied]);
}

#[tokio::test]
async fn cell_without_certificates_confines_a_forwarded_analyst() {
    let cluster = Cluster::start(1).await;
    let channel = cluster.dialer.channel(cluster.address(0)).unwrap();
    let mut scan = ScanClient::new(channel.clone());
    let corpus =
        |name, url: &str| v1::PutCorpusRequest { key: key("red", name), url: url.to_owned(), ..Default::default() };
    scan.put_corpus(on_behalf_of("anyone", corpus("all", "file:///red"))).await.unwrap();
    assert_eq!(code(scan.put_corpus(on_behalf_of(ADA, corpus("other", "file:///blue"))).await), Code::PermissionDenied);
    scan.put_corpus(on_behalf_of(ADA, corpus("mail", "file:///red/mail"))).await.unwrap();

    let revoke = v1::RevokeRequest { tenant: "red".to_owned(), url: "file:///red".to_owned() };
    assert_eq!(ApprovalsClient::new(channel.clone()).revoke(revoke).await.unwrap().into_inner().suspended, ["mail"]);
    let administration = call_with(channel, "Cluster/ListShares", on_behalf_of("anyone", ())).await;
    assert_eq!(code(administration), Code::PermissionDenied);
}
