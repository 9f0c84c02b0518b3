//! Measures what hunts with one rule read from an indexed corpus of real files, against a corpus without an index.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testcluster::Traffic;

use super::bucket::{self, Bucket};
use super::{Args, Measure, samples};
use crate::cluster::{Cluster, Corpora};
use crate::index::{bucket::write_rules, load_units};
use crate::report::{Better, Row};
use crate::synthetic::{BUCKET, PREFIX};

const TARGET_READ_PERCENT: f64 = 2.0;
const TARGET_REQUESTS_PER_GB: f64 = 15.0;
const TARGET_CPU_SECONDS_PER_GB: f64 = 0.9;
const INDEXED: &str = "indexed";

/// The cost of one hunt.
struct Hunt {
    seconds: f64,
    cpu_seconds: f64,
    file_requests: f64,
    file_bytes: f64,
    /// Requests for the cluster's own objects, such as manifests and indexes.
    other_requests: f64,
    other_bytes: f64,
    /// The highest number of requests for one key.
    busiest_key: f64,
}

/// The rule that matched, and the file or member.
type Finding = (String, String);

struct Setup {
    cluster: Cluster,
    bucket: Bucket,
    /// The size of each object by its name.
    objects: BTreeMap<String, u64>,
}

pub(super) fn measure(args: &Args, mb: u32) -> Result<Vec<Measure>> {
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let rules = write_rules(&load_units(&args.rules)?, args.hunts, dir.path())?;
    let bucket = Bucket::start()?;
    let objects = samples::upload(&bucket.server, PREFIX, &args.files, u64::from(mb) * 1_000_000)?;
    let setup = Setup { cluster: bucket.start_cluster()?, bucket, objects };

    println!("{mb} MB: first scan");
    let indexed = setup.add_corpus(INDEXED, &["--index"])?;
    let (first, _) = setup.hunt("first", &rules[0], &indexed)?;
    setup.bucket.wait_for_background_work(&setup.cluster)?;
    println!("{mb} MB: {} hunts", rules.len() - 1);
    let (hunts, found) = setup.hunt_each(&rules, &indexed)?;

    println!("{mb} MB: without an index");
    let plain = setup.add_corpus("plain", &["--no-compaction"])?;
    setup.bucket.set_delayed(false);
    let (_, expected) = setup.hunt("all", dir.path(), &plain)?;
    setup.bucket.set_delayed(true);
    let (peer, _) = setup.hunt("peer", &rules[1], &plain)?;
    let (matching_peer, _) = setup.hunt("matching-peer", &rules[0], &plain)?;
    let wrong: Vec<_> = found.symmetric_difference(&expected).take(10).collect();
    ensure!(wrong.is_empty(), "the findings differ from those of a full scan: {wrong:?}");

    // The first rule was chosen to match, so it is reported separately.
    let mut measures = summarize(&hunts[1..], &peer, setup.objects.values().sum::<u64>() as f64 / 1e9);
    measures.extend(
        [
            Row::against_peer(
                "a rule that matches often (peer: no index)",
                "s",
                hunts[0].seconds,
                matching_peer.seconds,
                Better::Lower,
            ),
            Row::standalone("first scan with the index, CPU", "s/GB", first.cpu_seconds / (f64::from(mb) / 1e3)),
            Row::expect_equal("findings (peer: full scan)", "findings", found.len() as u64, expected.len() as u64),
        ]
        .map(Measure::new),
    );
    Ok(measures)
}

fn summarize(hunts: &[Hunt], peer: &Hunt, gb: f64) -> Vec<Measure> {
    let mean = |value: fn(&Hunt) -> f64| hunts.iter().map(value).sum::<f64>() / hunts.len() as f64;
    let worst = |value: fn(&Hunt) -> f64| hunts.iter().map(value).fold(0.0, f64::max);
    let percent = |bytes: f64| bytes / gb / 1e7;
    let row = |what: &str, unit, value| Row::standalone(&format!("one rule: {what}"), unit, value);
    let compare = |what: &str, unit, value: fn(&Hunt) -> f64, divisor: f64| {
        let label = format!("one rule: {what}, mean (peer: no index)");
        Row::against_peer(&label, unit, mean(value) / divisor, value(peer) / divisor, Better::Lower)
    };
    let rows = [
        row("file bytes read, mean", "%", percent(mean(|it| it.file_bytes))).with_ours_below(TARGET_READ_PERCENT),
        row("file bytes read, worst", "%", percent(worst(|it| it.file_bytes))),
        row("file requests, mean", "per GB", mean(|it| it.file_requests) / gb),
        row("index and metadata requests, mean", "per GB", mean(|it| it.other_requests) / gb)
            .with_ours_below(TARGET_REQUESTS_PER_GB),
        row("index and metadata requests, worst", "per GB", worst(|it| it.other_requests) / gb),
        row("index and metadata bytes, mean", "%", percent(mean(|it| it.other_bytes))),
        row("requests for the busiest key, worst", "requests", worst(|it| it.busiest_key)),
        compare("CPU", "s/GB", |it| it.cpu_seconds, gb).with_ours_below(TARGET_CPU_SECONDS_PER_GB),
        compare("push to caught up", "s", |it| it.seconds, 1.0),
    ];
    rows.map(Measure::new).into()
}

impl Setup {
    fn add_corpus(&self, name: &str, flags: &[&str]) -> Result<Corpora> {
        self.cluster
            .dragnet(&[&["corpus", "add", name, &bucket::url(PREFIX), "--list-every", "24h"], flags].concat())?;
        Ok(Corpora::named(name))
    }

    /// Hunts with each of `rules` in turn, with delays. Returns their costs and all findings.
    fn hunt_each(&self, rules: &[PathBuf], corpus: &Corpora) -> Result<(Vec<Hunt>, BTreeSet<Finding>)> {
        self.bucket.set_delayed(true);
        let (mut hunts, mut all) = (Vec::new(), BTreeSet::new());
        for (number, rule) in rules.iter().enumerate() {
            let (hunt, findings) = self.hunt(&format!("rule-{number}"), rule, corpus)?;
            let Hunt { seconds, cpu_seconds, file_requests, other_requests, .. } = hunt;
            println!(
                "  rule {number}: {seconds:.1} s, {cpu_seconds:.1} CPU s, {file_requests} file requests, \
                 {other_requests} others"
            );
            hunts.push(hunt);
            all.extend(findings);
        }
        Ok((hunts, all))
    }

    /// Pushes `rules` as a new ruleset, and retires it once it has caught up.
    fn hunt(&self, ruleset: &str, rules: &Path, corpus: &Corpora) -> Result<(Hunt, BTreeSet<Finding>)> {
        let (sweep, requests) = self.bucket.observe(|| self.cluster.sweep(ruleset, rules, corpus))?;
        let findings = self.cluster.findings(ruleset)?.iter().flat_map(findings_of).collect();
        self.cluster.retire(ruleset)?;

        let Traffic { requests, bytes, .. } = requests.worker;
        let mut by_key = BTreeMap::<&str, u32>::new();
        for request in &requests {
            *by_key.entry(&request.path).or_default() += 1;
        }
        let prefix = format!("/{BUCKET}/{PREFIX}/");
        let size = |path: &str| self.objects.get(path.strip_prefix(&prefix)?).copied();
        let file_requests = requests.iter().filter(|request| size(&request.path).is_some()).count();
        let file_bytes: u64 = by_key.keys().filter_map(|path| size(path)).sum();
        let hunt = Hunt {
            seconds: sweep.time.as_secs_f64(),
            cpu_seconds: sweep.cpu.total().seconds(),
            file_requests: file_requests as f64,
            file_bytes: file_bytes as f64,
            other_requests: (requests.len() - file_requests) as f64,
            other_bytes: bytes.saturating_sub(file_bytes) as f64,
            busiest_key: by_key.into_values().max().unwrap_or_default().into(),
        };
        Ok((hunt, findings))
    }
}

/// Returns the findings in a line of `dragnet findings`.
fn findings_of(line: &Value) -> impl Iterator<Item = Finding> {
    let place = format!("{} {}", line["path"], line["member"]["path"]);
    let rules = line["rules"].as_array().into_iter().flatten();
    rules.map(move |rule| (rule["identifier"].to_string(), place.clone()))
}
