//! The web server's metrics.

use std::{fmt, time::Duration};

use axum::http::StatusCode;
use prometheus_client::{
    encoding::text::encode,
    metrics::{
        counter::{ConstCounter, Counter},
        family::Family,
        gauge::ConstGauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};
use service::budget::{self, Usage};

type Labels<const N: usize> = [(&'static str, String); N];

pub(crate) struct Metrics {
    requests: Family<Labels<2>, Counter>,
    durations: Family<Labels<1>, Histogram, fn() -> Histogram>,
}

impl Default for Metrics {
    fn default() -> Self {
        // From 1 ms to 16 s.
        let histogram: fn() -> Histogram = || Histogram::new(exponential_buckets(0.001, 4.0, 8));
        Self { requests: Family::default(), durations: Family::new_with_constructor(histogram) }
    }
}

impl Metrics {
    /// Records a request in the metrics. `route` is the path template instead of the actual path, so that clients
    /// cannot create arbitrary label values.
    pub(crate) fn record_request(&self, route: &str, status: StatusCode, duration: Duration) {
        self.requests.get_or_create(&[("route", route.to_owned()), ("status", status.as_str().to_owned())]).inc();
        self.durations.get_or_create(&[("route", route.to_owned())]).observe(duration.as_secs_f64());
    }

    /// Appends all metrics to `text`.
    pub(crate) fn encode(&self, text: &mut String) -> fmt::Result {
        let mut registry = Registry::with_prefix("dragnet_web");
        registry.register("requests", "HTTP requests, by route and status", self.requests.clone());
        registry.register("request_duration_seconds", "Time until a response begins", self.durations.clone());
        let Usage { capacity, used, waiting, refused } = budget::process().usage();
        let gauge = |value: usize| ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
        registry.register("memory_budget_bytes", "Size of the memory budget", gauge(capacity));
        registry.register("memory_charged_bytes", "Memory that is charged to the budget", gauge(used));
        registry.register("memory_waiting", "Requests and indexing tasks that wait for memory", gauge(waiting));
        registry.register(
            "memory_refusals",
            "Requests that were refused for lack of memory",
            ConstCounter::new(refused),
        );
        encode(text, &registry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_documented() {
        let (metrics, mut text) = (Metrics::default(), String::new());
        metrics.record_request("/api/v1/session", StatusCode::OK, Duration::ZERO);
        metrics.encode(&mut text).unwrap();
        testkit::metrics::assert_documented("web", &text);
    }
}
