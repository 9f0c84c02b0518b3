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
mod container;
mod content;
mod content_encoding;
mod cpio;
mod disk;
mod embedded;
mod error;
mod format;
mod iso;
mod layout;
mod long_pass;
mod mail;
mod names;
mod nsis;
mod ole;
mod onenote;
mod opaque;
mod passwords;
mod pdf;
mod position;
mod pyinstaller;
mod rar;
mod rpm;
mod rtf;
mod sevenz;
mod source;
mod squashfs;
mod tar;
mod text;
mod time;
mod tnef;
pub mod upx;
mod walker;
mod zip;

use std::ops::ControlFlow;

pub use sniff::{CONTAINER_HEAD_BYTES, is_oversized, may_be_container};
use types::{ArchiveLimits, ArchiveProblem, ArchiveReport, ContentEncoding, Timestamp};

pub use crate::{
    container::{Region, Spill, is_blank, is_scanned_whole},
    names::MAX_NAME_BYTES,
    opaque::is_opaque,
};
use crate::{format::Format, layout::Layout, walker::Walker};

/// The settings for unpacking one top-level file and the archives nested in it.
pub struct Options<'a> {
    pub limits: ArchiveLimits,
    /// Maximum size of a member. A larger member is reported as a problem and is not passed to the `visit` callback,
    /// unless it is within [`ArchiveLimits::max_container_bytes`], and a container or [scanned whole](is_scanned_whole).
    pub max_member_bytes: u64,
    /// The passwords to try, in order.
    pub passwords: &'a [Vec<u8>],
    /// A callback that reports whether the deadline has passed. It is polled during long operations. Once it returns
    /// true, unpacking ends with [`ArchiveProblem::TimeLimit`].
    pub is_expired: &'a dyn Fn() -> bool,
}

/// The optional settings of [`walk`].
#[derive(Clone, Copy, Default)]
pub struct Extras<'a> {
    /// The encoding with which the file is stored. The decoded content is an additional member.
    pub encoding: ContentEncoding,
    /// The storage for oversized containers that must be decoded. Without it, they are reported as
    /// [`ArchiveProblem::TemporarySpace`].
    pub spill: Option<&'a dyn Spill>,
    /// A callback that often receives the position in the file, if [`ArchiveLimits::max_container_bytes`] is set.
    pub progress: Option<&'a dyn Fn(u64)>,
    /// Restricts unpacking to the members on this path and below it.
    pub wanted: &'a [String],
}

/// A member that [`walk`] has unpacked.
#[derive(Clone, Copy)]
pub struct Visited<'a> {
    pub path: &'a [String],
    pub content: &'a [u8],
    /// The modification time that the archive records for this member.
    pub modified_at: Option<Timestamp>,
    /// The owner that the innermost tar file around this member records: a user name, or else a numeric ID.
    pub owner: Option<&'a str>,
    pub is_archive: bool,
    /// Whether the member exceeds [`Options::max_member_bytes`]; see [`is_oversized`] and [`is_scanned_whole`].
    pub is_oversized: bool,
}

/// A function that receives each member.
pub type Visitor<'a> = dyn FnMut(Visited<'_>) -> ControlFlow<ArchiveProblem> + 'a;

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
    let extras = Extras { encoding, ..Extras::default() };
    walk(bytes, name, options, extras, &mut |member| visit(member.path, member.content, member.is_archive))
}

/// Like [`unpack_stored`], with more settings and more facts about each member.
///
/// An oversized file has a report with [`ArchiveProblem::ContainerBytes`], unless it is [scanned whole](is_scanned_whole).
pub fn walk(
    bytes: &[u8],
    name: &str,
    options: &Options<'_>,
    extras: Extras<'_>,
    visit: &mut Visitor<'_>,
) -> Option<(ArchiveReport, bool)> {
    let layout = if is_oversized(bytes.len() as u64, &options.limits, options.max_member_bytes) {
        let layout = Layout::of_container(bytes, extras.encoding);
        let is_plain = options.limits.scan_large_files
            && layout.is_none()
            && !extras.encoding.is_encoded()
            && Format::detect_large(bytes, name, options.is_expired).is_none();
        if is_plain {
            if let Some(report) = container::failed_upload(bytes, name, options) {
                return Some((report, false));
            }
            Some(Layout::of_large_file(bytes, options.is_expired)?)
        } else {
            layout
        }
    } else if let Some(report) = container::failed_upload(bytes, name, options) {
        return Some((report, false));
    } else {
        Some(Layout::detect_encoded(bytes, name, extras.encoding)?)
    };
    Some(Walker::new(name, options, extras, visit).run(bytes, layout.as_ref()))
}

/// Returns whether [`unpack`] would return a report for this file, unless it is [blank](is_blank).
pub fn is_archive(bytes: &[u8], name: &str) -> bool {
    Layout::detect(bytes, name).is_some()
}
