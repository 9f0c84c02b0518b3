//! An open corpus root. Decides which directories are entered, so that listings and single-file look-ups agree.

use std::{collections::BTreeMap, os::fd::OwnedFd, path::PathBuf};

use rustix::{
    fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat, fstat, openat, stat, statat},
    io::Errno,
};

use super::{LocalDir, beneath, file_type, pseudo_fs};
use crate::{Error, heartbeat};

const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
/// Depth at which [`Tree::has_files`] gives up and assumes that there are files. This bounds its use of file
/// descriptors, which is 2 per level.
const MAX_SEARCH_DEPTH: usize = 32;
/// The file that marks the data directory of `dragnet up`.
const UP_SETTINGS: &str = "up.json";

/// The paths of the excluded directories, by their device and inode numbers.
type Excluded = BTreeMap<(u64, u64), PathBuf>;

#[derive(Debug)]
pub(super) struct Tree {
    dir: LocalDir,
    pub(super) root: OwnedFd,
    /// The root's device number.
    device: Option<u64>,
    excluded: Excluded,
}

/// The reason why a directory is not listed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NotEntered {
    /// The directory was removed or replaced by a non-directory, so its files are gone.
    Vanished,
    Unreadable(Errno),
    /// The directory holds Dragnet's own state or is on a pseudo file system. Look-ups also use this for a link.
    Excluded,
}

impl Tree {
    pub(super) fn open(dir: &LocalDir) -> Result<Self, Error> {
        let root = dir.open_root()?;
        // Match by inode, so that links and alternative spellings cannot bypass the exclusion. Missing paths are
        // ignored.
        let mut excluded = Excluded::new();
        for path in &dir.exclude_dirs {
            if let Ok(stat) = stat(path) {
                excluded.insert((stat.st_dev, stat.st_ino), path.clone());
            }
        }
        let identity = identity(&root);
        if identity.is_some_and(|identity| excluded.contains_key(&identity)) {
            return Err(Error::OwnState { path: dir.path.clone() });
        }
        let ancestor = nearest_excluded_ancestor(&root, &excluded)
            .map_err(|error| Error::Open { path: dir.path.clone(), source: error.into() })?;
        // The data directory of `dragnet up` holds corpora, such as the uploads. Its other parts are excluded by name.
        if let Some(ancestor) = ancestor
            && !ancestor.join(UP_SETTINGS).exists()
        {
            return Err(Error::InsideExcluded { path: dir.path.clone(), excluded: ancestor.clone() });
        }
        if pseudo_fs::is_pseudo_fs(&root) {
            return Err(Error::PseudoFs { path: dir.path.clone() });
        }
        Ok(Self { dir: dir.clone(), root, device: identity.map(|(device, _)| device), excluded })
    }

    /// Opens the directory with this key.
    pub(super) fn enter(&self, key: &[u8]) -> Result<OwnedFd, NotEntered> {
        heartbeat::beat_at(key);
        match beneath::open(&self.root, key, DIRECTORY) {
            Ok(dir) if self.should_skip(&dir) => Err(NotEntered::Excluded),
            Ok(dir) => Ok(dir),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Err(NotEntered::Vanished),
            Err(error) => Err(NotEntered::Unreadable(error)),
        }
    }

    /// See [`crate::Source::children`].
    pub(super) fn children(&self, key: &[u8], limit: usize) -> Vec<Vec<u8>> {
        let Ok(dir) = self.enter(key.strip_suffix(b"/").unwrap_or(key)) else { return Vec::new() };
        crate::atime::preserve(&dir);
        let Ok(entries) = Dir::read_from(&dir) else { return Vec::new() };
        let children = entries.map_while(Result::ok).filter_map(|entry| {
            heartbeat::beat();
            let name = entry.file_name();
            let child = [key, name.to_bytes()].concat();
            match file_type(&statat(&dir, name, AtFlags::SYMLINK_NOFOLLOW).ok()?) {
                FileType::RegularFile if !self.excludes_file(&dir, name.to_bytes()) => Some(child),
                // `enter` rejects `.` and `..`.
                FileType::Directory => self.enter(&child).is_ok().then(|| [child.as_slice(), &b"/"[..]].concat()),
                _ => None,
            }
        });
        children.take(limit).collect()
    }

    /// Returns whether a listing would find any file below a directory. Stops at the first one.
    pub(super) fn has_files(&self, key: &[u8]) -> bool {
        self.enter(key).is_ok_and(|dir| self.search(&dir, 0))
    }

    fn search(&self, dir: &OwnedFd, depth: usize) -> bool {
        crate::atime::preserve(dir);
        let Ok(entries) = Dir::read_from(dir) else { return false };
        entries.map_while(Result::ok).any(|entry| {
            heartbeat::beat();
            let name = entry.file_name();
            match statat(dir, name, AtFlags::SYMLINK_NOFOLLOW).map(|stat| file_type(&stat)) {
                Ok(FileType::RegularFile) => !self.excludes_file(dir, name.to_bytes()),
                // `open_in` rejects `.` and `..`.
                Ok(FileType::Directory) => beneath::open_in(dir, name.to_bytes(), DIRECTORY).is_ok_and(|child| {
                    !self.should_skip(&child) && (depth == MAX_SEARCH_DEPTH || self.search(&child, depth + 1))
                }),
                _ => false,
            }
        })
    }

    /// Checks that the corpus's path still leads to the open root directory. If not, a listing cannot be trusted: a
    /// deleted root looks empty, and a moved or unmounted root is no longer the corpus.
    pub(super) fn ensure_current(&self) -> Result<(), Error> {
        let current = self.dir.open_root().ok().and_then(|root| identity(&root));
        if current.is_some() && current == identity(&self.root) {
            Ok(())
        } else {
            Err(Error::Vanished { path: self.dir.path.clone() })
        }
    }

    /// Returns whether listings skip the file `name` in `dir`.
    pub(super) fn excludes_file(&self, dir: &OwnedFd, name: &[u8]) -> bool {
        let Some(files) = &self.dir.exclude_files else { return false };
        // The paths are resolved only now, because a directory may be created during a listing.
        let is_dir = |path: &PathBuf| stat(path).is_ok_and(|stat| identity(dir) == Some((stat.st_dev, stat.st_ino)));
        (files.has_name)(name) && files.dirs.iter().any(is_dir)
    }

    /// Returns whether a directory holds Dragnet's own state or is on a pseudo file system. `/proc` alone has millions
    /// of files that change with every listing, and reading some files in `/sys` has side effects.
    fn should_skip(&self, dir: &OwnedFd) -> bool {
        let Some((device, inode)) = identity(dir) else { return false };
        // Only a directory on another device can have a different file system type.
        self.excluded.contains_key(&(device, inode)) || (self.device != Some(device) && pseudo_fs::is_pseudo_fs(dir))
    }
}

/// Returns the innermost excluded directory above `dir`. It follows `..`, so links in the corpus's path hide none.
///
/// Fails if an ancestor cannot be examined, because that one could be excluded.
fn nearest_excluded_ancestor<'e>(dir: &OwnedFd, excluded: &'e Excluded) -> Result<Option<&'e PathBuf>, Errno> {
    if excluded.is_empty() {
        return Ok(None);
    }
    let parent_of = |dir: &OwnedFd| openat(dir, c"..", OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
    let identity_of = |dir: &OwnedFd| fstat(dir).map(|stat| (stat.st_dev, stat.st_ino));
    let mut child = identity_of(dir)?;
    let mut ancestor = parent_of(dir)?;
    loop {
        let current = identity_of(&ancestor)?;
        // `/` is its own parent.
        if current == child {
            return Ok(None);
        }
        if let Some(path) = excluded.get(&current) {
            return Ok(Some(path));
        }
        child = current;
        ancestor = parent_of(&ancestor)?;
    }
}

fn identity(dir: &OwnedFd) -> Option<(u64, u64)> {
    fstat(dir).ok().map(|Stat { st_dev, st_ino, .. }| (st_dev, st_ino))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ancestor_that_cannot_be_opened_is_an_error() {
        // A regular file has no `..`, whichever user runs the test.
        let file = OwnedFd::from(tempfile::tempfile().unwrap());
        let excluded = Excluded::from([((0, 0), PathBuf::from("/state"))]);
        assert_eq!(nearest_excluded_ancestor(&file, &excluded), Err(Errno::NOTDIR));
    }
}
