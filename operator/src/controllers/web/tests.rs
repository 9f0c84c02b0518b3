//! Tests of a web server's objects and condition.

use serde_json::{Value, json};

use super::*;
use crate::{config::Settings, testing::golden};

fn orchestrator(web: Value) -> Orchestrator {
    let metadata = json!({ "name": "x", "namespace": "n", "uid": "uid" });
    let spec = json!({ "storage": { "url": "s3://dragnet/x" }, "web": web });
    serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).unwrap()
}

fn oidc(group: &str) -> Value {
    json!({
        "issuer": "https://login.example.com", "clientId": "dragnet", "clientSecret": { "name": "login" },
        "grants": [{ "group": group, "role": "analyst", "tenant": "n" }],
    })
}

fn deployment(web: Value, uses_certificate: bool) -> Deployment {
    let (owner, settings) = (orchestrator(web), Settings { image: "dragnet:1".to_owned(), ..Settings::default() });
    Server::of_orchestrator(&owner, uses_certificate).deployment(&settings, owner.spec.web.as_ref().unwrap())
}

#[test]
fn objects_match_the_golden_file() {
    let spec = json!({
        "ingress": {
            "host": "dragnet.example.com", "className": "public", "tlsSecret": { "name": "tls" },
            "annotations": { "cert-manager.io/cluster-issuer": "acme" },
        },
        "oidc": oidc("analysts"),
        "uploads": { "url": "s3://samples/uploads", "credentialsSecret": { "name": "keys" } },
    });
    let owner = orchestrator(spec.clone());
    let (server, web) = (Server::of_orchestrator(&owner, true), owner.spec.web.as_ref().unwrap());
    let ingress = server.ingress(web.ingress.as_ref().unwrap());
    golden::check("web", &json!([server.config_map(web), ingress, objects::more_clients(web), deployment(spec, true)]));
}

#[test]
fn change_of_grants_replaces_the_pods() {
    let template = |group| deployment(json!({ "oidc": oidc(group) }), true).spec.unwrap().template;
    assert_ne!(template("analysts"), template("responders"));
}

#[test]
fn server_of_an_open_cluster_has_no_certificate() {
    let has_certificate = |uses| json!(deployment(json!({}), uses)).to_string().contains("identity");
    assert_eq!([has_certificate(true), has_certificate(false)], [true, false]);
}

#[test]
fn condition_gives_the_url_or_the_field_to_correct() {
    let web = orchestrator(json!({})).spec.web.unwrap();
    assert_eq!(objects::more_clients(&web), []);
    let settled = Workload { ready: 1, is_settled: true, problem: None };
    assert_eq!(ready(&web, &settled), ConditionUpdate::yes(WebReady, reason::AS_EXPECTED, "http://localhost:7680"));
    assert_eq!(ready(&web, &Workload { is_settled: false, ..settled }).reason, reason::WAITING_FOR_PODS);
    assert!(remedy("secret \"keys\" not found").ends_with("correct spec.web.uploads.credentialsSecret"));
    assert!(remedy("not scheduled").contains("spec.web.resources, spec.web.pods.affinity"));
}
