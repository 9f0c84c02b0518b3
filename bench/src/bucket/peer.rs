//! The peer: lists the bucket and downloads it in parallel with curl, and then scans the copies.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testcluster::S3Proxy;
use testcluster::fixtures::{S3_ACCESS_KEY, S3_SECRET_KEY};

use super::DELAYS_MS;
use super::results::Results;
use super::setup::Setup;
use super::workloads::{BUCKET, Workload};
use crate::machine;
use crate::measure::timed;
use crate::report::Row;

const CONNECTIONS: &str = "256";

pub(super) fn measure(setup: &Setup, tmpfs: &Path, results: &mut Results) -> Result<()> {
    for workload in &setup.workloads {
        let mut scan_time = None;
        for delay_ms in DELAYS_MS.into_iter().filter(|delay_ms| *delay_ms > 0) {
            let dir = tempfile::tempdir_in(tmpfs).with_context(|| format!("failed to write to {}", tmpfs.display()))?;
            setup.set_delay(delay_ms);
            let ((files, time), _) =
                setup.observe(|| timed(|| download(&setup.proxy, workload.name, workload.keys.len(), dir.path())))?;
            results.add_time(&format!("{} files, peer's download", workload.name), delay_ms, time);
            // The delays do not affect the scan.
            let scan_time = match scan_time {
                Some(time) => time,
                None => *scan_time.insert(scan(setup, workload, &files, results)?),
            };
            results.peer.insert((workload.name, delay_ms), time + scan_time);
        }
    }
    Ok(())
}

/// Downloads the `count` objects under `prefix` into `dir`, and returns the paths of the copies.
pub(crate) fn download(proxy: &S3Proxy, prefix: &str, count: usize, dir: &Path) -> Result<Vec<String>> {
    let bucket = format!("http://{}/{BUCKET}", proxy.address());
    let keys = list(&bucket, prefix)?;
    ensure!(keys.len() == count, "curl listed {} of {count} objects", keys.len());
    let files: Vec<_> = (0..keys.len()).map(|number| format!("{}/{number}", dir.display())).collect();
    let transfers: Vec<_> =
        keys.iter().zip(&files).map(|(key, file)| format!("url = \"{bucket}/{key}\"\noutput = \"{file}\"\n")).collect();
    let config = format!("{}/config", dir.display());
    fs::write(&config, transfers.concat())?;
    curl(&["--parallel", "--parallel-immediate", "--parallel-max", CONNECTIONS, "--config", &config])?;
    Ok(files)
}

/// Returns the keys under a prefix. They must need no escaping, apart from their slashes.
fn list(bucket: &str, prefix: &str) -> Result<Vec<String>> {
    let (mut keys, mut start) = (Vec::new(), String::new());
    loop {
        // Older versions of curl sign the query as it is given, so it must be sorted and encoded.
        let page = curl(&[&format!("{bucket}?list-type=2&prefix={prefix}%2F{start}")])?;
        let listed = page.split("<Key>").skip(1).filter_map(|rest| rest.split_once("</Key>"));
        keys.extend(listed.map(|(key, _)| key.to_owned()));
        match keys.last() {
            Some(last) if page.contains("<IsTruncated>true") => {
                start = format!("&start-after={}", last.replace('/', "%2F"));
            }
            _complete => return Ok(keys),
        }
    }
}

fn curl(arguments: &[&str]) -> Result<String> {
    let mut command = Command::new("curl");
    command.args(["--no-progress-meter", "--fail", "--fail-early", "--noproxy", "*"]);
    command.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--header", "x-amz-content-sha256:UNSIGNED-PAYLOAD"]);
    command.args(["--user", &format!("{S3_ACCESS_KEY}:{S3_SECRET_KEY}")]).args(arguments);
    let output = command.output().context("failed to run curl; `make setup` installs it")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "curl failed with {}: {}", output.status, errors.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Scans `files` with each installed program and its compiled rules, and returns the shortest time.
fn scan(setup: &Setup, workload: &Workload, files: &[String], results: &mut Results) -> Result<Duration> {
    let list = setup.dir.path().join("downloads.list");
    fs::write(&list, files.join("\n") + "\n")?;
    let mut fastest = Duration::MAX;
    for &peer in &setup.peers {
        let scan = peer.scan(&setup.ruleset.compiled(peer), &list, machine::cores()?.get())?;
        ensure!(scan.pairs >= workload.marked as u64, "{peer} found {} of {} markers", scan.pairs, workload.marked);
        results.add(Row::standalone(&format!("{} files, peer's scan with {peer}", workload.name), "s", scan.seconds));
        fastest = fastest.min(Duration::from_secs_f64(scan.seconds));
    }
    Ok(fastest)
}
