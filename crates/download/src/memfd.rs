//! Anonymous files that hold a downloaded object's content. A scanner can memory-map such a file, and the content
//! cannot be modified.

use std::{fs::File, io};

use rustix::fs::{CWD, MemfdFlags, Mode, OFlags, SealFlags, fcntl_add_seals, memfd_create, openat};

/// Size limit for objects held in memory. Larger objects go to disk, so that the kernel can evict those objects from
/// memory when scanners need the space.
pub const MAX_IN_MEMORY_BYTES: u64 = 32 << 20;

/// Creates an empty anonymous file for `bytes` bytes of content.
pub fn create(bytes: u64) -> io::Result<File> {
    if bytes > MAX_IN_MEMORY_BYTES {
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
        let mode = Mode::RUSR | Mode::WUSR;
        match openat(CWD, std::env::temp_dir(), flags, mode) {
            Ok(file) => return Ok(file.into()),
            // The directory is missing, or its file system does not support `O_TMPFILE`.
            Err(error) => {
                tracing::debug!(%error, "failed to create a temporary file; holding a large object in memory")
            }
        }
    }
    Ok(memfd_create("dragnet-object", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?.into())
}

/// Seals an in-memory file against further writes. Has no effect on a temporary file on disk, which is protected only
/// by having no path.
pub fn seal(file: &File) {
    let seals = SealFlags::SHRINK | SealFlags::GROW | SealFlags::WRITE | SealFlags::SEAL;
    let _ = fcntl_add_seals(file, seals); // fails for files on disk
}
