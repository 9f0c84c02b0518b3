//! Starts `dragnet shadow` with Redis as the current server and kv-server as the candidate.

use std::fs;
use std::process::Command;

use tempfile::TempDir;
use testkit::{Process, free_address, free_port, http, workspace_program};

pub(crate) struct Proxy {
    pub(crate) port: u16,
    metrics: String,
    _process: Process,
    _dir: TempDir,
}

impl Proxy {
    /// Starts a proxy that compares every key, and answers `live` percent of them from the candidate.
    pub(crate) fn start(current: u16, candidate: u16, password_file: &str, live: u8) -> Self {
        let (port, metrics, dir) = (free_port(), free_address(), tempfile::tempdir().unwrap());
        let file = dir.path().join("dark-reads.yaml");
        fs::write(&file, format!("main: {{compare: 100, live: {live}}}")).unwrap();
        // The long deadline prevents failed lookups on a slow machine.
        let url = |port| format!("redis://127.0.0.1:{port}?password_file={password_file}&deadline_ms=60000");
        let mut command = Command::new(workspace_program("dragnet"));
        command.args(["shadow", "--current", &url(current), "--candidate", &format!("main={}", url(candidate))]);
        command.args([format!("--listen=127.0.0.1:{port}"), format!("--metrics-listen={metrics}")]);
        command.arg("--dark-reads").arg(file);
        let mut process = Process::spawn(&mut command);
        process.wait_until("the proxy is ready", || http::get(&metrics, "/readyz"));
        Self { port, metrics, _process: process, _dir: dir }
    }

    /// Checks that the proxy recognized the client's reads, and has found no difference between the servers.
    pub(crate) fn assert_no_differences(&self) {
        let (_, metrics) = http::get(&self.metrics, "/metrics").expect("the metrics endpoint responds");
        let counted: Vec<&str> =
            metrics.lines().filter(|line| !line.starts_with('#') && !line.ends_with(" 0")).collect();
        // Reads on a connection with client tracking bypass the candidate.
        let is_read = |line: &&str| line.contains("_live_reads_total") || line.contains("_bypassed_reads_total");
        let is_difference = |line: &&str| line.contains("_comparisons_total") && !line.contains("\"equal\"");
        assert!(counted.iter().any(is_read) && !counted.iter().any(is_difference), "{metrics}");
    }
}
