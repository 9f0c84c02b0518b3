//! Converts alert destinations between the types of the HTTP API and the types of the cluster client.

use client::alerts::{self, PutMode, Secret};

use super::types::{AlertFilter, DeliveryStatus, Destination, PutDestination};
use crate::Time;

impl From<PutDestination> for alerts::PutDestination {
    fn from(request: PutDestination) -> Self {
        let AlertFilter { rulesets, corpora, rules, tags, min_severity } = request.filter.unwrap_or_default();
        let settings = alerts::DestinationSettings {
            format: request.format,
            filter: types::AlertFilter { rulesets, corpora, rules, tags, min_severity },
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
        Self {
            name: name.to_string(),
            format: settings.format,
            origin,
            filter: AlertFilter { rulesets, corpora, rules, tags, min_severity },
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
            receipt,
            status: status.into(),
        }
    }
}

impl From<alerts::DeliveryStatus> for DeliveryStatus {
    fn from(status: alerts::DeliveryStatus) -> Self {
        Self {
            state: status.state,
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
