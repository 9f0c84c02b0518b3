//! Describes the benchmark machine and controls CPU affinity and priority.

use std::ffi::OsStr;
use std::fs;
use std::num::NonZeroUsize;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Returns the number of cores that this process may use.
pub(crate) fn cores() -> Result<NonZeroUsize> {
    std::thread::available_parallelism().context("failed to count the cores")
}

/// Returns the second half of the cores, for clients. On a single-core machine, returns that core.
pub(crate) fn client_cores() -> Result<CpuSet> {
    halves().map(|(_, clients)| clients)
}

/// Returns the first half of the cores, for servers, so that they do not compete with clients.
pub(crate) fn server_cores() -> Result<CpuSet> {
    halves().map(|(servers, _)| servers)
}

/// Returns a set with only the first core.
pub(crate) fn one_core() -> Result<CpuSet> {
    first_cores(NonZeroUsize::MIN)
}

/// Returns a set with the first `count` cores, or with all cores if there are fewer.
pub(crate) fn first_cores(count: NonZeroUsize) -> Result<CpuSet> {
    let allowed = sched_getaffinity(None).context("failed to get the CPU affinity")?;
    let mut set = CpuSet::new();
    (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).take(count.get()).for_each(|core| set.set(core));
    Ok(set)
}

fn halves() -> Result<(CpuSet, CpuSet)> {
    let allowed = sched_getaffinity(None).context("failed to get the CPU affinity")?;
    let cores: Vec<_> = (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).collect();
    let (servers, clients) = match cores.split_at(cores.len() / 2) {
        ([], only) => (only, only),
        halves => halves,
    };
    let set = |cores: &[usize]| {
        let mut set = CpuSet::new();
        cores.iter().for_each(|core| set.set(*core));
        set
    };
    Ok((set(servers), set(clients)))
}

/// Runs `work` pinned to `cores`. Threads and processes that it starts inherit the affinity.
pub(crate) fn pinned_to<T>(cores: &CpuSet, work: impl FnOnce() -> T) -> Result<T> {
    let before = sched_getaffinity(None).context("failed to get the CPU affinity")?;
    sched_setaffinity(None, cores).context("failed to set the CPU affinity")?;
    let result = work();
    sched_setaffinity(None, &before).context("failed to restore the CPU affinity")?;
    Ok(result)
}

/// Runs `work` while `processes` have real-time priority, so that other programs cannot delay those processes. Returns
/// `None` if setting real-time priority is not permitted.
pub(crate) fn with_realtime_priority<T>(processes: &[u32], work: impl FnOnce() -> T) -> Result<Option<T>> {
    let set = |policy: &str, priority: &str| {
        processes.iter().try_fold(true, |permitted, process| {
            let mut chrt = Command::new("chrt");
            chrt.args([policy, "--all-tasks", "--pid", priority, &process.to_string()]);
            let output = chrt.output().context("failed to run chrt, which is part of util-linux")?;
            anyhow::Ok(permitted && output.status.success())
        })
    };
    let result = set("--rr", "1")?.then(work);
    set("--other", "0")?;
    Ok(result)
}

/// Returns the CPU model, memory size and kernel version, omitting any that are unavailable.
pub(crate) fn describe() -> Vec<String> {
    let after = |file: &str, key: &str| {
        let text = fs::read_to_string(file).ok()?;
        let line = text.lines().find(|line| line.starts_with(key))?;
        Some(line.split_once(':')?.1.trim().to_owned())
    };
    let kernel =
        fs::read_to_string("/proc/sys/kernel/osrelease").ok().map(|release| format!("Linux {}", release.trim()));
    let memory = after("/proc/meminfo", "MemTotal").map(|total| format!("{total} of memory"));
    [after("/proc/cpuinfo", "model name"), memory, kernel].into_iter().flatten().collect()
}

/// Returns the first line of `program --version`.
pub(crate) fn version_of(program: impl AsRef<OsStr>) -> Result<String> {
    let program = program.as_ref();
    let display = program.display();
    let output = Command::new(program)
        .arg("--version")
        .output()
        .with_context(|| format!("failed to run `{display} --version`; `make setup` installs what is missing"))?;
    ensure!(output.status.success(), "`{display} --version` failed with {}", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default().trim().to_owned())
}
