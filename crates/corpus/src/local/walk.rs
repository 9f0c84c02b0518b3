//! Walks a local directory tree in a deterministic order.

use std::{ffi::CStr, os::fd::OwnedFd, vec};

use rustix::{
    fs::{AtFlags, Dir, FileType, Stat, statat},
    io::Errno,
};
use types::UnreadablePath;

use super::{
    LocalDir, etag, file_type,
    mounts::MountTracker,
    size,
    tree::{NotEntered, Tree},
    unreadable_entry,
};
use crate::{Ctime, Error, FileEntry, ListingSummary, heartbeat};

/// A depth-first directory walk. It yields a directory's files in name order, then descends into its subdirectories in
/// name order.
///
/// It holds at most 2 descriptors regardless of depth, because only the root and the current directory are open. It
/// keeps the current directory's names and the keys of unvisited directories in memory.
#[derive(Debug)]
pub(crate) struct Walk {
    /// The root, or the error that prevents the walk.
    tree: Result<Tree, Error>,
    /// Stack of the keys of unvisited directories.
    pending: Vec<Vec<u8>>,
    current: Option<OpenDir>,
    /// Maximum number of entries in one directory. A larger directory ends the walk and sets `is_too_large`.
    max_names: usize,
    is_too_large: bool,
    summary: ListingSummary,
    mounts: Option<MountTracker>,
    /// Change time of the file that was returned last.
    ctime: Option<Ctime>,
}

#[derive(Debug)]
struct OpenDir {
    descriptor: OwnedFd,
    key: Vec<u8>,
    /// The remaining entries that are or may be regular files, sorted.
    names: vec::IntoIter<Box<CStr>>,
    subdirs: Vec<Vec<u8>>,
}

impl Walk {
    pub(super) fn new(dir: &LocalDir) -> Self {
        let tree = Tree::open(dir);
        Self {
            pending: if tree.is_ok() { vec![Vec::new()] } else { Vec::new() },
            tree,
            current: None,
            max_names: usize::MAX,
            is_too_large: false,
            summary: ListingSummary::default(),
            mounts: None,
            ctime: None,
        }
    }

    pub(crate) fn limit_directories(&mut self, max_names: usize) {
        self.max_names = max_names;
    }

    pub(crate) fn is_too_large(&self) -> bool {
        self.is_too_large
    }

    pub(crate) fn track_mounts(&mut self, recorded: Vec<types::Mount>) {
        self.mounts = Some(MountTracker::new(recorded));
    }

    pub(crate) fn last_ctime(&self) -> Option<Ctime> {
        self.ctime
    }

    pub(crate) fn summary(&self) -> &ListingSummary {
        &self.summary
    }

    /// Finishes the walk, checking that the path still leads to the directory that was walked.
    pub(crate) fn finish(mut self) -> Result<ListingSummary, Error> {
        let tree = self.tree?;
        if let Some(mounts) = self.mounts {
            (self.summary.mounts, self.summary.unmounted) = mounts.finish(&tree.root, |_| false);
        }
        if self.is_too_large {
            // The status of the remaining files is unknown.
            self.summary.unreadable.push(Vec::new());
        }
        tree.ensure_current().map(|()| self.summary)
    }

    fn next_file(&mut self) -> Option<FileEntry> {
        loop {
            let Some(mut current) = self.current.take() else {
                let key = self.pending.pop()?;
                self.current = self.enter(key);
                continue;
            };
            let Some(name) = current.names.next() else {
                self.leave(current);
                continue;
            };
            let entry = self.visit(&mut current, &name);
            self.current = Some(current);
            if entry.is_some() {
                return entry;
            }
        }
    }

    /// Opens a directory and reads its entries.
    fn enter(&mut self, key: Vec<u8>) -> Option<OpenDir> {
        let descriptor = match self.tree.as_ref().ok()?.enter(&key) {
            Ok(descriptor) => descriptor,
            Err(NotEntered::Vanished) => {
                self.summary.skipped.vanished += 1;
                return None;
            }
            Err(NotEntered::Unreadable(error)) => {
                self.summary.count_unreadable(&key, 1, UnreadablePath::directory(&key, &error.to_string()));
                self.summary.unreadable.push(key);
                return None;
            }
            Err(NotEntered::Excluded) => {
                self.summary.skipped.special += 1;
                return None;
            }
        };
        if let Some(mounts) = &mut self.mounts {
            mounts.enter(&key, &descriptor);
        }
        let mut names = Vec::new();
        let mut subdirs = Vec::new();
        let read = self.read_names(&descriptor, &key, &mut names, &mut subdirs);
        if self.is_too_large {
            self.pending.clear();
            return None;
        }
        if let Err(error) = read {
            self.summary.count_unreadable(&key, 1, UnreadablePath::directory(&key, &error.to_string()));
            self.mark_unreadable(&key);
        }
        names.sort_unstable();
        Some(OpenDir { descriptor, key, names: names.into_iter(), subdirs })
    }

    fn read_names(
        &mut self,
        descriptor: &OwnedFd,
        key: &[u8],
        names: &mut Vec<Box<CStr>>,
        subdirs: &mut Vec<Vec<u8>>,
    ) -> Result<(), Errno> {
        crate::atime::preserve(descriptor);
        for entry in Dir::read_from(descriptor)? {
            heartbeat::beat();
            let entry = entry?;
            let name = entry.file_name();
            if matches!(name.to_bytes(), b"." | b"..") {
                continue;
            }
            match entry.file_type() {
                // Not every file system reports the type; `visit` then gets it from `stat`.
                FileType::RegularFile | FileType::Unknown => names.push(name.into()),
                FileType::Directory => self.add_subdir(subdirs, key, name),
                other => self.skip(other),
            }
            if names.len() + subdirs.len() > self.max_names {
                self.is_too_large = true;
                break;
            }
        }
        Ok(())
    }

    fn visit(&mut self, current: &mut OpenDir, name: &CStr) -> Option<FileEntry> {
        heartbeat::beat();
        let stat = match statat(&current.descriptor, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => stat,
            Err(Errno::NOENT) => {
                self.summary.skipped.vanished += 1;
                return None;
            }
            Err(error) => {
                let path = unreadable_entry(&join(&current.key, name), error);
                self.summary.count_unreadable(&current.key, 1, path);
                self.mark_unreadable(&current.key);
                return None;
            }
        };
        let is_excluded = self.tree.as_ref().is_ok_and(|tree| tree.excludes_file(&current.descriptor, name.to_bytes()));
        match file_type(&stat) {
            FileType::RegularFile if !is_excluded => self.file_entry(&current.key, name, &stat),
            FileType::Directory => {
                self.add_subdir(&mut current.subdirs, &current.key, name);
                None
            }
            other => {
                self.skip(other);
                None
            }
        }
    }

    fn leave(&mut self, finished: OpenDir) {
        let mut subdirs = finished.subdirs;
        subdirs.sort_unstable_by(|a, b| b.cmp(a)); // the first by name is popped first
        self.pending.append(&mut subdirs);
    }

    fn file_entry(&mut self, dir: &[u8], name: &CStr, stat: &Stat) -> Option<FileEntry> {
        let key = self.child_key(dir, name)?;
        self.ctime = Some(super::ctime(stat));
        if let Some(mounts) = &mut self.mounts {
            mounts.record_file();
        }
        Some(FileEntry { key, size: size(stat), etag: etag(stat) })
    }

    fn add_subdir(&mut self, subdirs: &mut Vec<Vec<u8>>, dir: &[u8], name: &CStr) {
        subdirs.extend(self.child_key(dir, name));
    }

    /// Returns an entry's key. If the key is too long to open, counts the entry as unreadable and returns `None`.
    fn child_key(&mut self, dir: &[u8], name: &CStr) -> Option<Vec<u8>> {
        let key = join(dir, name);
        if key.len() > FileEntry::MAX_KEY_BYTES {
            self.summary.count_unreadable(dir, 1, UnreadablePath::file(&key, UnreadablePath::TOO_LONG));
            return None;
        }
        Some(key)
    }

    fn skip(&mut self, file_type: FileType) {
        let skipped = &mut self.summary.skipped;
        match file_type {
            FileType::Symlink => skipped.symlinks += 1,
            _ => skipped.special += 1,
        }
    }

    /// Records a directory as unreadable, ignoring repeated calls. A directory without search permission causes one
    /// call for each of its entries.
    fn mark_unreadable(&mut self, dir: &[u8]) {
        if self.summary.unreadable.last().is_none_or(|last| last != dir) {
            self.summary.unreadable.push(dir.to_vec());
        }
    }
}

fn join(dir: &[u8], name: &CStr) -> Vec<u8> {
    let name = name.to_bytes();
    if dir.is_empty() { name.to_vec() } else { [dir, b"/", name].concat() }
}

impl Iterator for Walk {
    type Item = FileEntry;

    fn next(&mut self) -> Option<FileEntry> {
        self.next_file()
    }
}
