//! Unpacks archives in memory, within limits, and reports what it could not open.
//!
//! Formats are detected by content. The crate uses one thread and no file system, so it can run in the scanner's
//! sandbox. A member's name is only ever text.
//!
//! `format` selects a format module, which passes members and problems to the `walker`. The walker enforces the
//! limits and opens nested archives.

mod ar;
mod cab;
mod compression;
mod content;
mod cpio;
mod error;
mod format;
mod iso;
mod mail;
mod names;
mod ole;
mod overlay;
mod passwords;
mod rar;
mod rpm;
mod sevenz;
mod source;
mod tar;
mod unsupported;
mod walker;
mod zip;

use std::ops::ControlFlow;

use types::{ArchiveLimits, ArchiveProblem, ArchiveReport};

pub use crate::names::MAX_NAME_BYTES;
use crate::{format::Format, source::Partial, walker::Walker};

/// The settings for unpacking one stored file.
pub struct Options<'a> {
    pub limits: ArchiveLimits,
    /// Larger members are reported instead of visited.
    pub max_member_bytes: u64,
    /// The passwords to try, in order.
    pub passwords: &'a [Vec<u8>],
    /// Polled during long work. Once it returns true, unpacking ends with [`ArchiveProblem::TimeLimit`].
    pub is_expired: &'a dyn Fn() -> bool,
}

/// A function that receives the path and the content of a member.
pub type Visit<'a> = dyn FnMut(&[String], &[u8]) -> ControlFlow<ArchiveProblem> + 'a;

/// Calls `visit` with the path and content of every member at every depth.
///
/// Returns `None` if `bytes` is not an archive. A nested archive is visited before its members. If `visit` breaks,
/// its problem is recorded and unpacking ends. `name` is the last component of the file's path, and is used only to
/// name the member of a compressed file.
pub fn unpack(bytes: &[u8], name: &str, options: &Options<'_>, visit: &mut Visit<'_>) -> Option<ArchiveReport> {
    let (format, start) = Format::detect(bytes)?;
    Some(Walker::new(name, options, visit).run(format, &bytes[start..]))
}

/// Tests a file that is not in memory by reading a few small parts. Returns false only if [`unpack`] returns `None`.
///
/// `read_at(offset, buffer)` returns the number of bytes that it read.
pub fn may_be_archive(size: u64, read_at: &mut dyn FnMut(u64, &mut [u8]) -> usize) -> bool {
    let mut file = Partial::new(size, read_at);
    Format::locate(&mut file).is_some() || file.has_failed()
}
