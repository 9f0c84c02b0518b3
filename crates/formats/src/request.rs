//! Builds the bodies of HTTP requests. The caller adds signatures and credentials.

use serde_json::{Value, json};
use types::{AlertFormat, Timestamp};

use crate::{
    Alert, AlertId, data, ecs,
    event::Event,
    ocsf, slack,
    text::{rfc3339, sorted_json},
};

/// The settings of a destination that affect its requests.
#[derive(Clone, Copy, Debug)]
pub struct RequestOptions<'a> {
    pub tenant: &'a str,
    /// The destination's name.
    pub destination: &'a str,
    /// The URL of the web UI. Without it, alerts have no links.
    pub web_url: Option<&'a str>,
    /// Whether to include matched bytes. Pattern names and offsets are always included.
    pub include_matches: bool,
    /// Whether the destination's batch size exceeds 1. If so, even a single alert is sent as a batch, so that all
    /// requests have the same structure.
    pub is_batched: bool,
}

/// The body of an HTTP request, and the ID to include in its signature.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The `webhook-id`: the ID of a single alert, or a hash of the IDs in a batch.
    pub id: AlertId,
    pub content_type: &'static str,
    pub body: Vec<u8>,
}

/// Returns the maximum number of alerts that the format allows in one request.
pub const fn max_batch_size(format: AlertFormat) -> usize {
    match format {
        AlertFormat::Json | AlertFormat::Ocsf | AlertFormat::Ecs | AlertFormat::SplunkHec | AlertFormat::S3Tags => {
            usize::MAX
        }
        AlertFormat::Slack => slack::MAX_ALERTS,
    }
}

impl Request {
    /// Renders between 1 and [`max_batch_size`] alerts. The same arguments always give the same request.
    pub fn new<'a>(
        format: AlertFormat,
        alerts: impl IntoIterator<Item = &'a Alert>,
        options: &RequestOptions<'_>,
    ) -> Self {
        let events: Vec<_> = alerts.into_iter().map(|alert| Event::of_alert(alert, options)).collect();
        Self::of_events(format, &events, options.is_batched || events.len() != 1)
    }

    fn of_events(format: AlertFormat, events: &[Event<'_>], is_batch: bool) -> Self {
        let id = match events {
            [event] => event.id,
            _ => AlertId::of_parts(events.iter().map(|event| &event.id.as_bytes()[..])),
        };
        let join = |render: fn(&Event<'_>) -> Value, separator: &str| {
            events.iter().map(|event| sorted_json(render(event))).collect::<Vec<_>>().join(separator)
        };
        let one_or_array = |render: fn(&Event<'_>) -> Value| {
            if is_batch { format!("[{}]", join(render, ",")) } else { join(render, "") }
        };
        let body = match format {
            AlertFormat::Json if is_batch => {
                let timestamp = rfc3339(events.iter().map(|event| event.at).max().unwrap_or(Timestamp(0)));
                let alerts = one_or_array(payload);
                format!(r#"{{"type":"dragnet.batch","timestamp":"{timestamp}","data":{{"alerts":{alerts}}}}}"#)
            }
            AlertFormat::Json => one_or_array(payload),
            AlertFormat::Ocsf => one_or_array(ocsf::detection_finding),
            AlertFormat::Ecs => one_or_array(ecs::document),
            AlertFormat::SplunkHec => join(splunk_event, "\n"),
            AlertFormat::Slack => sorted_json(slack::message(events)),
            AlertFormat::S3Tags => String::new(), // its destinations write tags, and post nothing
        };
        Self { id, content_type: "application/json", body: body.into_bytes() }
    }
}

/// Renders the payload that Standard Webhooks recommends.
fn payload(event: &Event<'_>) -> Value {
    let mut payload = json!({
        "id": event.id.to_string(),
        "type": format!("dragnet.{}", event.kind),
        "timestamp": rfc3339(event.at),
    });
    payload["data"] = data::of(event).into();
    payload
}

/// Renders an event for Splunk's `/services/collector/event`. The Splunk index is not specified, so the settings of the
/// HEC token determine it.
fn splunk_event(event: &Event<'_>) -> Value {
    let mut envelope = json!({
        "time": event.at.0 as f64 / 1000.0,
        "source": "dragnet",
        "sourcetype": "dragnet:alert",
    });
    envelope["event"] = payload(event);
    envelope
}
