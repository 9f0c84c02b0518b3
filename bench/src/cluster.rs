//! A cluster of real binaries on loopback: one orchestrator, one worker and a temporary directory.
//!
//! Benchmarks control it through `dragnet --json`, as a user would.

use std::io::{self, Write as _};
use std::net::TcpStream;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;
use service::clock::unix_millis;
use testkit::free_address;

use crate::launcher::{LocalCluster, Options, Programs};
use crate::machine::version_of;
use crate::measure::{Cpu, Process, exited_children, peak_memory, process_tree};
use crate::programs::binary_dir;

/// Timeout for one sweep, far above what the largest one takes.
pub(crate) const SWEEP_TIMEOUT: &str = "30m";

pub(crate) struct Cluster {
    servers: LocalCluster,
    metrics_address: String,
    worker_pid: u32,
}

/// The environment variables with which each program reaches object storage.
#[derive(Clone, Copy)]
pub(crate) struct Environments<'e> {
    pub(crate) orchestrator: &'e [(&'e str, String)],
    pub(crate) worker: &'e [(&'e str, String)],
}

impl<'e> Environments<'e> {
    pub(crate) fn same(environment: &'e [(&'e str, String)]) -> Self {
        Self { orchestrator: environment, worker: environment }
    }
}

/// The receipt of a caught-up hunt, as printed by `dragnet receipt --json`.
#[derive(Debug, Deserialize)]
pub(crate) struct Receipt {
    corpus: String,
    version: u32,
    pub(crate) stored_files: u64,
    pub(crate) stored_bytes: u64,
    pub(crate) matched: u64,
    pub(crate) clean: u64,
    caught_up_at_ms: Option<u64>,
}

impl Receipt {
    /// Combines the output of `dragnet receipt` for all `corpora` and the ruleset's newest version.
    pub(crate) fn combine(objects: Vec<Value>, ruleset: &str, corpora: &Corpora) -> Result<Self> {
        let receipts: Vec<Self> = objects
            .into_iter()
            .map(|object| serde_json::from_value(object).context("failed to read a receipt"))
            .collect::<Result<_>>()?;
        let newest = receipts.iter().map(|receipt| receipt.version).max();
        let matching: Vec<_> = receipts
            .into_iter()
            .filter(|receipt| Some(receipt.version) == newest && corpora.0.contains(&receipt.corpus))
            .collect();
        ensure!(matching.len() == corpora.0.len(), "unexpected number of receipts for {ruleset}: {}", matching.len());
        let sum = matching.into_iter().reduce(Self::merge);
        sum.with_context(|| format!("no receipt for {ruleset}"))
    }

    /// Returns the time from `started_ms` to the hunt's last commit.
    pub(crate) fn time_since(&self, started_ms: u64) -> Result<Duration> {
        let caught_up = self.caught_up_at_ms.context("the hunt has not caught up")?;
        Ok(Duration::from_millis(caught_up.saturating_sub(started_ms)))
    }

    fn merge(self, other: Self) -> Self {
        Self {
            corpus: self.corpus,
            version: self.version,
            stored_files: self.stored_files + other.stored_files,
            stored_bytes: self.stored_bytes + other.stored_bytes,
            matched: self.matched + other.matched,
            clean: self.clean + other.clean,
            // The combined hunt is caught up when its last corpus is.
            caught_up_at_ms: self.caught_up_at_ms.zip(other.caught_up_at_ms).map(|(one, two)| one.max(two)),
        }
    }
}

/// Names of corpora that are swept together.
pub(crate) struct Corpora(Vec<String>);

impl Corpora {
    pub(crate) fn named(name: &str) -> Self {
        Self(vec![name.to_owned()])
    }

    pub(crate) fn all<'c>(sets: impl IntoIterator<Item = &'c Self>) -> Self {
        Self(sets.into_iter().flat_map(|corpora| corpora.0.iter().cloned()).collect())
    }
}

/// Measurements of one sweep, from pushing the rules until every file has a result.
pub(crate) struct Sweep {
    pub(crate) receipt: Receipt,
    /// Time from the start of `dragnet rules push` to the commit of the last segment's result.
    pub(crate) time: Duration,
    pub(crate) cpu: CpuByRole,
}

/// CPU time by component.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CpuByRole {
    pub(crate) orchestrator: Cpu,
    pub(crate) supervisor: Cpu,
    pub(crate) scanners: Cpu,
    /// CPU time of `dragnet rules push` and `dragnet hunt watch`.
    pub(crate) commands: Cpu,
}

impl Cluster {
    /// Starts a cluster and waits until it is ready. `options` are extra worker flags.
    pub(crate) fn start(scanners: NonZeroUsize, options: &[&str]) -> Result<Self> {
        Self::start_with_storage(scanners, options, None, &[])
    }

    /// Like [`Self::start`], but also takes an object storage URL and the environment variables needed to access it.
    pub(crate) fn start_with_storage(
        scanners: NonZeroUsize,
        options: &[&str],
        storage: Option<&str>,
        environment: &[(&str, String)],
    ) -> Result<Self> {
        Self::start_prepared(scanners, options, storage, Environments::same(environment), |_| Ok(()))
    }

    /// Like [`Self::start_with_storage`], but calls `prepare` with the orchestrator's address before the worker starts.
    pub(crate) fn start_prepared(
        scanners: NonZeroUsize,
        options: &[&str],
        storage: Option<&str>,
        environments: Environments<'_>,
        prepare: impl FnOnce(&str) -> Result<()>,
    ) -> Result<Self> {
        let mut servers = LocalCluster::new(Programs::Built, 1)?;
        servers.storage = storage.map(str::to_owned);
        let metrics_address = free_address();
        let orchestrator = Options::default()
            .flag("--http-listen", &metrics_address)
            // Hashing a corpus that has no ruleset yet would disturb the measurements.
            .flag("--ruleset-wait", "24h")
            .envs(environments.orchestrator)
            .env("DRAGNET_KEYRING", servers.keyring()?)
            .env("DRAGNET_WEB_URL", "http://127.0.0.1:7680");
        servers.start_members(orchestrator)?;
        prepare(&servers.addresses[0]).with_context(|| format!("failed to prepare the cluster: {}", servers.logs()))?;

        let worker = Options::default()
            .flag("--name", "bench")
            .flag("--scanners", scanners.to_string())
            .args(options)
            .envs(environments.worker);
        let worker_pid = servers.start_worker(&worker)?;
        servers.wait_for_worker()?;
        Ok(Self { servers, metrics_address, worker_pid })
    }

    /// Adds one corpus per directory. The listing interval is long enough that each corpus is listed only once.
    /// Archives are not unpacked, because the tools that Dragnet is compared with do not unpack archives.
    pub(crate) fn add_corpora(&self, name: &str, dirs: &[PathBuf]) -> Result<Corpora> {
        let mut names = Vec::new();
        for (number, dir) in dirs.iter().enumerate() {
            let name = format!("{name}-{number}");
            let dir = dir.to_str().context("the corpus path is not UTF-8")?;
            self.dragnet(&["corpus", "add", &name, dir, "--list-every", "24h", "--no-archives"])?;
            names.push(name);
        }
        Ok(Corpora(names))
    }

    /// Adds one corpus at `url`. Works like [`Self::add_corpora`], but also passes `flags` to `dragnet corpus add`.
    /// Only a gated corpus opens archives, which it must.
    pub(crate) fn add_bucket(&self, name: &str, url: &str, flags: &[&str]) -> Result<Corpora> {
        let archives = if flags.contains(&"--gating-ruleset") { "--archives" } else { "--no-archives" };
        self.dragnet(&[&["corpus", "add", name, url, "--list-every", "24h", archives], flags].concat())?;
        Ok(Corpora(vec![name.to_owned()]))
    }

    /// Pushes rules for `corpora` and waits until the hunt has caught up.
    ///
    /// Prints the number of unscanned files, if any, because they make the throughput look higher than it is.
    pub(crate) fn sweep(&self, ruleset: &str, rules: &Path, corpora: &Corpora) -> Result<Sweep> {
        let rules = rules.to_str().context("the rules path is not UTF-8")?;
        let before = self.cpu()?;
        let started = unix_millis();
        let mut push = vec!["rules", "push", rules, "--name", ruleset];
        push.extend(corpora.0.iter().flat_map(|corpus| ["--corpus", corpus.as_str()]));
        self.dragnet(&push)?;
        self.dragnet(&["hunt", "watch", ruleset, "--until-caught-up", "--timeout", SWEEP_TIMEOUT])?;
        let cpu = self.cpu()?.since(before);
        let receipt = self.receipt(ruleset, corpora)?;
        let Receipt { stored_files, matched, clean, .. } = receipt;
        ensure!(stored_files > 0, "the corpus has no files");
        let unscanned = stored_files.saturating_sub(matched + clean);
        if unscanned > 0 {
            println!("  {ruleset}: {unscanned} of {stored_files} files were not scanned");
        }
        let time = receipt.time_since(started)?;
        Ok(Sweep { time, receipt, cpu })
    }

    /// Rescans `corpora` with a ruleset that has already scanned them completely. Returns the elapsed time, from
    /// starting `dragnet hunt rescan` until the last result is committed.
    pub(crate) fn rescan(&self, ruleset: &str, corpora: &Corpora) -> Result<Duration> {
        let started = unix_millis();
        for corpus in &corpora.0 {
            self.dragnet(&["hunt", "rescan", ruleset, "--corpus", corpus])?;
        }
        Ok(self.catch_up(ruleset, corpora, started)?.1)
    }

    /// Waits until a hunt has caught up. Returns its receipt, and the time from `started_ms` to its last commit.
    pub(crate) fn catch_up(&self, ruleset: &str, corpora: &Corpora, started_ms: u64) -> Result<(Receipt, Duration)> {
        self.dragnet(&["hunt", "watch", ruleset, "--until-caught-up", "--timeout", SWEEP_TIMEOUT])?;
        let receipt = self.receipt(ruleset, corpora)?;
        let time = receipt.time_since(started_ms)?;
        Ok((receipt, time))
    }

    /// Scans one file on demand.
    pub(crate) fn scan_on_demand(&self, file: &str) -> Result<()> {
        self.dragnet(&["scan", "--on-cluster", file]).map(drop)
    }

    /// Returns a ruleset's findings, one JSON object per file, in the format of `yr`.
    pub(crate) fn findings(&self, ruleset: &str) -> Result<Vec<Value>> {
        self.dragnet(&["findings", "--ruleset", ruleset])
    }

    /// Returns the highest peak memory of any scanner, in MiB.
    pub(crate) fn peak_scanner_memory(&self) -> Result<f64> {
        let worker = process_tree(self.worker_pid)?;
        let scanners = worker.keys().filter(|pid| **pid != self.worker_pid);
        let peaks: Vec<f64> = scanners.map(|pid| peak_memory(*pid)).collect::<Result<_>>()?;
        peaks.into_iter().reduce(f64::max).context("the worker has no scanner")
    }

    /// Returns the peak memory of the worker without its scanners, in MiB.
    pub(crate) fn peak_worker_memory(&self) -> Result<f64> {
        peak_memory(self.worker_pid)
    }

    /// Retires a ruleset, so that its jobs do not compete with the next ruleset's jobs for the worker.
    pub(crate) fn retire(&self, ruleset: &str) -> Result<()> {
        self.dragnet(&["rules", "retire", ruleset]).map(drop)
    }

    pub(crate) fn address(&self) -> &str {
        &self.servers.addresses[0]
    }

    /// Returns the sum of all series of the orchestrator's metric `name`.
    pub(crate) fn metric(&self, name: &str) -> Result<f64> {
        let mut stream = TcpStream::connect(&self.metrics_address).context("failed to connect for metrics")?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        let text = io::read_to_string(stream)?;
        let series = text.lines().filter(|line| line.split([' ', '{']).next() == Some(name));
        let sum = series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).reduce(|sum, it| sum + it);
        sum.with_context(|| format!("the orchestrator has no metric {name}"))
    }

    pub(crate) fn orchestrator_pid(&self) -> u32 {
        self.servers.member_pids()[0]
    }

    pub(crate) fn worker_pid(&self) -> u32 {
        self.worker_pid
    }

    pub(crate) fn version(&self) -> Result<String> {
        version_of(binary_dir()?.join("dragnet"))
    }

    fn receipt(&self, ruleset: &str, corpora: &Corpora) -> Result<Receipt> {
        Receipt::combine(self.dragnet(&["receipt", ruleset])?, ruleset, corpora)
    }

    pub(crate) fn cpu(&self) -> Result<CpuByRole> {
        let total = |process: &Process| process.own + process.exited_children;
        let orchestrator = process_tree(self.orchestrator_pid())?.values().map(total).sum();
        let worker = process_tree(self.worker_pid)?;
        let supervisor = worker.get(&self.worker_pid).context("the worker has exited")?;
        // All descendants of the supervisor are scanners. Those that have exited count toward its child CPU time.
        let running: Cpu =
            worker.iter().filter(|(pid, _)| **pid != self.worker_pid).map(|(_, process)| total(process)).sum();
        Ok(CpuByRole {
            orchestrator,
            supervisor: supervisor.own,
            scanners: running + supervisor.exited_children,
            commands: exited_children()?,
        })
    }

    /// Runs `dragnet` against this cluster, and returns the JSON objects that it prints.
    pub(crate) fn dragnet(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        self.servers.dragnet(arguments)
    }
}

impl CpuByRole {
    pub(crate) fn total(self) -> Cpu {
        let Self { orchestrator, supervisor, scanners, commands } = self;
        orchestrator + supervisor + scanners + commands
    }

    fn since(self, earlier: Self) -> Self {
        let Self { orchestrator, supervisor, scanners, commands } = self;
        Self {
            orchestrator: orchestrator - earlier.orchestrator,
            supervisor: supervisor - earlier.supervisor,
            scanners: scanners - earlier.scanners,
            commands: commands - earlier.commands,
        }
    }
}
