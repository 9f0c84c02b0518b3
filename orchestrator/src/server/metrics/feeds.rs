//! Metrics for the status of rule feeds. Only the leader exports these metrics.

use std::{collections::BTreeMap, fmt};

use scheduling::State;

use super::{MetricWriter, limit_names};
use crate::node::Node;

/// The metric values of one feed. Feeds beyond the label cardinality limit share one sample, labelled `other`, which
/// holds their worst value for each metric.
struct Sample {
    failures: u64,
    is_blocked: bool,
    last_success_seconds: u64,
}

pub(super) fn encode(node: &Node, state: &State, out: &mut MetricWriter<'_>) -> fmt::Result {
    let mut samples = BTreeMap::new();
    let served = state.feeds().filter(|(key, _)| state.check_write(&key.tenant).is_ok());
    for (index, (key, feed)) in served.enumerate() {
        let best = Sample { failures: 0, is_blocked: false, last_success_seconds: u64::MAX };
        let sample = samples.entry(limit_names(index, &key.tenant, &key.name)).or_insert(best);
        let status = node.feeds.status(&key);
        sample.failures = sample.failures.max(status.failures.into());
        sample.is_blocked |= feed.blocked.is_some();
        let last_success_ms = status.last_success_at.map_or(0, |at| at.0);
        sample.last_success_seconds = sample.last_success_seconds.min(last_success_ms / 1000);
    }

    let mut family = |name: &str, help: &str, value: fn(&Sample) -> u64| {
        let series: Vec<_> = samples
            .iter()
            .map(|((tenant, name), it)| ([("tenant", tenant.as_str()), ("ruleset", name.as_str())], value(it)))
            .collect();
        out.family(name, help, &series)
    };
    family("feed_poll_failures", "Consecutive failed polls of a feed", |sample| sample.failures)?;
    let help = "1 if the newest revision of a feed is held or rejected, otherwise 0";
    family("feed_update_blocked", help, |sample| sample.is_blocked.into())?;
    let help = "Unix time of this leader's last successful poll of a feed, or 0 if there is none";
    family("feed_last_success_timestamp_seconds", help, |sample| sample.last_success_seconds)
}
