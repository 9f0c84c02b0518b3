//! Builds the requests that apply an AlertDestination's spec.

use crd::AlertDestinationSpec;
use protocol::v1;

/// The secret parts of a destination.
pub(super) struct Secrets {
    pub(super) url: Option<v1::Secret>,
    pub(super) secret: Option<v1::Secret>,
    pub(super) headers: Vec<v1::SecretHeader>,
}

/// Builds the request for `spec`, leaving the tenant and name for `TenantClient` to fill in. Links in alerts point to
/// `web_url` unless the spec overrides it.
pub(super) fn request(
    spec: &AlertDestinationSpec,
    secrets: Secrets,
    web_url: Option<&str>,
) -> v1::PutDestinationRequest {
    v1::PutDestinationRequest {
        settings: Some(specs::destination::settings(spec, web_url)),
        url: secrets.url.or_else(|| spec.url.as_deref().map(v1::Secret::new)),
        secret: secrets.secret,
        // Unlike an access key, a role's name does not prove that the resource's author may use it.
        request_approval: spec.role_arn.is_some(),
        // An empty list removes the stored headers, whereas `None` would keep them.
        headers: Some(v1::SecretHeaders { headers: secrets.headers }),
        ..v1::PutDestinationRequest::default()
    }
}

/// Builds a request that changes nothing but `paused`, or returns `None` if `existing` already has that value.
pub(super) fn pause_request(existing: &v1::Destination, paused: bool) -> Option<v1::PutDestinationRequest> {
    let settings = existing.settings.clone().filter(|settings| settings.paused != paused)?;
    Some(v1::PutDestinationRequest {
        settings: Some(v1::DestinationSettings { paused, ..settings }),
        // Do not approve the destination as a side effect. An analyst may have written these settings without an
        // administrator's review.
        request_approval: true,
        mode: v1::PutMode::Update.into(),
        ..v1::PutDestinationRequest::default()
    })
}
