//! Measures the memory available to this process and its children.

use std::{fs, path::Path};

/// Returns the available bytes, limited by both the host and cgroups, or `None` if that is unknown.
pub(super) fn available() -> Option<u64> {
    let machine = number_after(&fs::read_to_string("/proc/meminfo").ok()?, "MemAvailable:")?.checked_mul(1024)?;
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    Some(cgroup_available(Path::new("/sys/fs/cgroup"), &groups).map_or(machine, |left| left.min(machine)))
}

/// Returns the smallest headroom of this process's cgroup and its ancestors. `groups` is the content of
/// `/proc/self/cgroup`.
fn cgroup_available(root: &Path, groups: &str) -> Option<u64> {
    let group = groups.lines().find_map(|line| {
        let mut parts = line.splitn(3, ':');
        match (parts.next()?, parts.next()?, parts.next()?) {
            ("0", "", group) => Some((root.to_owned(), group, ["memory.max", "memory.current", "inactive_file"])),
            (_, kinds, group) if kinds.split(',').any(|kind| kind == "memory") => Some((
                root.join("memory"),
                group,
                ["memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"],
            )),
            _ => None,
        }
    });
    let (root, group, [limit, used, cache]) = group?;
    let own = root.join(group.trim_start_matches('/'));
    // In a container, the path may be the host's, with the limit at the root of the mount.
    let indexes = own.ancestors().take_while(|index| index.starts_with(&root));
    let left = |index: &Path| {
        let number = |file| fs::read_to_string(index.join(file)).ok()?.trim().parse::<u64>().ok();
        let statistics = fs::read_to_string(index.join("memory.stat")).unwrap_or_default();
        // Inactive page cache is reclaimable, so it does not count as used.
        let used = number(used)?.saturating_sub(number_after(&statistics, cache).unwrap_or_default());
        Some(number(limit)?.saturating_sub(used))
    };
    indexes.filter_map(left).min()
}

fn number_after(text: &str, word: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_ascii_whitespace);
    lines.find_map(|mut words| (words.next()? == word).then(|| words.next()?.parse().ok())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_tightest_cgroup_and_ignores_page_cache() {
        let root = tempfile::tempdir().unwrap();
        let write = |index: &str, files: &[(&str, &str)]| {
            fs::create_dir_all(root.path().join(index)).unwrap();
            files.iter().for_each(|(name, text)| fs::write(root.path().join(index).join(name), text).unwrap());
        };
        write("pod/one", &[("memory.max", "max\n"), ("memory.current", "50\n")]);
        write(
            "pod",
            &[("memory.max", "100\n"), ("memory.current", "70\n"), ("memory.stat", "anon 1\ninactive_file 20\n")],
        );
        assert_eq!(cgroup_available(root.path(), "0::/pod/one\n"), Some(50));
        assert_eq!(cgroup_available(root.path(), "0::/elsewhere\n"), None);
        write("memory/a", &[("memory.limit_in_bytes", "9\n"), ("memory.usage_in_bytes", "5\n")]);
        assert_eq!(cgroup_available(root.path(), "3:cpu:/b\n2:memory:/a\n"), Some(4));
        assert!(available().is_some_and(|left| left > 0));
    }
}
