//! Converts alert destinations to API responses, omitting secrets.

use protocol::v1;
use scheduling::Destination;
use types::DestinationKey;

use super::location::Binding;
use crate::grpc::outbound::approval;

/// The text shown to the viewer role in place of a delivery error. The real error includes the receiver's response,
/// which may quote findings.
const HIDDEN_ERROR: &str = "delivery failed; the analyst role is required to see the reason";

pub(super) fn destination(
    key: &DestinationKey,
    destination: &Destination,
    status: alerts::Status,
    Binding { location, refusal }: Binding,
    with_details: bool,
) -> v1::Destination {
    let receipt = v1::DestinationReceipt {
        due: status.due(),
        delivered: status.delivered,
        pending: status.pending,
        held_back: status.held_back,
        failed: status.failed,
        uncounted_results: status.uncounted_entries,
    };
    v1::Destination {
        key: Some(key.into()),
        settings: Some((&destination.spec).into()),
        origin: destination.spec.origin.clone(),
        header_names: destination.spec.header_names.clone(),
        approval: destination.approval.as_ref().filter(|_| refusal.is_none()).map(approval),
        approved_location: location,
        from_operator: destination.updated_by == auth::managed::OPERATOR,
        receipt: Some(receipt),
        status: Some(delivery_status(destination, status, refusal, with_details)),
    }
}

fn delivery_status(
    destination: &Destination,
    status: alerts::Status,
    refusal: Option<String>,
    with_details: bool,
) -> v1::DeliveryStatus {
    let failure = status.failure.filter(|_| destination.is_active() && refusal.is_none());
    let warning = status.warning.filter(|_| destination.is_active() && refusal.is_none());
    let state = match &failure {
        _ if !destination.is_approved() || refusal.is_some() => v1::DeliveryState::AwaitingApproval,
        _ if destination.spec.paused || destination.gone_at.is_some() => v1::DeliveryState::Paused,
        Some(_) => v1::DeliveryState::Retrying,
        None if status.pending > 0 || status.uncounted_entries > 0 => v1::DeliveryState::Delivering,
        None => v1::DeliveryState::CaughtUp,
    };
    let shown = |error: String| if with_details { error } else { HIDDEN_ERROR.to_owned() };
    let gone = destination.gone_at.map(|_| alerts::GONE_MESSAGE.to_owned());
    v1::DeliveryStatus {
        gone_at_ms: destination.gone_at.map(|at| at.0),
        state: state.into(),
        failing_since_ms: failure.as_ref().map(|failure| failure.since.0),
        next_attempt_at_ms: failure.as_ref().map(|failure| failure.retry_at.0),
        error: failure.map(|failure| shown(failure.message)).or(refusal).or(gone).unwrap_or_default(),
        last_delivered_at_ms: status.last_success.max(destination.last_delivered_at).map(|at| at.0),
        oldest_pending_at_ms: status.oldest_pending.map(|at| at.0),
        warning: warning.map(shown).unwrap_or_default(),
        last_loss: status.last_loss.map(shown).unwrap_or_default(),
    }
}

pub(super) fn test_outcome(outcome: alerts::TestOutcome) -> v1::TestDestinationResponse {
    v1::TestDestinationResponse {
        delivered: outcome.error.is_none(),
        http_status: outcome.http_status.map_or(0, u32::from),
        error: outcome.error.unwrap_or_default(),
        elapsed_ms: u64::try_from(outcome.elapsed.as_millis()).unwrap_or(u64::MAX),
    }
}
