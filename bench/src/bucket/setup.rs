//! The bucket, its proxy, the rules and the clusters that all parts use.

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use testcluster::{Checkout, Delays, RequestKind, S3Proxy, S3Server, Traffic};

use super::workloads::{self, BUCKET, FIRST_RULE, NEW_RULE, Workload};
use super::{Args, Part};
use crate::cluster::{Cluster, Corpora};
use crate::measure::{Cpu, process_tree};
use crate::scan::{peers::Peer, ruleset::Ruleset};
use crate::{generate, machine};

/// Name of the ruleset that hunts in all corpora.
pub(super) const RULESET: &str = "rules";
/// The warm-up needs enough files to reach every scanner.
const WARM_UP_FILES: usize = 2000;
const WARM_UP_FILE_BYTES: usize = 4 << 10;

pub(super) struct Setup {
    pub(super) proxy: S3Proxy,
    pub(super) server: S3Server,
    /// The small files, followed by the large ones if there are any.
    pub(super) workloads: Vec<Workload>,
    /// The programs that the rules are compiled for.
    pub(super) peers: Vec<Peer>,
    /// The given rules and [`FIRST_RULE`].
    pub(super) ruleset: Ruleset,
    /// A file with only [`FIRST_RULE`].
    pub(super) first_rule: PathBuf,
    /// A file with only [`NEW_RULE`].
    pub(super) new_rule: PathBuf,
    /// A local directory, whose scan makes the scanners load the rules.
    pub(super) warm_up: PathBuf,
    pub(super) dir: TempDir,
    clusters: Cell<u32>,
}

/// The load on the bucket during one measurement.
pub(super) struct Load {
    pub(super) traffic: Traffic,
    /// CPU time of the server and the proxy, in seconds.
    pub(super) cpu: f64,
}

impl Setup {
    pub(super) fn new(args: &Args) -> Result<Self> {
        Checkout::find()?.s3_server()?;
        let server = S3Server::start_with_keep_alive_or_skip(BUCKET).context("failed to start the S3 server")?;
        let proxy = S3Proxy::start(server.address())?;
        let workloads = workloads::create(&server, args.files as usize, args.large_files as usize)?;

        let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
        let [first_rule, new_rule, warm_up] = ["first.yar", "new.yar", "warm-up"].map(|name| dir.path().join(name));
        fs::write(&first_rule, FIRST_RULE)?;
        fs::write(&new_rule, NEW_RULE)?;
        generate::files(&warm_up, WARM_UP_FILES, WARM_UP_FILE_BYTES, 1)?;
        let peers = if args.selects(Part::Peer) { installed_peers() } else { Vec::new() };
        let ruleset = Ruleset::with_rule(args.rules.as_deref(), FIRST_RULE, dir.path().join("given"), &peers)?;
        rustix::fs::sync(); // so that writing back the objects does not disturb the measurements
        Ok(Self {
            proxy,
            server,
            workloads,
            peers,
            ruleset,
            first_rule,
            new_rule,
            warm_up,
            dir,
            clusters: Cell::new(0),
        })
    }

    pub(super) fn small(&self) -> &Workload {
        &self.workloads[0]
    }

    /// Sets the median time to first byte. 0 also lifts the rate limit.
    pub(super) fn set_delay(&self, delay_ms: u64) {
        let median = Duration::from_millis(delay_ms);
        self.proxy.set_delays(if median.is_zero() { Delays::default() } else { Delays::cloud(median) });
    }

    /// Turns the delays off, and starts a cluster with its storage behind the proxy. Its scanners have loaded `rules`,
    /// which hunt in every corpus that is added later.
    pub(super) fn start_cluster(&self, rules: &Path) -> Result<Cluster> {
        self.set_delay(0);
        let storage = format!("s3://{BUCKET}/storage/{}", self.clusters.replace(self.clusters.get() + 1));
        let cluster = Cluster::start_with_storage(machine::cores()?, &[], Some(&storage), &self.proxy.environment())?;
        cluster.dragnet(&["rules", "push", &rules.to_string_lossy(), "--name", RULESET])?;
        first_hunt(&cluster, "warm-up", &self.warm_up.to_string_lossy(), &[], WARM_UP_FILES)?;
        Ok(cluster)
    }

    /// Runs `work`, and prints and returns the load that it puts on the bucket.
    pub(super) fn observe<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(T, Load)> {
        // The proxy runs in this process, which otherwise waits.
        let (server, proxy) = (self.server.pid(), std::process::id());
        let before = (cpu(server)?, cpu(proxy)?);
        self.proxy.take_traffic();
        let result = work()?;
        let traffic = self.proxy.take_traffic();
        let (server, proxy) = ((cpu(server)? - before.0).seconds(), (cpu(proxy)? - before.1).seconds());
        let [get, head, list, put] =
            [RequestKind::Get, RequestKind::Head, RequestKind::List, RequestKind::Put].map(|it| traffic.count(it, ""));
        println!(
            "  {get} GET, {head} HEAD, {list} LIST, {put} PUT, up to {} at once, {} MB; \
             CPU: server {server:.2} s, proxy {proxy:.2} s",
            traffic.peak_concurrency,
            traffic.bytes / 1_000_000,
        );
        Ok((result, Load { traffic, cpu: server + proxy }))
    }
}

/// Adds a corpus of `files` files, and returns the time until [`RULESET`] has scanned them, including the listing.
pub(super) fn first_hunt(cluster: &Cluster, name: &str, url: &str, flags: &[&str], files: usize) -> Result<Duration> {
    let started = service::clock::unix_millis();
    cluster.add_bucket(name, url, flags)?;
    let (receipt, time) = cluster.catch_up(RULESET, &Corpora::named(name), started)?;
    ensure!(receipt.matched + receipt.clean == files as u64, "expected {files} scanned files: {receipt:?}");
    Ok(time)
}

fn installed_peers() -> Vec<Peer> {
    if Command::new("yr").arg("--version").output().is_ok() {
        return vec![Peer::Yara, Peer::Yr];
    }
    println!("skipped yr (YARA-X), which is not installed");
    vec![Peer::Yara]
}

fn cpu(pid: u32) -> Result<Cpu> {
    Ok(process_tree(pid)?.get(&pid).with_context(|| format!("process {pid} has exited"))?.own)
}
