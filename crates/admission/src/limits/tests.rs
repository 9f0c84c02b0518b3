use std::sync::Arc;

use axum::{body::to_bytes, extract::State, middleware};
use futures::FutureExt as _;
use protocol::{MAX_MESSAGE_BYTES, schema::METHODS};
use tonic::{Code, codegen::Service as _};

use super::*;

/// A server whose handlers reserve `reserved` bytes, and respond with 2 MiB.
struct Server {
    budget: Budget,
    router: axum::Router,
}

impl Server {
    fn new(reserved: usize) -> Self {
        let budget = Budget::new(budget::DEFAULT_BYTES);
        let limits = Arc::new(Limits { budget: budget.clone(), handling: Handling::Answer });
        let for_handler = budget.clone();
        let handler = move |request: Request| {
            let budget = for_handler.clone();
            async move {
                crate::reserve(reserved).await.unwrap();
                let used = budget.usage().used;
                let received = to_bytes(request.into_body(), usize::MAX).await.unwrap().len();
                Response::builder().extension((used, received)).body(Body::from(vec![0; 2 * MIB])).unwrap()
            }
        };
        let limit = |State(limits): State<Arc<Limits>>, request: Request, next: Next| async move {
            limits.run(&Caller::Anonymous, request, next).await.unwrap_or_else(Status::into_http)
        };
        let router = axum::Router::new().fallback(handler).layer(middleware::from_fn_with_state(limits, limit));
        Self { budget, router }
    }

    async fn call(&self, name: &str, body: Body) -> Result<Response, Code> {
        let request = Request::builder().uri(format!("/dragnet.v1.{name}")).body(body).unwrap();
        let response = self.router.clone().call(request).await.unwrap();
        Status::from_header_map(response.headers()).map_or(Ok(response), |status| Err(status.code()))
    }
}

/// Returns the budget's use while the handler ran, and the size of the request that it received.
fn observed(response: &Response) -> (usize, usize) {
    *response.extensions().get().unwrap()
}

fn header(length: usize) -> Vec<u8> {
    [[0].as_slice(), &u32::try_from(length).unwrap().to_be_bytes()].concat()
}

/// Returns a body in the frames of a connection.
fn body(declared: usize, message: &[u8]) -> Body {
    let encoded = [header(declared).as_slice(), message].concat();
    let frames: Vec<_> = encoded.chunks(16 * KIB).map(|frame| Ok::<_, Status>(frame.to_vec())).collect();
    Body::from_stream(futures::stream::iter(frames))
}

/// Returns a request whose first field is a tenant.
fn of_tenant(name: &str) -> Body {
    body(2 + name.len(), &[&[0x0a, u8::try_from(name.len()).unwrap()], name.as_bytes()].concat())
}

#[tokio::test]
async fn every_declaration_is_charged_and_every_response_until_it_is_dropped() {
    let server = Server::new(0);
    for method in METHODS {
        let (_, bound) = bounds::find(&format!("/dragnet.v1.{}", method.name)).unwrap();
        let response = server.call(method.name, body(0, &[])).await.unwrap();
        assert_eq!(observed(&response), (bound.work_bytes, HEADER_BYTES), "{}", method.name);
        let expected = match bound.payer {
            Payer::Exempt => 0,
            Payer::Client | Payer::Cluster if method.streams_responses => bound.work_bytes,
            Payer::Client | Payer::Cluster => 2 * MIB,
        };
        assert_eq!(server.budget.usage().used, expected, "{}", method.name);
    }
    assert_eq!(server.budget.usage().used, 0);
    assert_eq!(server.call("Scan/Undeclared", body(0, &[])).await.unwrap_err(), Code::Unimplemented);
}

#[tokio::test]
async fn stream_keeps_the_reservation_of_its_handler() {
    let server = Server::new(5 * MIB);
    let response = server.call("Triage/ReadTriage", of_tenant("red")).await.unwrap();
    assert_eq!(server.budget.usage().used, 5 * MIB);
    assert_eq!(to_bytes(response.into_body(), usize::MAX).await.unwrap().len(), 2 * MIB);
    assert_eq!(server.budget.usage().used, 0);
}

#[tokio::test]
async fn full_tenant_delays_neither_other_tenants_nor_the_cluster() {
    let server = Server::new(0);
    let _held = server.budget.account("red").charge_now(1_000 * MIB);
    assert!(server.call("Scan/ListAudit", of_tenant("red")).now_or_never().is_none());
    assert!(server.call("Scan/ListAudit", of_tenant("blue")).now_or_never().unwrap().is_ok());

    let _rest = ["blue", CLUSTER, "(anyone)"].map(|owner| server.budget.account(owner).charge_now(1_000 * MIB));
    for name in ["Cluster/Status", "Raft/Append", "Worker/Work", "OnDemand/ServeScans", "Tokens/LookUpToken"] {
        assert!(server.call(name, body(0, &[])).now_or_never().unwrap().is_ok(), "{name}");
    }
}

#[tokio::test]
async fn large_request_is_charged_with_its_copies_and_arrives_whole() {
    let server = Server::new(0);
    let message = vec![0xff; 2 * MIB];
    let response = server.call("Scan/PutRuleset", body(message.len(), &message)).await.unwrap();
    assert_eq!(observed(&response), (6 * (2 * MIB + HEADER_BYTES), 2 * MIB + HEADER_BYTES));
}

#[tokio::test]
async fn oversized_and_malformed_requests_are_rejected() {
    let server = Server::new(0);
    let start = vec![0xff; 100 * KIB];
    let empty_writes = [0x0a, 0].repeat(MIB);
    for (name, request, code) in [
        ("Scan/ListHunts", body(MIB + 1, &start), Code::OutOfRange),
        ("Scan/PutRuleset", body(MAX_MESSAGE_BYTES + 1, &start), Code::OutOfRange),
        ("Scan/PutRuleset", body(80 * KIB, &start), Code::InvalidArgument),
        ("Batch/Write", body(empty_writes.len(), &empty_writes), Code::OutOfRange),
    ] {
        assert_eq!(server.call(name, request).await.unwrap_err(), code, "{name}");
        assert_eq!(server.budget.usage().used, 0);
    }
}

#[test]
fn message_in_a_stream_is_limited_wherever_its_header_is_split() {
    let valid = [header(3), vec![0xff; 3], header(0), header(8), vec![0xff; 8]].concat();
    let invalid = [valid.clone(), header(9)].concat();
    for size in 1..=invalid.len() {
        let check = |stream: &[u8]| {
            let mut framing = Framing::new(8);
            stream.chunks(size).try_for_each(|chunk| framing.check(chunk)).map_err(|status| status.code())
        };
        assert_eq!((check(&valid), check(&invalid)), (Ok(()), Err(Code::OutOfRange)), "{size}");
    }
}

#[tokio::test]
async fn stalled_request_times_out() {
    let mut chunks = Body::from_stream(futures::stream::pending::<Result<Vec<u8>, Status>>()).into_data_stream();
    let error = read(&mut chunks, &mut Vec::new(), 1, Duration::from_millis(1)).await.unwrap_err();
    assert_eq!(error.code(), Code::DeadlineExceeded);
}
