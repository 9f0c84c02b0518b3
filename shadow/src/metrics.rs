//! The proxy's own metrics. The comparison metrics are in [`enrichment::dark`].

use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};

/// The reason that a client was disconnected before its first request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rejection {
    MaxClients,
    CurrentUnreachable,
}

impl Rejection {
    fn labels(self) -> Labels {
        match self {
            Self::MaxClients => [("reason", "max_clients")],
            Self::CurrentUnreachable => [("reason", "current_unreachable")],
        }
    }
}

type Labels = [(&'static str, &'static str); 1];

#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) connections: Gauge,
    rejections: Family<Labels, Counter>,
    pub(crate) reads: Counter,
    pub(crate) bypassed_reads: Counter,
    pub(crate) live_reads: Counter,
    pub(crate) failed_live_reads: Counter,
    pub(crate) refused_writes: Counter,
}

impl Metrics {
    /// Registers the proxy's metrics. `registry` must already add Dragnet's prefix to metric names.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let Self { connections, rejections, reads, bypassed_reads, live_reads, failed_live_reads, refused_writes } =
            self;
        // A series must exist before its first increase for `rate` to see that increase.
        for reason in [Rejection::MaxClients, Rejection::CurrentUnreachable] {
            rejections.get_or_create(&reason.labels()).inc_by(0);
        }
        let registry = registry.sub_registry_with_prefix("shadow");
        registry.register("connections", "Open client connections", connections.clone());
        registry.register("rejected_connections", "Client connections rejected, by reason", rejections.clone());
        for (name, help, counter) in [
            ("reads", "GET and MGET commands received", reads),
            ("bypassed_reads", "Reads that were selected for the candidate but could not use it", bypassed_reads),
            ("live_reads", "Reads with at least one key that the candidate must answer", live_reads),
            ("failed_live_reads", "Live reads that failed because the candidate was unavailable", failed_live_reads),
            ("refused_writes", "Writes refused because the live percentage is above 0", refused_writes),
        ] {
            registry.register(name, help, counter.clone());
        }
    }

    pub(crate) fn count_rejection(&self, reason: Rejection) {
        self.rejections.get_or_create(&reason.labels()).inc();
    }
}
