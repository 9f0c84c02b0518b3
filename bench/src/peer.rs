//! Runs the `yara` command as the baseline, with as many threads as Dragnet has scanners.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::measure::{Cpu, exited_children, timed};

/// Fixed placeholder values for Dragnet's external variables. Unlike Dragnet, `yara` cannot set them for each file.
pub(crate) const EXTERNALS: [&str; 11] = [
    "filename=x",
    "filepath=x",
    "extension=.x",
    "file_size=0",
    "known_good=false",
    "package=x",
    "package_version=x",
    "prevalence=0",
    "filetype=x",
    "md5=x",
    "owner=x",
];

/// Per-file timeout in seconds. Matches the worker's default.
pub(crate) const FILE_TIMEOUT_S: &str = "60";

/// Scans each directory recursively and returns the total elapsed and CPU time. `yara` takes only one directory per
/// run.
pub(crate) fn scan(rules: &Path, dirs: &[PathBuf], threads: usize) -> Result<(Duration, Cpu)> {
    let mut sum = (Duration::ZERO, Cpu::default());
    for dir in dirs {
        let (time, cpu) = scan_dir(rules, dir, threads)?;
        sum = (sum.0 + time, sum.1 + cpu);
    }
    Ok(sum)
}

fn scan_dir(rules: &Path, dir: &Path, threads: usize) -> Result<(Duration, Cpu)> {
    let mut command = Command::new("yara");
    // -w disables warnings. -N skips symbolic links, as Dragnet's listings do, so both read the same files.
    command.args(["-w", "-r", "-N", "-a", FILE_TIMEOUT_S, "-p"]).arg(threads.to_string());
    command.args(EXTERNALS.iter().flat_map(|value| ["-d", value]));
    command.args(namespaced(&rule_files(rules)?)).arg(dir);
    command.stdout(Stdio::null()).stderr(Stdio::null());

    let before = exited_children()?;
    let (status, time) = timed(|| command.status().context("failed to run yara; `make setup` installs it"))?;
    // `yara` exits with 0 even if some files are unreadable. Any other code means that nothing was scanned.
    ensure!(status.success(), "yara failed with {status}");
    Ok((time, exited_children()? - before))
}

/// Returns the sorted rule files at `rules`, which may be a file or a directory.
pub(crate) fn rule_files(rules: &Path) -> Result<Vec<PathBuf>> {
    if rules.is_file() {
        return Ok(vec![rules.to_owned()]);
    }
    let mut files = Vec::new();
    let mut dirs = vec![rules.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).with_context(|| format!("failed to list {}", dir.display()))? {
            let path = entry.with_context(|| format!("failed to list {}", dir.display()))?.path();
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|extension| extension == "yar" || extension == "yara") {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Returns a `NAMESPACE:FILE` argument per file, because rule names may repeat across files.
fn namespaced(files: &[PathBuf]) -> Vec<String> {
    (0..).zip(files).map(|(number, file): (usize, _)| format!("n{number}:{}", file.display())).collect()
}
