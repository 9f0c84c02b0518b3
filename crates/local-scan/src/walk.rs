//! Walks directories to list the files to scan.

use std::{
    ffi::OsStr,
    fs, io, mem,
    os::unix::{
        ffi::{OsStrExt as _, OsStringExt as _},
        fs::MetadataExt as _,
    },
    path::{Path, PathBuf},
};

use corpus::atime;

use crate::ListedFile;

/// The reason why a walk skipped a path.
#[derive(Debug)]
pub enum SkipReason {
    /// A directory that cannot be listed completely. Reported once per directory.
    Unreadable(io::Error),
    /// A symbolic link that is not followed.
    Symlink,
    /// A FIFO, socket or device.
    Special,
    /// The mount point of a pseudo file system such as `/proc`, where reading may have side effects or never end.
    PseudoFs,
    /// The entry was removed after its name was read, or it is a link whose target does not exist.
    Vanished,
}

/// Options for a directory walk. The walk is depth-first and unsorted, so that scanning can start immediately.
#[derive(Clone, Copy, Debug)]
pub struct Walk {
    pub recursive: bool,
    /// Follow links to files and, with `recursive`, to directories.
    pub follow_links: bool,
}

impl Walk {
    /// Passes the regular files of a directory to the callback `each`, and other entries to the callback `skip`.
    /// Returns `false` if `each` ended the walk.
    ///
    /// Pseudo file systems are entered only if `dir` is itself on a pseudo file system.
    pub fn visit(
        self,
        dir: &Path,
        each: &mut dyn FnMut(ListedFile) -> bool,
        skip: &mut dyn FnMut(&Path, SkipReason),
    ) -> bool {
        self.visit_with_link_filter(dir, &|_| true, each, skip)
    }

    /// Like [`Self::visit`], but follows only the links whose path `may_follow` accepts.
    pub fn visit_with_link_filter(
        self,
        dir: &Path,
        may_follow: &dyn Fn(&Path) -> bool,
        each: &mut dyn FnMut(ListedFile) -> bool,
        skip: &mut dyn FnMut(&Path, SkipReason),
    ) -> bool {
        // Use an explicit stack, because directories can be nested arbitrarily deep.
        let mut open = Vec::new();
        match OpenDir::open(dir, fs::metadata(dir).ok().as_ref().map(identity)) {
            Ok(dir) => open.push(dir),
            Err(error) => skip(dir, SkipReason::Unreadable(error)),
        }
        let enters_pseudo_fs = open.first().is_some_and(|root| root.names.is_pseudo_fs());
        while let Some(dir) = open.last_mut() {
            let path = match dir.names.next() {
                Some(Ok(name)) => join(&dir.path, &name),
                Some(Err(error)) => {
                    dir.report(error, skip);
                    continue;
                }
                None => {
                    open.pop();
                    continue;
                }
            };
            let mut metadata = fs::symlink_metadata(&path);
            if self.follow_links && metadata.as_ref().is_ok_and(fs::Metadata::is_symlink) && may_follow(&path) {
                metadata = fs::metadata(&path);
            }
            match metadata {
                Err(error) if error.kind() == io::ErrorKind::NotFound => skip(&path, SkipReason::Vanished),
                Err(error) => dir.report(error, skip),
                Ok(metadata) if metadata.is_file() => {
                    if !each(ListedFile::at_path(path, metadata.len())) {
                        return false;
                    }
                }
                Ok(metadata) if metadata.is_dir() => {
                    // Detect link cycles.
                    let identity = Some(identity(&metadata));
                    if !self.recursive || open.iter().any(|open| open.identity == identity) {
                        continue;
                    }
                    match OpenDir::open(&path, identity) {
                        Ok(dir) if enters_pseudo_fs || !dir.names.is_pseudo_fs() => open.push(dir),
                        Ok(_) => skip(&path, SkipReason::PseudoFs),
                        Err(error) => skip(&path, SkipReason::Unreadable(error)),
                    }
                }
                Ok(metadata) if metadata.is_symlink() => skip(&path, SkipReason::Symlink),
                Ok(_) => skip(&path, SkipReason::Special),
            }
        }
        true
    }
}

/// A directory that is being walked.
struct OpenDir {
    path: PathBuf,
    identity: Option<(u64, u64)>,
    names: atime::Names,
    /// Whether this directory has been reported as unreadable.
    is_reported: bool,
}

impl OpenDir {
    fn open(path: &Path, identity: Option<(u64, u64)>) -> io::Result<Self> {
        Ok(Self { names: atime::read_dir(path)?, path: path.to_owned(), identity, is_reported: false })
    }

    fn report(&mut self, error: io::Error, skip: &mut dyn FnMut(&Path, SkipReason)) {
        if !mem::replace(&mut self.is_reported, true) {
            skip(&self.path, SkipReason::Unreadable(error));
        }
    }
}

fn identity(dir: &fs::Metadata) -> (u64, u64) {
    (dir.dev(), dir.ino())
}

/// Joins a directory and a name without normalizing, as `yara` does: file `b` in directory `a/` becomes `a//b`.
fn join(dir: &Path, name: &OsStr) -> PathBuf {
    let path = [dir.as_os_str().as_bytes(), b"/", name.as_bytes()].concat();
    std::ffi::OsString::from_vec(path).into()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use rustix::fs::{Mode, OFlags};

    use super::*;

    fn listed(walk: Walk, dir: &Path) -> Vec<String> {
        let mut found = Vec::new();
        let start = dir.as_os_str().len();
        let complete = walk.visit(
            dir,
            &mut |file| {
                found.push(file.path.to_str().unwrap()[start..].to_owned());
                true
            },
            &mut |path, reason| {
                assert!(matches!(reason, SkipReason::Symlink | SkipReason::Vanished), "{path:?}: {reason:?}")
            },
        );
        assert!(complete);
        found.sort();
        found
    }

    #[test]
    fn recursion_and_links_follow_the_options() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("in");
        fs::create_dir_all(root.join("sub")).unwrap();
        for name in ["a", "sub/b"] {
            fs::write(root.join(name), name).unwrap();
        }
        symlink("a", root.join("link")).unwrap();
        symlink("..", root.join("sub/up")).unwrap();
        symlink("nowhere", root.join("dangling")).unwrap();
        let walk = |recursive, follow_links| listed(Walk { recursive, follow_links }, &root);
        assert_eq!(walk(false, true), ["/a", "/link"]);
        assert_eq!(walk(true, false), ["/a", "/sub/b"]);
        assert_eq!(walk(true, true), ["/a", "/link", "/sub/b"]);
    }

    /// Makes the entries unreadable by giving them paths that are longer than the kernel accepts. Removing the
    /// directory's search permission would have the same effect, but not when the test runs as root.
    #[test]
    fn unreadable_directory_is_reported_once() {
        let dir = tempfile::tempdir().unwrap();
        let name = "n".repeat(255);
        let mut parent = fs::File::open(dir.path()).unwrap();
        for _ in 0..16 {
            rustix::fs::mkdirat(&parent, &name, Mode::RWXU).unwrap();
            let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
            parent = rustix::fs::openat(&parent, &name, flags, Mode::empty()).unwrap().into();
        }
        // The paths of the last directory's entries are all too long.
        let (mut found, mut events) = (0, Vec::new());
        let walk = Walk { recursive: true, follow_links: false };
        let mut each = |_| {
            found += 1;
            true
        };
        assert!(
            walk.visit(dir.path(), &mut each, &mut |path, reason| events
                .push((path.to_owned(), format!("{reason:?}"))))
        );
        let [(path, reason)] = &events[..] else { panic!("{events:?}") };
        assert!(found == 0 && path.starts_with(dir.path()) && reason.contains("too long"), "{path:?}: {reason}");
    }
}
