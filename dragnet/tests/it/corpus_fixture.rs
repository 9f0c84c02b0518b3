//! An orchestrator with separately started workers and one corpus, `files`, for tests of files that change or vanish.

use std::{fs, ops::Deref, path::PathBuf, process::Command};

use serde_json::Value;
use tempfile::TempDir;
use testkit::{Process, Signal, free_address};

use crate::{
    cluster::{PROGRAM, dragnet, eventually, stdout},
    runner::Cli,
};

pub(crate) struct CorpusFixture {
    _orchestrator: Process,
    address: String,
    cli: Cli,
    dir: TempDir,
}

impl Deref for CorpusFixture {
    type Target = Cli;

    fn deref(&self) -> &Cli {
        &self.cli
    }
}

impl CorpusFixture {
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts the orchestrator with extra flags.
    pub(crate) fn start_with(flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let address = free_address();
        let storage = format!("file://{}/objects", dir.path().display());
        let mut command =
            dragnet(&["orchestrator", "--bootstrap", "--dir", "node", "--listen", &address, "--storage", &storage]);
        // The scrub would repair an object that a test has deleted at an arbitrary moment.
        command.env("DRAGNET_VERIFY_OBJECTS_PER_S", "0");
        let orchestrator = Process::spawn(command.args(flags).current_dir(dir.path()));
        let cli = Cli::new(&address, dir.path());
        let fixture = Self { _orchestrator: orchestrator, address, cli, dir };
        fs::create_dir(fixture.path("files")).unwrap();
        fixture
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, content: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
    }

    pub(crate) fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    /// Starts a worker and waits for its session.
    pub(crate) fn worker(&self, name: &str) -> Process {
        self.start_worker(name, Command::new(PROGRAM))
    }

    /// Starts a worker with extra environment variables.
    pub(crate) fn worker_with_env(&self, name: &str, env: &[(&str, String)]) -> Process {
        let mut command = Command::new(PROGRAM);
        command.envs(env.iter().cloned());
        self.start_worker(name, command)
    }

    /// Starts a worker with the directory `volume` mounted at `mount_point`. No other process sees the mount.
    pub(crate) fn worker_with_mount(&self, name: &str, mount_point: &str) -> Process {
        let mut command = Command::new("unshare");
        let script = r#"mount --bind volume "$0" && exec "$@""#;
        command.args(["--map-root-user", "--mount", "sh", "-c", script, mount_point, PROGRAM]);
        self.start_worker(name, command)
    }

    fn start_worker(&self, name: &str, mut command: Command) -> Process {
        command.args(["scan-worker", "--orchestrators", &self.address, "--scanners", "1", "--name", name]);
        // SIGTERM lets a worker end its session, so that its jobs need not wait for the timeout.
        let worker = Process::spawn(command.current_dir(self.dir.path())).stopped_by(Signal::TERM);
        eventually("the worker has a session", || stdout(&self.run("status --json")).contains(name));
        worker
    }

    pub(crate) fn list_every(&self, interval: &str) {
        self.ok(&["corpus", "add", "files", "files", "--list-every", interval]);
    }

    /// Pushes a ruleset that matches the text `needle`, and waits until its hunt has caught up.
    pub(crate) fn hunt(&self, ruleset: &str) {
        let file = format!("{ruleset}.yar");
        self.write(&file, r#"rule needle { strings: $a = "needle" condition: $a }"#);
        self.ok(&["rules", "push", &file]);
        self.catch_up();
    }

    pub(crate) fn catch_up(&self) {
        eventually("every hunt has caught up", || {
            let mut hunts = self.objects(&["receipt"]).into_iter();
            hunts.find(|hunt| hunt["state"] != "caught_up" && hunt["state"] != "retired").map_or(Ok(()), Err)
        });
    }

    pub(crate) fn corpus(&self) -> Value {
        self.objects(&["corpus", "show", "files"]).remove(0)
    }

    /// Waits until a listing that started after this call is complete.
    pub(crate) fn next_listing(&self) {
        for _ in 0..2 {
            let before = self.corpus()["last_listed_at_ms"].clone();
            eventually("a listing", || self.corpus()["last_listed_at_ms"] != before);
        }
    }

    /// Returns the numbers of stored, matched and gone files of a ruleset's hunt.
    pub(crate) fn counts(&self, ruleset: &str) -> [u64; 3] {
        let receipt = self.objects(&["receipt"]).into_iter().find(|receipt| receipt["ruleset"] == ruleset).unwrap();
        ["stored_files", "matched", "gone"].map(|field| receipt[field].as_u64().unwrap())
    }
}
