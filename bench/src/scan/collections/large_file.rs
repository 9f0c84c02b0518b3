//! Compares hunts in one large file of concatenated programs with running a peer on that file.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{Comparison, MAX_MEMORY_MIB, NAME, PLANTED, with_peak_memory};
use crate::cluster::{Cluster, Corpora};
use crate::report::{Better, Row};
use crate::scan::samples::{is_program, shuffled};
use crate::scan::whole_command::{parse_json, parse_lines, run_peer, run_timed};

/// The rule that the second version adds.
const ADDED_RULE: &str = "large_file_added";
/// The factor by which an update must be faster than every peer.
const MIN_UPDATE_RATIO: f64 = 2.0;

impl Comparison<'_> {
    /// Adds the rows for a file of `bytes` bytes. This replaces the rules, so call it once.
    pub(super) fn measure_large_file(&self, bytes: u64, rows: &mut Vec<Row>) -> Result<()> {
        let dir = tempfile::tempdir().context("failed to create a directory for the large file")?;
        let tree = dir.path().canonicalize().context("failed to resolve the temporary directory")?;
        let path = tree.join("programs.bin");
        concatenate(&self.args.programs, bytes, &path).context("failed to write the large file")?;
        let label = format!("plain file of {} GB", bytes as f64 / 1e9);

        let cluster = Cluster::start(self.cores, &[])?;
        let location = tree.to_str().context("the corpus path is not UTF-8")?;
        cluster.dragnet(&["corpus", "add", NAME, location, "--scan-large-files", "--max-container-size", "1TiB"])?;
        let added = format!("rule {ADDED_RULE} {{ strings: $a = \"{PLANTED}\" condition: $a and filesize > 0 }}");
        let ((first, update), memory) = with_peak_memory(cluster.worker_pid(), || {
            let first = cluster.sweep(NAME, &self.commands.rules, &Corpora::named(NAME))?.time;
            let mut rules = File::options().append(true).open(&self.commands.rules)?;
            writeln!(rules, "{added}")?;
            let update = cluster.sweep(NAME, &self.commands.rules, &Corpora::named(NAME))?.time;
            Ok((first.as_secs_f64(), update.as_secs_f64()))
        })?;
        println!("  dragnet: first scan {first:.1} s, update {update:.1} s, {memory:.0} MiB");
        // An update repeats all rules on a file with an archive that was not fully scanned.
        let receipt = cluster.dragnet(&["receipt", NAME])?.pop().context("the hunt has no receipt")?;
        println!("  embedded archives: {}", receipt["archives"]);
        // The peers do not open the archives that some programs embed.
        let findings = cluster.findings(NAME)?;
        let lines: Vec<_> = findings.iter().filter(|line| line["member"].is_null()).map(Value::to_string).collect();
        let ours: BTreeSet<_> = parse_json(&lines.join("\n"), "/path")?.into_iter().map(|(rule, _)| rule).collect();
        ensure!(ours.contains(ADDED_RULE), "the update missed the end of the file");

        let (hashing, _) = run_timed(Command::new("sha256sum").arg(&path))?;
        rows.push(Row::standalone(&format!("{label}: first scan, with hashing in parallel"), "s", first));
        rows.push(Row::standalone(&format!("{label}: hashing alone, with sha256sum"), "s", hashing));
        for peer in self.args.peers.iter().map(|peer| peer.side()) {
            let (seconds, printed) = run_peer(self.commands.command(peer, &tree)?.arg("-r"))?;
            println!("  {peer}: {seconds:.1} s");
            let what = format!("{label}: update against {peer}");
            let row = Row::against_peer(&what, "s", update, seconds, Better::Lower);
            rows.push(row.with_ratio_at_least(MIN_UPDATE_RATIO));
            let theirs: BTreeSet<_> = parse_lines(&printed, &tree).into_iter().map(|(rule, _)| rule).collect();
            let what = format!("{label}: findings that differ from {peer}");
            rows.push(Row::expect_equal(&what, "findings", ours.symmetric_difference(&theirs).count() as u64, 0));
        }
        fs::write(&self.commands.rules, added).context("failed to write the added rule")?;
        for peer in self.args.peers.iter().map(|peer| peer.side()) {
            let (seconds, _) = run_peer(self.commands.command(peer, &tree)?.arg("-r"))?;
            let what = format!("{label}: update against {peer} with only the added rule");
            rows.push(Row::against_peer(&what, "s", update, seconds, Better::Lower));
        }
        let what = format!("{label}: private memory of the worker and its scanners");
        rows.push(Row::standalone(&what, "MiB", memory).with_ours_below(MAX_MEMORY_MIB));
        Ok(())
    }
}

/// Writes `bytes` bytes of the programs in `dirs` to `path`, repeating them as needed, and then the planted text.
fn concatenate(dirs: &[PathBuf], bytes: u64, path: &Path) -> Result<()> {
    // A script at the start would make the file a text with encoded parts, which is too large to unpack.
    let mut programs = shuffled(dirs)?;
    programs.retain(|(path, _)| is_program(path));
    let mut output = File::create(path)?;
    let mut left = bytes;
    while left > 0 {
        let before = left;
        for (program, _) in &programs {
            left -= io::copy(&mut io::Read::take(File::open(program)?, left), &mut output)?;
        }
        ensure!(left < before, "found no programs; set --programs");
    }
    output.write_all(PLANTED.as_bytes())?;
    println!("\n{}: {} MB", path.display(), fs::metadata(path)?.len() / 1_000_000);
    Ok(())
}
