//! Determines the memory budget and the read mode of a version: memory-mapped if it fits, otherwise through a block
//! cache.

use std::{fs, path::Path};

use shard::{BlockCache, ReadMode};

/// Percentage of the budget available for mapped records. The rest is for connections, other versions' indexes and the
/// OS.
const MAPPED_PERCENT: u64 = 75;
/// Percentage of the budget for the block cache, if one is needed. The rest is left to the page cache.
const CACHE_PERCENT: u64 = 30;

/// The server's memory budget, shared by all versions.
#[derive(Clone)]
pub struct MemoryBudget {
    budget: u64,
    cache: BlockCache,
}

impl MemoryBudget {
    /// Creates a budget of `budget` bytes, including the page cache.
    pub fn new(budget: u64) -> Self {
        let cache = usize::try_from(budget / 100 * CACHE_PERCENT).unwrap_or(usize::MAX);
        Self { budget, cache: BlockCache::new(cache) }
    }

    pub fn budget(&self) -> u64 {
        self.budget
    }

    /// Chooses the read mode for a version of `bytes` bytes, given that other datasets serve `other_bytes` bytes.
    ///
    /// The version being replaced is not counted, because its pages are evicted first after the switch.
    pub(super) fn read_mode(&self, bytes: u64, other_bytes: u64) -> ReadMode {
        match bytes.saturating_add(other_bytes) <= self.budget / 100 * MAPPED_PERCENT {
            true => ReadMode::Mapped,
            false => ReadMode::Cached(self.cache.clone()),
        }
    }
}

/// Returns the machine's memory or the cgroup limit, whichever is smaller.
pub fn memory_limit() -> u64 {
    let machine = fs::read_to_string("/proc/meminfo").ok().and_then(|text| total_of(&text));
    let group = group_limit(Path::new("/sys/fs/cgroup"));
    // Assume only 1 GiB if neither is readable: a small cache is slow, but an oversized one gets the process killed.
    machine.into_iter().chain(group).min().unwrap_or(1 << 30)
}

fn total_of(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the smallest memory limit of this process's cgroup and its ancestors. Supports cgroup v1 and v2.
fn group_limit(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let number = |path: &Path| fs::read_to_string(path).ok()?.trim().parse::<u64>().ok();
    let mut limits = Vec::new();
    for line in groups.lines() {
        let (top, group, file) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            ["0", "", group] => (root.to_owned(), group, "memory.max"),
            [_, controllers, group] if controllers.split(',').any(|controller| controller == "memory") => {
                (root.join("memory"), group, "memory.limit_in_bytes")
            }
            _ => continue,
        };
        let group = top.join(group.trim_start_matches('/'));
        limits.extend(group.ancestors().take_while(|it| it.starts_with(&top)).filter_map(|it| number(&it.join(file))));
        limits.extend(number(&top.join(file))); // inside a container, the path is often the host's
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_a_version_only_if_it_fits_with_the_others() {
        let memory = MemoryBudget::new(1000);
        assert!(matches!(memory.read_mode(750, 0), ReadMode::Mapped));
        assert!(matches!(memory.read_mode(751, 0), ReadMode::Cached(_)));
        assert!(matches!(memory.read_mode(400, 351), ReadMode::Cached(_)));
    }

    #[test]
    fn the_machine_tells_its_memory_in_kibibytes() {
        assert_eq!(total_of("MemTotal:       24689000 kB\nMemFree: 1 kB\n"), Some(24_689_000 * 1024));
        assert_eq!(total_of("MemFree: 1 kB\n"), None);
    }

    #[test]
    fn this_machine_has_some_memory() {
        assert!(memory_limit() > 1 << 20);
    }
}
