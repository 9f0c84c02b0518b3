//! `dragnet up --cells`: starts and stops the processes of a local site.
//!
//! ```text
//! an orchestrator per cell ──► controller, router ──► kv-servers ──► a scan-worker per cell
//! ```
//!
//! The router takes the port that a cluster's first orchestrator would have. All cells share the key-value servers.

mod file;
mod settings;

use std::{ffi::OsString, time::Duration};

use anyhow::Result;
use protocol::v1;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(crate) use self::settings::{CellCounts, LocalCell, MAX_CELLS};
use super::{
    cluster::{ClusterConfig, POLL_INTERVAL, member_status, wait_ready, wait_worker},
    group::ProcessGroup,
    kv::{self, KvConfig},
    layout::Settings,
    metrics::MetricsPort,
    process::ProcessSpec,
    specs::{self, Member, StartMode, Worker},
};

const ROUTER: &str = "router";
const CONTROLLER: &str = "controller";
/// Shutdown grace period for the router and the controller, which keep no state.
const GRACE_PERIOD: Duration = Duration::from_secs(15);
/// Time to wait for existing cells to become ready. After this time, the site starts without the remaining cells.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(20);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts all processes, and returns once the router can serve tenants.
pub(super) async fn start(config: &mut ClusterConfig, processes: &mut ProcessGroup) -> Result<()> {
    file::update(&config.layout, &config.settings.local_cells())?;
    let ready_cells = start_cells(config, processes).await?;

    let layout = &config.layout;
    let spec = |name: &str, program, args: &[OsString], metrics| {
        let args = [args, &["--site".into(), layout.site_file().into()]].concat();
        ProcessSpec { name: name.to_owned(), program, args, log: layout.log(name), grace_period: GRACE_PERIOD, metrics }
    };
    let address = config.settings.addresses().remove(0);
    let router_args = ["--listen".into(), (&address).into(), "--local-auth".into(), layout.objects().into()];
    processes.spawn(spec(
        CONTROLLER,
        "site",
        &["control".into()],
        MetricsPort::private("DRAGNET_METRICS_LISTEN", layout)?,
    ));
    processes.spawn(spec(ROUTER, "router", &router_args, MetricsPort::private("DRAGNET_HTTP_LISTEN", layout)?));
    specs::kv_servers(config)?.into_iter().for_each(|spec| processes.spawn(spec));
    for cell in config.settings.local_cells() {
        let (home, addresses) = (&layout.cell(&cell.name), &[cell.address()]);
        let worker = Worker { name: worker_name(&cell), home, index: cell.index, addresses };
        processes.spawn(specs::worker(config, worker)?);
    }

    for cell in &ready_cells {
        processes.wait_for(wait_worker(vec![cell.address()]), &worker_name(cell)).await?;
    }
    processes.wait_for(wait_routed(&address, ready_cells.len()), ROUTER).await?;
    processes.wait_for(wait_joined(&address, &ready_cells), CONTROLLER).await
}

/// Starts each cell's orchestrator, and bootstraps the cells that are new. Returns the cells that are ready.
async fn start_cells(config: &mut ClusterConfig, processes: &mut ProcessGroup) -> Result<Vec<LocalCell>> {
    // Save the cell count and lock in the port first, so that a cell is started again if its bootstrap is interrupted.
    config.settings.bootstrapped = true;
    let ClusterConfig { layout, settings, .. } = &*config;
    layout.save(settings)?;
    let cells = settings.local_cells();
    for cell in &cells {
        let (home, addresses) = (&layout.cell(&cell.name), &[cell.address()]);
        let mode = if cell.is_bootstrapped { StartMode::Join } else { StartMode::Bootstrap };
        let member = Member { name: orchestrator_name(cell), home, number: 1, addresses };
        processes.spawn(specs::orchestrator(config, member, mode)?);
    }
    let (deadline, mut ready_cells) = (Instant::now() + STRAGGLER_TIMEOUT, Vec::new());
    for cell in cells {
        let name = orchestrator_name(&cell);
        let ready = processes.wait_for(wait_ready(vec![cell.address()]), &name);
        if cell.is_bootstrapped {
            let Ok(ready) = timeout_at(deadline.max(Instant::now() + REQUEST_TIMEOUT), ready).await else {
                let (cell, log) = (&cell.name, layout.log(&name));
                processes.report(&format!("cell {cell} is not ready; continuing without it. See {}", log.display()));
                continue;
            };
            ready?;
        } else {
            ready.await?;
        }
        ready_cells.push(cell);
    }
    config.settings.mark_cells_bootstrapped();
    config.layout.save(&config.settings)?;
    Ok(ready_cells)
}

/// Waits until the site controller has added `cells` to the placement, which records the site's cells and their
/// tenants.
async fn wait_joined(router: &str, cells: &[LocalCell]) {
    let have_joined = async || {
        let channel = protocol::client::channel(router).ok()?;
        let response = timeout(REQUEST_TIMEOUT, channel.send(v1::ListTenantsRequest::default()));
        let listed = response.await.ok()?.ok()?.into_inner().cells;
        Some(cells.iter().all(|cell| listed.iter().any(|it| it.name == cell.name && it.error.is_empty())))
    };
    while have_joined().await != Some(true) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the router reports at least as many worker sessions as there are cells.
async fn wait_routed(address: &str, cells: usize) {
    while !member_status(address).await.is_ok_and(|status| status.sessions as usize >= cells) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Stops the site's processes. The orchestrators stop last, after the processes that connect to them.
pub(super) async fn stop(config: &ClusterConfig, processes: &ProcessGroup) {
    let cells = config.settings.local_cells();
    processes.stop(&[ROUTER.to_owned(), CONTROLLER.to_owned()]).await;
    processes.stop(&cells.iter().map(worker_name).collect::<Vec<_>>()).await;
    processes.stop(&(1..=config.kv.servers()).map(kv::server_name).collect::<Vec<_>>()).await;
    processes.stop(&cells.iter().map(orchestrator_name).collect::<Vec<_>>()).await;
}

/// Returns the ports of the cells' orchestrators and workers.
pub(super) fn ports(settings: &Settings, kv: &KvConfig) -> Vec<u16> {
    let ports = |cell: LocalCell| [Some(cell.port), kv.metrics_port(cell.index)];
    settings.local_cells().into_iter().flat_map(ports).flatten().collect()
}

/// Returns suggested commands for a site, or none for a standalone cluster.
pub(super) fn hints(cells: &[LocalCell]) -> Vec<String> {
    let Some(last) = cells.last() else { return Vec::new() };
    let mut hints = vec!["dragnet tenant list                     show the cell of each tenant".to_owned()];
    if cells.len() > 1 {
        hints.push(format!("dragnet tenant move default --to {}      move a tenant while it is in use", last.name));
    }
    hints
}

fn orchestrator_name(cell: &LocalCell) -> String {
    format!("orchestrator-{}", cell.name)
}

fn worker_name(cell: &LocalCell) -> String {
    format!("scan-worker-{}", cell.name)
}
