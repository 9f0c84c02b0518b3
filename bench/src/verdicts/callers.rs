//! Measures the leader while many applications ask for a tiny file whose segment has many findings.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use futures::future::join_all;
use serde_json::Value;
use tokio::time::Instant;

use super::deployment::{Deployment, TIMEOUT, wait};
use crate::cluster::Environments;
use crate::measure::peak_memory;
use crate::report::{Row, median};

/// Number of matching files. A corpus's first segment holds at most 512.
const FILES: usize = 500;
const MATCHES_PER_FINDING: usize = 20;
const ROUNDS: usize = 3;
const TARGET_MIB: f64 = 400.0;

pub(super) fn measure(program: &Path, callers: usize, findings: usize) -> Result<Vec<Row>> {
    let mut cluster = Deployment::start(program, 3, None, Environments::same(&[]))?;
    let findings = add_findings(&cluster, findings.div_ceil(FILES))?;
    let (corpora, token) = cluster.start_web("verdict")?;
    let client = reqwest::Client::builder().no_proxy().timeout(TIMEOUT).build()?;
    let request = || client.get(format!("{corpora}/files/verdict?key=note.txt&wait_ms=10000")).bearer_auth(&token);
    wait("the file is clean", || cluster.runtime.block_on(is_clean(request())))?;

    let (leader, term) = cluster.leader()?;
    let (before, mut times, mut clean) = (peak_memory(leader)?, Vec::new(), 0);
    for _ in 0..ROUNDS {
        let started = Instant::now();
        let answers = cluster.runtime.block_on(join_all((0..callers).map(|_| is_clean(request()))));
        times.push(started.elapsed().as_secs_f64());
        clean += answers.iter().filter(|answer| matches!(answer, Ok(true))).count();
        if let Some(error) = answers.into_iter().find_map(Result::err) {
            println!("  a call failed: {error:#}");
        }
    }
    let label = |what: &str| format!("{callers} callers, {findings} findings: {what}");
    Ok(vec![
        Row::standalone(&label("leader's peak before"), "MiB", before),
        Row::standalone(&label("leader's peak"), "MiB", peak_memory(leader)?).with_ours_below(TARGET_MIB),
        Row::expect_equal(&label("elections"), "terms", cluster.leader()?.1.saturating_sub(term), 0),
        Row::expect_equal(&label("clean answers"), "calls", clean as u64, (callers * ROUNDS) as u64),
        Row::standalone(&label("last answer"), "s", median(&times)),
    ])
}

/// Adds a corpus of one segment, in which all files but `note.txt` match `rules` rules. Returns its number of findings.
fn add_findings(cluster: &Deployment, rules: usize) -> Result<usize> {
    let dir = cluster.path("files");
    fs::create_dir(&dir)?;
    fs::write(dir.join("note.txt"), "hello")?;
    for number in 0..FILES {
        fs::write(dir.join(format!("page-{number}")), format!("lantern-moth {number}; ").repeat(MATCHES_PER_FINDING))?;
    }
    cluster.push(&(0..rules).map(|number| (format!("marker_{number}"), "lantern-moth")).collect::<Vec<_>>())?;
    cluster.add_corpus("files files --no-compaction")?;
    let (corpus, receipt) = (cluster.run("corpus show files")?, cluster.run("receipt gate")?);
    ensure!(corpus.iter().any(|it| it["segments"] == 1), "expected 1 segment: {corpus:?}");
    ensure!(receipt.iter().any(|it| it["findings"] == FILES * rules), "findings are missing: {receipt:?}");
    Ok(FILES * rules)
}

async fn is_clean(request: reqwest::RequestBuilder) -> Result<bool> {
    let body = request.send().await?.error_for_status()?.bytes().await?;
    Ok(serde_json::from_slice::<Value>(&body)?["verdict"] == "clean")
}
