//! Compaction commands. They commit segment merges and expire the records of deleted or changed files.

use serde::{Deserialize, Serialize};
use types::{CorpusId, IdentityLevel, LeaseId, RulesetId, SegmentDescriptor, Timestamp};

use crate::ValuesObject;

/// Changes which segments a corpus consists of. Added in log format 11.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompactionCommand {
    /// Ends a compaction's lease and applies its result.
    Settle { lease: LeaseId, result: CompactionResult },
    /// Applies retention to gone (deleted or changed) files.
    ///
    /// Files whose retention period started by `before` expire, and segments with only expired files are dropped. The
    /// period starts now for other gone files, unless an earlier period is still running in their segment.
    ///
    /// Skips leased segments, unknown corpora, and tenants that currently reject writes.
    Expire { corpora: Vec<CorpusId>, before: Timestamp },
}

/// A worker's report on a compaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompactionResult {
    Done {
        segment: SegmentDescriptor,
        /// The merged totals, sorted by ruleset. An omitted ruleset has neither findings nor rule failures.
        results: Vec<MergedResult>,
        /// The format of the merged content index, or 0 if none was written.
        index_format: u32,
        /// The level of the merged identities object, or `None` if none was written. Added in log format 12.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        identity_level: Option<IdentityLevel>,
    },
    Failed {
        reason: String,
    },
}

/// Counts of the findings and rule failures that a compaction wrote for one ruleset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergedResult {
    pub ruleset: RulesetId,
    /// Number of files with at least one finding.
    pub matched: u32,
    /// Number of findings written. If it is 0, no object was written.
    pub findings: u32,
    /// Number of files on which some rules failed.
    pub rule_failures: u64,
    /// The place of the merged dataset values. Ignored unless a source has an object. Added in log format 16.
    #[serde(default, skip_serializing_if = "ValuesObject::is_unrecorded")]
    pub values: ValuesObject,
}

impl MergedResult {
    /// Returns the result of a ruleset that has neither findings nor rule failures.
    pub const fn empty(ruleset: RulesetId) -> Self {
        Self { ruleset, matched: 0, findings: 0, rule_failures: 0, values: ValuesObject::Unrecorded }
    }
}
