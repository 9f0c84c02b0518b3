//! Opens a corpus's directory, ensuring that its path does not escape the approved directory.

use std::{
    fs,
    os::{fd::OwnedFd, unix::ffi::OsStrExt as _},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{Mode, OFlags},
    io::Errno,
};

use super::beneath;

/// Opens `path` if it lies within `first` and within each of `others`. Fails with `EXDEV` otherwise.
pub(super) fn open_within_all(first: &Path, others: &[PathBuf], path: &Path, flags: OFlags) -> Result<OwnedFd, Errno> {
    let identity = |dir: &OwnedFd| rustix::fs::fstat(dir).map(|stat| (stat.st_dev, stat.st_ino));
    let opened = open(first, path, flags)?;
    for other in others {
        // The directories differ if a link was swapped between the two calls.
        if identity(&open(other, path, flags)?)? != identity(&opened)? {
            return Err(Errno::XDEV);
        }
    }
    Ok(opened)
}

/// Opens `path` if it resolves to `approved` or to something below it. Fails with `EXDEV` otherwise.
///
/// Symbolic links in the path of `approved` are trusted. A dangling link below it also yields `EXDEV`, so that errors
/// do not reveal which outside paths exist.
fn open(approved: &Path, path: &Path, flags: OFlags) -> Result<OwnedFd, Errno> {
    let root = rustix::fs::open(approved, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let open_below = |base: &Path, path: &Path| {
        // Collecting the components drops repeated and trailing slashes.
        let relative: PathBuf = path.strip_prefix(base).map_err(|_| Errno::XDEV)?.components().collect();
        beneath::open(&root, relative.as_os_str().as_bytes(), flags)
    };
    match open_below(approved, path) {
        // The path may contain a symbolic link. Resolve it, then open the result without following links, so that the
        // open fails if a link is swapped in between.
        Err(Errno::LOOP | Errno::NOTDIR) => {
            let resolve = |path| fs::canonicalize(path).map_err(|_| Errno::XDEV);
            open_below(&resolve(approved)?, &resolve(path)?)
        }
        opened => opened,
    }
}
