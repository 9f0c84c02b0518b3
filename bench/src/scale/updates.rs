//! Measures new versions of a ruleset that has findings in every segment: writes, live alerts and the inbox.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use service::clock::unix_millis;
use testcluster::{Deadline, RequestKind, eventually};
use testkit::receiver::Receiver;

use super::bucket::{self, Bucket, Requests};
use super::{Measure, NO_GROWTH};
use crate::arrivals::{self, Arrivals};
use crate::cluster::{Cluster, Corpora};
use crate::findings::server::Server;
use crate::measure::{peak_memory, percentile, reset_peak_memory};
use crate::report::{Better, Row};
use crate::synthetic::{self, CORPUS, Files, PREFIX};

const RULESET: &str = "rules";
/// Text that every synthetic file contains.
const MARKER: &str = "Nothing to see";
/// The rules that the first, second and third version add.
const RULES: [&str; 3] = [
    r#"rule first { strings: $a = "Nothing to see" condition: $a }"#,
    r#"rule absent { strings: $a = "in no file" condition: $a }"#,
    r#"rule everywhere { strings: $a = "to see." condition: $a }"#,
];
const EVENTS: u32 = 40;
const TARGET_LATENCY_MS: f64 = 1000.0;
const LISTED_OBJECTS: &str = "dragnet_orchestrator_findings_objects_listed_total";
/// Time in which alerts and the inbox would react to a hunt's last result.
const REACTION_TIME: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster that has scanned its corpora with the first version, and has a destination and an inbox.
struct Setup<'s> {
    inbox: Server,
    cluster: Cluster,
    bucket: &'s Bucket,
    arrivals: Arrivals<'s>,
    dir: &'s Path,
}

/// Measures a corpus of `segments` segments, each with one matching file.
pub(super) fn measure(segments: u32) -> Result<Vec<Measure>> {
    println!("{segments} segments: first scan");
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let (bucket, receiver) = (Bucket::start()?, Receiver::start());
    let setup = Setup::new(&bucket, &receiver, dir.path(), segments)?;
    bucket.set_delayed(true);
    println!("{segments} segments: updates");
    let mut measures = setup.unchanged_update(segments)?;
    measures.push(setup.one_finding()?);
    measures.push(setup.alerts_during_retrohunt()?);
    Ok(measures)
}

impl<'s> Setup<'s> {
    fn new(bucket: &'s Bucket, receiver: &'s Receiver, dir: &'s Path, segments: u32) -> Result<Self> {
        let (files, server) = (Files::new(), &bucket.server);
        synthetic::in_parallel(segments, |number| {
            let (key, etag) = (synthetic::key(number), synthetic::etag(&files.hashes(number, false)));
            server.put_with_etag(&format!("{PREFIX}/{key}"), &files.content(number), &etag)
        })?;
        server.put(&format!("{}/clean", arrivals::CORPUS), b"hay")?;
        let cluster = bucket.start_synthetic_cluster(&files, segments, 1)?;
        let flags = ["--events", "webhook", "--no-compaction"];
        cluster.add_bucket(arrivals::CORPUS, &bucket::url(arrivals::CORPUS), &flags)?;
        push(&cluster, dir, 1)?;
        let (receipt, _) = cluster.catch_up(RULESET, &Corpora::named(CORPUS), 0)?;
        ensure!(receipt.matched == u64::from(segments), "expected {segments} matched files: {receipt:?}");
        bucket.wait_for_background_work(&cluster)?;

        cluster.dragnet(&["alerts", "add", "hook", "--url", &receiver.url("/accept")])?;
        let inbox = Server::start(cluster.address(), &dir.join("web"))?;
        inbox.wait_for_index()?;
        let arrivals = Arrivals { server, prefix: arrivals::CORPUS, marker: MARKER, receiver };
        Ok(Self { inbox, cluster, bucket, arrivals, dir })
    }

    /// Measures a version whose new rule matches nothing.
    fn unchanged_update(&self, segments: u32) -> Result<Vec<Measure>> {
        let (findings, listed) = (self.inbox.wait_for_index()?, self.cluster.metric(LISTED_OBJECTS)?);
        reset_peak_memory(self.cluster.worker_pid())?;
        let (time, Requests { leader, worker }) = self.bucket.observe(|| {
            let started = unix_millis();
            push(&self.cluster, self.dir, 2)?;
            let (_, time) = self.cluster.catch_up(RULESET, &Corpora::named(CORPUS), started)?;
            sleep(REACTION_TIME);
            ensure!(self.inbox.wait_for_index()? == findings, "the update changed the number of findings");
            Ok(time)
        })?;
        let prefix = bucket::storage_path("findings/");
        let row = |what: &str, unit, value| Row::standalone(&format!("unchanged update: {what}"), unit, value);
        let none = |what, unit, value| Measure::new(row(what, unit, value).with_ours_below(1.0));
        Ok(vec![
            none("findings written", "objects", worker.count(RequestKind::Put, &prefix) as f64),
            none("findings that the leader reads", "objects", leader.count(RequestKind::Get, &prefix) as f64),
            none("objects that the inbox lists", "objects", self.cluster.metric(LISTED_OBJECTS)? - listed),
            Measure::new(row("requests per segment", "requests", worker.requests.len() as f64 / f64::from(segments))),
            Measure::new(row("push to caught up", "s", time.as_secs_f64())),
            Measure::new(row("worker's peak memory", "MiB", peak_memory(self.cluster.worker_pid())?)),
        ])
    }

    fn one_finding(&self) -> Result<Measure> {
        let (findings, listed) = (self.inbox.wait_for_index()?, self.cluster.metric(LISTED_OBJECTS)?);
        self.arrivals.latencies(&self.cluster, 0..1)?;
        eventually("the inbox has the new finding", Deadline::after(TIMEOUT), || {
            Ok((self.inbox.wait_for_index()? > findings).then_some(()))
        })?;
        let listed = self.cluster.metric(LISTED_OBJECTS)? - listed;
        let row = Row::standalone("objects that the inbox lists after one new finding", "objects", listed);
        Ok(Measure::new(row.with_ours_below(2.0)))
    }

    /// Compares live alerts during a hunt that adds a finding to every segment with those of the idle cluster.
    fn alerts_during_retrohunt(&self) -> Result<Measure> {
        let p95 = |first| anyhow::Ok(percentile(&self.arrivals.latencies(&self.cluster, first..first + EVENTS)?, 0.95));
        let idle = p95(1)?;
        push(&self.cluster, self.dir, 3)?;
        let busy = p95(1 + EVENTS)?;
        let receipts = self.cluster.dragnet(&["receipt", RULESET])?;
        let is_running = receipts.iter().any(|it| it["version"] == 3 && it["pending_files"].as_u64() > Some(0));
        if !is_running {
            return Ok(Measure::new(Row::skipped("event to alert: the retrohunt ended too early; raise --segments")));
        }
        let label = "event to alert during a retrohunt, p95 (peer: no retrohunt)";
        let row = Row::against_peer(label, "ms", busy, idle, Better::Lower).with_ours_below(TARGET_LATENCY_MS);
        Ok(Measure::with_growth_below(row, NO_GROWTH))
    }
}

/// Pushes the first `version` of [`RULES`].
fn push(cluster: &Cluster, dir: &Path, version: usize) -> Result<()> {
    let file = dir.join("rules.yar");
    fs::write(&file, RULES[..version].join("\n")).context("failed to write the rules")?;
    cluster.dragnet(&["rules", "push", &file.to_string_lossy(), "--name", RULESET]).map(drop)
}
