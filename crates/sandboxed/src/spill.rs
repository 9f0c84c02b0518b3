//! Stores oversized nested containers in one temporary file, which a sandboxed process receives from its parent.
//!
//! Regions are written with `write` and then mapped. With a writable mapping, a full disk would kill the process.

use std::{
    cell::RefCell,
    fs::File,
    io::{self, Seek as _, SeekFrom, Write as _},
    rc::Rc,
};

use engine::Mapped;
use rustix::fs::fstatvfs;

/// The alignment of regions, which is the largest common page size.
const ALIGNMENT: u64 = 64 << 10;
/// Maximum number of bytes written between checks of the free space.
const CHECK_INTERVAL_BYTES: u64 = 64 << 20;

/// An empty temporary file, for the use of one scan or inspection.
#[derive(Clone)]
pub(crate) struct SpillFile {
    file: Rc<File>,
    /// The space to leave free in the file system.
    min_free_bytes: u64,
    /// The end offsets of the sealed regions, in ascending order.
    ends: Rc<RefCell<Vec<u64>>>,
}

struct FileRegion {
    spill: SpillFile,
    start: u64,
    size: u64,
    /// The number of bytes that may be written before the next check of the free space.
    allowed: u64,
    mapped: Option<Mapped>,
}

impl SpillFile {
    pub(crate) fn new(file: Rc<File>, min_free_bytes: u64) -> Self {
        Self { file, min_free_bytes, ends: Rc::default() }
    }

    fn end(&self) -> u64 {
        self.ends.borrow().last().copied().unwrap_or(0)
    }

    fn available_bytes(&self) -> io::Result<u64> {
        let space = fstatvfs(&*self.file)?;
        Ok(space.f_bavail.saturating_mul(space.f_frsize).saturating_sub(self.min_free_bytes))
    }
}

impl archive::Spill for SpillFile {
    fn create(&self) -> io::Result<Box<dyn archive::Region>> {
        let start = self.end().next_multiple_of(ALIGNMENT);
        (&*self.file).seek(SeekFrom::Start(start))?;
        Ok(Box::new(FileRegion { spill: self.clone(), start, size: 0, allowed: 0, mapped: None }))
    }
}

impl archive::Region for FileRegion {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let length = bytes.len() as u64;
        if self.allowed < length {
            self.allowed = self.spill.available_bytes()?.min(CHECK_INTERVAL_BYTES.max(length));
        }
        let Some(allowed) = self.allowed.checked_sub(length) else {
            let reserved = self.spill.min_free_bytes;
            return Err(io::Error::other(format!("unpacking would leave less than {reserved} bytes free in TMPDIR")));
        };
        (&*self.spill.file).write_all(bytes)?;
        self.allowed = allowed;
        self.size += length;
        Ok(())
    }

    fn seal(&mut self) -> io::Result<()> {
        self.mapped = Some(Mapped::new(&self.spill.file, self.start, self.size)?);
        self.spill.ends.borrow_mut().push(self.start + self.size);
        Ok(())
    }

    fn bytes(&self) -> &[u8] {
        self.mapped.as_ref().map(Mapped::bytes).unwrap_or_default()
    }
}

impl Drop for FileRegion {
    fn drop(&mut self) {
        if self.mapped.take().is_some() {
            self.spill.ends.borrow_mut().retain(|end| *end != self.start + self.size);
        }
        let _ = self.spill.file.set_len(self.spill.end()); // otherwise the space is freed when the process exits
    }
}

#[cfg(test)]
mod tests {
    use archive::Spill as _;

    use super::*;

    #[test]
    fn file_shrinks_to_the_highest_live_region() {
        let spill = SpillFile::new(Rc::new(tempfile::tempfile().unwrap()), 0);
        let [first, second, third] = [b"one", b"two", b"six"].map(|bytes| {
            let mut region = spill.create().unwrap();
            region.append(bytes).unwrap();
            region.seal().unwrap();
            region
        });
        drop((first, third));
        assert_eq!((second.bytes(), spill.file.metadata().unwrap().len()), (&b"two"[..], ALIGNMENT + 3));
        drop(second);
        assert_eq!(spill.file.metadata().unwrap().len(), 0);
    }
}
