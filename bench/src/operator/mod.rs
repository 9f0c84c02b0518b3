//! Benchmarks the operator, installed with helm on a local 3-node cluster.
//!
//! There is no baseline program, because no other operator does comparable work. Times are measured as a kubectl user
//! would see them.

mod metrics;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use testcluster::fixtures::{
    CLUSTER, RULES, corpora, credentials, orchestrator, restricted_namespace, ruleset, workers, write_corpus,
};
use testcluster::{Checkout, Deadline, Installation, IpFamily, Kubectl, SYSTEM_NAMESPACE, eventually, has_condition};

use self::metrics::{Metrics, Usage};
use crate::machine;
use crate::measure::timed;
use crate::report::{Report, Row};

/// The cluster's name, distinct from those of the test and development clusters.
const NAME: &str = "dragnet-bench";
const NAMESPACE: &str = "bench";
const MANY_NAMESPACE: &str = "bench-many";
/// Timeout for each benchmark step. It is far longer than any step normally takes.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Duration over which idle API requests are counted.
const IDLE: Duration = Duration::from_secs(60);
/// Time to wait after a sweep for the reported scan rate to fall to 0. The workers' rate is averaged over 1 minute, so
/// the wait is 1 minute plus the longest interval between status polls.
const STATUS_SETTLE_TIME: Duration = Duration::from_secs(80);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of YaraRulesets to apply at once
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    rulesets: u32,
    /// Number of files in the sweep during which a node crashes
    #[arg(long, default_value_t = 4_000, value_parser = clap::value_parser!(u32).range(100..=100_000))]
    files: u32,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let checkout = Checkout::find()?;
    if let Some(reason) = checkout.cluster_skip_reason() {
        bail!("cannot start a cluster on this machine: {reason}");
    }
    let program = std::env::current_exe().context("failed to locate the current executable")?;
    let programs: PathBuf = program.parent().context("the current executable has no parent directory")?.to_owned();
    let installation = Installation::on_local_cluster(&checkout, NAME, IpFamily::Ipv4, false, &programs)?;
    let bench = Bench { args, installation };
    let outcome = bench.all();
    if outcome.is_err() {
        for namespace in [SYSTEM_NAMESPACE, NAMESPACE] {
            println!("=== {namespace}\n{}", bench.installation.kubectl().in_namespace(namespace).diagnostics());
        }
    }
    let report = Report(outcome?);
    println!("\n{report}");
    println!("written to {}", report.save("operator")?.display());
    Ok(())
}

struct Bench<'a> {
    args: &'a Args,
    installation: Installation,
}

impl Bench<'_> {
    fn all(&self) -> Result<Vec<Row>> {
        let mut rows = self.first_finding()?;
        self.poll_until("the hunt is complete", || {
            let object = self.kubectl().get("yararuleset", "marks")?;
            Ok(has_condition(&object, "Complete", "True").then_some(()))
        })?;
        // Wait before checking for a rate of 0. The status might still show the 0 from before the workers started.
        std::thread::sleep(STATUS_SETTLE_TIME);
        self.poll_until("the workers report 0 files/s", || {
            let object = self.kubectl().get("scanworker", CLUSTER)?;
            Ok((object["status"]["filesPerSecond"].as_u64() == Some(0)).then_some(()))
        })?;
        rows.push(self.idle("idle")?.with_ours_below(10.0));
        rows.extend(self.one_change()?);
        rows.push(self.crash()?);
        rows.extend(self.many()?);
        rows.push(self.idle(&format!("idle, {} rulesets", self.args.rulesets))?);
        Ok(rows)
    }

    fn kubectl(&self) -> Kubectl {
        self.installation.kubectl().in_namespace(NAMESPACE)
    }

    fn poll_until<T>(&self, label: &str, poll: impl FnMut() -> Result<Option<T>>) -> Result<T> {
        eventually(label, Deadline::after(TIMEOUT), poll)
    }

    /// Measures the time from an empty cluster to the first finding, following the quickstart.
    fn first_finding(&self) -> Result<Vec<Row>> {
        let dir = tempfile::tempdir().context("failed to create a directory for files")?;
        write_corpus(dir.path(), 200, 4)?;
        self.installation.upload(dir.path(), &format!("{NAMESPACE}/files"))?;
        let mut ready = Duration::ZERO;
        let ((), total) = timed(|| {
            let ((), installed) =
                timed(|| self.installation.install(&self.installation.charts(), self.installation.image(), &[]))?;
            println!("helm install, until an operator is leader: {:.1} s", installed.as_secs_f64());
            self.installation.kubectl().apply(&restricted_namespace(NAMESPACE))?;
            let documents = [
                credentials(),
                workers(2),
                corpora(NAMESPACE),
                ruleset("marks", RULES),
                orchestrator(NAMESPACE, 3, ""),
            ];
            let ((), time) = timed(|| {
                self.kubectl().apply(&documents.join("---\n"))?;
                self.poll_until("three voters are ready", || {
                    let object = self.kubectl().get("orchestrator", CLUSTER)?;
                    let voters = object["status"]["voters"].as_u64() == Some(3);
                    Ok((voters && has_condition(&object, "Ready", "True")).then_some(()))
                })
            })?;
            ready = time;
            self.poll_until("there is a finding", || {
                Ok((!self.installation.dragnet(NAMESPACE, &["findings", "--limit", "1"])?.is_empty()).then_some(()))
            })
        })?;
        Ok(vec![
            Row::standalone("helm install to first finding", "s", total.as_secs_f64()).with_ours_below(60.0),
            Row::standalone("apply to Ready, three voters", "s", ready.as_secs_f64()).with_ours_below(30.0),
        ])
    }

    /// Measures the operator's API request rate while idle, excluding watches and Lease renewals.
    fn idle(&self, when: &str) -> Result<Row> {
        let before = self.metrics()?;
        std::thread::sleep(IDLE);
        let after = self.metrics()?;
        let requests = after.requests() - before.requests();
        println!("{when}, for {} s: {}", IDLE.as_secs(), after.requests_by_verb(&before));
        let per_minute = requests * 60.0 / IDLE.as_secs_f64();
        Ok(Row::standalone(&format!("{when}: API requests, excluding watches and Lease renewals"), "1/min", per_minute))
    }

    /// Measures the API requests and reconcile time for one ruleset edit, from apply to `Complete`.
    fn one_change(&self) -> Result<Vec<Row>> {
        let changes = 10;
        let before = self.metrics()?;
        for change in 0..changes {
            let rules = format!("{RULES}\nrule changed_{change} {{ condition: false }}");
            self.kubectl().apply(&ruleset("marks", &rules))?;
            self.poll_until("the change is complete", || {
                let object = self.kubectl().get("yararuleset", "marks")?;
                Ok(has_condition(&object, "Complete", "True").then_some(()))
            })?;
        }
        let after = self.metrics()?;
        let requests = (after.requests() - before.requests()) / f64::from(changes);
        let p95 = after.reconcile_p95_since(&before).context("nothing was reconciled")?;
        Ok(vec![
            Row::standalone("API requests per changed ruleset", "requests", requests).with_ours_below(50.0),
            Row::standalone("reconcile p95", "ms", p95 * 1e3).with_ours_below(500.0),
        ])
    }

    /// Crashes a node during a sweep and measures the time until its worker's leases are reassigned.
    fn crash(&self) -> Result<Row> {
        let dir = tempfile::tempdir().context("failed to create a directory for files")?;
        write_corpus(dir.path(), self.args.files, 16)?;
        self.installation.upload(dir.path(), &format!("{NAMESPACE}/files"))?;
        let text = |pod: &Value, path: &str| pod.pointer(path).and_then(Value::as_str).unwrap_or_default().to_owned();
        let leader = text(&self.kubectl().get("orchestrator", CLUSTER)?, "/status/leader");
        let leader_node = text(&self.kubectl().get("pod", &leader)?, "/spec/nodeName");
        let pods = self.kubectl().list("pods", Some("app.kubernetes.io/component=scan-worker"))?;
        let victim = pods.iter().find(|pod| text(pod, "/spec/nodeName") != leader_node);
        let victim = victim.context("all workers are on the leader's node")?;
        let (worker, node) = (text(victim, "/metadata/name"), text(victim, "/spec/nodeName"));
        let has_work = || Ok::<_, anyhow::Error>(self.busy_workers()?.iter().any(|name| name.contains(&worker)));
        self.poll_until("the worker has work", || Ok(has_work()?.then_some(())))?;
        self.installation.cluster().crash(&node)?;
        let ((), time) = timed(|| {
            self.poll_until("the worker's leases are reassigned", || {
                let busy = self.busy_workers()?;
                Ok((!busy.is_empty() && !busy.iter().any(|name| name.contains(&worker))).then_some(()))
            })
        })?;
        self.installation.cluster().boot(&node)?;
        Ok(Row::standalone("node crash to reassignment of its segments", "s", time.as_secs_f64()).with_ours_below(20.0))
    }

    /// Returns the names of the workers that hold leases.
    fn busy_workers(&self) -> Result<BTreeSet<String>> {
        let status = self.installation.dragnet(NAMESPACE, &["status"])?;
        let sessions = status.iter().filter_map(|line| line["cluster"]["sessions"].as_array()).flatten();
        let busy = sessions.filter(|session| session["leases"].as_u64().is_some_and(|leases| leases > 0));
        Ok(busy.filter_map(|session| session["worker"].as_str().map(str::to_owned)).collect())
    }

    /// Measures the time, CPU and memory needed to reconcile many new rulesets.
    fn many(&self) -> Result<Vec<Row>> {
        self.installation.kubectl().apply(&restricted_namespace(MANY_NAMESPACE))?;
        let many = self.installation.kubectl().in_namespace(MANY_NAMESPACE);
        many.apply(&[credentials(), orchestrator(MANY_NAMESPACE, 1, "")].join("---\n"))?;
        self.poll_until("the Orchestrator is ready", || {
            Ok(has_condition(&many.get("orchestrator", CLUSTER)?, "Ready", "True").then_some(()))
        })?;
        let documents: Vec<String> = (0..self.args.rulesets)
            .map(|number| {
                ruleset(&format!("r{number}"), &format!("rule r{number} {{ condition: filesize == {number} }}"))
            })
            .collect();
        let before = self.usage()?;
        let mut peak_mebibytes = before.mebibytes;
        let ((), time) = timed(|| {
            for part in documents.chunks(250) {
                many.apply(&part.join("---\n"))?;
            }
            self.poll_until("all rulesets have a status", || {
                let all = many.list("yararulesets", None)?;
                let with_status = all.iter().filter(|object| object["status"]["version"].is_u64()).count();
                peak_mebibytes = peak_mebibytes.max(self.usage()?.mebibytes);
                Ok((with_status == documents.len()).then_some(()))
            })
        })?;
        let after = self.usage()?;
        let cpu = after.cpu_seconds - before.cpu_seconds;
        ensure!(cpu >= 0.0, "the operator was restarted");
        let count = self.args.rulesets;
        Ok(vec![
            Row::standalone(&format!("{count} rulesets at once: all have status"), "s", time.as_secs_f64()),
            Row::standalone(&format!("{count} rulesets at once: operator CPU time"), "s", cpu),
            Row::standalone(&format!("{count} rulesets at once: operator peak memory"), "MiB", peak_mebibytes)
                .with_ours_below(256.0),
        ])
    }

    fn leader(&self) -> Result<Value> {
        let leader = self.installation.operator_leader()?.context("no operator is the leader")?;
        self.installation.kubectl().in_namespace(SYSTEM_NAMESPACE).get("pod", &leader)
    }

    /// Scrapes the metrics of the leading operator.
    fn metrics(&self) -> Result<Metrics> {
        let pod = self.leader()?;
        let name = pod["metadata"]["name"].as_str().context("the operator pod has no name")?;
        let path = format!("/api/v1/namespaces/{SYSTEM_NAMESPACE}/pods/{name}:8080/proxy/metrics");
        Ok(Metrics::parse(&self.installation.kubectl().run(&["get", "--raw", &path])?))
    }

    /// Returns the CPU and memory use of the leading operator, as reported by its kubelet.
    fn usage(&self) -> Result<Usage> {
        let pod = self.leader()?;
        let node = pod["spec"]["nodeName"].as_str().context("the operator pod is not scheduled on a node")?;
        let text =
            self.installation.kubectl().run(&["get", "--raw", &format!("/api/v1/nodes/{node}/proxy/stats/summary")])?;
        let summary: Value = serde_json::from_str(&text).context("failed to parse the kubelet's summary")?;
        let uid = &json!(pod["metadata"]["uid"]);
        let pods = summary["pods"].as_array().context("the kubelet's summary has no pods")?;
        let ours = pods
            .iter()
            .find(|one| &one["podRef"]["uid"] == uid)
            .context("the kubelet's summary does not include the operator")?;
        Usage::parse(ours).context("the kubelet's summary has no CPU or memory usage for the operator")
    }
}
