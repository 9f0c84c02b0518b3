//! Recognizes the formats that are opened even if they are too large to scan, and declares the storage for them.

use std::io;

use crate::{compression, disk, sevenz, tar, zip};

/// Number of bytes at the start of a file that [`may_be_container`] needs.
pub const CONTAINER_HEAD_BYTES: usize = 64 << 10;

/// Returns whether `head` starts like a ZIP, tar, gzip, bzip2, xz, zstd or 7z file, or like a disk image.
///
/// It decodes nothing, so it may run outside the sandbox.
pub fn may_be_container(head: &[u8]) -> bool {
    zip::detect(head)
        || tar::detect(head)
        || compression::has_signature(head)
        || sevenz::detect(head)
        || disk::has_signature(head)
}

/// Temporary storage for nested containers that are too large for memory.
pub trait Spill {
    /// Returns an empty region. All earlier regions have been sealed or dropped.
    fn create(&self) -> io::Result<Box<dyn Region>>;
}

/// The storage for one container. Dropping it frees the space.
pub trait Region {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Ends writing. The region is not empty.
    fn seal(&mut self) -> io::Result<()>;

    /// Returns the content of a sealed region.
    fn bytes(&self) -> &[u8];
}
