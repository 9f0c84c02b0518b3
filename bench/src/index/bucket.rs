//! Times single-rule hunts over an S3 bucket, with and without the content index. The cluster also stores its own data
//! in the bucket.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use rules::Units;
use testcluster::{Checkout, S3Server};
use testkit::Rng;

use super::Sample;
use crate::cluster::Cluster;
use crate::generate::Distinct;
use crate::machine;
use crate::report::{Better, Row, median};

/// The rule for the first scan. It runs again after the timed hunts, to compare the matches with and without the index.
///
/// It matches ordinary files, which the public rules in those hunts rarely do.
const FIRST_RULE: &str = r#"rule first { strings: $a = "Free Software Foundation" condition: $a }"#;

/// The measurements of one cluster, in seconds.
struct Hunts {
    /// Duration of the first scan, which hashes the files and builds the content index.
    first: f64,
    times: Vec<f64>,
    matched: u64,
}

pub(super) fn measure(files: &[Sample], units: &Units, hunts: usize) -> Result<Vec<Row>> {
    Checkout::find()?.s3_server()?;
    let s3 = S3Server::start_or_skip("bench").context("failed to start the S3 server")?;
    upload(files, &s3)?;
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let rules = write_rules(units, hunts, dir.path())?;
    let without = hunt(&s3, "s3://bench/without", &[], &rules)?;
    let with = hunt(&s3, "s3://bench/with", &["--index"], &rules)?;

    let mean = |hunts: &Hunts| hunts.times.iter().sum::<f64>() / hunts.times.len() as f64;
    let row = |label: &str, with, without| Row::against_peer(label, "s", with, without, Better::Lower);
    Ok(vec![
        row("first scan (peer: no index)", with.first, without.first),
        row("one rule, push to caught up, mean", mean(&with), mean(&without)).with_ratio_at_least(10.0),
        row("one rule, push to caught up, median", median(&with.times), median(&without.times)),
        Row::expect_equal("matched files", "files", with.matched, without.matched),
    ])
}

fn upload(files: &[Sample], s3: &S3Server) -> Result<()> {
    let mut distinct = Distinct::default();
    for (number, file) in files.iter().enumerate() {
        let content = fs::read(&file.path).with_context(|| format!("failed to read {}", file.path.display()))?;
        s3.put(&format!("files/{number:08}"), &distinct.pad(content))?;
    }
    Ok(())
}

/// Writes one file per rule: first [`FIRST_RULE`], then `count` rules chosen at random from `units`. Skips rules that
/// do not compile.
pub(crate) fn write_rules(units: &Units, count: usize, dir: &Path) -> Result<Vec<PathBuf>> {
    let mut public: Vec<_> = units.iter().filter(|unit| !unit.is_private).collect();
    let mut rng = Rng::new(2);
    public.sort_by_cached_key(|_| rng.next_u64());
    let sources = public.into_iter().map(|unit| units.sources_for([unit]));
    let valid = sources.filter(|sources| engine::compile(&[engine::Part { name: "", sources }]).is_ok());
    let texts = valid.flatten().take(count).map(|source| source.text);
    let write = |(number, text)| {
        let file = dir.join(format!("{number}.yar"));
        fs::write(&file, text).with_context(|| format!("failed to write {}", file.display())).map(|()| file)
    };
    let files: Vec<_> =
        [FIRST_RULE.to_owned()].into_iter().chain(texts).enumerate().map(write).collect::<Result<_>>()?;
    ensure!(files.len() > 1, "none of the rules compiles");
    Ok(files)
}

fn hunt(s3: &S3Server, storage: &str, flags: &[&str], rules: &[PathBuf]) -> Result<Hunts> {
    let cluster = Cluster::start_with_storage(machine::cores()?, &[], Some(storage), &s3.environment())?;
    let corpus = cluster.add_bucket("files", "s3://bench/files", flags)?;
    let (mut times, mut matched) = (Vec::new(), 0);
    for (number, rule) in rules.iter().enumerate() {
        let ruleset = format!("rule-{number}");
        let sweep = cluster.sweep(&ruleset, rule, &corpus)?;
        cluster.retire(&ruleset)?;
        times.push(sweep.time.as_secs_f64());
        matched += sweep.receipt.matched;
    }
    matched += cluster.sweep("control", &rules[0], &corpus)?.receipt.matched;
    Ok(Hunts { first: times.remove(0), times, matched })
}
