//! Reads files and directories without updating their access times, which are forensic evidence and are used by cleanup
//! jobs.
//!
//! This is best effort. Linux permits `O_NOATIME` only to the owner of a file and to processes with `CAP_FOWNER`, so
//! other callers fall back to normal reads.

use std::{
    ffi::{OsStr, OsString},
    fs::File,
    io,
    os::{fd::AsFd, unix::ffi::OsStrExt as _},
    path::Path,
};

use rustix::fs::{Dir, Mode, OFlags, fcntl_setfl};

/// Stops reads from updating the access time, if `O_NOATIME` is permitted, and makes the descriptor non-blocking. Call
/// it between opening the file and the first read.
///
/// Opening alone does not update the access time. Setting the flag afterwards avoids having to retry an `open` that
/// rejects it.
pub fn preserve(descriptor: impl AsFd) {
    let _ = fcntl_setfl(descriptor, OFlags::NOATIME | OFlags::NONBLOCK);
}

/// Opens a file for reading. Does not block on a FIFO.
pub fn open(path: &Path) -> io::Result<File> {
    open_with(path, OFlags::empty())
}

/// Opens a directory for listing.
pub fn read_dir(path: &Path) -> io::Result<Names> {
    Ok(Names(Dir::new(open_with(path, OFlags::DIRECTORY)?)?))
}

fn open_with(path: &Path, flags: OFlags) -> io::Result<File> {
    let flags = flags | OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let descriptor = rustix::fs::open(path, flags, Mode::empty())?;
    preserve(&descriptor);
    Ok(descriptor.into())
}

/// An iterator over the entry names in a directory, excluding `.` and `..`. The order depends on the file system.
/// Iteration ends after the first error.
#[derive(Debug)]
pub struct Names(Dir);

impl Names {
    /// Returns whether the directory is on a pseudo file system such as `/proc` or `/sys`.
    pub fn is_pseudo_fs(&self) -> bool {
        self.0.fd().is_ok_and(crate::local::pseudo_fs::is_pseudo_fs)
    }
}

impl Iterator for Names {
    type Item = io::Result<OsString>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.find_map(|entry| match entry {
            Ok(entry) => {
                let name = entry.file_name().to_bytes();
                (!matches!(name, b"." | b"..")).then(|| Ok(OsStr::from_bytes(name).to_owned()))
            }
            Err(error) => Some(Err(error.into())),
        })
    }
}
