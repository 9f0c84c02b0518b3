//! Derives the ports of a local cluster from `--port`.
//!
//! ```text
//! +0..2     orchestrators, or the router          +30       metrics of all processes
//! +3..9     spare                                 +31       web server
//! +10..19   workers' metrics, with datasets       +32..39   cells
//! +20..29   key-value servers                     +40..49   their admin ports
//! ```
//!
//! A cluster on the default port has its web server on 7680 and its metrics on 7690, which all other clusters skip.
//! Orchestrators cannot skip a port, so a `--port` that would give them one of these is refused. The processes' own
//! HTTP ports are assigned by the kernel.

use std::ops::Range;

use cli::report::UsageError;

use super::{DEFAULT_PORT, layout::Settings, ports::ChosenPorts};

/// Number of consecutive ports that contain all those of a new cluster.
pub(super) const BLOCK_PORTS: u16 = 50;

const DEFAULT_WEB_PORT: u16 = 7680;
const DEFAULT_METRICS_PORT: u16 = 7690;

/// The ports of the orchestrators. A cluster with one can grow to 3.
const MEMBER_PORTS: u16 = 3;
/// Size of a range: up to 8 ports for servers or cells, and 2 for [`ChosenPorts`].
const RANGE_PORTS: u16 = 10;
const WORKER_OFFSET: u16 = 10;
const KV_CLIENT_OFFSET: u16 = 20;
/// The range of the metrics, the web server and the cells.
const FIXED_OFFSET: u16 = 30;
const KV_ADMIN_OFFSET: u16 = 40;
/// Offset of the first cell in a directory of release 0.7 or earlier.
const LEGACY_CELL_OFFSET: u16 = 50;
/// The ports that continue a range from which 3 were skipped. That takes both chosen ports, so only one range needs them.
const SPARE_OFFSETS: Range<u16> = 3..9;
/// The port that continues the range at [`FIXED_OFFSET`].
const FIXED_SPARE_OFFSETS: Range<u16> = 9..10;

/// The ports of one cluster. Indexes count from 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PortPlan {
    base: u16,
    /// `false` for a directory of release 0.7 or earlier, which keeps the ports that it had.
    is_compact: bool,
}

impl Settings {
    pub(crate) fn ports(&self) -> PortPlan {
        PortPlan { base: self.port, is_compact: self.compact_ports }
    }
}

/// Fails if the orchestrators of a new cluster at `base` would need a port of the default cluster.
pub(super) fn check_base(base: u16) -> Result<(), UsageError> {
    for (port, owner) in [(DEFAULT_WEB_PORT, "web UI"), (DEFAULT_METRICS_PORT, "metrics")] {
        if (base..base.saturating_add(MEMBER_PORTS)).contains(&port) {
            return Err(UsageError(format!(
                "--port {base} reserves port {port} for an orchestrator, but a cluster on the default port uses that \
                 for its {owner}; choose another one, for example --port {}",
                DEFAULT_PORT + 2 * BLOCK_PORTS
            )));
        }
    }
    Ok(())
}

impl PortPlan {
    /// Returns the plan of a new cluster whose first orchestrator listens on `base`.
    pub(super) fn new(base: u16) -> Self {
        Self { base, is_compact: true }
    }

    /// Returns the default of `--metrics-listen`.
    pub(super) fn metrics(self) -> u16 {
        if self.has_default_http_ports() { DEFAULT_METRICS_PORT } else { self.fixed(0) }
    }

    /// Returns the default of `--web-port`.
    pub(super) fn web(self) -> u16 {
        if self.has_default_http_ports() { DEFAULT_WEB_PORT } else { self.fixed(1) }
    }

    pub(super) fn cell(self, index: u16) -> u16 {
        if self.is_compact { self.fixed(2 + index) } else { self.base + LEGACY_CELL_OFFSET + index }
    }

    pub(super) fn worker_metrics(self, index: u16, chosen: ChosenPorts) -> u16 {
        self.nth(WORKER_OFFSET, SPARE_OFFSETS, index, chosen)
    }

    pub(super) fn kv_client(self, index: u16, chosen: ChosenPorts) -> u16 {
        self.nth(KV_CLIENT_OFFSET, SPARE_OFFSETS, index, chosen)
    }

    pub(super) fn kv_admin(self, index: u16, chosen: ChosenPorts) -> u16 {
        self.nth(KV_ADMIN_OFFSET, SPARE_OFFSETS, index, chosen)
    }

    fn has_default_http_ports(self) -> bool {
        !self.is_compact || self.base == DEFAULT_PORT
    }

    /// Returns a port that does not depend on the flags of one run, because a cell's address cannot change.
    fn fixed(self, index: u16) -> u16 {
        self.nth(FIXED_OFFSET, FIXED_SPARE_OFFSETS, index, ChosenPorts::default())
    }

    /// Returns the port at `index` among those of a range that neither the user nor the default cluster has taken.
    fn nth(self, offset: u16, spares: Range<u16>, index: u16, chosen: ChosenPorts) -> u16 {
        let is_reserved = |port| self.is_compact && [DEFAULT_WEB_PORT, DEFAULT_METRICS_PORT].contains(&port);
        let ports = (offset..offset + RANGE_PORTS).chain(spares).map(|offset| self.base + offset);
        let mut available = ports.filter(|port| !chosen.contains(*port) && !is_reserved(*port));
        available.nth(usize::from(index)).expect("the spare ports make up for those that are skipped")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::up::{kv::MAX_SERVERS, site::MAX_CELLS};

    const DEFAULT_HTTP_PORTS: [u16; 2] = [DEFAULT_METRICS_PORT, DEFAULT_WEB_PORT];

    /// Returns every port that follows from `--port` for the largest cluster and site, except those of the members.
    fn derived_ports(plan: PortPlan, chosen: ChosenPorts) -> Vec<u16> {
        let mut ports = vec![plan.metrics(), plan.web()];
        for cell in 0..MAX_CELLS {
            ports.extend([plan.cell(cell), plan.worker_metrics(cell, chosen)]);
        }
        for server in 0..MAX_SERVERS {
            ports.extend([plan.kv_client(server, chosen), plan.kv_admin(server, chosen)]);
        }
        ports
    }

    /// Asserts that a new cluster uses no port twice, and none that belongs to a cluster 50 or more ports away.
    fn assert_own_ports(base: u16, chosen: ChosenPorts) {
        let mut is_used = [false; BLOCK_PORTS as usize];
        // The members have the first 3 ports.
        is_used[..3].fill(true);
        for port in derived_ports(PortPlan::new(base), chosen) {
            if DEFAULT_HTTP_PORTS.contains(&port) {
                assert_eq!(base, DEFAULT_PORT, "{port} {chosen:?}");
                continue;
            }
            assert!((base..base + BLOCK_PORTS).contains(&port), "{base} {port} {chosen:?}");
            assert!(!std::mem::replace(&mut is_used[usize::from(port - base)], true), "{base} {port} {chosen:?}");
        }
    }

    #[test]
    fn every_new_cluster_stays_in_its_block() {
        let all_bases = (1..65_000).step_by(testkit::budget(97, 1));
        for base in all_bases.chain(7500..7800) {
            assert_own_ports(base, ChosenPorts::default());
        }
    }

    #[test]
    fn chosen_ports_push_no_port_out_of_the_block() {
        // These blocks have the default cluster's ports at each position within a range, and in each range.
        for base in (7641..=7650).chain([DEFAULT_PORT, 7655, 7665, 7676, 7677]) {
            for web in base..base + BLOCK_PORTS {
                for metrics in web..base + BLOCK_PORTS {
                    assert_own_ports(base, ChosenPorts { web: Some(web), metrics: Some(metrics) });
                }
            }
        }
    }

    #[test]
    fn exactly_the_ports_that_collide_with_the_default_cluster_are_refused() {
        let all_ports = |base: u16| -> BTreeSet<u16> {
            (base..base + 3).chain(derived_ports(PortPlan::new(base), ChosenPorts::default())).collect()
        };
        let default = all_ports(DEFAULT_PORT);
        for base in (7400..7900_u16).filter(|base| base.abs_diff(DEFAULT_PORT) >= BLOCK_PORTS) {
            let is_accepted = Settings::merge(None, Some(base), Some(1)).is_ok();
            assert_eq!(is_accepted, all_ports(base).is_disjoint(&default), "{base}");
        }
    }

    #[test]
    fn only_an_existing_cluster_may_have_a_port_of_the_default_cluster() {
        let error = Settings::merge(None, Some(7678), None).unwrap_err();
        assert!(error.is::<UsageError>() && error.to_string().contains("port 7680"), "{error}");
        let unstarted = Settings::merge(None, None, None).unwrap();
        Settings::merge(Some(unstarted.clone()), Some(7690), None).unwrap_err();
        let existing = Settings { port: 7690, bootstrapped: true, ..unstarted };
        Settings::merge(Some(existing), Some(7690), None).unwrap();
    }

    #[test]
    fn existing_directory_keeps_its_ports() {
        let stored = r#"{"format":1,"port":7660,"orchestrators":3,"bootstrapped":true}"#;
        let old = Settings::merge(serde_json::from_str(stored).unwrap(), None, None).unwrap().ports();
        let first_ports = |plan: PortPlan| {
            let chosen = ChosenPorts::default();
            let datasets = [plan.worker_metrics(0, chosen), plan.kv_client(0, chosen), plan.kv_admin(0, chosen)];
            (plan.metrics(), plan.web(), plan.cell(0), datasets)
        };
        assert_eq!(first_ports(old), (7690, 7680, 7710, [7670, 7680, 7700]));
        assert_eq!(first_ports(PortPlan::new(DEFAULT_PORT)), (7690, 7680, 7633, [7611, 7621, 7641]));
        assert_eq!(first_ports(PortPlan::new(7801)), (7831, 7832, 7833, [7811, 7821, 7841]));
    }
}
