//! The baseline for a hunt by hash: `sha256sum` over real copies of the first files of the synthetic corpus.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::measure::timed;
use crate::synthetic::{self, Files, in_parallel};

const FILES_PER_PROCESS: u32 = 1000;

/// Returns the time to hash `count` files in the page cache, with one process per core, and checks the hashes.
pub(crate) fn measure(files: &Files, count: u32) -> Result<Duration> {
    println!("hashing {count} files with sha256sum");
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    in_parallel(count, |number| synthetic::write_object(dir.path(), &synthetic::key(number), &files.content(number)))?;
    rustix::fs::sync(); // so that writing back the files does not disturb the measurement

    let hash_batch = |batch: u32| -> Result<String> {
        let keys = (batch * FILES_PER_PROCESS..count).take(FILES_PER_PROCESS as usize).map(synthetic::key);
        let output = Command::new("sha256sum").args(keys).current_dir(dir.path()).output();
        let output = output.context("failed to run sha256sum")?;
        ensure!(output.status.success(), "sha256sum failed with {}", output.status);
        Ok(String::from_utf8(output.stdout)?)
    };
    let (outputs, time) = timed(|| in_parallel(count.div_ceil(FILES_PER_PROCESS), hash_batch))?;
    let expected =
        (0..count).map(|number| format!("{}  {}", files.hashes(number, false).sha256, synthetic::key(number)));
    let lines = outputs.iter().flat_map(|output| output.lines());
    ensure!(expected.eq(lines), "sha256sum disagrees with the generated hashes");
    Ok(time)
}
