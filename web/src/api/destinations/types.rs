//! Request and response types for alert destinations. Types that hold a secret do not implement `Debug`.

use std::collections::BTreeMap;

use client::alerts::{DeliveryState, DestinationReceipt};
use serde::{Deserialize, Serialize};
use types::{AlertFormat, Name, Severity};
use utoipa::{
    PartialSchema, ToSchema,
    openapi::{RefOr, Schema},
};

use crate::{Time, api::common::Approval};

/// A second name for the schema of [`Severity`]. Clients that were generated from a released document have this type.
struct AlertSeverity;

impl PartialSchema for AlertSeverity {
    fn schema() -> RefOr<Schema> {
        Severity::schema()
    }
}

impl ToSchema for AlertSeverity {}

/// Selects the findings to send alerts for. In each non-empty list, at least one item must match the finding.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AlertFilter {
    #[serde(default)]
    #[schema(value_type = Vec<String>, max_items = 100)]
    pub(super) rulesets: Vec<Name>,
    #[serde(default)]
    #[schema(value_type = Vec<String>, max_items = 100)]
    pub(super) corpora: Vec<Name>,
    /// Patterns for rule names, in which `*` matches any characters and `?` matches one.
    #[serde(default)]
    #[schema(max_items = 100)]
    pub(super) rules: Vec<String>,
    #[serde(default)]
    #[schema(max_items = 100)]
    pub(super) tags: Vec<String>,
    /// The minimum severity. Findings with a lower severity or without a severity are excluded.
    #[schema(value_type = Option<AlertSeverity>)]
    pub(super) min_severity: Option<Severity>,
}

/// A receiver of alerts, without its secrets.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Destination {
    pub(super) name: String,
    pub(super) format: AlertFormat,
    /// The scheme, host and port of the URL. The rest of the URL is secret.
    pub(super) origin: String,
    pub(super) filter: AlertFilter,
    /// Describes a rule pattern or tag in the filter that can never match. Earlier releases accepted such filters.
    #[schema(required)]
    pub(super) filter_problem: Option<String>,
    pub(super) unscanned: bool,
    /// Whether changes to the triage of the selected findings are sent.
    pub(super) triage: bool,
    /// Whether the verdicts of the files in the selected corpora are sent as events.
    pub(super) verdicts: bool,
    pub(super) include_matches: bool,
    /// Maximum number of alerts per rule per hour, or 0 for no limit.
    #[schema(value_type = u64)]
    pub(super) max_per_rule_per_hour: u32,
    pub(super) batch_size: u32,
    #[schema(required)]
    pub(super) ca_pem: Option<String>,
    #[schema(required)]
    pub(super) web_url: Option<String>,
    /// The IAM role that writes tags.
    #[schema(required)]
    pub(super) role_arn: Option<String>,
    /// The names of the secret headers, in lowercase and sorted. Their values cannot be retrieved.
    pub(super) header_names: Vec<String>,
    pub(super) paused: bool,
    /// The admin's approval of the destination. Null until the destination is approved.
    #[schema(required)]
    pub(super) approval: Option<Approval>,
    pub(super) receipt: DestinationReceipt,
    pub(super) status: DeliveryStatus,
}

/// The progress of delivery since the current leader was elected.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct DeliveryStatus {
    pub(super) state: DeliveryState,
    /// The reason why the last attempt failed.
    #[schema(required)]
    pub(super) error: Option<String>,
    #[schema(required)]
    pub(super) failing_since: Option<Time>,
    #[schema(required)]
    pub(super) next_attempt_at: Option<Time>,
    #[schema(required)]
    pub(super) last_delivered_at: Option<Time>,
    /// The time of the oldest scan result that still has undelivered alerts.
    #[schema(required)]
    pub(super) oldest_pending_at: Option<Time>,
    /// The cause of the most recent permanent failure, which the receipt counts as `failed`.
    #[schema(required)]
    pub(super) last_loss: Option<String>,
    /// A problem with the tags of single objects, which does not hold up the others.
    #[schema(required)]
    pub(super) warning: Option<String>,
    /// The time at which the receiver responded with 410 Gone. Delivery is then paused until the destination is resumed
    /// or changed.
    #[schema(required)]
    pub(super) gone_at: Option<Time>,
}

/// The settings of a destination. Omitted settings get their defaults, except for `url`, `secret` and `headers`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PutDestination {
    pub(super) format: AlertFormat,
    /// The receiver's HTTP or HTTPS URL, which is stored encrypted. If omitted, an existing destination keeps its URL.
    #[schema(example = "https://siem.example/hooks/dragnet")]
    pub(super) url: Option<String>,
    /// A webhook's signing secret (`whsec_` followed by Base64), or a Splunk HEC token. If omitted, the stored secret
    /// is kept, unless the URL's origin changes. A secret is generated for a webhook that would otherwise have none.
    pub(super) secret: Option<String>,
    /// For `s3-tags`, the IAM role that the orchestrator assumes instead of using `secret`.
    pub(super) role_arn: Option<String>,
    /// Up to 8 headers to send with every request, by name. Their values are stored encrypted. They replace all stored
    /// headers, so `{}` removes those. If omitted, the stored headers are kept, and the URL's origin cannot change.
    #[schema(write_only)]
    pub(super) headers: Option<BTreeMap<String, String>>,
    /// Selects the findings to send. Default: all findings.
    pub(super) filter: Option<AlertFilter>,
    /// Also send alerts for files that could not be scanned.
    #[serde(default)]
    pub(super) unscanned: bool,
    /// Also send an event for each change to the state, note or assignee of a selected finding.
    #[serde(default)]
    pub(super) triage: bool,
    /// Also send the first verdict of each file, and every change. Of the filter, only `corpora` applies to them.
    #[serde(default)]
    pub(super) verdicts: bool,
    /// Include the matched bytes in alerts.
    #[serde(default)]
    pub(super) include_matches: bool,
    /// Maximum number of alerts per rule per hour, or 0 for no limit. Further findings are held back. Default: 10 for
    /// Slack, and otherwise 0.
    #[schema(value_type = Option<u64>, maximum = 4_294_967_295_u64)]
    pub(super) max_per_rule_per_hour: Option<u32>,
    /// Maximum number of alerts in one request. Default: 1 for Slack, and otherwise 100.
    #[schema(minimum = 1, maximum = 1000)]
    pub(super) batch_size: Option<u32>,
    /// PEM certificates of the CAs that may sign the receiver's certificate, at most 64 KiB.
    pub(super) ca_pem: Option<String>,
    /// The address of the web UI, for links in alerts. Default: the orchestrator's `--web-url`.
    pub(super) web_url: Option<String>,
    /// Keep alerts pending instead of sending them.
    #[serde(default)]
    pub(super) paused: bool,
    /// Fail with status 409 instead of changing an existing destination.
    #[serde(default)]
    pub(super) create_only: bool,
    /// Turn off the automatic approval that admins get. As for other users, a change to the URL's origin, `ca_pem` or
    /// `include_matches` then withdraws the destination's approval.
    #[serde(default)]
    pub(super) request_approval: bool,
}

#[derive(Serialize, ToSchema)]
pub(super) struct SavedDestination {
    pub(super) destination: Destination,
    /// The signing secret, if one was generated. It cannot be retrieved again.
    #[schema(required)]
    pub(super) generated_secret: Option<String>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct UpdateDestination {
    pub(super) paused: bool,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ApproveDestination {
    /// The `origin` that the admin reviewed. The request fails if the destination now has a different origin.
    pub(super) origin: String,
    /// The `role_arn` that the admin reviewed. Required if the destination has one.
    pub(super) role_arn: Option<String>,
}

/// The outcome of sending a test alert.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct DestinationTest {
    /// True if the receiver accepted the alert.
    pub(super) delivered: bool,
    /// The HTTP status of the receiver's response. Null if the receiver did not respond.
    #[schema(required)]
    pub(super) http_status: Option<u16>,
    #[schema(required)]
    pub(super) error: Option<String>,
    pub(super) elapsed_ms: u64,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct DestinationReplay {
    /// The number of findings that were queued, before filtering by rule, tag and severity.
    pub(super) findings: u64,
    /// The number of verdicts that were queued.
    pub(super) verdicts: u64,
}

#[derive(Serialize, ToSchema)]
pub(super) struct SigningSecret {
    /// The secret with which the receiver verifies signatures. It cannot be retrieved again.
    pub(super) secret: String,
}
