//! A destination's settings, receipt and status, and their conversions to and from protobuf messages.

use std::fmt;

use protocol::{ConvertError, v1};
use serde::Serialize;
use types::{AlertFilter, AlertFormat, DestinationKey, Name, Tenant, Timestamp};
use utoipa::ToSchema;

use crate::outbound::Approval;

/// The settings of a destination that are not secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DestinationSettings {
    pub format: AlertFormat,
    pub filter: AlertFilter,
    /// Whether to also send alerts for files that could not be scanned.
    pub unscanned: bool,
    /// Whether to also send the changes to the triage of the selected findings.
    pub triage: bool,
    /// Whether to also send the verdicts of the files in the selected corpora.
    pub verdicts: bool,
    /// Whether alerts include the matched bytes.
    pub include_matches: bool,
    /// Maximum number of alerts per rule per hour. `Some(0)` means no limit, and `None` means the alert format's
    /// default. The cluster always returns `Some`.
    pub max_per_rule_per_hour: Option<u32>,
    /// Maximum number of alerts in one request. `None` means the alert format's default. The cluster always returns
    /// `Some`.
    pub batch_size: Option<u32>,
    /// PEM certificates of the CAs that may sign the receiver's certificate.
    pub ca_pem: Option<String>,
    /// The web UI's URL, for links. `None` means the orchestrator's `--web-url`.
    pub web_url: Option<String>,
    pub paused: bool,
    /// The IAM role that writes tags, instead of an access key.
    pub role_arn: Option<String>,
}

/// A destination as the leader reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    pub tenant: Tenant,
    pub name: Name,
    pub settings: DestinationSettings,
    /// The URL's scheme, host and port. The rest of the URL is secret.
    pub origin: String,
    /// The names of the secret headers, in lowercase and sorted.
    pub header_names: Vec<String>,
    pub approval: Option<Approval>,
    pub receipt: DestinationReceipt,
    pub status: DeliveryStatus,
}

/// Counts of a destination's alerts, by outcome. Every alert is counted:
/// `due = delivered + pending + held_back + failed`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct DestinationReceipt {
    /// Alerts that passed the filter.
    pub due: u64,
    pub delivered: u64,
    pub pending: u64,
    /// Alerts that were deliberately not sent: false positives, findings over the hourly limit per rule, and
    /// retroactive findings that a summary replaced.
    pub held_back: u64,
    /// Alerts that the receiver rejected permanently, or that were lost.
    pub failed: u64,
    /// Number of scan results that the leader has not read yet. The alerts for those results are not included in `due`
    /// and `pending`.
    pub uncounted_results: u64,
}

/// The progress of delivery as the current leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveryStatus {
    pub state: DeliveryState,
    /// The reason why the last attempt failed. Escape it before printing to a terminal.
    pub error: Option<String>,
    pub failing_since: Option<Timestamp>,
    pub next_attempt_at: Option<Timestamp>,
    pub last_delivered_at: Option<Timestamp>,
    /// The commit time of the oldest scan result that still has undelivered alerts.
    pub oldest_pending_at: Option<Timestamp>,
    /// The cause of the most recent failure counted in `failed`. Escape it before printing to a terminal.
    pub last_loss: Option<String>,
    /// A problem with the tags of single objects. Escape it before printing to a terminal.
    pub warning: Option<String>,
    /// The time at which the receiver responded with 410 Gone. Delivery is paused while this is set.
    pub gone_at: Option<Timestamp>,
}

/// A summary of a destination's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DeliveryState {
    AwaitingApproval,
    Paused,
    /// Nothing is pending.
    CaughtUp,
    Delivering,
    /// The last attempt failed and will be repeated.
    Retrying,
}

impl DestinationSettings {
    /// Returns the default settings for an alert format. The default filter selects every finding.
    pub fn new(format: AlertFormat) -> Self {
        Self {
            format,
            filter: AlertFilter::default(),
            unscanned: false,
            triage: false,
            verdicts: false,
            include_matches: false,
            max_per_rule_per_hour: None,
            batch_size: None,
            ca_pem: None,
            web_url: None,
            paused: false,
            role_arn: None,
        }
    }
}

impl fmt::Display for DeliveryState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(match self {
            Self::AwaitingApproval => "awaiting approval",
            Self::Paused => "paused",
            Self::CaughtUp => "caught up",
            Self::Delivering => "delivering",
            Self::Retrying => "retrying",
        })
    }
}

impl From<DestinationSettings> for v1::DestinationSettings {
    fn from(settings: DestinationSettings) -> Self {
        Self {
            format: v1::AlertFormat::from(settings.format).into(),
            filter: Some((&settings.filter).into()),
            unscanned: settings.unscanned,
            triage: Some(settings.triage),
            verdicts: Some(settings.verdicts),
            include_matches: settings.include_matches,
            max_per_rule_per_hour: settings.max_per_rule_per_hour,
            batch_size: settings.batch_size,
            ca_pem: settings.ca_pem.unwrap_or_default(),
            web_url: settings.web_url.unwrap_or_default(),
            paused: settings.paused,
            role_arn: Some(settings.role_arn.unwrap_or_default()),
        }
    }
}

impl TryFrom<v1::DestinationSettings> for DestinationSettings {
    type Error = ConvertError;

    fn try_from(wire: v1::DestinationSettings) -> Result<Self, ConvertError> {
        Ok(Self {
            format: wire.alert_format()?,
            filter: wire.filter.unwrap_or_default().try_into()?,
            unscanned: wire.unscanned,
            triage: wire.triage.unwrap_or(false),
            verdicts: wire.verdicts.unwrap_or(false),
            include_matches: wire.include_matches,
            max_per_rule_per_hour: wire.max_per_rule_per_hour,
            batch_size: wire.batch_size,
            ca_pem: protocol::non_empty(wire.ca_pem),
            web_url: protocol::non_empty(wire.web_url),
            paused: wire.paused,
            role_arn: wire.role_arn.and_then(protocol::non_empty),
        })
    }
}

impl TryFrom<v1::Destination> for Destination {
    type Error = ConvertError;

    fn try_from(wire: v1::Destination) -> Result<Self, ConvertError> {
        let DestinationKey { tenant, name } = wire.key.ok_or_else(ConvertError::missing("key"))?.try_into()?;
        let v1::DestinationReceipt { due, delivered, pending, held_back, failed, uncounted_results } =
            wire.receipt.ok_or_else(ConvertError::missing("receipt"))?;
        Ok(Self {
            tenant,
            name,
            settings: wire.settings.ok_or_else(ConvertError::missing("settings"))?.try_into()?,
            origin: wire.origin,
            header_names: wire.header_names,
            approval: wire.approval.map(Approval::from),
            receipt: DestinationReceipt { due, delivered, pending, held_back, failed, uncounted_results },
            status: wire.status.ok_or_else(ConvertError::missing("status"))?.try_into()?,
        })
    }
}

impl TryFrom<v1::DeliveryStatus> for DeliveryStatus {
    type Error = ConvertError;

    fn try_from(wire: v1::DeliveryStatus) -> Result<Self, ConvertError> {
        let state = match wire.state() {
            v1::DeliveryState::Unspecified => return Err(ConvertError::Unknown { field: "state", value: wire.state }),
            v1::DeliveryState::AwaitingApproval => DeliveryState::AwaitingApproval,
            v1::DeliveryState::Paused => DeliveryState::Paused,
            v1::DeliveryState::CaughtUp => DeliveryState::CaughtUp,
            v1::DeliveryState::Delivering => DeliveryState::Delivering,
            v1::DeliveryState::Retrying => DeliveryState::Retrying,
        };
        Ok(Self {
            state,
            error: protocol::non_empty(wire.error),
            failing_since: wire.failing_since_ms.map(Timestamp),
            next_attempt_at: wire.next_attempt_at_ms.map(Timestamp),
            last_delivered_at: wire.last_delivered_at_ms.map(Timestamp),
            oldest_pending_at: wire.oldest_pending_at_ms.map(Timestamp),
            last_loss: protocol::non_empty(wire.last_loss),
            warning: protocol::non_empty(wire.warning),
            gone_at: wire.gone_at_ms.map(Timestamp),
        })
    }
}
