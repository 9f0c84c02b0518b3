//! Metrics for alert destinations: delivery counts and status. Only the leader exports these metrics.

use std::{collections::BTreeMap, fmt};

use ::alerts::Status;
use scheduling::State;
use types::Timestamp;

use super::{MetricWriter, limit_names};
use crate::node::Node;

/// The metric values of one destination, or the combined values of all destinations labelled `other`.
#[derive(Default)]
struct Sample {
    /// The numbers of delivered, pending, held-back and failed alerts.
    receipt: [u64; 4],
    uncounted_results: u64,
    delay_seconds: u64,
    failures: u64,
    is_any_unpaused: bool,
}

const STATES: [&str; 4] = ["delivered", "pending", "held_back", "failed"];

impl Sample {
    fn add(&mut self, status: &Status, is_paused: bool, now: Timestamp) {
        let receipt = [status.delivered, status.pending, status.held_back, status.failed];
        self.receipt = std::array::from_fn(|state| self.receipt[state].saturating_add(receipt[state]));
        self.uncounted_results += status.uncounted_entries;
        let delay_ms = status.oldest_pending.map_or(0, |at| now.0.saturating_sub(at.0));
        self.delay_seconds = self.delay_seconds.max(delay_ms / 1000);
        self.failures = self.failures.max(status.failure.as_ref().map_or(0, |failure| failure.attempts.into()));
        self.is_any_unpaused |= !is_paused;
    }
}

pub(super) fn encode(node: &Node, state: &State, out: &mut MetricWriter<'_>) -> fmt::Result {
    let now = node.replica.view.time();
    let mut samples: BTreeMap<_, Sample> = BTreeMap::new();
    let served = state.destinations().filter(|(key, _)| state.check_write(&key.tenant).is_ok());
    for (index, (key, destination)) in served.enumerate() {
        let sample = samples.entry(limit_names(index, &key.tenant, &key.name)).or_default();
        sample.add(&node.alerts.status(&key), destination.spec.paused, now);
    }

    let mut by_state = Vec::new();
    for ((tenant, name), sample) in &samples {
        let labels = |state| [("tenant", tenant.as_str()), ("destination", name.as_str()), ("state", state)];
        by_state.extend(STATES.into_iter().map(labels).zip(sample.receipt));
    }
    out.family("alerts", "Alerts of a destination, by state: delivered, pending, held_back or failed", &by_state)?;

    let mut family = |name: &str, help: &str, value: fn(&Sample) -> u64| {
        let series: Vec<_> = samples
            .iter()
            .map(|((tenant, name), it)| ([("tenant", tenant.as_str()), ("destination", name.as_str())], value(it)))
            .collect();
        out.family(name, help, &series)
    };
    let help = "Alerts that passed the filter of a destination; the sum of all states";
    family("alerts_due", help, |sample| sample.receipt.into_iter().fold(0, u64::saturating_add))?;
    let help = "Scan results whose alerts are not yet included in the due and pending counts";
    family("alert_uncounted_results", help, |sample| sample.uncounted_results)?;
    let help = "Age of the oldest scan result with pending alerts, or 0 if there is none";
    family("alert_delay_seconds", help, |sample| sample.delay_seconds)?;
    family("alert_delivery_failures", "Consecutive failed attempts to deliver alerts", |sample| sample.failures)?;
    let help = "1 if a destination is paused, otherwise 0";
    family("alert_destination_paused", help, |sample| u64::from(!sample.is_any_unpaused))
}
