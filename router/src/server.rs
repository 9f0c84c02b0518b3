//! Serves the gRPC port: authenticates callers as an orchestrator does, and passes each call to its handler.

use std::sync::Arc;

use admission::{Authenticator, Caller};
use auth::rbac;
use axum::{
    extract::{Request, State},
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, future::BoxFuture};
use protocol::{ADDRESSEE_METADATA, MAX_MESSAGE_BYTES};
use site::Site;
use tokio::{net::TcpListener, time::Instant};
use tokio_util::sync::CancellationToken;
use tonic::{
    Code, Status, Streaming,
    server::{Grpc, StreamingService},
    service::Routes,
};

use crate::{
    background::Background,
    calls::{Call, Responses},
    cells::Cells,
    codec::RawCodec,
    directory::Directory,
    error::for_client,
    metrics::Metrics,
    roster::RoleReporter,
    rules::{self, Rule},
};

/// Maximum size of one message in an upload. This is above the cells' limit of 1 MiB per chunk. A slightly oversized
/// chunk therefore reaches the cell, whose error message explains the limit.
const MAX_UPLOAD_MESSAGE_BYTES: usize = 2 << 20;

/// The state that all calls share.
pub(crate) struct Router {
    pub(crate) site: Site,
    pub(crate) cells: Cells,
    pub(crate) directory: Directory,
    pub(crate) metrics: Metrics,
    pub(crate) background: Background,
    pub(crate) advertise: Option<String>,
    pub(crate) auth_mode: &'static str,
    pub(crate) stop: CancellationToken,
}

/// Serves until the router stops and its calls have ended.
pub(crate) async fn serve(
    router: Arc<Router>,
    authenticator: Arc<Authenticator>,
    listener: TcpListener,
) -> Result<(), tonic::transport::Error> {
    let stop = router.stop.clone().cancelled_owned();
    let routes = Routes::from(axum::Router::new().fallback(handle).with_state(Arc::clone(&router)));
    let roster = Arc::new(RoleReporter(Arc::clone(&router)));
    let routes = admission::authorize_with(routes, roster, admission::Handling::Relay).into_axum_router();
    let routes = Routes::from(routes.layer(middleware::from_fn_with_state(router, observe)));
    admission::server().add_routes(routes).serve_with_incoming_shutdown(authenticator.incoming(listener), stop).await
}

/// Records metrics for every call, and logs denied calls. If the caller lacks the required role, also records the
/// denial in a cell's audit log.
async fn observe(State(router): State<Arc<Router>>, request: Request, next: Next) -> Response {
    let (started, path) = (Instant::now(), request.uri().path().to_owned());
    let response = next.run(request).await;
    let status = Status::from_header_map(response.headers()).unwrap_or_else(|| Status::ok(""));
    // Use only known method names as metric labels, because the caller can send any path.
    let method = rbac::rule(&path).map_or("unknown", |rule| rule.name);
    router.metrics.record_request(method, status.code(), started.elapsed());

    let is_denied = matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated);
    if let Some(caller) = response.extensions().get::<Caller>().filter(|_| is_denied).cloned() {
        tracing::info!(audit = true, %caller, method, reason = status.message(), "call denied");
        let lacks_role = caller.identity().is_some_and(|identity| rbac::check(identity, &path).is_err());
        if let Some(route) = rules::find(&path).filter(|route| lacks_role && !matches!(route.rule, Rule::Refuse))
            && let Ok(call) = Call::new(router, route, caller, String::new())
        {
            call.audit_denial(Bytes::new()).await;
        }
    }
    response
}

async fn handle(State(router): State<Arc<Router>>, request: Request) -> Response {
    let call = match accept(router, &request) {
        Ok(call) => call,
        Err(status) => return status.into_http(),
    };
    let limit = if matches!(call.route.rule, Rule::ScanFile) { MAX_UPLOAD_MESSAGE_BYTES } else { MAX_MESSAGE_BYTES };
    // Handle every call as streaming. On the wire, a unary call is a stream of one message.
    Grpc::new(RawCodec).max_decoding_message_size(limit).streaming(call, request).await.into_response()
}

fn accept(router: Arc<Router>, request: &Request) -> Result<Call, Status> {
    let route = rules::find(request.uri().path());
    let route = route.ok_or_else(|| Status::unimplemented("the router does not know this call; upgrade it"))?;
    if let Some(end) = request.headers().get(ADDRESSEE_METADATA)
        && !router.advertise.as_ref().is_some_and(|address| address.as_bytes().ends_with(end.as_bytes()))
    {
        return Err(Status::unavailable("this router belongs to a different cluster than the client requested"));
    }
    let used = || request.uri().authority().map(ToString::to_string);
    let address = router.advertise.clone().or_else(used).unwrap_or_default();
    Call::new(router, route, admission::caller(request.extensions())?, address)
}

impl StreamingService<Bytes> for Call {
    type Response = Bytes;
    type ResponseStream = Responses;
    type Future = BoxFuture<'static, Result<tonic::Response<Responses>, Status>>;

    fn call(&mut self, request: tonic::Request<Streaming<Bytes>>) -> Self::Future {
        let call = self.clone();
        async move {
            let response = call.run(request.into_inner()).await.map_err(for_client)?;
            Ok(response.map(|messages| messages.map_err(for_client).boxed()))
        }
        .boxed()
    }
}
