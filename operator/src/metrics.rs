//! Prometheus metrics of the operator.
//!
//! The metric `resource_condition` is labelled with resource names, although that raises its cardinality. There are few
//! resources, and an alert is useful only if it names the affected resource.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use crd::Kind;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric as _, text::encode},
    metrics::{counter::Counter, family::Family, gauge::ConstGauge, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};
use tokio::time::Instant;
use types::Lock as _;

/// Histogram buckets for reconcile durations, in seconds. The smallest fits a no-op reconcile. The largest fits a
/// reconcile that waits for an orchestrator member.
const DURATION_BUCKETS: [f64; 11] = [0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0, 60.0];
/// Time without an update after which a condition's series is removed, to clean up after deletions that the watch
/// missed. It is over twice the resync interval, so the series of existing resources never expire.
const CONDITION_TTL: Duration = Duration::from_secs(1300);

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabels {
    kind: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct VerbLabels {
    verb: &'static str,
}

/// Labels of a condition's series: the resource's kind, namespace and name, and the condition type.
type ConditionLabels = [(&'static str, String); 4];

/// The operator's metrics. Clones are cheap and share their values.
#[derive(Clone, Debug)]
pub struct Metrics {
    is_leader: Gauge,
    missing_definitions: Gauge,
    reconciles: Family<KindLabels, Counter>,
    errors: Family<KindLabels, Counter>,
    seconds: Family<KindLabels, Histogram>,
    requests: Family<VerbLabels, Counter>,
    conditions: Conditions,
    registry: Arc<Mutex<Registry>>,
}

#[derive(Clone, Debug, Default)]
struct Conditions(Arc<Mutex<BTreeMap<ConditionLabels, (bool, Instant)>>>);

impl Default for Metrics {
    fn default() -> Self {
        let metrics = Self {
            is_leader: Gauge::default(),
            missing_definitions: Gauge::default(),
            reconciles: Family::default(),
            errors: Family::default(),
            seconds: Family::new_with_constructor(|| Histogram::new(DURATION_BUCKETS)),
            requests: Family::default(),
            conditions: Conditions::default(),
            registry: Arc::default(),
        };
        metrics.register();
        metrics
    }
}

impl Metrics {
    fn register(&self) {
        let mut registry = self.registry.locked();
        registry.register(
            "dragnet_operator_is_leader",
            "1 if this replica is the leader, and 0 if it is on standby",
            self.is_leader.clone(),
        );
        registry.register(
            "dragnet_operator_missing_definitions",
            "Number of Dragnet CRDs that are not installed or are older than the operator",
            self.missing_definitions.clone(),
        );
        registry.register("dragnet_operator_reconciles", "Reconciles, including failed ones", self.reconciles.clone());
        registry.register(
            "dragnet_operator_reconcile_errors",
            "Failed reconciles, excluding write conflicts",
            self.errors.clone(),
        );
        registry.register("dragnet_operator_reconcile_seconds", "Duration of a reconcile", self.seconds.clone());
        registry.register(
            "dragnet_operator_api_requests",
            "Requests that controllers sent to the Kubernetes API server, excluding watches",
            self.requests.clone(),
        );
        registry.register_collector(Box::new(self.conditions.clone()));
    }

    pub fn set_leader(&self, is_leader: bool) {
        self.is_leader.set(is_leader.into());
    }

    pub fn set_missing_crds(&self, kinds: usize) {
        self.missing_definitions.set(i64::try_from(kinds).unwrap_or(i64::MAX));
    }

    /// Records a reconcile.
    pub fn record_reconcile(&self, kind: Kind, duration: Duration) {
        self.reconciles.get_or_create(&KindLabels { kind: kind.as_str() }).inc();
        self.seconds.get_or_create(&KindLabels { kind: kind.as_str() }).observe(duration.as_secs_f64());
    }

    pub fn record_error(&self, kind: Kind) {
        self.errors.get_or_create(&KindLabels { kind: kind.as_str() }).inc();
    }

    /// Counts a request to the API server.
    pub fn request(&self, verb: &'static str) {
        self.requests.get_or_create(&VerbLabels { verb }).inc();
    }

    /// Sets a condition's series. If `is_true` is `None` (unknown), the series is removed so that it raises no alert.
    pub fn set_condition(&self, kind: Kind, namespace: &str, name: &str, condition: &str, is_true: Option<bool>) {
        let labels = [
            ("kind", kind.as_str().to_owned()),
            ("namespace", namespace.to_owned()),
            ("name", name.to_owned()),
            ("type", condition.to_owned()),
        ];
        let mut conditions = self.conditions.0.locked();
        match is_true {
            Some(is_true) => {
                conditions.insert(labels, (is_true, Instant::now()));
            }
            None => {
                conditions.remove(&labels);
            }
        }
    }

    /// Removes the series of a deleted resource.
    pub fn remove_resource(&self, kind: Kind, namespace: &str, name: &str) {
        let mut conditions = self.conditions.0.locked();
        conditions.retain(|[of, within, named, _type], _| {
            (of.1.as_str(), within.1.as_str(), named.1.as_str()) != (kind.as_str(), namespace, name)
        });
    }

    /// Appends all metrics to `text` in the OpenMetrics text format.
    pub fn encode(&self, text: &mut String) -> std::fmt::Result {
        encode(text, &self.registry.locked())
    }
}

impl Conditions {
    /// Removes expired series.
    fn remove_expired(&self, now: Instant) {
        let mut conditions = self.0.locked();
        conditions.retain(|_, (_, updated_at)| now.saturating_duration_since(*updated_at) < CONDITION_TTL);
    }
}

impl Collector for Conditions {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        self.remove_expired(Instant::now());
        let conditions = self.0.locked();
        let help = "Status of a resource's condition: 1 if True, 0 if False, and absent while Unknown.";
        let mut family = encoder.encode_descriptor(
            "dragnet_operator_resource_condition",
            help,
            None,
            prometheus_client::metrics::MetricType::Gauge,
        )?;
        for (labels, (is_true, _)) in conditions.iter() {
            let gauge = ConstGauge::new(i64::from(*is_true));
            gauge.encode(family.encode_family(labels)?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scrape(metrics: &Metrics) -> String {
        let mut text = String::new();
        metrics.encode(&mut text).unwrap();
        text
    }

    #[test]
    fn stale_condition_series_expire() {
        let metrics = Metrics::default();
        metrics.set_condition(Kind::Corpus, "n", "x", "Ready", Some(true));
        let line = r#"dragnet_operator_resource_condition{kind="Corpus",namespace="n",name="x",type="Ready"} 1"#;
        assert!(scrape(&metrics).contains(line), "{}", scrape(&metrics));
        metrics.conditions.remove_expired(Instant::now() + CONDITION_TTL);
        assert!(!scrape(&metrics).contains("name=\"x\""));
    }

    #[test]
    fn deleted_resource_loses_its_series() {
        let metrics = Metrics::default();
        for (kind, namespace) in [(Kind::Orchestrator, "red"), (Kind::Orchestrator, "blue"), (Kind::ScanWorker, "red")]
        {
            metrics.set_condition(kind, namespace, "main", "Ready", Some(false));
            metrics.set_condition(kind, namespace, "main", "Degraded", Some(true));
        }
        metrics.remove_resource(Kind::Orchestrator, "red", "main");
        let text = scrape(&metrics);
        assert!(!text.contains(r#"kind="Orchestrator",namespace="red""#), "{text}");
        assert_eq!(text.matches("name=\"main\"").count(), 4, "other resources keep their series: {text}");
    }

    #[test]
    fn every_metric_is_documented() {
        let metrics = Metrics::default();
        metrics.record_reconcile(Kind::Corpus, Duration::from_millis(5));
        metrics.record_error(Kind::Corpus);
        metrics.request("get");
        metrics.set_condition(Kind::Corpus, "n", "x", "Ready", Some(true));
        testkit::metrics::assert_documented("operator", &scrape(&metrics));
    }

    #[test]
    fn counters_are_labelled() {
        let metrics = Metrics::default();
        metrics.record_reconcile(Kind::ScanWorker, Duration::from_millis(5));
        metrics.request("apply");
        let text = scrape(&metrics);
        assert!(text.contains(r#"dragnet_operator_reconciles_total{kind="ScanWorker"} 1"#), "{text}");
        assert!(text.contains(r#"dragnet_operator_api_requests_total{verb="apply"} 1"#), "{text}");
    }
}
