//! Reads records from mapped files, which saves a system call per lookup.
//!
//! Mapped memory has two hazards. Reading an evicted page waits for the disk, so callers read a mapping only while
//! [`eviction`] shows that all of it is resident. Reading a page that the disk cannot supply raises `SIGBUS`, which
//! [`fault`] turns into an error.
#![expect(unsafe_code, reason = "maps files and reads them through pointers")]

pub(crate) mod eviction;
pub(crate) mod fault;

use std::{
    fs::File,
    io,
    ops::ControlFlow,
    ptr::{self, NonNull},
};

use nix::libc;
use rustix::mm::{self, Advice, MapFlags, ProtFlags};

use fault::FaultGuard;

/// Bytes to map between calls to the `throttle` callback. One step takes about 0.1 ms of CPU.
const POPULATE_BYTES: usize = 2 << 20;
const CACHE_LINE_BYTES: usize = 64;
/// Maximum number of bytes of a record to prefetch. The CPU prefetches the rest by itself during the copy.
const MAX_PREFETCH_BYTES: usize = 512;

/// A read-only mapping of a whole file. Its bytes are only copied and never borrowed, because the file may change.
pub(crate) struct Mapping {
    start: NonNull<u8>,
    length: usize,
    guard: FaultGuard,
}

// SAFETY: The mapping is never written, and belongs to no thread.
unsafe impl Send for Mapping {}
// SAFETY: As for `Send`.
unsafe impl Sync for Mapping {}

impl Mapping {
    /// Maps the first `length` bytes of `file`, without loading any page.
    pub(crate) fn new(file: &File, length: u64) -> io::Result<Self> {
        let length = usize::try_from(length).map_err(io::Error::other)?;
        // SAFETY: The kernel chooses the address, so no existing memory is replaced.
        let start = unsafe { mm::mmap(ptr::null_mut(), length, ProtFlags::READ, MapFlags::SHARED, file, 0) }?;
        let start = NonNull::new(start.cast()).expect("the kernel never chooses address 0");
        Ok(Self { start, length, guard: FaultGuard::new() })
    }

    pub(crate) fn len(&self) -> usize {
        self.length
    }

    /// Enters every page in the page table, reading it from the disk if necessary.
    ///
    /// Returns `false` if `throttle` returns `Break`, the file is damaged, or the kernel is older than Linux 5.14.
    pub(crate) fn populate(&self, throttle: &mut impl FnMut() -> ControlFlow<()>) -> bool {
        !self.guard.has_faulted()
            && (0..self.length).step_by(POPULATE_BYTES).all(|offset| {
                let length = POPULATE_BYTES.min(self.length - offset);
                self.advise(offset, length, Advice::LinuxPopulateRead).is_ok() && throttle().is_continue()
            })
    }

    /// Removes every page from the page table. The pages stay in the page cache.
    pub(crate) fn release(&self) {
        // This fails only for locked memory, where the pages just stay mapped.
        let _ = self.advise(0, self.length, Advice::LinuxDontNeed);
    }

    /// Evicts the pages, as the kernel does when memory is scarce.
    #[cfg(test)]
    pub(crate) fn evict(&self) {
        self.advise(0, self.length, Advice::LinuxPageOut).unwrap();
    }

    fn advise(&self, offset: usize, length: usize, advice: Advice) -> rustix::io::Result<()> {
        // SAFETY: Callers pass a range within the mapping, and advice that leaves the contents of a file unchanged.
        unsafe { mm::madvise(self.start.as_ptr().add(offset).cast(), length, advice) }
    }

    /// Starts loading the `length` bytes at `offset` into the CPU cache.
    #[inline]
    pub(crate) fn prefetch(&self, offset: usize, length: usize) {
        let end = offset + length.min(MAX_PREFETCH_BYTES);
        for line in (offset - offset % CACHE_LINE_BYTES..end).step_by(CACHE_LINE_BYTES) {
            prefetch(self.start.as_ptr().wrapping_add(line));
        }
    }

    /// Fills `buffer` with the bytes at `offset`. Returns `false` if they are out of range or the file is damaged.
    #[inline]
    pub(crate) fn copy(&self, offset: usize, buffer: &mut [u8]) -> bool {
        if offset.checked_add(buffer.len()).is_none_or(|end| end > self.length) {
            return false;
        }
        // SAFETY: The range is within the mapping, and `buffer` is not. The guard handles pages that cannot be read.
        let copy =
            || unsafe { ptr::copy_nonoverlapping(self.start.as_ptr().add(offset), buffer.as_mut_ptr(), buffer.len()) };
        self.guard.run(copy).is_some()
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: This is the range that `new` mapped, and nothing borrows from it.
        let _ = unsafe { mm::munmap(self.start.as_ptr().cast(), self.length) };
    }
}

/// Returns the size of a memory page. On arm64, it depends on the kernel's configuration.
pub(crate) fn page_bytes() -> usize {
    // SAFETY: `sysconf` has no preconditions.
    usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).expect("pages have a size")
}

/// Starts loading the cache line at `address`. Does nothing on processors other than x86-64.
#[inline]
pub(crate) fn prefetch<T>(address: *const T) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: A prefetch never faults, and every x86-64 processor has SSE.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn copy_fails_outside_the_mapping_and_after_truncation() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&vec![7; 1 << 20]).unwrap();
        let (mapping, mut buffer) = (Mapping::new(&file, 1 << 20).unwrap(), [0; 4]);
        assert!(mapping.copy((1 << 20) - 4, &mut buffer));
        assert_eq!(buffer, [7; 4]);
        assert!(!mapping.copy((1 << 20) - 3, &mut buffer) && !mapping.copy(usize::MAX, &mut buffer));

        file.set_len(4096).unwrap();
        assert!(!mapping.populate(&mut || ControlFlow::Continue(())));
        assert!(!mapping.copy(1 << 19, &mut buffer));
        assert!(!mapping.copy(1 << 19, &mut buffer), "the replaced page must not pass for data");
    }
}
