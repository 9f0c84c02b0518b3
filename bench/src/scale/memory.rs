//! Measures memory after many updates of a hash list, each of which adds one hash.

use std::fs;

use anyhow::{Context, Result};
use types::Digest;

use super::Measure;
use crate::cluster::Cluster;
use crate::measure::{anonymous_memory, process_tree};
use crate::report::Row;
use crate::{generate, machine};

const HASHES: u32 = 5000;
const FILES: usize = 20;
const FILE_BYTES: usize = 4 << 10;
/// The allocator's free memory varies by about this factor.
const MAX_GROWTH: f64 = 1.15;

pub(super) fn measure(updates: u32) -> Result<Vec<Measure>> {
    println!("{updates} updates of a hash list");
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let (files, list) = (dir.path().join("files"), dir.path().join("hashes.txt"));
    generate::files(&files, FILES, FILE_BYTES, 1)?;
    let cluster = Cluster::start(machine::cores()?, &[])?;
    let corpora = cluster.add_corpora("files", &[files])?;
    let line = |number: u32| format!("{}\n", Digest::of(&number.to_le_bytes()));
    let mut text: String = (0..HASHES).map(line).collect();
    for update in 0..updates {
        text += &line(HASHES + update);
        fs::write(&list, &text).context("failed to write the hash list")?;
        cluster.sweep("hashes", &list, &corpora)?;
    }
    let memory = |pid| process_tree(pid)?.into_keys().map(anonymous_memory).sum::<Result<f64>>();
    let worker = Row::standalone("memory of the worker and its scanners", "MiB", memory(cluster.worker_pid())?);
    let orchestrator = Row::standalone("memory of the orchestrator", "MiB", memory(cluster.orchestrator_pid())?);
    Ok(vec![Measure::with_growth_below(worker, MAX_GROWTH), Measure::new(orchestrator)])
}
