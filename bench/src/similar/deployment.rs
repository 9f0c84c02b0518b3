//! One orchestrator and one worker, run from one `dragnet` executable. Callers with a certificate have only its role.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Error, Result, ensure};
use auth::authority::Authority;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use tempfile::TempDir;
use testkit::{Wait, free_address};

use super::Setting;
use super::answer::Answer;
use crate::cluster::SWEEP_TIMEOUT;
use crate::machine;
use crate::programs::{ChildProcess, has_worker, run_client};

pub(super) const SAMPLES: &str = "samples";
pub(super) const KNOWN_GOOD: &str = "known-good";
/// A rule whose hunt reads every file, which hashes and indexes it.
const FIRST_RULE: &str = r#"rule first { strings: $a = "a marker that no file has" condition: $a }"#;
/// The exit code for an unknown or incomplete answer.
const EXIT_UNKNOWN: i32 = 4;
const WAIT: Wait = Wait { timeout: Duration::from_secs(600), ..Wait::DEFAULT };

pub(super) struct Deployment {
    program: PathBuf,
    address: String,
    // Fields are dropped in order: the worker stops before its orchestrator, and the directory is removed last.
    worker: ChildProcess,
    orchestrator: ChildProcess,
    dir: TempDir,
}

impl Deployment {
    /// Starts a cluster, and waits until the worker has connected.
    pub(super) fn start(program: &Path) -> Result<Self> {
        let dir = tempfile::tempdir().context("failed to create a directory for the cluster")?;
        issue_certificates(dir.path())?;
        let address = free_address();

        let mut orchestrator = Command::new(program);
        orchestrator.args(["orchestrator", "--bootstrap", "--listen", &address, "--http-listen", &free_address()]);
        orchestrator.arg("--dir").arg(dir.path().join("node"));
        orchestrator.arg("--storage").arg(format!("file://{}", dir.path().join("objects").display()));
        // The worker and the commands that prepare the corpora need no certificate.
        orchestrator.args(["--access", "both", "--identity"]).arg(dir.path().join("member"));
        let orchestrator = ChildProcess::start(orchestrator, &dir.path().join("orchestrator.log"))?;

        let mut worker = Command::new(program);
        worker.args(["scan-worker", "--orchestrators", &address, "--name", "bench"]);
        worker.arg("--scanners").arg(machine::cores()?.to_string());
        let worker = ChildProcess::start(worker, &dir.path().join("scan-worker.log"))?;

        let mut deployment = Self { program: program.to_owned(), address, worker, orchestrator, dir };
        deployment.wait_until("the worker has connected", &["status"], has_worker)?;
        Ok(deployment)
    }

    /// Adds the two directories of `corpora`, and waits until all their files are hashed and indexed.
    pub(super) fn add_corpora(&mut self, corpora: &Path) -> Result<()> {
        for name in [SAMPLES, KNOWN_GOOD] {
            let dir = corpora.join(name).display().to_string();
            self.dragnet(&["corpus", "add", name, &dir, "--list-every", "24h", "--no-archives", "--index"])?;
            self.wait_until("the corpus is listed", &["corpus", "show", name], |shown| {
                shown.iter().any(|corpus| corpus["last_listed_at_ms"].is_u64())
            })?;
        }
        let rule = self.dir.path().join("first.yar");
        fs::write(&rule, FIRST_RULE).context("failed to write a rule")?;
        self.dragnet(&["rules", "push", &rule.display().to_string(), "--name", "first"])?;
        self.dragnet(&["hunt", "watch", "first", "--until-caught-up", "--timeout", SWEEP_TIMEOUT])?;
        for name in [SAMPLES, KNOWN_GOOD] {
            self.wait_until("the corpus is indexed", &["corpus", "show", name], |shown| {
                shown.iter().any(|corpus| corpus["indexed_segments"] == corpus["segments"])
            })?;
        }
        Ok(())
    }

    /// Runs `dragnet file similar` for one file. `seconds` replaces the command's time limit for its sample.
    pub(super) fn similar(&self, sha256: &str, setting: Setting, seconds: Option<u32>) -> Result<Answer> {
        let role = if setting == Setting::Analyst { "analyst" } else { "curator" };
        let mut command = Command::new(&self.program);
        command.args(["--json", "--cluster", &self.address, "--identity"]).arg(self.dir.path().join(role));
        command.args(["file", "similar", sha256]);
        if setting != Setting::NoKnownGood {
            command.args(["--known-good", KNOWN_GOOD]);
        }
        if let Some(seconds) = seconds {
            command.arg("--seconds").arg(seconds.to_string());
        }
        let output = command.output().context("failed to start `dragnet file similar`")?;
        ensure!(
            matches!(output.status.code(), Some(0 | EXIT_UNKNOWN)),
            "`dragnet file similar {sha256}` failed with {}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        );
        serde_json::from_slice(&output.stdout).with_context(|| {
            let stderr = String::from_utf8_lossy(&output.stderr);
            format!("failed to read the output of `dragnet file similar {sha256}`: {}", stderr.trim())
        })
    }

    /// Repeats a command until its output satisfies `is_done`. Fails early if the cluster exits.
    fn wait_until(&mut self, what: &str, arguments: &[&str], is_done: impl Fn(&[Value]) -> bool) -> Result<()> {
        let waited = WAIT.until(what, || {
            self.check_alive().is_err() || self.dragnet(arguments).is_ok_and(|output| is_done(&output))
        });
        self.check_alive()?;
        waited.map_err(Error::msg)
    }

    fn check_alive(&mut self) -> Result<()> {
        self.orchestrator.check_alive()?;
        self.worker.check_alive()
    }

    fn dragnet(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        run_client(Command::new(&self.program), &self.address, arguments)
    }
}

/// Writes a certificate for each role to the subdirectory with the role's name.
fn issue_certificates(dir: &Path) -> Result<()> {
    let now = Timestamp::now();
    let authority = Authority::new("bench.local".parse()?, now)?;
    for (role, scope) in [("member", ""), ("curator", "/ns/default"), ("analyst", "/ns/default")] {
        let identity = format!("spiffe://bench.local{scope}/{role}/bench").parse()?;
        authority.issue(&identity, now, SignedDuration::from_hours(24))?.write(&dir.join(role))?;
    }
    Ok(())
}
