//! Builds the job message for a compaction, and converts the worker's report to a compaction result.

use protocol::{ConvertError, v1};
use scheduling::{CompactionResult, MergeSource, MergeTarget, MergedResult, State};
use types::{CorpusId, IdentityLevel, LeaseId, RulesetId};

use super::{dataset_values, job::version_ref};

/// Builds the job message for the compaction that runs under `lease`.
pub(super) fn job(state: &State, lease: LeaseId) -> Option<v1::CompactJob> {
    let job = state.compaction_job(lease)?;
    let corpus = state.corpus(job.corpus)?;
    let source = |merged: &MergeSource| v1::CompactSource {
        identity_level: corpus.identities.level_of(merged.ordinal).0,
        ..source(merged)
    };
    Some(v1::CompactJob {
        corpus: Some((&corpus.key).into()),
        ordinal: job.ordinal.0,
        index_format: job.index_format.unwrap_or(0),
        identities: job.identity_level.is_some(),
        sources: job.sources.iter().map(source).collect(),
        targets: job.targets.iter().map(|it| target(state, job.corpus, it)).collect::<Option<_>>()?,
    })
}

/// Converts a merge's source, without the level of its identities.
pub(super) fn source(source: &MergeSource) -> v1::CompactSource {
    v1::CompactSource {
        segment: Some(v1::Segment::new(source.ordinal, &source.segment)),
        omit: source.omit.iter().map(|file| file.0).collect(),
        identity_level: 0,
    }
}

fn target(state: &State, corpus: CorpusId, target: &MergeTarget) -> Option<v1::CompactTarget> {
    let (ruleset, coverage) = (state.ruleset(target.ruleset)?, state.coverage(corpus, target.ruleset)?);
    let inputs = target.inputs.iter().map(|input| v1::CompactInput {
        segment: input.segment.0,
        object: Some(v1::FindingsRef {
            version: input.findings.map_or(target.version, |object| object.version).0,
            lease: input.findings.map(|object| object.lease.into()),
        }),
        findings: input.findings.map_or(0, |object| object.findings),
        has_gaps: input.has_rule_failures,
        excepted: coverage.excepted_of(input.segment).map(|(file, _)| file.0).collect(),
    });
    let values = target.values.iter().map(|(segment, object)| v1::CompactValues {
        segment: segment.0,
        object: Some(dataset_values::reference(*object)),
    });
    Some(v1::CompactTarget {
        ruleset_id: target.ruleset.0,
        ruleset: Some((&ruleset.key).into()),
        version: Some(version_ref(ruleset, target.version)?),
        inputs: inputs.collect(),
        values: values.collect(),
    })
}

pub(super) fn result(done: v1::CompactionDone) -> Result<CompactionResult, ConvertError> {
    let segment = done.segment.ok_or_else(ConvertError::missing("segment"))?.descriptor()?;
    let results = done.results.into_iter().map(|result| MergedResult {
        ruleset: RulesetId(result.ruleset_id),
        values: dataset_values::object(result.values()),
        matched: result.matched,
        findings: result.findings,
        rule_failures: result.gaps.map_or(0, |gaps| gaps.files),
    });
    let (index_format, identity_level) = (done.index_format, done.identity_level.map(IdentityLevel));
    Ok(CompactionResult::Done { segment, results: results.collect(), index_format, identity_level })
}
