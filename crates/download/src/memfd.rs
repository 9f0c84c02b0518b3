//! Anonymous files that hold a downloaded object's content. A scanner can memory-map such a file, and the content
//! cannot be modified.

use std::{fs::File, io, os::fd::AsRawFd as _};

use rustix::fs::{CWD, MemfdFlags, Mode, OFlags, SealFlags, fcntl_add_seals, memfd_create, openat};

/// Size limit for objects held in memory. Larger objects go to disk, so that the kernel can evict those objects from
/// memory when scanners need the space.
pub const MAX_IN_MEMORY_BYTES: u64 = 32 << 20;

/// Creates an empty anonymous file for `bytes` bytes of content.
pub fn create(bytes: u64) -> io::Result<File> {
    if bytes > MAX_IN_MEMORY_BYTES {
        match create_on_disk() {
            Ok(file) => return Ok(file),
            // The directory is missing, or its file system does not support `O_TMPFILE`.
            Err(error) => {
                tracing::debug!(%error, "failed to create a temporary file; holding a large object in memory")
            }
        }
    }
    Ok(memfd_create("dragnet-object", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?.into())
}

/// Creates an empty anonymous file in the temporary directory.
pub(crate) fn create_on_disk() -> io::Result<File> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    Ok(openat(CWD, std::env::temp_dir(), flags, Mode::RUSR | Mode::WUSR)?.into())
}

/// Protects a file against further writes, also by a scanner.
///
/// A file on disk cannot be sealed, so it is reopened read-only. It stays writable if `/proc` is not mounted.
#[must_use]
pub fn seal(file: File) -> File {
    let seals = SealFlags::SHRINK | SealFlags::GROW | SealFlags::WRITE | SealFlags::SEAL;
    if fcntl_add_seals(&file, seals).is_ok() {
        return file;
    }
    File::open(format!("/proc/self/fd/{}", file.as_raw_fd())).unwrap_or(file)
}
