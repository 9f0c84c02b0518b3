//! Counts the findings objects that the leader reads after changes that affect one file or none.

use std::fs::{self, File};
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::triage::{TriageState, TriageUpdate};
use testcluster::{RequestKind, S3Proxy, S3Server};
use testkit::receiver::Receiver;
use types::{Digest, MAX_SEGMENT_BYTES, Tenant};

use super::deployment::{Deployment, wait};
use crate::cluster::Environments;
use crate::report::Row;

/// The rule that matches in every segment, and two that match one file each.
const RULES: [(&str, &str); 3] = [("marker", "lantern-moth"), ("disabled", "paper-wasp"), ("removed", "stag-beetle")];
const SUPPRESSED: &str = "lantern-moth by hash";
/// A gzip header, followed by a block of an invalid type.
const DAMAGED: &[u8] = b"\x1f\x8b\x08\0\0\0\0\0\0\x03\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff";
/// The files that the changes affect.
const FILES: [(&str, &[u8]); 6] = [
    ("hash", SUPPRESSED.as_bytes()),
    ("path", b"lantern-moth by path"),
    ("triaged", b"lantern-moth by triage"),
    ("disabled", b"paper-wasp"),
    ("removed", b"stag-beetle"),
    ("damaged.gz", DAMAGED),
];
/// A change has taken effect once the leader has read no findings for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(2);
const TARGET_READS: f64 = 10.0;

struct Counter {
    /// Only the leader uses this proxy.
    proxy: S3Proxy,
    receiver: Receiver,
    segments: usize,
    rows: Vec<Row>,
}

pub(super) fn measure(program: &Path, segments: usize) -> Result<Vec<Row>> {
    let server = S3Server::start_with_keep_alive_or_skip("state").context("no S3 server; run `make setup`")?;
    let proxy = S3Proxy::start(server.address())?;
    let environments = Environments { orchestrator: &proxy.environment(), worker: &server.environment() };
    let mut counter = Counter { proxy, receiver: Receiver::start(), segments, rows: Vec::new() };
    let cluster = Deployment::start(program, 1, Some("s3://state"), environments)?;
    write_files(&cluster.path("files"), segments)?;
    cluster.push(&RULES)?;
    cluster.add_corpus("files files --max-file-size 1MiB --no-compaction")?;
    let first_reads = counter.take_reads();
    ensure!(first_reads >= segments, "the proxy saw only {first_reads} reads for the first verdicts");
    cluster.run(&format!("alerts add app --url {} --verdicts --rule none", counter.receiver.url("/app")))?;
    change_policy(&cluster, &mut counter)?;
    change_rules(&cluster, &mut counter)?;
    Ok(counter.rows)
}

fn write_files(dir: &Path, segments: usize) -> Result<()> {
    fs::create_dir(dir)?;
    for number in 0..segments {
        fs::write(dir.join(format!("{number:06}-a")), format!("lantern-moth {number}"))?;
        // This sparse file is too large to scan or to share a segment.
        File::create(dir.join(format!("{number:06}-b")))?.set_len(MAX_SEGMENT_BYTES)?;
    }
    Ok(FILES.iter().try_for_each(|(name, content)| fs::write(dir.join(name), content))?)
}

fn change_policy(cluster: &Deployment, counter: &mut Counter) -> Result<()> {
    let findings = cluster.run("findings")?;
    let file = findings.iter().find(|it| it["path"].as_str().is_some_and(|path| path.ends_with("triaged")));
    let id = file.and_then(|it| it["rules"][0]["id"].as_str()).context("the finding to triage is missing")?;
    counter.take_reads();
    // `dragnet triage set` would also search the findings for the ID.
    let update = TriageUpdate { state: Some(TriageState::FalsePositive), ..TriageUpdate::default() };
    let ids = [id.parse()?];
    cluster.runtime.block_on(async {
        client::Cluster::new(cluster.addresses().to_vec(), Tenant::default()).update_triage(&ids, update).await
    })?;
    counter.record("false positive", Some(("triaged", "clean")))?;

    cluster.run(&format!("suppression add --sha256 {} --reason bench", Digest::of(SUPPRESSED.as_bytes())))?;
    counter.record("suppressed hash", Some(("hash", "clean")))?;
    cluster.run("suppression add --rule marker --path **/path --reason bench --expires 20s")?;
    counter.record("suppressed path", Some(("path", "clean")))?;
    counter.record("expired suppression", Some(("path", "matched")))?;

    if cluster.run("corpus releases files").is_err() {
        counter.rows.push(Row::skipped("this version cannot release files"));
        return Ok(());
    }
    cluster.run(&format!("corpus release files damaged.gz --sha256 {} --reason bench", Digest::of(DAMAGED)))?;
    counter.record("released file", Some(("damaged.gz", "clean")))
}

fn change_rules(cluster: &Deployment, counter: &mut Counter) -> Result<()> {
    cluster.run("rules pause gate")?;
    counter.record("paused ruleset", None)?;
    cluster.run("rules resume gate")?;
    counter.record("resumed ruleset", None)?;
    cluster.push(&RULES[..2])?;
    cluster.catch_up()?;
    counter.record("removed rule", Some(("removed", "clean")))?;
    cluster.run("rules disable gate disabled --reason bench")?;
    cluster.catch_up()?;
    counter.record("disabled rule", Some(("disabled", "clean")))
}

impl Counter {
    /// Waits for the event with the `expected` key and verdict, and adds a row with the reads since the last one.
    fn record(&mut self, change: &str, expected: Option<(&str, &str)>) -> Result<()> {
        if let Some((key, verdict)) = expected {
            wait(&format!("the file {key} is {verdict}"), || {
                let events = self.receiver.alerts("/app");
                let last = events.iter().rfind(|it| it["data"]["key"] == key);
                Ok(last.is_some_and(|it| it["data"]["verdict"] == verdict))
            })?;
        }
        let (label, reads) = (format!("{change}, {} segments", self.segments), self.take_reads());
        println!("  {label}: {reads} reads");
        self.rows.push(Row::standalone(&label, "findings objects", reads as f64).with_ours_below(TARGET_READS));
        Ok(())
    }

    /// Waits for a [`QUIET_PERIOD`], and returns the reads since the last call.
    fn take_reads(&self) -> usize {
        let take = || self.proxy.take_traffic().count(RequestKind::Get, "/state/findings/");
        let mut total = take();
        loop {
            sleep(QUIET_PERIOD);
            match take() {
                0 => return total,
                reads => total += reads,
            }
        }
    }
}
