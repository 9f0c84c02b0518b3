//! Three orchestrators and a worker, whose data outlives them. Only a cluster of several members can have an election.
#![expect(clippy::disallowed_types, reason = "benchmarks wait in real time")]

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::free_address;
use tokio::runtime::Runtime;
use types::Tenant;

use crate::programs::{ChildProcess, binary_dir, dragnet, has_worker};

const MEMBERS: usize = 3;
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// Settings with which the optional jobs run during the measurement.
const JOB_FLAGS: [&str; 6] = ["--backup-interval", "30s", "--check-interval", "1m", "--retention", "5m"];

pub(super) struct Deployment {
    programs: PathBuf,
    pub(super) addresses: Vec<String>,
    /// The worker comes first, so that it stops before its orchestrators.
    processes: Vec<ChildProcess>,
}

pub(super) struct Leader {
    pub(super) address: String,
    pub(super) term: u64,
}

impl Deployment {
    /// Starts a new cluster in `dir`, or the one that is there.
    pub(super) fn start(runtime: &Runtime, dir: &Path) -> Result<Self> {
        let mut cluster = Self { programs: binary_dir()?, addresses: addresses(dir)?, processes: Vec::new() };
        if !dir.join("keyring").exists() {
            outbound::Keyring::create(&dir.join("keyring"))?;
        }
        let mut worker = Command::new(cluster.programs.join("scan-worker"));
        worker.args(["--orchestrators", &cluster.addresses.join(","), "--name", "bench"]);
        cluster.processes.push(ChildProcess::start(worker, &dir.join("scan-worker.log"))?);
        for number in 0..MEMBERS {
            cluster.processes.push(cluster.start_member(dir, number)?);
        }
        let deadline = Instant::now() + START_TIMEOUT;
        while !cluster.is_ready(runtime) {
            cluster.processes.iter_mut().try_for_each(ChildProcess::check_alive)?;
            ensure!(Instant::now() < deadline, "the cluster did not start; its logs are in {}", dir.display());
            sleep(Duration::from_millis(500));
        }
        Ok(cluster)
    }

    fn start_member(&self, dir: &Path, number: usize) -> Result<ChildProcess> {
        let own = dir.join(format!("orchestrator-{number}"));
        let mut command = Command::new(self.programs.join("orchestrator"));
        command.arg("--dir").arg(&own).args(["--listen", &self.addresses[number]]);
        command.arg("--storage").arg(format!("file://{}/objects", dir.display()));
        command.arg("--backup-url").arg(format!("file://{}/backups", dir.display()));
        command.arg("--keyring").arg(dir.join("keyring")).args(JOB_FLAGS);
        if number == 0 {
            command.arg("--bootstrap");
        } else {
            command.args(["--join", &self.addresses[0]]);
        }
        ChildProcess::start(command, &own.with_extension("log"))
    }

    fn is_ready(&self, runtime: &Runtime) -> bool {
        let status = runtime.block_on(async { self.client().find_leader(START_TIMEOUT).await });
        status.is_ok_and(|status| status.members.iter().filter(|member| member.voter).count() == MEMBERS)
            && self.dragnet(&["status"]).is_ok_and(|status| has_worker(&status))
    }

    pub(super) fn client(&self) -> client::Cluster {
        client::Cluster::new(self.addresses.clone(), Tenant::default())
    }

    pub(super) fn leader(&self, runtime: &Runtime) -> Result<Leader> {
        let status = runtime.block_on(async { self.client().find_leader(START_TIMEOUT).await })?;
        let leader = status.members.into_iter().find(|member| member.leader).context("there is no leader")?;
        Ok(Leader { address: leader.address, term: status.term })
    }

    /// Returns the process IDs of the orchestrators.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.processes.iter().skip(1).map(ChildProcess::id).collect()
    }

    pub(super) fn dragnet(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        dragnet(&self.programs, &self.addresses.join(","), arguments)
    }
}

/// Returns the members' addresses. They are kept with the data, because Raft has recorded them.
fn addresses(dir: &Path) -> Result<Vec<String>> {
    let file = dir.join("addresses");
    if !file.exists() {
        let addresses: Vec<_> = (0..MEMBERS).map(|_| free_address()).collect();
        fs::write(&file, addresses.join("\n")).context("failed to record the addresses")?;
    }
    let addresses: Vec<_> = fs::read_to_string(&file)?.lines().map(str::to_owned).collect();
    ensure!(addresses.len() == MEMBERS, "{} must have {MEMBERS} lines", file.display());
    Ok(addresses)
}
