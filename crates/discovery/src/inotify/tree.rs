//! The inotify watches on a directory and all directories below it.

use std::{
    collections::{BTreeMap, HashMap},
    ffi::OsStr,
    fs, io,
    os::{
        fd::{AsRawFd as _, BorrowedFd, OwnedFd},
        unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    },
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use rustix::{
    fs::{
        Dir, FileType, Mode, OFlags,
        inotify::{self, WatchFlags},
    },
    io::Errno,
};

use super::{Directory, Error};

/// The inotify events to subscribe to. `MODIFY` is omitted because every write would cause an event.
const EVENTS: WatchFlags = WatchFlags::CREATE
    .union(WatchFlags::CLOSE_WRITE)
    .union(WatchFlags::ATTRIB)
    .union(WatchFlags::DELETE)
    .union(WatchFlags::MOVE)
    .union(WatchFlags::EXCL_UNLINK);

/// A directory's device and inode.
type DirId = (u64, u64);

/// The result of [`Tree::revisit`].
pub(super) enum Revisited {
    /// The directory was watched already. It is open for reading.
    Same(Dir),
    /// The directory had appeared without an event, and is now watched.
    Added,
    /// Another directory, such as the root of a volume, had taken the place of the watched one. It is now watched.
    Replaced,
    /// The directory no longer exists or is skipped by listings.
    Skipped,
}

pub(super) struct Tree<'w> {
    inotify: BorrowedFd<'w>,
    /// The root as it is configured, which may contain symbolic links.
    configured: &'w Path,
    root: PathBuf,
    root_id: DirId,
    excluded: Vec<DirId>,
    stop: &'w AtomicBool,
    /// The key prefix of each watched directory. It is empty for the root, and otherwise ends in a slash.
    prefixes: HashMap<i32, Vec<u8>>,
    watches: BTreeMap<Vec<u8>, i32>,
}

impl<'w> Tree<'w> {
    /// Watches the whole tree. Returns early if `stop` is set.
    pub(super) fn new(inotify: BorrowedFd<'w>, directory: &'w Directory, stop: &'w AtomicBool) -> Result<Self, Error> {
        let configured = directory.root.as_path();
        let root = fs::canonicalize(configured).map_err(Error::Root)?;
        let root_id = id_of(&root).map_err(Error::Root)?;
        let excluded = directory.excluded.iter().filter_map(|dir| id_of(dir).ok()).collect();
        let (prefixes, watches) = Default::default();
        let mut tree = Self { inotify, configured, root, root_id, excluded, stop, prefixes, watches };
        tree.add(Vec::new(), &mut drop)?;
        tree.check_root()?;
        Ok(tree)
    }

    /// Fails if the root directory was removed, replaced or unmounted. This check is needed because inotify does not
    /// report all of these cases.
    pub(super) fn check_root(&self) -> Result<(), Error> {
        let is_same = id_of(self.configured).map_err(Error::Root)? == self.root_id;
        if is_same && self.watches.contains_key(&b""[..]) { Ok(()) } else { Err(Error::RootLost) }
    }

    /// Returns the key of an entry in a watched directory.
    pub(super) fn key(&self, watch: i32, name: &[u8]) -> Option<Vec<u8>> {
        Some([self.prefixes.get(&watch)?, name].concat())
    }

    pub(super) fn path(&self, key: &[u8]) -> PathBuf {
        self.root.join(OsStr::from_bytes(key))
    }

    pub(super) fn contains(&self, prefix: &[u8]) -> bool {
        self.watches.contains_key(prefix)
    }

    /// Watches a directory and those below it, and passes the keys of their files to `found`.
    pub(super) fn add(&mut self, prefix: Vec<u8>, found: &mut dyn FnMut(Vec<u8>)) -> Result<(), Error> {
        let mut pending = vec![prefix];
        while let Some(prefix) = pending.pop().filter(|_| !self.stop.load(Ordering::Relaxed)) {
            // Add the watch before reading the directory, so that every file is either found here or causes an event.
            let Some(dir) = self.watch(&prefix)? else { continue };
            corpus::atime::preserve(&dir);
            for entry in Dir::new(dir).map_err(|errno| Error::Io(errno.into()))?.map_while(Result::ok) {
                let name = entry.file_name().to_bytes();
                let key = [&prefix, name].concat();
                match entry.file_type() {
                    _ if matches!(name, b"." | b"..") => {}
                    FileType::RegularFile => found(key),
                    // Some file systems do not report types.
                    FileType::Unknown if !self.path(&key).is_dir() => found(key),
                    FileType::Directory | FileType::Unknown => pending.push([key, vec![b'/']].concat()),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Checks that a directory is watched. If it is not, adds it as [`Tree::add`] does.
    pub(super) fn revisit(&mut self, prefix: &[u8], found: &mut dyn FnMut(Vec<u8>)) -> Result<Revisited, Error> {
        let (before, count) = (self.watches.get(prefix).copied(), self.prefixes.len());
        let Some(dir) = self.watch(prefix)? else { return Ok(Revisited::Skipped) };
        if self.prefixes.len() == count {
            corpus::atime::preserve(&dir);
            return Dir::new(dir).map(Revisited::Same).map_err(|errno| Error::Io(errno.into()));
        }
        if let Some(covered) = before {
            self.watches.insert(prefix.to_vec(), covered);
            self.remove(prefix);
        }
        self.add(prefix.to_vec(), found)?;
        Ok(if before.is_some() { Revisited::Replaced } else { Revisited::Added })
    }

    /// Watches one directory. Returns `None` if the directory no longer exists or is skipped by listings.
    fn watch(&mut self, prefix: &[u8]) -> Result<Option<OwnedFd>, Error> {
        // `NOFOLLOW` has no effect on a path that ends in a slash.
        let path: PathBuf = self.path(prefix).components().collect();
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let dir = match rustix::fs::open(&path, flags, Mode::empty()) {
            Ok(dir) => dir,
            Err(errno) if prefix.is_empty() => return Err(Error::Root(errno.into())),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::ACCESS | Errno::NAMETOOLONG) => return Ok(None),
            Err(errno) => return Err(Error::Io(errno.into())),
        };
        if corpus::is_pseudo_fs(&dir) || id_of(&proc_path(&dir)).is_ok_and(|id| self.excluded.contains(&id)) {
            return Ok(None);
        }
        let watch = inotify::add_watch(self.inotify, proc_path(&dir), EVENTS).map_err(|errno| match errno {
            Errno::NOSPC => Error::WatchLimit { watched: self.prefixes.len() },
            errno => Error::Io(errno.into()),
        })?;
        // A directory has one watch, even if it was renamed or is mounted twice.
        if let Some(previous) = self.prefixes.insert(watch, prefix.to_vec()) {
            self.remove_prefix(&previous, watch);
        }
        self.watches.insert(prefix.to_vec(), watch);
        Ok(Some(dir))
    }

    /// Stops watching a directory and those below it.
    pub(super) fn remove(&mut self, prefix: &[u8]) {
        let below = self.watches.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        for watch in below.map(|(_, watch)| *watch).collect::<Vec<_>>() {
            // This fails if the directory was deleted meanwhile.
            let _ = inotify::remove_watch(self.inotify, watch);
            self.forget(watch);
        }
    }

    /// Forgets a watch that the kernel has removed.
    pub(super) fn forget(&mut self, watch: i32) {
        if let Some(prefix) = self.prefixes.remove(&watch) {
            self.remove_prefix(&prefix, watch);
        }
    }

    /// Removes the entry for `prefix` if it still refers to `watch`. A new directory with the same name may have
    /// replaced the entry.
    fn remove_prefix(&mut self, prefix: &[u8], watch: i32) {
        if self.watches.get(prefix) == Some(&watch) {
            self.watches.remove(prefix);
        }
    }
}

fn id_of(dir: &Path) -> io::Result<DirId> {
    fs::metadata(dir).map(|metadata| (metadata.dev(), metadata.ino()))
}

/// Returns the `/proc/self/fd` path of an open directory. The path is needed because inotify cannot watch a file
/// descriptor.
fn proc_path(dir: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", dir.as_raw_fd()).into()
}
