//! Builds indexes in this process, and computes the share of the corpus that each rule must read.

use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use content_index::{Builder, Fetch, Index, Query};
use cpu_time::ThreadTime;
use engine::FileVars;
use rules::Units;
use types::{Digest, MAX_SEGMENT_BYTES, MAX_SEGMENT_FILES};

use super::Sample;
use crate::measure::percentile;
use crate::report::Row;

const INDEX_SIZE_PERCENT: u8 = 4;

pub(super) fn measure(files: &[Sample], units: &Arc<Units>) -> Result<Vec<Row>> {
    let public = units.iter().enumerate().filter(|(_, unit)| !unit.is_private);
    let queries: Vec<_> = public.map(|(position, _)| Query::unit(Arc::clone(units), position)).collect();
    let (mut index_bytes, mut build_time, mut read_bytes) = (0, Duration::ZERO, vec![0; queries.len()]);
    for segment in segments(files) {
        let (object, time) = build(segment)?;
        (index_bytes, build_time) = (index_bytes + object.len(), build_time + time);
        let sizes: Vec<_> = segment.iter().map(|file| file.size).collect();
        let index = Index::open(&object, &Digest::of(b""), &sizes)?;
        let variables = segment.iter().map(|file| FileVars::new(file.path.as_os_str().as_bytes(), file.size));
        let variables: Vec<_> = variables.collect();
        let texts: Vec<_> = variables.iter().map(FileVars::texts).collect();
        for (query, bytes) in queries.iter().zip(&mut read_bytes) {
            *bytes += index.select(query, &texts, Fetch::All).candidates.iter().map(|file| sizes[*file]).sum::<u64>();
        }
    }
    let total = files.iter().map(|file| file.size).sum::<u64>() as f64;
    let mut rows = vec![
        Row::standalone("index size", "% of bytes", 100.0 * index_bytes as f64 / total).with_ours_below(4.5),
        Row::standalone("build speed", "MB/CPU s", total / 1e6 / build_time.as_secs_f64()).with_ours_at_least(200.0),
    ];
    rows.extend(share_rows(read_bytes.iter().map(|bytes| 100.0 * *bytes as f64 / total).collect()));
    Ok(rows)
}

/// Splits the files into segments, as a corpus listing would.
fn segments(mut files: &[Sample]) -> Vec<&[Sample]> {
    let mut segments = Vec::new();
    while !files.is_empty() {
        let mut bytes = 0;
        let fitting = files.iter().take(MAX_SEGMENT_FILES).take_while(|file| {
            bytes += file.size;
            bytes <= MAX_SEGMENT_BYTES
        });
        let segment;
        (segment, files) = files.split_at(fitting.count().max(1));
        segments.push(segment);
    }
    segments
}

/// Builds a segment's index. Returns the index and the CPU time spent.
fn build(segment: &[Sample]) -> Result<(Vec<u8>, Duration)> {
    let (mut builder, mut signatures, mut time) = (Builder::default(), Vec::new(), Duration::ZERO);
    let digest = Digest::of(b"");
    for file in segment {
        let content = fs::read(&file.path).with_context(|| format!("failed to read {}", file.path.display()))?;
        let started = ThreadTime::now();
        signatures.push(builder.build(&content, &digest, false, INDEX_SIZE_PERCENT, &|| false));
        time += started.elapsed();
    }
    let started = ThreadTime::now();
    let object = content_index::encode(&digest, &signatures);
    Ok((object, time + started.elapsed()))
}

/// Summarizes the percentage of the bytes that each rule reads.
fn share_rows(mut shares: Vec<f64>) -> [Row; 4] {
    shares.sort_by(f64::total_cmp);
    let rules = shares.len() as f64;
    let row =
        |what: &str, share| Row::standalone(&format!("read by one of {rules} rules, {what}"), "% of bytes", share);
    let selective = shares.iter().filter(|share| **share < 1.0).count() as f64;
    [
        row("mean", shares.iter().sum::<f64>() / rules).with_ours_below(2.0),
        row("median", percentile(&shares, 0.5)),
        row("p90", percentile(&shares, 0.9)),
        Row::standalone("rules that read under 1% of the bytes", "% of rules", 100.0 * selective / rules),
    ]
}
