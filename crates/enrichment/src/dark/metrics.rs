//! Metrics for dark reads.

use std::sync::atomic::AtomicU64;

use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};
use types::Name;

use super::{Side, comparison::Outcome};
use crate::metrics::Buckets;

/// The dataset's name and `N - 1` more labels.
type Labels<const N: usize> = [(&'static str, String); N];

/// Metrics for the dark reads of all datasets. Clones are cheap and share the same counters.
#[derive(Clone, Debug)]
pub struct Metrics {
    comparisons: Family<Labels<2>, Counter>,
    skewed: Family<Labels<2>, Counter>,
    dropped: Family<Labels<1>, Counter>,
    latency: Family<Labels<2>, Histogram, Buckets>,
    percent: Family<Labels<2>, Gauge<f64, AtomicU64>>,
    file_invalid: Gauge,
}

/// The time series of one dataset.
pub(super) struct Series {
    /// Indexed by [`Outcome`].
    pub(super) comparisons: [Counter; Outcome::ALL.len()],
    skewed: [(Outcome, Counter); Outcome::DIFFERENCES.len()],
    pub(super) dropped: Counter,
    /// Indexed by [`Side`].
    pub(super) latency: [Histogram; 2],
    pub(super) compare_percent: Gauge<f64, AtomicU64>,
    pub(super) live_percent: Gauge<f64, AtomicU64>,
}

impl Series {
    /// Counts a mismatch between sources that serve different dataset versions ([`Outcome::VersionSkew`]). The metric
    /// is labelled with `difference`, the outcome of comparing only the values.
    pub(super) fn count_skewed(&self, difference: Outcome) {
        if let Some((_, counter)) = self.skewed.iter().find(|(kind, _)| *kind == difference) {
            counter.inc();
        }
    }
}

/// Cumulative comparison results for one dataset. Each field counts the sampled keys with that result.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    pub equal: u64,
    pub different_value: u64,
    pub missing_in_current: u64,
    pub missing_in_candidate: u64,
    pub unavailable: u64,
    pub version_skew: u64,
    /// Keys that were not compared because the queue was full.
    pub dropped: u64,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            comparisons: Family::default(),
            skewed: Family::default(),
            dropped: Family::default(),
            latency: Family::new_with_constructor(Buckets),
            percent: Family::default(),
            file_invalid: Gauge::default(),
        }
    }
}

impl Metrics {
    /// Registers the metrics. `registry` must already have the product's prefix.
    pub fn register(&self, registry: &mut Registry) {
        let Self { comparisons, skewed, dropped, latency, percent, file_invalid } = self.clone();
        let registry = registry.sub_registry_with_prefix("dark_read");
        registry.register("comparisons", "Keys compared between the current source and the candidate", comparisons);
        registry.register("skewed", "Keys that differed during version skew, by kind of difference", skewed);
        registry.register("dropped", "Keys that were not compared because the queue was full", dropped);
        registry.register("lookup_seconds", "Duration of one lookup of one or more keys, by source", latency);
        registry.register("percent", "The compare and live percentages in effect", percent);
        registry.register("file_invalid", "1 while the dark-reads file is invalid and old values apply", file_invalid);
    }

    pub fn counts(&self, dataset: &Name) -> Counts {
        let Series { comparisons, dropped, .. } = self.series(dataset);
        let count = |outcome: Outcome| comparisons[outcome as usize].get();
        Counts {
            equal: count(Outcome::Equal),
            different_value: count(Outcome::DifferentValue),
            missing_in_current: count(Outcome::MissingInCurrent),
            missing_in_candidate: count(Outcome::MissingInCandidate),
            unavailable: count(Outcome::Unavailable),
            version_skew: count(Outcome::VersionSkew),
            dropped: dropped.get(),
        }
    }

    /// Returns all time series of a dataset. New series start at 0, because an alert on a counter's increase would
    /// otherwise miss the first mismatch.
    pub(super) fn series(&self, dataset: &Name) -> Series {
        let dataset = || ("dataset", dataset.to_string());
        let labels = |label, value: &str| [dataset(), (label, value.to_owned())];
        let comparisons = |outcome: Outcome| self.comparisons.get_or_create_owned(&labels("result", outcome.label()));
        let skewed = |kind: Outcome| (kind, self.skewed.get_or_create_owned(&labels("kind", kind.label())));
        let latency = |side: Side| self.latency.get_or_create_owned(&labels("source", side.label()));
        Series {
            comparisons: Outcome::ALL.map(comparisons),
            skewed: Outcome::DIFFERENCES.map(skewed),
            dropped: self.dropped.get_or_create_owned(&[dataset()]),
            latency: [Side::Current, Side::Candidate].map(latency),
            compare_percent: self.percent.get_or_create_owned(&labels("setting", "compare")),
            live_percent: self.percent.get_or_create_owned(&labels("setting", "live")),
        }
    }

    pub(super) fn set_file_invalid(&self, is_invalid: bool) {
        self.file_invalid.set(is_invalid.into());
    }
}
