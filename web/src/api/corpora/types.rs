//! Requests and responses for corpora.

use serde::{Deserialize, Serialize};
use types::Name;
use utoipa::ToSchema;

use crate::Time;

/// A directory or bucket prefix whose files are scanned.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Corpus {
    pub(crate) name: String,
    pub(crate) url: String,
    /// The number of listed files that still exist.
    pub(crate) files: u64,
    /// The number of files that were deleted or changed after they were listed.
    pub(crate) gone_files: u64,
    /// The total size of all files that were ever listed.
    pub(crate) bytes: u64,
    pub(crate) skipped: SkippedEntries,
    /// Whether a listing is running.
    pub(crate) listing_now: bool,
    /// Null before the first listing.
    #[schema(required)]
    pub(crate) last_listed_at: Option<Time>,
    /// The error of the last listing, or null if it succeeded.
    #[schema(required)]
    pub(crate) listing_error: Option<String>,
    pub(crate) listing_interval_ms: u64,
    pub(crate) max_file_bytes: u64,
    pub(crate) datasets: Vec<String>,
    pub(crate) include: Vec<String>,
    pub(crate) exclude: Vec<String>,
    pub(crate) archives: CorpusArchives,
}

/// The directory entries that the last complete listing skipped. They are not counted as files.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SkippedEntries {
    /// Directories and files that could not be read.
    pub(crate) unreadable: u64,
    /// FIFOs, sockets, devices and Dragnet's own directories.
    pub(crate) special: u64,
    pub(crate) symlinks: u64,
    /// Entries that were deleted during the listing.
    pub(crate) vanished: u64,
    /// Files that `include` and `exclude` filtered out.
    pub(crate) filtered: u64,
}

/// Whether the files inside archives are scanned, and the limits for each stored file.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CorpusArchives {
    /// Changing this rescans the corpus.
    pub(crate) enabled: bool,
    /// Maximum nesting depth. Default: 8.
    #[schema(minimum = 1, maximum = 64)]
    pub(crate) max_depth: Option<u32>,
    /// Maximum number of members. Default: 100,000.
    #[schema(minimum = 1, maximum = 10_000_000)]
    pub(crate) max_members: Option<u64>,
    /// Maximum number of unpacked bytes. Default: 4 GiB.
    #[schema(minimum = 1, maximum = 1_099_511_627_776_u64)]
    pub(crate) max_total_bytes: Option<u64>,
}

/// The settings of a corpus. Omitted settings get their defaults, except for `archives`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PutCorpus {
    /// An absolute path on the workers, or a URL that begins with `file://`, `s3://`, `gs://` or `az://`. The location
    /// of an existing corpus cannot be changed.
    #[schema(max_length = 4096, pattern = "^(/|file:///|s3://|gs://|az://)", example = "/srv/samples")]
    pub(crate) url: String,
    /// Fail with status 409 if the corpus exists.
    #[serde(default)]
    pub(crate) create_only: bool,
    /// Larger files get the outcome `too_large`, and keep it until they are rescanned. Default: 512 MiB.
    #[schema(minimum = 1, maximum = 2_000_000_000)]
    pub(crate) max_file_bytes: Option<u64>,
    /// The time between two listings. Default: 5,000.
    #[schema(minimum = 100, maximum = 31_536_000_000_u64)]
    pub(crate) listing_interval_ms: Option<u64>,
    /// Datasets in which each file's SHA-256 is looked up. The first that has a value wins.
    #[serde(default)]
    #[schema(value_type = Vec<String>, max_items = 16)]
    pub(crate) datasets: Vec<Name>,
    /// Glob patterns for the relative paths to scan, such as `**/*.exe`. Default: all files.
    #[serde(default)]
    #[schema(max_items = 64)]
    pub(crate) include: Vec<String>,
    /// Glob patterns for the relative paths to skip. They take precedence over `include`.
    #[serde(default)]
    #[schema(max_items = 64)]
    pub(crate) exclude: Vec<String>,
    /// If omitted, a new corpus opens archives and an existing one keeps its setting.
    pub(crate) archives: Option<CorpusArchives>,
}

/// The effect of removing a corpus.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DeletedCorpus {
    /// Analysts' corpora that are now suspended, because the removed corpus was their only approval.
    pub(crate) suspended: Vec<String>,
}
