//! Finds the mounts of a corpus and notices when they change, without accessing them.

use std::{
    ffi::OsString,
    fs,
    os::unix::ffi::{OsStrExt as _, OsStringExt as _},
    path::{Path, PathBuf},
};

use protocol::causes::is_storage_error;
use types::{Digest, Lock as _, Mount};
use url::Url;

use super::Activity;

/// The errors that a file system returns once its server is gone: `ENOTCONN`, `EHOSTDOWN` and `ESTALE`.
const DEAD_MOUNT_ERRORS: [&str; 3] = ["(os error 107)", "(os error 112)", "(os error 116)"];

/// The content of `/proc/self/mountinfo`.
pub(super) struct MountTable(Vec<u8>);

/// The keys of the mount points below a corpus's root.
pub(super) struct Submounts(Vec<Vec<u8>>);

impl MountTable {
    pub(super) fn read() -> Self {
        Self(fs::read("/proc/self/mountinfo").unwrap_or_default()) // without it, mounts never seem to change
    }

    fn lines(&self) -> impl Iterator<Item = &[u8]> {
        self.0.split(|byte| *byte == b'\n').filter(|line| !line.is_empty())
    }

    /// Returns the mounts below the canonical path `root`, or `None` if the table could not be read.
    pub(super) fn below(&self, root: &Path) -> Option<Submounts> {
        if self.0.is_empty() {
            return None;
        }
        let key = |line: &[u8]| Some(mount_point(line).strip_prefix(root).ok()?.as_os_str().as_bytes().to_vec());
        Some(Submounts(self.lines().filter_map(key).collect()))
    }

    /// Returns the advice to check the mount that holds the path at `url`. It names the mount point, by which the leader
    /// finds the corpora that fail together. The root is not named, because a symbolic link may lead elsewhere.
    pub(super) fn advice_for(&self, url: &str) -> String {
        let path = Url::parse(url).ok().and_then(|url| url.to_file_path().ok()).unwrap_or_default();
        let above = self.lines().map(mount_point).filter(|mount| mount.parent().is_some() && path.starts_with(mount));
        match above.max() {
            Some(mount) => format!("{}{}", Mount::ADVICE, corpus::display_key(mount.as_os_str().as_bytes())),
            None => "check its mount".to_owned(),
        }
    }

    /// Returns a digest of the mounts at, above and below the directory at `url`. Symbolic links are not resolved,
    /// because that could hang.
    pub(super) fn digest_of(&self, url: &str) -> Digest {
        let directory = Url::parse(url).ok().and_then(|url| url.to_file_path().ok()).unwrap_or_default();
        let is_related = |line: &&[u8]| {
            let mount_point = mount_point(line);
            directory.starts_with(&mount_point) || mount_point.starts_with(&directory)
        };
        Digest::of(&self.lines().filter(is_related).collect::<Vec<_>>().concat())
    }
}

impl Submounts {
    /// Returns the key of the innermost mount point at or above `key`. The root's mount has the empty key.
    pub(super) fn mount_of<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        let contains = |mount: &&Vec<u8>| matches!(key.strip_prefix(mount.as_slice()), Some([] | [b'/', ..]));
        &key[..self.0.iter().filter(contains).map(Vec::len).max().unwrap_or(0)]
    }

    /// Returns the number of components in the [mount point](Self::mount_of) of `key`.
    pub(super) fn depth_of(&self, key: &[u8]) -> usize {
        self.mount_of(key).split(|byte| *byte == b'/').filter(|name| !name.is_empty()).count()
    }
}

/// Appends the mount of the current job's corpus to `reason`, if that is the error of a dead mount.
pub(crate) fn name_dead_mount(reason: &mut String) {
    let Some(activity) = Activity::current() else { return };
    if !is_storage_error(reason) && DEAD_MOUNT_ERRORS.iter().any(|error| reason.contains(error)) {
        let url = activity.0.location.locked().url.clone();
        *reason = format!("{reason}; {}", MountTable::read().advice_for(&url));
    }
}

/// Returns the mount point in a line of the table, where whitespace and backslashes are octal escapes.
fn mount_point(line: &[u8]) -> PathBuf {
    let mut rest = line.split(|byte| *byte == b' ').nth(4).unwrap_or_default();
    let mut path = Vec::new();
    loop {
        rest = match rest {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', tail @ ..] => {
                path.push((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'));
                tail
            }
            [byte, tail @ ..] => {
                path.push(*byte);
                tail
            }
            [] => return OsString::from_vec(path).into(),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mounts_above_and_below_a_corpus_count() {
        let digest = |table: String| MountTable(table.into_bytes()).digest_of("file:///mnt/my%20share");
        let counts = |mount_point| digest(format!("36 35 0:9 / {mount_point} rw - nfs")) != digest(String::new());
        let mount_points = ["/mnt", "/mnt/my\\040share", "/mnt/my\\040share/a", "/mnt/my\\040share2", "/srv"];
        assert_eq!(mount_points.map(counts), [true, true, true, false, false]);
    }

    #[test]
    fn advice_names_the_innermost_mount_other_than_the_root() {
        let table = ["/", "/mnt/my\\040nfs", "/mnt"].map(|path| format!("36 35 0:9 / {path} rw - nfs\n")).concat();
        let table = MountTable(table.into_bytes());
        assert_eq!(table.advice_for("file:///mnt/my%20nfs/mail/1"), "check its mount at /mnt/my nfs");
        assert_eq!(table.advice_for("file:///srv/mail"), "check its mount");
    }

    #[test]
    fn file_belongs_to_the_innermost_mount_above_it() {
        let mount_points = ["/", "/data", "/data/my\\040nfs", "/data/my\\040nfs/a", "/srv/b"];
        let table = mount_points.map(|path| format!("36 35 0:9 / {path} rw - nfs\n")).concat();
        let submounts = MountTable(table.into_bytes()).below(Path::new("/data")).unwrap();
        let keys = ["b/1", "my nfs2/1", "my nfs/1", "my nfs/a/b/1"];
        assert_eq!(keys.map(|key| submounts.depth_of(key.as_bytes())), [0, 0, 1, 2]);
        assert!(MountTable(Vec::new()).below(Path::new("/data")).is_none());
    }
}
