//! Tests span export over OTLP, and log output.

use std::sync::{Arc, Mutex};

use axum::{Router, body::Bytes, extract::State, http::header, response::IntoResponse, routing::post};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_util::task::TaskTracker;
use tonic::{
    service::Routes,
    transport::{Identity, ServerTlsConfig},
};

use crate::cluster::{Cluster, eventually};

type Received = Arc<Mutex<Vec<u8>>>;

/// A fake collector that records the request body and returns an empty success response.
async fn export(State(received): State<Received>, body: Bytes) -> impl IntoResponse {
    received.lock().unwrap().extend_from_slice(&body);
    [(header::CONTENT_TYPE, "application/grpc"), (header::HeaderName::from_static("grpc-status"), "0")]
}

#[tokio::test]
async fn exports_spans_to_the_configured_collector() {
    let received = Received::default();
    let path = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
    let collector = Router::new().route(path, post(export)).with_state(Arc::clone(&received));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let server = tonic::transport::Server::builder().add_routes(Routes::from(collector));
    let serving = TaskTracker::new().spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    let mut cluster = Cluster::not_started(1, &[]);
    let mut command = cluster.command(0);
    command.args(["--bootstrap"]).env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint).env("OTEL_BSP_SCHEDULE_DELAY", "100");
    cluster.spawn_command(0, &mut command);
    eventually("the node is the leader", async || cluster.status(0).await.filter(|status| status.ready)).await;
    cluster.put_corpus("files").await;

    let contains = |text: &str| {
        let received = received.lock().unwrap();
        received.windows(text.len()).any(|window| window == text.as_bytes())
    };
    for text in ["service.name", "orchestrator", "proposal", "Scan/PutCorpus"] {
        eventually(text, async || contains(text).then_some(())).await;
    }
    assert!(!contains("Raft/"), "Raft calls are not traced");
    serving.abort();
    assert!(cluster.stop(0).await.success(), "an unreachable collector does not delay the shutdown");
}

#[tokio::test]
async fn exports_spans_over_http() {
    let received = Received::default();
    let collector = Router::new().route("/v1/traces", post(export)).with_state(Arc::clone(&received));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let serving = TaskTracker::new().spawn(async move { axum::serve(listener, collector).await });
    let mut cluster = Cluster::not_started(1, &[]);
    let mut command = cluster.command(0);
    command.args(["--bootstrap"]).env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint).env("OTEL_BSP_SCHEDULE_DELAY", "100");
    command.env("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
    cluster.spawn_command(0, &mut command);
    eventually("the node is the leader", async || cluster.status(0).await.filter(|status| status.ready)).await;
    cluster.put_corpus("files").await;
    let exported = async || received.lock().unwrap().windows(8).any(|window| window == b"proposal").then_some(());
    eventually("the collector receives a proposal span", exported).await;
    serving.abort();
}

/// A private CA is configured as in the OpenTelemetry specification, for both protocols.
#[tokio::test]
async fn exports_spans_over_tls_with_a_private_ca() {
    let dir = tempfile::tempdir().unwrap();
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (certificate, trusted) = (own.cert.pem(), dir.path().join("ca.crt"));
    std::fs::write(&trusted, &certificate).unwrap();
    let identity = Identity::from_pem(certificate, own.signing_key.serialize_pem());
    for (protocol, path) in
        [("grpc", "/opentelemetry.proto.collector.trace.v1.TraceService/Export"), ("http/protobuf", "/v1/traces")]
    {
        let received = Received::default();
        let collector = Router::new().route(path, post(export)).with_state(Arc::clone(&received));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("https://{}", listener.local_addr().unwrap());
        let tls = ServerTlsConfig::new().identity(identity.clone());
        let mut server = tonic::transport::Server::builder().tls_config(tls).unwrap();
        let server = server.add_routes(Routes::from(collector));
        let serving = TaskTracker::new().spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        let mut cluster = Cluster::not_started(1, &[]);
        let mut command = cluster.command(0);
        command
            .args(["--bootstrap"])
            .env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint)
            .env("OTEL_BSP_SCHEDULE_DELAY", "100");
        command.env("OTEL_EXPORTER_OTLP_PROTOCOL", protocol).env("OTEL_EXPORTER_OTLP_CERTIFICATE", &trusted);
        cluster.spawn_command(0, &mut command);
        eventually("the node is the leader", async || cluster.status(0).await.filter(|status| status.ready)).await;
        cluster.put_corpus("files").await;
        let exported = async || received.lock().unwrap().windows(8).any(|window| window == b"proposal").then_some(());
        eventually(protocol, exported).await;
        serving.abort();
    }
}

#[tokio::test]
async fn invalid_endpoint_is_logged_and_ignored() {
    let mut cluster = Cluster::not_started(1, &[]);
    let mut command = cluster.command(0);
    command.args(["--bootstrap"]).env("OTEL_EXPORTER_OTLP_ENDPOINT", "not a url");
    cluster.spawn_command(0, &mut command);
    eventually("the node is the leader", async || cluster.status(0).await.filter(|status| status.ready)).await;
    assert!(cluster.log(0).contains("tracing is disabled"), "{}", cluster.log(0));
}

#[tokio::test]
async fn logs_are_json_without_a_terminal() {
    let mut cluster = Cluster::start_uninitialized(1, &[]).await;
    cluster.kill(0);
    let log = cluster.log(0);
    let lines: Vec<serde_json::Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let waiting = lines.iter().find(|line| line["message"].as_str().unwrap_or_default().contains("waiting"));
    assert!(waiting.is_some_and(|line| line["level"] == "INFO" && line["address"].is_string()), "{log}");

    let mut text = cluster.command(0);
    text.args(["--await-bootstrap", "--log-format", "text"]);
    cluster.spawn_command(0, &mut text);
    eventually("the node responds", async || cluster.status(0).await).await;
    assert!(cluster.log(0).lines().any(|line| line.contains(" INFO ") && !line.starts_with('{')), "{}", cluster.log(0));
}
