//! Approves or denies CertificateSigningRequests, and signs the approved ones.

use std::{sync::Arc, time::Duration};

use auth::{authority::Authority, identity::Identity};
use futures::StreamExt as _;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{
    ByteString,
    api::{
        authorization::v1::{ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec},
        certificates::v1::{CertificateSigningRequest, CertificateSigningRequestSpec},
    },
};
use kube::{
    Api, ResourceExt as _,
    api::{Patch, PatchParams, PostParams},
    runtime::{WatchStreamExt as _, watcher},
};
use serde_json::json;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{
    ORCHESTRATOR, SIGNER,
    roles::{self, PERMISSIONS},
};
use crate::runtime::{Context, Error, apply::FIELD_MANAGER};

/// Lifetime of a user certificate. A user whose RBAC permissions are revoked keeps access for up to this long.
const LIFETIME: SignedDuration = SignedDuration::from_hours(8);
/// Maximum number of requests handled concurrently. Each needs up to 7 API calls.
const MAX_CONCURRENT_REQUESTS: usize = 8;
/// Timeout for handling one request. The waiting client then retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Handles requests until `stop` is cancelled. Does nothing unless this operator is cluster-scoped.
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
                Ok(Err(error)) => {
                    warn!(request = name, error = error.message(), "failed to handle certificate request")
                }
                Err(_) => warn!(request = name, "certificate request timed out"),
            }
        }
        Ok(_handled) => {}
        Err(error) => warn!(%error, "the watch of certificate requests was interrupted"),
    });
    tokio::select! { () = handling => {}, () = stop.cancelled() => {} }
}

fn is_pending(request: &CertificateSigningRequest) -> bool {
    let status = request.status.as_ref();
    let is_denied = |condition: &str| matches!(condition, "Denied" | "Failed");
    let mut conditions = status.into_iter().flat_map(|status| status.conditions.iter().flatten());
    status.is_none_or(|status| status.certificate.is_none()) && !conditions.any(|condition| is_denied(&condition.type_))
}

async fn handle(ctx: &Context, request: &CertificateSigningRequest) -> Result<(), Error> {
    let decision = match identity(ctx, request).await? {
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
    ctx.metrics.request("patch");
    let approval = Patch::Merge(json!({ "status": { "conditions": [approval] } }));
    requests
        .patch_approval(&name, &params, &approval)
        .await
        .map_err(Error::api(format!("approve or deny request {name}")))?;
    let username = request.spec.username.as_deref().unwrap_or_default();
    match decision {
        Ok((identity, certificates)) => {
            ctx.metrics.request("patch");
            let issued = Patch::Merge(json!({ "status": { "certificate": ByteString(certificates.into_bytes()) } }));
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

/// Returns the user's identity in the requested cluster, or the reason for a denial.
async fn identity(ctx: &Context, request: &CertificateSigningRequest) -> Result<Result<Identity, String>, Error> {
    let target = request.annotations().get(ORCHESTRATOR).and_then(|target| target.split_once('/'));
    let Some((namespace, name)) = target else {
        return Ok(Err(format!("the annotation {ORCHESTRATOR} must name the Orchestrator as NAMESPACE/NAME")));
    };
    // Check permissions first, so that an unauthorized user cannot learn whether the Orchestrator exists.
    for (role, verb, resource) in PERMISSIONS {
        let object = (resource == "orchestrators").then_some(name);
        if is_allowed(ctx, &request.spec, (verb, resource), namespace, object).await? {
            if !ctx.orchestrators.exists(namespace, name) {
                return Ok(Err(format!("there is no Orchestrator {name} in namespace {namespace}")));
            }
            let username = request.spec.username.as_deref().unwrap_or_default();
            return roles::identity(namespace, name, role, roles::name(username)).map(Ok);
        }
    }
    let (_, verb, resource) = PERMISSIONS[PERMISSIONS.len() - 1];
    Ok(Err(format!(
        "you may not {verb} {resource}.dragnet.dev in namespace {namespace}; ask its administrators for access"
    )))
}

/// Returns whether RBAC allows the requesting user to perform the given action.
async fn is_allowed(
    ctx: &Context,
    spec: &CertificateSigningRequestSpec,
    (verb, resource): (&str, &str),
    namespace: &str,
    name: Option<&str>,
) -> Result<bool, Error> {
    let attributes = ResourceAttributes {
        group: Some(crd::GROUP.to_owned()),
        resource: Some(resource.to_owned()),
        verb: Some(verb.to_owned()),
        namespace: Some(namespace.to_owned()),
        name: name.map(str::to_owned),
        ..ResourceAttributes::default()
    };
    let review = SubjectAccessReview {
        spec: SubjectAccessReviewSpec {
            user: spec.username.clone(),
            groups: spec.groups.clone(),
            uid: spec.uid.clone(),
            extra: spec.extra.clone(),
            resource_attributes: Some(attributes),
            ..SubjectAccessReviewSpec::default()
        },
        ..SubjectAccessReview::default()
    };
    let reviews: Api<SubjectAccessReview> = Api::all(ctx.client.clone());
    ctx.metrics.request("create");
    let response = reviews.create(&PostParams::default(), &review).await;
    let response = response
        .map_err(Error::api(format!("check the permissions of {}", spec.username.as_deref().unwrap_or_default())))?;
    Ok(response.status.is_some_and(|status| status.allowed))
}
