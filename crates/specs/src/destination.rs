//! The settings of an AlertDestination.

use crd::{AlertDestinationSpec, AlertFilter, AlertFormat};
use protocol::v1;
use types::Severity;

/// Returns the settings that are not secret. Links in alerts point to `web_url` unless the spec overrides it.
pub fn settings(spec: &AlertDestinationSpec, web_url: Option<&str>) -> v1::DestinationSettings {
    let format = match spec.format {
        AlertFormat::Json => v1::AlertFormat::Json,
        AlertFormat::Ocsf => v1::AlertFormat::Ocsf,
        AlertFormat::Ecs => v1::AlertFormat::Ecs,
        AlertFormat::SplunkHec => v1::AlertFormat::SplunkHec,
        AlertFormat::Slack => v1::AlertFormat::Slack,
        AlertFormat::S3Tags => v1::AlertFormat::S3Tags,
    };
    // `unsigned_abs` only converts the type here, because the schema rejects negative numbers.
    v1::DestinationSettings {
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
    }
}

fn filter(filter: &AlertFilter) -> v1::AlertFilter {
    let AlertFilter { rulesets, corpora, rules, tags, min_severity } = filter.clone();
    let min_severity = min_severity.map(Severity::from).map_or(v1::Severity::Unspecified, v1::Severity::from);
    v1::AlertFilter { rulesets, corpora, rules, tags, min_severity: min_severity.into() }
}
