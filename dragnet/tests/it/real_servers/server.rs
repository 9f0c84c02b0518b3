//! A third-party server on loopback, for one test.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use serde_json::Value;
use tempfile::TempDir;
use testkit::{Process, Signal, Wait, free_ports, package_path, skip};

use crate::cluster::stdout;

/// Exit code of `start.sh` if the server is not installed.
const NOT_INSTALLED: i32 = 77;
/// Number of consecutive ports that `start.sh` may use.
const PORTS: u16 = 8;
/// Longer than the timeout of `start.sh`, which reports the cause.
const STARTUP: Wait = Wait { timeout: Duration::from_secs(360), ..Wait::DEFAULT };

/// A running `e2e/servers/start.sh`, which stops its server when this value is dropped.
pub(super) struct Server {
    _process: Process,
    dir: TempDir,
    /// The variables that describe the server to its clients.
    pub(super) env: Vec<(&'static str, &'static str)>,
}

impl Server {
    /// Starts a server and waits until it is ready. If it is not installed, skips the test and returns `None`.
    pub(super) fn start_or_skip(name: &str) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(script_path("start.sh"));
        command.arg(name).arg(dir.path()).arg(free_ports(PORTS).to_string());
        let mut process = Process::spawn(&mut command).stopped_by(Signal::TERM);
        let is_settled = || process.try_wait().is_some() || process.log().contains("server is ready\n");
        STARTUP.until("the server is ready", is_settled).unwrap();
        if let Some(status) = process.try_wait() {
            assert_eq!(status.code(), Some(NOT_INSTALLED), "{name} failed to start");
            skip(process.log());
            return None;
        }
        let lines: &'static str = fs::read_to_string(dir.path().join("env")).unwrap().leak();
        let env = lines.lines().map(|line| line.split_once('=').unwrap()).collect();
        Some(Self { _process: process, dir, env })
    }

    pub(super) fn variable(&self, name: &str) -> Option<&'static str> {
        self.env.iter().find(|(key, _)| *key == name).map(|(_, value)| *value)
    }

    /// Returns the URL of a key or prefix in the server's bucket.
    pub(super) fn url(&self, key: &str) -> String {
        format!("{}/{key}", self.variable("BUCKET_URL").unwrap())
    }

    /// Applies a JSON object of keys and contents to the bucket. `null` deletes an object.
    pub(super) fn write(&self, objects: &Value) {
        let file = self.dir.path().join("objects.json");
        fs::write(&file, objects.to_string()).unwrap();
        self.script("bucket.py", &["write", file.to_str().unwrap()]);
    }

    /// Runs a script in `e2e/servers` that must succeed, and returns its standard output.
    pub(super) fn script(&self, name: &str, args: &[&str]) -> String {
        let output = Command::new(script_path(name)).args(args).envs(self.env.iter().copied()).output().unwrap();
        assert!(output.status.success(), "{name} {args:?}: {output:?}");
        stdout(&output)
    }
}

pub(super) fn script_path(name: &str) -> PathBuf {
    package_path("../e2e/servers").join(name)
}
