//! Checks that a scanner's memory does not grow with the size of an archive.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flate2::{Compression, write::GzEncoder};
use serde_json::Value;
use testkit::Rng;

use crate::generate::{self, TAR_BLOCK_BYTES, tar_header};
use crate::measure::{anonymous_memory, process_tree};
use crate::programs;
use crate::report::{Better, Row};
use crate::scan::SEED;

const MEMBER_BYTES: usize = 16 << 10;
const SMALL_MEMBERS: usize = (200 << 20) / MEMBER_BYTES;
const LARGE_MEMBERS: usize = (2 << 30) / MEMBER_BYTES;
/// Number of times that each archive member repeats its content. Repetition makes the archive quick to generate and
/// small on disk.
const REPEATS: usize = 16;
/// Maximum ratio of the scanner's memory use on the large archive to its memory use on the small archive.
const MAX_GROWTH: f64 = 1.1;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
/// The rule to scan with. There is only one, because the memory of a large ruleset would hide any growth caused by the
/// archive.
const RULE: &str = r#"rule absent { strings: $a = "in no generated file" condition: $a }"#;

pub(super) fn run(dir: &Path) -> Result<Row> {
    let (small, large) = (peak_memory(dir, SMALL_MEMBERS)?, peak_memory(dir, LARGE_MEMBERS)?);
    let label = "archives: scanner memory for a tar.gz of 2 GiB against one of 200 MiB";
    Ok(Row::against_peer(label, "MiB", large, small, Better::Lower).with_ratio_at_least(1.0 / MAX_GROWTH))
}

/// Returns the peak anonymous memory of the scanner for an archive with this many members, in MiB.
fn peak_memory(dir: &Path, members: usize) -> Result<f64> {
    let (rules, archive) = (dir.join("absent.yar"), dir.join("members.tar.gz"));
    fs::write(&rules, RULE).with_context(|| format!("failed to write {}", rules.display()))?;
    write_archive(&archive, members).with_context(|| format!("failed to write {}", archive.display()))?;

    let mut command = Command::new(programs::binary_dir()?.join("dragnet"));
    command.args(["scan", "--json", "--threads", "1", "--timeout", "10m", "--max-archive-members", "1000000"]);
    command.arg("--rules").arg(rules).arg(archive).env("XDG_CACHE_HOME", dir.join("memory-cache"));
    // The pipe need not be read while the command runs: the only output is the receipt, which fits in the pipe buffer.
    let mut child = command.stdout(Stdio::piped()).spawn().context("failed to run dragnet scan")?;
    let (root, mut peak) = (child.id(), 0.0_f64);
    while child.try_wait().context("failed to wait for dragnet scan")?.is_none() {
        let scanners = process_tree(root)?.into_keys().filter(|pid| *pid != root);
        // A process may have exited since it was listed.
        peak = scanners.filter_map(|pid| anonymous_memory(pid).ok()).fold(peak, f64::max);
        sleep(SAMPLE_INTERVAL);
    }
    let output = child.wait_with_output().context("failed to read the output of dragnet scan")?;
    ensure!(output.status.success(), "dragnet scan failed with {}", output.status);
    let printed: Value = serde_json::from_slice(&output.stdout).context("failed to parse the receipt")?;
    let totals = &printed["receipt"]["archives"];
    let is_complete = totals["incomplete"] == 0 && totals["members"].as_u64() >= Some(members as u64);
    ensure!(is_complete, "not all {members} members were scanned: {printed}");
    Ok(peak)
}

/// Writes a tar.gz file of distinct members, holding only one in memory.
fn write_archive(path: &Path, members: usize) -> io::Result<()> {
    let mut gzip = GzEncoder::new(File::create(path)?, Compression::fast());
    let mut random = Rng::new(SEED);
    for number in 0..members {
        gzip.write_all(&tar_header(&format!("{:03}/{number:06}.dat", number / 1000), MEMBER_BYTES))?;
        gzip.write_all(&generate::contents(MEMBER_BYTES / REPEATS, &mut random).repeat(REPEATS))?;
    }
    gzip.write_all(&[0; 2 * TAR_BLOCK_BYTES])?;
    gzip.finish().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tar_extracts_the_generated_archive() {
        let file = tempfile::NamedTempFile::new().unwrap();
        write_archive(file.path(), 3).unwrap();
        let output = Command::new("tar").arg("-xzOf").arg(file.path()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let members: std::collections::BTreeSet<_> = output.stdout.chunks(MEMBER_BYTES).collect();
        assert_eq!((members.len(), output.stdout.len()), (3, 3 * MEMBER_BYTES));
    }
}
