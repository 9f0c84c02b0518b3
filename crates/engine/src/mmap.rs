//! Memory-maps large files. A copy would duplicate the page cache and cost up to 0.5 GB per scanner.
//!
//! Mapping is `unsafe` because another process may modify the file, but only that file's result is at risk. If the
//! content changes, the result is discarded. If the file is truncated, this process dies, which is handled like any
//! other scanner crash.
#![expect(unsafe_code, reason = "the module comment explains why it is sound")]

use std::{fs::File, ptr::NonNull, slice};

use rustix::{
    io::Errno,
    mm::{MapFlags, ProtFlags, mmap, munmap},
};

/// A read-only mapping of a part of a file.
pub struct Mapped {
    start: NonNull<u8>,
    length: usize,
}

impl Mapped {
    /// Maps `size` bytes from `offset`, which must be a multiple of the page size.
    pub fn new(file: &File, offset: u64, size: u64) -> Result<Self, Errno> {
        let length = usize::try_from(size).map_err(|_| Errno::OVERFLOW)?;
        // SAFETY: the kernel chooses an unused address range, and the mapping is read-only.
        let start = unsafe { mmap(std::ptr::null_mut(), length, ProtFlags::READ, MapFlags::PRIVATE, file, offset)? };
        Ok(Self { start: NonNull::new(start.cast()).ok_or(Errno::NOMEM)?, length })
    }

    pub fn bytes(&self) -> &[u8] {
        // SAFETY: `length` bytes stay mapped at `start` until `self` is dropped.
        unsafe { slice::from_raw_parts(self.start.as_ptr(), self.length) }
    }
}

impl Drop for Mapped {
    fn drop(&mut self) {
        // SAFETY: no references into the mapping remain. Unmapping a valid mapping does not fail.
        let _ = unsafe { munmap(self.start.as_ptr().cast(), self.length) };
    }
}
