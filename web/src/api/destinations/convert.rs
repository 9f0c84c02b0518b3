//! Converts alert destinations between the types of the HTTP API and the types of the cluster client.

use client::alerts::{self, PutMode, Secret};
use types::Severity;

use super::types::{
    AlertFilter, AlertFormat, AlertSeverity, DeliveryState, DeliveryStatus, Destination, DestinationReceipt,
    PutDestination,
};
use crate::Time;

impl From<PutDestination> for alerts::PutDestination {
    fn from(request: PutDestination) -> Self {
        let AlertFilter { rulesets, corpora, rules, tags, min_severity } = request.filter.unwrap_or_default();
        let settings = alerts::DestinationSettings {
            format: request.format.into(),
            filter: types::AlertFilter { rulesets, corpora, rules, tags, min_severity: min_severity.map(Into::into) },
            unscanned: request.unscanned,
            triage: request.triage,
            verdicts: request.verdicts,
            include_matches: request.include_matches,
            max_per_rule_per_hour: request.max_per_rule_per_hour,
            batch_size: request.batch_size,
            ca_pem: request.ca_pem,
            web_url: request.web_url,
            paused: request.paused,
            role_arn: request.role_arn.filter(|arn| !arn.is_empty()),
        };
        Self {
            settings,
            url: request.url.map(Secret::new),
            secret: request.secret.map(Secret::new),
            headers: request
                .headers
                .map(|headers| headers.into_iter().map(|(name, value)| (name, Secret::new(value))).collect()),
            resume: false,
            request_approval: request.request_approval,
            mode: if request.create_only { PutMode::Create } else { PutMode::CreateOrUpdate },
        }
    }
}

impl From<alerts::Destination> for Destination {
    fn from(destination: alerts::Destination) -> Self {
        let alerts::Destination { name, settings, origin, header_names, approval, receipt, status, .. } = destination;
        let filter_problem = settings.filter.check_can_match(&types::AlertFilter::default()).err();
        let types::AlertFilter { rulesets, corpora, rules, tags, min_severity } = settings.filter;
        let alerts::DestinationReceipt { due, delivered, pending, held_back, failed, uncounted_results } = receipt;
        Self {
            name: name.to_string(),
            format: settings.format.into(),
            origin,
            filter: AlertFilter { rulesets, corpora, rules, tags, min_severity: min_severity.map(Into::into) },
            filter_problem,
            unscanned: settings.unscanned,
            triage: settings.triage,
            verdicts: settings.verdicts,
            include_matches: settings.include_matches,
            max_per_rule_per_hour: settings.max_per_rule_per_hour.unwrap_or_default(),
            batch_size: settings.batch_size.unwrap_or_default(),
            ca_pem: settings.ca_pem,
            web_url: settings.web_url,
            role_arn: settings.role_arn,
            header_names,
            paused: settings.paused,
            approval: approval.map(Into::into),
            receipt: DestinationReceipt { due, delivered, pending, held_back, failed, uncounted_results },
            status: status.into(),
        }
    }
}

impl From<alerts::DeliveryStatus> for DeliveryStatus {
    fn from(status: alerts::DeliveryStatus) -> Self {
        let state = match status.state {
            alerts::DeliveryState::AwaitingApproval => DeliveryState::AwaitingApproval,
            alerts::DeliveryState::Paused => DeliveryState::Paused,
            alerts::DeliveryState::CaughtUp => DeliveryState::CaughtUp,
            alerts::DeliveryState::Delivering => DeliveryState::Delivering,
            alerts::DeliveryState::Retrying => DeliveryState::Retrying,
        };
        Self {
            state,
            error: status.error,
            failing_since: status.failing_since.map(Time::from),
            next_attempt_at: status.next_attempt_at.map(Time::from),
            last_delivered_at: status.last_delivered_at.map(Time::from),
            oldest_pending_at: status.oldest_pending_at.map(Time::from),
            last_loss: status.last_loss,
            warning: status.warning,
            gone_at: status.gone_at.map(Time::from),
        }
    }
}

impl From<AlertFormat> for types::AlertFormat {
    fn from(format: AlertFormat) -> Self {
        match format {
            AlertFormat::Json => Self::Json,
            AlertFormat::Ocsf => Self::Ocsf,
            AlertFormat::Ecs => Self::Ecs,
            AlertFormat::SplunkHec => Self::SplunkHec,
            AlertFormat::Slack => Self::Slack,
            AlertFormat::S3Tags => Self::S3Tags,
        }
    }
}

impl From<types::AlertFormat> for AlertFormat {
    fn from(format: types::AlertFormat) -> Self {
        match format {
            types::AlertFormat::Json => Self::Json,
            types::AlertFormat::Ocsf => Self::Ocsf,
            types::AlertFormat::Ecs => Self::Ecs,
            types::AlertFormat::SplunkHec => Self::SplunkHec,
            types::AlertFormat::Slack => Self::Slack,
            types::AlertFormat::S3Tags => Self::S3Tags,
        }
    }
}

impl From<AlertSeverity> for Severity {
    fn from(severity: AlertSeverity) -> Self {
        match severity {
            AlertSeverity::Informational => Self::Informational,
            AlertSeverity::Low => Self::Low,
            AlertSeverity::Medium => Self::Medium,
            AlertSeverity::High => Self::High,
            AlertSeverity::Critical => Self::Critical,
        }
    }
}

impl From<Severity> for AlertSeverity {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Informational => Self::Informational,
            Severity::Low => Self::Low,
            Severity::Medium => Self::Medium,
            Severity::High => Self::High,
            Severity::Critical => Self::Critical,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_and_severities_have_the_same_names_as_in_the_cli() {
        for format in types::AlertFormat::ALL {
            assert_eq!(serde_json::to_value(AlertFormat::from(format)).unwrap(), format.as_str());
            assert_eq!(types::AlertFormat::from(AlertFormat::from(format)), format);
        }
        for severity in Severity::ALL {
            assert_eq!(serde_json::to_value(AlertSeverity::from(severity)).unwrap(), severity.as_str());
            assert_eq!(Severity::from(AlertSeverity::from(severity)), severity);
        }
    }
}
