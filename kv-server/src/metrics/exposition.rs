//! Sums the serving threads' metrics at scrape time and encodes them.

use std::{fmt, sync::Arc};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
    registry::Registry,
};

use super::{CloseReason, Metrics};
use crate::shared::Shared;

/// Registers the request and connection metrics with `registry`.
pub fn register(shared: Arc<Shared>, registry: &mut Registry) {
    registry.register_collector(Box::new(Exposition(shared)));
}

struct Exposition(Arc<Shared>);

impl fmt::Debug for Exposition {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Exposition")
    }
}

impl Collector for Exposition {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let metrics = &self.0.metrics;
        by_command(&mut encoder, metrics)?;
        batches(&mut encoder, metrics)?;
        let totals = metrics.totals();
        for (name, help, value) in [
            ("hits", "Key lookups that found a value", totals.hits),
            ("misses", "Key lookups that found no value", totals.misses),
            ("refused_mutations", "Write commands refused", totals.refused),
            ("error_replies", "Error replies sent", totals.errors),
            ("read_errors", "Reads that failed with a disk or RocksDB error", totals.read_errors),
            ("wrong_passwords", "Failed authentication attempts", totals.wrong_passwords),
            ("received_bytes", "Request bytes received", totals.bytes_in),
            ("sent_bytes", "Reply bytes sent", totals.bytes_out),
            ("connections", "Connections accepted", totals.connections),
            (
                "rejected_connections",
                "Connections rejected by the connection limit or local-user authentication",
                totals.rejected,
            ),
            ("waits", "Batches of requests that waited for the read pool", totals.waits),
            ("lost_log_lines", "Log lines dropped by the rate limit or a full queue", self.0.events.lost()),
        ] {
            counter(&mut encoder, name, help, value)?;
        }
        let name = "dragnet_kv_closed_connections";
        let mut family =
            encoder.encode_descriptor(name, "Connections closed by the server", None, MetricType::Counter)?;
        for reason in CloseReason::ALL {
            let labels = [("reason", reason.as_str())];
            ConstCounter::new(totals.closed[reason as usize]).encode(family.encode_family(&labels)?)?;
        }
        use std::sync::atomic::Ordering::Relaxed;
        gauge(&mut encoder, "open_connections", "Open connections", metrics.open.load(Relaxed))?;
        gauge(&mut encoder, "waiting", "Batches in the read pool or waiting for it", metrics.waiting.load(Relaxed))
    }
}

fn by_command(encoder: &mut DescriptorEncoder<'_>, metrics: &Metrics) -> fmt::Result {
    let histograms = metrics.histograms();
    let mut requests =
        encoder.encode_descriptor("dragnet_kv_requests", "Requests executed or refused", None, MetricType::Counter)?;
    for (command, histogram) in &histograms {
        let labels = [("command", *command)];
        ConstCounter::new(histogram.count()).encode(requests.encode_family(&labels)?)?;
    }
    let name = "dragnet_kv_request_seconds";
    let help = "Execution time per request, averaged over its batch";
    let mut seconds = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
    for (command, histogram) in &histograms {
        let labels = [("command", *command)];
        let mut metric = seconds.encode_family(&labels)?;
        metric.encode_histogram::<NoLabelSet>(histogram.seconds(), histogram.count(), &histogram.buckets(), None)?;
    }
    Ok(())
}

fn batches(encoder: &mut DescriptorEncoder<'_>, metrics: &Metrics) -> fmt::Result {
    let name = "dragnet_kv_batch_seconds";
    let help = "Latency of a batch of pipelined requests from receipt to reply, including queueing";
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
    let batches = metrics.batches();
    metric.encode_histogram::<NoLabelSet>(batches.seconds(), batches.count(), &batches.buckets(), None)
}

fn counter(encoder: &mut DescriptorEncoder<'_>, name: &str, help: &str, value: u64) -> fmt::Result {
    let name = format!("dragnet_kv_{name}");
    ConstCounter::new(value).encode(encoder.encode_descriptor(&name, help, None, MetricType::Counter)?)
}

fn gauge(encoder: &mut DescriptorEncoder<'_>, name: &str, help: &str, value: u64) -> fmt::Result {
    let name = format!("dragnet_kv_{name}");
    let value = i64::try_from(value).unwrap_or(i64::MAX);
    ConstGauge::new(value).encode(encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?)
}
