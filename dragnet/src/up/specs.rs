//! Builds the command lines of child processes. Local clusters and local sites share this module.

use std::{ffi::OsString, time::Duration};

use anyhow::Result;

use super::{cluster::ClusterConfig, kv, layout::Layout, metrics::MetricsPort, process::ProcessSpec};

/// Shutdown grace period for the worker, which commits or returns its jobs within 20 s.
const WORKER_GRACE_PERIOD: Duration = Duration::from_secs(25);
/// Shutdown grace period for a member, which transfers leadership and closes its log within 10 s.
const ORCHESTRATOR_GRACE_PERIOD: Duration = Duration::from_secs(15);
/// Shutdown grace period for a key-value server, which finishes its requests within 10 s.
const KV_SERVER_GRACE_PERIOD: Duration = Duration::from_secs(15);
/// The display name of the only worker of a cluster or cell.
pub(crate) const WORKER_NAME: &str = "local";

/// Specifies whether a new member bootstraps a cluster or joins one. A member that already has a node ID ignores this
/// setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StartMode {
    Bootstrap,
    Join,
}

/// An orchestrator of a cluster or cell.
pub(super) struct Member<'a> {
    /// The name of the process.
    pub(super) name: String,
    /// The directory of the cluster or cell.
    pub(super) home: &'a Layout,
    /// The position in `addresses`, counting from 1.
    pub(super) number: u16,
    pub(super) addresses: &'a [String],
}

/// The worker of a cluster or cell.
pub(super) struct Worker<'a> {
    /// The name of the process.
    pub(super) name: String,
    /// The directory of the cluster or cell.
    pub(super) home: &'a Layout,
    /// The position among this machine's workers, counting from 0.
    pub(super) index: u16,
    /// The addresses of its orchestrators.
    pub(super) addresses: &'a [String],
}

pub(super) fn orchestrator(config: &ClusterConfig, member: Member<'_>, mode: StartMode) -> Result<ProcessSpec> {
    let ClusterConfig { layout, web_url, settings, .. } = config;
    let Member { name, home, number, addresses } = member;
    let own = &addresses[usize::from(number) - 1];
    let mut args: Vec<OsString> = Vec::new();
    let mut flag = |name: &str, value: OsString| args.extend([name.into(), value]);
    flag("--dir", home.orchestrator(number).into());
    flag("--listen", own.into());
    flag("--storage", settings.storage.clone().map_or_else(|| home.storage_url(), Ok)?.into());
    flag("--local-auth", layout.objects().into());
    flag("--keyring", layout.keyring().into());
    if let Some(ms) = settings.retention_ms {
        flag("--retention", format!("{ms}ms").into());
    }
    if let Some(url) = web_url {
        flag("--web-url", url.as_str().into());
    }
    match mode {
        StartMode::Bootstrap => args.push("--bootstrap".into()),
        StartMode::Join => {
            let others: Vec<_> = addresses.iter().filter(|address| *address != own).cloned().collect();
            // A single member has no peers to join and starts from its own data.
            let join = if others.is_empty() { own.clone() } else { others.join(",") };
            args.extend(["--join".into(), join.into()]);
        }
    }
    let log = layout.log(&name);
    let metrics = MetricsPort::private("DRAGNET_HTTP_LISTEN", layout)?;
    Ok(ProcessSpec { name, program: "orchestrator", args, log, grace_period: ORCHESTRATOR_GRACE_PERIOD, metrics })
}

/// Writes the topology file, and returns the process specifications of the key-value servers.
///
/// Startup does not need to wait for these servers, because scans that use a dataset wait until it is served.
pub(super) fn kv_servers(config: &ClusterConfig) -> Result<Vec<ProcessSpec>> {
    let ClusterConfig { layout, kv, .. } = config;
    kv.write_topology(layout)?;
    let spec = |(server, address)| {
        let name = kv::server_name(server + 1);
        let (args, log) = (kv.server_args(layout, server), layout.log(&name));
        let metrics = MetricsPort::public(address);
        ProcessSpec { name, program: "kv-server", args, log, grace_period: KV_SERVER_GRACE_PERIOD, metrics }
    };
    Ok((0_u16..).zip(kv.admin_addresses()).map(spec).collect())
}

pub(super) fn worker(config: &ClusterConfig, worker: Worker<'_>) -> Result<ProcessSpec> {
    let ClusterConfig { layout, settings, scanners, kv, web_url: _ } = config;
    let Worker { name, home, index, addresses } = worker;
    let mut args: Vec<OsString> = Vec::new();
    let mut flag = |name: &str, value: OsString| args.extend([name.into(), value]);
    flag("--orchestrators", addresses.join(",").into());
    flag("--exclude-dir", layout.root().into());
    // A corpus may be inside the data directory, as the uploads corpus is, but it must never expose a key or the state.
    let mut own_dirs = vec![layout.keyring(), layout.metrics(), layout.logs(), layout.objects(), layout.cells()];
    own_dirs.push(web::StateDir::of_local_cluster(layout.root()).path().into());
    own_dirs.extend((1..=settings.orchestrators).map(|member| layout.orchestrator(member)));
    own_dirs.extend((1..=kv::MAX_SERVERS).map(|server| layout.kv_server(server)));
    for dir in own_dirs {
        flag("--exclude-dir", dir.into());
    }
    // The flags above override the user's variable, so it becomes a flag too.
    let chosen = std::env::var_os("DRAGNET_EXCLUDE_DIR").filter(|dirs| !dirs.is_empty());
    for dir in chosen.into_iter().chain(super::web::tls_dir()) {
        flag("--exclude-dir", dir);
    }
    flag("--cache-dir", home.ruleset_cache().into());
    flag("--scanners", scanners.to_string().into());
    flag("--name", WORKER_NAME.into());
    if let Some(path) = &settings.archive_passwords {
        flag("--archive-passwords", path.into());
    }
    if let Some(path) = &settings.storage_profiles {
        flag("--storage-profiles", path.into());
    }
    let metrics = if let Some(port) = kv.metrics_port(index) {
        let address = format!("127.0.0.1:{port}");
        flag("--metrics-listen", address.as_str().into());
        flag("--local-auth", layout.objects().into());
        MetricsPort::public(address)
    } else {
        MetricsPort::private("DRAGNET_METRICS_LISTEN", layout)?
    };
    args.extend(kv.worker_args());
    args.extend(settings.dark_reads.worker_args(kv));
    let log = layout.log(&name);
    Ok(ProcessSpec { name, program: "scan-worker", args, log, grace_period: WORKER_GRACE_PERIOD, metrics })
}
