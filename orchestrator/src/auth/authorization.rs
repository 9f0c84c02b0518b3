//! Middleware that authorizes every call before it reaches a service.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use auth::rbac;
use axum::{
    body::Body,
    extract::Request,
    middleware::{self, Next},
    response::Response,
};
use hyper::body::{Bytes, Frame, SizeHint};
use protocol::DOMAIN_METADATA;
use service::RequestGuard;
use tonic::{Status, service::Routes};
use types::Name;

use super::{
    connection::{Caller, RequestContext},
    limits,
};

/// Error message for a caller without a certificate.
const NO_CERTIFICATE: &str = "this cluster requires a client certificate: set DRAGNET_IDENTITY or --identity to its \
 directory; on Kubernetes, get one with `dragnet login`, and elsewhere ask an administrator \
 to run `dragnet identity issue`";

/// Wraps `routes` with authorization and request limits.
pub(crate) fn authorize(routes: Routes) -> Routes {
    Routes::from(routes.into_axum_router().layer(middleware::from_fn(middleware)))
}

async fn middleware(request: Request, next: Next) -> Response {
    let Some(RequestContext { caller, permit }) = request.extensions().get().cloned() else {
        return Status::internal("the request has no connection context").into_http();
    };
    if let Err(status) = check_permission(&caller, request.uri().path()) {
        return status.into_http();
    }
    let guard = permit.start_request();
    let (request, _body_permit) = match limits::buffer_request(request).await {
        Ok(read) => read,
        Err(status) => return status.into_http(),
    };
    next.run(request).await.map(|body| Body::new(GuardedBody { body, _guard: guard }))
}

fn check_permission(caller: &Caller, path: &str) -> Result<(), Status> {
    match caller {
        Caller::Anonymous | Caller::LocalUser(_) => Ok(()),
        Caller::MissingCertificate(domain) => Err(no_certificate(domain)),
        Caller::Rejected(reason) => Err(Status::permission_denied(&**reason)),
        Caller::Certified(caller) => match rbac::check(&caller.identity, path) {
            Ok(_) => Ok(()),
            // A newer client may call a method that this member does not have.
            Err(unknown @ rbac::Denied::UnknownRpc { .. }) => Err(Status::unimplemented(unknown.to_string())),
            Err(refused) => Err(Status::permission_denied(refused.to_string())),
        },
    }
}

/// Returns the status for a missing certificate. Its metadata tells the client the required trust domain.
fn no_certificate(domain: &Name) -> Status {
    let mut status = Status::unauthenticated(NO_CERTIFICATE);
    if let Ok(domain) = domain.as_str().parse() {
        status.metadata_mut().insert(DOMAIN_METADATA, domain);
    }
    status
}

/// A response body that keeps its connection marked as busy until it is dropped. A stream may last for days.
struct GuardedBody {
    body: Body,
    _guard: RequestGuard,
}

impl hyper::body::Body for GuardedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
