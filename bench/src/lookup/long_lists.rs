//! Measures `dragnet lookup --file` with long lists, from reading the file to the last line of output.

use std::fs::{self, File};
use std::process::{Command, ExitStatus, Stdio};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::LIST_HASHES;
use crate::measure::{peak_memory, timed};
use crate::programs::binary_dir;
use crate::report::Row;
use crate::synthetic::{self, Files};

const SHORT: u32 = 100_000;
const LONG: u32 = 1_000_000;
/// One more than `dragnet lookup` takes.
const TOO_LONG: u32 = 1_500_001;
const PRESENT: u32 = LIST_HASHES / 2;
/// The most by which the long list may cost more than the short one. Linear growth gives up to 10.
const TARGET_GROWTH: f64 = 15.0;
const TARGET_REFUSAL_SECONDS: f64 = 2.0;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);

struct Run {
    status: ExitStatus,
    seconds: f64,
    /// In MiB.
    memory: f64,
    /// Standard output, followed by standard error.
    output: [String; 2],
}

pub(super) fn measure(address: &str, files: &Files, total: u32) -> Result<Vec<Row>> {
    let (mut rows, mut runs) = (Vec::new(), Vec::new());
    for (hashes, label) in [(SHORT, "100,000 hashes"), (LONG, "1,000,000 hashes")] {
        let run = look_up(address, files, total, hashes)?;
        ensure!(run.status.success(), "the look-up of {label} failed: {}", run.output[1]);
        let last: Value = serde_json::from_str(run.output[0].lines().last().unwrap_or_default())?;
        let summary = &last["summary"];
        ensure!(summary["seen"] == PRESENT && summary["not_seen"] == hashes - PRESENT, "wrong totals: {summary}");
        rows.push(Row::standalone(&format!("CLI, {label}"), "s", run.seconds));
        rows.push(Row::standalone(&format!("CLI, {label}, peak memory"), "MiB", run.memory));
        runs.push([run.seconds, run.memory]);
    }
    for (at, what) in ["time", "memory"].into_iter().enumerate() {
        let row = Row::standalone(&format!("CLI, {what} for 10 times the hashes"), "times", runs[1][at] / runs[0][at]);
        rows.push(row.with_ours_below(TARGET_GROWTH));
    }
    let run = look_up(address, files, total, TOO_LONG)?;
    ensure!(run.output[1].contains("more than 1,500,000 hashes"), "the list was not refused: {}", run.output[1]);
    rows.push(
        Row::standalone("CLI, refusing 1,500,001 hashes", "s", run.seconds).with_ours_below(TARGET_REFUSAL_SECONDS),
    );
    Ok(rows)
}

fn look_up(address: &str, files: &Files, total: u32, hashes: u32) -> Result<Run> {
    let dir = tempfile::tempdir()?;
    let [list, stdout, stderr] = ["list.txt", "stdout", "stderr"].map(|name| dir.path().join(name));
    let wanted = synthetic::wanted(files, total, PRESENT, hashes - PRESENT);
    fs::write(&list, wanted.iter().map(|it| it.hash.to_string()).collect::<Vec<_>>().join("\n"))?;
    let mut command = Command::new(binary_dir()?.join("dragnet"));
    command.args(["--json", "--cluster", address, "lookup", "--file"]).arg(&list);
    command.stdin(Stdio::null()).stdout(File::create(&stdout)?).stderr(File::create(&stderr)?);
    let ((status, memory), time) = timed(|| {
        let (mut child, mut memory) = (command.spawn().context("failed to start `dragnet lookup`")?, 0.0);
        loop {
            // A process that has exited no longer reports its peak.
            memory = peak_memory(child.id()).unwrap_or(memory);
            if let Some(status) = child.try_wait()? {
                return Ok((status, memory));
            }
            sleep(SAMPLE_INTERVAL);
        }
    })?;
    let output = [fs::read_to_string(stdout)?, fs::read_to_string(stderr)?];
    Ok(Run { status, seconds: time.as_secs_f64(), memory, output })
}
