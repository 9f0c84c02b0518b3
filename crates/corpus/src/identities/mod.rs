//! The identities of a segment's files: their hashes, the times they were first seen, and their archive members.
//!
//! The stored object has up to eight parts. Most look-ups read only the first.
//!
//! ```text
//! summary (counts and hash prefixes) | frame with one row per file
//!     | content encodings, if any | opaque files, if any | predecessors, if any
//!     | members' times, if any | version IDs, if any | modification times, if any
//! ```

mod budget;
mod content_encodings;
pub(crate) mod encoding;
pub(crate) mod member_times;
mod merge;
mod modified_times;
mod opaque;
mod predecessors;
mod summary;
#[cfg(test)]
mod tests;
pub(crate) mod trailer;
mod versions;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{
    ARCHIVE_FORMATS_VERSION, ArchiveLimits, ArchiveReport, ContentEncoding, ContentHashes, EvidenceBytes, FileOrdinal,
    Timestamp,
};
use xxhash_rust::xxh3::xxh3_64;

pub use budget::MemberBudget;
pub use predecessors::Predecessor;
pub use summary::Summary;

/// The identity of each file of a segment, by ordinal. A file that was never hashed has none.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Identities {
    pub files: Vec<Option<Identity>>,
    /// The version IDs of objects in a bucket with versioning. If the file has an identity, that version was read.
    pub versions: BTreeMap<FileOrdinal, String>,
    /// The `Content-Encoding` with which a scan unpacked each object in a bucket. It is the default for an archive that
    /// had none. Other files have no entry, and neither do those that release 0.6 scanned.
    pub encodings: BTreeMap<FileOrdinal, ContentEncoding>,
    /// The [`ArchiveReport::evidence`] of each file that a scan read in full, but that mostly looks encrypted. A hunt
    /// that does not read the file reports these bytes.
    pub opaque: BTreeMap<FileOrdinal, EvidenceBytes>,
    /// The entries that files replaced, until those files are hashed.
    pub predecessors: BTreeMap<FileOrdinal, Predecessor>,
}

/// The facts that identify the content of a stored file.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Identity {
    pub hashes: ContentHashes,
    /// The time of the scan that first hashed the file, if that scan recorded it.
    pub first_seen: Option<Timestamp>,
    /// The `Last-Modified` of an object in a bucket when it was first hashed. A local file has its time in the
    /// manifest instead; see [`crate::FileEntry::modified_at`].
    pub modified_at: Option<Timestamp>,
    pub contents: Contents,
}

/// The result of looking for archive members in a file.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Contents {
    /// No scan has tried to unpack the file.
    Unknown,
    /// The file is in none of the archive formats of [`ARCHIVE_FORMATS_VERSION`] `formats`.
    NotArchive { formats: u32 },
    Archive {
        /// The [`unpack_settings`] of the scan.
        settings: u64,
        /// Whether `members` has every member, at all depths.
        is_complete: bool,
        /// Number of bytes that unpacking produced, for the receipt of a hunt that skips the archive.
        expanded_bytes: u64,
        members: Vec<MemberIdentity>,
    },
}

/// The name and hashes of a file inside an archive.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct MemberIdentity {
    /// See [`types::Member::path`].
    pub path: Vec<String>,
    /// Unpacked size in bytes.
    pub size: u64,
    pub hashes: ContentHashes,
    /// The modification time that the archive records for the member. It is untrusted.
    pub modified_at: Option<Timestamp>,
}

impl Identities {
    /// Creates identities that have only these rows.
    pub fn new(files: Vec<Option<Identity>>) -> Self {
        Self { files, ..Self::default() }
    }

    /// Creates the identities of a segment with `files` files. All are initially unknown.
    pub fn unknown(files: usize) -> Self {
        Self::new(vec![None; files])
    }

    pub fn get(&self, file: FileOrdinal) -> Option<&Identity> {
        self.files.get(file.0 as usize)?.as_ref()
    }
}

impl Contents {
    /// A file that is in none of this release's archive formats.
    pub const NOT_ARCHIVE: Self = Self::NotArchive { formats: ARCHIVE_FORMATS_VERSION };

    /// Describes an unpacked archive. It is complete if `report` lacks no member and `members` has all that it counts.
    pub fn archive(settings: u64, report: &ArchiveReport, members: Vec<MemberIdentity>) -> Self {
        let is_complete = report.has_all_members() && members.len() as u64 == report.members;
        Self::Archive { settings, is_complete, expanded_bytes: report.expanded_bytes, members }
    }

    /// Returns the members that are known. There may be others.
    pub fn members(&self) -> &[MemberIdentity] {
        match self {
            Self::Unknown | Self::NotArchive { .. } => &[],
            Self::Archive { members, .. } => members,
        }
    }

    /// Returns every member that a scan with these [`unpack_settings`] would find, or `None` if that is not known.
    pub fn all_members(&self, current_settings: u64) -> Option<&[MemberIdentity]> {
        let is_known = match self {
            Self::Unknown => false,
            Self::NotArchive { formats } => *formats == ARCHIVE_FORMATS_VERSION,
            Self::Archive { settings, is_complete, .. } => *is_complete && *settings == current_settings,
        };
        is_known.then(|| self.members())
    }
}

/// Returns a fingerprint of the limits and archive formats with which this release unpacks a file.
///
/// It omits the passwords: an archive that they did not open is incomplete, and others have the same members with any.
/// It omits the settings for containers and large files for the same reason.
pub fn unpack_settings(limits: &ArchiveLimits, max_member_bytes: u64) -> u64 {
    let &ArchiveLimits { max_depth, max_members, max_total_bytes, max_container_bytes: _, scan_large_files: _ } =
        limits;
    let fields = [ARCHIVE_FORMATS_VERSION.into(), max_depth.into(), max_members, max_total_bytes, max_member_bytes];
    xxh3_64(fields.map(u64::to_le_bytes).as_flattened())
}
