//! Builds the requests that apply an AlertDestination's spec.

use crd::{AlertDestinationSpec, AlertFilter, AlertFormat};
use protocol::v1;
use types::Severity;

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
    let format = match spec.format {
        AlertFormat::Json => v1::AlertFormat::Json,
        AlertFormat::Ocsf => v1::AlertFormat::Ocsf,
        AlertFormat::Ecs => v1::AlertFormat::Ecs,
        AlertFormat::SplunkHec => v1::AlertFormat::SplunkHec,
        AlertFormat::Slack => v1::AlertFormat::Slack,
        AlertFormat::S3Tags => v1::AlertFormat::S3Tags,
    };
    // `unsigned_abs` only converts the type here, because the schema rejects negative numbers.
    let settings = v1::DestinationSettings {
        format: format.into(),
        filter: Some(filter(&spec.filter)),
        unscanned: spec.unscanned,
        triage: Some(spec.triage),
        verdicts: Some(spec.verdicts),
        include_matches: spec.include_matches,
        max_per_rule_per_hour: spec.max_per_rule_per_hour.map(i32::unsigned_abs),
        batch_size: spec.batch_size.map(i32::unsigned_abs),
        ca_pem: spec.ca_bundle.clone().unwrap_or_default(),
        web_url: spec.web_url.as_deref().or(web_url).unwrap_or_default().to_owned(),
        paused: spec.paused,
        role_arn: Some(spec.role_arn.clone().unwrap_or_default()),
    };
    v1::PutDestinationRequest {
        settings: Some(settings),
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

fn filter(filter: &AlertFilter) -> v1::AlertFilter {
    let AlertFilter { rulesets, corpora, rules, tags, min_severity } = filter.clone();
    let min_severity = min_severity.map(Severity::from).map_or(v1::Severity::Unspecified, v1::Severity::from);
    v1::AlertFilter { rulesets, corpora, rules, tags, min_severity: min_severity.into() }
}
