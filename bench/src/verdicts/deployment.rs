//! Runs orchestrators, a worker and a web server from one `dragnet` executable.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;
use testcluster::{Deadline, eventually};
use testkit::free_address;
use tokio::runtime::Runtime;

use crate::cluster::Environments;
use crate::launcher::{LocalCluster, Options, Programs};
use crate::scheduler::control;

pub(super) const TIMEOUT: Duration = Duration::from_secs(300);

/// A cluster whose corpora are gated by the ruleset `gate`. Its programs run in its temporary directory.
pub(super) struct Deployment {
    pub(super) runtime: Runtime,
    cluster: LocalCluster,
}

impl Deployment {
    /// Starts `members` orchestrators and a worker. `storage` defaults to a directory. It is not scrubbed.
    pub(super) fn start(
        program: &Path,
        members: usize,
        storage: Option<&str>,
        environments: Environments<'_>,
    ) -> Result<Self> {
        let mut cluster = LocalCluster::new(Programs::Bundled(program.to_owned()), members)?;
        cluster.storage = storage.map(str::to_owned);
        cluster.shared_options = Options::default()
            .current_dir(cluster.dir())
            .env("XDG_CACHE_HOME", cluster.path("cache"))
            .env("AWS_EC2_METADATA_DISABLED", "true");
        let orchestrator = Options::default()
            .flag("--verify-objects-per-s", "0")
            .envs(environments.orchestrator)
            .env("DRAGNET_KEYRING", cluster.keyring()?);
        cluster.start_members(orchestrator)?;
        cluster.start_worker(&Options::default().envs(environments.worker))?;
        cluster.wait_for_worker()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Self { runtime, cluster })
    }

    /// Starts the web server. Returns the URL of the tenant's corpora, and an API token with `role`.
    pub(super) fn start_web(&mut self, role: &str) -> Result<(String, String)> {
        let address = free_address();
        let members = self.addresses().join(",");
        let mut create_token = self.cluster.command("dragnet")?;
        create_token.args(["--cluster", &members, "token", "create", "bench", "--role", role]);
        let token = testcluster::run(create_token, None)?.trim().to_owned();

        let mut web = self.cluster.command("dragnet")?;
        web.args(["web", "--listen", &address, "--cluster", &members, "--state-dir", "web"]);
        self.cluster.start_client("web", web)?;
        self.cluster.wait_until("the web server listens", |_| TcpStream::connect(&address).is_ok())?;
        Ok((format!("http://{address}/api/v1/tenants/default/corpora"), token))
    }

    /// Returns the leader's process ID and Raft term.
    pub(super) fn leader(&self) -> Result<(u32, u64)> {
        eventually("a member leads", Deadline::after(TIMEOUT), || {
            let leaders = self.addresses().iter().zip(self.cluster.member_pids()).filter_map(|(address, pid)| {
                let status = self.runtime.block_on(control::status(address))?;
                (status.leader_id == status.node_id).then_some((pid, status.term))
            });
            Ok(leaders.max_by_key(|(_, term)| *term))
        })
    }

    /// Runs a command whose arguments are separated by spaces, and returns the JSON objects that it prints.
    pub(super) fn run(&self, line: &str) -> Result<Vec<Value>> {
        self.cluster.dragnet(&line.split(' ').collect::<Vec<_>>())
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
        self.cluster.path(name)
    }

    pub(super) fn addresses(&self) -> &[String] {
        &self.cluster.addresses
    }
}

/// Polls a condition for up to [`TIMEOUT`].
pub(super) fn wait(description: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    eventually(description, Deadline::after(TIMEOUT), || Ok(condition()?.then_some(())))
}
