//! Runs 3 local orchestrators. Starts them the same way that `dragnet up` does.

#![expect(clippy::disallowed_types, reason = "benchmarks wait in real time")]

use std::{
    path::PathBuf,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use testkit::free_address;
use tokio::runtime::Runtime;

use super::control;
use crate::{
    measure::{Cpu, peak_memory, process_tree},
    programs::{ChildProcess, binary_dir},
};

const START_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Members {
    program: PathBuf,
    pub(crate) addresses: Vec<String>,
    running: Vec<ChildProcess>,
    dir: TempDir,
    /// Directory of the certificate that all members share.
    identity: Option<PathBuf>,
}

impl Members {
    /// Starts a cluster and waits until all 3 members are voters.
    pub(crate) fn start(runtime: &Runtime, program: Option<PathBuf>, identity: Option<PathBuf>) -> Result<Self> {
        let program = match program {
            Some(program) => program,
            None => binary_dir()?.join("orchestrator"),
        };
        let dir = tempfile::tempdir().context("failed to create a directory for the cluster")?;
        let addresses = (0..3).map(|_| free_address()).collect();
        let mut members = Self { program, addresses, running: Vec::new(), dir, identity };
        for number in 0..3 {
            let member = members.spawn(number)?;
            members.running.push(member);
            members.wait(runtime, number + 1)?;
        }
        Ok(members)
    }

    /// Returns the directory of the cluster's object storage.
    pub(crate) fn storage(&self) -> PathBuf {
        self.dir.path().join("objects")
    }

    fn spawn(&self, number: usize) -> Result<ChildProcess> {
        let name = format!("orchestrator-{}", number + 1);
        let mut command = Command::new(&self.program);
        command.arg("--dir").arg(self.dir.path().join(&name));
        command.args(["--listen", &self.addresses[number]]);
        command.arg("--storage").arg(format!("file://{}", self.storage().display()));
        // Disable object verification. Simulated workers write no objects, so all would be reported as lost.
        command.env("DRAGNET_VERIFY_OBJECTS_PER_S", "0");
        if let Some(identity) = &self.identity {
            // Members use TLS with each other and with workers. Unmeasured control requests may use plaintext.
            command.args(["--access", "both", "--identity"]).arg(identity);
        }
        if number == 0 && self.running.is_empty() {
            command.arg("--bootstrap");
        } else {
            let others = self.addresses.iter().filter(|address| **address != self.addresses[number]);
            command.args(["--join", &others.map(String::as_str).collect::<Vec<_>>().join(",")]);
        }
        ChildProcess::start(command, &self.dir.path().join(name).with_extension("log"))
    }

    /// Waits until `voters` voters are ready.
    fn wait(&mut self, runtime: &Runtime, voters: usize) -> Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            self.running.iter_mut().try_for_each(ChildProcess::check_alive)?;
            let states = self.addresses.iter().filter_map(|address| runtime.block_on(control::status(address)));
            let ready = states
                .filter(|status| status.ready && status.members.iter().filter(|member| member.voter).count() >= voters);
            if ready.count() >= voters {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "fewer than {voters} members were ready after {START_TIMEOUT:?}");
            sleep(Duration::from_millis(50));
        }
    }

    /// Kills the member at `address` with SIGKILL.
    pub(crate) fn kill(&mut self, address: &str) -> Result<()> {
        let number = self.addresses.iter().position(|other| other == address).context("no member has this address")?;
        self.running[number].kill()
    }

    /// Restarts killed members and waits until all 3 voters are ready.
    pub(super) fn restart_killed(&mut self, runtime: &Runtime) -> Result<()> {
        for number in 0..self.running.len() {
            if self.running[number].check_alive().is_err() {
                self.running[number] = self.spawn(number)?;
            }
        }
        self.wait(runtime, 3)
    }

    /// Returns the highest peak memory of any member, in MiB.
    pub(crate) fn peak_memory(&self) -> Result<f64> {
        self.running.iter().try_fold(0.0, |highest, member| Ok(peak_memory(member.id())?.max(highest)))
    }

    /// Returns the total CPU time of the members since they started.
    pub(super) fn cpu(&self) -> Result<Cpu> {
        let own = |member: &ChildProcess| Ok(process_tree(member.id())?.values().map(|process| process.own).sum());
        self.running.iter().map(own).sum()
    }
}
