//! Describes a granted compaction to its worker.

use types::{
    CorpusId, FileOrdinal, IdentityLevel, LeaseId, RulesetId, RulesetVersion, SegmentDescriptor, SegmentOrdinal,
};

use super::Layout;
use crate::{Coverage, FindingsObject, State, ValuesRef, Work};

/// The inputs of a compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactionJob {
    pub corpus: CorpusId,
    /// The ordinal that the merged segment will get.
    pub ordinal: SegmentOrdinal,
    /// The segments to concatenate, in this order.
    pub sources: Vec<MergeSource>,
    /// The rulesets that have findings, rule failures or dataset values in any source, sorted.
    pub targets: Vec<MergeTarget>,
    /// The oldest content index format of the segments to merge. `None` if any segment has no index.
    pub index_format: Option<u32>,
    /// The level that all sources' identities objects have in common. `None` if no source has such an object.
    pub identity_level: Option<IdentityLevel>,
}

/// One of the segments to merge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergeSource {
    pub ordinal: SegmentOrdinal,
    pub segment: SegmentDescriptor,
    /// The expired files to leave out, ascending.
    pub omit: Vec<FileOrdinal>,
}

/// The stored results of one ruleset that a compaction must merge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergeTarget {
    pub ruleset: RulesetId,
    /// The ruleset version of the source segments' results. The merged results have the same version.
    pub version: RulesetVersion,
    /// The source segments that have findings or rule failures, in order.
    pub inputs: Vec<MergeInput>,
    /// The source segments that have an object with dataset values, in order.
    pub values: Vec<(SegmentOrdinal, ValuesRef)>,
}

/// The stored results of one ruleset for one source segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MergeInput {
    pub segment: SegmentOrdinal,
    pub findings: Option<FindingsObject>,
    /// Whether the source segment has a stored list of rule failures.
    ///
    /// The worker finds the list by the lease ID in `findings`. If the segment has no findings, it reads the list with
    /// the highest lease ID.
    pub has_rule_failures: bool,
}

impl State {
    /// Returns the segments of a corpus as the sources of a merge, or `None` if one of them is not live.
    pub fn merge_sources(&self, id: CorpusId, sources: &[SegmentOrdinal]) -> Option<Vec<MergeSource>> {
        Layout::new(self.corpus(id)?, sources).map(Layout::into_sources)
    }

    /// Returns the inputs of a running compaction, or `None` if `lease` does not belong to a compaction.
    pub fn compaction_job(&self, lease: LeaseId) -> Option<CompactionJob> {
        let Work::Compact { corpus: id, sources } = &self.lease(lease)?.work else { return None };
        let corpus = self.corpus(*id)?;
        let targets = self.coverage_of(*id).filter_map(|(ruleset, coverage)| target(ruleset, coverage, sources));
        let index_format = sources.iter().map(|source| corpus.index.format_of(*source)).min()?;
        let levels = sources.iter().map(|source| corpus.identities.level_of(*source));
        let has_identities = sources.iter().any(|source| corpus.identities.get(*source).is_some());
        Some(CompactionJob {
            corpus: *id,
            ordinal: corpus.next_ordinal(),
            sources: Layout::new(corpus, sources)?.into_sources(),
            targets: targets.collect(),
            index_format,
            identity_level: levels.reduce(|common, level| common & level).filter(|_| has_identities),
        })
    }
}

fn target(ruleset: RulesetId, coverage: &Coverage, sources: &[SegmentOrdinal]) -> Option<MergeTarget> {
    let version = coverage.done_version(*sources.first()?)?;
    let inputs = sources.iter().map(|segment| MergeInput {
        segment: *segment,
        findings: coverage.findings_of(*segment).copied(),
        has_rule_failures: coverage.rule_failures_of(*segment) > 0,
    });
    let inputs: Vec<_> = inputs.filter(|input| input.findings.is_some() || input.has_rule_failures).collect();
    let values: Vec<_> = sources.iter().filter_map(|source| Some((*source, coverage.values_of(*source)?))).collect();
    if inputs.is_empty() && values.is_empty() {
        return None;
    }
    Some(MergeTarget { ruleset, version, inputs, values })
}
