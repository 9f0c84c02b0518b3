//! The site controller's metrics. Each scrape rebuilds the metrics from the site's current health, so finished tenant
//! moves leave no stale time series.

use std::{fmt, sync::atomic::AtomicU64};

use prometheus_client::{
    encoding::text,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};
use site::{Health, Totals};

type Labels = Vec<(&'static str, String)>;

/// Appends the metrics to `output` in the OpenMetrics format.
pub(super) fn encode(output: &mut String, health: &Health) -> fmt::Result {
    let mut registry = Registry::with_prefix("dragnet_site");
    register_state(&mut registry, health);
    register_totals(&mut registry, &health.totals);
    text::encode(output, &registry)
}

fn register_state(registry: &mut Registry, health: &Health) {
    let label = |name, value: &dyn fmt::Display| vec![(name, value.to_string())];
    registry.register(
        "placement_readable",
        "1 if the placement exists and can be read",
        gauge(f64::from(health.is_placement_readable)),
    );
    registry.register(
        "problems",
        "Conditions that need an administrator, such as a cell that cannot join; the log describes each",
        gauge(health.problems.len() as f64),
    );
    registry.register(
        "cell_up",
        "1 if the cell responds and has joined the site",
        gauges(health.cells.iter().map(|(cell, error)| (label("cell", cell), f64::from(error.is_none())))),
    );
    registry.register(
        "move_age_seconds",
        "Time that an unfinished tenant move has spent in its current stage",
        gauges(health.moves.iter().map(|(tenant, open)| {
            let labels = [label("tenant", tenant), label("stage", &open.stage.as_str())];
            (labels.concat(), open.time_in_stage.as_secs_f64())
        })),
    );
    registry.register(
        "move_blocked",
        "1 while a tenant move is blocked by a failing step or check",
        gauges(health.moves.iter().map(|(tenant, open)| (label("tenant", tenant), f64::from(open.is_blocked)))),
    );
    registry.register(
        "tenant_unavailable",
        "1 for a tenant that no cell serves: handed off but not activated, suspended, or lost",
        gauges(health.unavailable.iter().map(|tenant| (label("tenant", tenant), 1.0))),
    );
    registry.register(
        "tenant_needs_spare_cell",
        "1 if the tenant needs a dedicated cell, but no spare cell is available",
        gauges(health.needs_spare_cell.iter().map(|tenant| (label("tenant", tenant), 1.0))),
    );
}

fn register_totals(registry: &mut Registry, totals: &Totals) {
    let moves = Family::<Labels, Counter>::default();
    for (outcome, count) in [("completed", totals.completed), ("aborted", totals.aborted)] {
        moves.get_or_create(&vec![("outcome", outcome.to_owned())]).inc_by(count);
    }
    registry.register("moves", "Moves that have ended, by outcome", moves);
    for (name, help, count) in [
        ("copied_objects", "Objects backfilled by ended moves, including those already at the target", totals.objects),
        ("copied_bytes", "Bytes backfilled by ended moves", totals.bytes),
    ] {
        let counter = Counter::<u64>::default();
        counter.inc_by(count);
        registry.register(name, help, counter);
    }
    registry.register(
        "last_fence_seconds",
        "Time for which the last completed move blocked the tenant's writes; 0 until a move completes",
        gauge(totals.last_fence.unwrap_or_default().as_secs_f64()),
    );
}

fn gauge(value: f64) -> Gauge<f64, AtomicU64> {
    let gauge = Gauge::default();
    gauge.set(value);
    gauge
}

fn gauges(samples: impl Iterator<Item = (Labels, f64)>) -> Family<Labels, Gauge<f64, AtomicU64>> {
    let family = Family::<Labels, Gauge<f64, AtomicU64>>::default();
    for (labels, value) in samples {
        family.get_or_create(&labels).set(value);
    }
    family
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use site::{MoveHealth, Stage};
    use types::Tenant;

    use super::*;

    fn scrape() -> String {
        let open = MoveHealth { stage: Stage::CuttingOver, time_in_stage: Duration::from_secs(7), is_blocked: true };
        let health = Health {
            cells: [("a".parse().unwrap(), None), ("b".parse().unwrap(), Some("stopped".to_owned()))].into(),
            moves: [(Tenant::default(), open)].into(),
            unavailable: [Tenant::default()].into(),
            needs_spare_cell: [Tenant::default()].into(),
            ..Health::default()
        };
        let mut output = String::new();
        encode(&mut output, &health).unwrap();
        output
    }

    #[test]
    fn stuck_move_and_stopped_cell_are_visible() {
        let scrape = scrape();
        for sample in [
            r#"dragnet_site_cell_up{cell="a"} 1"#,
            r#"dragnet_site_cell_up{cell="b"} 0"#,
            r#"dragnet_site_move_age_seconds{tenant="default",stage="cutting_over"} 7"#,
            r#"dragnet_site_move_blocked{tenant="default"} 1"#,
            r#"dragnet_site_moves_total{outcome="aborted"} 0"#,
        ] {
            assert!(scrape.contains(sample), "{sample} is not in {scrape}");
        }
    }

    #[test]
    fn metrics_are_documented() {
        testkit::metrics::assert_documented("site controller", &scrape());
    }
}
