//! Opens the files below allowed directories.
//!
//! Each name is opened relative to its parent's descriptor, without following a link, so that a concurrent rename
//! cannot redirect a path. Other paths are refused without a system call, so a client cannot learn whether they exist.

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, ErrorKind},
    os::{
        fd::{AsFd as _, BorrowedFd},
        unix::ffi::OsStrExt as _,
    },
    path::{Component, Path, PathBuf},
};

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, openat, statat};

use crate::Refusal;

/// Maximum number of directory levels in a walk. Each holds a descriptor.
const MAX_DEPTH: usize = 64;

/// A directory whose files clients may name.
#[derive(Debug)]
pub struct AllowedDir {
    /// The path as configured, which may contain links.
    absolute: PathBuf,
    canonical: PathBuf,
}

impl AllowedDir {
    /// Resolves the links in `path`, which must be a directory.
    pub fn new(path: &Path) -> io::Result<Self> {
        let dir = Self { absolute: std::path::absolute(path)?, canonical: path.canonicalize()? };
        if dir.canonical.is_dir() { Ok(dir) } else { Err(ErrorKind::NotADirectory.into()) }
    }

    fn relative<'p>(&self, path: &'p Path) -> Option<&'p Path> {
        let rest = path.strip_prefix(&self.absolute).or_else(|_| path.strip_prefix(&self.canonical)).ok()?;
        rest.components().all(|part| matches!(part, Component::Normal(_))).then_some(rest)
    }
}

pub(crate) enum Opened {
    File(File),
    Directory(Dir),
}

/// Opens a path that a client has named.
pub(crate) fn open(allowed: &[AllowedDir], path: &Path) -> Result<Opened, Refusal> {
    // The innermost directory applies, because it may be a link in another one.
    let candidates = allowed.iter().filter_map(|dir| Some((dir, dir.relative(path)?)));
    let (dir, rest) = candidates.min_by_key(|(_, rest)| rest.as_os_str().len()).ok_or(Refusal::NotAllowed)?;
    let mut names: Vec<&OsStr> = dir.canonical.iter().skip(1).chain(rest).collect();
    let last = names.pop().unwrap_or(OsStr::new("."));
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut parent = openat(CWD, "/", flags, Mode::empty())?;
    for name in names {
        let child = openat(&parent, name, flags, Mode::empty());
        if child.is_err() && file_type(parent.as_fd(), name)? == FileType::Symlink {
            return Err(Refusal::Link);
        }
        parent = child?;
    }
    open_in(parent.as_fd(), last)
}

fn file_type(parent: BorrowedFd<'_>, name: &OsStr) -> Result<FileType, Refusal> {
    Ok(FileType::from_raw_mode(statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode))
}

/// Checks the type first, because opening a device or FIFO has side effects. A slot checks the open file again.
fn open_in(parent: BorrowedFd<'_>, name: &OsStr) -> Result<Opened, Refusal> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    match file_type(parent, name)? {
        FileType::RegularFile => {
            let file = openat(parent, name, flags, Mode::empty())?;
            corpus::atime::preserve(&file);
            Ok(Opened::File(file.into()))
        }
        FileType::Directory => {
            let dir = openat(parent, name, flags | OFlags::DIRECTORY, Mode::empty())?;
            if corpus::is_pseudo_fs(&dir) { Err(Refusal::NotRegular) } else { Ok(Opened::Directory(Dir::new(dir)?)) }
        }
        FileType::Symlink => Err(Refusal::Link),
        _ => Err(Refusal::NotRegular),
    }
}

/// An iterator over the regular files below a directory, and the entries that were refused or failed to open.
pub(crate) struct Walk {
    /// The directories that are being read, outermost first.
    levels: Vec<(PathBuf, Dir)>,
}

impl Walk {
    pub(crate) fn new(path: PathBuf, dir: Dir) -> Self {
        Self { levels: vec![(path, dir)] }
    }
}

impl Iterator for Walk {
    type Item = (PathBuf, Result<File, Refusal>);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (parent, mut dir) = self.levels.pop()?;
            let entry =
                match dir.find(|it| !it.as_ref().is_ok_and(|it| matches!(it.file_name().to_bytes(), b"." | b".."))) {
                    Some(Ok(entry)) => entry,
                    Some(Err(error)) => return Some((parent, Err(error.into()))),
                    None => continue,
                };
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            let path = parent.join(name);
            let opened = dir.fd().map_err(Refusal::from).and_then(|dir| open_in(dir, name));
            self.levels.push((parent, dir));
            match opened {
                Ok(Opened::File(file)) => return Some((path, Ok(file))),
                Ok(Opened::Directory(dir)) if self.levels.len() < MAX_DEPTH => self.levels.push((path, dir)),
                Ok(Opened::Directory(_)) => return Some((path, Err(Refusal::TooDeep))),
                Err(refusal) => return Some((path, Err(refusal))),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use rustix::fs::mknodat;

    use super::*;

    #[test]
    fn only_regular_files_below_an_allowed_directory_are_opened() {
        let temp = tempfile::tempdir().unwrap();
        let at = |name: &str| temp.path().canonicalize().unwrap().join(name);
        let deep = format!("in{}", "/d".repeat(MAX_DEPTH));
        for dir in [deep.as_str(), "in/d", "inn"] {
            fs::create_dir_all(at(dir)).unwrap();
            fs::write(at(dir).join("file"), "").unwrap();
        }
        for (link, target) in [("alias", "in"), ("in/out", "inn"), ("in/link", "inn/file")] {
            symlink(at(target), at(link)).unwrap();
        }
        mknodat(CWD, at("in/fifo"), FileType::Fifo, Mode::RWXU, 0).unwrap();
        assert!(AllowedDir::new(&at("inn/file")).is_err());
        let allowed = [AllowedDir::new(&at("alias")).unwrap()];
        for (name, refusal) in [
            ("in/d/file", None),
            ("alias/./d//file", None),
            ("in/", None),
            ("in/missing/file", Some(Refusal::NotFound)),
            ("in/fifo", Some(Refusal::NotRegular)),
            ("in/link", Some(Refusal::Link)),
            ("in/out/", Some(Refusal::Link)),
            ("in/out/file", Some(Refusal::Link)),
            ("in/../inn/file", Some(Refusal::NotAllowed)),
            ("inn/file", Some(Refusal::NotAllowed)),
            ("missing", Some(Refusal::NotAllowed)),
        ] {
            assert_eq!(open(&allowed, &at(name)).err(), refusal, "{name}");
        }

        let Ok(Opened::Directory(dir)) = open(&allowed, &at("in")) else { panic!("not a directory") };
        let mut walked: Vec<_> = Walk::new(at("in"), dir).map(|(path, file)| (path, file.err())).collect();
        walked.sort_by(|a, b| a.0.cmp(&b.0));
        let expected = [
            (at(&deep), Some(Refusal::TooDeep)),
            (at("in/d/file"), None),
            (at("in/fifo"), Some(Refusal::NotRegular)),
            (at("in/link"), Some(Refusal::Link)),
            (at("in/out"), Some(Refusal::Link)),
        ];
        assert_eq!(walked, expected);

        fs::rename(at("in"), at("old")).unwrap();
        symlink(at("inn"), at("in")).unwrap();
        assert_eq!(open(&allowed, &at("in/file")).err(), Some(Refusal::Link), "the directory was replaced");
    }
}
