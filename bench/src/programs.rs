//! Finds Dragnet's programs, runs the CLI, and keeps a server running as a child process.

#![expect(clippy::disallowed_types, reason = "benchmarks wait in real time")]

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// Shutdown timeout. Longer than the orchestrator and the worker take to drain.
const STOP_TIMEOUT: Duration = Duration::from_secs(40);

/// Returns whether the output of `dragnet status` lists a worker's session.
pub(crate) fn has_worker(status: &[Value]) -> bool {
    status.iter().filter_map(|object| object["cluster"]["sessions"].as_array()).any(|sessions| !sessions.is_empty())
}

/// Runs `dragnet` and returns the JSON objects that it prints.
pub(crate) fn dragnet(programs: &Path, cluster: &str, arguments: &[&str]) -> Result<Vec<Value>> {
    run_client(Command::new(programs.join("dragnet")), cluster, arguments)
}

/// Like [`dragnet`], for a `command` that has its program and environment.
pub(crate) fn run_client(mut command: Command, cluster: &str, arguments: &[&str]) -> Result<Vec<Value>> {
    command.args(["--json", "--cluster", cluster]).args(arguments);
    let display = arguments.join(" ");
    let output = command.output().with_context(|| format!("failed to start `dragnet {display}`"))?;
    if !output.status.success() {
        bail!("`dragnet {display}` failed with {}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
    }
    let objects = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    objects.collect::<Result<_, _>>().with_context(|| format!("failed to read the output of `dragnet {display}`"))
}

/// A child process and its log file. The process is terminated on drop.
pub(crate) struct ChildProcess {
    child: Child,
    log: PathBuf,
}

impl ChildProcess {
    pub(crate) fn start(mut command: Command, log: &Path) -> Result<Self> {
        let file = File::options()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("failed to create {}", log.display()))?;
        let program = command.get_program().to_owned();
        let started = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(file).spawn();
        let child = started.with_context(|| format!("failed to start {}", program.display()))?;
        Ok(Self { child, log: log.to_owned() })
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.child.kill().context("failed to kill a child process")?;
        self.child.wait().context("failed to wait for a child process").map(drop)
    }

    pub(crate) fn check_alive(&mut self) -> Result<()> {
        match self.child.try_wait().context("failed to poll a child process")? {
            None => Ok(()),
            Some(status) => bail!("a cluster process exited with {status}: {}", self.log()),
        }
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // Signal the child only if it is still running. Once it has been reaped, its PID may belong to another process.
        if matches!(self.child.try_wait(), Ok(None))
            && let Ok(pid) = i32::try_from(self.child.id())
            && let Some(pid) = Pid::from_raw(pid)
        {
            _ = kill_process(pid, Signal::TERM); // it may have exited already
        }
        let deadline = Instant::now() + STOP_TIMEOUT;
        while matches!(self.child.try_wait(), Ok(None)) && Instant::now() < deadline {
            sleep(Duration::from_millis(50));
        }
        if matches!(self.child.try_wait(), Ok(None)) {
            _ = self.child.kill();
            _ = self.child.wait();
        }
    }
}

/// Returns the directory of this executable, and checks that cargo has built the other binaries there.
pub(crate) fn binary_dir() -> Result<PathBuf> {
    let current_exe = std::env::current_exe().context("failed to locate the current executable")?;
    let dir = if cfg!(test) { testkit::program_dir() } else { current_exe.with_file_name("") };
    for program in ["dragnet", "orchestrator", "scan-worker"] {
        ensure!(dir.join(program).is_file(), "{program} is not in {}; run `make build`", dir.display());
    }
    Ok(dir)
}
