//! Tests inotify and the HTTP endpoint with directories. They share one cluster.

use std::fs;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use reqwest::Method;
use serde_json::json;

use super::{
    add_corpus, corpus, counts, create_token, push_rule, wait_for_counts, wait_for_finding, wait_until_listed,
};
use crate::{
    cluster::{Cluster, eventually},
    web::Web,
};

const EVENTS: &str = "/tenants/default/corpora/hooked/events";

#[test]
fn events_find_files_without_a_listing() {
    let web = Web::start();
    push_rule(&web.cluster);
    let token = create_token(&web.cluster, "ingest");
    inotify_follows_a_directory(&web.cluster);
    endpoint_looks_up_keys(&web, &token);
    endpoint_answers_handshakes(&web, &token);
    endpoint_rejects_bad_requests(&web, &token);
    expiring_ingest_token_causes_a_warning(&web, &token);
    refused_events_cause_a_listing(&web);
    super::verdicts::requests_look_up_unknown_files(&web.cluster);
    let log = fs::read_to_string(web.cluster.data().join("logs/web.log")).unwrap();
    assert!(log.contains("SNS subscription needs confirmation") && log.contains("c0de"), "{log}");
    assert!(!log.contains(&token) && !web.cluster.ok(&["audit", "--json"]).contains(&token));
}

fn inotify_follows_a_directory(cluster: &Cluster) {
    let dir = cluster.write_dir("watched", &[("old", "hay")]);
    add_corpus(cluster, "watched", dir.to_str().unwrap(), "inotify");
    // A new watch causes a listing, which may find the first files before their events do.
    let mut files = 1;
    eventually("an event stores a file", || {
        let staged = cluster.write_dir("staged", &[("file", "hay")]).join("file");
        fs::rename(staged, dir.join(files.to_string())).unwrap();
        files += 1;
        counts(cluster, "watched")[2] > 0
    });
    let tree = cluster.write_dir("tree/deep", &[("a b+c.exe", "needle")]);
    fs::rename(tree, dir.join("deep")).unwrap();
    wait_for_finding(cluster, "watched", "deep/a b+c.exe");
    fs::remove_file(dir.join("old")).unwrap();
    eventually("each file is stored once, and one is gone", || counts(cluster, "watched")[..2] == [files + 1, 1]);
}

fn endpoint_looks_up_keys(web: &Web, token: &str) {
    let (cluster, sender) = (&web.cluster, web.with_token(token));
    let dir = cluster.write_dir("hooked", &[("old", "hay")]);
    add_corpus(cluster, "hooked", dir.to_str().unwrap(), "webhook");
    wait_until_listed(cluster, "hooked");

    cluster.write_dir("hooked", &[("new", "needle"), ("lost", "needle")]);
    let reply = sender.post(EVENTS, &json!({"keys": ["new", "new", "old", "never-existed"]})).ok();
    assert_eq!(reply, json!({"accepted": 3, "ignored": 0}));
    wait_for_counts(cluster, "hooked", [2, 0, 1, 0]);
    wait_for_finding(cluster, "hooked", "new");

    // Duplicates, and keys that lead out of the corpus, change nothing.
    std::os::unix::fs::symlink(cluster.write_dir("outside", &[("file", "needle")]), dir.join("link")).unwrap();
    sender.post(EVENTS, &json!({"keys": ["new", "../outside/file", "link/file", "./new", "/new"]})).ok();
    assert_eq!(counts(cluster, "hooked"), [2, 0, 1, 0]);

    fs::remove_file(dir.join("old")).unwrap();
    web.anonymous().send(Method::POST, &format!("{EVENTS}?token={token}"), "text/plain", r#"{"keys": ["old"]}"#).ok();
    wait_for_counts(cluster, "hooked", [2, 1, 1, 0]);

    sender.post(EVENTS, &json!({"relist": true})).ok();
    wait_for_counts(cluster, "hooked", [3, 1, 1, 1]);

    cluster.write_dir("hooked", &[("unawaited", "needle")]);
    let (url, keys) = (format!("{EVENTS}?wait=false&token={token}&other=1"), json!({"keys": ["unawaited"]}));
    let reply = web.anonymous().post(&url, &keys);
    assert_eq!((reply.status, reply.ok()), (202, json!({"accepted": 1, "ignored": 0})));
    wait_for_finding(cluster, "hooked", "unawaited");
    sender.post(&format!("{EVENTS}?wait=perhaps"), &keys).error(400);
}

fn endpoint_answers_handshakes(web: &Web, token: &str) {
    let kind = "Microsoft.EventGrid.SubscriptionValidationEvent";
    let validation = json!([{"eventType": kind, "data": {"validationCode": "51-2d"}}]);
    assert_eq!(web.with_token(token).post(EVENTS, &validation).ok()["validationResponse"], "51-2d");

    let grid =
        web.with_token(token).with_header("webhook-request-origin", "grid.test").with_header("origin", "grid.test");
    assert_eq!(grid.send(Method::OPTIONS, EVENTS, "text/plain", "").header("webhook-allowed-origin"), "grid.test");

    let confirmation = json!({"Type": "SubscriptionConfirmation", "TopicArn": "arn:aws:sns:r:1:t", "Token": "c0de"});
    let challenge = web.anonymous().post(EVENTS, &confirmation);
    assert_eq!((challenge.status, challenge.header("www-authenticate")), (401, "Basic realm=\"dragnet\""));
    let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("sns:{token}")));
    let sns = web.anonymous().with_header("authorization", &basic);
    sns.post(EVENTS, &confirmation).ok();
    sns.with_header("origin", "http://other.test").post(EVENTS, &confirmation).error(403);
    sns.get("/tenants/default/corpora").error(401);
}

fn endpoint_rejects_bad_requests(web: &Web, token: &str) {
    let (sender, keys) = (web.with_token(token), json!({"keys": ["new"]}));
    web.anonymous().get(&format!("/tenants/default/corpora?token={token}")).error(401);
    web.anonymous().post(&format!("{EVENTS}?token=wrong"), &keys).error(401);
    web.with_token(&create_token(&web.cluster, "viewer")).post(EVENTS, &keys).error(403);
    sender.post("/tenants/other/corpora/hooked/events", &keys).error(403);
    sender.post("/tenants/default/corpora/missing/events", &keys).error(404);
    sender.post("/tenants/default/corpora/watched/events", &keys).error(409);
    assert!(sender.post(EVENTS, &json!({"hello": 1})).error(400).contains("unknown notification format"));
}

fn expiring_ingest_token_causes_a_warning(web: &Web, lasting: &str) {
    let (cluster, keys) = (&web.cluster, json!({"keys": ["new"]}));
    let created = cluster.objects(&["token", "create", "sensor", "--role", "ingest", "--expires", "1d"]).remove(0);
    assert_eq!((&created["role"], &created["ingest_only"]), (&json!("analyst"), &json!(true)));
    web.with_token(created["secret"].as_str().unwrap()).post(EVENTS, &keys).ok();
    let warning =
        eventually("there is a warning", || corpus(cluster, "hooked")["events_warning"].as_str().map(String::from));
    assert!(warning.starts_with("the sender's API token expires at "), "{warning}");
    assert!(cluster.ok(&["corpus", "show", "hooked"]).contains(&format!("events: {warning}")));

    web.with_token(lasting).post(EVENTS, &keys).ok();
    eventually("the warning is cleared", || corpus(cluster, "hooked")["events_warning"].is_null());
}

fn refused_events_cause_a_listing(web: &Web) {
    let (cluster, events) = (&web.cluster, "/tenants/default/corpora/refused/events");
    let dir = cluster.write_dir("refused", &[("old", "hay")]);
    add_corpus(cluster, "refused", dir.to_str().unwrap(), "webhook");
    wait_until_listed(cluster, "refused");
    let valid = create_token(cluster, "analyst");
    let expiring = cluster.ok(&["token", "create", "expiring", "--role", "analyst", "--expires", "2s"]);
    eventually("the token expires", || !cluster.ok(&["token", "list"]).contains("expiring"));

    cluster.write_dir("refused", &[("dropped", "needle")]);
    web.with_token(expiring.trim()).post(events, &json!({"keys": ["dropped"]})).error(401);
    wait_for_finding(cluster, "refused", "dropped");
    assert!(cluster.ok(&["corpus", "show", "refused"]).contains("API token has expired"));

    web.with_token(&valid).post(events, &json!({"keys": ["old"]})).ok();
    eventually("the error is cleared", || corpus(cluster, "refused")["events_error"].is_null());
    assert!(cluster.ok(&["corpus", "show", "refused"]).contains("its API token is valid until"));
}
