//! Middleware that records every call that fails authentication or authorization, in any layer.

use std::sync::Arc;

use auth::rbac;
use axum::{
    extract::{Request, State},
    middleware::{self, Next},
    response::Response,
};
use scheduling::AuditAction;
use tokio::time::Instant;
use tonic::{Code, Status, service::Routes};
use types::Lock as _;

use super::AuditLog;
use crate::auth::Caller;

/// Wraps `routes` so that denied calls are recorded.
pub(crate) fn record_denials(audit: Arc<AuditLog>, routes: Routes) -> Routes {
    Routes::from(routes.into_axum_router().layer(middleware::from_fn_with_state(audit, observe)))
}

async fn observe(State(audit): State<Arc<AuditLog>>, request: Request, next: Next) -> Response {
    let uri = request.uri().clone();
    let response = next.run(request).await;
    // A call that fails before its first response message has its status in the headers.
    if let Some((caller, status)) = response.extensions().get().zip(Status::from_header_map(response.headers())) {
        audit.record_if_denied(caller, uri.path(), &status);
    }
    response
}

impl AuditLog {
    /// Records the call at `path` if `status` reports that it was denied.
    pub(crate) fn record_if_denied(&self, caller: &Caller, path: &str, status: &Status) {
        if let Some(action) = denial(caller, path, status) {
            self.record_denials(action, 1);
        }
    }

    /// Records `count` denied calls, of which `action` describes the first.
    pub(crate) fn record_denials(&self, action: AuditAction, count: u64) {
        if self.backlog.locked().add_denials(action, count, Instant::now()) {
            self.has_backlog.notify_one();
        }
    }
}

fn denial(caller: &Caller, path: &str, status: &Status) -> Option<AuditAction> {
    let reason = match status.code() {
        Code::PermissionDenied => status.message(),
        Code::Unauthenticated => "the caller presented no client certificate",
        _ => return None,
    };
    // The caller chooses the path, so only known names are recorded.
    let call = rbac::rule(path).map_or("unknown", |call| call.name);
    // Attribute the record to the caller's own tenant, not to the tenant that the caller tried to access.
    Some(AuditAction { tenant: caller.tenant().cloned(), ..caller.audit_action(call).with_denial(reason) })
}
