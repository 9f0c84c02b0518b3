//! Tests the order of deliveries and deletions against a minimal server on loopback.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::State,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use serde_json::{Value, json};
use tokio::{net::TcpListener, sync::watch::Sender, task::JoinSet, time::timeout};

use super::*;
use crate::testing::{Recorder, during};

/// The bodies of the queue's messages, which are also their receipt handles. Messages are always visible.
type Messages = Arc<Sender<Vec<&'static str>>>;

async fn serve(State(messages): State<Messages>, headers: HeaderMap, body: String) -> (StatusCode, Json<Value>) {
    let request: Value = serde_json::from_str(&body).unwrap();
    assert!(headers["authorization"].to_str().unwrap().contains("/eu-north-1/sqs/aws4_request"));
    if request["QueueUrl"] != "http://127.0.0.1/1/q" {
        let error = json!({"__type": "com.amazonaws.sqs#QueueDoesNotExist", "message": "session-token"});
        return (StatusCode::BAD_REQUEST, Json(error));
    }
    for entry in request["Entries"].as_array().into_iter().flatten() {
        messages.send_modify(|messages| messages.retain(|body| entry["ReceiptHandle"] != *body));
    }
    let visible: Vec<_> = messages.borrow().iter().map(|body| json!({"Body": body, "ReceiptHandle": body})).collect();
    (StatusCode::OK, Json(json!({"Messages": visible})))
}

async fn start(name: &str, messages: &Messages) -> (Queue, JoinSet<std::io::Result<()>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let mut server = JoinSet::new();
    server
        .spawn(axum::serve(listener, Router::new().route("/", post(serve)).with_state(messages.clone())).into_future());
    let variables = [
        ("AWS_ENDPOINT_URL_SQS", endpoint.as_str()),
        ("AWS_REGION", "eu-north-1"),
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    (Queue::new(&format!("http://127.0.0.1/1/{name}"), variables).unwrap(), server)
}

#[tokio::test]
async fn message_is_deleted_only_after_its_delivery() {
    let messages = Arc::new(Sender::new(vec![r#"{"keys": ["a"]}"#, "not an event", r#"{"Event": "s3:TestEvent"}"#]));
    let ((queue, _server), sink) = (start("q", &messages).await, Recorder::default());
    sink.0.send_modify(|recorded| recorded.is_down = true);
    during(Box::pin(watch(&queue, &sink)), async {
        sink.wait_for(|recorded| recorded.refused >= 2 && recorded.problem.is_some()).await;
        assert_eq!(messages.borrow().len(), 3);
        sink.0.send_modify(|recorded| recorded.is_down = false);
        sink.expect(&["a"]).await;
        let mut remaining = messages.subscribe();
        timeout(Duration::from_secs(60), remaining.wait_for(|left| *left == ["not an event"])).await.unwrap().unwrap();
        sink.wait_for(|recorded| recorded.problem.is_none() && recorded.invalid > 0).await;
    })
    .await;
}

#[tokio::test]
async fn rejection_is_reported_without_the_servers_message() {
    let ((queue, _server), sink) = (start("missing", &Messages::default()).await, Recorder::default());
    during(Box::pin(watch(&queue, &sink)), sink.wait_for(|recorded| recorded.problem.is_some())).await;
    let expected =
        "SQS rejected ReceiveMessage with QueueDoesNotExist; check the queue's URL and the workers' permissions";
    assert_eq!(sink.0.borrow().problem.as_deref(), Some(expected));
}
