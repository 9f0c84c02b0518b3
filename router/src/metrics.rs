//! The router's metrics.

use std::{fmt, sync::atomic::AtomicU64, time::Duration};

use prometheus_client::{
    encoding::text::encode,
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};
use tonic::Code;

type MethodLabel = [(&'static str, &'static str); 1];

pub(crate) struct Metrics {
    requests: Family<[(&'static str, &'static str); 2], Counter>,
    durations: Family<MethodLabel, Histogram, fn() -> Histogram>,
    pub(crate) redirects: Counter,
}

impl Default for Metrics {
    fn default() -> Self {
        // From 0.25 ms to 16 s.
        let histogram: fn() -> Histogram = || Histogram::new(exponential_buckets(0.000_25, 4.0, 9));
        Self {
            requests: Family::default(),
            durations: Family::new_with_constructor(histogram),
            redirects: Counter::default(),
        }
    }
}

impl Metrics {
    pub(crate) fn record_request(&self, method: &'static str, code: Code, duration: Duration) {
        self.requests.get_or_create(&[("method", method), ("code", code_label(code))]).inc();
        self.durations.get_or_create(&[("method", method)]).observe(duration.as_secs_f64());
    }

    /// Appends all metrics to `text`. `cells` yields each cell's name and whether it is up.
    pub(crate) fn encode(
        &self,
        text: &mut String,
        cells: impl Iterator<Item = (String, bool)>,
        placement_age: Option<Duration>,
    ) -> fmt::Result {
        let mut registry = Registry::with_prefix("dragnet_router");
        registry.register("requests", "Calls, by method and initial gRPC status code", self.requests.clone());
        registry.register("request_duration_seconds", "Time until a call's response begins", self.durations.clone());
        registry.register("redirects", "Redirects from cells for tenants that have moved", self.redirects.clone());

        let up = Family::<[(&str, String); 1], Gauge>::default();
        for (cell, is_up) in cells {
            up.get_or_create(&[("cell", cell)]).set(is_up.into());
        }
        registry.register("cell_up", "1 if the cell's leader has responded in the last 3 s", up);
        if let Some(age) = placement_age {
            let gauge = Gauge::<f64, AtomicU64>::default();
            gauge.set(age.as_secs_f64());
            registry.register("placement_age_seconds", "Time since the placement was last read from storage", gauge);
        }
        encode(text, &registry)
    }
}

/// Returns the value of the label `code`.
fn code_label(code: Code) -> &'static str {
    match code {
        Code::Ok => "Ok",
        Code::Cancelled => "Cancelled",
        Code::Unknown => "Unknown",
        Code::InvalidArgument => "InvalidArgument",
        Code::DeadlineExceeded => "DeadlineExceeded",
        Code::NotFound => "NotFound",
        Code::AlreadyExists => "AlreadyExists",
        Code::PermissionDenied => "PermissionDenied",
        Code::ResourceExhausted => "ResourceExhausted",
        Code::FailedPrecondition => "FailedPrecondition",
        Code::Aborted => "Aborted",
        Code::OutOfRange => "OutOfRange",
        Code::Unimplemented => "Unimplemented",
        Code::Internal => "Internal",
        Code::Unavailable => "Unavailable",
        Code::DataLoss => "DataLoss",
        Code::Unauthenticated => "Unauthenticated",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_documented() {
        let (metrics, mut text) = (Metrics::default(), String::new());
        metrics.record_request("Scan/ListHunts", Code::Ok, Duration::ZERO);
        metrics.encode(&mut text, [("a".to_owned(), true)].into_iter(), Some(Duration::ZERO)).unwrap();
        testkit::metrics::assert_documented("router", &text);
    }

    #[test]
    fn status_codes_keep_their_labels() {
        let labels: Vec<_> = (0..=16).map(|number| code_label(Code::from_i32(number))).collect();
        assert_eq!(
            labels.join(" "),
            "Ok Cancelled Unknown InvalidArgument DeadlineExceeded NotFound AlreadyExists \
             PermissionDenied ResourceExhausted FailedPrecondition Aborted OutOfRange Unimplemented \
             Internal Unavailable DataLoss Unauthenticated"
        );
    }
}
