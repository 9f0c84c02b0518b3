//! Measures a new cluster's first hunt with the example rules, on a sample like that of the demo.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, Result};

use super::command_inputs::{copy, scaled};
use super::many::Options;
use super::{DEMO_DIRS, EXAMPLES, as_f64};
use crate::cluster::{self, Cluster};
use crate::report::{Better, Row, median};

const SAMPLE_BYTES: u64 = 128 << 20;
const MAX_FILE_BYTES: u64 = 2 << 20;
/// Target speedup over release 0.4.
const TARGET: f64 = 2.0;

/// Returns the hunt's speed, compared with that of the `earlier` build of `dragnet` if there is one.
pub(super) fn run(options: &Options, earlier: Option<&Path>) -> Result<Row> {
    let dir = tempfile::tempdir().context("failed to create a directory for files")?;
    let files = dir.path().join("files");
    let sources: Vec<_> = DEMO_DIRS.into_iter().filter(|dir| *dir != "/usr/share").map(Into::into).collect();
    let is_small = |path: &Path| fs::metadata(path).is_ok_and(|metadata| metadata.len() <= MAX_FILE_BYTES);
    copy(&sources, is_small, scaled(SAMPLE_BYTES, options), &files)?;
    if let Some(earlier) = earlier {
        let earlier = earlier.canonicalize().with_context(|| format!("failed to find {}", earlier.display()))?;
        for name in ["dragnet", "orchestrator", "scan-worker"] {
            symlink(&earlier, dir.path().join(name)).context("failed to link to the earlier build")?;
        }
    }
    let speed = |programs: &Path| -> Result<f64> {
        let cluster = Cluster::start_programs(programs.to_owned(), options.cores)?;
        let corpus = cluster.add_bucket("first", &files.to_string_lossy(), &["--all-hashes"])?;
        let sweep = cluster.sweep("first", Path::new(EXAMPLES), &corpus)?;
        Ok(as_f64(sweep.receipt.stored_bytes) / f64::from(1 << 20) / sweep.time.as_secs_f64())
    };
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..options.rounds {
        ours.push(speed(&cluster::binary_dir()?)?);
        theirs.extend(earlier.map(|_| speed(dir.path())).transpose()?);
    }
    if theirs.is_empty() {
        return Ok(Row::standalone("first hunt with the example rules", "MiB/s", median(&ours)));
    }
    let label = "first hunt with the example rules, against the earlier build";
    Ok(Row::against_peer(label, "MiB/s", median(&ours), median(&theirs), Better::Higher).with_ratio_at_least(TARGET))
}
