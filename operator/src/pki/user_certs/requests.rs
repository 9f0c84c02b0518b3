//! Approves or denies CertificateSigningRequests, and signs the approved ones.

use std::{sync::Arc, time::Duration};

use auth::{authority::Authority, identity::Identity};
use futures::StreamExt as _;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{
    ByteString,
    api::certificates::v1::{CertificateSigningRequest, CertificateSigningRequestSpec},
};
use kube::{
    Api, ResourceExt as _,
    api::{Patch, PatchParams},
    runtime::{WatchStreamExt as _, watcher},
};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{SIGNER, review};
use crate::runtime::{Context, Error, apply::FIELD_MANAGER};

/// Lifetime of a user certificate. A user whose RBAC permissions are revoked keeps access for up to this long.
const LIFETIME: SignedDuration = SignedDuration::from_hours(8);
/// Maximum number of CertificateSigningRequests handled concurrently. Each needs up to 8 API calls.
const MAX_CONCURRENT_REQUESTS: usize = 8;
/// Timeout for handling one CertificateSigningRequest. After a timeout, the waiting client retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Handles CertificateSigningRequests until `stop` is cancelled. Does nothing unless this operator is cluster-scoped.
pub(crate) async fn run(ctx: Arc<Context>, stop: CancellationToken) {
    if !ctx.settings.signs_user_certs() {
        return;
    }
    let requests: Api<CertificateSigningRequest> = Api::all(ctx.client.clone());
    let ours = watcher::Config::default().fields(&format!("spec.signerName={SIGNER}"));
    let changes = watcher(requests, ours).default_backoff().applied_objects();
    let handling = changes.for_each_concurrent(MAX_CONCURRENT_REQUESTS, async |request| match request {
        Ok(request) if is_pending(&request) => {
            let name = request.name_any();
            match tokio::time::timeout(REQUEST_TIMEOUT, handle(&ctx, &request)).await {
                Ok(Ok(())) => {}
                // The request has changed, and the watch delivers it again. An approval is such a change.
                Ok(Err(error)) if error.is_conflict() => {}
                Ok(Err(error)) => {
                    warn!(request = name, error = error.message(), "failed to handle certificate request")
                }
                Err(_) => warn!(request = name, "certificate request timed out"),
            }
        }
        Ok(_handled) => {}
        Err(error) => warn!(%error, "CertificateSigningRequest watch was interrupted"),
    });
    tokio::select! { () = handling => {}, () = stop.cancelled() => {} }
}

fn is_pending(request: &CertificateSigningRequest) -> bool {
    let is_signed = request.status.as_ref().is_some_and(|status| status.certificate.is_some());
    !is_signed && !has_condition(request, "Denied") && !has_condition(request, "Failed")
}

fn has_condition(request: &CertificateSigningRequest, name: &str) -> bool {
    let mut conditions = request.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == name)
}

/// Handles one version of a request. Fails with a conflict if the request has changed, so that it is signed only once.
async fn handle(ctx: &Context, request: &CertificateSigningRequest) -> Result<(), Error> {
    let decision = match review::identity(ctx, request).await? {
        Ok(identity) => {
            let authority = ctx.pki.authority().await?;
            issue(&authority, &request.spec, &identity).map(|certificates| (identity, certificates))
        }
        Err(cause) => Err(cause),
    };
    let requests: Api<CertificateSigningRequest> = Api::all(ctx.client.clone());
    let (name, params) =
        (request.name_any(), PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() });
    let approval = match &decision {
        Ok((identity, _)) => {
            json!({ "type": "Approved", "status": "True", "reason": "Allowed", "message": identity.to_string() })
        }
        Err(cause) => json!({ "type": "Denied", "status": "True", "reason": "NotAllowed", "message": cause }),
    };
    let status_patch = |version: Option<String>, status: Value| {
        Patch::Merge(json!({ "metadata": { "resourceVersion": version }, "status": status }))
    };
    let mut version = request.resource_version();
    if decision.is_err() || !has_condition(request, "Approved") {
        ctx.metrics.request("patch");
        let approval = status_patch(version, json!({ "conditions": [approval] }));
        let decided = requests.patch_approval(&name, &params, &approval).await;
        version = decided.map_err(Error::api(format!("approve or deny request {name}")))?.resource_version();
    }
    let username = request.spec.username.as_deref().unwrap_or_default();
    match decision {
        Ok((identity, certificates)) => {
            ctx.metrics.request("patch");
            let issued = status_patch(version, json!({ "certificate": ByteString(certificates.into_bytes()) }));
            requests
                .patch_status(&name, &params, &issued)
                .await
                .map_err(Error::api(format!("write the certificate of request {name}")))?;
            info!(username, %identity, "issued user certificate");
        }
        Err(cause) => info!(username, reason = cause, "denied user certificate"),
    }
    Ok(())
}

/// Returns the certificate followed by the CA bundle, or the reason for a denial.
fn issue(authority: &Authority, spec: &CertificateSigningRequestSpec, identity: &Identity) -> Result<String, String> {
    let requested = spec.expiration_seconds.map_or(LIFETIME, |seconds| SignedDuration::from_secs(seconds.into()));
    let request = String::from_utf8_lossy(&spec.request.0);
    let issued = authority.sign_csr(&request, identity, Timestamp::now(), requested.min(LIFETIME));
    issued.map(|certificate| format!("{certificate}{}", authority.certificates())).map_err(|error| error.to_string())
}
