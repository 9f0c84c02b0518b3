//! Measures the memory that this process and its children may use, considering both the host and cgroups (v1 and v2).

use std::{
    fs,
    path::{Path, PathBuf},
};

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// The file names and `memory.stat` key that differ between cgroup v1 and v2.
struct Names {
    limit_file: &'static str,
    usage_file: &'static str,
    /// The key of the inactive page cache in `memory.stat`.
    inactive_cache: &'static str,
}

const V1: Names = Names {
    limit_file: "memory.limit_in_bytes",
    usage_file: "memory.usage_in_bytes",
    inactive_cache: "total_inactive_file",
};
const V2: Names = Names { limit_file: "memory.max", usage_file: "memory.current", inactive_cache: "inactive_file" };

/// Returns the host's total memory or the tightest cgroup limit, whichever is smaller, in bytes. Returns `None` if
/// neither can be read.
pub fn limit() -> Option<u64> {
    own_cgroups().iter().filter_map(Cgroup::limit).chain(meminfo("MemTotal:")).min()
}

/// Returns the number of bytes that can still be allocated within the host's memory and all cgroup limits. Returns
/// `None` if the host's available memory cannot be read.
pub fn available() -> Option<u64> {
    let host = meminfo("MemAvailable:")?;
    Some(own_cgroups().iter().filter_map(Cgroup::available).fold(host, u64::min))
}

/// The directory of one memory cgroup.
struct Cgroup {
    dir: PathBuf,
    names: &'static Names,
}

impl Cgroup {
    fn limit(&self) -> Option<u64> {
        self.read_number(self.names.limit_file)
    }

    fn available(&self) -> Option<u64> {
        let stat = fs::read_to_string(self.dir.join("memory.stat")).unwrap_or_default();
        // Inactive page cache is reclaimable, so it does not count as used.
        let reclaimable = field(&stat, self.names.inactive_cache).unwrap_or_default();
        let used = self.read_number(self.names.usage_file)?.saturating_sub(reclaimable);
        Some(self.limit()?.saturating_sub(used))
    }

    /// Reads a number from one of the cgroup's files. Returns `None` if the file is missing or contains `max`
    /// (unlimited).
    fn read_number(&self, file: &str) -> Option<u64> {
        fs::read_to_string(self.dir.join(file)).ok()?.trim().parse().ok()
    }
}

fn own_cgroups() -> Vec<Cgroup> {
    cgroups(Path::new(CGROUP_ROOT), &fs::read_to_string("/proc/self/cgroup").unwrap_or_default())
}

/// Returns this process's memory cgroups and all their ancestors. `membership` is the content of `/proc/self/cgroup`.
///
/// The ancestors include the root of the cgroup mount. A container's limit is often found there, because the path in
/// `membership` exists only on the host.
fn cgroups(root: &Path, membership: &str) -> Vec<Cgroup> {
    let mut cgroups = Vec::new();
    for line in membership.lines() {
        let (mount, path, names) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            ["0", "", path] => (root.to_owned(), path, &V2),
            [_, controllers, path] if controllers.split(',').any(|name| name == "memory") => {
                (root.join("memory"), path, &V1)
            }
            _ => continue,
        };
        let own = mount.join(path.trim_start_matches('/'));
        let dirs = own.ancestors().take_while(|dir| dir.starts_with(&mount));
        cgroups.extend(dirs.map(|dir| Cgroup { dir: dir.to_owned(), names }));
    }
    cgroups
}

/// Returns a field of `/proc/meminfo` in bytes. The file counts in KiB.
fn meminfo(key: &str) -> Option<u64> {
    field(&fs::read_to_string("/proc/meminfo").ok()?, key)?.checked_mul(1024)
}

/// Returns the number that follows `key` at the start of a line.
fn field(text: &str, key: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_ascii_whitespace);
    lines.find_map(|mut words| (words.next()? == key).then(|| words.next()?.parse().ok())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(dir: &Path, files: &[(&str, &str)]) {
        fs::create_dir_all(dir).unwrap();
        for (name, text) in files {
            fs::write(dir.join(name), text).unwrap();
        }
    }

    /// Returns the tightest limit and the smallest headroom.
    fn measure(root: &Path, membership: &str) -> (Option<u64>, Option<u64>) {
        let cgroups = cgroups(root, membership);
        (cgroups.iter().filter_map(Cgroup::limit).min(), cgroups.iter().filter_map(Cgroup::available).min())
    }

    #[test]
    fn ancestor_limit_applies_and_inactive_cache_is_free() {
        let root = tempfile::tempdir().unwrap();
        write(&root.path().join("pod/one"), &[("memory.max", "max\n"), ("memory.current", "50\n")]);
        write(
            &root.path().join("pod"),
            &[("memory.max", "100\n"), ("memory.current", "70\n"), ("memory.stat", "anon 1\ninactive_file 20\n")],
        );
        assert_eq!(measure(root.path(), "0::/pod/one\n"), (Some(100), Some(50)));
        assert_eq!(measure(root.path(), "0::/other\n"), (None, None));
    }

    #[test]
    fn reads_cgroup_v1() {
        let root = tempfile::tempdir().unwrap();
        write(&root.path().join("memory/a"), &[("memory.limit_in_bytes", "9\n"), ("memory.usage_in_bytes", "5\n")]);
        assert_eq!(measure(root.path(), "3:cpu:/b\n2:memory:/a\n0::/\n"), (Some(9), Some(4)));
    }

    #[test]
    fn falls_back_to_the_mount_root_in_a_container() {
        let root = tempfile::tempdir().unwrap();
        write(root.path(), &[("memory.max", "100\n"), ("memory.current", "30\n")]);
        assert_eq!(measure(root.path(), "0::/path/on/the/host\n"), (Some(100), Some(70)));
    }

    #[test]
    fn measures_this_machine() {
        assert!(limit().is_some_and(|bytes| bytes > 1 << 20));
        assert!(available().is_some_and(|bytes| bytes > 0));
    }
}
