//! The settings of an AlertDestination.

use crd::{AlertDestinationSpec, AlertFilter, AlertFormat, manifest::ValidationError};
use outbound::{DestinationSecrets, SecretsChange, UpdatedSecrets};
use protocol::v1;
use types::{DestinationSpec, Sealed, Severity, Timestamp};

use crate::{check_ca, check_names, in_field};

/// A URL that is valid for every format.
const PLACEHOLDER_URL: &str = "https://placeholder.invalid";
/// A value that is valid as a header, a HEC token and an access key.
const PLACEHOLDER_SECRET: &str = "id:key";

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

pub(crate) fn check(spec: &AlertDestinationSpec) -> Result<(), ValidationError> {
    check_names("spec.filter.rulesets", &spec.filter.rulesets)?;
    check_names("spec.filter.corpora", &spec.filter.corpora)?;
    let settings = settings(spec, None);
    let format = settings.alert_format().map_err(in_field("spec.format"))?;
    let UpdatedSecrets { secrets, origin, .. } = placeholder_secrets(spec, format)?;
    let mut wanted = settings.into_spec(origin, Sealed::new(PLACEHOLDER_SECRET)).map_err(in_field("spec"))?;
    wanted.header_names = secrets.headers().keys().cloned().collect();
    wanted.validate().map_err(|error| in_field(invalid_field(&wanted))(error))?;
    wanted.filter.check_can_match(&types::AlertFilter::default()).map_err(in_field("spec.filter"))?;
    check_ca("spec.caBundle", wanted.ca_pem.as_deref())
}

/// Validates the URL and the headers, with placeholders for the values in Secrets.
fn placeholder_secrets(
    spec: &AlertDestinationSpec,
    format: types::AlertFormat,
) -> Result<UpdatedSecrets, ValidationError> {
    let headers: Vec<_> = spec.headers.iter().map(|header| (header.name.as_str(), PLACEHOLDER_SECRET)).collect();
    let change = SecretsChange {
        format,
        url: Some(spec.url.as_deref().unwrap_or(PLACEHOLDER_URL)),
        // A webhook's signing secret is generated if it is omitted.
        secret: (spec.secret_from.is_some() && !format.is_webhook()).then_some(PLACEHOLDER_SECRET),
        headers: None,
        has_role: spec.role_arn.is_some(),
    };
    DestinationSecrets::update(None, change, Timestamp(0)).map_err(in_field("spec.url"))?;
    let change = SecretsChange { headers: Some(headers.as_slice()), ..change };
    DestinationSecrets::update(None, change, Timestamp(0)).map_err(in_field("spec.headers"))
}

/// Returns the field whose removal changes the validation error, or `spec` if there is no such field.
fn invalid_field(wanted: &DestinationSpec) -> &'static str {
    let without = [
        ("spec.caBundle", DestinationSpec { ca_pem: None, ..wanted.clone() }),
        ("spec.headers", DestinationSpec { header_names: Vec::new(), ..wanted.clone() }),
        ("spec.roleArn", DestinationSpec { role_arn: None, ..wanted.clone() }),
        ("spec.verdicts", DestinationSpec { verdicts: false, ..wanted.clone() }),
        ("spec.webUrl", DestinationSpec { web_url: None, ..wanted.clone() }),
    ];
    without.into_iter().find(|(_, reduced)| reduced.validate() != wanted.validate()).map_or("spec", |(field, _)| field)
}
