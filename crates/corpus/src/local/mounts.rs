//! Distinguishes an unmounted volume from a directory whose files were deleted.
//!
//! In both cases the directory is empty, so its identity is compared with the identity from an earlier listing.
//! Deleting files leaves the same directory in place. Unmounting a volume exposes the mount point, which is a different
//! directory.

use std::{fs, os::fd::OwnedFd, path::Path};

use rustix::fs::{AtFlags, OFlags, StatxAttributes, StatxFlags, fstat, statat, statx};
use types::Mount;

use super::beneath;

/// Tracks the root, the mount points and the former mount points during a walk.
#[derive(Debug)]
pub(super) struct MountTracker {
    recorded: Vec<Mount>,
    visits: Vec<Visit>,
    /// The tracked directories that enclose the current directory, outermost first. Each element is an index into
    /// `visits`.
    enclosing: Vec<usize>,
}

#[derive(Debug)]
struct Visit {
    directory: Directory,
    has_files: bool,
}

#[derive(Debug, PartialEq, Eq)]
struct Directory {
    identity: Mount,
    is_mount_point: bool,
}

impl MountTracker {
    /// Creates a tracker from the mounts that the last complete listing recorded.
    pub(super) fn new(mut recorded: Vec<Mount>) -> Self {
        recorded.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Self { recorded, visits: Vec::new(), enclosing: Vec::new() }
    }

    /// Records that the walk entered a directory. Call it for each directory, in depth-first order.
    pub(super) fn enter(&mut self, key: &[u8], descriptor: &OwnedFd) {
        while self.enclosing.last().is_some_and(|visit| !is_below(key, &self.visits[*visit].directory.identity.key)) {
            self.enclosing.pop();
        }
        let Some(directory) = Directory::stat(key, descriptor) else { return };
        if key.is_empty() || directory.is_mount_point || self.recorded_at(key).is_some() {
            self.enclosing.push(self.visits.len());
            self.visits.push(Visit { directory, has_files: false });
        }
    }

    /// Records that the current directory contains a regular file. Call it for each regular file.
    pub(super) fn record_file(&mut self) {
        for visit in &self.enclosing {
            self.visits[*visit].has_files = true;
        }
    }

    /// Returns the mounts to remember for the next listing, and the keys of the directories whose volume seems to be
    /// unmounted.
    ///
    /// `search` must return whether a directory contains any files. It is the fallback for walks that do not report
    /// files through [`MountTracker::record_file`].
    pub(super) fn finish(&self, root: &OwnedFd, search: impl Fn(&[u8]) -> bool) -> (Vec<Mount>, Vec<Vec<u8>>) {
        let (mut mounts, mut unmounted) = (Vec::new(), Vec::new());
        for Visit { directory, has_files } in &self.visits {
            let key = &directory.identity.key;
            let has_files = *has_files || search(key);
            if (!has_files && self.is_replaced(directory)) || directory.was_unmounted_since(root) {
                unmounted.push(key.clone());
            }
            let should_record = key.is_empty() || (directory.is_mount_point && has_files);
            if should_record && key.len() <= Mount::MAX_KEY_BYTES && mounts.len() < Mount::MAX_PER_CORPUS {
                mounts.push(directory.identity.clone());
            }
        }
        (mounts, unmounted)
    }

    fn is_replaced(&self, Directory { identity, is_mount_point }: &Directory) -> bool {
        let recorded = self.recorded_at(&identity.key);
        if identity.key.is_empty() {
            // Without a record, an empty root is indistinguishable from a mount point.
            return recorded.is_none_or(|recorded| !is_same(recorded, identity));
        }
        // Ignore the birth time here, because a tmpfs below the root gets a new birth time at each boot.
        recorded.is_some_and(|recorded| !is_mount_point || recorded.inode != identity.inode)
    }

    fn recorded_at(&self, key: &[u8]) -> Option<&Mount> {
        let index = self.recorded.binary_search_by(|mount| mount.key.as_slice().cmp(key)).ok()?;
        self.recorded.get(index)
    }
}

impl Directory {
    fn stat(key: &[u8], descriptor: &OwnedFd) -> Option<Self> {
        let identity = |inode, created_ns| Mount { key: key.to_vec(), inode, created_ns };
        let Ok(stat) = statx(descriptor, c"", AtFlags::EMPTY_PATH, StatxFlags::INO | StatxFlags::BTIME) else {
            let identity = identity(fstat(descriptor).ok()?.st_ino, None);
            return Some(Self { identity, is_mount_point: is_on_other_device(descriptor) });
        };
        let has_birth_time = stat.stx_mask & StatxFlags::BTIME.bits() != 0;
        let created_ns =
            has_birth_time.then(|| super::nanoseconds(stat.stx_btime.tv_sec, stat.stx_btime.tv_nsec.into()));
        // The attribute exists since Linux 5.8. Unlike the device number, it also shows bind mounts.
        let is_mount_point = if stat.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT) {
            stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)
        } else {
            is_on_other_device(descriptor)
        };
        Some(Self { identity: identity(stat.stx_ino, created_ns), is_mount_point })
    }

    /// Returns whether this directory was unmounted during the walk. Always returns `false` for the root.
    fn was_unmounted_since(&self, root: &OwnedFd) -> bool {
        let key = &self.identity.key;
        if key.is_empty() || !self.is_mount_point {
            return false;
        }
        let current = beneath::open(root, key, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC).ok();
        current.and_then(|current| Self::stat(key, &current)).is_some_and(|current| !current.is_mount_point)
    }
}

/// Returns whether `root` is the directory that `recorded` describes.
pub(super) fn is_recorded_root(root: &OwnedFd, recorded: &Mount) -> bool {
    Directory::stat(b"", root).is_some_and(|root| is_same(recorded, &root.identity))
}

/// Returns the path at which the volume of a `missing` directory was probably mounted.
///
/// Unmounting leaves the mount point empty, or removes it. This is therefore the nearest ancestor that exists if that
/// is empty, and otherwise the outermost one that is missing.
pub(super) fn likely_mount_point(missing: &Path) -> &Path {
    let mut outermost = missing;
    for ancestor in missing.ancestors().skip(1) {
        if ancestor.exists() {
            let is_empty = fs::read_dir(ancestor).is_ok_and(|mut entries| entries.next().is_none());
            return if is_empty { ancestor } else { outermost };
        }
        outermost = ancestor;
    }
    outermost
}

fn is_same(a: &Mount, b: &Mount) -> bool {
    a.inode == b.inode && a.created_ns.zip(b.created_ns).is_none_or(|(a, b)| a == b)
}

fn is_on_other_device(directory: &OwnedFd) -> bool {
    let parent = statat(directory, c"..", AtFlags::empty());
    matches!((fstat(directory), parent), (Ok(own), Ok(parent)) if own.st_dev != parent.st_dev)
}

fn is_below(key: &[u8], directory: &[u8]) -> bool {
    directory.is_empty() || key.strip_prefix(directory).is_some_and(|rest| rest.starts_with(b"/"))
}
