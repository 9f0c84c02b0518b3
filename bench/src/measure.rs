//! Measures elapsed time, and the CPU time and memory of other processes.

#![expect(clippy::disallowed_types, reason = "benchmarks measure real time")]

use std::collections::BTreeMap;
use std::fs;
use std::iter::Sum;
use std::ops::{Add, Sub};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Runs `work` and returns its result and duration.
pub(crate) fn timed<T>(work: impl FnOnce() -> Result<T>) -> Result<(T, Duration)> {
    let started = Instant::now();
    let result = work()?;
    Ok((result, started.elapsed()))
}

/// Returns the given quantile, such as 0.95, of `values`, which must be sorted.
pub(crate) fn percentile(values: &[f64], quantile: f64) -> f64 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "the value is a small index"
    )]
    let position = (values.len() as f64 * quantile).ceil() as usize;
    values[position.clamp(1, values.len()) - 1]
}

/// User plus system CPU time, in clock ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cpu(u64);

impl Cpu {
    /// `USER_HZ`, which is 100 on every supported architecture.
    const TICKS_PER_SECOND: f64 = 100.0;

    pub(crate) fn seconds(self) -> f64 {
        #[expect(clippy::cast_precision_loss, reason = "tick counts stay far below 2^53")]
        let ticks = self.0 as f64;
        ticks / Self::TICKS_PER_SECOND
    }
}

impl Add for Cpu {
    type Output = Self;
    fn add(self, other: Self) -> Self {
        Self(self.0 + other.0)
    }
}

impl Sub for Cpu {
    type Output = Self;
    /// Returns the CPU time used between two samples. Saturates at zero, because the later sample can be smaller if a
    /// process exited in between.
    fn sub(self, earlier: Self) -> Self {
        Self(self.0.saturating_sub(earlier.0))
    }
}

impl Sum for Cpu {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Add::add)
    }
}

/// The relevant fields of `/proc/PID/stat`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    parent: u32,
    /// CPU time of all threads of the process.
    pub(crate) own: Cpu,
    /// CPU time of the process's exited children.
    pub(crate) exited_children: Cpu,
}

/// Returns the total CPU time of this process's exited children. To measure one child, call this function before and
/// after running the child.
pub(crate) fn exited_children() -> Result<Cpu> {
    let stat = fs::read_to_string("/proc/self/stat").context("failed to read /proc/self/stat")?;
    Ok(parse(&stat).context("failed to parse /proc/self/stat")?.exited_children)
}

/// Returns `root` and all its descendants, by PID.
pub(crate) fn process_tree(root: u32) -> Result<BTreeMap<u32, Process>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir("/proc").context("failed to list processes")? {
        let name = entry.context("failed to list processes")?.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.parse::<u32>().ok()) else { continue };
        // The process may have exited since the directory was listed.
        let Ok(stat) = fs::read_to_string(format!("/proc/{pid}/stat")) else { continue };
        all.extend(parse(&stat).map(|process| (pid, process)));
    }
    Ok(all
        .iter()
        .filter(|(pid, _)| is_descendant(**pid, root, &all))
        .map(|(pid, process)| (*pid, process.clone()))
        .collect())
}

/// Returns the peak resident memory of a process, in MiB. See `VmHWM` in proc(5).
pub(crate) fn peak_memory(pid: u32) -> Result<f64> {
    memory(pid, "VmHWM:")
}

/// Lowers a process's peak resident memory to its current value. See `clear_refs` in proc(5).
pub(crate) fn reset_peak_memory(pid: u32) -> Result<()> {
    fs::write(format!("/proc/{pid}/clear_refs"), "5").context("failed to reset the peak memory of a process")
}

/// Returns a process's resident memory in MiB, excluding pages that are backed by a file on disk.
pub(crate) fn anonymous_memory(pid: u32) -> Result<f64> {
    Ok(memory(pid, "RssAnon:")? + memory(pid, "RssShmem:")?)
}

/// Returns a process's resident memory in MiB, excluding shared memory and pages that are backed by a file.
pub(crate) fn private_memory(pid: u32) -> Result<f64> {
    memory(pid, "RssAnon:")
}

/// Returns the size of all shared memory on this machine in MiB, including anonymous files and tmpfs.
pub(crate) fn shared_memory_of_machine() -> Result<f64> {
    read_mebibytes("/proc/meminfo", "Shmem:")
}

fn memory(pid: u32, key: &str) -> Result<f64> {
    read_mebibytes(&format!("/proc/{pid}/status"), key)
}

fn read_mebibytes(file: &str, key: &str) -> Result<f64> {
    let status = fs::read_to_string(file).with_context(|| format!("failed to read {file}"))?;
    let kibibytes = status.lines().find_map(|line| line.strip_prefix(key)?.trim().strip_suffix(" kB")?.parse().ok());
    let kibibytes: u32 = kibibytes.with_context(|| format!("{file} has no {key} line"))?;
    Ok(f64::from(kibibytes) / 1024.0)
}

fn is_descendant(mut pid: u32, root: u32, all: &BTreeMap<u32, Process>) -> bool {
    while pid != root {
        match all.get(&pid) {
            Some(process) if process.parent != 0 => pid = process.parent,
            _no_parent => return false,
        }
    }
    true
}

/// Parses `pid (name) state parent ...`, where the name may contain spaces and parentheses. See proc(5).
fn parse(stat: &str) -> Option<Process> {
    let (_pid_and_name, after) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = after.split_whitespace().collect(); // [0] is field 3 in proc(5)
    let number = |field: usize| fields.get(field - 3)?.parse::<u64>().ok();
    Some(Process {
        parent: u32::try_from(number(4)?).ok()?,
        own: Cpu(number(14)? + number(15)?),
        exited_children: Cpu(number(16)? + number(17)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_stat_line_with_parentheses_in_the_name() {
        let stat = "77 (scan) worker)) S 42 77 77 0 -1 4194304 1 2 3 4 150 50 30 20 20 0 5 0 1 2 3";
        let process = parse(stat).unwrap();
        assert_eq!((process.parent, process.own, process.exited_children), (42, Cpu(200), Cpu(50)));
        assert!((process.own.seconds() - 2.0).abs() < f64::EPSILON);
    }

    #[test]
    fn process_tree_contains_its_root() {
        let pid = std::process::id();
        assert!(process_tree(pid).unwrap().contains_key(&pid));
        assert!(peak_memory(pid).unwrap() > 0.0);
    }
}
