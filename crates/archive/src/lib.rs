//! Unpacks archives in memory, within limits, and reports what it could not open.
//!
//! Formats are detected by content, and by name only if they have no signature. The crate uses one thread and no file
//! system, so it can run in the scanner's sandbox. A member's name is never used as a file system path.
//!
//! `layout` finds the archives in a file, using the table in `format` and the searches in `embedded`. Each format's
//! module passes members and problems to the `walker`. The walker enforces the limits and opens nested archives.
//!
//! # Examples
//!
//! ```
//! use std::ops::ControlFlow;
//!
//! // An `ar` archive with one member of 6 bytes.
//! let bytes = format!("!<arch>\n{:48}{:<10}`\nhello\n", "hello.txt", 6).into_bytes();
//! let limits = types::ArchiveLimits::DEFAULT;
//! let options = archive::Options { limits, max_member_bytes: 1 << 20, passwords: &[], is_expired: &|| false };
//!
//! let mut members = Vec::new();
//! let report = archive::unpack(&bytes, "greetings.a", &options, &mut |path, content, _| {
//!     members.push((path.join("/"), content.to_vec()));
//!     ControlFlow::Continue(())
//! });
//! assert_eq!(members, [("hello.txt".to_owned(), b"hello\n".to_vec())]);
//! assert!(report.is_some_and(|report| report.problems.is_empty()));
//! ```

mod active_mime;
mod ar;
mod asar;
mod authenticode;
mod cab;
mod cipher;
mod code_pages;
mod compressed_rtf;
mod compression;
mod content;
mod content_encoding;
mod cpio;
mod disk;
mod embedded;
mod error;
mod format;
mod iso;
mod layout;
mod mail;
mod names;
mod nsis;
mod ole;
mod onenote;
mod passwords;
mod pdf;
mod pyinstaller;
mod rar;
mod rpm;
mod rtf;
mod sevenz;
mod source;
mod squashfs;
mod tar;
mod text;
mod tnef;
mod walker;
mod zip;

use std::ops::ControlFlow;

use types::{ArchiveLimits, ArchiveProblem, ArchiveReport, ContentEncoding};

pub use crate::names::MAX_NAME_BYTES;
use crate::{layout::Layout, walker::Walker};

/// The settings for unpacking one top-level file and the archives nested in it.
pub struct Options<'a> {
    pub limits: ArchiveLimits,
    /// Maximum size of a member. A larger member is reported as a problem and is not passed to the `visit` callback.
    pub max_member_bytes: u64,
    /// The passwords to try, in order.
    pub passwords: &'a [Vec<u8>],
    /// A callback that reports whether the deadline has passed. It is polled during long operations. Once it returns
    /// true, unpacking ends with [`ArchiveProblem::TimeLimit`].
    pub is_expired: &'a dyn Fn() -> bool,
}

/// A function that receives the path and the content of a member, and whether the member is an archive too.
pub type Visit<'a> = dyn FnMut(&[String], &[u8], bool) -> ControlFlow<ArchiveProblem> + 'a;

/// Unpacks an archive and calls `visit` with the path and content of every member at every depth. Returns `None` if
/// `bytes` is not an archive.
///
/// A nested archive is visited before its members. If `visit` returns `Break(problem)`, the problem is recorded and
/// unpacking ends.
///
/// `name` is the last component of the file's path. It identifies formats that have no signature, and names the single
/// member of a compressed file.
pub fn unpack(bytes: &[u8], name: &str, options: &Options<'_>, visit: &mut Visit<'_>) -> Option<ArchiveReport> {
    unpack_stored(bytes, name, ContentEncoding::default(), options, visit).map(|(report, _)| report)
}

/// Like [`unpack`], for a file that is stored with `encoding`. The decoded content is an additional member.
///
/// Also returns whether [`Options::passwords`] were consulted. If not, the result is the same with any passwords.
pub fn unpack_stored(
    bytes: &[u8],
    name: &str,
    encoding: ContentEncoding,
    options: &Options<'_>,
    visit: &mut Visit<'_>,
) -> Option<(ArchiveReport, bool)> {
    let layout = Layout::detect_encoded(bytes, name, encoding)?;
    Some(Walker::new(name, options, visit).run(&layout))
}

/// Returns whether `name` can make a file an archive that is none under other names.
pub fn is_format_hint(name: &str) -> bool {
    format::Format::is_hint(name)
}

/// Returns whether [`unpack`] would return a report for this file.
pub fn is_archive(bytes: &[u8], name: &str) -> bool {
    Layout::detect(bytes, name).is_some()
}
