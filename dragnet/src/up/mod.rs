//! `dragnet up`: runs a local cluster in the foreground.
//!
//! ```text
//! ports free? ──► web ──► orchestrator 1 (bootstrap, once) ──► the others join ──► kv-servers ──► scan-worker
//! Ctrl-C ──► web ──► scan-worker drains ──► kv-servers ──► followers ──► leader  (a second Ctrl-C kills)
//! ```
//!
//! Each component is a separate process, as in a real cluster, so the others keep running if one is killed. State
//! persists across restarts. With `--cells`, the module `site` starts several clusters behind a router instead.

pub(crate) mod cluster;
mod crash_loop;
mod dark_reads;
mod group;
pub(crate) mod kv;
pub(crate) mod layout;
mod log;
mod metrics;
mod permissions;
mod port_plan;
mod ports;
mod process;
mod restore;
mod site;
mod specs;
mod storage;
pub(crate) mod web;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, anyhow};
use cli::{
    args::DEFAULT_CLUSTER,
    parse,
    render::{Out, Styled, eprint_styled, plural},
    report::UsageError,
    signals::StopSignals,
};
use outbound::Keyring;

pub(crate) use ports::{ChosenPorts, choose_base};
pub(crate) use process::StatusCallback;

use self::{
    cluster::{ClusterConfig, LocalCluster},
    kv::KvConfig,
    layout::{Layout, MEMBER_COUNTS, Settings},
    metrics::MetricsServer,
    web::{LocalWeb, WebAccess},
};

pub(crate) const DEFAULT_PORT: u16 = 7601;
/// The variable with the number of orchestrators of a new cluster. Unlike `--orchestrators`, it cannot conflict with an
/// existing cluster, so a service can always set it.
const DEFAULT_MEMBERS_VARIABLE: &str = "DRAGNET_DEFAULT_ORCHESTRATORS";
/// Maximum time that child processes take to finish their work and exit after `dragnet up` is killed.
const ORPHAN_DRAIN_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Starts orchestrators, a scan worker and the web UI. Ctrl-C stops them cleanly, and the next start continues with the \
same data. Everything listens on 127.0.0.1 only, unless DRAGNET_WEB_LISTEN gives the web UI another address; \
`dragnet web --help` names its other variables. The web UI requires a login link, and the other servers accept only \
your user and root. --group also allows a Unix group. Its members can then read any file that you can read.

Examples:
  dragnet up                                  3 orchestrators, and one scanner per core
  dragnet up --demo                           run a guided tour with a sample of this machine's files
  dragnet up --demo --corpus-dir /usr/sbin    run the tour on all files of a directory
  dragnet up --orchestrators 1 --scanners 2   a smaller cluster
  dragnet up --cells 2                        two cells behind a router, with tenants that can move
  dragnet up --dir /srv/dragnet --port 7801   a second cluster on the same machine
  dragnet up --storage s3://bucket/dragnet    keep rulesets and findings in a bucket
  dragnet up --restore file:///srv/backups    restore the newest backup in a directory
  dragnet up --retention 90d                  forget deleted files and old rules after 90 days
  dragnet up --group analysts                 also allow the members of a group
  dragnet up --dataset file:///srv/packages   serve a dataset for lookups by file hash
  dragnet up --kv packages=redis://kv:6379    use a dataset on an external Redis-compatible server")]
pub(crate) struct Args {
    /// Data directory [default: ~/.local/share/dragnet]
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Object storage for rulesets, manifests and findings, such as s3://BUCKET/PREFIX. Its endpoint and credentials
    /// come from the environment. Remembered across restarts, and cannot change [default: objects in the data
    /// directory]
    #[arg(long, value_name = "URL", conflicts_with_all = ["cells", "demo"])]
    pub(crate) storage: Option<String>,
    /// Create the cluster from the backup at this URL or path, or from the newest one under it. Needs the old cluster's
    /// --storage, or its `objects` in the data directory, and its `keyring`. Never replaces an existing cluster
    #[arg(long, value_name = "URL", conflicts_with_all = ["cells", "demo"])]
    pub(crate) restore: Option<String>,
    /// Number of orchestrators, 1 or 3; with 3 the cluster tolerates one failure. Remembered across restarts
    /// [default: DRAGNET_DEFAULT_ORCHESTRATORS, or else 3]
    #[arg(long, value_name = "N", value_parser = parse_member_count)]
    pub(crate) orchestrators: Option<u16>,
    /// Run a site of N cells behind a router, each with one orchestrator, one worker and its own storage. Remembered
    /// across restarts, and can be increased
    #[arg(long, value_name = "N", conflicts_with_all = ["orchestrators", "demo"])]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(site::MAX_CELLS)))]
    pub(crate) cells: Option<u16>,
    /// Number of files that a worker scans in parallel [default: one per core]
    #[arg(long, value_name = "N", value_parser = parse::scanners)]
    pub(crate) scanners: Option<std::num::NonZeroUsize>,
    /// Port of the first orchestrator, or of the router. The cluster uses up to 50 ports from this one [default: 7601]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..65_000))]
    pub(crate) port: Option<u16>,
    #[command(flatten)]
    pub(crate) web: web::Args,
    /// Dataset to serve locally for use by corpora: file:///DIR or s3://BUCKET/PREFIX. May be repeated. Remembered
    /// across restarts until others are given
    #[arg(long = "dataset", value_name = "URL")]
    pub(crate) datasets: Vec<String>,
    /// Number of key-value servers across which the datasets are sharded [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(kv::MAX_SERVERS)))]
    pub(crate) kv_servers: Option<u16>,
    /// Dataset on an external Redis-compatible server. May be repeated. Remembered like --dataset
    #[arg(long, value_name = "NAME=redis://HOST:PORT[,..][/DB][?prefix=P&cluster=true]", value_parser = parse_kv_source)]
    pub(crate) kv: Vec<String>,
    #[command(flatten)]
    pub(crate) dark_reads: dark_reads::Args,
    /// Clear the remembered datasets and their --kv-candidate sources
    #[arg(long, conflicts_with_all = ["datasets", "kv"])]
    pub(crate) no_datasets: bool,
    /// File with archive passwords, one per line. The password `infected` is always tried first. The file can be
    /// changed without a restart. Its path is remembered across restarts
    #[arg(long, value_name = "FILE", conflicts_with = "demo")]
    pub(crate) archive_passwords: Option<PathBuf>,
    /// Clear the remembered --archive-passwords file
    #[arg(long, conflicts_with_all = ["archive_passwords", "demo"])]
    pub(crate) no_archive_passwords: bool,
    /// YAML or JSON file that gives bucket prefixes their own region, endpoint and credentials, and names the tenants
    /// that may read them. The file can be changed without a restart. Its path is remembered across restarts
    #[arg(long, value_name = "FILE", conflicts_with = "demo")]
    pub(crate) storage_profiles: Option<PathBuf>,
    /// Clear the remembered --storage-profiles file
    #[arg(long, conflicts_with_all = ["storage_profiles", "demo"])]
    pub(crate) no_storage_profiles: bool,
    /// How long to keep obsolete data: the records and findings of deleted files, superseded ruleset versions, and the
    /// findings of retired rulesets. 0 keeps everything. Remembered across restarts [default: 0]
    #[arg(long, value_name = "DURATION", value_parser = parse_retention, conflicts_with = "demo")]
    pub(crate) retention: Option<Duration>,
    /// Also allow members of this Unix group to use the cluster. Remembered across restarts
    #[arg(long, value_name = "GROUP")]
    pub(crate) group: Option<String>,
    /// Revoke the access granted with --group
    #[arg(long, conflicts_with = "group")]
    pub(crate) no_group: bool,
    /// Run a guided demo that scans a sample of this machine's programs, investigates a fictional intrusion and kills
    /// the leader. In a terminal, it then serves the web UI until Ctrl-C
    #[arg(long)]
    pub(crate) demo: bool,
    /// Directory of rules and samples for the demo, laid out like `examples` in the source tree [default: the bundled
    /// rules]
    #[arg(long, value_name = "DIR", requires = "demo")]
    pub(crate) examples: Option<PathBuf>,
    /// Directory for the demo to scan completely. May be repeated [default: copies of up to 1,500 of this machine's
    /// programs and libraries, 128 MiB at most]
    #[arg(long = "corpus-dir", alias = "place", value_name = "DIR", requires = "demo")]
    pub(crate) corpus_dirs: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) metrics: metrics::Args,
}

fn parse_member_count(text: &str) -> Result<u16, String> {
    let members = text.parse().ok().filter(|members| MEMBER_COUNTS.contains(members));
    members.ok_or_else(|| "must be 1 or 3; 2 members have no majority if one fails".to_owned())
}

/// Returns the number of orchestrators that the environment sets for a new cluster.
fn default_member_count() -> Result<Option<u16>> {
    let Some(text) = std::env::var_os(DEFAULT_MEMBERS_VARIABLE).filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    match parse_member_count(&text.to_string_lossy()) {
        Ok(members) => Ok(Some(members)),
        Err(problem) => Err(anyhow!(UsageError(format!("{DEFAULT_MEMBERS_VARIABLE} {problem}")))),
    }
}

/// Parses a retention period. It needs a unit, because `30` read as seconds would delete findings at once.
fn parse_retention(text: &str) -> Result<Duration, String> {
    match text.parse::<f64>() {
        Ok(_) if text == "0" => Ok(Duration::ZERO),
        Ok(_) => Err(format!("add a unit, as in {text}d")),
        Err(_) => types::parse::duration(text).map_err(|error| error.to_string()),
    }
}

/// Validates a `--kv` value and returns it unchanged.
fn parse_kv_source(text: &str) -> Result<String, enrichment::SourceError> {
    text.parse::<enrichment::Source>().map(|_| text.to_owned())
}

pub(crate) fn scanner_count(given: Option<std::num::NonZeroUsize>) -> usize {
    given.or_else(|| std::thread::available_parallelism().ok()).map_or(1, std::num::NonZeroUsize::get)
}

pub(crate) async fn run(args: Args, out: &mut Out) -> Result<()> {
    let Args {
        dir,
        storage,
        restore,
        orchestrators,
        cells,
        scanners: requested_scanners,
        port,
        web,
        datasets,
        kv_servers,
        kv,
        dark_reads,
        no_datasets,
        archive_passwords,
        no_archive_passwords,
        storage_profiles,
        no_storage_profiles,
        retention,
        group,
        no_group,
        demo: _,
        examples: _,
        corpus_dirs: _,
        metrics,
    } = args;
    let root = match dir {
        Some(dir) => dir,
        None => Layout::default_root()?,
    };
    let layout = Layout::create(&root)?;
    let _lock = layout.lock()?;
    let stored = layout.settings()?;
    let orchestrators = match orchestrators {
        None if stored.is_none() => default_member_count()?,
        given => given,
    };
    let settings = Settings::merge(stored, port, orchestrators)?.with_cells(cells)?;
    let remembered_storage = settings.storage.clone();
    let settings = settings.with_storage(storage.as_deref(), &layout)?;
    let settings = settings.with_datasets(datasets, kv, kv_servers, no_datasets).with_group(group, no_group);
    let settings = settings.with_archive_passwords(archive_passwords, no_archive_passwords)?;
    let settings = settings.with_storage_profiles(storage_profiles, no_storage_profiles)?;
    let settings = settings.with_retention(retention);
    let mut settings = Settings { dark_reads: settings.dark_reads.merge(dark_reads)?, ..settings };
    let chosen = ChosenPorts { web: web.port(), metrics: metrics.port() };
    let kv = KvConfig::from_settings(&settings, chosen).await?;
    settings.dark_reads.check(&kv)?;
    let cluster_ports = [settings.member_ports(), other_ports(&settings, &kv)].concat();
    chosen.check_metrics(&cluster_ports)?;
    let mut metrics = MetricsServer::new(metrics, &layout, settings.ports().metrics())?;
    let is_new_storage = settings.storage != remembered_storage && restore.is_none();
    if let Some(backup) = &restore {
        Box::pin(restore::run(backup, &layout, &settings)).await?;
        settings.bootstrapped = true;
    }
    check_storage(&settings, is_new_storage).await?;
    prepare(&layout, &settings, &kv).await?;
    if is_new_storage {
        // After an interrupted first start, the next one must not mistake this cluster's marker for another's.
        layout.save(&settings)?;
    }
    for dataset_dir in kv.datasets.iter().filter_map(|dataset| permissions::world_readable_dataset(&dataset.url)) {
        print_status(&format!(
            "warning: other users can read the dataset in {dataset_dir:?}; restrict it with `chmod o=`"
        ));
    }
    let mut stop = StopSignals::listen()?;
    let config = ClusterConfig { layout, settings, scanners: scanner_count(requested_scanners), kv, web_url: None };
    telemetry::output::limit_waits(); // children may exit during the start too
    let mut cluster = LocalCluster::new(config, Arc::new(print_status));
    let mut web = LocalWeb::new(web, Arc::new(print_status));
    let start = async {
        let web_url = web.start(cluster.config(), &cluster_ports).await;
        cluster.set_web_url(web_url);
        cluster.start().await?;
        let metrics_address = metrics.start([cluster.metrics_targets(), web.metrics_targets()].concat())?;
        anyhow::Ok((web.access(&cluster.config().layout), metrics_address))
    };
    let started = tokio::select! {
        started = start => Some(started),
        () = stop.recv() => None,
    };
    let result = match started {
        None => Ok(()),
        Some(Err(error)) => Err(error),
        Some(Ok((access, metrics))) => match print_summary(cluster.config(), access.as_ref(), metrics, out) {
            Ok(()) => serve(&cluster, &web, &mut stop, out).await,
            Err(error) => Err(error),
        },
    };
    shut_down(&cluster, &web, &mut stop).await;
    result
}

/// Checks the storage that `--storage` selected. A remembered storage causes only a warning, because a cluster must be
/// able to start while its storage is unavailable or lost.
async fn check_storage(settings: &Settings, is_new: bool) -> Result<()> {
    let Some(url) = &settings.storage else { return Ok(()) };
    if is_new {
        return storage::check_new(url).await;
    }
    if let Err(error) = storage::check_access(url).await {
        print_status(&format!("warning: {error:#}"));
    }
    Ok(())
}

/// Runs preflight checks, and creates the directories, the keyring and the token for metrics.
pub(crate) async fn prepare(layout: &Layout, settings: &Settings, kv: &KvConfig) -> Result<()> {
    layout.storage_url()?;
    let timeout = if settings.bootstrapped { ORPHAN_DRAIN_TIMEOUT } else { Duration::ZERO };
    let others = other_ports(settings, kv);
    ports::check_free(settings.port, settings.orchestrators, &others, timeout, settings.bootstrapped).await?;
    permissions::create_dirs(layout, settings)?;
    Keyring::create(&layout.keyring())?;
    metrics::create_token(layout)
}

/// Returns the ports that a cluster needs besides those of its members or its router.
fn other_ports(settings: &Settings, kv: &KvConfig) -> Vec<u16> {
    [kv.ports(), site::ports(settings, kv)].concat()
}

/// Flushes the output, and waits for a signal or for the cluster to fail.
pub(crate) async fn serve(cluster: &LocalCluster, web: &LocalWeb, stop: &mut StopSignals, out: &mut Out) -> Result<()> {
    // Blocked output must not keep a child from being restarted or stopped.
    telemetry::output::limit_waits();
    tokio::select! {
        biased; // the flush must start even if a signal has arrived
        Err(error) = out.flush_in_background() => Err(error),
        error = cluster.failed() => Err(error),
        never = web.monitor() => match never {},
        () = stop.recv() => Ok(()),
    }
}

/// Stops the processes in order. A second signal kills them immediately.
pub(crate) async fn shut_down(cluster: &LocalCluster, web: &LocalWeb, stop: &mut StopSignals) {
    print_status("stopping the worker, then the servers; press Ctrl-C again to kill them");
    let stop_all = async {
        web.stop().await;
        cluster.stop().await;
    };
    let killed = tokio::select! {
        () = stop_all => false,
        () = stop.recv() => true,
    };
    if killed {
        web.kill().await;
        cluster.kill().await;
    }
    print_status("stopped");
}

/// Prints a status line. Ignores write errors, so that a closed terminal does not prevent shutdown.
pub(crate) fn print_status(line: &str) {
    eprint_styled(&Styled::from("dragnet up: ").then(Styled::message(line)));
}

fn print_summary(config: &ClusterConfig, web: Option<&WebAccess>, metrics: SocketAddr, out: &mut Out) -> Result<()> {
    let ClusterConfig { layout, settings, scanners, kv, web_url: _ } = config;
    let (addresses, cells) = (settings.addresses(), settings.local_cells());
    if out.is_json() {
        let dir = layout.root().to_string_lossy();
        let mut summary = serde_json::json!({
            "ready": true, "cluster": addresses, "dir": dir, "scanners": scanners, "datasets": dataset_names(kv),
            "kv_admin": kv.admin_addresses(), "metrics": kv.metrics_port(0).map(|port| format!("127.0.0.1:{port}"))
        });
        summary["kv"] = kv.client_addresses().into();
        summary["all_metrics"] = metrics.to_string().into();
        if let Some(url) = &settings.storage {
            summary["storage"] = url.as_str().into();
        }
        if settings.is_site() {
            summary["cells"] = cells.iter().map(|cell| (cell.name.clone(), cell.address())).collect();
        }
        if let Some(WebAccess { url, login_link }) = web {
            summary["web"] = url.origin().ascii_serialization().into();
            summary["login"] = login_link.as_deref().into();
        }
        return out.value(&summary);
    }
    let (address, scanners) = (addresses.join(", "), plural(*scanners as u64, "scanner"));
    if settings.is_site() {
        let count = plural(cells.len() as u64, "cell");
        out.line(format!("Dragnet is up: a router at {address}, and {count} whose workers have {scanners} each"))?;
        let cells: Vec<_> = cells.iter().map(|cell| format!("{} at {}", cell.name, cell.address())).collect();
        out.line(format!("cells {}; settings in {}", cells.join(", "), layout.site_file().display()))?;
    } else {
        let members = plural(settings.orchestrators.into(), "orchestrator");
        out.line(format!("Dragnet is up: {members} at {address}, a worker with {scanners}"))?;
    }
    if let Some(url) = &settings.storage {
        out.line(format!("storage {url}"))?;
    }
    out.line(format!("metrics at {metrics}/metrics"))?;
    out.line(format!("data {}, logs {}\n", layout.root().display(), layout.logs().display()))?;
    if kv.servers() > 0 {
        out.line(describe_datasets(&dataset_names(kv), &kv.client_addresses()))?;
    }
    if let Some(web) = web {
        web.print(layout, out)?;
        out.line("")?;
    }
    out.line("In another terminal:")?;
    for hint in hints(&addresses).into_iter().chain(site::hints(&cells)) {
        out.line(format!("  {hint}"))?;
    }
    out.line("\nCtrl-C stops it. The next `dragnet up` continues with the same data.")
}

/// Describes the served datasets and how to use them. `addresses` has one item for each key-value server.
fn describe_datasets(names: &[String], addresses: &[String]) -> String {
    let servers = plural(addresses.len() as u64, "key-value server");
    format!(
        "datasets {}, on {servers} at {}: use them with `dragnet corpus set NAME --dataset DATASET`\n",
        names.join(", "),
        addresses.join(", ")
    )
}

fn dataset_names(kv: &KvConfig) -> Vec<String> {
    kv.datasets.iter().map(|dataset| dataset.name.to_string()).collect()
}

/// Returns suggested commands, preceded by an `export` line if the addresses are not the default.
pub(crate) fn hints(addresses: &[String]) -> Vec<String> {
    let mut hints = Vec::new();
    // No export is needed if the addresses are a prefix of the 3 default addresses. Clients then also try the unused
    // defaults, which costs nothing.
    if !DEFAULT_CLUSTER.split(',').take(addresses.len()).eq(addresses) {
        hints.push(format!("export DRAGNET_CLUSTER={}", addresses.join(",")));
    }
    hints.extend(
        [
            "dragnet corpus add programs /usr/bin    add files",
            "dragnet rules examples my-rules         write the example rules",
            "dragnet rules push my-rules             start hunting",
            "dragnet hunt watch --until-caught-up    watch the progress",
            "dragnet findings                        show the findings",
            "dragnet receipt                         account for every file",
            "dragnet status                          show the cluster's health",
        ]
        .map(str::to_owned),
    );
    hints
}

/// Returns whether a directory already contains a cluster.
pub(crate) fn contains_cluster(root: &Path) -> bool {
    root.join("up.json").exists()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_export_only_non_default_addresses() {
        let default: Vec<_> = DEFAULT_CLUSTER.split(',').map(str::to_owned).collect();
        assert!(!hints(&default)[0].starts_with("export"));
        assert!(!hints(&default[..1])[0].starts_with("export"));
        assert!(hints(&["127.0.0.1:7701".to_owned()])[0].starts_with("export DRAGNET_CLUSTER=127.0.0.1:7701"));
        assert_eq!(hints(&["127.0.0.1:760".to_owned()])[0], "export DRAGNET_CLUSTER=127.0.0.1:760");
    }

    #[test]
    fn datasets_come_with_the_command_that_uses_them() {
        let line = describe_datasets(&["malware".to_owned()], &["127.0.0.1:7610".to_owned()]);
        let expected = "datasets malware, on 1 key-value server at 127.0.0.1:7610: use them with `dragnet corpus set \
                        NAME --dataset DATASET`\n";
        assert_eq!(line, expected);
    }

    #[test]
    fn member_count_must_be_one_or_three() {
        assert_eq!((parse_member_count("1"), parse_member_count("3")), (Ok(1), Ok(3)));
        assert!(parse_member_count("2").is_err() && parse_member_count("5").is_err());
    }
}
