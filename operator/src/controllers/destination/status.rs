//! Computes the status and conditions of an AlertDestination.

use crd::{
    AlertDestinationSpec, AlertDestinationStatus, AlertReceipt,
    ConditionType::{Degraded, Paused, Progressing, Ready},
    reason,
};
use protocol::v1::{self, DeliveryState};

use crate::{
    controllers::{
        outbound::{Problem, is_temporary},
        ruleset::status::{saturating_i64, truncate},
    },
    runtime::{conditions::ConditionUpdate, health},
    tenant_watch::Target,
};

/// The result of applying a spec.
#[derive(Debug, Default)]
pub(super) struct Synced {
    /// The orchestrator's copy of the destination, or `None` if the orchestrator has no copy or does not respond.
    pub(super) destination: Option<v1::Destination>,
    /// The reason why the spec is not in effect.
    pub(super) problem: Option<Problem>,
    /// A message for each name in `spec.filter` that matches nothing.
    pub(super) unknown: Vec<String>,
}

/// Checks that the cluster stored `spec.headers`. An older release silently ignores them.
pub(super) fn check_headers(
    spec: &AlertDestinationSpec,
    stored: &v1::Destination,
    target: &Target,
) -> Result<(), Problem> {
    if spec.headers.is_empty() || !stored.header_names.is_empty() {
        return Ok(());
    }
    let message = format!("{target} is too old to support spec.headers, so alerts are sent without them; upgrade it");
    Err(Problem::new(reason::ORCHESTRATOR_TOO_OLD, message))
}

/// Checks that the cluster stored `spec.roleArn`. An older release keeps using the access key.
pub(super) fn check_role(
    spec: &AlertDestinationSpec,
    stored: &v1::Destination,
    target: &Target,
) -> Result<(), Problem> {
    if spec.role_arn.is_none() || role_of(stored).is_some() {
        return Ok(());
    }
    Err(Problem::new(reason::ORCHESTRATOR_TOO_OLD, format!("{target} is too old to support spec.roleArn; upgrade it")))
}

fn role_of(destination: &v1::Destination) -> Option<&str> {
    destination.settings.as_ref()?.role_arn.as_deref()
}

/// Copies the destination's alert counts and URL origin into `status`. Also records which Orchestrator or Site holds
/// the destination.
pub(super) fn record(status: &mut AlertDestinationStatus, destination: &v1::Destination, target: &Target) {
    let v1::DestinationReceipt { due, delivered, pending, held_back, failed, uncounted_results } =
        destination.receipt.unwrap_or_default();
    status.receipt = Some(AlertReceipt {
        due: saturating_i64(due),
        delivered: saturating_i64(delivered),
        pending: saturating_i64(pending),
        held_back: saturating_i64(held_back),
        failed: saturating_i64(failed),
        uncounted_results: saturating_i64(uncounted_results),
    });
    status.origin = Some(destination.origin.clone());
    (status.orchestrator, status.site) = (target.orchestrator(), target.site());
    if destination.approved_location.is_some() {
        status.approved_corpus =
            destination.settings.as_ref().and_then(|it| it.filter.as_ref()?.corpora.first().cloned());
        status.approved_location.clone_from(&destination.approved_location);
    }
}

/// Returns the recorded location of the approval, unless an administrator has since chosen another corpus.
pub(super) fn approved_location(status: &AlertDestinationStatus, spec: &AlertDestinationSpec) -> Option<String> {
    status.approved_location.clone().filter(|_| status.approved_corpus.as_ref() == spec.filter.corpora.first())
}

pub(super) fn condition_updates(synced: &Synced, name: &str, is_paused: bool) -> Vec<ConditionUpdate> {
    let problem = synced.problem.clone().or_else(|| delivery_problem(synced.destination.as_ref()?, name));
    let origin = synced.destination.as_ref().map_or("", |destination| &destination.origin);
    let pause_message = "spec.paused is true, so alerts stay pending";
    let ready = match &problem {
        Some(problem) => problem.condition(Ready, false),
        None if is_paused => ConditionUpdate::yes(Ready, reason::PAUSED_BY_SPEC, pause_message),
        None => ConditionUpdate::yes(Ready, reason::AS_EXPECTED, format!("alerts are sent to {origin}")),
    };
    let degraded = match &problem {
        Some(problem) => problem.condition(Degraded, true),
        None => ConditionUpdate::no(Degraded, reason::AS_EXPECTED, ""),
    };
    let progressing = match is_transient(synced) {
        true => ConditionUpdate::yes(Progressing, reason::UNKNOWN, "waiting for the Orchestrator"),
        false => ConditionUpdate::no(Progressing, reason::AS_EXPECTED, ""),
    };
    let paused = match is_paused {
        true => ConditionUpdate::yes(Paused, reason::PAUSED_BY_SPEC, pause_message),
        false => ConditionUpdate::no(Paused, reason::AS_EXPECTED, ""),
    };
    let mut updates = vec![ready, progressing, degraded, paused];
    if !synced.unknown.is_empty() {
        updates.extend(health::warning(reason::REFERENCE_NOT_FOUND, truncate(&synced.unknown.join("; "))));
    }
    let delivery = synced.destination.as_ref().and_then(|destination| destination.status.as_ref());
    if let Some(status) = delivery.filter(|status| !status.warning.is_empty()) {
        updates.extend(health::warning(reason::DELIVERY_FAILING, truncate(&status.warning)));
    }
    updates
}

/// Returns whether the spec cannot be applied yet because the cluster is starting, overloaded or being upgraded.
pub(super) fn is_transient(synced: &Synced) -> bool {
    synced.problem.as_ref().is_some_and(|problem| is_temporary(problem.reason))
}

fn delivery_problem(destination: &v1::Destination, name: &str) -> Option<Problem> {
    let (status, origin) = (destination.status.as_ref()?, &destination.origin);
    if status.gone_at_ms.is_some() {
        let message = format!(
            "{origin} responded with 410 Gone, so alerts stay pending; change the URL, or set spec.paused to true and \
             back"
        );
        return Some(Problem::new(reason::RECEIVER_GONE, message));
    }
    match status.state() {
        DeliveryState::AwaitingApproval => {
            let cause = if status.error.is_empty() { String::new() } else { format!(": {}", truncate(&status.error)) };
            let role = role_of(destination).map(|arn| format!(" --role-arn {arn}")).unwrap_or_default();
            let message = format!(
                "nothing is sent until an administrator runs `dragnet alerts approve {name} {origin}{role}`{cause}"
            );
            Some(Problem::new(reason::NOT_APPROVED, message))
        }
        DeliveryState::Retrying => {
            let message = format!(
                "delivery to {origin} failed and will be retried: {}; check the receiver, spec.url or spec.urlFrom, \
                 and spec.secretFrom",
                truncate(&status.error)
            );
            Some(Problem::new(reason::DELIVERY_FAILING, message))
        }
        DeliveryState::Unspecified | DeliveryState::Paused | DeliveryState::CaughtUp | DeliveryState::Delivering => {
            None
        }
    }
}
