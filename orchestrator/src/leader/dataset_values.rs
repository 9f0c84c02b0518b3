//! Converts the records of dataset values between the state and the messages of jobs.

use protocol::v1;
use scheduling::{Corpus, Coverage, PriorValues, Target, ValuesObject, ValuesRef, ValuesResult};
use types::SegmentOrdinal;

/// Returns the versions against which a scan compares its lookups, if the corpus tracks its datasets.
pub(super) fn recorded(corpus: &Corpus) -> Option<v1::RecordedDatasets> {
    let datasets = corpus.datasets.versions().iter();
    let datasets = datasets
        .map(|(name, recorded)| v1::RecordedDataset { dataset: name.to_string(), version: recorded.version.clone() });
    (corpus.datasets.is_tracked())
        .then(|| v1::RecordedDatasets { revision: corpus.datasets.revision(), datasets: datasets.collect() })
}

/// Returns the request to maintain a segment's record, if the corpus tracks its datasets.
pub(super) fn request(
    corpus: &Corpus,
    coverage: &Coverage,
    segment: SegmentOrdinal,
    target: &Target,
) -> Option<v1::ValuesRequest> {
    if !corpus.datasets.is_tracked() {
        return None;
    }
    let (prior, object) = match coverage.prior_values(segment) {
        PriorValues::Recorded(object) => (v1::PriorValues::Recorded, object.map(reference)),
        PriorValues::Assumed => (v1::PriorValues::Assumed, None),
        PriorValues::Unknown => (v1::PriorValues::Unknown, None),
    };
    Some(v1::ValuesRequest { prior: prior.into(), object, is_check: coverage.is_check(segment, target) })
}

pub(super) fn reference(object: ValuesRef) -> v1::ValuesRef {
    v1::ValuesRef { version: object.version.0, lease: Some(object.lease.into()) }
}

pub(super) fn result(result: v1::ValuesResult) -> ValuesResult {
    ValuesResult {
        object: object(result.object()),
        revision: result.revision,
        is_checked: result.is_checked,
        changed_files: result.changed_files,
        started_findings: result.started_findings,
        ended_findings: result.ended_findings,
    }
}

pub(super) fn object(object: v1::ValuesObject) -> ValuesObject {
    match object {
        v1::ValuesObject::Unspecified => ValuesObject::Unrecorded,
        v1::ValuesObject::None => ValuesObject::Empty,
        v1::ValuesObject::Kept => ValuesObject::Kept,
        v1::ValuesObject::Written => ValuesObject::Written,
    }
}
