//! The protocol between a supervisor and a scanner process, over a Unix socket.
//!
//! ```text
//!  supervisor ── Load · Unload · Scan + file descriptors ──► scanner
//!             ◄── Loaded · Scanned ─────────────────────────
//! ```
//!
//! A frame is a length (`u32`, little endian) followed by a MessagePack value. File descriptors are sent with the
//! frame's first byte, one per file and in order. Both ends are the same binary, so the protocol is not versioned.

mod content_cache;
pub mod operation;
mod position;
mod progress;
mod socket;
mod trace;
mod unpack;

pub use content_cache::{
    Cacheable, FINGERPRINT_CHUNK_BYTES, Fingerprint, FingerprintKey, Fingerprinter, HashedContent, KnownContent,
    KnownContents,
};
pub use engine::{Hit, MetadataValue, PatternMatch};
pub use position::Position;
pub use progress::Progress;
pub use socket::{BlockingConnection, Connection, Error, Received, receive_file, send_file};
pub use trace::{ModuleData, Trace};
pub use unpack::{MAX_MEMBER_HASHES, SILENT_STEP, Unpack, Unpacked};

use std::{
    fs::{File, Metadata},
    os::unix::fs::MetadataExt as _,
    sync::Arc,
};

use engine::{Preload, SavedProgram, ScanError};
use rules::EncodedUnits;
use serde::{Deserialize, Serialize};
use types::{Cause, ContentHashes, Digest, Exception};

use crate::Passwords;

/// Maximum number of files per message. The kernel allows 253 descriptors per message, but batches of a few dozen files
/// are just as fast as larger ones.
pub const MAX_FILES_PER_BATCH: usize = 64;

/// Maximum total size of the files in one batch. The limit keeps a large file's result from being delayed by other
/// files in the same batch.
pub const MAX_BYTES_PER_BATCH: u64 = 2 << 20;

/// Maximum frame size. The largest frames hold the units of one ruleset, whose text is at most 64 MiB.
const MAX_FRAME_BYTES: usize = 1 << 30;

/// Maximum size of a scanner's reply. The limit keeps a compromised scanner from exhausting the worker's memory. One
/// file scanned with thousands of rules produces about 1% of this size. An archive's member list takes up to 20 MiB,
/// their hashes up to 34 MiB, and their signature up to 32 MiB.
const MAX_REPLY_BYTES: usize = ((48 + 20 + 34) << 20) + content_index::MAX_MEMBERS_BYTES;

/// Maximum size of a reply after [`Request::EnableContainers`]. It fits a list of [`corpus::MemberBudget::CONTAINER`].
const MAX_CONTAINER_REPLY_BYTES: usize = 512 << 20;

/// Size threshold for partial replies. Once a scanner's results exceed this size, it sends them without waiting for the
/// rest of the batch.
pub const EARLY_REPLY_BYTES: usize = 4 << 20;

/// Identifies a program within a scanner. Assigned by the supervisor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ProgramId(pub u32);

#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// The first message. It carries the descriptor for [`Progress`].
    Hello {
        file_timeout_ms: u64,
        settings: Settings,
    },
    /// Followed by one frame per part, with its [`EncodedUnits`].
    Load {
        program: ProgramId,
        /// The name of each part.
        parts: Vec<String>,
        preload: Preload,
        /// Whether to use the prefilter, which skips the units that cannot match a file.
        prefilter: bool,
    },
    /// Sets the passwords for the files that follow.
    SetPasswords(Arc<Passwords>),
    /// Precedes the first file with a container limit. It raises the limit for replies, and carries the descriptor
    /// through which the scanner reports its position in a file.
    EnableContainers,
    /// Carries the temporary file for nested containers.
    SetSpill,
    Unload {
        program: ProgramId,
    },
    Scan {
        program: ProgramId,
        files: Vec<FileToScan>,
    },
}

/// libyara limits and reporting options for a scanner. Hunts use the default.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Settings {
    /// Whether the caller takes responsibility for checking that the rules compile. If so, the scanner compiles each
    /// rule lazily, on first use.
    pub rules_are_checked: bool,
    /// Whether a slow rule fails the whole file at its timeout; see [`engine::TimeLimit::strict`].
    pub strict_timeout: bool,
    pub stack_slots: Option<u32>,
    pub patterns_per_rule: Option<u32>,
    /// This field, `unmatched` and `every_match` are described in [`engine::Reporting`].
    pub first_matches: bool,
    pub unmatched: bool,
    pub every_match: bool,
    pub module_data: Vec<ModuleData>,
    pub trace: Option<Trace>,
    /// Whether to hash the archive members of a batch together, in vector lanes.
    pub hashes_in_lanes: bool,
}

impl Settings {
    /// Returns the reply size limit, which is higher when every match or a trace is requested.
    pub fn max_reply_bytes(&self) -> usize {
        if self.every_match || self.trace.is_some() { MAX_FRAME_BYTES } else { MAX_REPLY_BYTES }
    }
}

#[derive(Clone, Debug)]
pub struct LoadPart {
    /// The name used in compile errors.
    pub name: String,
    pub units: EncodedUnits,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct FileToScan {
    /// Position among all files sent to this process, starting at 1.
    pub sequence: u64,
    pub size: u64,
    /// When to compute the file's SHA-256.
    pub hash: HashPolicy,
    /// When to compute MD5 and SHA-1 as well as SHA-256, for the file and for each listed member. A file counts as
    /// matched if one of its members does.
    pub all_hashes: HashPolicy,
    /// Enrichment data from datasets, if any.
    pub enrichment: Option<EnrichmentVars>,
    /// The settings for unpacking the file if it is an archive. `None` disables unpacking.
    pub unpack: Option<Unpack>,
    /// If set, the scanner also builds the file's content index entry. The value is the size of the entry's bitmap, as
    /// a percentage of the file's size.
    pub index_percent: Option<u8>,
    /// If set, the supervisor caches results by content. The scanner may skip a file with one of these contents.
    /// Otherwise it scans and hashes one read of the file, and reports the units that ran.
    pub known_contents: Option<KnownContents>,
    /// The content that the file had in an earlier scan. If it still has that content, its SHA-256 is not computed.
    pub hashed_content: Option<HashedContent>,
    /// UID of the owner, or `None` for a bucket object. The scanner cannot see the host's UIDs itself.
    pub owner: Option<u32>,
    /// Absolute path, `/`-separated, in any encoding.
    #[serde(with = "rules::as_bytes")]
    pub path: Vec<u8>,
}

/// Returns the UID of a file's owner, or `None` for an unlinked file. Objects from buckets are held in unlinked files.
pub fn owner_of(file: &File) -> Option<u32> {
    owner_in(&file.metadata().ok()?)
}

/// Like [`owner_of`], for a caller that has the file's metadata.
pub fn owner_in(metadata: &Metadata) -> Option<u32> {
    (metadata.nlink() > 0).then(|| metadata.uid())
}

/// Wire form of [`engine::EnrichmentVars`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EnrichmentVars {
    good: bool,
    bad: bool,
    package: String,
    package_version: String,
    prevalence: i64,
}

impl From<&engine::EnrichmentVars> for EnrichmentVars {
    fn from(vars: &engine::EnrichmentVars) -> Self {
        let (package, package_version) = (vars.package().into_owned(), vars.package_version().into_owned());
        Self { good: vars.known_good, bad: vars.known_bad, package, package_version, prevalence: vars.prevalence }
    }
}

impl From<&EnrichmentVars> for engine::EnrichmentVars {
    fn from(vars: &EnrichmentVars) -> Self {
        let EnrichmentVars { good, bad, package, package_version, prevalence } = vars;
        Self::new(*good, package, package_version, *prevalence).with_known_bad(*bad)
    }
}

/// Specifies when the scanner computes a hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum HashPolicy {
    Always,
    IfMatched,
    Never,
}

impl HashPolicy {
    /// Returns whether a file gets the hash.
    pub fn applies(self, is_matched: bool) -> bool {
        match self {
            Self::Always => true,
            Self::IfMatched => is_matched,
            Self::Never => false,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    Loaded {
        program: ProgramId,
        failures: Vec<CompileFailure>,
        /// See [`engine::Program::preload`].
        compiled: Vec<SavedProgram>,
    },
    /// The results for one batch of files. Also reports the total scan time in microseconds, any prefilter false
    /// negatives, and the cost of each unit that ran.
    Scanned { results: Vec<FileResult>, engine_us: u64, false_negatives: Vec<FalseNegative>, costs: Vec<UnitCost> },
}

/// Wire form of [`engine::UnitCost`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct UnitCost {
    pub part: usize,
    pub unit_index: usize,
    pub files: u32,
    pub time_ns: u64,
}

impl From<engine::UnitCost> for UnitCost {
    fn from(cost: engine::UnitCost) -> Self {
        let engine::UnitCost { part, index, files, time } = cost;
        Self { part, unit_index: index, files, time_ns: u64::try_from(time.as_nanos()).unwrap_or(u64::MAX) }
    }
}

/// Wire form of [`engine::FalseNegative`]: a prefilter false negative.
#[derive(Debug, Serialize, Deserialize)]
pub struct FalseNegative {
    pub part: usize,
    pub unit: Digest,
    pub rule: String,
    /// The sequence number of the file that revealed the false negative.
    pub sequence: u64,
}

/// A compile error in one of a program's rulesets, identified by `part`. The other rulesets can still be compiled.
#[derive(Debug, Serialize, Deserialize)]
pub struct CompileFailure {
    pub part: usize,
    pub message: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct FileResult {
    pub sequence: u64,
    pub outcome: ScanOutcome,
}

#[derive(Debug, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "boxing the usual variant would cost an allocation per file")]
pub enum ScanOutcome {
    Scanned {
        /// Bytes that were scanned. Differs from [`FileToScan::size`] if the file reports a wrong size.
        size: u64,
        /// The hashes that [`FileToScan::hash`] and [`FileToScan::all_hashes`] requested. MD5 and SHA-1 are missing if
        /// the time ran out. All may be missing if [`KnownContents::defers_hashes`] is set.
        hashes: Option<ContentHashes>,
        /// The hits in the file itself, followed by those in its members.
        hits: Vec<Hit>,
        /// The rules that failed. Each unit appears at most once, even if it failed on several members.
        rule_failures: Vec<RuleFailure>,
        /// `None` unless unpacking was requested and the file is an archive.
        unpacked: Option<Box<Unpacked>>,
        /// The output of the trace that [`Settings::trace`] requested.
        #[serde(with = "rules::as_bytes")]
        output: Vec<u8>,
        /// The file's encoded [`content_index::Signature`]. Empty if indexing was not requested, failed or timed out.
        #[serde(with = "rules::as_bytes")]
        signature: Vec<u8>,
        /// `None` if [`FileToScan::known_contents`] is not set, or the content changed during the scan.
        cacheable: Option<Cacheable>,
        /// Number of UPX-packed programs among the file and its members.
        packed_programs: u32,
    },
    /// The result of the first of [`KnownContents::with_results`] with this fingerprint holds for the file.
    Skipped {
        fingerprint: Fingerprint,
    },
    TimedOut,
    Unreadable,
    /// The engine failed on the file.
    Failed {
        message: String,
    },
}

/// Wire form of [`engine::RuleFailure`]: a rule that produced no result for the file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RuleFailure {
    pub part: usize,
    pub unit: Digest,
    pub rule: String,
    pub reason: String,
    /// The outcome to record for the file if no other rule matches.
    pub exception: Exception,
}

impl RuleFailure {
    /// Returns the cause, and a text that names the rule.
    pub fn explain(&self) -> (Cause, String) {
        (self.exception.into(), format!("{}: {}", self.rule, self.reason))
    }
}

impl From<engine::RuleFailure> for RuleFailure {
    fn from(failure: engine::RuleFailure) -> Self {
        let engine::RuleFailure { part, unit, rule, error } = failure;
        let exception = match error {
            ScanError::TimedOut | ScanError::TooManyMatches => Exception::TimedOut,
            ScanError::Unreadable => Exception::Unreadable,
            ScanError::Engine { .. } => Exception::Crashed,
        };
        Self { part, unit, rule, reason: error.to_string(), exception }
    }
}

/// Encodes a rule's metadata as stored in findings: a JSON array of `[name, value]` pairs in source order.
pub fn metadata_as_json(metadata: &[(String, MetadataValue)]) -> String {
    let pair = |(name, value): &(String, MetadataValue)| match value {
        MetadataValue::Integer(value) => serde_json::json!([name, value]),
        MetadataValue::Text(value) => serde_json::json!([name, value]),
        MetadataValue::Boolean(value) => serde_json::json!([name, value]),
    };
    serde_json::Value::Array(metadata.iter().map(pair).collect()).to_string()
}
