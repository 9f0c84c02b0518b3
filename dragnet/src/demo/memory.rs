//! Tracks the peak memory of the demo's processes, as reported by the kernel.

use std::{cell::Cell, collections::BTreeMap, fs, time::Duration};

use tokio::time::sleep;

use crate::up::cluster::LocalCluster;

/// Interval between memory samples. The kernel tracks each process's peak between samples, so the interval mainly
/// determines how soon a new process is noticed.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// Peak memory use since the start of the demo.
#[derive(Debug, Default)]
pub(super) struct MemoryTracker {
    /// An upper bound on total memory use: the most that the running processes would have used if they had all peaked
    /// at once.
    total: Cell<u64>,
}

impl MemoryTracker {
    /// Samples periodically. Never returns.
    pub(super) async fn watch(&self, local: &LocalCluster) {
        loop {
            self.sample(&local.pids());
            sleep(SAMPLE_INTERVAL).await;
        }
    }

    fn sample(&self, pids: &BTreeMap<String, u32>) {
        let mut processes = vec![std::process::id()];
        for pid in pids.values() {
            processes.push(*pid);
            processes.extend(children(*pid));
        }
        let sum: u64 = processes.into_iter().filter_map(peak).sum();
        self.total.set(self.total.get().max(sum));
    }

    pub(super) fn total(&self) -> u64 {
        self.total.get()
    }
}

/// Returns a process's `VmHWM` in bytes. Shared pages count towards every process that maps them.
fn peak(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    field_kib(&status, "VmHWM:").map(|kib| kib << 10)
}

fn field_kib(status: &str, field: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(field))?;
    line.trim().strip_suffix("kB")?.trim().parse().ok()
}

fn children(pid: u32) -> Vec<u32> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let lists = tasks.filter_map(|task| fs::read_to_string(task.path().join("children")).ok());
    lists.flat_map(|list| list.split_whitespace().filter_map(|pid| pid.parse().ok()).collect::<Vec<_>>()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_peak_memory_from_proc() {
        assert_eq!(field_kib("VmPeak:\t  10 kB\nVmHWM:\t   2048 kB\n", "VmHWM:"), Some(2048));
        assert!(peak(std::process::id()).unwrap() > 1 << 20);
    }
}
