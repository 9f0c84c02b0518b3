//! A test cluster: runs `dragnet up` in a temporary directory until the test ends.

use std::{
    collections::BTreeSet,
    env, fs,
    ops::Deref,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Output},
    time::UNIX_EPOCH,
};

use rustix::process::Signal;
use tempfile::TempDir;
pub(crate) use testkit::eventually;
use testkit::{Process, free_ports};
use types::Timestamp;

use crate::runner::Cli;

/// Number of consecutive ports that `up` needs if it runs KV servers or cells.
pub(crate) const ALL_PORTS: u16 = 60;

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_dragnet");

/// Environment variable with the path of an earlier release's `dragnet`.
const PREVIOUS_RELEASE_ENV: &str = "DRAGNET_FORMER_PROGRAM";

pub(crate) struct Cluster {
    up: Option<Process>,
    cli: Cli,
    pub(crate) dir: TempDir,
    /// Port of the first orchestrator. Change it only with [`Cluster::set_port`].
    pub(crate) port: u16,
    /// Environment variables for `up` and the servers that it starts.
    pub(crate) env: Vec<(&'static str, &'static str)>,
    /// Whether the leader scrubs the object storage all the time. Off by default, because the scrub would repair an object that a
    /// test has deleted at an arbitrary moment. Losses that clients and workers report are repaired either way.
    pub(crate) has_scrub: bool,
    /// Whether the scrub has its default schedule instead.
    pub(crate) has_weekly_scrub: bool,
}

impl Deref for Cluster {
    type Target = Cli;

    fn deref(&self) -> &Cli {
        &self.cli
    }
}

impl Cluster {
    /// Starts a cluster with one orchestrator and no web server, and waits until it is ready.
    pub(crate) fn start() -> Self {
        Self::start_with(&["--orchestrators", "1"])
    }

    /// Like [`Cluster::start`], with a web server on a free port.
    pub(crate) fn start_with_web() -> Self {
        Self::start_with(&["--orchestrators", "1", "--web-port", "0"])
    }

    /// Like [`Cluster::start`], but calls `configure` first, which can set `env` and `has_scrub`.
    pub(crate) fn start_configured(configure: impl FnOnce(&mut Self)) -> Self {
        let mut cluster = Self::unstarted(free_ports(3));
        configure(&mut cluster);
        let port = cluster.port.to_string();
        cluster.up(&["--port", &port, "--scanners", "1", "--orchestrators", "1", "--no-web"]);
        cluster
    }

    /// Like [`Cluster::start`], but the leader finds lost objects by itself.
    pub(crate) fn start_with_scrub() -> Self {
        Self::start_configured(|cluster| cluster.has_scrub = true)
    }

    pub(crate) fn start_with(flags: &[&str]) -> Self {
        Self::start_in(flags, |_| {})
    }

    /// Starts a cluster after calling `prepare` with the test directory, which is also the working directory of `up`.
    ///
    /// The cluster has a web server only if `flags` has `--web-port`.
    pub(crate) fn start_in(flags: &[&str], prepare: impl FnOnce(&Path)) -> Self {
        let ports = if flags.contains(&"--dataset") { ALL_PORTS } else { 3 };
        let mut cluster = Self::unstarted(free_ports(ports));
        prepare(cluster.dir.path());
        let port = cluster.port.to_string();
        let mut flags = [&["--port", &port, "--scanners", "1"], flags].concat();
        if !flags.contains(&"--web-port") {
            flags.push("--no-web");
        }
        cluster.up(&flags);
        cluster
    }

    /// Creates the test directory, for a later call of `up` with this port.
    pub(crate) fn unstarted(port: u16) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let cli = Cli::new(&member_addresses(port), dir.path());
        Self { dir, cli, port, env: Vec::new(), has_scrub: false, has_weekly_scrub: false, up: None }
    }

    /// Directs later commands to the orchestrators that listen from this port up.
    pub(crate) fn set_port(&mut self, port: u16) {
        self.port = port;
        self.cli = Cli::new(&member_addresses(port), self.dir.path());
    }

    /// Starts `up` and waits until it reports that it is ready.
    pub(crate) fn up(&mut self, flags: &[&str]) {
        self.up_with_program(PROGRAM, flags);
    }

    /// Like [`Cluster::up`], but the servers run `program`, which may be another release.
    pub(crate) fn up_with_program(&mut self, program: &str, flags: &[&str]) {
        let mut command = isolated_command(program, &["up", "--json", "--dir", self.data().to_str().unwrap()]);
        if !self.has_weekly_scrub {
            command.env("DRAGNET_VERIFY_OBJECTS_PER_S", if self.has_scrub { "5" } else { "0" });
        }
        command.args(flags).current_dir(self.dir.path()).envs(self.env.iter().copied());
        // The default follows from the cluster's port, and may be reserved by another test.
        if program == PROGRAM && !flags.contains(&"--metrics-listen") {
            command.args(["--metrics-listen", "127.0.0.1:0"]);
        }
        self.up.insert(Process::spawn(&mut command).stopped_by(Signal::INT)).wait_for_log("\"ready\":true");
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    pub(crate) fn up_pid(&self) -> u32 {
        self.up.as_ref().unwrap().id()
    }

    pub(crate) fn up_output(&self) -> String {
        self.up.as_ref().unwrap().log()
    }

    /// Creates a subdirectory of the test directory with the given files.
    pub(crate) fn write_dir(&self, name: &str, files: &[(&str, &str)]) -> PathBuf {
        let dir = self.dir.path().join(name);
        fs::create_dir_all(&dir).unwrap();
        for (name, text) in files {
            fs::write(dir.join(name), text).unwrap();
        }
        dir
    }

    /// Waits until a corpus has stored the current version of each of its files, and no other. The corpus must be the
    /// flat subdirectory of the test directory that has its name.
    ///
    /// Listings and a caught-up hunt do not prove this, because the rescans of a file back off after 4 changes.
    #[track_caller]
    pub(crate) fn wait_until_stored(&self, corpus: &str) {
        let mut current = BTreeSet::new();
        for entry in fs::read_dir(self.dir.path().join(corpus)).unwrap() {
            let entry = entry.unwrap();
            current.insert((entry.file_name().into_string().unwrap(), modified_at(&entry.path())));
        }
        let dir = format!("/{corpus}/");
        let args = ["lookup", "--corpus", corpus, "--path", &dir, "--no-members", "--max-places", "0"];
        eventually("the current version of each file is stored", || {
            let lines = self.try_objects(&args).ok_or_else(|| "the look-up failed".to_owned())?;
            let mut stored = BTreeSet::new();
            for place in lines.iter().map(|line| &line["place"]).filter(|place| place["gone"] == false) {
                let name = place["path"].as_str().unwrap().rsplit('/').next().unwrap();
                stored.insert((name.to_owned(), place["modified_at"].to_string()));
            }
            let differing: Vec<_> = stored.symmetric_difference(&current).collect();
            if differing.is_empty() { Ok(()) } else { Err(format!("these versions differ: {differing:?}")) }
        });
    }

    /// Sends SIGINT to `up` and waits for it to exit.
    pub(crate) fn stop(&mut self) -> ExitStatus {
        self.up.as_mut().unwrap().stop(Signal::INT)
    }

    /// Kills `up` with SIGKILL and reaps it.
    pub(crate) fn kill_up(&mut self) {
        self.up.as_mut().unwrap().kill();
    }
}

/// Returns the `dragnet` of the release from which a test upgrades.
pub(crate) fn previous_program() -> String {
    env::var(PREVIOUS_RELEASE_ENV).unwrap_or_else(|_| panic!("{PREVIOUS_RELEASE_ENV} is not set"))
}

/// Returns the addresses of 3 orchestrators on consecutive ports, separated by commas.
pub(crate) fn member_addresses(first_port: u16) -> String {
    let addresses: Vec<_> = (0..3).map(|member| format!("127.0.0.1:{}", first_port + member)).collect();
    addresses.join(",")
}

/// A process that is suspended until this value is dropped.
pub(crate) struct Suspended(u32);

impl Suspended {
    pub(crate) fn new(pid: u32) -> Self {
        testkit::send_signal(pid, Signal::STOP);
        Self(pid)
    }
}

impl Drop for Suspended {
    fn drop(&mut self) {
        testkit::send_signal(self.0, Signal::CONT);
    }
}

pub(crate) fn dragnet(args: &[&str]) -> Command {
    isolated_command(PROGRAM, args)
}

/// Returns a command that ignores the developer's cluster and tenant.
fn isolated_command(program: &str, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(args).env_remove("DRAGNET_TENANT").env("DRAGNET_CLUSTER", "127.0.0.1:1");
    // Keeps the CLI's caches in the build directory, and out of the developer's own.
    command.env("XDG_CACHE_HOME", env!("CARGO_TARGET_TMPDIR"));
    command
}

/// Returns a command that receives SIGINT even if the tests ignore it, as the background jobs of a script do.
pub(crate) fn interruptible(command: &Command) -> Command {
    let mut wrapper = Command::new("env");
    wrapper.arg("--default-signal=INT").arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => wrapper.env(name, value),
            None => wrapper.env_remove(name),
        };
    }
    if let Some(dir) = command.get_current_dir() {
        wrapper.current_dir(dir);
    }
    wrapper
}

pub(crate) fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// Creates or replaces a file in one step, so that a program that polls it never sees it empty or partly written.
/// `path` must be below the temporary directory.
pub(crate) fn write_atomically(path: impl AsRef<Path>, content: impl AsRef<[u8]>) {
    let dir = tempfile::tempdir().unwrap();
    let staged = dir.path().join("staged");
    fs::write(&staged, content).unwrap();
    fs::rename(staged, path).unwrap();
}

/// Returns a file's modification time as the JSON text that a look-up prints.
fn modified_at(path: &Path) -> String {
    let since_epoch = fs::metadata(path).unwrap().modified().unwrap().duration_since(UNIX_EPOCH).unwrap();
    let time = Timestamp(u64::try_from(since_epoch.as_millis()).unwrap());
    client::text::serialize_time(&Some(time), serde_json::value::Serializer).unwrap().to_string()
}

/// Returns whether a process exists and is not a zombie.
pub(crate) fn is_alive(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

/// Returns the processes whose command line contains the path.
pub(crate) fn processes_using(path: &Path) -> Vec<u32> {
    let own = std::process::id();
    let pids = fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok());
    let named = |pid: &u32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line);
        let arguments: Vec<_> = line.split('\0').collect();
        // A worker names the directories of the other processes only to exclude them.
        let names_path = |pair: &[&str]| pair[0] != "--exclude-dir" && pair[1].contains(path.to_str().unwrap());
        arguments[0].contains(path.to_str().unwrap()) || arguments.windows(2).any(names_path)
    };
    pids.filter(|pid| *pid != own).filter(named).collect()
}
