//! Starts and measures 3 local orchestrators. They join each other the same way as in `dragnet up`.

use std::path::PathBuf;

use anyhow::Result;

use crate::{
    launcher::{Join, LocalCluster, Options, Programs},
    measure::{self, Cpu, process_tree},
};

/// Starts a cluster and waits until all 3 members are voters. `identity` is the directory of a certificate that all
/// members share.
pub(crate) fn start(program: Option<PathBuf>, identity: Option<PathBuf>) -> Result<LocalCluster> {
    let mut cluster = LocalCluster::new(program.map_or(Programs::Built, Programs::Orchestrator), 3)?;
    cluster.join = Join::Others;
    // Disable object verification. Simulated workers write no objects, so all would be reported as lost.
    let mut options = Options::default().env("DRAGNET_VERIFY_OBJECTS_PER_S", "0");
    if let Some(identity) = identity {
        // Members use TLS with each other and with workers. Unmeasured control requests may use plaintext.
        options = options.flag("--access", "both").flag("--identity", identity);
    }
    cluster.start_members(options)?;
    Ok(cluster)
}

/// Returns the highest peak memory of any member, in MiB.
pub(crate) fn peak_memory(cluster: &LocalCluster) -> Result<f64> {
    cluster.member_pids().into_iter().try_fold(0.0, |highest, pid| Ok(measure::peak_memory(pid)?.max(highest)))
}

/// Returns the total CPU time of the members since they started.
pub(super) fn cpu(cluster: &LocalCluster) -> Result<Cpu> {
    let own = |pid| -> Result<Cpu> { Ok(process_tree(pid)?.values().map(|process| process.own).sum()) };
    cluster.member_pids().into_iter().map(own).sum()
}
