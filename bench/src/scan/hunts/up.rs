//! Runs `dragnet up` with one corpus, and measures its hunts.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Error, Result, ensure};
use serde_json::Value;
use service::clock::unix_millis;
use tempfile::TempDir;
use testkit::{Wait, free_ports};

use super::Variant;
use super::files::{Corpus, PREFIX, relative};
use super::report::Cost;
use crate::bucket::workloads::BUCKET;
use crate::cluster::{Corpora, Receipt, SWEEP_TIMEOUT};
use crate::measure::{Cpu, exited_children, process_tree, timed};
use crate::programs::{ChildProcess, has_worker, run_client};
use crate::scan::whole_command::Findings;

/// The default number of orchestrators, which listen on consecutive ports.
const MEMBERS: u16 = 3;
const CORPUS: &str = "files";
const RULESET: &str = "rules";

pub(super) struct Up {
    program: PathBuf,
    addresses: String,
    environment: Vec<(&'static str, String)>,
    // Fields are dropped in order, so the cluster stops before its directory is removed.
    process: ChildProcess,
    _dir: TempDir,
}

impl Up {
    /// Starts a new cluster with empty caches, and waits until it has listed `corpus`.
    pub(super) fn start(program: &Path, scanners: NonZeroUsize, corpus: &Corpus, variant: Variant) -> Result<Self> {
        let dir = tempfile::tempdir().context("failed to create a directory for the cluster")?;
        let port = free_ports(MEMBERS);
        let addresses = (port..port + MEMBERS).map(|port| format!("127.0.0.1:{port}")).collect::<Vec<_>>().join(",");
        let mut environment = vec![
            ("XDG_CACHE_HOME", dir.path().join("cache").display().to_string()),
            // After a slow listing, the worker would otherwise hash the files before the measurement starts.
            ("DRAGNET_RULESET_WAIT", "24h".to_owned()),
        ];
        let mut command = Command::new(program);
        command.args(["up", "--port", &port.to_string(), "--web-port", "0", "--scanners", &scanners.to_string()]);
        command.arg("--dir").arg(dir.path().join("data"));
        let mut location = corpus.path.display().to_string();
        if variant == Variant::Bucket {
            environment.extend(corpus.bucket.as_ref().context("the corpus has no bucket")?.proxy.environment());
            // No other cluster of this run has the same port.
            command.arg("--storage").arg(format!("s3://{BUCKET}/storage/{port}"));
            location = format!("s3://{BUCKET}/{PREFIX}");
        }
        command.envs(environment.iter().cloned());
        let process = ChildProcess::start(command, &dir.path().join("up.log"))?;
        let mut up = Self { program: program.to_owned(), addresses, environment, process, _dir: dir };
        up.wait_until("the worker has connected", &["status"], has_worker)?;

        let mut add = vec!["corpus", "add", CORPUS, location.as_str()];
        if variant != Variant::Defaults {
            add.extend(["--list-every", "24h", "--no-archives"]);
        }
        up.dragnet(&add)?;
        up.wait_until("the corpus is listed", &["corpus", "show", CORPUS], |shown| {
            shown.iter().any(|it| it["files"] == corpus.files && it["last_listed_at_ms"].is_u64())
        })?;
        Ok(up)
    }

    /// Pushes `rules`, and measures until `hunt watch` exits. Also returns the time until the hunt's last commit.
    pub(super) fn hunt(&self, rules: &Path) -> Result<(Cost, Duration, Receipt)> {
        let rules = rules.to_str().context("the rules path is not UTF-8")?;
        let before = self.cpu()?;
        let started = unix_millis();
        let (_, time) = timed(|| {
            self.dragnet(&["rules", "push", rules, "--name", RULESET])?;
            self.dragnet(&["hunt", "watch", RULESET, "--until-caught-up", "--timeout", SWEEP_TIMEOUT])
        })?;
        let cpu_seconds = (self.cpu()? - before).seconds();
        let receipt = Receipt::combine(self.dragnet(&["receipt", RULESET])?, RULESET, &Corpora::named(CORPUS))?;
        let committed = receipt.time_since(started)?;
        ensure!(!committed.is_zero(), "the receipt is older than the push: {receipt:?}");
        Ok((Cost { seconds: time.as_secs_f64(), cpu_seconds }, committed, receipt))
    }

    /// Returns the current findings, without those in archive members.
    pub(super) fn findings(&self) -> Result<Findings> {
        Ok(pairs(&self.dragnet(&["findings", "--ruleset", RULESET])?))
    }

    /// Returns the CPU time of the cluster's processes and of the commands that have exited.
    fn cpu(&self) -> Result<Cpu> {
        let servers: Cpu = process_tree(self.process.id())?.values().map(|it| it.own + it.exited_children).sum();
        Ok(servers + exited_children()?)
    }

    /// Repeats a command until its output satisfies `is_done`. Fails early if the cluster exits.
    fn wait_until(&mut self, what: &str, arguments: &[&str], is_done: impl Fn(&[Value]) -> bool) -> Result<()> {
        let waited = Wait::DEFAULT.until(what, || {
            self.process.check_alive().is_err() || self.dragnet(arguments).is_ok_and(|output| is_done(&output))
        });
        self.process.check_alive()?;
        waited.map_err(Error::msg)
    }

    fn dragnet(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        let mut command = Command::new(&self.program);
        command.envs(self.environment.iter().cloned());
        run_client(command, &self.addresses, arguments)
    }
}

fn pairs(lines: &[Value]) -> Findings {
    let mut findings = Findings::new();
    for line in lines.iter().filter(|line| line["member"].is_null()) {
        let (Some(path), Some(rules)) = (line["path"].as_str(), line["rules"].as_array()) else { continue };
        let names = rules.iter().filter_map(|rule| rule["identifier"].as_str());
        findings.extend(names.map(|name| (name.to_owned(), relative(path).to_owned())));
    }
    findings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn findings_name_the_host_and_omit_archive_members() {
        let lines = [
            json!({ "path": "/data/files/host-0/a", "rules": [{ "identifier": "one" }] }),
            json!({ "path": "s3://bench/files/host-1/a", "rules": [{ "identifier": "one" }] }),
            json!({ "path": "/data/files/host-0/b", "rules": [{ "identifier": "one" }], "member": { "size": 1 } }),
        ];
        let expected = ["host-0/a", "host-1/a"].map(|file| ("one".to_owned(), file.to_owned()));
        assert_eq!(pairs(&lines), Findings::from(expected));
    }
}
