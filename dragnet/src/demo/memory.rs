//! Tracks the peak memory of the demo's processes, as reported by the kernel.

use std::{cell::RefCell, collections::BTreeMap, fs, time::Duration};

use tokio::time::sleep;

use crate::up::cluster::LocalCluster;

/// Interval between memory samples. The kernel tracks each process's peak between samples, so the interval mainly
/// determines how soon a new process is noticed.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// Peak memory use since the start of the demo.
#[derive(Debug, Default)]
pub(super) struct MemoryTracker {
    state: RefCell<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Two values for each program: the peak memory of its largest process, and its highest number of concurrent
    /// processes.
    by_program: BTreeMap<&'static str, (u64, usize)>,
    /// An upper bound on total memory use: the most that the running processes would have used if they had all peaked
    /// at once.
    total: u64,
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
        let mut found: Vec<(&'static str, u32)> = Vec::new();
        for (name, pid) in pids {
            let kinds = ["orchestrator", "kv-server"];
            let kind = kinds.into_iter().find(|kind| name.starts_with(kind)).unwrap_or("scan-worker");
            found.push((kind, *pid));
            found.extend(children(*pid).into_iter().map(|pid| ("scanner", pid)));
        }
        found.push(("dragnet", std::process::id()));
        let peaks: Vec<_> = found.into_iter().filter_map(|(kind, pid)| Some((kind, peak(pid)?))).collect();
        let mut state = self.state.borrow_mut();
        state.total = state.total.max(peaks.iter().map(|(_, bytes)| bytes).sum());
        let mut by_kind: BTreeMap<&'static str, (u64, usize)> = BTreeMap::new();
        for (kind, bytes) in peaks {
            let entry = by_kind.entry(kind).or_default();
            *entry = (entry.0.max(bytes), entry.1 + 1);
        }
        for (kind, (bytes, processes)) in by_kind {
            let entry = state.by_program.entry(kind).or_default();
            *entry = (entry.0.max(bytes), entry.1.max(processes));
        }
    }

    /// Returns two values for each program: the peak memory of its largest process, and its highest number of
    /// concurrent processes.
    pub(super) fn by_program(&self) -> BTreeMap<&'static str, (u64, usize)> {
        self.state.borrow().by_program.clone()
    }

    pub(super) fn total(&self) -> u64 {
        self.state.borrow().total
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
