//! Recognizes archives and documents by their first bytes and their names, without decoding them.
//!
//! Servers call this crate outside the sandbox, to decide which files need it. Its checks therefore read a bounded part
//! of a file, in linear time. The parsers in `archive` and `documents` use the same checks, so both sides agree.

pub mod compression;
pub mod disk;
pub mod document;
pub mod name;
pub mod tar;
pub mod zip;

use types::ArchiveLimits;

/// Number of bytes at the start of a file that [`may_be_container`] needs.
pub const CONTAINER_HEAD_BYTES: usize = 64 << 10;

/// Returns whether `head` starts like a ZIP, tar, gzip, bzip2, xz, zstd or 7z file, or like a disk image.
pub fn may_be_container(head: &[u8]) -> bool {
    zip::detect(head)
        || tar::detect(head)
        || compression::has_signature(head)
        || is_sevenz(head)
        || disk::has_signature(head)
}

/// Returns whether content of `size` bytes is too large to scan, while `limits` allow large containers.
pub fn is_oversized(size: u64, limits: &ArchiveLimits, max_member_bytes: u64) -> bool {
    limits.max_container_bytes > 0 && size > max_member_bytes
}

/// Returns whether `head` starts like a 7z file.
pub fn is_sevenz(head: &[u8]) -> bool {
    head.starts_with(b"7z\xbc\xaf\x27\x1c")
}
