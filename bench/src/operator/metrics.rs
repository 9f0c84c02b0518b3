//! Parses the operator's Prometheus metrics and its kubelet's resource statistics.

use std::collections::BTreeMap;

use serde_json::Value;

/// Sample values, keyed by name and labels as printed.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Metrics(BTreeMap<String, f64>);

const REQUESTS: &str = "dragnet_operator_api_requests_total";
const RECONCILES: &str = "dragnet_operator_reconcile_seconds_bucket";

impl Metrics {
    pub(super) fn parse(text: &str) -> Self {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let samples = lines.filter_map(|line| {
            // The format is `name{labels} value`, optionally followed by an exemplar.
            let end = line.find('}').map_or_else(|| line.find(' '), |brace| Some(brace + 1))?;
            let value = line.get(end..)?.split_whitespace().next()?.parse().ok()?;
            Some((line[..end].to_owned(), value))
        });
        Self(samples.collect())
    }

    fn samples_of(&self, name: &str) -> impl Iterator<Item = (&str, f64)> {
        let samples = self.0.iter().filter(move |(sample, _)| sample.split('{').next() == Some(name));
        samples.map(|(sample, value)| (sample.as_str(), *value))
    }

    /// Returns the total number of API server requests.
    pub(super) fn requests(&self) -> f64 {
        self.samples_of(REQUESTS).map(|(_, value)| value).sum()
    }

    pub(super) fn requests_by_verb(&self, before: &Self) -> String {
        let increase =
            self.samples_of(REQUESTS).map(|(sample, value)| (sample, value - before.0.get(sample).unwrap_or(&0.0)));
        let display = increase.filter(|(_, count)| *count > 0.0).map(|(sample, count)| format!("{count} {sample}"));
        display.collect::<Vec<_>>().join(", ")
    }

    /// Returns the p95 duration of the reconciles since `before`, in seconds. The value is rounded up to a histogram
    /// bucket boundary.
    pub(super) fn reconcile_p95_since(&self, before: &Self) -> Option<f64> {
        let mut by_bound: Vec<(f64, f64)> = Vec::new();
        for (sample, value) in self.samples_of(RECONCILES) {
            let bound = sample.split("le=\"").nth(1)?.split('"').next()?;
            let bound = if bound == "+Inf" { f64::INFINITY } else { bound.parse().ok()? };
            let increase = value - before.0.get(sample).unwrap_or(&0.0);
            match by_bound.iter_mut().find(|(known, _)| known.total_cmp(&bound).is_eq()) {
                Some((_, sum)) => *sum += increase,
                None => by_bound.push((bound, increase)),
            }
        }
        by_bound.sort_by(|one, other| one.0.total_cmp(&other.0));
        let all = by_bound.last()?.1;
        let bucket = by_bound.iter().find(|(_, below)| all > 0.0 && *below >= 0.95 * all)?;
        Some(bucket.0)
    }
}

/// The resource use of one pod.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Usage {
    pub(super) cpu_seconds: f64,
    pub(super) mebibytes: f64,
}

impl Usage {
    /// Parses a pod's entry in the kubelet's stats summary.
    pub(super) fn parse(pod: &Value) -> Option<Self> {
        let nanoseconds = pod["cpu"]["usageCoreNanoSeconds"].as_f64()?;
        let bytes = pod["memory"]["workingSetBytes"].as_f64()?;
        Some(Self { cpu_seconds: nanoseconds / 1e9, mebibytes: bytes / (1024.0 * 1024.0) })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const BEFORE: &str = "# TYPE dragnet_operator_api_requests counter
dragnet_operator_api_requests_total{verb=\"get\"} 5
dragnet_operator_api_requests_total{verb=\"patch\"} 2
dragnet_operator_reconcile_seconds_bucket{kind=\"Corpus\",le=\"0.1\"} 10
dragnet_operator_reconcile_seconds_bucket{kind=\"Corpus\",le=\"1.0\"} 10
dragnet_operator_reconcile_seconds_bucket{kind=\"Corpus\",le=\"+Inf\"} 10
";
    const AFTER: &str = "dragnet_operator_api_requests_total{verb=\"get\"} 15
dragnet_operator_api_requests_total{verb=\"patch\"} 6
dragnet_operator_reconcile_seconds_bucket{kind=\"Corpus\",le=\"0.1\"} 100
dragnet_operator_reconcile_seconds_bucket{kind=\"Corpus\",le=\"1.0\"} 110 # {trace_id=\"x\"} 0.5
dragnet_operator_reconcile_seconds_bucket{kind=\"Corpus\",le=\"+Inf\"} 110
";

    #[test]
    fn sums_requests_of_all_verbs() {
        let (before, after) = (Metrics::parse(BEFORE), Metrics::parse(AFTER));
        assert!((after.requests() - before.requests() - 14.0).abs() < f64::EPSILON);
    }

    #[test]
    fn percentile_covers_only_new_samples() {
        let p95 = Metrics::parse(AFTER).reconcile_p95_since(&Metrics::parse(BEFORE)).unwrap();
        assert!((p95 - 1.0).abs() < f64::EPSILON);
        assert_eq!(Metrics::parse(AFTER).reconcile_p95_since(&Metrics::parse(AFTER)), None);
    }

    #[test]
    fn usage_is_read_from_the_summary() {
        let pod =
            json!({ "cpu": { "usageCoreNanoSeconds": 1_500_000_000_u64 }, "memory": { "workingSetBytes": 1_048_576 } });
        assert_eq!(Usage::parse(&pod), Some(Usage { cpu_seconds: 1.5, mebibytes: 1.0 }));
    }
}
