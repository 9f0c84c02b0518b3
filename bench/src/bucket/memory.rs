//! Measures the worker's peak memory during a first hunt of the small files, and of 10 times as many.

use std::fs;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

use super::CLOUD_MS;
use super::results::Results;
use super::setup::{Setup, first_hunt};
use super::workloads::BUCKET;
use crate::measure::{private_memory, shared_memory_of_machine};
use crate::report::{Better, Row};

const COPIES: usize = 10;
/// The memory counts as the same if it grows by at most this factor.
const TARGET_GROWTH: f64 = 1.1;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

pub(super) fn measure(setup: &Setup, results: &mut Results) -> Result<()> {
    let files = setup.small().keys.len();
    let few = hunt(setup, &setup.small().url(), files, results)?;
    let many = hunt(setup, &store_copies(setup)?, files * COPIES, results)?;
    let label = format!("worker memory, {} files (peer: {files} files)", files * COPIES);
    results.add(Row::against_peer(&label, "MiB", many, few, Better::Lower).with_ratio_at_least(1.0 / TARGET_GROWTH));
    Ok(())
}

/// Stores [`COPIES`] distinct variants of each small file, and returns their URL.
fn store_copies(setup: &Setup) -> Result<String> {
    let (bucket, small) = (setup.server.bucket(), setup.small());
    for copy in 0..COPIES {
        for key in &small.keys {
            let path = bucket.join(small.name).join(key);
            let mut content = fs::read(&path).with_context(|| format!("failed to read {}", path.display()))?;
            content.extend(copy.to_le_bytes());
            setup.server.put(&format!("copies/{copy}/{key}"), &content)?;
        }
    }
    Ok(format!("s3://{BUCKET}/copies"))
}

/// Runs a first hunt on a new cluster, and returns the worker's peak memory in MiB.
fn hunt(setup: &Setup, url: &str, files: usize, results: &mut Results) -> Result<f64> {
    // Downloads are anonymous files, which are in no process's resident set unless it maps them.
    let shared_before = shared_memory_of_machine()?;
    let cluster = setup.start_cluster(&setup.ruleset.rules)?;
    setup.set_delay(CLOUD_MS);
    let worker = cluster.worker_pid();
    let (time, peak) = thread::scope(|scope| {
        let (stop, stopped) = mpsc::channel::<()>();
        let sampler = scope.spawn(move || {
            let mut peak = 0.0_f64;
            while stopped.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                peak = peak.max(private_memory(worker)? + shared_memory_of_machine()? - shared_before);
            }
            anyhow::Ok(peak)
        });
        let time = first_hunt(&cluster, "files", url, &[], files);
        drop(stop);
        (time, sampler.join().expect("the sampler does not panic"))
    });
    let (time, peak) = (time?, peak?);
    results.add_time(&format!("first hunt of {files} files"), CLOUD_MS, time);
    results.add(Row::standalone(&format!("worker memory, {files} files"), "MiB", peak));
    Ok(peak)
}
