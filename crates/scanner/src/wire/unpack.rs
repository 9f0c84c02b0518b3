//! The messages that make a scanner look inside archives.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use corpus::MemberIdentity;
use serde::{Deserialize, Serialize};
use types::{ArchiveLimits, ArchiveReport, ContentEncoding, Digest};

use super::{EnrichmentVars, HashPolicy};
use crate::Passwords;

/// Maximum number of [`Unpacked::member_hashes`]. This many hashes take 36 MB in a reply.
pub const MAX_MEMBER_HASHES: usize = 1 << 20;
/// A large archive gets one more timeout for each of these amounts.
const BYTES_PER_TIMEOUT: u64 = 32 << 20;
/// The scan of a large file gets one timeout for each of these amounts.
const SCANNED_BYTES_PER_TIMEOUT: u64 = 256 << 20;
/// A bit in a reported offset. It announces a step in the scan of a large file during which no reports follow.
pub const SILENT_STEP: u64 = 1 << 43;

/// The settings for unpacking a file if it is an archive.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unpack {
    pub limits: ArchiveLimits,
    /// Size limit for each member, in bytes.
    pub max_member_bytes: u64,
    /// The space that nested containers leave free in the temporary directory. Default: 1 GiB.
    pub min_free_bytes: u64,
    /// The encoding with which the file was downloaded.
    pub encoding: ContentEncoding,
    /// The passwords to try. They are sent to the scanner in a separate request, and only when the list changes from
    /// one file to the next.
    #[serde(skip)]
    pub passwords: Arc<Passwords>,
    /// Whether to return [`Unpacked::member_hashes`].
    pub hash_members: bool,
    /// Whether an oversized file's own hashes are left out, because the caller has them. Members are not affected.
    pub skips_own_hashes: bool,
    /// Whether an earlier scan found no archive in this content, so that it is not searched for one again.
    pub is_known_plain: bool,
    /// When to hash a member and list it in [`Unpacked::members`].
    pub list_members: HashPolicy,
    /// Enrichment data for archive members, keyed by SHA-256. Members without an entry get the default values.
    pub member_enrichment: BTreeMap<Digest, EnrichmentVars>,
}

impl Unpack {
    pub fn new(limits: ArchiveLimits, max_member_bytes: u64, passwords: Arc<Passwords>) -> Self {
        Self {
            limits,
            max_member_bytes,
            min_free_bytes: 1 << 30,
            encoding: ContentEncoding::default(),
            passwords,
            hash_members: false,
            skips_own_hashes: false,
            is_known_plain: false,
            list_members: HashPolicy::Never,
            member_enrichment: BTreeMap::new(),
        }
    }

    /// Returns whether a file of `size` bytes is opened as a container or scanned as a large file.
    pub fn is_oversized(&self, size: u64) -> bool {
        sniff::is_oversized(size, &self.limits, self.max_member_bytes)
    }

    /// Returns whether containers are opened even if they are too large to scan.
    pub fn has_containers(&self) -> bool {
        self.limits.max_container_bytes > 0
    }

    /// Returns whether an archive of `size` bytes gets more time than other files.
    pub fn is_large(&self, size: u64) -> bool {
        self.is_oversized(size) || (self.has_containers() && size >= BYTES_PER_TIMEOUT)
    }

    /// Returns the time that an archive of `size` bytes gets in addition to `timeout`, or `None` if it is not large.
    pub fn extra_time(&self, size: u64, timeout: Duration) -> Option<Duration> {
        self.is_large(size)
            .then(|| timeout.saturating_mul(u16::try_from(size.div_ceil(BYTES_PER_TIMEOUT)).unwrap_or(u16::MAX).into()))
    }

    /// Returns the time for scanning a large file or member of `size` bytes, if other files get `timeout`.
    pub fn large_file_timeout(size: u64, timeout: Duration) -> Duration {
        timeout.saturating_mul(u16::try_from(size.div_ceil(SCANNED_BYTES_PER_TIMEOUT)).unwrap_or(u16::MAX).into())
    }

    /// Returns whether `name` can make a file an archive that is none under other names.
    pub fn depends_on_name(name: &[u8]) -> bool {
        sniff::name::Hint::of(&String::from_utf8_lossy(name)).is_some()
    }
}

/// The result for a file that was recognized as an archive, or that looks encrypted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Unpacked {
    pub report: ArchiveReport,
    /// The first [`MAX_MEMBER_HASHES`] distinct hashes of the members, if [`Unpack::hash_members`] was set.
    pub member_hashes: Vec<Digest>,
    /// The members that [`Unpack::list_members`] selects, up to [`corpus::MemberBudget::of_archive`]. Members with hits
    /// come first. The list is partial if `report` counts more members.
    pub members: Vec<MemberIdentity>,
}

impl Unpacked {
    /// Returns `false` if the file only looks encrypted.
    pub fn is_archive(&self) -> bool {
        !self.report.is_opaque_file()
    }
}
