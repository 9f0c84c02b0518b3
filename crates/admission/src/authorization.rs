//! Middleware that authorizes every call before it reaches a service.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use auth::rbac::{self, Denied};
use axum::{
    body::Body,
    extract::{Request, State},
    http::HeaderMap,
    middleware::{self, Next},
    response::Response,
};
use hyper::body::{Bytes, Frame, SizeHint};
use protocol::{CALLER_METADATA, DOMAIN_METADATA};
use service::{
    RequestGuard,
    budget::{self, TooSlow},
};
use tonic::{Status, service::Routes};
use types::Name;

use crate::{
    Caller, RequestContext, Roster,
    limits::{Handling, Limits, too_slow},
    roster::{Recheck, UserChecks},
};

/// Error message for a caller without a certificate.
const NO_CERTIFICATE: &str = "this cluster requires a client certificate: set DRAGNET_IDENTITY or --identity to its \
 directory; on Kubernetes, get one with `dragnet login`, and elsewhere ask an administrator \
 to run `dragnet identity issue`";

/// The state that a server's calls share.
struct Checks {
    limits: Limits,
    users: Option<UserChecks>,
}

/// Wraps `routes` with authorization and request limits. The extensions of each response hold the request's [`Caller`].
pub fn authorize(routes: Routes) -> Routes {
    wrap(routes, None, Handling::Answer)
}

/// Like [`authorize`], but also rejects the users that `roster` has removed, and ends their open responses.
pub fn authorize_with(routes: Routes, roster: Arc<dyn Roster>, handling: Handling) -> Routes {
    wrap(routes, Some(UserChecks::new(roster)), handling)
}

fn wrap(routes: Routes, users: Option<UserChecks>, handling: Handling) -> Routes {
    let limits = Limits { budget: budget::process().clone(), handling };
    let layer = middleware::from_fn_with_state(Arc::new(Checks { limits, users }), middleware);
    Routes::from(routes.into_axum_router().layer(layer))
}

async fn middleware(State(checks): State<Arc<Checks>>, request: Request, next: Next) -> Response {
    let mut context = match RequestContext::of(request.extensions()) {
        Ok(context) => context.clone(),
        Err(status) => return status.into_http(),
    };
    let response = match resolve_caller(&context, request.headers()) {
        Ok(caller) => {
            context.caller = caller;
            run(&context, &checks, request, next).await
        }
        Err(status) => Err(status),
    };
    let mut response = response.unwrap_or_else(Status::into_http);
    response.extensions_mut().insert(context.caller);
    response
}

async fn run(context: &RequestContext, checks: &Checks, mut request: Request, next: Next) -> Result<Response, Status> {
    let recheck = checks.users.as_ref().map_or(Ok(None), |users| users.start(&context.caller))?;
    check_permission(&context.caller, request.uri().path())?;
    let guard = context.permit.start_request();
    request.extensions_mut().insert(context.clone());
    let response = checks.limits.run(&context.caller, request, next).await?;
    Ok(response.map(|body| Body::new(GuardedBody { body, recheck, _guard: guard })))
}

/// Returns the effective caller. If the request is made on behalf of a user, this is that user. Otherwise, it is the
/// client that opened the connection.
fn resolve_caller(context: &RequestContext, headers: &HeaderMap) -> Result<Caller, Status> {
    let mut values = headers.get_all(CALLER_METADATA).iter();
    let Some(value) = values.next() else { return Ok(context.caller.clone()) };
    check_authenticated(&context.caller)?;
    if values.next().is_some() {
        return Err(Status::permission_denied(format!("the request has more than one {CALLER_METADATA} header")));
    }
    context.caller.on_behalf_of(value.as_bytes(), context.allows_anonymous)
}

fn check_authenticated(caller: &Caller) -> Result<(), Status> {
    match caller {
        Caller::Anonymous | Caller::LocalUser(_) | Caller::Certified(_) | Caller::Forwarded(_) => Ok(()),
        Caller::MissingCertificate(domain) => Err(no_certificate(domain)),
        Caller::Rejected(reason) => Err(Status::permission_denied(&**reason)),
    }
}

/// Checks that `caller` may make the call at `path`.
pub(crate) fn check_permission(caller: &Caller, path: &str) -> Result<(), Status> {
    check_authenticated(caller)?;
    if let Some(identity) = caller.identity() {
        rbac::check(identity, path).map_err(|denied| denial_status(&denied))?;
    }
    if matches!(caller, Caller::Forwarded(_)) {
        rbac::check_forwarded(path).map_err(|denied| denial_status(&denied))?;
    }
    Ok(())
}

fn denial_status(denied: &Denied) -> Status {
    match denied {
        // A newer client may call a method that this member does not have.
        Denied::UnknownRpc { .. } => Status::unimplemented(denied.to_string()),
        Denied::Role { .. } | Denied::ClusterScoped { .. } | Denied::Forwarded { .. } => {
            Status::permission_denied(denied.to_string())
        }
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

/// A response body that marks its connection as busy until dropped. Otherwise the connection would count as idle while
/// it streams a response, which can take days.
///
/// If the caller is removed in the meantime, or loses its memory by reading too slowly, the body ends with that error.
struct GuardedBody {
    body: Body,
    recheck: Option<Recheck>,
    _guard: RequestGuard,
}

impl GuardedBody {
    /// Drops the rest of the response, and returns its last frame.
    fn end_with(&mut self, status: &Status) -> Result<Frame<Bytes>, axum::Error> {
        self.body = Body::empty();
        self.recheck = None;
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers).map_err(axum::Error::new)?;
        Ok(Frame::trailers(trailers))
    }
}

impl hyper::body::Body for GuardedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Some(recheck) = &mut self.recheck
            && let Poll::Ready(status) = recheck.poll_denial(context)
        {
            return Poll::Ready(Some(self.end_with(&status)));
        }
        match Pin::new(&mut self.body).poll_frame(context) {
            Poll::Ready(Some(Err(error))) if TooSlow::caused(&error) => Poll::Ready(Some(self.end_with(&too_slow()))),
            polled => polled,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
