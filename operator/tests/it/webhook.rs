//! Tests of the webhook over real TLS, with requests as an API server sends them.

use std::{path::Path, sync::Arc, time::Duration};

use futures::future::join_all;
use jiff::Timestamp;
use operator::{
    controllers::ruleset::{CHECK_OPERATION, Compiler},
    webhook::{Reviewer, Server, TlsConfigSender, issue, serve},
};
use scanner::compiler::{self, Limits};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore,
        crypto::aws_lc_rs,
        pki_types::{CertificateDer, ServerName, pem::PemObject as _},
    },
};

const NAME: &str = "dragnet-operator.dragnet-system.svc";

struct Webhook {
    address: std::net::SocketAddr,
    authority: String,
    _tasks: JoinSet<()>,
}

impl Webhook {
    async fn start() -> Self {
        let issued = issue(&[NAME.to_owned()], Timestamp::now()).unwrap();
        let tls_config = TlsConfigSender::new(None);
        tls_config.send_replace(Some(issued.server_config().unwrap()));
        let server = Server::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = server.address();
        let compiler = Arc::new(Compiler::new(env!("CARGO_BIN_EXE_operator").into(), Some(1024)));
        let review = Arc::new(Reviewer::new(compiler));
        let mut tasks = JoinSet::new();
        tasks.spawn(serve(server, tls_config.subscribe(), review));
        Self { address, authority: issued.authority, _tasks: tasks }
    }

    async fn connect(&self, authority: &str) -> std::io::Result<tokio_rustls::client::TlsStream<TcpStream>> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(authority.as_bytes()).unwrap()).unwrap();
        let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let stream = TcpStream::connect(self.address).await.unwrap();
        TlsConnector::from(Arc::new(config)).connect(ServerName::try_from(NAME).unwrap(), stream).await
    }

    /// Sends a review and returns its response.
    async fn send(&self, review: &Value) -> Value {
        self.send_with_timeout("10s", review).await
    }

    async fn send_with_timeout(&self, timeout: &str, review: &Value) -> Value {
        let (status, body) = self.post(timeout, review.to_string()).await;
        assert_eq!(status, 200, "{body}");
        let response: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(
            (&response["kind"], &response["apiVersion"]),
            (&json!("AdmissionReview"), &json!("admission.k8s.io/v1"))
        );
        assert_eq!(response["response"]["uid"], review["request"]["uid"]);
        response["response"].clone()
    }

    async fn post(&self, timeout: &str, body: String) -> (u16, String) {
        self.post_part(timeout, body.len(), &body).await
    }

    /// Sends `body` with a declared length of `bytes`, and returns the response.
    async fn post_part(&self, timeout: &str, bytes: usize, body: &str) -> (u16, String) {
        let mut stream = self.connect(&self.authority).await.unwrap();
        stream.write_all(head(timeout, bytes).as_bytes()).await.unwrap();
        stream.write_all(body.as_bytes()).await.unwrap();
        stream.flush().await.unwrap(); // The TLS library would otherwise buffer the end.
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await.unwrap();
        let response = String::from_utf8(response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
    }
}

fn head(timeout: &str, bytes: usize) -> String {
    format!(
        "POST /validate-yararuleset?timeout={timeout} HTTP/1.1\r\nHost: {NAME}\r\nContent-Type: application/json\r\n\
         Content-Length: {bytes}\r\nConnection: close\r\n\r\n"
    )
}

fn ruleset(sources: Value) -> Value {
    json!({
        "apiVersion": "dragnet.dev/v1alpha1", "kind": "YaraRuleset",
        "metadata": { "name": "web", "namespace": "team", "generation": 1 },
        "spec": { "sources": sources },
    })
}

/// Returns a review as kube-apiserver 1.36 sends it.
fn review(operation: &str, object: &Value, old: &Value) -> Value {
    let kind = json!({ "group": "dragnet.dev", "version": "v1alpha1", "kind": "YaraRuleset" });
    let resource = json!({ "group": "dragnet.dev", "version": "v1alpha1", "resource": "yararulesets" });
    json!({
        "kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1",
        "request": {
            "uid": "705ab4f5-6393-11e8-b7cc-42010a800002",
            "kind": kind, "resource": resource, "requestKind": kind, "requestResource": resource,
            "name": "web", "namespace": "team", "operation": operation,
            "userInfo": { "username": "analyst", "groups": ["system:authenticated"] },
            "object": object, "oldObject": old, "dryRun": false,
            "options": { "kind": "CreateOptions", "apiVersion": "meta.k8s.io/v1" },
        },
    })
}

fn create(sources: Value) -> Value {
    review("CREATE", &ruleset(sources), &Value::Null)
}

fn message(response: &Value) -> &str {
    response["status"]["message"].as_str().unwrap_or_default()
}

#[tokio::test]
async fn compile_error_is_rejected_with_line_and_column() {
    let webhook = Webhook::start().await;
    let broken = json!([{ "name": "web.yar", "inline": "rule a {\n  condition: nonsense\n}" }]);
    let response = webhook.send(&create(broken)).await;
    assert_eq!(response["allowed"], false);
    let text = message(&response);
    assert!(text.contains("spec.sources[0] (web.yar), line 2, column 14: undefined identifier \"nonsense\""), "{text}");
}

#[tokio::test]
async fn valid_rules_are_admitted_with_warnings() {
    let webhook = Webhook::start().await;
    let good = json!([{ "name": "web.yar", "inline": "rule a { strings: $a = \"abcdef\" condition: $a }" }]);
    let response = webhook.send(&create(good)).await;
    assert_eq!((&response["allowed"], &response["warnings"]), (&json!(true), &Value::Null));
    let slow = json!([{ "name": "web.yar", "inline": "rule a { strings: $a = { 00 00 } condition: $a }" }]);
    let response = webhook.send(&create(slow)).await;
    assert_eq!(response["allowed"], true);
    assert!(response["warnings"][0].as_str().unwrap().contains("line 1"), "{response}");
    let windows = json!([{ "name": "web.yar", "inline": r#"rule a { condition: filepath contains "\\System32" }"# }]);
    let response = webhook.send(&create(windows)).await;
    assert!(response["warnings"][0].as_str().unwrap().starts_with("set spec.conventions to thor"), "{response}");
}

#[tokio::test]
async fn invalid_rules_are_admitted_with_skip_invalid() {
    let webhook = Webhook::start().await;
    let bad = json!({ "name": "bad.yar", "inline": "rule a { condition: x }" });
    let good = json!({ "name": "good.yar", "inline": "rule a { condition: level > 3 }" });
    let mut object = ruleset(json!([bad, good]));
    object["spec"]["variables"] = json!([{ "name": "level", "value": "5" }]);
    let response = webhook.send(&review("CREATE", &object, &Value::Null)).await;
    assert!(message(&response).contains("spec.sources[0] (bad.yar), line 1"), "{response}");
    object["spec"]["skipInvalid"] = json!(true);
    let response = webhook.send(&review("CREATE", &object, &Value::Null)).await;
    assert_eq!(response["allowed"], true, "{response}");
    assert!(response["warnings"][0].as_str().unwrap().starts_with("skipped: spec.sources[0] (bad.yar)"), "{response}");
    let mut none = object.clone();
    none["spec"]["variables"] = json!([]);
    let response = webhook.send(&review("UPDATE", &none, &object)).await;
    assert_eq!(response["allowed"], false, "nothing compiles without the variable: {response}");
}

#[tokio::test]
async fn rules_are_checked_with_the_engine_of_the_spec() {
    let webhook = Webhook::start().await;
    let rules = "rule a { condition: with size = filesize : (size > 3) }";
    let libyara = ruleset(json!([{ "name": "web.yar", "inline": rules }]));
    let mut yara_x = libyara.clone();
    yara_x["spec"]["engine"] = json!("yara-x");
    let response = webhook.send(&review("CREATE", &yara_x, &Value::Null)).await;
    assert_eq!(response["allowed"], true, "{response}");
    assert!(!response["warnings"].to_string().contains("not checked"), "{response}");
    let response = webhook.send(&review("UPDATE", &libyara, &yara_x)).await;
    assert!(message(&response).contains("spec.sources[0] (web.yar), line 1"), "{response}");
}

/// A part of the compiler's response.
#[derive(Debug, serde::Deserialize)]
struct Report {
    problems: Vec<rules::Problem>,
}

#[tokio::test]
async fn compiler_respects_its_memory_limit() {
    let rule =
        |number: u32| format!("rule r{number} {{ strings: $a = \"text {number:06}\" xor wide ascii condition: $a }}\n");
    let rules: String = (0..1500).map(rule).collect();
    let request = json!([
        [{ "namespace": "web", "text": rules }],
        { "variables": [], "skip_invalid": false, "engine": "libyara", "conventions": "dragnet" },
    ]);
    let compile = |mebibytes: u64| {
        let limits = Limits { memory_bytes: mebibytes << 20, ..Limits::new(Duration::from_secs(120)) };
        let program = Path::new(env!("CARGO_BIN_EXE_operator"));
        compiler::call_cancellable::<_, Report>(program, CHECK_OPERATION, request.clone(), limits)
    };
    assert_eq!(compile(4096).await.unwrap().problems, []);
    let error = compile(48).await.unwrap_err();
    assert!(error.is_crash(), "{error}");
}

#[tokio::test]
async fn rules_in_config_maps_are_left_to_the_controller() {
    let webhook = Webhook::start().await;
    let map = json!({ "name": "all", "configMap": { "name": "rules" } });
    let response = webhook.send(&create(json!([map]))).await;
    assert_eq!((&response["allowed"], &response["warnings"]), (&json!(true), &Value::Null));
    let mixed = json!([map, { "name": "web.yar", "inline": "rule a { condition: x }" }]);
    let response = webhook.send(&create(mixed)).await;
    assert!(message(&response).contains("spec.sources[1] (web.yar), line 1, column 21"), "{response}");
}

#[tokio::test]
async fn timed_out_check_admits_with_a_warning() {
    let webhook = Webhook::start().await;
    let broken = json!([{ "name": "web.yar", "inline": "rule a { condition: x }" }]);
    let response = webhook.send_with_timeout("0s", &create(broken)).await;
    assert_eq!(response["allowed"], true);
    assert!(response["warnings"][0].as_str().unwrap().contains("rules were not checked"), "{response}");
}

#[tokio::test]
async fn unchanged_rules_are_not_checked() {
    let webhook = Webhook::start().await;
    let broken = json!([{ "name": "web.yar", "inline": "rule" }]);
    let mut paused = ruleset(broken.clone());
    paused["spec"]["paused"] = json!(true);
    let response = webhook.send(&review("UPDATE", &paused, &ruleset(broken.clone()))).await;
    assert_eq!(response["allowed"], true, "a stored resource must stay editable");
    let mut terminating = ruleset(broken.clone());
    terminating["metadata"]["deletionTimestamp"] = json!("2027-01-01T00:00:00Z");
    let response = webhook.send(&review("UPDATE", &terminating, &ruleset(json!([])))).await;
    assert_eq!(response["allowed"], true, "the finalizer must be removable");
    let response = webhook.send(&review("DELETE", &Value::Null, &ruleset(broken))).await;
    assert_eq!(response["allowed"], true);
}

#[tokio::test]
async fn invalid_review_is_rejected_and_the_server_continues() {
    let webhook = Webhook::start().await;
    assert_eq!(webhook.post("10s", "{}".to_owned()).await.0, 400);
    assert_eq!(webhook.post("10s", "not json".to_owned()).await.0, 400);
    let good = json!([{ "name": "web.yar", "inline": "rule a { condition: true }" }]);
    assert_eq!(webhook.send(&create(good)).await["allowed"], true);
}

#[tokio::test]
async fn slow_or_oversized_bodies_do_not_block_others() {
    let webhook = Webhook::start().await;
    let requested = async {
        let mut endless = Vec::new();
        for size in [1000, 1 << 20].into_iter().cycle().take(400) {
            let mut stream = webhook.connect(&webhook.authority).await.unwrap();
            stream.write_all(format!("{}{{", head("10s", size)).as_bytes()).await.unwrap();
            endless.push(stream);
        }
        webhook.send(&create(json!([{ "name": "web.yar", "inline": large_rule() }]))).await
    };
    let response = timeout(Duration::from_secs(60), requested).await.expect("the request should not be starved");
    assert_eq!((&response["allowed"], &response["warnings"]), (&json!(true), &Value::Null));
    assert_eq!(webhook.post_part("10s", 5 << 20, "").await.0, 413);
}

#[tokio::test]
async fn concurrent_reviews_all_get_a_response() {
    let webhook = Webhook::start().await;
    for rule in ["rule a { condition: true }".to_owned(), large_rule()] {
        let request = create(json!([{ "name": "web.yar", "inline": rule }]));
        let responses = join_all((0..64).map(|_| webhook.send_with_timeout("30s", &request))).await;
        assert!(responses.iter().all(|response| response["allowed"] == json!(true)), "{responses:?}");
    }
}

/// Returns a rule large enough to need the shared body budget.
fn large_rule() -> String {
    format!("// {}\nrule a {{ condition: true }}", "x".repeat(500 << 10))
}

#[tokio::test]
async fn client_with_another_ca_cannot_connect() {
    let webhook = Webhook::start().await;
    let other = issue(&[NAME.to_owned()], Timestamp::now()).unwrap();
    assert!(webhook.connect(&other.authority).await.is_err());
    webhook.connect(&webhook.authority).await.unwrap();
}

#[tokio::test]
async fn invalid_spec_is_rejected_but_a_stored_one_stays_editable_and_deletable() {
    let webhook = Webhook::start().await;
    let corpus = |archives: bool, paused: bool| {
        json!({
            "apiVersion": "dragnet.dev/v1alpha1", "kind": "Corpus", "metadata": { "name": "web" },
            "spec": { "url": "s3://files", "gatingRulesets": ["a"], "archives": { "enabled": archives }, "paused": paused },
        })
    };
    let (valid, invalid, paused, none) = (corpus(true, false), corpus(false, false), corpus(false, true), Value::Null);
    let mut terminating = paused.clone();
    terminating["metadata"]["deletionTimestamp"] = json!("2027-01-01T00:00:00Z");
    for (operation, object, old, is_allowed, is_reported) in [
        ("CREATE", &valid, &none, true, false),
        ("CREATE", &invalid, &none, false, true),
        ("UPDATE", &invalid, &valid, false, true),
        ("UPDATE", &invalid, &invalid, true, false),
        ("UPDATE", &paused, &invalid, true, true),
        ("UPDATE", &valid, &invalid, true, false),
        ("UPDATE", &terminating, &invalid, true, false),
        ("DELETE", &none, &invalid, true, false),
    ] {
        let mut request = review(operation, object, old);
        request["request"]["kind"]["kind"] = json!("Corpus");
        let response = webhook.send(&request).await;
        assert_eq!(response["allowed"], is_allowed, "{request}: {response}");
        assert_eq!(response.to_string().contains("spec.gatingRulesets"), is_reported, "{request}: {response}");
    }
}

#[tokio::test]
async fn settings_of_a_ruleset_are_checked_although_its_rules_are_unchanged() {
    let webhook = Webhook::start().await;
    let old = ruleset(json!([{ "name": "a.yar", "inline": "rule a { condition: true }" }]));
    let mut changed = old.clone();
    changed["spec"]["corpora"] = json!(["Upper"]);
    let response = webhook.send(&review("UPDATE", &changed, &old)).await;
    assert_eq!(response["allowed"], false);
    assert!(response.to_string().contains("spec.corpora"), "{response}");
}
