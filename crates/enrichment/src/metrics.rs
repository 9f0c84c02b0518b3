//! Metrics for dataset lookups.
//!
//! `server_left_alone` means that the server's circuit breaker is open.

use std::{sync::Arc, time::Duration};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::Counter,
        family::{Family, MetricConstructor},
        gauge::Gauge,
        histogram::Histogram,
    },
    registry::Registry,
};
use types::Name;

use crate::{Answer, Lookup, Reason};

/// Upper bounds of the latency buckets in seconds, from a local lookup up to a long timeout.
const BUCKETS: [f64; 12] = [0.000_25, 0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 2.0, 10.0];

/// Metrics for all datasets. Clones are cheap and share the same counters.
///
/// The counters count keys. When no lookup is in progress, `lookups = hits + misses + unavailable`.
#[derive(Clone, Debug)]
pub struct Metrics {
    lookups: Family<Labels, Counter>,
    hits: Family<Labels, Counter>,
    misses: Family<Labels, Counter>,
    unavailable: Family<ReasonLabels, Counter>,
    latency: Family<Labels, Histogram, Buckets>,
    circuit_open: Family<ServerLabels, Gauge>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct Labels {
    dataset: String,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct ReasonLabels {
    dataset: String,
    reason: &'static str,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct ServerLabels {
    dataset: String,
    server: String,
}

#[derive(Clone, Debug)]
pub(crate) struct Buckets;

impl MetricConstructor<Histogram> for Buckets {
    fn new_metric(&self) -> Histogram {
        Histogram::new(BUCKETS)
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            lookups: Family::default(),
            hits: Family::default(),
            misses: Family::default(),
            unavailable: Family::default(),
            latency: Family::new_with_constructor(Buckets),
            circuit_open: Family::default(),
        }
    }
}

impl Metrics {
    /// Registers the metrics. `registry` must already have the product's prefix.
    pub fn register(&self, registry: &mut Registry) {
        let Self { lookups, hits, misses, unavailable, latency, circuit_open } = self;
        let registry = registry.sub_registry_with_prefix("enrichment");
        registry.register("lookups", "Keys looked up in a dataset", lookups.clone());
        registry.register("hits", "Keys found in a dataset", hits.clone());
        registry.register("misses", "Keys not found in a dataset", misses.clone());
        registry.register("unavailable", "Keys that could not be looked up, by reason", unavailable.clone());
        registry.register(
            "lookup_seconds",
            "Duration of one lookup, which covers at most one segment's files",
            latency.clone(),
        );
        registry.register("server_left_alone", "1 while the server's circuit breaker is open", circuit_open.clone());
    }

    pub(crate) fn record_lookup(&self, dataset: &Name, answers: &[Answer], elapsed: Duration) {
        let labels = Labels { dataset: dataset.to_string() };
        let results = || answers.iter().map(|answer| &answer.lookup);
        let count = |predicate: fn(&Lookup) -> bool| results().filter(|result| predicate(result)).count() as u64;
        self.lookups.get_or_create(&labels).inc_by(answers.len() as u64);
        self.hits.get_or_create(&labels).inc_by(count(|result| matches!(result, Lookup::Found { .. })));
        self.misses.get_or_create(&labels).inc_by(count(|result| matches!(result, Lookup::Missing { .. })));
        for result in results() {
            if let Lookup::Unavailable(reason) = result {
                self.unavailable.get_or_create(&reason_labels(dataset, reason)).inc();
            }
        }
        self.latency.get_or_create(&labels).observe(elapsed.as_secs_f64());
    }

    pub(crate) fn set_circuit_open(&self, dataset: &Name, server: &Arc<str>, circuit_open: bool) {
        let labels = ServerLabels { dataset: dataset.to_string(), server: server.to_string() };
        self.circuit_open.get_or_create(&labels).set(circuit_open.into());
    }

    /// Removes the time series of a server that is no longer used.
    pub(crate) fn remove_server(&self, dataset: &Name, server: &Arc<str>) {
        self.circuit_open.remove(&ServerLabels { dataset: dataset.to_string(), server: server.to_string() });
    }

    /// Returns a dataset's cumulative key counts.
    pub fn counts(&self, dataset: &Name) -> Counts {
        let labels = Labels { dataset: dataset.to_string() };
        let (lookups, hits) = (self.lookups.get_or_create(&labels).get(), self.hits.get_or_create(&labels).get());
        let misses = self.misses.get_or_create(&labels).get();
        Counts { lookups, hits, misses, unavailable: lookups.saturating_sub(hits + misses) }
    }
}

/// Cumulative counts of the keys looked up in one dataset. See [`Metrics::counts`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    pub lookups: u64,
    pub hits: u64,
    pub misses: u64,
    pub unavailable: u64,
}

fn reason_labels(dataset: &Name, reason: &Reason) -> ReasonLabels {
    ReasonLabels { dataset: dataset.to_string(), reason: reason.label() }
}
