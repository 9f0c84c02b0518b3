//! Notices that a corpus's volume has been mounted or unmounted, without accessing it.

use std::{fs, path::Path};

use types::Digest;
use url::Url;

/// The content of `/proc/self/mountinfo`.
pub(super) struct MountTable(String);

impl MountTable {
    pub(super) fn read() -> Self {
        let table = fs::read("/proc/self/mountinfo").unwrap_or_default(); // without it, mounts never seem to change
        Self(String::from_utf8_lossy(&table).into_owned())
    }

    /// Returns a digest of the mounts at, above and below the directory at `url`. Symbolic links are not resolved,
    /// because that could hang.
    pub(super) fn digest_of(&self, url: &str) -> Digest {
        let directory = Url::parse(url).ok().and_then(|url| url.to_file_path().ok()).unwrap_or_default();
        let is_related = |line: &&str| {
            let mount_point = line.split(' ').nth(4).unwrap_or_default().replace("\\040", " ");
            directory.starts_with(&mount_point) || Path::new(&mount_point).starts_with(&directory)
        };
        Digest::of(self.0.lines().filter(is_related).collect::<String>().as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mounts_above_and_below_a_corpus_count() {
        let digest = |table: String| MountTable(table).digest_of("file:///mnt/my%20share");
        let counts = |mount_point| digest(format!("36 35 0:9 / {mount_point} rw - nfs")) != digest(String::new());
        let mount_points = ["/mnt", "/mnt/my\\040share", "/mnt/my\\040share/a", "/mnt/my\\040share2", "/srv"];
        assert_eq!(mount_points.map(counts), [true, true, true, false, false]);
    }
}
