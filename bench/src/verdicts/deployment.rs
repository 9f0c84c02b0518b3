//! Runs orchestrators, a worker and a web server from one `dragnet` executable.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use protocol::v1;
use serde_json::Value;
use tempfile::TempDir;
use testcluster::{Deadline, eventually};
use testkit::free_address;
use tokio::runtime::Runtime;

use crate::cluster::Environments;
use crate::programs::{ChildProcess, has_worker, run_client};
use crate::scheduler::control;

pub(super) const TIMEOUT: Duration = Duration::from_secs(300);

/// A cluster whose corpora are gated by the ruleset `gate`. Its programs run in its temporary directory.
pub(super) struct Deployment {
    program: PathBuf,
    pub(super) addresses: Vec<String>,
    pub(super) runtime: Runtime,
    // Fields are dropped in order: the members stop after their clients, and the directory is removed last.
    clients: Vec<ChildProcess>,
    members: Vec<ChildProcess>,
    dir: TempDir,
}

impl Deployment {
    /// Starts `members` orchestrators and a worker. `storage` defaults to a directory. It is not scrubbed.
    pub(super) fn start(
        program: &Path,
        members: usize,
        storage: Option<&str>,
        environments: Environments<'_>,
    ) -> Result<Self> {
        let mut this = Self {
            program: program.to_owned(),
            addresses: Vec::new(),
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build()?,
            clients: Vec::new(),
            members: Vec::new(),
            dir: tempfile::tempdir().context("failed to create a directory for the cluster")?,
        };
        outbound::Keyring::create(&this.path("keyring"))?;
        let storage = storage.map_or_else(|| format!("file://{}", this.path("objects").display()), str::to_owned);
        for _ in 0..members {
            this.add_member(&storage, environments.orchestrator)?;
        }
        let mut worker = this.command(&["scan-worker", "--orchestrators", &this.addresses.join(",")]);
        worker.envs(environments.worker.iter().cloned());
        let worker = ChildProcess::start(worker, &this.path("worker.log"))?;
        wait("the worker has a session", || Ok(has_worker(&this.run("status")?))).with_context(|| worker.log())?;
        this.clients.push(worker);
        Ok(this)
    }

    fn add_member(&mut self, storage: &str, environment: &[(&str, String)]) -> Result<()> {
        let (address, name) = (free_address(), format!("member-{}", self.members.len()));
        let mut command = self.command(&["orchestrator", "--dir", &name, "--listen", &address, "--storage", storage]);
        command.arg(self.addresses.first().map_or_else(|| "--bootstrap".to_owned(), |it| format!("--join={it}")));
        command.args(["--verify-objects-per-s", "0"]).envs(environment.iter().cloned());
        command.env("DRAGNET_KEYRING", self.path("keyring"));
        let member = ChildProcess::start(command, &self.path(&format!("{name}.log")))?;
        let is_voter = |status: v1::StatusResponse| {
            status.ready && status.members.iter().any(|it| it.voter && it.node_id == status.node_id)
        };
        wait("the member votes", || Ok(self.status(&address).is_some_and(is_voter))).with_context(|| member.log())?;
        self.members.push(member);
        self.addresses.push(address);
        Ok(())
    }

    /// Starts the web server. Returns the URL of the tenant's corpora, and an API token with `role`.
    pub(super) fn start_web(&mut self, role: &str) -> Result<(String, String)> {
        let (address, cluster) = (free_address(), self.addresses.join(","));
        let token = self.command(&["--cluster", &cluster, "token", "create", "bench", "--role", role]);
        let token = testcluster::run(token, None)?.trim().to_owned();
        let web = self.command(&["web", "--listen", &address, "--cluster", &cluster, "--state-dir", "web"]);
        let web = ChildProcess::start(web, &self.path("web.log"))?;
        wait("the web server listens", || Ok(TcpStream::connect(&address).is_ok())).with_context(|| web.log())?;
        self.clients.push(web);
        Ok((format!("http://{address}/api/v1/tenants/default/corpora"), token))
    }

    /// Returns the leader's process ID and Raft term.
    pub(super) fn leader(&self) -> Result<(u32, u64)> {
        eventually("a member leads", Deadline::after(TIMEOUT), || {
            let leaders = self.addresses.iter().zip(&self.members).filter_map(|(address, member)| {
                let status = self.status(address).filter(|it| it.leader_id == it.node_id)?;
                Some((member.id(), status.term))
            });
            Ok(leaders.max_by_key(|(_, term)| *term))
        })
    }

    /// Runs a command whose arguments are separated by spaces, and returns the JSON objects that it prints.
    pub(super) fn run(&self, line: &str) -> Result<Vec<Value>> {
        run_client(self.command(&[]), &self.addresses.join(","), &line.split(' ').collect::<Vec<_>>())
    }

    /// Replaces the gating rules. Each has a name, and the text that it matches.
    pub(super) fn push(&self, rules: &[(impl AsRef<str>, &str)]) -> Result<()> {
        let sources = rules
            .iter()
            .map(|(name, text)| format!(r#"rule {} {{ strings: $a = "{text}" condition: $a }}"#, name.as_ref()));
        fs::write(self.path("gate.yar"), sources.collect::<Vec<_>>().join("\n"))?;
        self.run("rules push gate.yar").map(drop)
    }

    /// Adds a gated corpus, and waits until it is scanned. `arguments` are those of `dragnet corpus add`.
    pub(super) fn add_corpus(&self, arguments: &str) -> Result<()> {
        self.run(&format!("corpus add {arguments} --list-every 24h --gating-ruleset gate"))?;
        self.catch_up()
    }

    pub(super) fn catch_up(&self) -> Result<()> {
        self.run("hunt watch gate --until-caught-up --timeout 30m").map(drop)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn status(&self, address: &str) -> Option<v1::StatusResponse> {
        self.runtime.block_on(control::status(address))
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments).current_dir(&self.dir).env("XDG_CACHE_HOME", self.path("cache"));
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        command
    }
}

/// Polls a condition for up to [`TIMEOUT`].
pub(super) fn wait(description: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    eventually(description, Deadline::after(TIMEOUT), || Ok(condition()?.then_some(())))
}
