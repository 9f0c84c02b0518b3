//! A corpus in a local directory.
//!
//! Files are opened relative to the root's descriptor, never by absolute path, so renaming the root or planting a
//! symbolic link cannot redirect access.

mod beneath;
mod confined;
mod look_up;
mod mounts;
pub(crate) mod pseudo_fs;
mod span_walk;
mod tree;
mod walk;

use std::{
    collections::BTreeMap,
    fs::{File, Metadata},
    os::{
        fd::OwnedFd,
        unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    },
    path::PathBuf,
    sync::{Arc, Mutex},
};

use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags, Stat, StatxFlags, fstat, fstatfs, open, statx},
    io::Errno,
};
use types::{Exception, Lock as _, UnreadablePath};

pub(crate) use walk::Walk;

use crate::{Error, FileEntry, FileStatus, ListedFile, OpenError, heartbeat};

/// The errors of the unreadable files, by key. Each job opens its own [`LocalDir`], so its files bound the map.
type OpenErrors = Arc<Mutex<BTreeMap<Vec<u8>, Errno>>>;

#[derive(Clone, Debug)]
pub(crate) struct LocalDir {
    path: PathBuf,
    /// The directories that access is restricted to. After `path` is resolved, it must be inside all of them.
    approved: Vec<PathBuf>,
    /// Directories that listings skip.
    pub(crate) exclude_dirs: Vec<PathBuf>,
    pub(crate) exclude_files: Option<ExcludedFiles>,
    open_errors: OpenErrors,
}

/// See [`crate::Source::exclude_files`].
#[derive(Clone, Debug)]
pub(crate) struct ExcludedFiles {
    pub(crate) dirs: Vec<PathBuf>,
    pub(crate) has_name: fn(&[u8]) -> bool,
}

impl LocalDir {
    pub(crate) fn open(path: PathBuf, approved: Vec<PathBuf>) -> Result<Self, Error> {
        let open_errors = OpenErrors::default();
        let dir = Self { path, approved, exclude_dirs: Vec::new(), exclude_files: None, open_errors };
        dir.open_root()?;
        Ok(dir)
    }

    pub(crate) fn check_root(&self) -> Result<(), Error> {
        tree::Tree::open(self)?;
        Ok(())
    }

    pub(crate) fn walk(&self) -> Walk {
        Walk::new(self)
    }

    pub(crate) fn children(&self, key: &[u8], limit: usize) -> Result<Vec<Vec<u8>>, Error> {
        Ok(tree::Tree::open(self)?.children(key, limit))
    }

    /// Opens the root directory. Do not keep the handle for long. If the directory is replaced, the handle still refers
    /// to the old directory, and all files appear to be gone.
    pub(crate) fn root(&self) -> Result<Root, OpenError> {
        let dir = self.open_root().map_err(|error| OpenError::Transient(error.to_string()))?;
        Ok(Root::new(dir, Arc::clone(&self.open_errors)))
    }

    pub(crate) fn unreadable_reason(&self, key: &[u8]) -> Option<String> {
        self.open_errors.locked().get(key).map(ToString::to_string)
    }

    /// Returns whether the corpus's volume seems to be unmounted: the root has no files and is not the directory that
    /// an earlier listing `recorded`.
    pub(crate) fn seems_unmounted(&self, recorded: &types::Mount) -> bool {
        self.open_root().is_ok_and(|root| !mounts::is_recorded_root(&root, recorded)) && self.walk().next().is_none()
    }

    pub(crate) fn path_of(&self, key: &[u8]) -> Vec<u8> {
        let root = self.path.as_os_str().as_bytes();
        [root.strip_suffix(b"/").unwrap_or(root), &b"/"[..], key].concat()
    }

    fn open_root(&self) -> Result<OwnedFd, Error> {
        heartbeat::beat_at(b"");
        let path = || self.path.clone();
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let opened = match self.approved.as_slice() {
            [first, others @ ..] => confined::open_within_all(first, others, &self.path, flags),
            [] => open(&self.path, flags, Mode::empty()),
        };
        opened.map_err(|error| match error {
            Errno::XDEV if !self.approved.is_empty() => Error::NotApproved { path: path() },
            Errno::NOENT => {
                let mount_point = mounts::likely_mount_point(&self.path).as_os_str().as_bytes();
                Error::Missing { path: path(), mount_point: crate::display_key(mount_point) }
            }
            Errno::NOTDIR => Error::NotADirectory { path: path() },
            error => Error::Open { path: path(), source: error.into() },
        })
    }
}

/// An open corpus root, for opening a batch of files. Drop it after the batch, because its descriptors go stale if a
/// directory is replaced.
#[derive(Debug)]
pub(crate) struct Root {
    dir: OwnedFd,
    /// Key of the directory that contained the last file.
    last_parent: Vec<u8>,
    /// Descriptor of the directory `last_parent`, cached once a second file in that directory is opened. The cache
    /// avoids path resolution, which is half the cost of opening a file.
    parent_fd: Option<OwnedFd>,
    /// Whether `open` has rejected `O_NOATIME`. The flag is then set with a separate call, which may fail.
    is_noatime_denied: bool,
    open_errors: OpenErrors,
}

impl Root {
    fn new(dir: OwnedFd, open_errors: OpenErrors) -> Self {
        Self { dir, last_parent: Vec::new(), parent_fd: None, is_noatime_denied: false, open_errors }
    }

    /// Classifies the failure to open a file, and records the error if the file is unreadable.
    fn record_failure(&self, entry: &FileEntry, error: Errno) -> OpenError {
        let failure = match error {
            // If the root still responds, only a nested mount has failed. Test the root with `fstatfs`, because the
            // result of `fstat` may be cached.
            Errno::NOTCONN | Errno::TIMEDOUT | Errno::HOSTDOWN if fstatfs(&self.dir).is_ok() => {
                OpenError::Outcome(Exception::Unreadable)
            }
            error => classify_open_error(error),
        };
        if failure == OpenError::Outcome(Exception::Unreadable) {
            self.open_errors.locked().insert(entry.key.clone(), error);
        }
        failure
    }

    pub(crate) fn open_file(&mut self, entry: &FileEntry) -> Result<(File, Metadata), OpenError> {
        let file = File::from(self.open_key(&entry.key).map_err(|error| self.record_failure(entry, error))?);
        let metadata =
            file.metadata().map_err(|error| classify_open_error(Errno::from_io_error(&error).unwrap_or(Errno::IO)))?;
        if is_as_listed(entry, &metadata) { Ok((file, metadata)) } else { Err(OpenError::Outcome(Exception::Gone)) }
    }

    pub(crate) fn status(&mut self, entry: &FileEntry) -> Option<FileStatus> {
        heartbeat::beat_at(&entry.key);
        beneath::validate_key(&entry.key).ok()?;
        let (parent, name) = split_key(&entry.key);
        self.set_parent(parent);
        // Like `open`, FORCE_SYNC bypasses the attribute cache of a network file system.
        let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::STATX_FORCE_SYNC;
        let stat = statx(self.open_parent().ok()?, name, flags, StatxFlags::BASIC_STATS).ok()?;
        let modified_ns = i128::from(stat.stx_mtime.tv_sec) * 1_000_000_000 + i128::from(stat.stx_mtime.tv_nsec);
        let is_as_listed = FileType::from_raw_mode(stat.stx_mode.into()) == FileType::RegularFile
            && Etag::parse(&entry.etag) == Some(Etag { inode: stat.stx_ino, modified_ns, size: stat.stx_size });
        let ctime_ns = nanoseconds(stat.stx_ctime.tv_sec, stat.stx_ctime.tv_nsec.into());
        is_as_listed.then_some(FileStatus { ctime_ns, owner: (stat.stx_nlink > 0).then_some(stat.stx_uid) })
    }

    /// Opens the regular file that now has the entry's key. Also returns whether it has the listed inode.
    pub(crate) fn open_current(&mut self, entry: &FileEntry) -> Option<(File, bool)> {
        let file = self.open_key(&entry.key).ok()?;
        let stat = fstat(&file).ok().filter(|stat| file_type(stat) == FileType::RegularFile)?;
        Some((file.into(), Etag::parse(&entry.etag).is_some_and(|listed| listed.inode == stat.st_ino)))
    }

    /// Opens a file so that reads preserve its access time, if that is permitted.
    fn open_key(&mut self, key: &[u8]) -> Result<OwnedFd, Errno> {
        heartbeat::beat_at(key);
        // Without NONBLOCK, a FIFO that replaced the file would block forever.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        if !self.is_noatime_denied {
            match self.open_with(key, flags | OFlags::NOATIME) {
                Err(Errno::PERM) => self.is_noatime_denied = true,
                opened => return opened,
            }
        }
        let file = self.open_with(key, flags)?;
        crate::atime::preserve(&file);
        Ok(file)
    }

    fn open_with(&mut self, key: &[u8], flags: OFlags) -> Result<OwnedFd, Errno> {
        let (parent, name) = split_key(key);
        if parent.is_empty() || self.set_parent(parent) {
            return beneath::open(&self.dir, key, flags);
        }
        beneath::open_in(self.open_parent()?, name, flags)
    }

    /// Sets `last_parent`, and returns whether it changed.
    fn set_parent(&mut self, parent: &[u8]) -> bool {
        let is_new = parent != self.last_parent;
        if is_new {
            parent.clone_into(&mut self.last_parent);
            self.parent_fd = None;
        }
        is_new
    }

    fn open_parent(&mut self) -> Result<&OwnedFd, Errno> {
        let open = match self.parent_fd.take() {
            Some(open) => open,
            None => beneath::open(&self.dir, &self.last_parent, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC)?,
        };
        Ok(&*self.parent_fd.insert(open))
    }
}

/// Returns the path to report when the status of the entry `key` cannot be read.
fn unreadable_entry(key: &[u8], error: Errno) -> UnreadablePath {
    // Reading the status needs no permission on the entry, so its directory is the one to fix.
    if error == Errno::ACCESS {
        UnreadablePath::directory(split_key(key).0, &error.to_string())
    } else {
        UnreadablePath::file(key, &error.to_string())
    }
}

/// Splits a key into its directory, which is empty for the root, and its name.
fn split_key(key: &[u8]) -> (&[u8], &[u8]) {
    match key.iter().rposition(|byte| *byte == b'/') {
        Some(slash) => (&key[..slash], &key[slash + 1..]),
        None => (&key[..0], key),
    }
}

pub(crate) fn is_unchanged(entry: &FileEntry, file: &File) -> bool {
    fstat(file).is_ok_and(|stat| matches_entry(entry, &stat))
}

fn is_as_listed(entry: &FileEntry, metadata: &Metadata) -> bool {
    let modified_ns = i128::from(metadata.mtime()) * 1_000_000_000 + i128::from(metadata.mtime_nsec());
    metadata.is_file()
        && Etag::parse(&entry.etag) == Some(Etag { inode: metadata.ino(), modified_ns, size: metadata.len() })
}

fn matches_entry(entry: &FileEntry, stat: &Stat) -> bool {
    file_type(stat) == FileType::RegularFile && Etag::parse(&entry.etag) == Some(Etag::from_stat(stat))
}

fn file_type(stat: &Stat) -> FileType {
    FileType::from_raw_mode(stat.st_mode)
}

fn listed_file(key: Vec<u8>, stat: &Stat) -> ListedFile {
    ListedFile { entry: FileEntry { key, size: size(stat), etag: etag(stat) }, ctime: Some(ctime(stat)) }
}

fn etag(stat: &Stat) -> String {
    let Etag { inode, modified_ns, size } = Etag::from_stat(stat);
    format!("{inode:x}-{modified_ns:x}-{size:x}")
}

/// A local file's etag: inode, modification time and size.
///
/// The change time is kept separately, in [`crate::Ctimes`], because it also changes with permissions and hard links,
/// which do not affect the content.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Etag {
    inode: u64,
    /// Modification time in nanoseconds since 1970. Negative values are written in two's complement.
    modified_ns: i128,
    size: u64,
}

impl Etag {
    fn from_stat(stat: &Stat) -> Self {
        let modified_ns = i128::from(stat.st_mtime) * 1_000_000_000 + i128::from(stat.st_mtime_nsec);
        Self { inode: stat.st_ino, modified_ns, size: size(stat) }
    }

    /// Parses the output of the `etag` function. Returns `None` if `text` is malformed.
    ///
    /// Parsing the listed etag is cheaper than formatting the current one for comparison.
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split('-').map(parse_hex);
        let (inode, modified_ns, size) = (numbers.next()??, numbers.next()??, numbers.next()??);
        let is_complete = numbers.next().is_none();
        let (inode, size) = (inode.try_into().ok()?, size.try_into().ok()?);
        is_complete.then_some(Self { inode, modified_ns: modified_ns.cast_signed(), size })
    }
}

impl FileEntry {
    /// Returns the time at which a local file was last modified. Returns `None` for an object in a bucket, and for a
    /// time before 1970.
    pub fn modified_at(&self) -> Option<types::Timestamp> {
        let etag = Etag::parse(&self.etag).filter(|etag| etag.size == self.size)?;
        u64::try_from(etag.modified_ns.div_euclid(1_000_000)).ok().map(types::Timestamp)
    }
}

/// Parses a canonical hexadecimal number: lowercase, without a sign or leading zeros.
fn parse_hex(text: &str) -> Option<u128> {
    let is_canonical = text == "0" || !text.starts_with(['0', '+']);
    let is_lower = !text.bytes().any(|byte| byte.is_ascii_uppercase());
    if is_canonical && is_lower { u128::from_str_radix(text, 16).ok() } else { None }
}

fn ctime(stat: &Stat) -> crate::Ctime {
    let ns = nanoseconds(stat.st_ctime, i64::try_from(stat.st_ctime_nsec).unwrap_or(0));
    let is_mtime = (stat.st_ctime, stat.st_ctime_nsec) == (stat.st_mtime, stat.st_mtime_nsec);
    // File systems use the machine's clock, not the cluster's.
    let now_ns = std::time::UNIX_EPOCH.elapsed().map_or(0, |now| i64::try_from(now.as_nanos()).unwrap_or(i64::MAX));
    crate::Ctime { ns, is_mtime, age: crate::CtimeAge::at(ns, now_ns), owner: Some(stat.st_uid) }
}

fn nanoseconds(seconds: i64, nanoseconds: i64) -> i64 {
    seconds.wrapping_mul(1_000_000_000).wrapping_add(nanoseconds)
}

fn size(stat: &Stat) -> u64 {
    u64::try_from(stat.st_size).unwrap_or(0)
}

/// Classifies an `open` error. A file that was replaced by something else counts as gone.
fn classify_open_error(error: Errno) -> OpenError {
    match error {
        Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::ISDIR | Errno::NXIO | Errno::NODEV | Errno::STALE => {
            OpenError::Outcome(Exception::Gone)
        }
        // Transient: out of descriptors or memory, or the file server is not responding.
        Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOTCONN | Errno::TIMEDOUT | Errno::HOSTDOWN => {
            OpenError::Transient(format!("failed to open files of the corpus: {error}"))
        }
        _ => OpenError::Outcome(Exception::Unreadable),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_matches_entry_only_with_the_exact_etag() {
        let stat = fstat(tempfile::tempfile().unwrap()).unwrap();
        let entry = |etag: &str| FileEntry { key: b"file".to_vec(), size: size(&stat), etag: etag.to_owned() };
        let right = etag(&stat);
        assert!(matches_entry(&entry(&right), &stat));
        for wrong in [format!("{right}0"), right[..right.len() - 1].to_owned(), format!("0{right}"), String::new()] {
            assert!(!matches_entry(&entry(&wrong), &stat), "{wrong} is not {right}");
        }
    }

    #[test]
    fn resource_errors_are_transient() {
        for error in [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::NOTCONN] {
            assert!(matches!(classify_open_error(error), OpenError::Transient(_)), "{error}");
        }
        assert_eq!(classify_open_error(Errno::ACCESS), OpenError::Outcome(Exception::Unreadable));
    }

    #[test]
    fn only_a_local_etag_has_a_modification_time() {
        let time = |etag: &str| FileEntry { key: Vec::new(), size: 5, etag: etag.to_owned() }.modified_at();
        assert_eq!(time(&format!("a1-{:x}-5", 2_000_999_999_u64)), Some(types::Timestamp(2_000)));
        for etag in ["", "9b2cf535f27731c974343645a3985328-5", "a1-7-6", &format!("a1-{:x}-5", -1_i128)] {
            assert_eq!(time(etag), None, "{etag}");
        }
    }

    #[test]
    fn etag_parses_only_its_canonical_form() {
        for modified_ns in [0, 1_700_000_000_123_456_789, -1, i128::from(i64::MIN) * 1_000_000_000] {
            let written = Etag { inode: 0xa1, modified_ns, size: u64::MAX };
            let text = format!("{:x}-{modified_ns:x}-{:x}", written.inode, written.size);
            assert_eq!(Etag::parse(&text), Some(written), "{text}");
        }
        for wrong in [
            "",
            "-",
            "--",
            "1-2",
            "1-2-3-4",
            "1-2-3-",
            "+1-2-3",
            "01-2-3",
            "A-2-3",
            "1-2-x",
            "1--3",
            "1-2-1ffffffffffffffff",
        ] {
            assert_eq!(Etag::parse(wrong), None, "{wrong}");
        }
    }
}
