//! Starts a cluster of real programs on loopback. Each benchmark supplies the flags that its measurement needs.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use protocol::v1;
use serde_json::Value;
use tempfile::TempDir;
use testkit::{Wait, free_address};

use crate::programs::{ChildProcess, binary_dir, has_worker, run_client};
use crate::scheduler::control;

/// The limits of every wait. The longest ones are for a large corpus to be listed or indexed.
const WAIT: Wait = Wait { timeout: Duration::from_secs(600), ..Wait::DEFAULT };

/// The executables that a cluster runs.
pub(crate) enum Programs {
    /// The separate executables in this program's directory.
    Built,
    /// Like `Built`, but with this orchestrator.
    Orchestrator(PathBuf),
    /// The subcommands of one `dragnet` executable, which may be of an earlier release.
    Bundled(PathBuf),
}

impl Programs {
    /// Returns a command that runs `dragnet`, `orchestrator` or `scan-worker`.
    fn command(&self, name: &str) -> Result<Command> {
        match self {
            Self::Orchestrator(program) if name == "orchestrator" => Ok(Command::new(program)),
            Self::Built | Self::Orchestrator(_) => Ok(Command::new(binary_dir()?.join(name))),
            Self::Bundled(program) => {
                let mut command = Command::new(program);
                if name != "dragnet" {
                    command.arg(name);
                }
                Ok(command)
            }
        }
    }
}

/// Additions to a program's command. Unlike a [`Command`], they can be applied to several programs.
#[derive(Default)]
pub(crate) struct Options {
    args: Vec<OsString>,
    env: Vec<(OsString, OsString)>,
    current_dir: Option<PathBuf>,
}

impl Options {
    pub(crate) fn flag(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.args.extend([name.into(), value.as_ref().to_owned()]);
        self
    }

    pub(crate) fn args(mut self, args: &[&str]) -> Self {
        self.args.extend(args.iter().map(OsString::from));
        self
    }

    pub(crate) fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.env.push((name.into(), value.as_ref().to_owned()));
        self
    }

    pub(crate) fn envs(self, variables: &[(&str, String)]) -> Self {
        variables.iter().fold(self, |options, (name, value)| options.env(name, value))
    }

    pub(crate) fn current_dir(self, dir: &Path) -> Self {
        Self { current_dir: Some(dir.to_owned()), ..self }
    }

    fn apply(&self, command: &mut Command) {
        command.args(&self.args).envs(self.env.iter().cloned());
        if let Some(dir) = &self.current_dir {
            command.current_dir(dir);
        }
    }
}

/// The members through which a member joins the cluster.
#[derive(Clone, Copy)]
pub(crate) enum Join {
    First,
    /// All other members, so that any member can be restarted.
    Others,
}

/// Orchestrators, their clients and their directory. Set the public fields before [`Self::start_members`].
pub(crate) struct LocalCluster {
    programs: Programs,
    pub(crate) addresses: Vec<String>,
    /// The URL of the object storage. Default: [`Self::local_storage`].
    pub(crate) storage: Option<String>,
    /// Default: [`Join::First`].
    pub(crate) join: Join,
    /// The options of every program, including the CLI.
    pub(crate) shared_options: Options,
    member_options: Options,
    dir: PathBuf,
    // Fields are dropped in order: the members stop after their clients, and the directory is removed last.
    clients: Vec<ChildProcess>,
    members: Vec<ChildProcess>,
    temporary_dir: Option<TempDir>,
}

impl LocalCluster {
    /// Prepares a cluster of `members` orchestrators in a temporary directory. Starts nothing.
    pub(crate) fn new(programs: Programs, members: usize) -> Result<Self> {
        let dir = tempfile::tempdir().context("failed to create a directory for the cluster")?;
        let mut cluster = Self::open(programs, members, dir.path())?;
        cluster.temporary_dir = Some(dir);
        Ok(cluster)
    }

    /// Like [`Self::new`], but keeps the data in `dir`, and continues the cluster that is there.
    pub(crate) fn open(programs: Programs, members: usize, dir: &Path) -> Result<Self> {
        Ok(Self {
            programs,
            addresses: addresses(dir, members)?,
            storage: None,
            join: Join::First,
            shared_options: Options::default(),
            member_options: Options::default(),
            dir: dir.to_owned(),
            clients: Vec::new(),
            members: Vec::new(),
            temporary_dir: None,
        })
    }

    /// Starts the orchestrators, and waits until all are ready voters.
    pub(crate) fn start_members(&mut self, options: Options) -> Result<()> {
        self.member_options = options;
        // A new cluster grows by one member at a time. In an existing one, no member is ready until a majority runs.
        let is_new = !self.member_dir(0).exists();
        for number in 0..self.addresses.len() {
            let member = self.spawn_member(number)?;
            self.members.push(member);
            if is_new {
                self.wait_for_voters()?;
            }
        }
        self.wait_for_voters()
    }

    /// Kills the member at `address` with SIGKILL.
    pub(crate) fn kill(&mut self, address: &str) -> Result<()> {
        let number = self.addresses.iter().position(|other| other == address).context("no member has this address")?;
        self.members[number].kill()
    }

    /// Restarts the killed members, and waits until all are ready voters. Requires [`Join::Others`].
    pub(crate) fn restart_killed(&mut self) -> Result<()> {
        for number in 0..self.members.len() {
            if self.members[number].check_alive().is_err() {
                self.members[number] = self.spawn_member(number)?;
            }
        }
        self.wait_for_voters()
    }

    /// Starts a worker and returns its process ID. Does not wait for it to connect.
    pub(crate) fn start_worker(&mut self, options: &Options) -> Result<u32> {
        let mut command = self.command("scan-worker")?;
        command.args(["--orchestrators", &self.addresses.join(",")]);
        options.apply(&mut command);
        self.start_client("scan-worker", command)
    }

    /// Starts a server that stops before the members do, and returns its process ID. `name` is that of its log file.
    pub(crate) fn start_client(&mut self, name: &str, command: Command) -> Result<u32> {
        let client = ChildProcess::start(command, &self.path(&format!("{name}-{}.log", self.clients.len())))?;
        let pid = client.id();
        self.clients.push(client);
        Ok(pid)
    }

    /// Waits until the leader responds and a worker has a session.
    pub(crate) fn wait_for_worker(&mut self) -> Result<()> {
        self.wait_until("a worker has a session", |cluster| {
            cluster.dragnet(&["status"]).is_ok_and(|status| has_worker(&status))
        })
    }

    /// Polls `is_done`. Fails early if a program exits. `what` completes the phrase "waiting until".
    pub(crate) fn wait_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> Result<()> {
        let waited = WAIT.until(what, || self.check_alive().is_err() || is_done(self));
        self.check_alive()?;
        waited.map_err(|timeout| anyhow!("{timeout}: {}", self.logs()))
    }

    /// Returns the logs of all programs. Errors include them, because a temporary directory does not outlive the run.
    pub(crate) fn logs(&self) -> String {
        let logs: Vec<_> = self.members.iter().chain(&self.clients).map(ChildProcess::log).collect();
        logs.join("\n")
    }

    /// Runs `dragnet` against this cluster, and returns the JSON objects that it prints.
    pub(crate) fn dragnet(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        run_client(self.command("dragnet")?, &self.addresses.join(","), arguments)
    }

    /// Returns a command that runs the program `name` with the shared options.
    pub(crate) fn command(&self, name: &str) -> Result<Command> {
        let mut command = self.programs.command(name)?;
        self.shared_options.apply(&mut command);
        Ok(command)
    }

    /// Returns the process IDs of the orchestrators, in the order of their addresses.
    pub(crate) fn member_pids(&self) -> Vec<u32> {
        self.members.iter().map(ChildProcess::id).collect()
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the path of a file in the cluster's directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Returns the directory of the default object storage.
    pub(crate) fn local_storage(&self) -> PathBuf {
        self.path("objects")
    }

    /// Returns the path of a keyring for the members, and creates it if necessary.
    pub(crate) fn keyring(&self) -> Result<PathBuf> {
        let keyring = self.path("keyring");
        if !keyring.exists() {
            outbound::Keyring::create(&keyring)?;
        }
        Ok(keyring)
    }

    fn spawn_member(&self, number: usize) -> Result<ChildProcess> {
        let dir = self.member_dir(number);
        let address = &self.addresses[number];
        let storage = self.storage.clone().unwrap_or_else(|| format!("file://{}", self.local_storage().display()));
        let mut command = self.command("orchestrator")?;
        command.arg("--dir").arg(&dir).args(["--listen", address, "--storage", &storage]);
        if self.members.is_empty() {
            command.arg("--bootstrap");
        } else {
            let mut others = self.addresses.clone();
            match self.join {
                Join::First => others.truncate(1),
                Join::Others => others.retain(|other| other != address),
            }
            command.args(["--join", &others.join(",")]);
        }
        self.member_options.apply(&mut command);
        ChildProcess::start(command, &dir.with_extension("log"))
    }

    fn member_dir(&self, number: usize) -> PathBuf {
        self.path(&format!("orchestrator-{number}"))
    }

    /// Waits until each started member is ready, and knows that all of them vote.
    fn wait_for_voters(&mut self) -> Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let started = self.members.len();
        let is_ready = |status: v1::StatusResponse| {
            let voters = status.members.iter().filter(|member| member.voter);
            status.ready && voters.count() >= started
        };
        self.wait_until("the members are ready", |cluster| {
            let addresses = &cluster.addresses[..started];
            addresses.iter().all(|address| runtime.block_on(control::status(address)).is_some_and(is_ready))
        })
    }

    fn check_alive(&mut self) -> Result<()> {
        self.members.iter_mut().chain(&mut self.clients).try_for_each(ChildProcess::check_alive)
    }
}

/// Returns the members' addresses. They are kept with the data, because Raft has recorded them.
fn addresses(dir: &Path, members: usize) -> Result<Vec<String>> {
    let file = dir.join("addresses");
    if !file.exists() {
        let addresses: Vec<_> = (0..members).map(|_| free_address()).collect();
        fs::write(&file, addresses.join("\n")).context("failed to record the addresses")?;
    }
    let addresses: Vec<_> = fs::read_to_string(&file)?.lines().map(str::to_owned).collect();
    ensure!(addresses.len() == members, "{} must have {members} lines", file.display());
    Ok(addresses)
}
